"""The data folder and the backup of release d73f73d open whole, and trading continues.

The folder is of an exchange that was killed on its third trading day. Two nodes have a snapshot,
and the third has the whole log. ABOUT.txt in the archive describes expected.json, which holds the
release's last answers. The backup is what that release made of the same folder.

A correction that changes a value must be listed in `read_folder`, with its reason.
"""

from __future__ import annotations

import asyncio
import json
import shutil
import subprocess
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

import pytest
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
    started,
    verb,
)
from support.web_lab import Key, WebLab

from replicated_exchange.clients.ouch_client import OuchClient
from replicated_exchange.cluster.machine.build import run_module
from replicated_exchange.cluster.reader import EventReader
from replicated_exchange.cluster.server.http_library import aiohttp
from replicated_exchange.exchange.config.settings import node_addresses
from replicated_exchange.exchange.connections.http_client import get_json
from replicated_exchange.exchange.connections.node_queries import read_events
from replicated_exchange.gateway.ouch.trading_days import session_of_day
from replicated_exchange.harness.capture import capture_of
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import wait_for
from replicated_exchange.protocols import ouch50
from replicated_exchange.protocols.ouch50_messages import (
    AccountQuery,
    AccountQueryResponse,
    EnterOrder,
    OrderAccepted,
)

HOUR_NS = 3_600 * SECOND_NS
SAME_DAY_NS, YEARS_LATER_NS = 12 * HOUR_NS, 800 * 24 * HOUR_NS
"""From the kill to the start. The backup was made two hours after the kill."""
USERS_REPORTED = (20, 21, 22, 47, 49, 51, 53, 55, 339, 341, 430)
"""The numbers of the stored events with credentials, which no reader gets."""


