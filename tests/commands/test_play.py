"""`exchange sim play` on a running exchange."""

from __future__ import annotations

import asyncio
import gzip
import json
import signal

import pytest
from support.embedded import embedded_exchange, new_embedded_exchange
from support.few_levels import Watcher, with_levels, write_pair
from support.recorded_flow import AAPL_HOUR, MBO_HEADER, Flow, mbo_line, public_file

from replicated_exchange import native
from replicated_exchange.backtest import Settings, backtest
from replicated_exchange.clients.fix_client import FixClient, new_order_single
from replicated_exchange.exchange.commands import payments
from replicated_exchange.exchange.config.settings import client_tls, node_addresses
from replicated_exchange.exchange.connections.node_queries import read_events
from replicated_exchange.harness.local import wait_for
from replicated_exchange.matching.types import TimeInForce
from replicated_exchange.oms.events import (
    ORDER_FIELDS,
    EventKind,
    OrderFields,
    TradingAction,
    TradingState,
)
from replicated_exchange.oms.price import parse_price
from replicated_exchange.play.market import python_share

pytestmark = pytest.mark.embedded

ENTRIES = ("fix", "ouch")
LOBSTER_NAME = "AAPL_2024-01-02_34200000_57600000_message_10.csv"
OTHER_FIRM = """
[[accounts]]
account = "OTHER"
firm = "FIRM2"

[[fix_sessions]]
comp_id = "OTHER"
account = "OTHER"

[[ouch_users]]
username = "OTHER2"
account = "OTHER"
"""
CHANGES = (EventKind.ORDER_CANCELED, EventKind.ORDER_REPLACED, EventKind.ORDER_REDUCED)


async def start_play(local, path, *words):
    return await local.start_command("play", *map(str, (path, "--speed", "max", "--json", *words)))


async def result(playing, code=0):
    outcome = await asyncio.wait_for(playing.outcome(), 300)
    assert outcome.returncode == code, outcome.stderr
    facts = outcome.json()
    assert facts["rows"] == facts["played"] + sum(facts["skipped"].values())
    return facts


async def play(local, path, *words):
    return await result(await start_play(local, path, *words))


def commands(local):
    return max(node.core.replica.applied_commands for node in local.nodes())


async def until_commands(local, count):
    await wait_for(lambda: commands(local) >= count, f"{count} commands are applied", 120, 0.001)


async def logged_steps(local):
    """The requests in the log, as recorded_flow.Flow writes its steps."""
    steps = []

    def on_event(_, event):
        if event[0] == EventKind.TRADING_ACTION:
            action = TradingAction(*event)
            steps.append((TradingState(action.trading_state).name, action.symbol))
        elif event[0] in (EventKind.ORDER_ACCEPTED, *CHANGES):
            order = OrderFields(*event[: len(ORDER_FIELDS)])
            what = "take" if order.time_in_force == TimeInForce.IOC else "enter"
            what = "change" if event[0] in CHANGES else what
            if what != "change" or order.time_in_force != TimeInForce.IOC:
                steps.append((what, order.symbol, order.price, order.leaves_qty))

    await read_events(node_addresses(local.config), on_event, tls=client_tls(local.config))
    return steps


async def assert_played_exactly(local, flow, facts):
    """The log ends with the recorded steps and the cancels of the open orders."""
    assert facts["executions_reproduced"] == facts["executions"] == flow.executions > 0
    assert (facts["requests"], facts["rejections"]) == (len(flow.steps), [])
    assert (facts["open_orders"], facts["orders_left"]) == (flow.open_orders, 0)
    assert "hidden_execution" not in facts["skipped"]
    assert facts["out_of_order"] == facts["trades_with_others"] == 0
    assert facts["is_complete"]
    steps = (await logged_steps(local))[: -flow.open_orders]
    assert steps[-len(flow.steps) :] == flow.steps


