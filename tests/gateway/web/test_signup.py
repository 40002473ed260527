"""Sign-up and password reset at two gateways with TLS and roles, and with a real SMTP server."""

from __future__ import annotations

import asyncio
import json
from base64 import b32decode
from datetime import UTC

import pytest
from support.embedded import entered
from support.signup_lab import PASSWORD, signup_lab
from support.web_lab import TWO_GATEWAYS

from replicated_exchange.cluster.machine import system
from replicated_exchange.exchange.config.differences import differences
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import parse
from replicated_exchange.exchange.config.settings import node_settings
from replicated_exchange.exchange.config.warnings import warnings
from replicated_exchange.gateway.http.errors import Code
from replicated_exchange.gateway.login.codes import code_at
from replicated_exchange.harness.local import wait_for
from replicated_exchange.oms.state.replicated_configuration import (
    configuration_of_rules_5,
    replicated_configuration,
)
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.protocols.standard_webhooks import secret_of, signed_headers

pytestmark = pytest.mark.embedded

ORDER = {"symbol": "AAPL", "side": "BUY", "type": "LIMIT", "quantity": 1, "price": "99.00"}
SETTINGS = TWO_GATEWAYS | {"signup.max_order_quantity": "50", "signup.attempts_per_client": "999"}
RESET = "Reset your password"
PORTS = {"web": 8080, "web_http": 8091, "posttrade": 8095, "posttrade_web": 8096}
FILE = {
    "addresses": {name: f"127.0.0.1:{port}" for name, port in PORTS.items()},
    "web": {"public_url": "https://trade.example.com"},
    "risk": {"enabled": True},
    "notifications": {"mail_server": "127.0.0.1:25", "mail_from": "x@example.test"},
    "signup": {"mode": "open", "max_day_loss": "0.50"},
}


@pytest.fixture(scope="module")
def site(tmp_path_factory, embedded_loop):
    with entered(
        embedded_loop, signup_lab(tmp_path_factory.mktemp("s"), SETTINGS, tls=True)
    ) as lab:
        yield lab


def files_with(site, text):
    files = (each for each in site.exchange.config.data_dir.rglob("*") if each.is_file())
    return {each.parent.name for each in files if text.encode() in each.read_bytes()}


async def log_in(site, user, password=PASSWORD, **more):
    return await site.post("/v1/login", user=user, password=password, **more)


async def destinations(site, login):
    answer = await site.web.ask(None, "GET", "/v1/notifications", headers=login)
    return [(each["address"], each["status"]) for each in answer.body["destinations"]]


async def accounts(site):
    return (await site.exchange.verb("users", "signup", "show"))["accounts"]


async def test_a_customer_signs_up_trades_and_logs_in_by_address(site):
    before = await accounts(site)
    token = await site.token("Zebulon@Example.test")
    shown = await site.post("/v1/signup/link", gateway=2, token=token)
    assert shown.body == {"email": "zebulon@example.test", "team": None}
    assert await accounts(site) == before
    done = await site.post("/v1/signup/confirm", gateway=2, token=token, password=PASSWORD)
    user, login = done.body, {"Cookie": done.headers["Set-Cookie"].partition(";")[0]}
    login["Origin"] = site.url
    portfolio = await site.web.ask(None, "GET", "/v1/portfolio", headers=login, gateway=2)
    assert portfolio.body["cashBalance"] == "10000.00"
    orders = [ORDER, ORDER | {"quantity": 51}]
    answers = [await site.web.ask(None, "POST", "/v1/orders", o, headers=login) for o in orders]
    assert [each.status < 300 for each in answers] == [True, False]
    welcome = await site.inbox.next_mail("zebulon@example.test", "Welcome")
    assert user["user"] in welcome.get_content()
    assert await destinations(site, login) == [("zebulon@example.test", "ACTIVE")]
    for name in ("ZEBULON@example.test", user["user"]):
        assert (await log_in(site, name)).body["account"] == user["account"]
    found = await site.exchange.verb("users", "signup", "find", "zebulon@example.test")
    assert found == {"user": user["user"], "account": user["account"]}
    assert files_with(site, "ebulon") == {"notifications"}
    assert files_with(site, token) <= {"notifications"}  # the queue of mails
    statement = await site.exchange.output("accounts", "statement", user["account"])
    assert "10,000.00" in statement


