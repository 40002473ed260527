"""The data folder and the backups of release 21407493 open whole, and trading continues.

The folder is of an exchange with all processes that was killed on its third trading day. A sweep,
an auction and a mass cancel lie behind its snapshots, each in several log entries. ABOUT.txt in the
archive describes expected.json, which holds the release's last answers.

A correction that changes a value must be listed in `read_folder`, with its reason.
"""

from __future__ import annotations

import json
import shutil
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner
from opened_release import LATER_NS, OpenedRelease, check_replay, json_of, output_of, running
from release_lab import (
    AT_ANY_DATE,
    BOTH_BUILDS,
    SECOND_NS,
    ExchangeAtDate,
    FixMember,
    assert_keeps,
    go_to,
    on_free_ports,
    passes_without_the_core,
    unpacked,
    use_core,
)
from support.embedded import (
    EmbeddedExchange,
    started,
)

from replicated_exchange import native
from replicated_exchange.clients.ouch_client import OuchClient
from replicated_exchange.cluster.machine import system
from replicated_exchange.exchange.cli import cli
from replicated_exchange.harness.local import wait_for
from replicated_exchange.oms.version import RULES_VERSION
from replicated_exchange.protocols import ouch50
from replicated_exchange.protocols.ouch50_messages import (
    AccountQuery,
    AccountQueryResponse,
    EnterOrder,
)
from replicated_exchange.protocols.standard_webhooks import key_of, signed_headers

pytestmark = pytest.mark.slow

RULES = 5


def read_folder(tmp_path: Path) -> tuple[Path, Any]:
    folder = unpacked("21407493-killed", tmp_path)
    expected = json.loads((folder / "expected.json").read_text())
    # The verb shows the path from exchange.toml, which these tests name by its absolute path.
    expected["verbs"]["archive list --day 2025-03-03"]["archive"] = str(folder / "archive")
    # After the close, GOOG has paid a dividend, which the release counted twice. TSLA was split,
    # and had no value.
    adjusted = {"GOOG": ("166.75", 100 * 166_7500), "TSLA": ("168.00", 49 * 168_0000)}
    for row in expected["verbs"]["accounts statement ACC2 --day 2025-03-04"]["rows"]:
        if row["section"] == "positions" and row["symbol"] in adjusted:
            row["price"], row["amount"] = adjusted[row["symbol"]]
    return folder, expected


