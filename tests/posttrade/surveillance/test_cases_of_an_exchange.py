"""Officers work cases over HTTP and by command, and are notified, on an exchange with TLS roles."""

import asyncio
import json
import shlex
import shutil
from contextlib import asynccontextmanager

import pytest
from notification_lab import MailServer, Receiver, code_in
from support.compliance_lab import ALERTS, CERTIFICATE
from support.embedded import entered, own_loop
from support.operations_lab import operations_lab

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.admission.passwords import hash_password
from replicated_exchange.harness.local import WITH_POST_TRADE, wait_for
from replicated_exchange.oms.commands import AddUser
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events.users import UserRole
from replicated_exchange.protocols.standard_webhooks import secret_of, signed_headers

pytestmark = pytest.mark.embedded

AT = "/v1/compliance"


@asynccontextmanager
async def _office(folder):
    async with Receiver().running() as receiver, MailServer().running() as mail:
        keys = {
            "surveillance.enabled": "true",
            "notifications.webhook_hosts": json.dumps([receiver.url]),
            "notifications.webhook_networks": '["127.0.0.1"]',
            "notifications.mail_server": f'"127.0.0.1:{mail.port}"',
            "notifications.mail_security": '"none"',
            "notifications.mail_from": '"exchange@example.test"',
        }
        async with operations_lab(folder, WITH_POST_TRADE | CERTIFICATE | keys, tls=True) as lab:
            lab.receiver, lab.mail = receiver, mail
            yield lab


@pytest.fixture(scope="module")
def embedded_loop():
    with own_loop() as loop:
        yield loop


@pytest.fixture(scope="module")
def lab(tmp_path_factory, embedded_loop):
    with entered(embedded_loop, _office(tmp_path_factory.mktemp("cases"))) as lab:
        yield lab


async def deposit_in_parts(lab, account):
    for amount in 9_500, 9_800, 9_900:
        await lab.web.act((Kind.ADJUST_CASH, account, amount * 10_000))


async def new_alert(lab, account):
    await deposit_in_parts(lab, account)
    return await alert_of(lab, account)


async def alert_of(lab, account):
    async def found():
        return (await lab.ask("cleo", "GET", f"{ALERTS}?account={account}")).body.get("alerts")

    return (await wait_for(found, f"{account} has an alert", 30))[0]["id"]


async def post(lab, path, status=200, **body):
    reply = await lab.ask("cleo", "POST", path, body)
    assert reply.status == status, reply.body
    return reply.body


async def typed(lab, line):
    code, output, errors = await lab.web.exchange.command(
        "compliance", "alerts", *shlex.split(line)
    )
    return code, output + errors


async def story(lab, alert):
    history = (await lab.web.verb("compliance", "alerts", "show", alert))["history"]
    return [f"{each['by']} {each['summary']}" for each in history]