class Opened:
    """The running exchange, and the checks of what the release has stored."""

    def __init__(self, exchange: ExchangeAtDate, http: aiohttp.ClientSession, expected: Any):
        self.exchange, self.config, self.expected = exchange, exchange.config, expected
        self.web = WebLab(exchange, http)
        self.keys = {
            name: Key(user["name"], user["key_id"], user["secret"], user.get("password", ""))
            for name, user in expected["users"].items()
            if "key_id" in user
        }

    async def check_all_that_is_read(self) -> None:
        """These checks change nothing, so they can be repeated."""
        await self.check_verbs()
        await self.check_events()
        await self.check_feed()
        await self.check_market_data()
        await self.check_web()
        await self.check_operations_page()
        await self.check_ouch_messages()
        hashes = set((await self.exchange.state_hashes()).values())
        assert len(hashes) == 1
        assert None not in hashes

    async def check_verbs(self) -> None:
        """Accounts, positions, limits, statuses, instruments, users, grants and the audit trail."""
        for words, answer in self.expected["verbs"].items():
            assert_keeps(await self.exchange.verb(*words.split()), answer, words)

    async def check_statement(self) -> None:
        """The release's events do not explain its balances, so a statement starts with them."""
        statement = await self.exchange.verb("accounts", "statement", "ACC1")
        account = await self.exchange.verb("accounts", "show", "ACC1")
        held = {
            each["symbol"]: each["quantity"] for each in account["positions"] if each["quantity"]
        }
        assert (statement["cash"], statement["positions"]) == (account["cash"], held)
        lines = statement["lines"]
        assert (lines[0]["reason"], lines[0]["event_seq"] > 0) == ("opening_balance", True)
        assert "unexplained" not in {line["reason"] for line in lines}

    async def check_events(self) -> None:
        numbers: list[int] = []
        await read_events(node_addresses(self.config), lambda number, _: numbers.append(number))
        last = self.expected["hash"]["nodes"][0]["event_seq"]
        expected = [number for number in range(1, last + 1) if number not in USERS_REPORTED]
        assert numbers[: len(expected)] == expected

    async def check_feed(self) -> None:
        """A new receiver gets all ITCH messages of the three days."""
        messages, capture = self.expected["feed"]["messages"], capture_of(self.config)
        assert self.config.marketdata.feed_session == self.expected["feed"]["session"]
        await capture.start()
        try:
            await wait_for(lambda: len(capture.messages) >= len(messages), "the feed is read", 30)
        finally:
            await capture.close()
        assert [message.hex() for message in capture.messages[: len(messages)]] == messages

    async def check_market_data(self) -> None:
        """Books, last prices and candles."""
        for path, page in self.expected["pages"]["marketdata"].items():
            found = await get_json(self.config.addresses.marketdata_http[0], path, scaled(20))
            if "sequence" in page:
                assert found["sequence"] >= page["sequence"]
                found["sequence"] = page["sequence"]
            assert_keeps(found, page, path)

    async def check_web(self) -> None:
        """Orders, trades and holdings; keys, passwords and roles."""
        for path, page in self.expected["pages"]["web"].items():
            assert_keeps((await self.web.ask(self.keys["ann"], "GET", path)).body, page, path)
        for name, status in (("ann", 200), ("vic", 200), ("rex", 401), ("ann_revoked_key", 401)):
            key = self.keys[name]
            assert (await self.web.ask(key, "GET", "/v1/me")).status == status, name
            if key.password:
                login = {"user": name, "password": key.password}
                assert (await self.web.ask(None, "POST", "/v1/login", login)).status == status
        assert (await self.web.ask(self.keys["vic"], "DELETE", "/v1/orders/55")).status == 403

    async def check_operations_page(self) -> None:
        url = f"http://{self.config.addresses.operations[0]}"
        login = {"user": "olga", "password": self.expected["users"]["olga"]["password"]}
        headers = {"Origin": url}
        async with self.web.http.post(f"{url}/v1/login", json=login, headers=headers) as answer:
            assert answer.status == 200
            headers["Cookie"] = answer.headers["Set-Cookie"].partition(";")[0]
        for path, page in self.expected["pages"]["operations"].items():
            async with self.web.http.get(url + path, headers=headers) as answer:
                assert_keeps(await answer.json(), page, path)

    async def check_ouch_messages(self) -> None:
        expected, messages = self.expected["ouch"]["messages"], []
        client = OuchClient(self.config.addresses.ouch, "OUCH5", lambda _, m: messages.append(m))
        await client.start()
        await wait_for(lambda: len(messages) >= len(expected), "the day is sent again", 20)
        await client.stop()
        assert [message.hex() for message in messages] == expected

    async def continue_fix_sessions(self, stack: AsyncExitStack) -> dict[str, FixMember]:
        """Each client logs on with its next number, and gets all stored messages again."""
        members = {}
        for name, session in self.expected["fix"].items():
            member = members[name] = FixMember(self.exchange, name, session)
            logon = await member.log_on()
            stack.callback(member.close)
            waiting = int(name == "CLIENT2")  # its order has traded while it was disconnected
            assert (logon["35"], int(logon["34"])) == ("A", session["next_out"] + waiting), name
            if self.expected.get("is_restored"):
                assert "The exchange was restored" in (await member.receive())["148"], name
            messages = await member.sent_again(int(logon["34"]) - 1)
            if waiting:
                fill = messages.pop(str(session["next_out"]))
                assert [fill[tag] for tag in ("11", "32", "31", "151")] == [
                    "away",
                    "4",
                    "99.00",
                    "6",
                ]
            assert messages == session["messages"], name
        return members

    async def check_open_orders(self, client1: FixMember) -> None:
        """Every order type, from before and after the snapshot."""
        client1.send("AF", [(584, "all"), (585, 7)])
        for order in self.expected["fix"]["CLIENT1"]["open_orders"]:
            assert_keeps(await client1.receive(), order, order["11"])

    async def check_used_names(self, client1: FixMember) -> None:
        for name in ("old-bid", "new-bid", "first-name", "second-name", "to-away"):
            answer = await client1.enter(name, "AAPL", 1, 1, "95.00")
            assert (answer["11"], answer["150"], answer.get("103")) == (name, "8", "6")
        order = {"symbol": "AAPL", "side": "BUY", "quantity": 45, "price": "101.00"}
        order["clientOrderId"] = "d3-part"
        again = await self.web.ask(self.keys["ann"], "POST", "/v1/orders", order)
        assert (again.status, again.body["orderId"]) == (200, "55")
        last, messages = self.expected["ouch"]["last_number"], []
        first = len(self.expected["ouch"]["messages"]) + 1
        client = OuchClient(
            self.config.addresses.ouch, "OUCH5", lambda _, m: messages.append(m), first=first
        )
        await client.start()
        client.send(EnterOrder(last, "B", 1, "AAPL", 95_0000, "0", "Y", "A", "N", "N", "again"))
        client.send(AccountQuery())
        await wait_for(lambda: messages, "the query is answered", 20)
        await client.stop()
        answer = ouch50.decode_outbound(messages[0])
        assert isinstance(answer, AccountQueryResponse), "the used UserRefNum has made an order"
        assert answer.next_user_ref_num == last + 1

    async def check_controls(self, members: dict[str, FixMember]) -> None:
        """The stored limits and statuses still reject orders."""
        too_long = await members["CLIENT2"].enter("later", "AAPL", 1, 900, "95.00")
        then = self.expected["fix"]["CLIENT2"]["messages"]["14"]["58"]
        assert then == "Position limit of ACC2 in AAPL: 200 held and open, 900 more, 1,000 allowed"
        now = "position limit of 1,000 shares (ACC2 in AAPL: 200 held and open, 900 more)"
        assert now in too_long["58"]
        halted = await members["CLIENT4"].enter("later", "AAPL", 1, 1, "95.00")
        assert (halted["150"], "ACC4" in halted["58"]) == ("8", True), halted
        unlocated = await members["CLIENT3"].enter("later", "GOOG", 5, 41, "101.00")
        assert (unlocated["150"], "located" in unlocated["58"]) == ("8", True), unlocated

    async def check_trading(self, members: dict[str, FixMember]) -> None:
        """Stored orders trade in their priority: the hidden bid, the bid, then the pegged bid."""
        for symbol, age in (("TSLA", "old"), ("AMZN", "new")):
            accepted = await members["CLIENT3"].enter(f"sell {symbol}", symbol, 5, 180, "98.00")
            assert accepted["150"] == "0", accepted.get("58")
            assert int(accepted["37"]) > 58, "an order number is used again"
            for name, quantity, price in (
                (f"{age}-hidden", "70", "98.50"),
                (f"{age}-bid", "100", "98.00"),
                (f"{age}-pegged", "10", "98.00"),
            ):
                bought = await members["CLIENT1"].receive()
                sold = await members["CLIENT3"].receive()
                assert (bought["11"], bought["32"], bought["31"]) == (name, quantity, price)
                assert (sold["32"], sold["31"]) == (quantity, price)
                assert int(bought["527"]) > 12, "a match number is used again"

    async def check_busts(self, client1: FixMember) -> None:
        matches = self.expected["matches"]
        for name in ("busted_before_the_snapshot", "busted_after_the_snapshot"):
            assert matches[name] in await self.exchange.verb("bust", matches[name], code=1)
        await self.agree("bust", matches["of_the_second_day"])
        report = await client1.receive()
        assert [report[tag] for tag in ("11", "150", "32")] == ["d2-m", "H", "50"]

    async def agree(self, *words: object) -> None:
        """Give a command that passed alone in the release, and now takes the second operator."""
        numbers = (await self.exchange.verb(*words))["waits_for_approval"]
        await self.exchange.verb("approvals", "approve", *numbers, operator="second")

    async def check_approvals(self) -> None:
        """A second operator carries out the deposits that waited."""
        accounts = (("ACC2", 1111_0000), ("ACC3", 2222_0000))
        for number, (account, amount) in zip(self.expected["waiting"], accounts, strict=True):
            before = await self.exchange.verb("accounts", "show", account)
            await self.exchange.verb("approvals", "approve", number, operator="second")
            after = await self.exchange.verb("accounts", "show", account)
            assert after["cash"] == before["cash"] + amount


