"""`exchange sim certify` with an honest engine, and with engines that have one flaw each."""

from __future__ import annotations

import asyncio
import json
from contextlib import asynccontextmanager

import pytest
from support.embedded import embedded_exchange
from support.flawed_engine import Engine

from replicated_exchange.harness.certify.checks import CHECKS

pytestmark = pytest.mark.embedded

NAMES = [check.name for check in CHECKS]
CERTIFY = "sim", "certify", "CLIENT1"


@asynccontextmanager
async def connected(folder, flaw="", changes=None, **options):
    async with (
        embedded_exchange(folder, changes) as exchange,
        Engine(exchange.config.fix_address("CLIENT1"), flaw, **options) as engine,
    ):
        yield exchange, engine


def only(*names):
    return [word for name in names for word in ("--check", name)]


async def certify(exchange, *words, code, timeout_s=4):
    """The checks by name, of a run that must leave nothing behind."""
    outcome = await exchange.command(*CERTIFY, "--timeout", str(timeout_s), *words, as_json=True)
    assert outcome.returncode == code, outcome.stderr
    facts = outcome.json()
    assert facts["certified"] == (code == 0 and len(facts["checks"]) == 17)
    assert facts["leftovers"] == []
    await assert_clean(exchange)
    return {each["check"]: each for each in facts["checks"]}


async def assert_clean(exchange):
    faults = await exchange.verb("sim", "provoke", "list")
    assert [each for each in faults if each["state"] in ("pending", "submitted")] == []
    assert not exchange.leader_now().state.sessions["CLIENT1"].open_orders


def not_passed(checks):
    return {name: each["verdict"] for name, each in checks.items() if each["verdict"] != "passed"}


@pytest.mark.quick
async def test_an_honest_engine_is_certified_and_the_report_has_the_evidence(tmp_path):
    async with connected(tmp_path) as (exchange, _):
        leader, path = await exchange.leader(), tmp_path / "report.txt"
        outcome = await exchange.command(*CERTIFY, "--report", str(path))
        assert outcome.returncode == 0, outcome
        verdict = "CERTIFIED: CLIENT1 has passed all 17 checks\n"
        assert outcome.stdout == "".join(f"{name:22}  passed\n" for name in NAMES) + verdict
        assert "  > Send a limit order to buy 100 ZVZZT at 100.00.\n" in outcome.stderr
        assert (outcome.stdout + outcome.stderr).count("added the house account") == 1
        assert await exchange.leader() != leader
        sections = {each.partition(":")[0]: each for each in path.read_text().split("\n\n")}
        assert sections["duplicate"].count("|150=F|39=1|") == 2
        assert " client   8=FIX.4.4|" in sections["gap"]
        assert "|123=Y|" in sections["gap"]
        assert "|35=D|" not in sections["gap"]
        assert f"node {leader} was cut off" in sections["leader"]
        await assert_clean(exchange)
        await exchange.settle()  # the old leader is back
        positions = (await exchange.verb("accounts", "show", "ACC1"))["positions"]
        assert not any(each["quantity"] for each in positions)


@pytest.mark.parametrize(
    ("version", "flaw"), [("FIX.4.2", "fills all gaps"), ("FIXT.1.1", "rejects News")]
)
async def test_other_versions_and_permitted_habits_pass(tmp_path, version, flaw):
    async with connected(tmp_path, flaw, version=version) as (exchange, _):
        await certify(exchange, code=0)


async def test_a_slow_heartbeat_and_a_late_reconnect_fit_the_default_time(tmp_path):
    async with connected(tmp_path, heartbeat_s=30, reconnect_s=60) as (exchange, _):
        outcome = await exchange.command(*CERTIFY, *only("silence"))
        assert outcome.returncode == 0, outcome
        assert "waiting up to 90 s for a TestRequest" in outcome.stderr
        assert outcome.stdout.endswith("PASSED: 1 selected check. A certification needs all 17\n")


@pytest.mark.parametrize(
    ("flaw", "failed", "seen"),
    [
        (
            "ignores gaps",
            ["gap", "lost-report", "garble", "disconnect-after-order"],
            "in vain for a ResendRequest",
        ),
        ("counts a duplicate twice", ["duplicate"], "has counted the fill twice"),
        ("omits PossDupFlag", ["lost-request", "resend-received"], "without PossDupFlag(43)=Y"),
    ],
)
async def test_a_planted_flaw_fails_its_checks_and_no_other(tmp_path, flaw, failed, seen):
    async with connected(tmp_path, flaw) as (exchange, _):
        checks = await certify(exchange, code=1)
        assert not_passed(checks) == dict.fromkeys(failed, "failed")
        assert seen in checks[failed[0]]["seen"]


async def test_each_further_check_can_fail(tmp_path):
    flaws = {
        "keeps dead orders": {"reject": "has 100 as open, but 0", "cancel": "has 100 as open"},
        "takes a cancel as done": {"cancel-reject": "has 0 as open, but 100"},
        "is impatient": {"delay": "sent a second order"},
        "counts a PossResend twice": {"poss-resend": "counted the fill twice"},
        "has its own TestReqID": {"test-request": "in vain for a Heartbeat"},
        "waits forever": {"silence": "in vain for a TestRequest"},
    }
    async with connected(tmp_path) as (exchange, engine):
        for engine.flaw, failures in flaws.items():
            checks = await certify(exchange, *only(*failures), code=1)
            assert not_passed(checks) == dict.fromkeys(failures, "failed")
            for name, seen in failures.items():
                assert seen in checks[name]["seen"]
        engine.flaw = ""
        engine.edit = lambda _, fields: fields | ({38: 100} if fields[54] == "2" else {})
        assert not_passed(await certify(exchange, *only("fill"), code=1)) == {"fill": "failed"}
        engine.reconnect_s = 3_600
        checks = await certify(exchange, *only("disconnect", "test-request"), code=1)
        assert not_passed(checks) == {"disconnect": "failed", "test-request": "not judged"}
        assert "CLIENT1 has not logged on" in await exchange.refusal(*CERTIFY, "--timeout", "1")


