"""A market whose sessions have many open orders, for mass cancels and queries."""

from support.driver import CONTINUE, Driver, of_kind

from replicated_exchange.matching.types import BUY
from replicated_exchange.oms.commands import ALL_GROUPS
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.state import work

DAY, GTC, GTD = 0, 1, 6
SYMBOLS = ("AAPL", "MSFT")


class MassCancels(Driver):
    def __init__(self, sessions=("A", "B", "C")) -> None:
        super().__init__()
        listed = [(name, n, 100, 1, 100_0000, 5_000, 10**6) for n, name in enumerate(SYMBOLS, 1)]
        accounts = [(name, f"F{name}", 10**6, 10**15) for name in sessions]
        self.load(listed, accounts)
        self.open()

    def rest(self, session, count, symbol="AAPL", side=BUY, tif=DAY, peg=0, expires_ns=0) -> None:
        terms = [(0, 0, 0, 0, 0, 0, peg, 0, 0, 0, expires_ns)] if peg or expires_ns else []
        order = symbol, side, 80 if peg else 2, tif, 10, 99_0000 if side == BUY else 101_0000
        head = Kind.ENTER_ORDER, session, 1, ""
        events = self.apply(*[(*head, f"N{self.number()}", *order, *terms) for _ in range(count)])
        assert len(of_kind(events, EventKind.ORDER_ACCEPTED)) == count, events[0]

    def cancel(self, session, symbol="", side=0) -> tuple:
        return Kind.CANCEL_ORDERS, session, 1, f"M{self.number()}", symbol, side

    def numbered(self, session, symbol="", side=0, group=ALL_GROUPS, channel=-1) -> tuple:
        choice = symbol, side, group, channel
        return Kind.MASS_CANCEL, session, 0, self.number(), *choice, 0, "", b""

    def entries(self, *commands) -> list[list]:
        """The events of each entry until no cancel waits. Each later one stays in the budget, and
        the state is restored from its snapshot after the first."""
        made = [self.apply(*commands)]
        self.restart()
        while self.state.cancels.waiting or self.state.waiting.count:
            assert len(made) < 2_000
            made.append(self.apply(CONTINUE))
            assert self.state.work.spent(self.now_ns) <= work.UNITS_TOGETHER
        self.machine.check_invariants()
        return made

    def open_orders(self, session) -> int:
        return len(self.state.sessions[session].open_orders)