async def play_through_a_leader_kill(local, path, after_commands, *words):
    await local.wait_until_whole()
    before, leader = commands(local), await local.leader()
    playing = await start_play(local, path, *words)
    await until_commands(local, before + after_commands)
    await local.kill(f"node-{leader}")
    at_the_kill = commands(local) - before
    facts = await result(playing)
    assert at_the_kill < facts["requests"], "the play had ended before the kill"
    await local.restart(f"node-{leader}")
    return facts


def lobster_file(folder, rows, **options):
    flow = Flow({"AAPL": 5_850_000}, rows, is_itch=False, **options)
    (folder / LOBSTER_NAME).write_bytes(flow.lobster())
    return flow, folder / LOBSTER_NAME


async def test_two_firms_keep_the_recorded_order_through_a_leader_kill(tmp_path):
    flow = Flow({"AAPL": 5_850_000, "NEW": 123_400, "PENNY": 5_050}, 5_000, is_itch=True)
    path = tmp_path / "day"
    path.write_bytes(gzip.compress(flow.itch(has_lengths=False)))

    async with embedded_exchange(tmp_path / "x", more=OTHER_FIRM) as local:
        errors = await local.refusal("play", path)
        assert "does not list" in errors
        assert "--add-instruments" in errors
        results = []
        for entry in ENTRIES:
            words = ("--entry", entry, "--add-instruments")
            results.append(await play_through_a_leader_kill(local, path, 500, *words))
            await assert_played_exactly(local, flow, results[-1])
        fix, ouch = results
        assert (sorted(fix["added"]), fix["repriced"]) == (["NEW", "PENNY"], ["AAPL"])
        assert (ouch["added"], ouch["repriced"]) == ([], [])
        sessions = [each[role] for each in results for role in ("maker", "taker")]
        assert sessions == ["OTHER", "CLIENT9", "OTHER2", "OUCH9"]
        for facts in results:
            assert facts["python_share"] < 0.02 or not native.IS_COMPILED
        assert len(set((await local.state_hashes(30)).values())) == 1


@pytest.mark.slow
@pytest.mark.parametrize("entry", ENTRIES)
async def test_the_hour_of_aapl_with_a_leader_kill(tmp_path, entry):
    path = public_file(AAPL_HOUR)
    async with embedded_exchange(tmp_path / "x", more=OTHER_FIRM) as local:
        facts = await play_through_a_leader_kill(local, path, 30_000, "--entry", entry)
    assert (facts["rows"], facts["executions"], facts["open_orders"]) == (91_997, 4_067, 348)
    assert facts["executions_reproduced"] == 4_044
    assert facts["rejected"] == facts["out_of_order"] == 0
    assert facts["skipped"] == {"order_never_added": 80}
    assert facts["python_share"] < 0.02 or not native.IS_COMPILED


@pytest.mark.parametrize("entry", ENTRIES)
async def test_the_order_holds_through_an_outage_and_a_killed_gateway(tmp_path, entry):
    flow, path = lobster_file(tmp_path, 8_000, halts=False)
    gateway = {"fix": "gateway-fix", "ouch": "gateway-ouch-1"}[entry]

    async with embedded_exchange(tmp_path / "x") as local:
        playing = await start_play(local, path, "--entry", entry)
        await until_commands(local, 300)
        await local.kill(gateway)
        await local.restart(gateway)
        await until_commands(local, commands(local) + 300)
        for number in (signal.SIGSTOP, signal.SIGCONT):
            for node in local.config.node_ids:
                local.signal(f"node-{node}", number)
            if number == signal.SIGSTOP:
                await asyncio.sleep(4)  # the gateways report an outage
                assert not playing.has_ended
        await assert_played_exactly(local, flow, await result(playing))


