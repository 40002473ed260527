"""Finding orders and trades, in the state and the events of a real state machine."""

from __future__ import annotations

import random
from datetime import UTC, datetime
from zoneinfo import ZoneInfo

import click
import pytest
from exchange_script import ScriptPlayer

from replicated_exchange.cluster.gaps import Gaps
from replicated_exchange.cluster.reader import Extent, Position, ReadBatch
from replicated_exchange.exchange.commands.dates import time_option
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.gateway.records import log_search
from replicated_exchange.gateway.records.log_search import LogSearch
from replicated_exchange.gateway.records.open_orders import open_orders
from replicated_exchange.gateway.records.rows import Members, TradeQuery
from replicated_exchange.oms.calendar import Calendar
from replicated_exchange.oms.queries import orders as order_facts
from replicated_exchange.oms.state.read_steps import Stepwise

ALL = Members()


class Log(ScriptPlayer):
    """An exchange whose events can be read. Those up to `deleted` are gone, and the numbers skip
    `gap` of them behind the event `kept`, as after a restore."""

    def __init__(self, *lines: str) -> None:
        super().__init__()
        self.times: list[int] = []
        self.deleted = self.kept = self.gap = self.events_read = 0
        self.play(list(lines))

    def _apply(self, command: tuple) -> list[tuple]:
        events = super()._apply(command)
        self.times += [self._now_ns] * len(events)
        return events

    def more(self, *lines: str) -> None:
        self.play(["bare", *lines])

    def search(self, patience_s: float | None = None) -> LogSearch:
        return LogSearch(lambda **selection: Reader(self, **selection), patience_s)

    def number(self, place: int) -> int:
        return place + self.gap * (place > self.kept)

    def place(self, number: int) -> int:
        assert not self.kept < number < self.kept + self.gap, "the position is in the gap"
        return number - self.gap * (number > self.kept)


class Reader:
    def __init__(self, log: Log, owners=None, kinds=None) -> None:
        self._log, self._owners, self._kinds = log, owners, kinds

    async def extent(self) -> Extent:
        return Extent(
            self._log.deleted + 1, Position(number=self._log.number(len(self._log.times)))
        )

    async def gaps(self) -> Gaps:
        log = self._log
        return Gaps([(log.kept, log.kept + log.gap + 1)] if log.gap else [])

    async def ask(self, question: str, *values):
        return None, ExchangeService.operator_queries[question](self._log.machine.state, *values)

    async def batches(self, after: Position, until: Position):
        log = self._log
        assert after.number >= log.deleted
        for place in range(log.place(after.number) + 1, log.place(until.number) + 1):
            log.events_read += 1
            event, seq = log._told[place - 1], log.number(place)
            if event[0] in self._kinds and (self._owners is None or event[1] in self._owners):
                yield ReadBatch(0, log.times[place - 1], [(seq, event)], Position(number=seq), 0)


@pytest.fixture(autouse=True)
def small_pieces(monkeypatch):
    for name, value in (("_FIRST_WINDOW", 3), ("_WINDOW_MAX", 7), ("_TAIL_EVENTS", 10)):
        monkeypatch.setattr(log_search, name, value)
    monkeypatch.setattr(order_facts, "_VISITS_PER_STEP", 4)


def trading(count: int, first: int = 1) -> list[str]:
    """Trade n has 10 n shares. The odd ones are in AAPL, and CLIENT1 buys all."""
    return [
        f"{who} {10 * n} {'AAPL at 100.00' if n % 2 else 'MSFT at 50.00'} as T{n}"
        for n in range(first, first + count)
        for who in ("CLIENT1 buy", "CLIENT2 sell")
    ]


async def every_trade(search: LogSearch, query: TradeQuery, most: int) -> list[dict]:
    found = await search.trades(query, most)
    rows = found.rows
    while found.next:
        found = await search.trades(query._replace(before=found.next), most)
        rows += found.rows
    return rows


def steps(order: dict) -> list[tuple]:
    return [(step["step"], step["quantity"], step["open"]) for step in order["history"]]