class Opened(OpenedRelease):
    async def check_all_that_is_read(self) -> None:
        """These checks change nothing, so they can be repeated."""
        await self.check_verbs(self.expected["verbs"])
        await self.check_events(self.expected["events"])
        await self.check_feed()
        await self.check_pages()
        await self.check_history()
        await self.check_ouch_messages()
        await self.check_rules(RULES)

    async def check_ouch_messages(self) -> None:
        """The day is sent again, and a used UserRefNum makes no order."""
        expected, messages = self.expected["ouch"]["messages"], []
        last = self.expected["ouch"]["last_number"]
        client = OuchClient(self.config.addresses.ouch, "OUCH5", lambda _, m: messages.append(m))
        await client.start()
        client.send(EnterOrder(last, "B", 1, "AAPL", 95_0000, "0", "Y", "A", "N", "N", "again"))
        client.send(AccountQuery())
        await wait_for(lambda: len(messages) > len(expected), "the query is answered", 20)
        await client.stop()
        assert [message.hex() for message in messages[: len(expected)]] == expected
        answer = ouch50.decode_outbound(messages[len(expected)])
        assert isinstance(answer, AccountQueryResponse), "the used UserRefNum has made an order"
        assert answer.next_user_ref_num == last + 1

    async def check_kyc(self) -> None:
        """A provider's delivery is not taken twice, and erased personal data stay erased."""
        delivery, now_s = self.expected["kyc_result"], int(system.time())
        body = delivery["body"].encode()
        secret = self.config.source.with_name("kyc.secret").read_text().strip()
        headers = signed_headers([key_of(secret)], delivery["id"], now_s, body)
        states = await self.exchange.verb("kyc", "list")
        answer = await self.web.ask(None, "POST", "/v1/kyc/webhook", data=body, headers=headers)
        assert answer.status == 204, answer.body  # the release answered a replay with 409
        assert await self.exchange.verb("kyc", "list") == states
        erased = await self.exchange.verb("kyc", "person", "ACC8")
        assert (erased["fields"], erased["erased_by"]) == ({}, "first")

    async def check_open_orders_and_names(self, client3: FixMember) -> None:
        client3.send("AF", [(584, "all"), (585, 7)])
        for order in self.expected["fix"]["CLIENT3"]["open_orders"]:
            assert_keeps(await client3.receive(), order, order["11"])
        for name in ("old-entry", "free"):
            answer = await client3.enter(name, "AAPL", 1, 1, "95.00")
            assert (answer["11"], answer["150"], answer.get("103")) == (name, "8", "6")

    async def check_trading(self, members: dict[str, FixMember]) -> None:
        """Stored bids trade in their priority, and the store goes on. The last shares of a stored
        bracket's entry activate its exits."""
        seller = members["CLIENT1"]
        accepted = await seller.enter("later", "AMZN", 5, 16, "178.00")
        assert accepted["150"] == "0", accepted.get("58")
        assert int(accepted["37"]) > 2197, "an order number is used again"
        for session, *fill in (
            ("CLIENT4", "away", "6", "184.00"),
            ("CLIENT2", "behind", "5", "179.00"),
            ("CLIENT3", "free", "5", "178.00"),
        ):
            bought, sold = await members[session].receive(), await seller.receive()
            assert [bought[tag] for tag in ("11", "32", "31")] == fill
            assert [sold[tag] for tag in ("32", "31")] == fill[1:]
        assert (await seller.enter("last", "MSFT", 5, 40, "419.00"))["150"] == "0"
        reports = [await members["CLIENT3"].receive() for _ in range(3)]
        assert (reports[0]["11"], reports[0]["39"]) == ("old-entry", "2")
        assert {each["11"] for each in reports[1:]} == {"old-profit", "old-stop"}
        trades = len(self.expected["sql"]["trades"]["rows"]) + 4
        await wait_for(lambda: len(self.rows_of("trades", ["1"])) == trades, "they are stored", 30)