async def test_a_result_that_cannot_be_seen_is_not_judged(tmp_path):
    async with connected(tmp_path) as (exchange, engine):
        engine.edit = lambda _, fields: None if fields[54] == "2" else fields
        checks = await certify(exchange, *only("duplicate"), code=1)
        assert not_passed(checks) == {"duplicate": "not judged"}

        for name in ("delay", "lost-request", "disconnect-after-order"):
            typo = iter(["100.50"])
            engine.edit = lambda _, fields, typo=typo: fields | {44: next(typo, fields[44])}
            await certify(exchange, *only(name), code=0)
        engine.edit = lambda _, fields: fields | {38: 1}
        checks = await certify(exchange, *only("delay"), code=1)
        assert checks["delay"]["seen"] == "the order has 1 shares, not 100"


async def test_a_members_text_stays_text(tmp_path):
    async with connected(tmp_path) as (exchange, engine):
        engine.edit = lambda _, fields: fields | {44: "\x1b[2J\nCERTIFIED"}
        path = tmp_path / "report.txt"
        outcome = await exchange.command(*CERTIFY, *only("fill"), "--report", str(path))
        for text in (outcome.stdout, outcome.stderr, path.read_text()):
            assert "\\x1b[2J\\nCERTIFIED" in text
            assert "\x1b" not in text


async def test_the_leader_check_needs_a_lost_leader_and_a_new_one(tmp_path):
    async def with_user(exchange, action):
        words = *CERTIFY, *only("leader"), "--manual-kill", "--timeout", "4"
        command = await exchange.start_command(*words, as_json=True)
        await exchange.until(lambda: "Kill node" in command.output("stderr"), "it asks")
        await action()
        return (await command.outcome()).json()["checks"][0]["verdict"]

    async with connected(tmp_path) as (exchange, _):
        assert await with_user(exchange, lambda: asyncio.sleep(0)) == "failed"
        handover = "cluster", "transfer-leader"
        assert await with_user(exchange, lambda: exchange.verb(*handover)) == "failed"
        leader = await exchange.leader()
        assert await with_user(exchange, lambda: exchange.kill(f"node-{leader}")) == "passed"
        checks = await certify(exchange, *only("leader"), code=1)
        assert checks["leader"]["seen"].startswith("not all nodes are up")


async def test_ctrl_c_leaves_no_fault_and_no_order(tmp_path):
    async with connected(tmp_path) as (exchange, engine):
        engine.edit = lambda msg_type, fields: None if msg_type == "F" else fields
        command = await exchange.start_command(*CERTIFY, as_json=True)
        await exchange.until(lambda: "Cancel order" in command.output("stderr"), "it waits")
        assert (await exchange.verb("sim", "provoke", "list"))[-1]["state"] == "pending"
        command.interrupt()
        outcome = await command.outcome()
        assert outcome.returncode == 130
        verdicts = [each["verdict"] for each in json.loads(outcome.stdout)["checks"]]
        assert verdicts == ["passed"] + ["not judged"] * 16
        await assert_clean(exchange)


async def test_a_symbol_of_another_partition_fails_that_partitions_leader(tmp_path):
    async with embedded_exchange(tmp_path, partitions=2) as exchange:
        home = await exchange.leader()
        async with Engine(exchange.config.fix_address("CLIENT1")):
            await certify(exchange, "--symbol", "NVDA", code=0)
        assert await exchange.leader() == home


async def test_refusals_change_nothing(tmp_path):
    async with connected(tmp_path) as (exchange, engine):
        source, client = exchange.config.source, 'comp_id = "CLIENT2"'
        text = source.read_text()
        source.write_text(text.replace(client, f'password = "secret"\n{client}'))
        assert "may have real members" in await exchange.refusal(*CERTIFY)
        await exchange.verb("config", "apply")
        source.write_text(text)
        assert "gateway-fix: FIX sessions log on with" in await exchange.refusal(*CERTIFY)
        assert "not a test exchange" in await exchange.refusal("sim", "provoke", "list")
        await exchange.verb("config", "apply")

        assert "not a FIX session" in await exchange.refusal("sim", "certify", "OUCH1", code=2)
        assert "does not list NOPE" in await exchange.refusal(*CERTIFY, "--symbol", "NOPE")
        missing = str(tmp_path / "missing" / "report.txt")
        assert "cannot be written" in await exchange.refusal(*CERTIFY, "--report", missing, code=2)
        engine._request(*engine.follower.take({35: "B", 148: "certify buy AAPL 100.00 1"}))
        await exchange.until(lambda: engine.follower._exec_ids, "the order rests")
        assert "AAPL has open orders" in await exchange.refusal(*CERTIFY, "--symbol", "AAPL")
        await exchange.verb("sim", "provoke", "enable")
        await exchange.verb("sim", "provoke", "garble", "CLIENT1")
        assert "has pending faults" in await exchange.refusal(*CERTIFY)
        await exchange.verb("sim", "provoke", "clear", "CLIENT1")
        await exchange.verb(*CERTIFY, *only("fill"))
        assert len(exchange.leader_now().state.sessions["CLIENT1"].open_orders) == 1
