"""`make demo`: a real exchange, its leader killed under load, and a check that nothing was lost."""

from __future__ import annotations

import asyncio
import contextlib
import signal
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

from replicated_exchange.exchange.terminal.output import print_table, program, say
from replicated_exchange.harness.drill.control import LocalControl
from replicated_exchange.harness.drill.faults import Faults
from replicated_exchange.harness.drill.observer import ClusterObserver
from replicated_exchange.harness.drill.story import Drill
from replicated_exchange.harness.local import (
    WITH_POST_TRADE,
    WITH_WEB,
    LocalExchangeError,
    new_local_exchange,
    wait_for,
)
from replicated_exchange.harness.report import check_stopped, settle
from replicated_exchange.harness.trading.reconcile import fills, shortened
from replicated_exchange.harness.trading.traders import OuchTrader, Trader
from replicated_exchange.harness.users import add_user
from replicated_exchange.market.live.past import write_past

SEED = 20_260_101
SESSIONS = 6
OUCH_USERS = 2
SYMBOLS = ("AAPL", "MSFT", "NVDA", "TSLA")
SYMBOLS_BEFORE_PAGE = ("TSLA", "AMZN", "GOOG", "ZVZZT")
"""The burst of these orders would dwarf the volumes in the first charts that a visitor sees."""
PAST_S = 3 * 3_600
"""The charts of the page start with this much history."""
ORDERS_WANTED = 2_400
BEFORE_FAULT = 1_000
LONGEST_TRADING_S = 40.0
_PAGES = WITH_WEB | WITH_POST_TRADE | {"addresses.operations": '["127.0.0.1:8090"]'}
OPERATOR = "operator"
GUEST = "guest"
"""The user of the page that `keep` leaves."""


class Demo(Drill):
    """One run. `facts` is what `--json` prints."""

    def __init__(self, folder: Path, seed: int, *, has_page: bool) -> None:
        exchange = new_local_exchange(folder, _PAGES if has_page else None, with_prices=True)
        config = exchange.config
        self._has_page = has_page
        self._symbols = symbols = SYMBOLS_BEFORE_PAGE if has_page else SYMBOLS
        prices = {each.symbol: each.reference_price for each in config.instruments}
        names = [f"CLIENT{number}" for number in range(1, SESSIONS + 1)]
        traders = [
            Trader(name, config.fix_address(name), seed, symbols, middles=prices) for name in names
        ]
        names = [f"OUCH{number}" for number in range(1, OUCH_USERS + 1)]
        traders += [
            OuchTrader(name, config.addresses.ouch[0], seed, symbols, middles=prices)
            for name in names
        ]
        super().__init__(exchange, traders)
        self.facts: dict[str, Any] = {"seed": seed, "folder": str(folder)}
        self._started_s = time.monotonic()

    def say(self, sentence: str) -> None:
        """A progress line with the seconds so far."""
        say(f"{time.monotonic() - self._started_s:6.2f} s  {sentence}")

    def _sent(self) -> Counter[str]:
        """Requests so far, by MsgType."""
        return Counter(
            each.msg_type for ledger in self.ledgers for each in ledger.requests.values()
        )

    async def run(self, stack: AsyncExitStack) -> None:
        """Start, trade, kill, recover, reconcile what can be reconciled while it runs."""
        stack.push_async_callback(self.exchange.stop)
        if self._has_page:
            self.say(f"simulating the last {PAST_S // 3_600} hours for the charts")
            write_past(self.exchange.config, self.facts["seed"], PAST_S)
        self.say(
            "starting 3 nodes, the FIX and OUCH gateways and market data as separate processes"
        )
        ready = await self.exchange.start()
        self.say(
            f"ready after {ready['seconds']:.1f} s: node {ready['leader']} leads, FIX at "
            f"{ready['fix']}, durability {ready['durability']}"
        )
        await self.start_trading(stack)
        self.say(
            f"{SESSIONS} FIX and {OUCH_USERS} OUCH sessions trade {', '.join(self._symbols)} "
            f"(seed {self.facts['seed']})"
        )
        await self._orders_reach(BEFORE_FAULT)
        killed = await self._kill_leader()
        await self._orders_reach(ORDERS_WANTED)
        await self.reconcile()
        self.say(f"{self.requests} requests sent, answered and reconciled")
        assert self.capture is not None
        sent = self._sent()
        answers = Counter((r.msg_type, r.exec_type) for each in self.ledgers for r in each.reports)
        self.facts |= {
            "sessions": len(self.ledgers),
            "requests": sent.total(),
            "orders": sent["D"],
            "cancels": sent["F"],
            "replaces": sent["G"],
            "accepted": answers["8", "0"],
            "rejected": answers["8", "8"],
            "cancel_rejected": answers["9", ""],
            "trades": len(fills(self.ledgers)),
            "feed_messages": len(self.capture.messages),
        }
        others = [e["process"] for e in self.exchange.exited if e["process"] != f"node-{killed}"]
        self.findings["processes"] = [f"{name} ended unexpectedly" for name in others]
        hashes = await self.exchange.state_hashes()
        self.facts["hashes"] = {f"node-{node}": mark for node, mark in hashes.items()}

    async def go_on(self) -> None:
        """Keep a market moving for visitors, and print how to reach it."""
        for trader in self.traders:
            trader.cancel_all()
        await settle(self.ledgers)
        config = self.exchange.config
        await self.exchange.start_traders("--seed", str(self.facts["seed"]))
        free = config.fix_sessions[-1]
        guest = await add_user(self.exchange, GUEST, free.account)
        operator = await add_user(self.exchange, OPERATOR, "")
        kill = f"{program()} cluster kill-leader --config {config.source}"
        for line in (
            "",
            "Simulated traders keep the market moving until Ctrl-C.",
            f"  FIX 4.4          {config.addresses.fix[0]}, TargetCompID {config.fix.comp_id}, "
            f"SenderCompID {free.comp_id}",
            f"  OUCH 5.0         {config.addresses.ouch[0]}, user OUCH{OUCH_USERS + 1}, "
            'password "password"',
            f"  kill the leader  {kill}",
            f"  status           {program()} status --config {config.source}",
            f"  operations       http://{config.addresses.operations[0]}, user {OPERATOR}, "
            f"password {operator.password}",
            "",
            "Open the trading page:",
            f"  page             http://{config.addresses.web[0]}, user {GUEST}, "
            f"password {guest.password}",
        ):
            say(line)

    async def _orders_reach(self, count: int) -> None:
        await wait_for(
            lambda: self._sent()["D"] >= count, f"{count} orders were sent", LONGEST_TRADING_S
        )

    async def _kill_leader(self) -> int:
        """Kill the leader under load and start it again, as `exchange cluster drill` does."""
        config = self.exchange.config
        observer = ClusterObserver(config)
        async with observer.running():
            await wait_for(observer.is_whole, "all nodes are level", LONGEST_TRADING_S)
            self.say(f"SIGKILL to the leader after {self._sent()['D']} orders")
            self.facts["reports_before_fault"] = self.reports
            faults = Faults(observer, self.traders, asyncio.Event())
            incident = await faults.cause("kill", LocalControl(config))
        if incident.problem or incident.new is None:
            raise LocalExchangeError(incident.sentence())
        self.say(incident.sentence())
        self.say(f"node {incident.old.node} is back and has caught up")
        self.facts |= {
            "killed": incident.old.node,
            "new_leader": incident.new.node,
            "gap_ms": incident.pause_ms,
        }
        return incident.old.node

    def finish(self) -> None:
        """Check the journals after the stop."""
        self.findings |= check_stopped(self.exchange, self.ledgers)
        self.facts["seconds"] = round(time.monotonic() - self._started_s, 1)
        self.facts["problems"] = {
            name: shortened(found) for name, found in self.findings.items() if found
        }
        self.facts["ok"] = not self.facts["problems"]