@pytest.mark.parametrize("entry", ENTRIES)
async def test_orders_that_a_long_outage_has_dropped_are_sent_again(tmp_path, entry):
    path, sizes = tmp_path / LOBSTER_NAME, range(1, 21)
    path.write_text("".join(f"{34200 + size / 2},1,{size},{size},990000,1\n" for size in sizes))

    async with embedded_exchange(tmp_path / "x") as local:
        playing = await start_play(local, path, "--entry", entry, "--speed", 1, "--keep-orders")

        async def has_started():
            return ("enter", "AAPL", 990_000, 1) in await logged_steps(local)

        await wait_for(has_started, "the first order rests", 60)
        for node in local.config.node_ids:
            await local.kill(f"node-{node}")
        await asyncio.sleep(6)  # after 5 s the gateways drop the orders that wait
        for node in local.config.node_ids:
            await local.restart(f"node-{node}")
        facts = await result(playing)
        assert (facts["requests"], facts["rejected"], facts["out_of_order"]) == (20, 0, 0)
        assert facts["behind_s_max"] > 4
        assert [step[3] for step in await logged_steps(local) if step[0] == "enter"] == [*sizes]


async def test_plays_follow_each_other_and_the_clock(tmp_path):
    flow, path = lobster_file(tmp_path, 300, apart_ns=100_000_000)

    async with embedded_exchange(tmp_path / "x") as local:
        for entry, name in (("fix", "CLIENT9"), ("ouch", "OUCH9")):
            await play(local, path, "--entry", entry)
            facts = await play(local, path, "--entry", entry, "--maker", name, "--taker", name)
            assert (facts["maker"], facts["taker"]) == (name, name)
            await assert_played_exactly(local, flow, facts)
        facts = await play(local, path, "--speed", "20")
        await assert_played_exactly(local, flow, facts)
        assert facts["seconds"] >= 29 / 20
        words = ("--speed", "1", "--from", "09:30:28", "--until", "09:30:29", "--keep-orders")
        facts = await play(local, path, *words)
        assert facts["rows"] == sum(line < "34229" for line in flow.lines)
        assert 0.7 <= facts["seconds"] < 28
        assert facts["orders_left"] == facts["open_orders"] > 0
        code, table, errors = await local.command("play", str(path), "--speed", "max")
        assert code == 0
        assert "ACC9 has open orders in AAPL" in errors
        assert f"rows {len(flow.lines)} played" in " ".join(table.split())


@pytest.mark.parametrize(
    ("price", "words", "state"), [(-1, "halt", "HALTED"), (0, "auction", "AUCTION_CALL")]
)
async def test_a_play_leaves_the_state_that_an_operator_sets_on_top(tmp_path, price, words, state):
    path = tmp_path / LOBSTER_NAME
    path.write_text(f"34200,1,1,100,1000100,-1\n34200.1,7,0,0,{price},-1\n40000,7,0,0,1,-1\n")

    async with embedded_exchange(tmp_path / "x") as local:
        playing = await start_play(local, path, "--speed", "1")

        async def is_played():
            return (state, "AAPL") in await logged_steps(local)

        await wait_for(is_played, "the play has changed the state", 60, 0.2)
        assert (await local.verb("market", words, "AAPL"))["changed"] == ["AAPL"]
        playing.interrupt()
        await result(playing, code=130)
        states = [step[0] for step in await logged_steps(local) if step[1:] == ("AAPL",)]
        assert states[-1] == state


@pytest.mark.parametrize(
    ("after", "share"),
    [
        ({1: (1_101, 1_011), 2: (1_100, 12), 3: (1_099, 12)}, 0.002),  # 1 lacks the compiled core
        ({1: (1_100, 1_010), 2: (1_100, 1_010)}, 1.0),
        ({1: (300, 10), 2: (1_100, 30)}, 0.02),  # 1 has restarted
        ({1: (100, 10)}, None),
    ],
)
def test_the_share_of_python_is_that_of_the_best_node_that_saw_the_play(after, share):
    assert python_share(dict.fromkeys((1, 2, 3), (100, 10)), after) == share


