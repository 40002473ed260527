"""The commands of operators on an embedded exchange with several partitions."""

from __future__ import annotations

from itertools import count

import pytest
from support.embedded import embedded_exchange

from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.config.settings import client_tls, node_addresses
from replicated_exchange.oms.commands import CommandKind as Kind

pytestmark = pytest.mark.embedded

BASE = 10**15
BUY, SELL = 1, 2
AT_HOME, ELSEWHERE = ["AAPL", "AMZN", "GOOG", "INTC"], ["MSFT", "NVDA", "TSLA", "ZVZZT"]
_numbers = count(1)


def two_partitions(folder):
    return embedded_exchange(folder, partitions=2, with_pages=True)


async def enter(exchange, session, side, quantity, symbol, price=100):
    config = exchange.partitions[exchange.config.partition_of(symbol)].config
    terms = f"N{(number := next(_numbers))}", symbol, side, 2, 0, quantity, price * 10_000
    order = Kind.ENTER_ORDER, session, number, "", *terms
    await admin.submit(node_addresses(config), order, tls=client_tls(config))
    await exchange.settle()


async def trade(exchange, symbol, quantity=10):
    await enter(exchange, "CLIENT2", SELL, quantity, symbol)
    await enter(exchange, "CLIENT1", BUY, quantity, symbol)


def state_of(exchange, number):
    return exchange.partitions[number].leader_now().state


async def kill_nodes(exchange, number):
    for node in (1, 2, 3):
        await exchange.kill(exchange.partitions[number].config.full_name(f"node-{node}"))


async def test_accounts_are_the_sums_of_their_parts(tmp_path):
    async with two_partitions(tmp_path) as exchange:
        await exchange.verb("accounts", "type", "ACC1", "cash")
        await trade(exchange, "NVDA")
        await trade(exchange, "AAPL", 5)
        fees = (await exchange.verb("fees", "show", "ACC1"))["accounts"][0]["total"]
        cash = 998_500_0000 - fees
        shown = await exchange.verb("accounts", "show", "ACC1")
        assert (shown["cash"], shown["equity"]) == (cash, cash + 1_500_0000)
        assert [each["symbol"] for each in shown["positions"]] == ["AAPL", "NVDA"]
        assert (shown["orders"], shown["withdrawable"], "moved" in shown) == (2, cash, False)
        part = await exchange.verb("accounts", "show", "ACC1", "--partition", 1)
        assert part["cash"] == state_of(exchange, 1).ledger.accounts["ACC1"].cash < cash
        assert (await exchange.verb("accounts", "list"))["accounts"][0]["cash"] == cash
        assert (await exchange.verb("risk", "show", "ACC1"))["used"]["gross_value"] == 1_500_0000
        assert (await exchange.verb("accounts", "deposit", "ACC1", 7))["cash"] == cash + 7_0000

        await exchange.kill("relay")  # home cannot learn of what partition 1 sends
        await enter_without_relay(exchange)
        assert state_of(exchange, 0).partitions.moved("ACC1") + state_of(
            exchange, 1
        ).partitions.moved("ACC1"), "cash is in transit"
        assert (await exchange.verb("accounts", "show", "ACC1"))["cash"] == cash + 7_0000
        checked = (await exchange.command("partitions", "check", as_json=True)).json()
        assert [each["subject"] for each in checked["differences"]] == ["messages"]
        assert [(each["source"], each["target"]) for each in checked["in_transit"]] == [(1, 0)]


async def enter_without_relay(exchange):
    """An order at home whose cash partition 1 sends, and which therefore stays in transit."""
    order = Kind.ENTER_ORDER, "CLIENT1", next(_numbers), "", "X", "AAPL", BUY, 2, 0, 6_000, 100_0000
    await admin.submit(node_addresses(exchange.config), order, tls=client_tls(exchange.config))

    def has_sent():
        return state_of(exchange, 1).partitions.peers[0].links["ACC1"].sent

    await exchange.until(has_sent, "the cash leaves")