async def test_no_answer_reveals_who_is_registered(site):
    await site.customer("known@example.test")

    async def seen(path, address, **more):
        start_s = system.monotonic()
        reply = await site.post(path, **more, **{"user" if more else "email": address})
        headers = {key: value for key, value in reply.headers.items() if key != "Exchange-Sequence"}
        return (
            reply.status,
            reply.body,
            headers | {"Date": ""},
            round(system.monotonic() - start_s, 1),
        )

    await site.token("other@example.test")  # both have used one attempt
    for path, statuses in (("/v1/signup", [202] * 4), ("/v1/password-reset", [202] * 5)):
        known, other = [
            [await seen(path, f"{name}@example.test") for _ in range(len(statuses) + 1)]
            for name in ("known", "other")
        ]
        assert known == other
        assert [each[0] for each in known] == [*statuses, 429]
    known, other = [
        [(await seen("/v1/login", f"{name}@example.test", password="wrong"))[:3] for name in names]
        for names in (("known", "Known"), ("other", "Other"))
    ]
    assert known == other
    mail = await site.inbox.next_mail("known@example.test", "You already have an account")
    assert "#confirm" not in mail.get_content()
    assert not [m for m in site.inbox.mails if m["To"][:5] == "other" and RESET in m["Subject"]]


async def test_a_mailbox_gets_one_account_however_its_links_race(site):
    before = await accounts(site)
    addresses = "a.nn@gmail.com", "ann+more@googlemail.com"
    first, second = [await site.token(each) for each in addresses]
    clicks = [(first, 1), (first, 2), (first, 1), (second, 2)]
    answers = await asyncio.gather(
        *(site.post("/v1/signup/confirm", at, token=one, password=PASSWORD) for one, at in clicks)
    )
    assert {each.status for each in answers} == {200, 410}
    assert len({each.status for each in answers[:3]}) == 1
    assert await accounts(site) == before + 1
    for token in (first, second):
        late = await site.post("/v1/signup/confirm", token=token, password="of a thief")
        assert (late.status, "Set-Cookie" in late.headers) == (410, False)


async def test_a_confirmation_survives_the_leader_and_needs_no_post_trade_process(site):
    before, exchange = await accounts(site), site.exchange
    token = await site.token("cyd@example.test")
    leader = f"node-{(await exchange.leading_node()).node_id}"
    await exchange.kill("posttrade")

    async def confirm():
        done = await site.post("/v1/signup/confirm", token=token, password=PASSWORD)
        assert done.status in (200, 503), done.body
        return done.status == 200

    await asyncio.gather(wait_for(confirm, "the account is open", 30), exchange.kill(leader))
    assert (await log_in(site, "cyd@example.test")).status == 200
    assert (await site.post("/v1/signup", email="dan@example.test")).status == 503
    await exchange.start_only(leader, "posttrade")
    await site.inbox.next_mail("cyd@example.test", "Welcome")
    assert await accounts(site) == before + 1


async def test_a_mail_waits_for_its_server_through_a_crash(site):
    site.inbox.stop()
    assert (await site.post("/v1/signup", email="eve@example.test")).status == 202
    await site.exchange.kill("posttrade")
    await site.inbox.start()
    await site.exchange.start_only("posttrade")
    token = await site.inbox.token("eve@example.test")
    assert (await site.post("/v1/signup/link", token=token)).status == 200