@pytest.mark.parametrize("entry", ENTRIES)
async def test_a_user_trades_with_the_play_and_ctrl_c_ends_it(tmp_path, entry):
    path = tmp_path / LOBSTER_NAME
    path.write_text(
        "34200,1,1,100,1000100,-1\n34200,1,2,100,990000,1\n"
        "34205,3,1,100,1000100,-1\n34205,7,0,0,-1,-1\n40000,7,0,0,1,-1\n"
    )

    async with embedded_exchange(tmp_path / "x") as local:
        reports = []
        user = FixClient(local.config.addresses.fix[0], "CLIENT9", lambda *m: reports.append(m))
        await user.start()
        playing = await start_play(local, path, "--entry", entry, "--speed", "1")

        async def shows(step):
            return step in await logged_steps(local)

        await wait_for(lambda: shows(("enter", "AAPL", 990_000, 100)), "the orders rest", 60)
        user.send("D", new_order_single("mine", "AAPL", "1", 100, "100.01"))
        await wait_for(lambda: shows(("HALTED", "AAPL")), "the halt is played", 60, 0.2)
        playing.interrupt()
        facts = await result(playing, code=130)
        assert [message.get(150) for message, _ in reports] == ["0", "F"]
        assert facts["maker"] == {"fix": "CLIENT8", "ouch": "OUCH9"}[entry]
        assert facts["skipped"] == {"order_gone": 1, "stopped": 1}
        assert (facts["trades_with_others"], facts["is_complete"]) == (1, False)
        ending = [("change", "AAPL", 990_000, 0), ("TRADING", "AAPL")]
        assert (await logged_steps(local))[-2:] == ending
        await user.stop()


@pytest.mark.parametrize("entry", ENTRIES)
async def test_hidden_executions_fill_a_better_order_and_are_trades(tmp_path, entry):
    path = tmp_path / LOBSTER_NAME
    path.write_text(
        "34200,1,1,100,999000,1\n34200,1,2,100,1001000,-1\n34201,5,0,30,999550,1\n"
        "34202,4,0,20,999000,1\n34203,5,0,500,999500,1\n"
    )

    async with embedded_exchange(tmp_path / "x") as local:
        reports = []
        user = FixClient(local.config.addresses.fix[0], "CLIENT1", lambda m, _: reports.append(m))
        await user.start()
        user.send("D", new_order_single("mine", "AAPL", "1", 100, "100.00"))
        await wait_for(lambda: reports, "the order rests", 60)
        facts = await play(local, path, "--entry", entry, "--keep-orders")
        assert [int(each.get(32)) for each in reports[1:]] == [30, 20, 50]
        assert (facts["skipped"], facts["rejected"], facts["orders_left"]) == ({}, 0, 2)
        last = (await local.verb("market", "status", "AAPL"))["instruments"][0]
        assert last["last_price"] == "99.95"
        await user.stop()


@pytest.mark.parametrize("entry", ENTRIES)
async def test_a_play_follows_the_orderbook_file_and_warns_without_it(tmp_path, entry):
    day = Flow({"XYZ": 1_000_000}, 200, is_itch=False, halts=False).lines
    messages, orderbook = with_levels(day, 1)
    path = write_pair(tmp_path, messages, orderbook)
    words = (path, "--entry", entry, "--symbols", "AAPL", "--speed", "max")

    async with embedded_exchange(tmp_path / "x") as local:
        code, table, errors = await local.command("play", *map(str, words), "--no-orderbook")
        assert (code, errors.count("has only 1 price level. Without an orderbook file")) == (0, 1)
        assert "repairs of the book" in table
        reports = []
        user = FixClient(local.config.addresses.fix[0], "CLIENT1", lambda m, _: reports.append(m))
        facts = await play(local, *words, "--keep-orders")
        offline = backtest(Watcher(), Settings(flow=path)).flow
        for key in ("executions", "executions_reproduced", "repairs", "orderbook", "warnings"):
            assert facts[key] == offline[key]
        assert facts["rejected"] == facts["trades_between_recorded"] == 0
        book = await local.verb("book", "AAPL")
        ask, _, bid, _ = map(int, orderbook[-1].split(","))
        assert [parse_price(book[side][0]["price"]) for side in ("asks", "bids")] == [ask, bid]

        await user.start()
        user.send("D", new_order_single("mine", "AAPL", "1", 100, "100.00"))
        await wait_for(lambda: reports, "the order rests", 60)
        write_pair(tmp_path, ["34200,1,1,5,990000,1"], ["1000000,50,990000,5"])
        facts = await play(local, *words)
        assert (facts["open_orders"], facts["trades_with_others"]) == (
            1,
            0,
        )  # the offer is post-only
        await user.stop()


