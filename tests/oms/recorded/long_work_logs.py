"""Directed logs. Most have work beyond the real budget of an entry, while other members trade.

Each function of SCENARIOS plays one log. The recorder runs them with the code of a release, so
commands are plain tuples. A recorded log never changes: add a function instead of editing one.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from itertools import count
from random import Random

from log_leader import Leader, by_operator
from recorded_logs import GRANT, OPERATE, RENUMBER

from replicated_exchange.cluster.codec import pack
from replicated_exchange.matching.types import OrderType, PegType, Side, TimeInForce
from replicated_exchange.oms.commands import CHANNEL_BITS
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import EventKind, OrderAccepted, TradingState, sessions
from replicated_exchange.oms.events.clearing import OF_THE_LEDGER
from replicated_exchange.oms.events.routing import OF_THE_ROUTER
from replicated_exchange.oms.events.users import TO_WEB_GATEWAYS
from replicated_exchange.oms.terms import Instruction, Terms
from replicated_exchange.oms.version import RULES_VERSION

BUY, SELL = int(Side.BUY), int(Side.SELL)
DAY, GTC, IOC, FOK = TimeInForce.DAY, TimeInForce.GTC, TimeInForce.IOC, TimeInForce.FOK
PRICE, TICK, SECOND_NS = 100_0000, 100, 10**9
START_NS = 1_800_000_000 * SECOND_NS
CASH, MARGIN, HOUSE = 1, 2, 3
CROWD = ("FIX1", "FIX2", "FIX3", "FIX4", "OUCH1", "OUCH2", "OUCH3")
SESSIONS = ("MAKER", "TAKER", "OTHER", "OUCHMAKER", "OUCHTAKER", *CROWD)
"""Each has an account of its name. Those that start with OUCH send numbered orders."""
CLOCK_TICK = (Kind.CLOCK_TICK,)
_ORDER_ID = OrderAccepted._fields.index("order_id")

SCENARIOS: dict[str, Callable[[], Leader]] = {}


class LogWriter:
    """An open exchange with the instruments S0, S1 and so on, all at 100.00."""

    def __init__(self, name: str, instruments: int, has_ledger: bool) -> None:
        self.leader, self.random, self.now_ns = Leader(), Random(name), START_NS
        self.symbols = [f"S{number}" for number in range(instruments)]
        self.last_order_id = self.days = 0
        self._numbers = count(1)
        self.latest: dict[str, tuple] = {}
        """By session: (name or number, symbol, side, type, time in force) of its last order."""
        self._of_the_crowd: list[tuple[str, tuple]] = []
        listed = [(s, n, TICK, 1, PRICE, 5_000, 10**6) for n, s in enumerate(self.symbols, 1)]
        accounts = [(each, f"F{each}", 10**6, 10**15) for each in SESSIONS]
        self.do((Kind.LOAD_REFERENCE_DATA, listed, accounts, [(each, each) for each in SESSIONS]))
        if has_ledger:
            types = {"FIX1": CASH, "FIX2": MARGIN, "OUCH1": MARGIN, "TAKER": MARGIN}
            funds = [(each, types.get(each, HOUSE), 10**13) for each in SESSIONS]
            held = [(each, s, 10**5, 10**5 * PRICE) for each in types for s in self.symbols[:100]]
            rates = ("standard", 1, False, -2_000, 0), ("standard", 2, False, 3_000, 0)
            self.do((Kind.START_LEDGER, SECOND_NS, funds), (Kind.ADJUST_POSITIONS, held))
            self.do((Kind.SET_FEES, ("standard",), rates, (), True))
        self.do((Kind.SET_TRADING_STATE, "", TradingState.TRADING, ""))
        self.finish()

    def do(self, *commands: tuple) -> None:
        """Append one entry, a millisecond after the last."""
        self.now_ns += 1_000_000
        ahead = self.random.choice((None, self.random.randint(0, len(commands))))
        for event in self.leader.append(self.now_ns, map(by_operator, commands), ahead):
            if event[0] == EventKind.ORDER_ACCEPTED:
                self.last_order_id = event[_ORDER_ID]

    def in_entries(self, commands: Iterable[tuple]) -> None:
        commands = list(commands)
        for first in range(0, len(commands), 100):
            self.do(*commands[first : first + 100])

    def finish(self) -> None:
        while self.leader.continuation():
            self.do()

    def amid(self, *commands: tuple, crowd: int = 20, entries: int = 3, symbols=()) -> None:
        """Send commands while the crowd trades, in this entry and the following ones."""
        self.do(*self.crowd(3, symbols), *commands, *self.crowd(crowd, symbols))
        for _ in range(entries - 1):
            self.do(*self.crowd(crowd, symbols))
        self.finish()

    def next_second(self, seconds: int = 1) -> None:
        self.now_ns += seconds * SECOND_NS - self.now_ns % SECOND_NS

    def request(self, kind: int, session: str, *fields) -> tuple:
        """A command with a message number and a new name."""
        number = next(self._numbers)
        return kind, session, number, f"N{number}", *fields

    def numbered(self, kind: int, session: str, *fields) -> tuple:
        return kind, session, self.days << CHANNEL_BITS, *fields

    def order(self, session, side, quantity, price, symbol="S0", kind=None, tif=DAY, **terms):
        kind = kind or (OrderType.LIMIT if price else OrderType.MARKET)
        number, more = next(self._numbers), (tuple(Terms(**terms)),) if terms else ()
        fields = symbol, side, kind, tif, quantity, price
        if session.startswith("OUCH"):
            self.latest[session] = number, *fields[:4]
            end = 0, 0, "", b"", *more
            return self.numbered(Kind.ENTER_NUMBERED_ORDER, session, number, *fields, *end)
        self.latest[session] = f"N{number}", *fields[:4]
        return Kind.ENTER_ORDER, session, number, "", f"N{number}", *fields, *more

    def replace(self, session, order, quantity, price, **terms) -> tuple:
        name, symbol, side, kind, tif = order
        more = (tuple(Terms(**terms)),) if terms else ()
        if session.startswith("OUCH"):
            self.latest[session] = (number := next(self._numbers), *order[1:])
            fields = name, number, tif, quantity, price, kind, 0, "", b"", *more
            return self.numbered(Kind.REPLACE_NUMBERED_ORDER, session, *fields)
        fields = name, symbol, side, kind, tif, quantity, price, *more
        command = self.request(Kind.REPLACE_ORDER, session, *fields)
        self.latest[session] = (command[3], *order[1:])
        return command

    def cancel(self, session, order) -> tuple:
        if session.startswith("OUCH"):
            return self.numbered(Kind.REDUCE_NUMBERED_ORDER, session, order[0], 0)
        return self.request(Kind.CANCEL_ORDER, session, *order[:3])

    def cancel_all(self, session: str, symbol: str = "", side: int = 0) -> tuple:
        if session.startswith("OUCH"):
            fields = next(self._numbers), symbol, side, -1, -1, 0, "", b""
            return self.numbered(Kind.MASS_CANCEL, session, *fields)
        return self.request(Kind.CANCEL_ORDERS, session, symbol, side)

    def offer(self, orders: int, per_level=10, session="MAKER", symbol="S0", **more) -> None:
        """Sales of ten shares each, from 100.00 up."""
        prices = (PRICE + number // per_level * TICK for number in range(orders))
        self.in_entries(self.order(session, SELL, 10, price, symbol, **more) for price in prices)

    def crowd(self, commands: int, symbols=()) -> list[tuple]:
        """Plain orders of which some trade, and their replaces, reductions and cancels."""
        return [self._of_one(symbols or ("S0", *self.symbols)) for _ in range(commands)]

    def _of_one(self, symbols) -> tuple:
        random, orders = self.random, self._of_the_crowd
        draw, quantity = random.random(), random.choice((5, 10, 20))
        away = TICK * random.choice((-2, 0, 1, 2, 3))
        if draw < 0.45 or not orders:
            session, side = random.choice(CROWD), random.choice((BUY, SELL))
            price = PRICE - away if side == BUY else PRICE + away
            tif = random.choice((DAY, DAY, DAY, GTC, IOC))
            command = self.order(session, side, quantity, price, random.choice(symbols), tif=tif)
        else:
            session, order = orders.pop(random.randrange(len(orders)))
            if draw < 0.75:
                return self.cancel(session, order)
            if draw < 0.8 and session.startswith("OUCH"):
                orders.append((session, order))
                return self.numbered(Kind.MODIFY_NUMBERED_ORDER, session, order[0], order[2], 3)
            price = PRICE - away if order[2] == BUY else PRICE + away
            command = self.replace(session, order, quantity, price)
        if self.latest[session][4] != IOC:
            orders.append((session, self.latest[session]))
        return command

    def bust_latest(self, trades: int) -> None:
        last = self.leader.node.service.state.match_numbers.last
        self.do(*((Kind.BUST_TRADE, last - back, "erroneous") for back in range(trades)))
        self.finish()

    def protect(self, luld_bps: int, volatility_bps: int) -> None:
        times = (3 * SECOND_NS, 2 * SECOND_NS, 2 * SECOND_NS, SECOND_NS, 0, 0)
        rules = *times, 700, 1_300, 2_000, 5 * SECOND_NS, 21_300 * SECOND_NS, 1_000
        rows = [(symbol, luld_bps, volatility_bps, 1) for symbol in self.symbols]
        self.amid((Kind.SET_PROTECTION, rules, rows))


def scenario(instruments: int = 3, ledgers: tuple[bool, ...] = (True,), since: int = 5):
    def declare(play: Callable[[LogWriter], None]) -> None:
        for has_ledger in ledgers if since <= RULES_VERSION else ():
            name = play.__name__ + ("" if has_ledger else "_without_ledger")

            def run(name=name, has_ledger=has_ledger) -> Leader:
                play(market := LogWriter(name, instruments, has_ledger))
                market.finish()
                return market.leader

            SCENARIOS[name] = run

    return declare


@scenario(ledgers=(True, False))
def sweeps(market: LogWriter) -> None:
    """Around each bound: 24 events, 32 orders, the units of a command and those of an entry."""
    limit = PRICE + 50 * TICK
    for turn, size in enumerate((11, 12, 13, 32, 33, 40, 70, 80, 101, 420)):
        taker = ("TAKER", "OUCHTAKER")[turn % 2]
        market.offer(size, (1, 10, 300)[turn % 3], ("MAKER", "OUCHMAKER")[turn // 2 % 2])
        price, tif = ((limit, DAY), (0, DAY), (limit, IOC), (limit, GTC))[turn % 4]
        sweep = market.order(taker, BUY, 10 * size, price, tif=tif)
        market.amid(sweep, market.order(taker, BUY, 1, PRICE - 9 * TICK, "S1"))
        market.bust_latest(3)
    for taker in ("TAKER", "OUCHTAKER"):
        market.offer(120)
        market.do(market.order(taker, BUY, 10, PRICE - 9 * TICK))
        market.amid(market.replace(taker, market.latest[taker], 1_300, limit))
        market.do(market.cancel_all(taker))


@scenario(ledgers=(True, False))
def long_line(market: LogWriter) -> None:
    """Hundreds of commands wait, among them a second sweep, and more arrive meanwhile."""
    market.offer(620)
    market.do(market.order("TAKER", BUY, 4_500, 0), *market.crowd(120, ["S0"]))
    market.do(*market.crowd(60), market.order("OUCHTAKER", BUY, 1_500, 0), *market.crowd(60))
    market.do(market.request(Kind.CANCEL_ORDER_BY_ID, "MAKER", 615), market.cancel_all("FIX3"))
    market.do(market.request(Kind.QUERY_BOOK, "OTHER", "S0", 5), *market.crowd(120, ["S0"]))
    for _ in range(10):
        market.do(*market.crowd(40))
    market.finish()
    market.bust_latest(25)


@scenario(ledgers=(True, False))
def small_sweeps(market: LogWriter) -> None:
    """One member uses up the budget of an entry with many small sweeps, and is paused."""
    for taker, size, sweeps_ in (("TAKER", 13, 45), ("OUCHTAKER", 30, 20), ("TAKER", 40, 6)):
        market.offer(size * sweeps_, 100)
        commands = []
        for _ in range(sweeps_):
            commands += market.order(taker, BUY, 10 * size, 0), *market.crowd(1)
        market.amid(*commands)


@scenario()
def sweeps_of_special_orders(market: LogWriter) -> None:
    for terms in ({"display_qty": 5}, {"instructions": Instruction.HIDDEN}):
        market.offer(110, **terms)
        market.amid(market.order("TAKER", BUY, 1_100, PRICE + 20 * TICK))
    group = {"self_trade_group": 1, "self_trade_action": 2}
    market.offer(250, **group)
    post_only = {"instructions": Instruction.POST_ONLY, **group}
    market.amid(market.order("MAKER", BUY, 10, PRICE + 30 * TICK, **post_only))
    market.amid(market.order("MAKER", BUY, 10, PRICE + 30 * TICK, **group))
    market.offer(130, 1)
    stops = ({"stop_price": PRICE + (5 + number) * TICK} for number in range(100))
    market.in_entries(market.order("OTHER", BUY, 10, 0, kind=OrderType.STOP, **s) for s in stops)
    market.amid(market.order("TAKER", BUY, 250, 0))


def _ticks(market: LogWriter, seconds: int, crowd: int) -> None:
    market.protect(100, 300)
    far = {"kind": OrderType.STOP, "stop_price": PRICE + 2_000 * TICK}
    market.in_entries(market.order("OTHER", BUY, 10, 0, each, **far) for each in market.symbols)
    for symbol in market.symbols[::4]:
        peg = {"kind": OrderType.PEGGED, "peg": market.random.choice(list(PegType))}
        stop = {"kind": OrderType.STOP, "stop_price": PRICE + 60 * TICK}
        until = {"tif": TimeInForce.GTD, "expire_time_ns": market.now_ns + 3 * SECOND_NS}
        market.do(
            market.order("MAKER", BUY, 100, PRICE - 99 * TICK, symbol, display_qty=10),
            market.order("MAKER", SELL, 100, PRICE + 90 * TICK, symbol, instructions=1),
            market.order("MAKER", SELL, 50, PRICE + 80 * TICK, symbol, min_qty=50),
            market.order("OTHER", BUY, 10, 0, symbol, **peg),
            market.order("OTHER", BUY, 10, 0, symbol, **stop),
            market.order("OTHER", BUY, 10, PRICE - 50 * TICK, symbol, **until),
        )
    for second in range(seconds):
        for symbol in market.random.sample(market.symbols[::4], 3):  # their bands will move
            price = PRICE + market.random.choice((70, 100)) * TICK
            market.do(*(market.order("TAKER", side, 400, price, symbol) for side in (BUY, SELL)))
        market.next_second(1 + 30 * (second == 4))
        market.amid(CLOCK_TICK, crowd=crowd, entries=2)


@scenario(instruments=100, ledgers=(True, False))
def ticks(market: LogWriter) -> None:
    """Ticks run out of budget within an instrument, also after a sweep has used most of it."""
    _ticks(market, 7, 60)
    market.next_second()
    each_one = [market.order("FIX3", BUY, 1, PRICE - 9 * TICK, each) for each in market.symbols]
    market.amid(CLOCK_TICK, *each_one, crowd=150, entries=3, symbols=["S0"])
    for size in range(13, 72, 9):
        market.offer(size, symbol="S1")
        market.next_second()
        market.amid(market.order("TAKER", BUY, 10 * size, 0, "S1"), CLOCK_TICK, crowd=60, entries=1)


@scenario(instruments=100)
def tick_holds_a_session(market: LogWriter) -> None:
    """An order for the instrument that a tick has left busy holds hundreds of its session."""
    _ticks(market, 0, 0)
    for size in (0, 13, 14):
        market.offer(size, symbol="S1")
        market.next_second()
        sweep = market.order("TAKER", BUY, 10 * size, 0, "S1")
        probes = [market.order("FIX3", BUY, 1, PRICE - TICK, s, tif=IOC) for s in market.symbols]
        market.do(sweep, CLOCK_TICK, *probes)
        for _ in range(2):
            market.do(*(market.order("FIX3", BUY, 1, PRICE, tif=IOC) for _ in range(120)))
        market.finish()


@scenario()
def listing_between_two_days(market: LogWriter) -> None:
    market.do((Kind.END_DAY,))
    market.do((Kind.ADD_REFERENCE_DATA, [("NEW", TICK, 1, PRICE, 5_000, 10**6)], (), ()))
    market.do((Kind.SET_TRADING_STATE, "NEW", TradingState.HALTED, "T1"))
    market.do((Kind.SET_TRADING_STATE, "", TradingState.TRADING, ""))


@scenario(instruments=520)
def ticks_of_many_instruments(market: LogWriter) -> None:
    _ticks(market, 3, 100)
    market.amid((Kind.SET_TRADING_STATE, "", TradingState.CLOSING_AUCTION, ""))
    market.next_second()
    market.amid(CLOCK_TICK, crowd=50)


@scenario(instruments=12)
def auctions_and_days(market: LogWriter) -> None:
    """Large opening and closing auctions of a schedule, the end of the day and the next start."""
    random = market.random
    market.amid((Kind.END_DAY,))
    market.days += 1
    states = TradingState.OPENING_AUCTION, TradingState.TRADING, TradingState.CLOSING_AUCTION
    market.next_second()
    phases = [(market.now_ns + n * 5 * SECOND_NS, s) for n, s in enumerate((*states, 0), 1)]
    market.do((Kind.SCHEDULE_TRADING_DAY, 20270115, phases))
    for _, state in phases:
        market.next_second(5)
        market.amid(CLOCK_TICK, crowd=30, entries=5)
        market.bust_latest(2)
        if state in (TradingState.OPENING_AUCTION, TradingState.CLOSING_AUCTION):
            market.in_entries(
                market.order(
                    random.choice(SESSIONS),
                    side,
                    random.choice((10, 30)),
                    PRICE + random.randint(-4, 4) * TICK,
                    random.choice(("S0", "S0", "S0", "S1")),
                    tif=random.choice((DAY, GTC)),
                    **random.choice(({}, {}, {}, {"display_qty": 5})),
                )
                for side in (BUY, SELL) * 250
            )
    market.days += 1
    market.amid((Kind.SET_TRADING_STATE, "", TradingState.TRADING, ""))


@scenario()
def mass_cancels(market: LogWriter) -> None:
    """Each cause of a cancel in parts, two of them at once, and many that find little."""
    market.do((Kind.OPEN_SESSION, "OTHER", "GW1", True, False))
    for session in ("MAKER", "OUCHMAKER", "OTHER"):
        market.offer(430, 50, session, "S1")
    for session in ("MAKER", "OUCHMAKER"):
        vain = [market.cancel_all(session, "S2", BUY) for _ in range(60)]
        market.amid(*vain, market.order(session, BUY, 1, PRICE - TICK, "S2"))
    both = market.cancel_all("MAKER"), market.cancel_all("OUCHMAKER", "S1", SELL)
    market.amid(
        *both, market.order("MAKER", BUY, 1, PRICE), market.order("TAKER", BUY, 900, 0, "S1")
    )
    market.amid((Kind.GATEWAY_LOST, "GW1"))
    market.offer(230)
    market.amid((Kind.SET_STATUS, 2, "MAKER", "", 3))
    quotes = []
    for _ in range(30):
        quotes += [market.order("OUCHMAKER", SELL, 1, 133_3300) for _ in "ab"]
        quotes.append(market.cancel_all("OUCHMAKER"))
    market.amid(*quotes)


@scenario(instruments=60)
def queries(market: LogWriter) -> None:
    """A member repeats each costly query within an entry, and then sends an order."""
    market.offer(700, 2)
    market.do((Kind.ADJUST_POSITIONS, [("MAKER", each, 10, 10 * PRICE) for each in market.symbols]))
    for times, kind, *fields in (
        (12, Kind.QUERY_ORDERS, "", 0, 0),
        (120, Kind.QUERY_ORDERS, "S1", BUY, 0),
        (12, Kind.QUERY_ACCOUNT_ORDERS, "MAKER", 0, ()),
        (40, Kind.QUERY_BOOK, "S0", 0),
        (40, Kind.QUERY_INSTRUMENTS, ""),
        (40, Kind.QUERY_POSITIONS, ""),
        (40, Kind.QUERY_ACCOUNT),
        (40, Kind.DESCRIBE_ACCOUNT),
        (40, Kind.QUERY_MARKET_STATUS),
        (40, Kind.QUERY_FEES),
        (40, Kind.QUERY_ORDER, "S0", SELL),
    ):
        asked = [market.request(kind, "MAKER", *fields) for _ in range(times)]
        market.amid(*asked, market.order("MAKER", BUY, 1, PRICE - TICK), crowd=5, entries=2)


@scenario(ledgers=(True, False))
def fill_or_kill(market: LogWriter) -> None:
    """Counts that take several entries, and many small ones that end without a trade."""
    market.offer(900, 1)
    group = {"self_trade_group": 1, "self_trade_action": 1}
    for taker, terms in (("TAKER", {}), ("OUCHTAKER", {}), ("TAKER", group)):
        market.amid(market.order(taker, BUY, 20_000, 0, tif=FOK, **terms), crowd=10)
        for levels in (25, 200):
            price = PRICE + levels * TICK
            killed = [market.order(taker, BUY, 9_000, price, tif=FOK, **terms) for _ in range(30)]
            market.amid(*killed, crowd=10, entries=1)
    market.amid(market.order("TAKER", BUY, 9_500, PRICE + 900 * TICK, min_qty=9_500), crowd=10)
    market.amid(market.order("OUCHTAKER", BUY, 2_000, 0, tif=FOK))


@scenario()
def pegs(market: LogWriter) -> None:
    """A member moves the best bid back and forth under 20, 100 and 300 pegged orders."""
    peg = {"kind": OrderType.PEGGED, "peg": PegType.PRIMARY}
    market.do(market.order("FIX4", BUY, 1, PRICE + 5 * TICK), market.order("FIX4", SELL, 1, 0))
    market.do(market.order("FIX4", BUY, 1, PRICE - 9 * TICK))
    for owners, orders, moves in ((["MAKER"], 20, 30), (["MAKER"], 80, 8), (SESSIONS[2:4], 100, 1)):
        for session in owners:
            market.in_entries(market.order(session, BUY, 1, 0, **peg) for _ in range(orders))
        commands = []
        for _ in range(moves):
            commands.append(market.order("TAKER", BUY, 1, PRICE - 3 * TICK))
            commands.append(market.cancel("TAKER", market.latest["TAKER"]))
        market.amid(*commands, crowd=10, symbols=["S1"])
    market.amid(market.order("TAKER", BUY, 1, PRICE - 3 * TICK), crowd=6, entries=2)
    market.amid(market.order("OUCHTAKER", SELL, 400, PRICE - 9 * TICK), crowd=6, entries=2)


def _wide_trails(market: LogWriter, send: Callable[[int], None]) -> None:
    """Trails that leave a stop price of one tick, of 0 and below 0. Then the price moves."""
    for trail in (PRICE - TICK, PRICE, 2 * PRICE):
        send(trail)
    for price in (PRICE + 500 * TICK, PRICE - 500 * TICK):
        market.do(market.order("MAKER", SELL, 5, price), market.order("OTHER", BUY, 5, price))
    market.do((Kind.END_DAY,))


def _trailing(market: LogWriter, session: str, trail: int, side: int = SELL, **terms) -> None:
    stop = {"kind": OrderType.STOP, "tif": GTC, "trail_amount": trail}
    market.do(market.order(session, side, 10, 0, **stop, **terms))


@scenario(ledgers=(True, False))
def wide_trails_of_new_orders(market: LogWriter) -> None:
    def send(trail: int) -> None:
        for session in ("TAKER", "OUCHTAKER"):
            _trailing(market, session, trail)
            _trailing(market, session, trail, BUY)
            _trailing(market, session, trail, stop_price=PRICE - 10 * TICK)

    _wide_trails(market, send)


@scenario()
def wide_trails_by_replace(market: LogWriter) -> None:
    def send(trail: int) -> None:
        for session in ("TAKER", "OUCHTAKER"):
            _trailing(market, session, 10 * TICK)
            market.do(market.replace(session, market.latest[session], 10, 0, trail_amount=trail))

    _wide_trails(market, send)


@scenario()
def wide_trails_by_change(market: LogWriter) -> None:
    def send(trail: int) -> None:
        for terms in ((None, trail), (0, trail)):
            _trailing(market, "TAKER", 10 * TICK)
            fields = market.last_order_id, 0, None, None, None, terms, b"", 0
            market.do(market.request(Kind.CHANGE_ORDER, "TAKER", *fields))

    _wide_trails(market, send)


@scenario()
def commands_of_the_cluster_and_of_surveillance(market: LogWriter) -> None:
    """The kinds that no test of the rules gives."""
    market.do((Kind.START_AUDIT_TREE, 1, 1, bytes(32)))
    market.do((OPERATE, "olga", "recorded", (GRANT, "bob", "operator", ())))
    market.do((Kind.CHANGE_NODES, 7, [(4, "127.0.0.1", 7004, 7104, 7204, "")], (), False))
    market.do((Kind.NOTE_SURVEILLANCE, "parameter", "layering.cancel_ms", "60000"))
    market.do((Kind.NOTE_SURVEILLANCE, "weather", "", ""))


@scenario()
def routed_sale_whose_limit_moves_into_the_band(market: LogWriter) -> None:
    """Its margin shows in the answers to queries while a venue has the order."""
    market.do((Kind.SET_ACCOUNT_TYPES, [("OTHER", MARGIN)]))
    market.do(market.order("MAKER", SELL, 5, PRICE), market.order("TAKER", BUY, 5, PRICE))
    market.do((Kind.SET_ROUTING, True, 5_000, [("B", 0, 0)]))
    market.do((Kind.REPORT_VENUE, OF_THE_ROUTER, "B", True, 5, [("S0", PRICE, 10, 2 * PRICE, 10)]))
    stop = {"stop_price": PRICE + TICK, "instructions": Instruction.ROUTABLE}
    market.do(market.order("OTHER", Side.SELL_SHORT, 10, TICK, kind=OrderType.STOP_LIMIT, **stop))
    market.do(market.request(Kind.QUERY_ACCOUNT, "OTHER"))
    market.do(market.request(Kind.QUERY_POSITIONS, "OTHER", ""))


@scenario()
def pegs_of_several_accounts(market: LogWriter) -> None:
    """More pegged orders follow the best bid than one command moves at no cost."""
    market.do(market.order("MAKER", BUY, 10, PRICE - 20 * TICK))
    peg = {"kind": OrderType.PEGGED, "peg": PegType.PRIMARY, "peg_offset": -TICK}
    for session in ("MAKER", "OTHER", "FIX3", "FIX4"):
        market.in_entries(market.order(session, BUY, 1, 0, **peg) for _ in range(100))
    market.amid(market.order("TAKER", BUY, 10, PRICE - 10 * TICK))


@scenario(since=6)
def commands_of_gateways_and_of_the_records(market: LogWriter) -> None:
    """The kinds of rules 6 that no test of the rules gives."""
    market.do((Kind.SESSION_RECORD, sessions.records_of("fix-1"), True, True, b"record"))
    market.do((Kind.NOTE_IDENTITIES, "compliance short-codes erase", "F 12"))
    market.do((Kind.WORK_CASE, "close", "layering-7", "reported", "a test"))
    market.do((Kind.LEND_SHARES, "TAKER", "MAKER", "S0", 5, "R1"))
    refused = market.now_ns, "TAKER", "MAKER", "S0", 5, "they are not settled"
    market.do((Kind.STATE_LOANS, OF_THE_LEDGER, market.now_ns, [refused]))
    market.do((Kind.ADD_USER, "ann", "TAKER", 2, ("hash", "", b"")))
    ann = TO_WEB_GATEWAYS, "ann"
    market.do((Kind.ADD_PASSKEY, *ann, 1, "A1", "P1", False, 0, "key", "phone", ()))
    for attempt in ("A2", "A3"):
        market.do((Kind.USE_PASSKEY, *ann, 2, attempt, "P1", START_NS, 1, True))
    market.do((Kind.REMOVE_PASSKEY, *ann, 2, "A4", "P1"))


@scenario(instruments=300, since=6)
def brief_work(market: LogWriter) -> None:
    market.amid((Kind.SET_TRADING_STATE, "", TradingState.AUCTION_CALL, ""), crowd=100)
    for units in (1, 400):
        market.next_second()
        market.do(*market.crowd(20, ()), (Kind.WORK_BRIEFLY, True, units))
        market.amid((Kind.WORK_BRIEFLY, False, units))


@scenario(since=6)
def logon_and_cancels_behind_a_burst(market: LogWriter) -> None:
    logon = Kind.OPEN_SESSION, "TAKER", "fix-1", True
    market.do((*logon, False))
    market.in_entries(market.order("MAKER", SELL, 1, PRICE) for _ in range(1_500))
    terms = {"tif": FOK, "self_trade_group": 7, "self_trade_action": 1}
    market.do(*(market.order("TAKER", BUY, 10**5, PRICE, **terms) for _ in range(10)))
    market.do((Kind.CLOSE_SESSION, "TAKER", "fix-1"), (*logon, True))
    market.amid(market.request(Kind.CANCEL_ORDERS, "MAKER", "", 0))


@scenario(since=7)
def quarantined_commands_and_a_renamed_passkey(market: LogWriter) -> None:
    """The kinds of rules 7 that no test of the rules gives in its first commands."""
    market.do(*(market.order(session, SELL, 5, PRICE) for session in ("MAKER", "OUCHMAKER")))
    for session in ("MAKER", "OUCHMAKER"):
        order = market.latest[session]
        for command in (
            market.replace(session, order, 4, PRICE),
            market.cancel(session, order),
            market.order(session, BUY, 1, PRICE),
        ):
            market.do((Kind.REJECT_COMMAND, session, False, command), command)
    market.do(market.request(Kind.QUERY_LIST, "MAKER"))
    market.do((Kind.ADD_USER, "ann", "TAKER", 2, ("hash", "", b"")))
    ann = TO_WEB_GATEWAYS, "ann"
    market.do((Kind.ADD_PASSKEY, *ann, 1, "A1", "P1", False, 0, "key", "phone", ()))
    market.do((Kind.RENAME_PASSKEY, *ann, 2, "A2", "P1", "tablet"))


@scenario(instruments=100, since=7)
def equity_during_a_revaluation(market: LogWriter) -> None:
    holders = "FIX1", "FIX2", "OUCH1", "TAKER"
    for symbol in market.symbols:
        bids = range(PRICE - 9 * TICK, PRICE - TICK, TICK)
        market.do(*(market.order(each, BUY, 1, bid, symbol) for each in holders for bid in bids))
        market.do(market.order("MAKER", SELL, 1_000, PRICE + TICK, symbol))
        market.do(market.order("OTHER", BUY, 1_000, PRICE + TICK, symbol))
    market.next_second(2)
    market.do(CLOCK_TICK)
    while market.leader.continuation():
        market.do(*(market.request(Kind.QUERY_ACCOUNT, each) for each in ("FIX1", "FIX2", "TAKER")))


@scenario(since=7)
def another_stop_price_after_the_trigger(market: LogWriter) -> None:
    stop_limit = {"kind": OrderType.STOP_LIMIT, "stop_price": PRICE + TICK}
    market.do(market.order("FIX1", BUY, 10, PRICE - TICK, **stop_limit))
    market.do(*(market.order(*each, 1, PRICE + TICK) for each in (("MAKER", SELL), ("OTHER", BUY))))
    order = market.latest["FIX1"]
    market.do(market.replace("FIX1", order, 10, PRICE - TICK, stop_price=PRICE + 5 * TICK))


@scenario(since=7)
def withdrawal_after_a_restore(market: LogWriter) -> None:
    market.now_ns += SECOND_NS
    frames = [pack([(RENUMBER, "holds", 1)])]
    market.leader.node.apply((market.now_ns, frames))
    market.leader.entries.append((market.now_ns, frames))
    market.do((Kind.ADJUST_CASH, "TAKER", -1))