async def test_a_reset_works_once_ends_the_logins_and_needs_the_second_factor(site):
    _, login = await site.customer("fay@example.test")

    async def own(path, body):
        return await site.web.ask(None, "POST", path, body, headers=login)

    offer = (await own("/v1/second-factor/enrolment", {})).body
    code = code_at(b32decode(offer["secret"].replace(" ", "")), int(system.time()) // 30)
    enrolled = await own("/v1/second-factor", {"ticket": offer["ticket"], "code": code})
    login["Cookie"] = enrolled.headers["Set-Cookie"].partition(";")[0]
    codes = enrolled.body["recoveryCodes"]
    poisoned = {"Host": "evil", "X-Forwarded-Host": "evil.example"}
    body = {"email": "fay@example.test"}
    await site.web.ask(None, "POST", "/v1/password-reset", body, headers=poisoned)
    link = await site.inbox.link("fay@example.test", RESET)
    assert link.startswith(f"{site.url}/#reset=")
    token, path = link.partition("=")[2], "/v1/password-reset/confirm"
    assert (await site.post("/v1/signup/confirm", token=token, password=PASSWORD)).status == 410
    assert (await site.post("/v1/password-reset/link", token=token)).body["needsFactor"]
    refused = await site.post(path, token=token, password="second password")
    assert refused.body["code"] == Code.WRONG_CODE
    done = await site.post(path, 2, token=token, password="second password", code=codes[0])
    assert (done.status, "Set-Cookie" in done.headers) == (204, False)
    again = await site.post(path, 2, token=token, password="third password", code=codes[1])
    assert again.body["code"] == Code.LINK_ENDED
    assert (await site.web.ask(None, "GET", "/v1/me", headers=login, gateway=2)).status == 401
    attempts = (PASSWORD, codes[1]), ("second password", ""), ("second password", codes[1])
    answers = [await log_in(site, "fay@example.test", word, code=code) for word, code in attempts]
    assert [each.status for each in answers] == [401, 401, 200]
    await site.inbox.next_mail("fay@example.test", "Your password")


@pytest.mark.parametrize(
    ("path", "body", "status", "cause"),
    [
        ("", {}, 422, "email"),
        ("", {"email": "ann"}, 422, "one email address"),
        ("", {"email": "a@example.test\r\nBcc: b@example.test"}, 422, "one email address"),
        ("", {"email": "<b>Ann</b> <a@example.test>"}, 422, "one email address"),
        ("", {"email": "ä@example.test"}, 422, "ASCII"),
        ("", {"email": "a@example.test", "cash": 1}, 422, "cash"),
        ("", {"email": "a@example.test", "invitation": "ü\0"}, 403, "invitation code"),
        ("/confirm", {"token": "v1.ü", "password": PASSWORD}, 410, "incomplete"),
        ("/confirm", {"token": "", "password": "short"}, 422, "password"),
    ],
)
async def test_bad_input_is_refused_with_its_cause(site, path, body, status, cause):
    refused = await site.post(f"/v1/signup{path}", **body)
    assert (refused.status, cause in refused.body["detail"]) == (status, True), refused.body


async def test_the_page_of_another_site_cannot_log_a_browser_in(site):
    body = {"token": await site.token("gus@example.test"), "password": "with a\ttab"}
    foreign = {"Origin": "https://evil.example"}
    refused = await site.web.ask(None, "POST", "/v1/signup/confirm", body, headers=foreign)
    assert refused.body["code"] == Code.FOREIGN_PAGE
    assert (await site.post("/v1/signup/confirm", **body)).status == 422
    assert (await site.post("/v1/signup/link", token=body["token"])).status == 200


async def test_a_code_joins_a_team_until_it_is_revoked(site, tmp_path):
    team, verb = "=<b>Bulls</b>", site.exchange.verb
    (tmp_path / "teams.csv").write_text(f"team,account\n{team},BULLS\n")
    await verb(
        "competition", "teams", tmp_path / "teams.csv", "--cash", 5, "--keys", tmp_path / "k"
    )
    (made,) = (await verb("users", "signup", "invite", "--all-teams", "--uses", 3))["invitations"]
    user, _ = await site.customer("hal@example.test", invitation=made["code"].upper())
    assert user["account"] == "BULLS"
    token = await site.token("ida@example.test", invitation=made["code"])
    assert (await site.post("/v1/signup/link", token=token)).body["team"] == team
    (row,) = (await verb("users", "signup", "codes"))["invitations"]
    assert (row["id"], row["used"], row["team"]) == (made["id"], 1, team)
    assert files_with(site, made["code"]) == set()
    await verb("users", "signup", "revoke", made["code"])
    late = await site.post("/v1/signup/confirm", token=token, password=PASSWORD)
    assert (late.status, late.body["reason"]) == (403, "WRONG_CODE")


async def test_a_closed_sign_up_opens_again_only_with_changes(site):
    verb = site.exchange.verb
    await verb("users", "signup", "close")
    assert "sign-up is closed; unlike in the file" in await site.exchange.output("config", "apply")
    assert (await site.post("/v1/signup", email="jo@example.test")).body["reason"] == "CLOSED"
    await verb("config", "apply", "--changes")
    assert (await site.post("/v1/signup", email="jo@example.test")).status == 202


async def test_an_operator_changes_an_address_which_ends_its_links(site):
    user, _ = await site.customer("kim@example.test")
    await site.post("/v1/password-reset", email="kim@example.test")
    token = await site.inbox.token("kim@example.test", RESET)
    await site.exchange.verb("users", "signup", "address", user["user"], "kim@example.org")
    assert (await site.post("/v1/password-reset/link", token=token)).status == 410
    answers = [await log_in(site, f"kim@example.{end}") for end in ("test", "org")]
    assert [each.status for each in answers] == [401, 200]


async def test_an_erasure_leaves_no_address(site):
    user, _ = await site.customer("quux@example.test")
    await site.inbox.next_mail("quux@example.test", "Welcome")
    await site.exchange.verb("compliance", "erase-person", "--user", user["user"], "--yes")
    assert files_with(site, "quux@") == set()
    await site.exchange.refusal("users", "signup", "find", "quux@example.test")
    assert (await log_in(site, "quux@example.test")).status == 401


async def test_without_a_majority_customers_log_in_and_a_confirmation_can_be_repeated(site):
    await site.customer("max@example.test")
    before, token = await accounts(site), await site.token("ned@example.test")
    await asyncio.gather(*map(site.exchange.kill, ("node-1", "node-2")))
    assert (await log_in(site, "max@example.test")).status == 200
    assert (await site.post("/v1/password-reset", email="max@example.test")).status == 202
    request = {"token": token, "password": PASSWORD}
    assert (await site.post("/v1/signup/confirm", **request)).status == 503
    await site.exchange.start_only("node-1", "node-2")
    assert (await site.post("/v1/signup/confirm", 2, **request)).status == 200
    assert await accounts(site) == before + 1


@pytest.mark.parametrize(
    ("changes", "key"),
    [
        ({"web": {}}, "web.public_url"),
        ({"web": {"public_url": "http://trade.example.com"}}, "web.public_url"),
        ({"web": {"public_url": "https://a.example", "removed_gateways": [1]}}, "addresses.web"),
        ({"risk": {}}, "risk.enabled"),
        ({"notifications": {}}, "notifications.mail_server"),
        ({"signup": {"mode": "open", "type": "house"}}, "signup.type"),
        ({"signup": {"kyc_url": "javascript:alert(1)"}}, "signup.kyc_url"),
    ],
)
def test_a_file_that_lacks_a_part_of_sign_up_is_refused(changes, key):
    assert parse(FILE).signup.rules.limits[-1] == 5_000
    with pytest.raises(ConfigError, match=f"^{key}: "):
        parse(FILE | changes)


@pytest.mark.parametrize(
    ("first", "now", "start"),
    [
        ({"mode": "open"}, {"mode": "open", "link_minutes": 5}, None),
        ({"mode": "open"}, {"mode": "open", "cash": 5}, "[signup]: `exchange users signup show`"),
        ({"mode": "open"}, {}, "signup.mode: off in the file, open on the exchange"),
        ({}, {"mode": "open"}, "[signup]: in the file, not on the exchange"),
    ],
)
def test_a_file_that_differs_from_the_exchange_is_reported(first, now, start):
    machine = ExchangeStateMachine()
    machine.apply_all(node_settings(parse(FILE | {"signup": first}), 1).first_commands, 1)
    said = differences(parse(FILE | {"signup": now}), replicated_configuration(machine.state))
    assert [each[: len(start or "")] for each in said] == ([start] if start else [])
    assert len(configuration_of_rules_5(machine.state)) == 8


@pytest.mark.parametrize(("sessions", "count"), [([], 1), (["web-*"], 0)])
def test_a_drop_copy_of_their_firm_that_lacks_the_customers_is_reported(sessions, count):
    ports = {"drop_copy": "127.0.0.1:9002", "drop_copy_http": "127.0.0.1:9203"}
    reader = {"comp_id": "RISK1", "firms": ["FIRM1"], "sessions": sessions}
    changes = {"addresses": FILE["addresses"] | ports, "drop_copy_sessions": [reader]}
    said = warnings(parse(FILE | changes | {"signup": {"mode": "open", "firm": "FIRM1"}}))
    assert sum("lacks the customers who sign up at FIRM1" in each for each in said) == count


async def test_the_provider_s_result_lets_a_customer_trade(tmp_path):
    key, secret = b"k" * 32, tmp_path / "kyc.secret"
    secret.write_text(secret_of(key))
    secret.chmod(0o600)
    changes = {"kyc.required": "true", "kyc.webhook_secret_file": f'"{secret}"'}
    async with signup_lab(tmp_path, changes) as site:
        user, login = await site.customer("oda@example.test")

        async def trades():
            answer = await site.web.ask(None, "POST", "/v1/orders", ORDER, headers=login)
            return answer.status == 201

        async def report(status):
            await asyncio.sleep(1)
            data = {"account": user["account"], "status": status}
            time = system.now(UTC).isoformat()
            body = json.dumps({"type": "kyc.updated", "timestamp": time, "data": data}).encode()
            signed = signed_headers([key], status, int(system.time()), body)
            answer = await site.web.ask(None, "POST", "/v1/kyc/webhook", data=body, headers=signed)
            assert answer.status == 204, answer.body
            return await trades()

        assert [await trades(), await report("ACTIVE"), await report("AML_REVIEW")] == [
            *(False, True, False)
        ]


async def test_limits_hold_and_an_unconfirmed_sign_up_expires_without_a_trace(tmp_path):
    limits = {"attempts_per_client": "2", "mails_per_hour": "2", "link_minutes": "1"}
    changes = {f"signup.{key}": value for key, value in limits.items()}
    changes["signup.mail_domains"] = '["Example.test"]'
    async with signup_lab(tmp_path, TWO_GATEWAYS | changes) as site:
        leader = site.exchange.leader_now
        before = leader().events.next_event_seq, leader().state.signups.key_id
        token = await site.token("waiting@example.test")
        attempts = (1, "b@example.org"), (1, "c@example.test"), (2, "d@example.test")
        answers = [await site.post("/v1/signup", at, email=address) for at, address in attempts]
        answers.append(await site.post("/v1/signup", 2, email="e@example.test"))
        assert [each.status for each in answers] == [422, 429, 202, 429]
        assert "IP address" in answers[1].body["detail"]
        assert "at most 2 sign-ups in an hour" in answers[3].body["detail"]
        await asyncio.sleep(135)
        late = await site.post("/v1/signup/confirm", token=token, password=PASSWORD)
        assert late.body["code"] == Code.LINK_ENDED
        assert files_with(site, "waiting@") == set()
        assert (leader().events.next_event_seq, leader().state.signups.key_id) == before
