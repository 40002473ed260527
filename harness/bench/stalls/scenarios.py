"""The expensive commands. Each scenario prepares its own members and instruments, has one or more
commands measured, and checks that they have done their work."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from functools import partial
from random import Random
from typing import Any, Final, Protocol, TypeAlias

from replicated_exchange.cluster.tools import admin
from replicated_exchange.harness.bench.reference_data import write_larger_files
from replicated_exchange.harness.bench.stalls.market import (
    BUY,
    DAY,
    GTC,
    IOC,
    MIDDLE,
    SELL,
    TICK,
    TIMEOUT_S,
    Market,
    NotDone,
    check,
)
from replicated_exchange.matching.types import OrderType, PegType, TimeInForce
from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionKind
from replicated_exchange.oms.accounts.limits import Scope, Status
from replicated_exchange.oms.commands import ALL_GROUPS, Command
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import EventKind, Liquidity, TradingState
from replicated_exchange.oms.terms import Terms
from replicated_exchange.oms.trading.terms_checks import PEGS_PER_ACCOUNT

_KEEPERS: Final = [f"KEEP{number}" for number in range(10)]
"""The sessions whose orders rest throughout. Even ones buy, and odd ones sell."""
_KEPT: Final = [f"K{number}" for number in range(100)]
_LEVELS: Final = 500
_ACCOUNTS_MAX: Final = 90_000
_ROWS_TOGETHER: Final = 500
_EMPTY_CANCELS: Final = 40
_INDICATIONS: Final = 3


class Measure(Protocol):
    """Runs `work` and the long work that follows it, while the probes enter orders."""

    def __call__(self, work: Awaitable[Any], *, is_closed: bool = False) -> Awaitable[Any]: ...


class Stage:
    """The market with the sizes of a run, and the preparations that scenarios share."""

    def __init__(self, market: Market, orders: int) -> None:
        self.market = market
        self.many = orders // len(_KEEPERS)
        """The orders of one command: 100,000 in a run with a million open orders."""
        self.some = self.many // 10
        self.accounts, self.instruments = min(self.many, _ACCOUNTS_MAX), self.many // 20
        self._has_crowd = self._has_holders = False

    async def rest_orders(self) -> None:
        """Enter the orders that rest throughout. Those of the first session are day orders."""
        market = self.market
        await market.add_members(*_KEEPERS)
        await market.add_instruments(*_KEPT)
        for place, session in enumerate(_KEEPERS):
            side, tif = (BUY, SELL)[place % 2], GTC if place else DAY
            await market.send(self.passive(session, _KEPT, side, self.many, tif=tif))
        await market.rest()
        check("resting orders", await self.kept_orders(), self.many * len(_KEEPERS))

    async def kept_orders(self) -> int:
        shares, figures = self.market.shares, ("open_buys", "open_sales")
        return sum([await shares(name, figure) for name in _KEEPERS for figure in figures])

    def passive(
        self, session: str, symbols: Sequence[str], side: int, count: int, **more: Any
    ) -> Iterator[Command]:
        """Orders of one share each, at up to _LEVELS prices behind the middle."""
        step = -TICK if side == BUY else TICK
        for number in range(count):
            price = MIDDLE + step * (1 + number // len(symbols) % _LEVELS)
            symbol = symbols[number % len(symbols)]
            yield self.market.order(session, symbol, side, 1, price, **more)

    async def desk(self, instruments: int = 1) -> tuple[str, str, list[str]]:
        """A new maker, a new taker, and new instruments."""
        number = self.market.number()
        maker, taker = f"M{number}", f"T{number}"
        symbols = [f"X{self.market.number():X}" for _ in range(instruments)]
        await self.market.add_members(maker, taker)
        await self.market.add_instruments(*symbols)
        return maker, taker, symbols

    async def book(self, side: int) -> tuple[str, str, str]:
        """A desk whose maker has `many` orders."""
        maker, taker, (symbol,) = await self.desk()
        await self.market.send(self.passive(maker, [symbol], side, self.many))
        await self.market.rest()
        figure = "open_buys" if side == BUY else "open_sales"
        check("orders before", await self.market.shares(maker, figure), self.many)
        return maker, taker, symbol

    async def load_crowd(self) -> None:
        """Add margin accounts A0... and closed instruments S0... by `exchange config apply`,
        once."""
        if not self._has_crowd:
            self._has_crowd = True
            source = write_larger_files(self.market.config, self.accounts, self.instruments)
            # As in an operator's folder, so that the verb keeps the sessions that the file lacks.
            source.write_text(source.read_text().replace('data_dir = "data"', 'data_dir = "none"'))
            added = await self.market.verb("apply", config=str(source))
            found = len(added["accounts"]), len(added["instruments"])
            check("added accounts and instruments", found, (self.accounts, self.instruments))

    async def give_shares(self) -> None:
        """Give each of those accounts 100 shares of S0, once."""
        await self.load_crowd()
        if not self._has_holders:
            self._has_holders = True
            rows = [(f"A{number}", "S0", 100, 2_500_0000) for number in range(self.accounts)]
            for first in range(0, len(rows), _ROWS_TOGETHER):
                some = rows[first : first + _ROWS_TOGETHER]
                await self.market.operate((int(Kind.ADJUST_POSITIONS), some))
            await self.market.rest()

    async def of_holders(self, question: str, figure: str) -> list[Any]:
        """A figure of the first and the last holder."""
        names = "A0", f"A{self.accounts - 1}"
        if question == "positions":
            return [await self.market.shares(name, figure) for name in names]
        facts = [await self.market.ask(question, name) for name in names]
        return [(each["account"] if question == "fees" else each)[figure] for each in facts]


Scenario: TypeAlias = Callable[[Stage, Measure], Awaitable[None]]


# --- the whole state ------------------------------------------------------------------------------


async def _nothing(stage: Stage, measure: Measure) -> None:
    await measure(asyncio.sleep(2))


async def _hash(stage: Stage, measure: Measure) -> None:
    hashes = await measure(admin.state_hash(stage.market.addresses, timeout_s=TIMEOUT_S))
    check("nodes without a hash", [node for node, each in hashes.items() if each is None], [])
    check("different hashes", len(set(hashes.values())), 1)


async def _snapshot(stage: Stage, measure: Measure) -> None:
    market = stage.market
    index = (await market.ask("status"))["applied_index"]
    taken = await measure(admin.take_snapshot(market.addresses[market.leader_id], market.leader_id))
    check("the snapshot is new", taken["snapshot_index"] >= index, True)


async def _backup(stage: Stage, measure: Measure) -> None:
    market = stage.market
    target, event_seq = market.config.data_dir.parent / "backup", await _last_event(market)
    made = await measure(market.verb("backup", str(target), "--node", str(market.leader_id)))
    check("the backup has all earlier events", made["event_seq"] >= event_seq, True)


async def _last_event(market: Market) -> int:
    return int((await market.ask("status"))["event_seq"])


async def _change_of_day(stage: Stage, measure: Measure) -> None:
    market = stage.market

    async def end_and_start() -> None:
        await market.operate((int(Kind.END_DAY),))
        await market.rest()
        await market.set_state([""], TradingState.TRADING)

    day, _ = await market.ask("trading_day")
    await measure(end_and_start(), is_closed=True)
    check("the day", (await market.ask("trading_day"))[0], day + 1)
    check("orders that stay", await stage.kept_orders(), stage.many * (len(_KEEPERS) - 1))


# --- auctions -------------------------------------------------------------------------------------


async def _collect(stage: Stage, instruments: int, *states: TradingState) -> tuple[str, list[str]]:
    """Start a call with orders of which about half will trade. Return the buyer and symbols."""
    market, random = stage.market, Random(instruments)
    buyer, seller, symbols = await stage.desk(instruments)
    for state in states:
        await market.set_state(symbols, state)
    await market.send(
        market.order(session, symbols[n % instruments], side, 1, MIDDLE + TICK * ticks)
        for n in range(stage.many // 2)
        for session, side in ((buyer, BUY), (seller, SELL))
        for ticks in (random.randint(-50, 50) if n >= instruments else 0,)
    )
    await market.rest()
    check("collected purchases", await market.shares(buyer, "open_buys"), stage.many // 2)
    return buyer, symbols


async def _auction(
    instruments: int, states: Sequence[TradingState], stage: Stage, measure: Measure
) -> None:
    *before, after = states
    buyer, symbols = await _collect(stage, instruments, *before)
    await measure(stage.market.set_state(symbols, after))
    bought = [row["quantity"] for row in (await stage.market.positions(buyer)).values()]
    check("instruments that have traded", sum(map(bool, bought)), instruments)
    check("a third of the purchases has traded", sum(bought) > stage.many // 6, True)


async def _indications(instruments: int, stage: Stage, measure: Measure) -> None:
    market = stage.market
    _, symbols = await _collect(stage, instruments, TradingState.AUCTION_CALL)
    async with market.events(None, EventKind.AUCTION_INDICATED) as indicated:
        enough = _INDICATIONS * instruments
        await measure(market.until(lambda: len(indicated) >= enough, "the auctions are indicated"))
    check("indications without shares", sum(not each.paired_qty for each in indicated), 0)
    await market.set_state(symbols, TradingState.EMERGENCY_CLOSED)


# --- orders ---------------------------------------------------------------------------------------


async def _sweep(kind: OrderType, tif: int, extra: int, stage: Stage, measure: Measure) -> None:
    """One order for the whole book, or with `extra` for more."""
    market = stage.market
    maker, taker, symbol = await stage.book(SELL)
    price = MIDDLE + _LEVELS * TICK if kind == OrderType.LIMIT else 0
    order = market.order(taker, symbol, BUY, stage.many + extra, price, kind=kind, tif=tif)
    if not extra:
        await measure(market.send([order]))
        check("shares bought", await market.shares(taker), stage.many)
        return
    async with market.events([taker], EventKind.ORDER_CANCELED) as canceled:
        await measure(market.send([order]))
        await market.until(lambda: canceled, "the order is killed")
    check("orders that stay", await market.shares(maker, "open_sales"), stage.many)


async def _stop_chain(stage: Stage, measure: Measure) -> None:
    """Each stop order buys the next offer, and that trade triggers the next stop order."""
    market = stage.market
    maker, taker, (symbol,) = await stage.desk()
    prices = [MIDDLE + TICK * (1 + number) for number in range(stage.some + 1)]
    await market.send(market.order(maker, symbol, SELL, 1, price) for price in prices)
    await market.send(
        market.order(taker, symbol, BUY, 1, 0, kind=OrderType.STOP, terms=Terms(stop_price=price))
        for price in prices[:-1]
    )
    await market.rest()
    await measure(market.send([market.order(taker, symbol, BUY, 1, prices[0])]))
    check("shares bought", await market.shares(taker), len(prices))


async def _pegs(stage: Stage, measure: Measure) -> None:
    """A better bid moves all pegged orders. A sale at the new price shows that they are there."""
    market = stage.market
    maker, taker, (symbol,) = await stage.desk()
    owners = [f"{maker}P{number}" for number in range(-(-stage.some // PEGS_PER_ACCOUNT))]
    await market.add_members(*owners)
    peg = partial(market.order, kind=OrderType.PEGGED, terms=Terms(peg=int(PegType.PRIMARY)))
    await market.send([market.order(maker, symbol, BUY, 1, MIDDLE - TICK)])
    await market.send(peg(owners[n % len(owners)], symbol, BUY, 1, 0) for n in range(stage.some))
    await market.rest()
    await measure(market.send([market.order(maker, symbol, BUY, 1, MIDDLE)]))
    await market.send([market.order(taker, symbol, SELL, stage.some + 1, MIDDLE, tif=IOC)])
    await market.rest()
    check("shares sold at the new price", -await market.shares(taker), stage.some + 1)


async def _slow_orders(stage: Stage, measure: Measure) -> None:
    """A burst of orders that run in Python."""
    market = stage.market
    maker, _, symbols = await stage.desk()
    terms = Terms(stop_price=MIDDLE + _LEVELS * TICK)
    stops = list(
        stage.passive(maker, symbols, BUY, stage.some, kind=OrderType.STOP_LIMIT, terms=terms)
    )
    await measure(market.send(stops))
    check("stop orders", await market.shares(maker, "open_buys"), stage.some)


# --- cancels --------------------------------------------------------------------------------------


async def _empty_cancels(stage: Stage, measure: Measure) -> None:
    """A session that only buys cancels its sales."""
    market, session = stage.market, _KEEPERS[0]
    choice = "", SELL, ALL_GROUPS, -1, 0, "", b""
    head = int(Kind.MASS_CANCEL), session, 0
    cancels = [(*head, market.number(), *choice) for _ in range(_EMPTY_CANCELS)]
    async with market.events([session], EventKind.MASS_CANCELED) as answers:
        await measure(market.send(cancels))
        await market.until(lambda: len(answers) == len(cancels), "each cancel is answered")
    check("canceled orders", sum(each.canceled for each in answers), 0)


async def _cancel(how: str, stage: Stage, measure: Measure) -> None:
    market = stage.market
    maker, _, _ = await stage.book(BUY)
    if how == "request":
        await measure(market.send([(int(Kind.CANCEL_ORDERS), maker, 1, "ALL", "", 0)]))
    elif how == "disconnect":
        await market.send([(int(Kind.OPEN_SESSION), maker, "bench", True, False)])
        await measure(market.send([(int(Kind.CLOSE_SESSION), maker, "bench")]))
    else:
        halt = int(Kind.SET_STATUS), int(Scope.FIRM), maker, "", int(Status.HALTED)
        await measure(market.operate(halt))
    check("orders left", await market.shares(maker, "open_buys"), 0)


async def _expiry(stage: Stage, measure: Measure) -> None:
    """All orders expire at one time, which must come after the last of them is entered."""
    market, entry_s = stage.market, 1 + stage.many / 12_000
    while True:
        maker, _, symbols = await stage.desk()
        expires_s = time.time() + entry_s
        more = {"tif": int(TimeInForce.GTD), "terms": Terms(expire_time_ns=int(expires_s * 1e9))}
        await market.send(stage.passive(maker, symbols, BUY, stage.many, **more))
        await market.rest()
        if await market.shares(maker, "open_buys") == stage.many and time.time() < expires_s:
            break
        if (entry_s := 3 * entry_s) > TIMEOUT_S:
            raise NotDone("the orders could not be entered before their expire time")

    async def are_gone() -> bool:
        return not await market.shares(maker, "open_buys")

    await asyncio.sleep(expires_s - time.time() - 0.1)
    await measure(market.until(are_gone, "all orders have expired"))


# --- queries --------------------------------------------------------------------------------------


async def _client_queries(stage: Stage, measure: Measure) -> None:
    """Each kind of query ten times in one write, by a session with many orders."""
    market, session = stage.market, _KEEPERS[0]
    await stage.load_crowd()
    queries: list[tuple[Kind, EventKind, tuple[Any, ...]]] = [
        (Kind.QUERY_ORDERS, EventKind.ORDER_LISTED, ("", 0, 0)),
        (Kind.QUERY_ORDERS, EventKind.ORDER_LISTED, (_KEPT[-1], BUY, 0)),
        (Kind.QUERY_ORDERS, EventKind.ORDER_LISTED, ("", SELL, 0)),
        (Kind.QUERY_ACCOUNT_ORDERS, EventKind.ORDER_LISTED, (session, 0, ())),
        (Kind.QUERY_POSITIONS, EventKind.POSITION_LISTED, ("",)),
        (Kind.QUERY_ACCOUNT, EventKind.ACCOUNT_REPORTED, ()),
        (Kind.QUERY_BOOK, EventKind.BOOK_REPORTED, (_KEPT[0], 0)),
        (Kind.QUERY_INSTRUMENTS, EventKind.INSTRUMENTS_LISTED, ("",)),
        (Kind.QUERY_MARKET_STATUS, EventKind.MARKET_STATUS_REPORTED, ()),
        (Kind.QUERY_FEES, EventKind.FEES_REPORTED, ()),
    ]
    commands = [
        (int(kind), session, 1, f"Q{market.number()}", *values)
        for kind, _, values in queries
        for _ in range(10)
    ]
    async with market.events([session], *(answer for _, answer, _ in queries)) as answers:
        await measure(market.send(commands))
        asked = {command[3] for command in commands}
        await market.until(lambda: asked == {each.request_id for each in answers}, "all answers")


async def _node_queries(stage: Stage, measure: Measure) -> None:
    """The reads of verbs, pages and gateways, one after the other."""
    market, last = stage.market, max(stage.accounts - 100, 0)
    await stage.give_shares()
    questions: list[tuple[Any, ...]] = [
        *((name,) for name in ("status", "hours", "statuses", "proposals", "marks", "audit")),
        *((name, last) for name in ("accounts", "fee_accounts", "near_limits")),
        *((name, 0) for name in ("listings", "instruments", "calls")),
        *((name, _KEEPERS[0]) for name in ("account", "balances", "fees")),
        ("limits", int(Scope.FIRM), "F0"),
        ("market",),
        ("configuration",),
    ]
    split = "action_effect", "S0", int(ActionKind.SPLIT), "", 2, 1, 0

    async def ask_all() -> list[Any]:
        answers = [await market.ask(*question) for question in (*questions, split)]
        while "continue_with" in answers[-1]:
            answers[-1] = await market.ask(*split, answers[-1]["continue_with"])
        return answers

    *_, status, configuration, effect = await measure(ask_all())
    check("instruments in the status", len(status["instruments"]) > stage.instruments, True)
    check("accounts in the configuration", len(configuration[1]) > stage.accounts, True)
    check("holders", effect["long"]["positions"], stage.accounts)


# --- operators ------------------------------------------------------------------------------------


async def _bulk_load(stage: Stage, measure: Measure) -> None:
    await measure(stage.load_crowd())


async def _split(stage: Stage, measure: Measure) -> None:
    await stage.give_shares()
    split = int(Kind.APPLY_CORPORATE_ACTION), "S0", int(ActionKind.SPLIT), "", 2, 1, 0, True
    await measure(stage.market.operate(split))
    check("shares of holders", await stage.of_holders("positions", "quantity"), [200, 200])


async def _dividend(stage: Stage, measure: Measure) -> None:
    await stage.give_shares()
    cash = await stage.of_holders("account", "cash")
    shares = await stage.of_holders("positions", "quantity")
    terms = "S0", int(ActionKind.DIVIDEND), "", 0, 1, 10_000_000  # 0.10 a share
    await measure(stage.market.operate((int(Kind.APPLY_CORPORATE_ACTION), *terms, True)))
    expected = [before + 1_000 * held for before, held in zip(cash, shares, strict=True)]
    check("cash of holders", await stage.of_holders("account", "cash"), expected)


async def _margin_rates(stage: Stage, measure: Measure) -> None:
    """First the rates of the exchange rise, and then those of one instrument."""
    await stage.give_shares()
    market, needs = stage.market, [await stage.of_holders("account", "margin")]

    async def raise_twice() -> None:
        rates = int(Kind.SET_MARGIN_RATES), [("S0", 9_000, None)]
        for command in ((int(Kind.SET_MARGIN_RULES), 7_000, *[None] * 7), rates):
            await market.operate(command)
            await market.rest()
            needs.append(await stage.of_holders("account", "margin"))

    await measure(raise_twice())
    have_risen = [first < second < third for first, second, third in zip(*needs, strict=True)]
    check("the margin of holders has risen twice", have_risen, [True, True])


async def _fees(stage: Stage, measure: Measure) -> None:
    market = stage.market
    await stage.give_shares()
    tier, *_ = await stage.of_holders("fees", "tier")
    rates = [(tier, int(Liquidity.REMOVED), False, 3_000, 0)]
    await measure(market.operate((int(Kind.SET_FEES), (), rates, (), True)))
    in_force = (await market.ask("fees", ""))["rates"]
    check("the rate is in force", any(row["per_share"] == 3_000 for row in in_force), True)


async def _bust(stage: Stage, measure: Measure) -> None:
    market = stage.market
    maker, taker, symbols = await stage.desk()
    await market.send(stage.passive(maker, symbols, SELL, stage.some))
    async with market.events([taker], EventKind.ORDER_EXECUTED) as trades:
        price = MIDDLE + _LEVELS * TICK
        await market.send([market.order(taker, symbols[0], BUY, stage.some, price)])
        await market.until(lambda: len(trades) == stage.some, "the order is filled")
    await measure(market.verb("bust", f"{trades[0].match_number}-{trades[-1].match_number}"))
    check("shares after the bust", await market.shares(taker), 0)


_OPENING: Final = TradingState.CLOSED, TradingState.OPENING_AUCTION, TradingState.TRADING
_CLOSING: Final = TradingState.CLOSING_AUCTION, TradingState.CLOSED
_REOPENING: Final = TradingState.HALTED, TradingState.AUCTION_CALL, TradingState.TRADING
_FOK: Final = int(TimeInForce.FOK)

SCENARIOS: Final[dict[str, Scenario]] = {
    "nothing": _nothing,
    "bulk-load": _bulk_load,
    "hash": _hash,
    "snapshot": _snapshot,
    "backup": _backup,
    "opening": partial(_auction, 1, _OPENING),
    "opening-100": partial(_auction, 100, _OPENING),
    "closing": partial(_auction, 1, _CLOSING),
    "closing-100": partial(_auction, 100, _CLOSING),
    "reopening": partial(_auction, 1, _REOPENING),
    "reopening-100": partial(_auction, 100, _REOPENING),
    "indications": partial(_indications, 1),
    "indications-100": partial(_indications, 100),
    "sweep-limit": partial(_sweep, OrderType.LIMIT, DAY, 0),
    "sweep-market": partial(_sweep, OrderType.MARKET, IOC, 0),
    "fok-filled": partial(_sweep, OrderType.LIMIT, _FOK, 0),
    "fok-killed": partial(_sweep, OrderType.LIMIT, _FOK, 1),
    "stop-chain": _stop_chain,
    "pegs": _pegs,
    "slow-orders": _slow_orders,
    "empty-cancels": _empty_cancels,
    "mass-cancel": partial(_cancel, "request"),
    "disconnect": partial(_cancel, "disconnect"),
    "kill-switch": partial(_cancel, "halt"),
    "expiry": _expiry,
    "client-queries": _client_queries,
    "node-queries": _node_queries,
    "split": _split,
    "dividend": _dividend,
    "margin-rates": _margin_rates,
    "fees": _fees,
    "bust": _bust,
    "change-of-day": _change_of_day,
}
"""In the order in which they run. The bulk load precedes all that need its accounts, and the change
of day ends the day orders of the others."""
