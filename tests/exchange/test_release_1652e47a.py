"""The folder `recovered` of release 1652e47a opens whole, and trading continues.

It has what is new in 0.5: a confirmed restore, a quarantine, a midpoint book, stop-losses that
wait, calls that a band has started, held gains and paper accounts. README.txt in the archive
describes it. test_release_spares_and_partitions.py opens the archive's other two folders.

A correction that changes a value must be listed in `expected`, with its reason.
"""

from __future__ import annotations

import json
import shutil
from contextlib import AsyncExitStack, closing
from pathlib import Path
from typing import Any

import pytest
from opened_release import OpenedRelease, json_of, output_of, running
from release_lab import (
    AT_ANY_DATE,
    BOTH_BUILDS,
    SECOND_NS,
    FixMember,
    assert_keeps,
    go_to,
    on_free_ports,
    passes_without_the_core,
    unpacked,
    use_core,
)
from support.web_lab import Key

from replicated_exchange import native
from replicated_exchange.cluster.machine import system
from replicated_exchange.harness.local import wait_for
from replicated_exchange.oms.version import RULES_VERSION
from replicated_exchange.protocols.fix import format_utc_timestamp

RULES = 7
SOON_NS = 300 * SECOND_NS
"""From the kill to the start. The auction calls still last then."""