async def test_one_case_on_the_page_and_by_command_with_an_audit_row_for_each_step(lab, tmp_path):
    alert = await new_alert(lab, "ACC1")
    at, file = f"{ALERTS}/{alert}", tmp_path / "case.json"

    assert await post(lab, f"{at}/taking") == await post(lab, f"{at}/taking")
    code, said = await typed(lab, f"take {alert}")
    assert (code, "cleo owns alert" in said) == (1, True)
    assert "vera is not a compliance" in (await typed(lab, f"assign {alert} vera"))[1]
    await asyncio.gather(*(post(lab, f"{at}/notes", text="asked the bank") for _ in range(2)))
    await post(lab, f"{AT}/kyc/ACC1", state="AML_REVIEW", reason="case 7")
    await post(lab, f"{AT}/related", group="G", accounts=["ACC2", "ACC1"], reason="one owner")
    await post(lab, f"{at}/closing", outcome="reported", reason="filed")
    assert (await typed(lab, f"reopen {alert} --reason again"))[0] == 0
    assert (await typed(lab, f"close {alert} --reason 'as in a script'"))[0] == 0
    assert (await typed(lab, f"export {alert} -o {file}"))[0] == 0
    listed = await post(lab, f"{AT}/export", format="csv", owner="cleo", outcome="none")

    assert [line.split(",")[0] for line in listed.splitlines()] == ["id", alert]
    assert file.stat().st_mode & 0o777 == 0o600
    assert [f"{one['by']} {one['summary']}" for one in json.loads(file.read_text())["history"]] == [
        *("cleo took the case", "cleo added a note", "cleo set ACC1 to AML_REVIEW"),
        *("cleo related the accounts of G: ACC1 ACC2", "cleo closed the case as reported"),
        *("operator reopened the case", "operator closed the case"),
        "operator exported the case as JSON",
    ]
    shown = await lab.web.verb("compliance", "alerts", "show", alert)
    assert shown["kyc"] == {"ACC1": "AML_REVIEW"}
    rows = await lab.web.verb("audit", "list", "--last", "20")
    assert {(each["operator"], each["action"], each["reason"]) for each in rows} >= {
        ("cleo", f"alerts take {alert}", ""),
        ("cleo", f"alerts note {alert}", "asked the bank"),
        ("cleo", f"alerts close {alert} --outcome reported", "filed"),
        ("operator", f"alerts reopen {alert}", "again"),
        ("operator", f"alerts export {alert} --format json", ""),
        ("cleo", "alerts export --format csv", "status closed, owner cleo, outcome none"),
    }

    async def is_in_trail():
        return "alerts export --format csv" in str((await lab.overview("cleo"))["audit"])

    await wait_for(is_in_trail, "the page has the audit rows", 30)
    for user in "olga", "vera":
        assert alert not in str(await lab.overview(user))


async def test_wrong_requests_get_a_sentence(lab, tmp_path):
    alert = await new_alert(lab, "ACC3")
    at = f"{ALERTS}/{alert}"
    await post(lab, f"{AT}/related", group="H", accounts=["ACC8", "ACC9"], reason="x")
    for path, body, status, words in [
        (f"{at}/closing", {"outcome": "guilty", "reason": "x"}, 422, "the outcome is one of"),
        (f"{at}/reopening", {"reason": "x"}, 422, "open already"),
        (f"{at}/assignment", {"owner": "olga"}, 422, "not a compliance officer"),
        (f"{ALERTS}/layering-0/export", {"format": "csv"}, 404, "no alert"),
        (f"{AT}/export", {"outcome": "guilty"}, 422, "no outcome"),
        (f"{AT}/kyc/ACC3", {"state": "REJECTED", "reason": "x"}, 422, "not under review"),
        (f"{AT}/kyc/NOBODY", {"state": "AML_REVIEW", "reason": "x"}, 404, "no account"),
        (f"{AT}/related", {"group": "H", "accounts": ["A", "B"], "reason": "x"}, 422, "another"),
        (f"{AT}/notifications", {"channel": "MAIL", "address": "cleo"}, 422, "address"),
    ]:
        assert words in (await post(lab, path, status, **body))["detail"]
    for line, code, words in [
        (f"take {alert} layering-0", 1, "there is no alert"),
        (f"export {alert} -o {tmp_path}/case.pdf", 2, ".json or .csv"),
        (f"export {alert} -o {tmp_path} --format csv", 1, "a new name"),
        (f"export --account NOBODY -o {tmp_path}/list.csv", 1, "no account"),
        ("notify olga olga@example.test", 1, "role compliance"),
    ]:
        found, said = await typed(lab, line)
        assert (found, words in said) == (code, True), said
    assert await story(lab, alert) == []