async def test_commands_for_the_market_report_all_partitions(tmp_path):
    async with two_partitions(tmp_path) as exchange:
        verb, everything = exchange.verb, AT_HOME + ELSEWHERE
        for symbol in ("AAPL", "NVDA", "TSLA"):
            await enter(exchange, "CLIENT1", BUY, 1, symbol)
        assert sorted((await verb("market", "halt"))["changed"]) == everything
        assert sorted((await verb("market", "resume"))["changed"]) == everything
        assert (await verb("market", "halt", "NVDA", "AAPL"))["changed"] == ["NVDA", "AAPL"]
        rows = (await verb("market", "status"))["instruments"]
        assert [each["symbol"] for each in rows if each["is_held"]] == ["AAPL", "NVDA"]
        assert "all partitions" in await exchange.refusal("market", "halt", "--partition", 1)
        await verb("market", "resume")
        assert (await verb("risk", "kill-switch", "--account", "ACC1"))["orders"] == 3
        lowered = await verb("risk", "kill-switch", "--account", "ACC1", "--status", "reducing")
        assert lowered["status"] == "reducing"
        assert [row["status"] for row in await verb("risk", "kill-switch", "--list")] == [
            "REDUCING"
        ]
        await verb("risk", "reinstate", "--account", "ACC1")
        assert await verb("risk", "kill-switch", "--list") == []
        for symbol in ("AAPL", "NVDA"):
            await enter(exchange, "CLIENT1", BUY, 1, symbol)
        assert (await verb("market", "emergency-close", "--yes"))["canceled"] == 2
        await verb("market", "open")
        for symbol in ("AAPL", "NVDA"):
            await enter(exchange, "CLIENT1", BUY, 1, symbol)
        ended = await verb("market", "end-day")
        assert (sorted(ended["closed"]), ended["expired"]) == (everything, 2)


async def test_stops_work_without_home_and_answers_name_it(tmp_path):
    async with two_partitions(tmp_path) as exchange:
        await enter(exchange, "CLIENT1", BUY, 1, "NVDA")
        await kill_nodes(exchange, 0)
        stop = await exchange.command("risk", "kill-switch", "--firm", "FIRM1", as_json=True)
        assert (stop.returncode, stop.json()["orders"]) == (1, 1), stop
        assert "has not reached partition 0: no node answers" in stop.stderr
        assert (await exchange.verb("market", "halt", "TSLA"))["changed"] == ["TSLA"]
        listed = await exchange.command("market", "status", as_json=True)
        assert (listed.returncode, listed.json()["missing_partitions"]) == (1, [0]), listed
        assert [each["symbol"] for each in listed.json()["instruments"]] == ELSEWHERE
        assert "lacks partition 0" in await exchange.refusal("accounts", "list")
        for words in ("risk reinstate --firm FIRM1", "instruments add ZZ --reference-price 5"):
            assert "partition 0" in await exchange.refusal(*words.split(), code=3)


async def test_a_common_command_names_the_partition_that_lacks_it(tmp_path):
    async with two_partitions(tmp_path) as exchange:
        await exchange.verb("accounts", "add", "NEW1", "--firm", "FIRM1")
        assert "NEW1" in state_of(exchange, 1).accounts
        await exchange.kill("partition-1/relay")
        problem = await exchange.refusal("accounts", "add", "NEW2", "--firm", "FIRM1")
        assert "has not reached partition 1: its relay does not deliver" in problem
        await exchange.verb("risk", "kill-switch", "--account", "NEW1")  # it needs no relay
        await kill_nodes(exchange, 1)
        paid = await exchange.command("accounts", "deposit", "NEW1", "5")
        assert paid.returncode == 0
        assert "warning: the answer lacks partition 1" in paid.stderr
        words = ["market", "fair-access", "set", "AAPL", "NVDA", "--delay-ms", "3"]
        assert "partition 1" in await exchange.refusal(*words, code=3)
        assert not state_of(exchange, 0).fair_access.instruments
        assert "partition 1" in await exchange.refusal("risk", "restrict", "NEW1", "NVDA", code=3)
        trail = await exchange.command("audit", "list")
        assert (trail.returncode, "NEW2" in trail.stdout) == (1, True), trail
        assert "the answer lacks partition 1" in trail.stderr