async def test_a_databento_file_is_played_exactly(tmp_path):
    flow = Flow({"AAPL": 1_000_000, "NEW": 123_400}, 400, is_itch=False, halts=False)
    (path := tmp_path / "day.mbo.csv.gz").write_bytes(gzip.compress(flow.databento()))

    async with embedded_exchange(tmp_path / "x") as local:
        facts = await play(local, path, "--add-instruments")
        assert (facts["format"], facts["reproduced_share"]) == ("Databento MBO", 1)
        await assert_played_exactly(local, flow, facts)


async def test_a_play_calls_an_auction_for_overlapping_orders_and_warns_of_rejections(tmp_path):
    records = (
        *(("A", "B", 1_005_000, 9, 1), ("A", "A", 995_000, 9, 2)),
        *(("C", "B", 1_005_000, 9, 1), ("C", "A", 995_000, 9, 2)),
        *(("A", "A", 1_000_000, 9, 3), ("T", "B", 1_000_000, 30, 0), ("F", "A", 1_000_000, 20, 3)),
        ("A", "B", 1_500_000, 9, 4),
    )
    lines = (mbo_line((48_600 + at) * 10**9, "AAPL", *each) for at, each in enumerate(records))
    (path := tmp_path / "day.csv").write_text("\n".join((MBO_HEADER, *lines)))

    async with embedded_exchange(tmp_path / "x") as local:
        facts = await play(local, path)
        assert (facts["trades_between_recorded"], facts["executions_reproduced"]) == (0, 1)
        auction, rejections = facts["warnings"]
        assert "first at 13:30:01 UTC" in auction
        assert "rejected 1 recorded request" in rejections
        assert "Each trade moves the band" in rejections


async def test_obstacles_are_named_and_limits_are_kept(tmp_path):
    flow, path = lobster_file(tmp_path, 150, halts=False)
    more = """
[[fix_sessions]]
comp_id = "SLOW"
account = "ACC1"
max_messages_per_s = 40
"""

    async with embedded_exchange(tmp_path / "x", {"fix.comp_id": '"VENUE"'}, more=more) as local:

        async def refusal(*words):
            code, output, errors = await local.command("play", str(path), *words)
            assert (code, output) == (1, "")
            return errors

        assert "NOBODY is not among the [[fix_sessions]]" in await refusal("--maker", "NOBODY")
        await local.output("market", "halt", "AAPL")
        assert "the state is halted: type `exchange market open AAPL" in await refusal()
        await local.output("market", "open", "AAPL")
        await local.output("kill-switch", "--account", "ACC2")
        lift = "`exchange risk kill-switch --account ACC2 --status active"
        assert lift in await refusal("--taker", "CLIENT2")

        facts = await play(local, path)
        assert facts["maker"] == "SLOW"
        await assert_played_exactly(local, flow, facts)
        await local.output("risk", "set", "ACC9", "--max-orders-per-s", "40")
        await assert_played_exactly(local, flow, await play(local, path, "--entry", "ouch"))

        await local.output("accounts", "change", "ACC3", "--max-order-quantity", "200")
        large = [step for step in flow.steps if step[0] == "enter" and step[3] > 200]
        for entry, name, reason in (
            ("fix", "CLIENT3", f"OrderQty(38) {large[0][3]} is above the limit of 200"),
            ("ouch", "OUCH3", "shares exceed threshold (0x001E)"),
        ):
            facts = await play(local, path, "--entry", entry, "--maker", name)
            [rejections] = facts["rejections"]
            assert (rejections["reason"], rejections["count"]) == (reason, len(large))
            assert facts["skipped"]["order_gone"] > 0
            assert facts["orders_left"] == 0