@pytest.mark.parametrize("seed", [1, 2, 3])
async def test_pages_of_open_orders_have_each_fitting_order_once(seed):
    chance = random.Random(seed)
    entered = [
        (chance.choice(["CLIENT1", "CLIENT2"]), chance.choice(["buy", "sell"]), symbol, f"N{n}")
        for n, symbol in enumerate(chance.choices(["AAPL", "MSFT"], k=40))
    ]
    prices = {"buyAAPL": 99, "sellAAPL": 101, "buyMSFT": 49, "sellMSFT": 51}
    log = Log(*(f"{a} {b} 10 {c} at {prices[b + c]}.00 as {d}" for a, b, c, d in entered))
    for members, symbol, side in (
        (ALL, "", ""),
        (ALL, "MSFT", "sell"),
        (Members(account="ACC2"), "", "buy"),
        (Members(session="CLIENT2"), "AAPL", ""),
    ):
        expected = [
            each[3]
            for each in sorted(entered, key=lambda each: each[0])
            if symbol in ("", each[2]) and side in ("", each[1])
            if members == ALL or each[0] == "CLIENT2"
        ]
        most = chance.randint(1, 9)
        page = await open_orders(Reader(log), members, symbol, side, most)
        assert (page.total, len(page.rows)) == (len(expected), min(most, len(expected)))
        rows = page.rows
        while page.next:
            page = await open_orders(Reader(log), members, symbol, side, most, page.next)
            rows += page.rows
        assert [row["name"] for row in rows] == expected


def test_orders_may_end_between_the_steps_of_a_list():
    log = Log(*(f"CLIENT1 buy 1 AAPL at 99.00 as N{n}" for n in range(12)))
    listing = order_facts.open_orders_page.steps(log.machine.state, "", "", "", "", 0, "", 0, 99)
    next(listing)
    log.more("CLIENT1 cancel all by M1")
    page = Stepwise(lambda: listing)()
    assert [event[2] for event in page["orders"]] == ["N0", "N1", "N2", "N3"]


@pytest.mark.parametrize(
    ("members", "symbol", "said"),
    [
        (Members(firm="X"), "", "no firm X"),
        (Members(account="X"), "", "no account X"),
        (Members(session="X"), "", "no session X"),
        (ALL, "aapl", "no instrument aapl"),
    ],
)
async def test_an_unknown_name_is_refused_and_does_not_look_like_an_empty_list(
    members, symbol, said
):
    log = Log(*trading(1))
    with pytest.raises(ValueError, match=said):
        await open_orders(Reader(log), members, symbol, "", 10)
    with pytest.raises(ValueError, match=said):
        await log.search().trades(TradeQuery(members, symbol), 10)


@pytest.mark.parametrize("gap", [0, 10**12])
@pytest.mark.parametrize("patience_s", [None, -1])
async def test_trades_are_selected_and_paged_also_across_a_restore(gap, patience_s):
    log = Log(*trading(9))
    log.kept, log.gap = len(log.times), gap
    log.more(*trading(11, 10))

    async def numbers(most: int = 3, **query) -> list[int]:
        rows = await every_trade(log.search(patience_s), TradeQuery(**query), most)
        assert all(row["quantity"] == 10 * row["match_number"] for row in rows)
        return [row["match_number"] for row in rows]

    assert await numbers() == await numbers(99) == [*range(20, 0, -1)]
    assert await numbers(symbol="MSFT", members=Members(account="ACC2")) == [*range(20, 0, -2)]
    assert await numbers(members=Members(account="ACC1", session="CLIENT2")) == []
    for number in (1, 9, 10, 20):
        assert await numbers(match_number=number) == [number]
    assert await numbers(match_number=21) == []
    rows = await every_trade(log.search(), TradeQuery(), 99)
    times = {row["match_number"]: row["time_ns"] for row in rows}
    assert await numbers(from_ns=times[7], to_ns=times[12]) == [11, 10, 9, 8, 7]
    sides = [rows[0][name] for name in ("buy_account", "sell_account", "aggressor")]
    assert sides == ["ACC1", "ACC2", "sell"]


async def test_busts_are_marked_also_when_the_state_has_forgotten_them():
    log = Log(*trading(4), "bust 2")
    for day in (1, 2, 3):
        log.more("end of day", "trading all TRADING", *trading(1, 4 + day))
        log.more(*{1: ["bust 3-3"], 3: ["bust 7"]}.get(day, []))
    for most in (1, 99):
        rows = await every_trade(log.search(), TradeQuery(), most)
        assert [row["match_number"] for row in rows if row["is_busted"]] == [7, 3, 2]
        assert [row["match_number"] for row in rows if row["can_be_busted"]] == [6]