async def run_demo(folder: Path | None, seed: int, keep: bool) -> dict[str, Any]:
    """Run the demo in `folder` (None: a temporary one); returns its facts, `ok` among them.

    `keep` leaves the exchange running after the checks until SIGINT or SIGTERM. Whatever happens,
    every process is stopped before this returns.
    """
    task = asyncio.current_task()
    assert task is not None
    on_interrupt(task.cancel)
    with contextlib.ExitStack() as files:
        if folder is None:
            temporary = tempfile.TemporaryDirectory(prefix="exchange-demo-")
            folder = Path(files.enter_context(temporary))
        demo = Demo(folder, seed, has_page=keep)
        async with AsyncExitStack() as stack:
            await demo.run(stack)
            if keep:
                wrong = {name: found for name, found in demo.findings.items() if found}
                say(f"discrepancies so far: {wrong or 'none'}; journals are read at the end")
                await demo.go_on()
                interrupted = asyncio.Event()
                on_interrupt(interrupted.set)
                await interrupted.wait()
        demo.say("everything has stopped; reading the journals")
        demo.finish()
        return demo.facts


def on_interrupt(callback: Callable[[], object]) -> None:
    """Call back at SIGINT and SIGTERM."""
    for number in (signal.SIGINT, signal.SIGTERM):
        asyncio.get_running_loop().add_signal_handler(number, callback)


def print_summary(facts: dict[str, Any]) -> None:
    """Print the summary of a run on stdout."""
    sent = "{orders} / {cancels} / {replaces}".format_map(facts)
    answers = "{accepted} / {rejected} / {cancel_rejected}".format_map(facts)
    rows: list[list[Any]] = [
        ["sessions", f"{SESSIONS} FIX, {OUCH_USERS} OUCH"],
        ["orders / cancels / replaces", sent],
        ["accepted / rejected / cancel rejected", answers],
        ["trades", facts["trades"]],
        ["ITCH messages captured from multicast", facts["feed_messages"]],
        ["killed leader, new leader", f"node {facts['killed']}, node {facts['new_leader']}"],
        ["pause: the longest time without an answer", f"{facts['gap_ms']} ms"],
        *(
            [f"state of {node}", f"event_seq {mark[0]}, {mark[1][:16]}" if mark else "no answer"]
            for node, mark in facts["hashes"].items()
        ),
        *(
            [f"discrepancies in {name}", "\n".join(found)]
            for name, found in facts["problems"].items()
        ),
        ["lost, duplicated, unequal", "nothing" if facts["ok"] else "see above"],
        ["duration", f"{facts['seconds']} s"],
    ]
    print_table("demo: " + ("PASSED" if facts["ok"] else "FAILED"), ["what", "result"], rows)
