"""Mail through a real server, which refuses it for a while, is away, and demands a login."""

import contextlib

from notification_lab import Office, certificates, executed
from services.servers import Mailpit

from replicated_exchange.cluster.settings import Address
from replicated_exchange.harness.local import wait_for
from replicated_exchange.posttrade.notifications.settings import MailSecurity


def office_at(server, folder, **settings):
    address, sender = Address(server.host, server.port), "exchange@example.test"
    return Office(folder, mail_server=address, mail_from=sender, first_pause_ms=20, **settings)


def subjects(server, address):
    mails = server.api("messages")["messages"]
    return sorted(each["Subject"] for each in mails if each["To"][0]["Address"] == address)


async def test_mail_waits_through_a_450_and_an_outage_and_arrives_once(mail_server, tmp_path):
    office = office_at(mail_server, tmp_path, mail_security=MailSecurity.NONE, mail_interval_s=1)
    address = "outage@example.test"
    box = office.mailbox(address)

    def chaos(code, percent):
        mail_server.api("chaos", "PUT", {"Recipient": {"ErrorCode": code, "Probability": percent}})

    async def shows(key, part):
        def has_it():
            return part in str(office.ask("show_destination", box)[key])

        await wait_for(has_it, f"{key} has {part}", 30)

    with contextlib.closing(office.database):
        chaos(450, 100)
        office.happen(*[executed()] * 300)
        async with office.sending() as dispatcher:
            await shows("lastError", "450")
            assert not dispatcher.facts().get("alert", "")
            with mail_server.away():  # it returns without the fault
                await shows("lastError", "not available")
                assert "does not accept mail" in dispatcher.facts().get("alert", "")
            await shows("lastError", "None")
            assert (subjects(mail_server, address), dispatcher.facts().get("alert", "")) == (
                ["Fill (300 notifications)"],
                "",
            )

            chaos(550, 100)
            office.happen(executed())
            await wait_for(
                lambda: "550" in dispatcher.facts().get("alert", ""), "no mailbox is blamed", 30
            )
            chaos(550, 0)
            await wait_for(lambda: len(subjects(mail_server, address)) == 2, "it is sent again", 30)
    assert subjects(mail_server, address) == ["Fill (300 notifications)", "Fill: AAPL"]


async def test_starttls_and_login(mail_server, tmp_path):
    _, trust = certificates(tmp_path)
    (tmp_path / "logins").write_text("exchange:right\n")
    server = Mailpit(
        *("--smtp-tls-cert", tmp_path / "trust/members.pem", "--smtp-require-starttls"),
        *(
            "--smtp-tls-key",
            tmp_path / "trust/members.key",
            "--smtp-auth-file",
            tmp_path / "logins",
        ),
    )
    office = office_at(server, tmp_path, mail_user="exchange")
    with contextlib.closing(server), contextlib.closing(office.database):
        server.start()
        office.ask("send_test", office.mailbox())
        async with office.sending(trust, "wrong") as dispatcher:
            await wait_for(
                lambda: "535" in dispatcher.facts().get("alert", ""), "the login is refused", 30
            )
        async with office.sending(trust, "right"):
            arrived = await wait_for(lambda: subjects(server, "ann@example.test"), "it arrives", 30)
    assert arrived == ["Test notification"]
