"""A drill on an exchange of its own, with the faults of a story: for benchmarks and tests."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack

from replicated_exchange.cluster.machine import system
from replicated_exchange.harness.capture import capture_of
from replicated_exchange.harness.local import LocalExchange, wait_for
from replicated_exchange.harness.report import check_running, check_stopped, settle
from replicated_exchange.harness.trading.ledger import Ledger, first_answer_after
from replicated_exchange.harness.trading.traders import Trader

SYMBOLS = ("AAPL", "MSFT", "NVDA")
CLIENTS = 4
SEED = 3
TURN_S = 0.004
"""Short, so that a gap is measured to a few milliseconds."""
GAP_TIMEOUT_S = 15.0
GAP_POLL_S = 0.005
REPORTS_TIMEOUT_S = 30.0
REPORTS_BEFORE = 100
"""Reports before the story starts, so that each fault hits a busy market."""


class Drill:
    """Seeded traders on an exchange. `faults` and `gaps_ns` record the faults so far; `elections`
    counts the terms that started during the story; `findings` has the contradictions that each
    check of the reconciliation has found."""

    def __init__(
        self,
        exchange: LocalExchange,
        traders: list[Trader] | None = None,
        *,
        with_feed: bool = True,
    ) -> None:
        """`with_feed`: also capture the feed, and reconcile its trades and books."""
        self.exchange = exchange
        self.capture = capture_of(exchange.config) if with_feed else None
        names = [f"CLIENT{number}" for number in range(1, CLIENTS + 1)]
        address, spare = exchange.config.fix_address, exchange.config.fix_spare_address
        self.traders = traders or [
            Trader(name, address(name), SEED, SYMBOLS, turn_s=TURN_S, spare=spare(name))
            for name in names
        ]
        self.faults = 0
        self.gaps_ns: list[int] = []
        self.elections = 0
        self.findings: dict[str, list[str]] = {}

    async def start_trading(self, stack: AsyncExitStack) -> None:
        """Log on and trade until `stack` ends."""
        if self.capture is not None:
            stack.push_async_callback(self.capture.close)
            await self.capture.start()
        for trader in self.traders:
            stack.push_async_callback(trader.stop)
            await trader.start()

    @property
    def problems(self) -> list[str]:
        """All findings, each with the name of its check."""
        return [f"{name}: {text}" for name, texts in self.findings.items() for text in texts]

    @property
    def ledgers(self) -> list[Ledger]:
        return [trader.ledger for trader in self.traders]

    @property
    def requests(self) -> int:
        """Requests sent so far."""
        return sum(len(ledger.requests) for ledger in self.ledgers)

    @property
    def reports(self) -> int:
        """Reports received so far."""
        return sum(len(ledger.reports) for ledger in self.ledgers)

    async def more_reports(self, count: int, *, since: int | None = None) -> None:
        """Wait for `count` more reports than `since` (None: than now)."""
        target = (self.reports if since is None else since) + count
        await wait_for(lambda: self.reports >= target, "trading continues", REPORTS_TIMEOUT_S)

    def fault(self, do: Callable[[], None]) -> int:
        """Inject a fault; returns its system.monotonic_ns()."""
        self.faults += 1
        fault_ns = system.monotonic_ns()
        do()
        return fault_ns

    async def strike(self, do: Callable[[], None], timeout_s: float = GAP_TIMEOUT_S) -> int:
        """Inject a fault that the exchange recovers from by itself; returns the gap in ns."""
        return await self.gap_after(self.fault(do), timeout_s)

    async def gap_after(self, fault_ns: int, timeout_s: float = GAP_TIMEOUT_S) -> int:
        """Wait for the first answer, at any client, to a request that was sent after the fault;
        returns the time from the fault to it in ns."""
        answered_ns: int = await wait_for(
            lambda: first_answer_after(self.ledgers, fault_ns),
            "a new request is answered",
            timeout_s,
            poll_s=GAP_POLL_S,
            is_strict=True,
        )
        self.gaps_ns.append(answered_ns - fault_ns)
        return answered_ns - fault_ns

    async def reconcile(self) -> None:
        """Stop trading and compare everything that can be compared while the exchange runs."""
        for trader in self.traders:
            await trader.stop_trading()
        await settle(self.ledgers)
        self.findings |= await check_running(self.exchange, self.ledgers, self.capture)


Story = Callable[[Drill], Awaitable[None]]


async def run_drill(drill: Drill, story: Story) -> None:
    """Start the exchange, run the story while trading, reconcile, and always stop the exchange.
    Raises LocalExchangeError and the story's errors."""
    async with AsyncExitStack() as stack:
        stack.push_async_callback(drill.exchange.stop)
        await drill.exchange.start()
        await drill.start_trading(stack)
        await drill.more_reports(REPORTS_BEFORE)
        first_term = await drill.exchange.term()
        await story(drill)
        drill.elections = await drill.exchange.term() - first_term
        await drill.reconcile()
    drill.findings |= check_stopped(drill.exchange, drill.ledgers)
