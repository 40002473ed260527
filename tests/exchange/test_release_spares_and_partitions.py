"""The data folders and the backups of the releases 0.4 and 0.5 open, and trading continues.

`day1` is of an exchange with spares that was killed on its third trading day, and `partitions` of
one with two partitions. Both releases have played the same days. The text file in each archive
describes expected.json, which holds the release's last answers.

A correction that changes a value must be listed in `expected`, with its reason.
"""

from __future__ import annotations

import asyncio
import json
import shutil
from contextlib import AsyncExitStack, closing
from pathlib import Path
from typing import Any

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from opened_release import LATER_NS, OpenedRelease, check_replay, json_of, output_of, running
from release_lab import (
    AT_ANY_DATE,
    BOTH_BUILDS,
    assert_keeps,
    go_to,
    on_free_ports,
    passes_without_the_core,
    unpacked,
    use_core,
)

from replicated_exchange import native
from replicated_exchange.clients.ouch_client import OuchClient
from replicated_exchange.harness.local import wait_for
from replicated_exchange.harness.software_passkey import SoftwarePasskey
from replicated_exchange.oms.version import RULES_VERSION
from replicated_exchange.posttrade.surveillance.writer import AlertWriter

RULES = {"65b2a1e1": 6, "1652e47a": 7}
BOTH_FOLDERS = pytest.mark.parametrize("name", ["day1", "partitions"])