async def test_instruments_and_trades_are_found_in_their_partitions(tmp_path):
    async with two_partitions(tmp_path) as exchange:
        verb, price = exchange.verb, ("--reference-price", "5")
        await verb("instruments", "add", "ZZ", *price, "--name", "Zed")
        await verb("instruments", "add", "SPIN", *price, "--partition", 0)
        assert "ZZ" in state_of(exchange, 1).listings
        assert "SPIN" in state_of(exchange, 0).listings
        again = await exchange.refusal("instruments", "add", "SPIN", *price, "--partition", 1)
        assert "partition 0" in again
        assert "SPIN" not in state_of(exchange, 1).listings
        await verb("market", "indices", "add", "TECH", "AAPL", "--by", "price")
        assert "is an index" in await exchange.refusal("instruments", "add", "TECH", *price)
        await verb("instruments", "change", "SPIN", "--margin-bps", 6_000)
        rows = {row["symbol"]: row for row in await verb("instruments", "list")}
        assert (rows["ZZ"]["name"], rows["SPIN"]["margin_bps"], len(rows)) == ("Zed", 6_000, 10)
        merger = await exchange.refusal("instruments", "convert", "ZZ", "SPIN", 1, 1)
        assert "both instruments in one partition" in merger
        await verb("compliance", "reference", "firm", "FIRM1", "--lei", "5493001KJTIIGC8Y1R12")
        assert "5493001KJTIIGC8Y1R12" in str([*state_of(exchange, 1).identifiers.rows()])
        await verb("market", "protect")

        file = tmp_path / "positions.csv"
        file.write_text("account,symbol,quantity,price\nACC1,ZZ,3,5.00\nACC1,SPIN,4,5.00\n")
        for booked in (2, 0):
            words = "accounts", "import-positions", file, "--reference", "R1"
            assert await verb(*words) == {"positions": booked}
        await trade(exchange, "NVDA")
        await trade(exchange, "AAPL")
        await enter(exchange, "CLIENT1", BUY, 7, "TSLA")
        assert (await verb("book", "tsla"))["bids"]
        busted = await verb("market", "bust", 1, BASE + 1)
        assert [each["symbol"] for each in busted["busted"]] == ["AAPL", "NVDA"]
        assert "give --partition" in await exchange.refusal("accounts", "reverse", 1, code=2)


async def test_a_change_that_waits_names_its_partition(tmp_path, monkeypatch):
    async with two_partitions(tmp_path) as exchange:
        approvals = "compliance", "approvals"
        await exchange.verb(*approvals, "require", 2)
        asked = await exchange.command("risk", "set-mark", "NVDA", "101", as_json=True)
        assert asked.json() == {"waits_for_approval": [1], "partitions": [1]}
        assert "exchange compliance approvals approve 1 --partition 1" in asked.stderr
        await exchange.verb("accounts", "add", "NEW1", "--firm", "FIRM1", "--cash", 5)
        waiting = (await exchange.verb(*approvals, "list"))["waiting"]
        assert [(each["partition"], each["number"]) for each in waiting] == [(1, 1), (0, 1)]
        monkeypatch.setattr("getpass.getuser", lambda: "second")
        assert "give --partition" in await exchange.refusal(*approvals, "approve", 1, code=2)
        await exchange.verb(*approvals, "approve", 1, "--partition", 1)
        assert state_of(exchange, 1).listings["NVDA"].mark_price == 101_0000
        assert "NEW1" not in state_of(exchange, 0).accounts
        await exchange.verb(*approvals, "approve", 1, "--partition", 0)
        assert "NEW1" in state_of(exchange, 1).accounts
        for number in (0, 1):
            words = "instruments", "add", "ZZ", "--reference-price", 5, "--partition", number
            assert (await exchange.verb(*words))["waits_for_approval"] == [2]
        monkeypatch.undo()
        await exchange.verb(*approvals, "approve", 2, "--partition", 1)
        second = await exchange.refusal(*approvals, "approve", 2, "--partition", 0)
        assert "ZZ belongs to partition 1" in second