@pytest.fixture
def expected(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Any:
    """The release's last answers. The folder becomes the working directory."""
    unpacked("1652e47a-killed", tmp_path)
    monkeypatch.chdir(tmp_path / "recovered")
    return json.loads(Path("expected.json").read_text())


def key_of(customer: dict[str, Any], which: str = "key") -> Key:
    return Key(name=customer["user"], password=customer["password"], **customer[which])


def log_of(process: str) -> str:
    return Path("data/log", f"{process}.log").read_text()


class Opened(OpenedRelease):
    async def check_customers(self) -> None:
        """Addresses and keys hold, and revoked keys stay revoked."""
        customers = self.expected["customers"]
        paper, closed = customers["paper"], customers["closed"]
        for path, page in self.expected["customer_pages"].items():
            assert_keeps((await self.web.ask(key_of(paper), "GET", path)).body, page, path)
        for revoked in (key_of(paper, "revoked_key"), key_of(closed)):
            assert (await self.web.ask(revoked, "GET", "/v1/portfolio")).status == 401
        await self.check_logins()

    async def check_logins(self) -> None:
        for name in ("paper", "funded"):
            customer = self.expected["customers"][name]
            login = {"user": customer["email"], "password": customer["password"]}
            answer = await self.web.ask(None, "POST", "/v1/login", login)
            assert answer.body.get("user") == customer["user"], answer.body

    async def check_availability(self) -> None:
        """The totals count on, and the time since the kill is an outage."""
        before = self.expected["availability"]
        now = (await self.exchange.statuses())[await self.exchange.leader()]["availability"]
        now = {"trading": now["trading_s"], **now["outage_s"]}
        for name, seconds in before.items():
            gained = SOON_NS / SECOND_NS if name in ("trading", "no-leader") else 0
            assert seconds + gained - 2 <= now[name] < seconds + gained + 60, name

    async def check_quarantine(self, member: FixMember) -> None:
        """The order that has stopped the nodes is still rejected."""
        answer = await member.enter("unlucky again", "AAPL", 1, 667, "95.00")
        assert answer["150"] == "8", answer
        assert "quarantine" in answer["58"].lower()

    async def check_orders_trade(self, member: FixMember) -> None:
        """The midpoint order keeps its minimum, and the call in MSFT ends with its auction."""
        now = format_utc_timestamp(system.time_ns())
        sale = [(11, "later"), (21, 1), (55, "AAPL"), (54, 5), (38, 300), (40, 1), (59, 3)]
        member.send("D", [*sale, (60, now), (100, "MIDPOINT")])
        assert (await member.receive())["150"] == "0"
        fill = await member.receive()
        assert (fill["32"], fill["31"]) == ("300", "100.025"), fill

        await self.exchange.verb("market", "open", "MSFT")
        fill = await member.receive()
        assert (fill["11"], fill["32"], fill["31"]) == ("again-MSFT", "30", "300.00"), fill

    async def check_stop_loss_trades(self, member: FixMember) -> None:
        async def position() -> bool:
            holdings = (await self.web.ask(self.ann, "GET", "/v1/portfolio")).body["holdings"]
            return any(each["symbol"] == "NVDA" and each["quantity"] for each in holdings)

        async def is_sold() -> bool:
            return not await position()

        assert await position()
        assert (await member.enter("for the stop", "NVDA", 1, 100, "130.00"))["150"] == "0"
        await wait_for(is_sold, "the waiting stop-loss has sold the position", 30, 0.5)


@pytest.mark.slow
@BOTH_BUILDS
def test_a_replay_with_the_amended_entry_reaches_the_same_state(
    is_compiled: bool, expected: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    use_core(is_compiled, monkeypatch)
    monkeypatch.setattr(native, "IS_COMPILED", is_compiled)
    assert len(expected["replay"]) == 3
    for node, state in expected["replay"].items():
        assert_keeps(json_of("recovery", "replay", node), state, node)


@AT_ANY_DATE
async def test_the_folder_opens_whole_and_trades_after_the_upgrade(expected: Any) -> None:
    shutil.rmtree("data/history/files/2025-06-03")  # this program writes them again
    async with (
        running(Opened, Path.cwd(), expected, later_ns=SOON_NS) as opened,
        AsyncExitStack() as stack,
    ):
        await opened.check_availability()
        await opened.check_answers_and_records(RULES, growing=("indications",))
        await opened.check_history()
        await opened.check_customers()
        members = await opened.continue_fix_sessions(stack)

        await opened.exchange.verb("cluster", "upgrade", "--finish", "--yes")
        await opened.check_quarantine(members["CLIENT5"])
        await opened.check_rules(RULES_VERSION)
        await opened.check_payments()
        await opened.check_orders_trade(members["CLIENT1"])
        await opened.check_stop_loss_trades(members["CLIENT1"])
        await opened.exchange.verb("cluster", "snapshot", "--check")
        await opened.exchange.verb("archive", "flush")
        head = "--head", expected["archive_head"]
        await opened.exchange.verb("archive", "verify", "--node-key", "proofs/keys.txt", *head)
    assert "damaged" not in log_of("node-3")  # it has only the snapshot of the restore


@AT_ANY_DATE
async def test_after_a_reboot_a_fix_client_is_told_to_reset_its_numbers(expected: Any) -> None:
    """The release had not synced the gateway's folder, so the machine may have lost its end."""
    async with running(Opened, Path.cwd(), expected, later_ns=SOON_NS, is_rebooted=True) as opened:
        with closing(FixMember(opened.exchange, "CLIENT1", expected["fix"]["CLIENT1"])) as member:
            assert "Log on with ResetSeqNumFlag" in (await member.log_on())["58"]


@AT_ANY_DATE
async def test_the_backup_is_restored_with_the_saved_keys(expected: Any) -> None:
    on_free_ports(Path.cwd() / "exchange.toml")
    go_to(expected["replay"]["data/node-1"]["time_ns"] + SOON_NS // 2)
    output_of("recovery", "verify", "backup")
    shutil.rmtree("data")
    output_of("recovery", "restore-keys", "exchange.keys")
    output_of("restore", "backup", "--take-over", "--yes")
    async with running(Opened, Path.cwd(), expected, is_restored=True, later_ns=SOON_NS) as opened:
        await opened.check_verbs(expected["backup"])
        await opened.check_logins()
        await opened.exchange.verb("cluster", "upgrade", "--finish", "--yes")
        await opened.check_rules(RULES_VERSION)


@pytest.mark.long
def test_the_folder_and_the_backup_also_open_without_the_core() -> None:
    passes_without_the_core(__file__)