async def test_a_person_is_asked_before_a_play_takes_a_members_account(tmp_path, monkeypatch):
    _, path = lobster_file(tmp_path, 30, halts=False)
    monkeypatch.setattr(payments, "is_terminal", lambda: True)
    async with embedded_exchange(tmp_path / "x") as local:
        for number in range(3, 10):
            await local.verb("accounts", "type", f"ACC{number}", "cash")
        assert (await play(local, path))["maker"] == "CLIENT2"  # house accounts

        for account in ("ACC1", "ACC2"):
            await local.verb("kill-switch", "--account", account)
        steps = await logged_steps(local)
        refused = await local.command("play", str(path), "--maker", "CLIENT3", stdin="n\n")
        assert refused.returncode == 1
        assert "ACC8 may belong to a member" in refused.stderr
        assert "ACC3" not in refused.stderr
        assert await logged_steps(local) == steps

        monkeypatch.setattr(payments, "is_terminal", lambda: False)
        assert "add --yes" in await local.refusal("play", str(path))
        assert await logged_steps(local) == steps

        await play(local, path, "--maker", "CLIENT3", "--taker", "CLIENT4")
        await play(local, path, "--yes")


async def test_a_play_leaves_the_sequence_numbers_of_a_client_alone(tmp_path):
    _, path = lobster_file(tmp_path, 30, halts=False)
    async with embedded_exchange(tmp_path / "x") as local:

        async def use(name):
            client = FixClient(
                local.config.fix_address(name), name, lambda *_: None, reset_numbers=True
            )
            await client.start()
            client.send("g", [(335, "1"), (263, 0)])
            await client.stop()

        await use("CLIENT9")
        for _ in range(2):  # its own sessions stay free for the next play
            facts = await play(local, path)
            assert {facts["maker"], facts["taker"]} == {"CLIENT8", "CLIENT7"}
        for number in range(1, 9):
            await use(f"CLIENT{number}")
        assert "would reset its sequence numbers" in await local.refusal("play", str(path))
        await play(local, path, "--maker", "CLIENT1", "--taker", "CLIENT2")


@pytest.mark.embedded
async def test_an_exchange_with_tls_and_passwords(tmp_path, lab):
    flow, path = lobster_file(tmp_path, 200)
    (tmp_path / "wrong.csv").write_text(
        "FIX,CLIENT9,no\nFIX,CLIENT8,no\nOUCH,OUCH9,no\nOUCH,OUCH8,no"
    )

    changes = {"ouch.tls_client_authority": json.dumps(str(lab.folder / "ca.pem"))}
    async with embedded_exchange(tmp_path / "x", changes, tls=True, for_members=True) as local:
        errors = await local.refusal("play", path, "--entry", "ouch")
        assert "give --certificate" in errors
        ouch = "--entry", "ouch", "--certificate", lab.folder / "client-1.pem"
        for words in (("--yes",), ("--yes", *ouch)):
            await assert_played_exactly(local, flow, await play(local, path, *words))
            wrong = ("--passwords", tmp_path / "wrong.csv")
            errors = await local.refusal("play", path, *words, *wrong)
            assert "9 cannot log on at 127.0.0.1" in errors
        (tmp_path / "x" / "passwords.csv").unlink()
        errors = await local.refusal("play", path)
        assert "CLIENT9 needs a password" in errors


async def test_a_damaged_file_is_refused_before_the_exchange_is_needed(tmp_path):
    flow, path = lobster_file(tmp_path, 100)
    local = new_embedded_exchange(tmp_path / "x")
    (tmp_path / "day").write_bytes(flow.itch())

    await local.refusal("play", path, code=3)
    path.write_bytes(flow.lobster() + b"36000,1,1,1,5.5,1\n")
    errors = await local.refusal("play", path, code=2)
    assert f"{path}: row {len(flow.lines) + 1}: price '5.5' is not" in errors
    errors = await local.refusal("play", tmp_path / "day", "--symbols", "AAPL,IBM", code=2)
    assert "have no order of IBM" in errors