def read_folder(tmp_path: Path) -> tuple[Path, Any]:
    folder = unpacked("d73f73d-killed", tmp_path)
    expected = json.loads((folder / "expected.json").read_text())
    # The release answered a constant, although margin accounts can borrow against these shares.
    for position in expected["pages"]["web"]["/v2/positions"]:
        position["asset_marginable"] = True
    # The release answered the free equity. At its one rate of 25 % that buys four times as much.
    portfolio = expected["pages"]["web"]["/v1/portfolio"]
    assert portfolio["buyingPower"] == "98906.9375"
    portfolio["buyingPower"] = "395627.75"
    # The release counted the short position of 60 as used. The upgrade takes it off the locate.
    (short, *_) = expected["verbs"]["accounts show ACC3"]["positions"]
    assert (short["quantity"], short["located"]) == (-60, 100)
    short["located"] = 40
    return folder, expected


async def while_running(
    exchange: ExchangeAtDate, expected: Any, check: Callable[[Opened], Awaitable[None]]
) -> None:
    no_cookies = aiohttp.DummyCookieJar()
    async with started(exchange), aiohttp.ClientSession(cookie_jar=no_cookies) as http:
        await check(Opened(exchange, http, expected))


async def members_continue(opened: Opened) -> None:
    await opened.check_all_that_is_read()
    async with AsyncExitStack() as stack:
        members = await opened.continue_fix_sessions(stack)
        await opened.check_open_orders(members["CLIENT1"])
        await opened.check_used_names(members["CLIENT1"])
        await opened.check_controls(members)
        await opened.check_trading(members)
        await opened.check_busts(members["CLIENT1"])
    if opened.expected["waiting"]:
        await opened.check_approvals()
    await opened.check_statement()