async def test_an_officer_is_notified_once_also_after_an_outage_and_a_rebuild(lab):
    exchange, hook = lab.web.exchange, f"{lab.receiver.url}/cleo"

    async def notified_up_to(alert):
        def ids():
            return [each["data"]["alertId"] for each in lab.receiver.got("/cleo")]

        await wait_for(lambda: alert in ids(), f"cleo is notified of {alert}", 30)
        return ids()

    await lab.web.verb("compliance", "alerts", "notify", "cleo", hook)
    added = await post(lab, f"{AT}/notifications", channel="MAIL", address="cleo@example.test")
    code = code_in((await lab.mail.gets("Confirm")).get_content())
    await post(lab, f"{AT}/notifications/{added['destinationId']}/confirm", code=code)
    first = await new_alert(lab, "ACC4")
    before = await notified_up_to(first)
    mail = (await lab.mail.gets("Surveillance alert")).get_content()
    assert ("the alert structuring-" in mail, "trading page" in mail) == (True, False)
    assert "ACC4" not in mail + str(lab.receiver.requests)

    await exchange.terminate("posttrade")
    said = await post(lab, f"{ALERTS}/{first}/notes", text="while it is down")
    assert "no effect if a colleague was faster" in said["text"]
    await post(lab, f"{ALERTS}/{first}/notes", text="while it is down")
    await deposit_in_parts(lab, "ACC5")
    shutil.rmtree(exchange.config.data_dir / "surveillance")
    await exchange.restart("posttrade")
    second = await alert_of(lab, "ACC5")
    assert await notified_up_to(second) == [*before, second]
    assert await story(lab, first) == ["cleo added a note"]


async def test_a_former_officer_is_not_notified(lab):
    credentials = str(hash_password("not used here")), "", b""
    for user in "carl", "cora":
        await lab.web.act(AddUser(Kind.ADD_USER, user, "", UserRole.COMPLIANCE, credentials))
        await lab.web.verb("compliance", "alerts", "notify", user, f"{lab.receiver.url}/{user}")
    await lab.web.act((Kind.SET_USER_ROLE, "carl", UserRole.VIEWER, "", ""))
    await new_alert(lab, "ACC7")
    await lab.receiver.gets("/cora")
    left = await lab.web.verb("users", "notifications", "list", "--user", "carl")
    assert lab.receiver.got("/carl") == left == []


async def test_destinations_have_audit_rows_and_end_with_their_officer(lab):
    async def rows():
        found = await lab.web.verb("audit", "list", "--last", "20")
        assert "/kept" not in str(found)
        return [(one["operator"], one["action"], one["reason"]) for one in found]

    hook = f"{lab.receiver.url}/kept"
    key = (await post(lab, f"{AT}/notifications", channel="WEBHOOK", address=hook))["destinationId"]
    await lab.ask("cleo", "PATCH", f"{AT}/notifications/{key}", {"status": "PAUSED"})
    removed = await lab.ask("cleo", "DELETE", f"{AT}/notifications/{key}", {})
    assert removed.status == 200, removed.body
    assert [each for each in await rows() if key in each[2]] == [
        ("cleo", "alerts notify cleo", f"destination {key} is {change}")
        for change in ("added", "paused", "removed")
    ]
    add = AddUser(Kind.ADD_USER, "cai", "", UserRole.COMPLIANCE, (str(hash_password("x")), "", b""))
    await lab.web.act(add)
    notify = "compliance", "alerts", "notify", "cai"
    await lab.web.verb(*notify, hook)
    await lab.web.verb(*notify, hook, "--remove")
    key = (await lab.web.verb(*notify, hook))["destinationId"]
    await lab.web.verb("users", "notifications", "remove", key)
    await lab.web.verb(*notify, hook)
    changes = [each[2].split()[-1] for each in await rows() if each[1] == "alerts notify cai"]
    assert changes == ["added", "removed", "added", "removed", "added"]
    await lab.web.act((Kind.REVOKE_USER, "cai"))
    await lab.web.act(add)
    await lab.web.verb(*notify, f"{hook}-new")
    left = await lab.web.verb("users", "notifications", "list", "--user", "cai")
    assert [each["address"] for each in left] == [f"{hook}-new"]