async def test_the_history_of_a_finished_order_is_found_by_its_number_and_each_name():
    log = Log(
        *trading(3),
        "CLIENT1 buy 100 AAPL at 99.00 as A1",
        "CLIENT1 replace A1 by A2: buy 80 AAPL at 99.50",
        "CLIENT2 sell 30 AAPL at 99.50 as B1",
        "CLIENT1 cancel A2 by C1: buy AAPL",
        "CLIENT1 cancel A2 by C2: buy AAPL",
        *trading(10, 5),
        "bust 4",
    )
    for asked in ({"order_id": 7}, {"name": "A1"}, {"name": "A2"}):
        [order] = (await log.search().orders(ALL, **asked)).rows
        assert (order["order_id"], order["name"], order["status"]) == (7, "A2", "canceled")
        assert (order["filled"], order["is_history_whole"]) == (0, True)
        assert steps(order) == [
            *(("accepted", 100, 100), ("replaced", 80, 80), ("executed", 30, 50)),
            *(("canceled", 50, 0), ("change rejected", None, None), ("busted", 30, 0)),
        ]
    for asked in ({"order_id": 8}, {"order_id": 999}, {"name": "none"}):  # 8 is of the replace
        assert (await log.search().orders(ALL, **asked)).rows == []
    assert (await log.search().orders(Members(account="ACC2"), 7)).rows == []


async def test_a_name_finds_the_orders_of_all_sessions_and_rejections():
    log = Log(*trading(2), "CLIENT1 buy 5 NOPE at 1.00 as R1")
    found = await log.search().orders(ALL, name="T2")
    assert [(row["session"], row["status"]) for row in found.rows] == [
        *(("CLIENT2", "filled"), ("CLIENT1", "filled")),
    ]
    assert len((await log.search().orders(Members(session="CLIENT1"), name="T2")).rows) == 1
    [rejected] = (await log.search().orders(ALL, name="R1")).rows
    assert (rejected["status"], rejected["history"][0]["reason"]) == ("rejected", "unknown symbol")


async def test_deleted_events_are_reported_and_an_open_order_is_still_found():
    log = Log("CLIENT1 buy 9 AAPL at 99.00 as OLD", *trading(2))
    log.deleted = len(log.times)
    log.more("CLIENT2 sell 3 AAPL at 99.00 as B1")
    for asked in ({"order_id": 1}, {"name": "OLD"}):
        [order] = (await log.search().orders(ALL, **asked)).rows
        assert (steps(order), order["is_history_whole"]) == ([("executed", 3, 6)], False)
    gone = await log.search().orders(ALL, 2)
    assert (gone.rows, gone.is_start_deleted) == ([], True)
    found = await log.search().trades(TradeQuery(), 10)
    assert ([row["match_number"] for row in found.rows], found.is_start_deleted) == ([3], True)


async def test_a_number_or_the_latest_trades_cost_a_small_part_of_a_long_log():
    log = Log(*trading(150))
    for work in (
        log.search().orders(ALL, 31),
        log.search().trades(TradeQuery(match_number=20), 1),
        log.search().trades(TradeQuery(), 3),
    ):
        log.events_read = 0
        assert (await work).rows
        assert log.events_read < len(log.times) / 8


def test_times_are_those_of_the_exchange_and_a_day_counts_whole():
    def utc(option: str, text: str) -> str:
        time_ns = time_option(option, text, Calendar(ZoneInfo("America/New_York")))
        return datetime.fromtimestamp(time_ns / 1e9, UTC).isoformat()[:19]

    assert utc("--from", "2030-01-31") == "2030-01-31T05:00:00"
    assert utc("--to", "2030-01-31") == "2030-02-01T05:00:00"
    assert utc("--to", "2030-07-01 09:30") == "2030-07-01T13:30:00"
    assert utc("--to", "2030-07-01T09:30:15Z") == "2030-07-01T09:30:15"
    assert utc("--from", "9:30").endswith(":30:00")
    for wrong in ("tomorrow", "0930", "31.01.2030", "2030-13-01", "0001-01-01", "25:00"):
        with pytest.raises(click.BadParameter):
            utc("--from", wrong)