@pytest.mark.slow
@BOTH_BUILDS
def test_each_node_replays_to_the_state_of_the_release(
    is_compiled: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    use_core(is_compiled, monkeypatch)
    folder, expected = read_folder(tmp_path)
    for node in expected["hash"]["nodes"]:
        line = [
            *run_module("replicated_exchange"),
            "replay",
            f"{folder}/data/node-{node['node']}",
            "--json",
        ]
        state = json.loads(subprocess.check_output(line, timeout=scaled(60)))
        assert (state["event_seq"], state["state_hash"]) == (node["event_seq"], node["state_hash"])


@AT_ANY_DATE
async def test_the_folder_opens_whole_and_again_after_new_snapshots(tmp_path: Path) -> None:
    folder, expected = read_folder(tmp_path)
    config = on_free_ports(folder / "exchange.toml")
    exchange = ExchangeAtDate(config, expected["killed_at_ns"] + SAME_DAY_NS)

    async def each_node_serves_it(opened: Opened) -> None:
        await opened.check_all_that_is_read()
        for node in config.node_ids:
            if await exchange.leader() != node:
                await exchange.verb("transfer", "--to", node)
            assert await exchange.leader() == node
            await opened.check_events()
            await opened.check_feed()
        await exchange.verb("snapshot", "--check")

    await while_running(exchange, expected, each_node_serves_it)
    await while_running(exchange, expected, members_continue)


@AT_ANY_DATE
async def test_the_folder_opens_years_later_without_the_proposals_that_have_expired(
    tmp_path: Path,
) -> None:
    folder, expected = read_folder(tmp_path)
    config = on_free_ports(folder / "exchange.toml")
    exchange = ExchangeAtDate(config, expected["killed_at_ns"] + YEARS_LATER_NS)
    expected["waiting"] = expected["verbs"]["approvals list"]["waiting"] = []
    await while_running(exchange, expected, members_continue)


def without_old_events(data: Path) -> None:
    """Leave only the events behind the snapshots, which are of the middle of the second day."""
    shutil.copytree(data / "node-1/snapshots", data / "node-3/snapshots", dirs_exist_ok=True)
    for path in (*data.glob("node-*/events/*"), *data.glob("node-*/itch/*")):
        path.unlink()


@AT_ANY_DATE
@pytest.mark.parametrize(
    "removed",
    [(), ("gateway-ouch-1", "marketdata", "operations")],
    ids=["folders of the release", "new folders"],
)
async def test_the_folder_opens_without_its_old_events_and_takes_a_new_user(
    removed: tuple[str, ...], tmp_path: Path
) -> None:
    folder, expected = read_folder(tmp_path)
    without_old_events(folder / "data")
    for name in removed:
        shutil.rmtree(folder / "data" / name)
    config = on_free_ports(folder / "exchange.toml")
    exchange = ExchangeAtDate(config, expected["killed_at_ns"] + SAME_DAY_NS)

    async def takes_a_new_user(opened: Opened) -> None:
        reader = EventReader("test", node_addresses(config), patience_s=scaled(20))
        assert (await reader.extent()).first > 1
        await opened.check_verbs()
        await opened.check_web()
        await opened.check_ouch_messages()
        if not removed:  # the older candles exist only in the folder of market data
            await opened.check_market_data()
        async with AsyncExitStack() as stack:
            members = await opened.continue_fix_sessions(stack)
            await opened.check_open_orders(members["CLIENT1"])
            await opened.check_used_names(members["CLIENT1"])
            await opened.check_trading(members)
            await opened.check_busts(members["CLIENT1"])

        await exchange.terminate("gateway-ouch-1")
        with config.source.open("a") as file:
            file.write('\n[[ouch_users]]\nusername = "NEW1"\naccount = "ACC7"\n')
        await opened.agree("apply")
        await exchange.restart("gateway-ouch-1")
        messages = []
        client = OuchClient(config.addresses.ouch, "NEW1", lambda _, m: messages.append(m))
        await client.start(timeout_s=scaled(30))
        client.send(EnterOrder(1, "B", 1, "AAPL", 95_0000, "0", "Y", "A", "N", "N", "new"))
        await wait_for(lambda: len(messages) == 2, "the order is answered", 20)
        await client.stop()
        start_of_day, accepted = map(ouch50.decode_outbound, messages)
        assert (start_of_day.event_code, type(accepted)) == ("S", OrderAccepted)
        assert client.session == session_of_day(config.ouch.session, 3)

    await while_running(exchange, expected, takes_a_new_user)


@AT_ANY_DATE
async def test_the_backup_is_restored_whole(tmp_path: Path) -> None:
    _, expected = read_folder(tmp_path)
    expected["is_restored"] = True
    backup = unpacked("d73f73d-backup", tmp_path)
    config = on_free_ports(Path(shutil.copy(backup / "exchange.toml", tmp_path)))
    go_to(expected["killed_at_ns"] + SAME_DAY_NS // 2)
    for words in (["verify", backup], ["restore", backup, "--yes", "--config", config.source]):
        assert (done := verb(*words)).returncode == 0, done
    exchange = ExchangeAtDate(config, expected["killed_at_ns"] + SAME_DAY_NS)

    async def reopens(opened: Opened) -> None:
        market = await exchange.verb("market", "status")
        assert "trading" not in {each["trading_state"] for each in market["instruments"]}
        market = expected["verbs"].pop("market status")
        await opened.check_verbs()  # the confirmation extends the audit trail
        expected["verbs"] = {"market status": market}
        await exchange.verb("recovery", "confirm-restore", "--yes")
        await asyncio.sleep(62)  # the call
        await members_continue(opened)

    await while_running(exchange, expected, reopens)


@pytest.mark.long
def test_the_folder_and_the_backup_also_open_without_the_core() -> None:
    passes_without_the_core(__file__)