@BOTH_BUILDS
def test_a_replay_gives_each_event_its_number_and_entry_and_reaches_the_same_state(
    is_compiled: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """So the sweep, the auction and the mass cancel stop where they did, and the same commands
    wait. The running exchange cannot show that, because it has stored most of these events."""
    use_core(is_compiled, monkeypatch)
    monkeypatch.setattr(native, "IS_COMPILED", is_compiled)
    folder, expected = read_folder(tmp_path)
    messages = check_replay(folder / "data/node-3", expected["events"])
    assert messages == expected["feed"]["messages"]

    states = expected["replay"]
    for node, state in states.items():
        assert_keeps(json_of("replay", folder / node), state, node)
    of_node_2 = json_of("replay", folder / "data/node-2")
    assert of_node_2["state_hash"] == states["data/node-1"]["state_hash"]
    first_entries = [work["log_indexes"][0] for work in expected["long_work"].values()]
    assert 0 < of_node_2["snapshot_index"] < min(first_entries)


@AT_ANY_DATE
async def test_the_folder_opens_whole_and_trades_after_the_upgrade(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    folder, expected = read_folder(tmp_path)
    monkeypatch.chdir(folder)
    shutil.rmtree("data/history/files/2025-03-04")  # this program writes them again
    async with running(Opened, folder, expected) as opened, AsyncExitStack() as stack:
        await opened.check_all_that_is_read()
        opened.check_tables(expected["sql"])
        await opened.check_notification()
        await opened.check_second_factor(used_codes=1)
        await opened.check_kyc()
        members = await opened.continue_fix_sessions(stack, "4", "6")

        assert "upgrade --finish" in await opened.exchange.verb("market", "time-zone", code=3)
        await opened.exchange.verb("upgrade", "--finish", "--yes")
        await opened.check_open_orders_and_names(members["CLIENT3"])
        await opened.check_trading(members)
        await opened.check_rules(RULES_VERSION)
        await opened.exchange.verb("snapshot", "--check")
        await opened.check_proofs()
        await moves_to_its_zone(opened.exchange)


async def moves_to_its_zone(exchange: ExchangeAtDate) -> None:
    """Midnight changes nothing before the command, and settles a date after it."""

    async def runs_of_a_day() -> set[int]:
        before = (await exchange.leading_node()).state.clearing.progress.run_date
        await exchange.jump_to(system.time_ns() + 86_400 * SECOND_NS)
        return {(await exchange.leading_node()).state.clearing.progress.run_date} - {before}

    assert "has no time zone yet" in await exchange.output("status")
    assert not await runs_of_a_day()
    await exchange.verb("market", "time-zone")
    await exchange.settle()
    assert "time zone" not in await exchange.output("status")
    assert await runs_of_a_day()
    assert (await exchange.verb("clearing", "check"))["is_ok"]


def test_the_backups_and_the_archive_pass_their_checks(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    folder, expected = read_folder(tmp_path)
    monkeypatch.chdir(folder)
    output_of("verify", "backup")
    output_of("verify", "backup.age", "--key", "backup.key")
    checks = "--replay", "--node-key", "proofs/keys.txt", "--head", expected["archive_head"]
    output_of("archive", "verify", *checks)


@AT_ANY_DATE
@pytest.mark.parametrize(
    "backup", [["backup"], ["backup.age", "--key=backup.key"]], ids=["plain", "encrypted"]
)
async def test_a_backup_is_restored_without_the_personal_data_that_were_erased_later(
    backup: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    folder, expected = read_folder(tmp_path)
    monkeypatch.chdir(folder)
    on_free_ports(folder / "exchange.toml")
    go_to(expected["replay"]["data/node-1"]["time_ns"] + LATER_NS // 2)
    output_of("reset", "--for-restore", "--yes")
    restored = CliRunner().invoke(cli, ["restore", *backup, "--yes"])
    assert (restored.exit_code, "this backup has NO LEDGER" in restored.stderr) == (0, True)
    async with running(Opened, folder, expected, is_restored=True) as opened:
        await opened.check_verbs(expected["backup"])
        assert (await opened.exchange.verb("kyc", "person", "ACC8"))["fields"] == {}
        await opened.exchange.verb("upgrade", "--finish", "--yes")
        order = {"symbol": "GOOG", "side": "BUY", "quantity": 1, "price": "160.00"}
        assert (await opened.web.ask(opened.ann, "POST", "/v1/orders", order)).status == 201
        await opened.check_rules(RULES_VERSION)


@AT_ANY_DATE
async def test_the_archive_continues_the_backup_into_long_work_and_over_an_upgrade(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    folder, expected = read_folder(tmp_path)
    monkeypatch.chdir(folder)
    on_free_ports(folder / "exchange.toml")
    go_to(expected["replay"]["data/node-1"]["time_ns"] + LATER_NS // 2)
    first, *_, last = expected["long_work"]["sweep"]["log_indexes"]
    sweep = [each["event_seq"] for each in expected["events"] if first <= each["log_index"] <= last]

    def recovered(*moment: object) -> Any:
        output_of("reset", "--for-restore", "--yes")
        facts = json_of("restore", "backup.age", "--key=backup.key", *moment, "--yes")
        replayed = json_of("replay", "archive", "--at", facts["event_seq"])
        assert facts["state_hash"] == replayed["state_hash"]
        return facts

    assert recovered("--at", sweep[0])["recovery"]["has_long_work"]
    facts = recovered("--time", "latest")
    assert facts["event_seq"] >= sweep[-1]
    assert not facts["recovery"]["has_long_work"]
    async with running(Opened, folder, expected, is_restored=True) as opened:
        await opened.check_rules(RULES)
        await opened.exchange.verb("upgrade", "--finish", "--yes")
        order = {"symbol": "GOOG", "side": "BUY", "quantity": 1, "price": "160.00"}
        assert (await opened.web.ask(opened.ann, "POST", "/v1/orders", order)).status == 201
        end = (await opened.exchange.verb("archive", "flush"))["event_seq"]
    assert recovered("--time", "latest")["event_seq"] >= end
    exchange = EmbeddedExchange(opened.config)
    async with started(exchange, "node-1", "node-2", "node-3"):
        await Opened(exchange, opened.web.http, expected).check_rules(RULES_VERSION)


@pytest.mark.long
def test_the_folder_and_the_backups_also_open_without_the_core() -> None:
    passes_without_the_core(__file__)