async def test_config_apply_places_new_instruments_and_reaches_all_gateways(tmp_path):
    async with two_partitions(tmp_path) as exchange:
        with exchange.config.source.open("a") as file:
            for symbol in ("BB", "YY"):
                file.write(f'[[instruments]]\nsymbol = "{symbol}"\nname = "N"\ndelay_ms = 2\n')
            file.write('[[ouch_users]]\nusername = "NEWU"\npassword = "pw"\naccount = "ACC1"\n')
        applied = await exchange.verb("config", "apply", "--changes")
        assert applied["instruments"] == ["BB", "YY"]
        assert "BB" in state_of(exchange, 0).listings
        assert "YY" in state_of(exchange, 1).listings
        rules = (await exchange.verb("market", "fair-access", "show"))["instruments"]
        assert [each["symbol"] for each in rules] == ["BB", "YY"]
        rows = await exchange.verb("sessions")
        assert [each["partition"] for each in rows if each["comp_id"] == "NEWU"] == [0, 1]
        assert "already has everything" in await exchange.output("config", "apply", "--changes")


async def test_orders_and_trades_of_all_partitions_are_one_list(tmp_path):
    async with two_partitions(tmp_path) as exchange:
        for symbol in ("NVDA", "AAPL", "TSLA", "AAPL"):
            await trade(exchange, symbol)
            await enter(exchange, "CLIENT1", BUY, 1, symbol, 99)
        found = await exchange.verb("trades")
        assert [each["match_number"] for each in found["trades"]] == [2, BASE + 2, 1, BASE + 1]
        cut = await exchange.verb("trades", "--limit", 2)
        assert (cut["trades"], cut["is_complete"]) == (found["trades"][:2], False)
        assert (await exchange.verb("trades", BASE + 2))["trades"] == found["trades"][1:2]
        assert (await exchange.verb("trades", "--symbol", "NVDA"))["trades"] == found["trades"][3:]
        orders = (await exchange.verb("orders"))["orders"]
        assert [each["symbol"] for each in orders] == ["AAPL", "AAPL", "NVDA", "TSLA"]
        for limit in (2, 3):
            cut = await exchange.verb("orders", "--limit", limit)
            assert cut == {"orders": orders[:limit], "total": 4, "is_complete": False}
        for key in ("order_id", "name"):
            assert (await exchange.verb("orders", orders[3][key]))["orders"][0]["symbol"] == "TSLA"
        await kill_nodes(exchange, 1)
        some = await exchange.command("orders", as_json=True)
        assert (some.returncode, some.json()["missing_partitions"]) == (1, [1])


async def differences(exchange):
    outcome = await exchange.command("partitions", "check", as_json=True)
    assert outcome.returncode == 1, outcome
    return [tuple(each.values()) for each in outcome.json()["differences"]]