@pytest.fixture(params=RULES)
def commit(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture
def expected(commit: str, name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Any:
    """The answers for the folder with this name, which becomes the working directory."""
    unpacked(f"{commit}-killed", tmp_path)
    monkeypatch.chdir(tmp_path / name)
    answers = json.loads(Path("expected.json").read_text())
    # The verb shows the path from exchange.toml, which these tests name by its absolute path.
    if listed := answers["verbs"].get("records archive list --day 2025-06-02"):
        listed["archive"] = str(Path.cwd() / "archive")
    return answers


class Opened(OpenedRelease):
    async def check_ouch_messages(self) -> None:
        expected, messages = self.expected["ouch"]["messages"], []
        client = OuchClient(self.config.addresses.ouch, "OUCH5", lambda _, m: messages.append(m))
        await client.start()
        await wait_for(lambda: len(messages) >= len(expected), "the day is sent again", 20)
        await client.stop()
        assert [message.hex() for message in messages] == expected

    async def check_customers(self) -> None:
        """A password, a passkey and a mailed link hold, and an erased customer stays erased."""
        customers, origin = self.expected["customers"], self.config.web.public_url

        async def post(path: str, **body: Any) -> Any:
            headers = {"Origin": origin, "Host": origin.partition("://")[2]}
            return await self.web.ask(None, "POST", path, body, headers=headers)

        for name, status in (("second", 200), ("erased", 401)):
            login = {"user": customers[name]["email"], "password": customers[name]["password"]}
            assert (await post("/v1/login", **login)).status == status, name
        passkey = SoftwarePasskey(origin)
        passkey.id, passkey.user_handle = b"passkey of release 4", customers["first"]["handle"]
        passkey.key = Ed25519PrivateKey.from_private_bytes(bytes(range(32)))
        passkey.rp_id, passkey.counter = "localhost", 100
        signed = passkey.get((await post("/v1/login/challenge")).body)
        answer = await post("/v1/login/passkey", passkey=signed)
        assert answer.body.get("user") == customers["first"]["user"], answer.body
        answer = await post("/v1/signup/confirm", **customers["waiting"], password="correct horse")
        assert answer.status == 200, answer.body

    async def check_remembered_deposits(self) -> None:
        async def alerts() -> int:
            return str(await self.exchange.verb("compliance", "alerts", "list")).count("ACC5")

        assert not await alerts()
        await self.exchange.verb("accounts", "deposit", "ACC5", "9500", "--yes")
        await wait_for(alerts, "the third deposit raises an alert", 30, 0.5)

    async def finish_the_upgrade(self) -> None:
        await self.exchange.verb("cluster", "upgrade", "--finish", "--yes")
        for symbol, price in (("AAPL", "95.00"), ("MSFT", "400.00")):
            order = {"symbol": symbol, "side": "BUY", "quantity": 1, "price": price}
            assert (await self.web.ask(self.ann, "POST", "/v1/orders", order)).status == 201
        await self.check_rules(RULES_VERSION)


@pytest.mark.slow
@BOTH_BUILDS
@BOTH_FOLDERS
def test_a_replay_gives_each_event_its_number_and_entry_and_reaches_the_same_state(
    is_compiled: bool, expected: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    """So the sweep, the auction and the mass cancel stop where they did."""
    use_core(is_compiled, monkeypatch)
    monkeypatch.setattr(native, "IS_COMPILED", is_compiled)
    for data, events in zip(("data", "data/partition-1"), expected["events"], strict=False):
        messages = check_replay(Path(data, "node-3"), events)
        assert "feed" not in expected or messages == expected["feed"]["messages"]
    for node, state in expected["replay"].items():
        assert_keeps(json_of("recovery", "replay", node), state, node)


@BOTH_FOLDERS
def test_surveillance_continues_from_its_newest_checkpoint(expected: Any, caplog: Any) -> None:
    """Without it, surveillance reads all events again, so no answer would show the loss."""
    files = [*Path("data").rglob("alerts.db")]
    assert len(files) == 2
    for file in files:
        with closing(AlertWriter(file)) as writer:
            assert writer.open().number, file
    assert caplog.messages == []


@AT_ANY_DATE
@pytest.mark.parametrize("name", ["day1"])
async def test_the_folder_with_spares_opens_whole_and_trades_after_the_upgrade(
    commit: str, expected: Any
) -> None:
    shutil.rmtree("data/history/files/2025-06-03")  # this program writes them again
    async with running(Opened, Path.cwd(), expected) as opened, AsyncExitStack() as stack:
        await opened.check_answers_and_records(RULES[commit])
        await opened.check_feed()
        await opened.check_history()
        await opened.check_ouch_messages()
        await opened.check_notification()
        await opened.check_second_factor(used_codes=0)
        members = await opened.continue_fix_sessions(stack, "10", "0")

        await opened.finish_the_upgrade()
        assert (await members["CLIENT1"].enter("later", "MSFT", 5, 1, "419.00"))["150"] == "0"
        assert (await members["CLIENT1"].receive())["31"] == "419.00"
        await opened.check_payments()
        await opened.check_customers()
        await opened.check_remembered_deposits()
        await opened.exchange.verb("cluster", "snapshot", "--check")
        await opened.check_proofs()


@AT_ANY_DATE
@pytest.mark.parametrize("name", ["partitions"])
async def test_the_partitions_open_whole_and_trade_after_the_upgrade(
    commit: str, expected: Any
) -> None:
    async with running(Opened, Path.cwd(), expected) as opened, AsyncExitStack() as stack:
        await opened.check_answers_and_records(RULES[commit])
        members = await opened.continue_fix_sessions(stack)
        await opened.finish_the_upgrade()
        assert (await members["CLIENT1"].enter("later", "AAPL", 5, 1, "99.00"))["150"] == "0"
        assert (await members["CLIENT1"].receive())["31"] == "99.00"
        await asyncio.sleep(2)
        for each in opened.exchange.partitions:
            state = each.leader_now().state
            named = {row[1] for row in state.identifiers.rows() if row[2] == "name"}
            assert named >= {one.symbol for one in each.config.instruments if one.name} != set()


@AT_ANY_DATE
@pytest.mark.parametrize(
    ("name", "end"), [("day1", "backup"), ("day1", "archived"), ("partitions", "backup")]
)
async def test_a_backup_is_restored(end: str, expected: Any) -> None:
    on_free_ports(Path.cwd() / "exchange.toml")
    go_to(expected["replay"]["data/node-1"]["time_ns"] + LATER_NS // 2)
    output_of("recovery", "verify", "backup")
    shutil.rmtree("data")
    output_of("restore", "backup", *["--time=latest"] * (end == "archived"), "--take-over", "--yes")
    async with running(Opened, Path.cwd(), expected, is_restored=True) as opened:
        await opened.check_verbs(expected[end])
        await opened.finish_the_upgrade()


@pytest.mark.long
def test_the_folders_and_the_backups_also_open_without_the_core() -> None:
    passes_without_the_core(__file__)