async def test_notes_and_reasons_take_joiners_but_no_control_characters(lab):
    alert = await new_alert(lab, "ACC6")
    at, text = f"{ALERTS}/{alert}", "\u0645\u06cc\u200c\u0631\u0648\u062f 9\u00a0500"
    for wrong in "a\u202eb", "a\x1bb", "\u200c":
        await post(lab, f"{at}/notes", 422, text=wrong)
    await post(lab, f"{at}/notes", text=text)
    await post(lab, f"{at}/closing", reason=text)
    history = (await lab.ask("cleo", "GET", at)).body["history"]
    assert [each["text"] for each in history] == [text, text]


async def test_with_four_eyes_an_officer_starts_a_review_alone_and_an_operator_ends_it(tmp_path):
    async with operations_lab(tmp_path, WITH_POST_TRADE | {"surveillance.enabled": "true"}) as lab:
        alert = await new_alert(lab, "ACC1")
        await lab.web.act((Kind.SET_APPROVALS, 2))
        started = await post(lab, f"{AT}/kyc/ACC1", state="AML_REVIEW", reason="case 8")
        ended = await post(lab, f"{AT}/kyc/ACC1", state="ACTIVE", reason="explained")
        closed = await post(lab, f"{ALERTS}/{alert}/closing", outcome="harmless", reason="salary")
        assert (started["change"], closed["change"]) == (None, None)
        (under_review,) = (await lab.ask("cleo", "GET", f"{AT}/reviews")).body["kyc"]
        assert under_review["account"] == "ACC1"

        approval = f"/v1/changes/{ended['change']}", {"isApproved": True, "reason": "agreed"}
        assert (await lab.ask("cleo", "POST", *approval)).status == 403
        assert (await lab.ask("olga", "POST", *approval)).status == 200
        shown = await lab.web.verb("compliance", "alerts", "show", alert)
        last = [shown["history"][-1][key] for key in ("by", "approved_by", "value")]
        assert (shown["kyc"], last) == ({"ACC1": "ACTIVE"}, ["cleo", "olga", "ACTIVE"])


async def test_the_page_ends_no_review_over_a_finding_that_it_has_not_shown(tmp_path):
    key, at = bytes(32), f"{AT}/kyc/ACC3"
    (tmp_path / "kyc.secret").write_text(secret_of(key))
    keys = {"surveillance.enabled": "true", "kyc.webhook_secret_file": '"../kyc.secret"'}
    async with operations_lab(tmp_path, WITH_POST_TRADE | keys) as lab:

        async def last_finding():
            return (await lab.ask("cleo", "GET", f"{AT}/reviews")).body["kyc"][0]["last_finding"]

        await post(lab, at, state="AML_REVIEW", reason="case 9")
        ending = {"state": "ACTIVE", "reason": "explained", "lastFinding": await last_finding()}
        result = {"type": "kyc.updated", "data": {"account": "ACC3", "status": "REJECTED"}}
        body = json.dumps(result).encode()
        headers = signed_headers([key], "m1", int(system.time()), body)
        await lab.web.ask(None, "POST", "/v1/kyc/webhook", data=body, headers=headers)
        assert "(REJECTED, delivery m1)" in (await post(lab, at, 422, **ending))["detail"]
        await post(lab, at, **ending | {"lastFinding": await last_finding()})

        alert = await alert_of(lab, "ACC3")
        _, shown = await typed(lab, f"show {alert}")
        assert "delivery m1; the review continues" in shown
        assert [each for each in ("amount", "parameters", "_ns") if each in shown] == []
        assert (await story(lab, alert))[0] == "the KYC provider reported REJECTED for ACC3"
        case = await post(lab, f"{ALERTS}/{alert}/export", format="csv")
        assert ("result_time" in case, "_ns" in case) == (True, False)
