"""Refusals of a mail server: which mail is given up, which waits, and when the process alerts."""

import contextlib
import ssl

import pytest
from notification_lab import TOPICS, MailServer, Office, executed

from replicated_exchange.cluster.settings import Address
from replicated_exchange.harness.local import wait_for
from replicated_exchange.posttrade.notifications.mail import Mailer
from replicated_exchange.posttrade.notifications.outbox import Outcome, Result
from replicated_exchange.posttrade.notifications.refusals import judge, masked, without_address
from replicated_exchange.posttrade.notifications.settings import MailSecurity

ANN, BOB, EVE = "ann@example.test", "bob@example.test", "eve@example.test"
SENDER_REFUSED = "553 5.7.1 <exchange@example.com>: Sender address rejected: not owned by user"
DENIED = "554 5.7.1 <{}>: Recipient address rejected: Access denied"
OF_POSTFIX = {  # what Postfix 3.7.11 has answered to RCPT, with {} for the recipient
    Result.REFUSED: [
        "550 5.1.1 <{}>: Recipient address rejected: User unknown in local recipient table",
        "501 5.1.3 Bad recipient address syntax",
    ],
    Result.RETRY: [
        "450 4.2.0 <{}>: Recipient address rejected: Greylisted",
        "552 5.2.2 <{}>: Recipient address rejected: Mailbox full",
    ],
    Result.SERVER_AWAY: [
        SENDER_REFUSED,
        DENIED,
        "554 5.7.1 <exchange@example.com>: Sender address rejected: Access denied",
        "550 5.1.0 <typo@example.com>: Sender address rejected: User unknown in local recipient "
        "table",
        "554 5.7.1 <unknown[127.0.0.1]>: Client host rejected: Access denied",
        "554 5.7.1 <example.com>: Helo command rejected: Access denied",
        "454 4.7.1 <{}>: Relay access denied",
        "554 5.7.1 <{}>: Relay access denied",
        "451 4.3.5 Server configuration error",
    ],
}
OTHERS = {
    Result.REFUSED: [
        "550 Unrouteable address",
        "550 No such user here",
        "550 5.5.0 Requested action not taken: mailbox unavailable",
        "550 sorry, that address is gone (#5.1.1)",
    ],
    Result.RETRY: ["450 try again later", "450 4.1.2 <{}>: Domain not found"],
    Result.SERVER_AWAY: [
        "550 relay not permitted",
        "550 Verification failed for <exchange@example.com>\nUnrouteable address\nSender verify "
        "failed",
        "550 5.1.1 <exchange@example.com>: Sender address rejected",
        "450 4.1.8 <exchange@example.com>: Sender address rejected: Domain not found",
        "550 5.7.1 Unknown user",
        "550 no",
        "530 Authentication required",
        "421 closing",
        "451 local error",
    ],
}


@pytest.mark.parametrize(
    "address", [ANN, "sender.client@relay.test", "sender@a.test", "user@a.test"]
)
def test_only_a_bad_mailbox_is_given_up(address):
    for result, replies in (*OF_POSTFIX.items(), *OTHERS.items()):
        for reply in replies:
            text = without_address(reply[4:].format(address), address)
            assert judge(int(reply[:3]), text, at_recipient=True) is result, reply
    for text in ("5.7.1 <DATA>: Data command rejected", "5.2.0 Cannot send as this user"):
        assert judge(554, text, at_recipient=False) is Result.HELD


@pytest.mark.parametrize("local", ["bob.private", "sender", "user", "unknown"])
def test_the_local_part_is_neither_shown_nor_judged(local):
    address = f"{local}@example.com"
    shown = masked(f"5.7.1 {local}: blocked <{address}>, as {local.upper()} is full", address)
    assert shown == "5.7.1 ADDRESS: blocked <ADDRESS>, as ADDRESS is full"
    for text in (f"5.1.1 {local}: gone", f"{local}... User unknown", f'unknown user: "{local}"'):
        assert judge(550, without_address(text, address), at_recipient=True) is Result.REFUSED


@pytest.fixture
def server():
    return MailServer()


@pytest.fixture
def office(server, tmp_path):
    office = Office(
        tmp_path,
        mail_server=Address("127.0.0.1", server.port),
        mail_from="exchange@example.com",
        mail_security=MailSecurity.NONE,
        first_pause_ms=10,
    )
    with contextlib.closing(office.database):
        yield office


@pytest.fixture
def mailer(office):
    return Mailer(office.settings, ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), "")


async def attempt(office, mailer, box):
    """The next attempt, two days later."""
    office.now += 48 * 3_600_000
    delivery = office.take(box)
    outcome = await mailer.send(delivery)
    with office.of() as own:
        own.outbox.settle(delivery, outcome)
    return outcome.result


def trigger_alert(office, note=""):
    office.ask("add_alert", "AAPL", "ABOVE", 1, note)
    office.happen(executed("X"))


async def test_mail_waits_and_the_process_alerts_while_the_sender_is_refused(
    server, office, caplog
):
    box = office.mailbox()
    trigger_alert(office)
    server.replies[ANN] = f"{SENDER_REFUSED} for {ANN}\x1b[2J"
    async with server.running(), office.sending() as dispatcher:
        await wait_for(lambda: dispatcher.facts()["failures"] > 2, "it is tried again", 30)
        assert f"({SENDER_REFUSED} for ADDRESS\\x1b[2J)" in dispatcher.facts().get("alert", "")
        server.replies.clear()
        await server.gets("Price alert")
        await wait_for(lambda: not dispatcher.facts().get("alert", ""), "the alert ends", 30)
    ours = "\n".join(each.getMessage() for each in caplog.records if "posttrade" in each.name)
    assert ours.count(f"refuses a mail to {box}: {SENDER_REFUSED}") == 1
    assert (ANN in ours, dispatcher.facts()["given_up_total"]) == (False, 0)


async def test_one_refused_address_holds_no_other_and_two_keep_the_alert(server, office, mailer):
    ann, bob, eve = map(office.mailbox, (ANN, BOB, EVE))
    stranger = office.ask("add_destination", "MAIL", "x@example.test", TOPICS)["destinationId"]
    server.replies = {each: DENIED.format(each) for each in (ANN, EVE, "x@example.test")}
    trigger_alert(office)
    async with server.running():
        for box, alerts in ((ann, True), (stranger, True), (bob, False), (ann, False), (eve, True)):
            result = await attempt(office, mailer, box)
            assert (result is Result.SENT, bool(mailer.warning)) == (box == bob, alerts)
        trigger_alert(office)
        assert await attempt(office, mailer, bob) is Result.SENT
    assert "Access denied" in mailer.warning
    mailer.keep_only({office.take(ann).id})
    assert not mailer.warning


async def test_a_refused_text_waits_and_lets_later_mail_pass(server, office, mailer):
    box = office.mailbox()
    trigger_alert(office, "casino")
    async with server.running():
        assert await attempt(office, mailer, box) is Result.HELD
        trigger_alert(office)
        results = [await attempt(office, mailer, box) for _ in range(2)]
    assert results == [Result.SENT, Result.HELD]
    assert office.ask("show_destination", box)["failed"] == 0


def test_mail_that_has_waited_for_the_server_survives_greylisting(office):
    box = office.mailbox()
    trigger_alert(office)
    failed = []
    for result in [Result.SERVER_AWAY, *[Result.RETRY] * 6]:
        office.now += 48 * 3_600_000
        office.attempt(box, Outcome(result, "no"))
        failed.append(office.ask("show_destination", box)["failed"])
    assert failed == [0, 0, 0, 0, 0, 0, 1]