async def test_the_check_finds_each_kind_of_difference(tmp_path):
    async with two_partitions(tmp_path) as exchange:
        verb = exchange.verb
        await verb("accounts", "type", "ACC1", "cash")
        await verb("users", "add", "ann", "--account", "ACC1")
        await verb("risk", "set", "FIRM1", "--firm", "--max-orders", 1_000)
        await verb("partitions", "keep", "ACC1", 5_000, "--partition", 1)
        await exchange.settle()
        assert (await verb("partitions", "keep", "ACC1", "--partition", 1))["amount"] == 5_000_0000
        assert state_of(exchange, 1).ledger.accounts["ACC1"].cash >= 5_000_0000
        rows = (await verb("partitions", "list"))["partitions"]
        assert [each["instruments"] for each in rows] == [AT_HOME, ELSEWHERE]
        assert "2 partitions agree" in await exchange.output("partitions", "check")
        assert "already" in await exchange.refusal("partitions", "release", "--partition", 1)

        home, other = state_of(exchange, 0), state_of(exchange, 1)
        home.dates.changes, changes = type(home.dates.changes)(), home.dates.changes
        assert (await verb("partitions", "check"))["equal"], "as a home of an earlier release"
        home.dates.changes = changes
        other.payments.limit += 1
        links = other.partitions.peers[0].links
        links["ACC1"] = links["ACC1"]._replace(received=links["ACC1"].received + 1_0000)
        other.listings["AAPL"] = other.listings["NVDA"]
        assert await differences(exchange) == [
            (1, "rules", "home has other values of payment limit: set them again if that lasts"),
            (0, "cash of ACC1", "it has not booked 1.00 that partition 1 has received"),
            (1, "instrument AAPL", "partition 0 lists it too, and only there may it trade"),
        ]
        del other.listings["AAPL"]


async def test_a_partition_that_awaits_a_comparison_is_released(tmp_path):
    async with two_partitions(tmp_path) as exchange:
        await kill_nodes(exchange, 0)
        for node in exchange.partitions[1].nodes():
            node.state.start_comparing()
        assert "takes no orders" in (await differences(exchange))[0][2]
        released = await exchange.verb("partitions", "release", "--partition", 1, "--yes")
        assert released == {"partition": 1, "not_compared": [0]}
        assert not state_of(exchange, 1).partitions.comparing


async def test_traders_and_a_play_follow_the_symbol(tmp_path):
    async with two_partitions(tmp_path) as exchange:
        words = "sim", "traders", "--symbols", "AAPL,NVDA", "--seconds", 3, "--seed", 1
        assert (await exchange.verb(*words))["symbols"] == ["AAPL", "NVDA"]
        for number in (0, 1):
            assert state_of(exchange, number).last_order_reference_number > number * BASE
        assert (await exchange.verb("orders"))["total"] == 0
        file = tmp_path / "TSLA_message.csv"
        file.write_text("34200.1,1,1,10,1000000,1\n34200.2,4,1,10,1000000,1\n")
        await exchange.verb("sim", "play", file, "--symbols", "TSLA", "--entry", "ouch")
        assert len((await exchange.verb("trades", "--symbol", "TSLA"))["trades"]) == 1


async def test_a_settlement_reports_the_runs_of_all_ledgers(tmp_path):
    async with two_partitions(tmp_path) as exchange:
        for symbol in ("NVDA", "TSLA", "AAPL"):
            await trade(exchange, symbol)
        await exchange.verb("market", "end-day")
        run = (await exchange.verb("clearing", "settle"))["run"]
        assert (run["trades"], [each["trades"] for each in run["partitions"]]) == (3, [1, 2])
        await exchange.verb("clearing", "buy-in", "ACC2", "NVDA", 10, "--price", 100)
        assert not state_of(exchange, 1).ledger.accounts["ACC2"].positions["NVDA"].quantity
        await exchange.verb("clearing", "collect")


async def test_a_reinstatement_says_so_if_home_cannot_know_a_stop(tmp_path):
    async with embedded_exchange(tmp_path, partitions=3) as exchange:
        await exchange.kill("relay")
        await exchange.verb("risk", "kill-switch", "--account", "ACC1")  # each takes it directly
        lifted = await exchange.refusal("risk", "reinstate", "--account", "ACC1")
        assert "partition 2: home has not read its stops" in lifted
        assert "Give it again" in lifted
        await exchange.restart("relay")
        await exchange.verb("risk", "reinstate", "--account", "ACC1")
        assert await exchange.verb("risk", "kill-switch", "--list") == []
