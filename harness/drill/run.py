"""`exchange cluster drill`: trade on a running exchange, break it, and reconcile."""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from replicated_exchange.clients.fix_client import FixClientError
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.waits import wait_at_most
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.partitions import FOLDER_PREFIX
from replicated_exchange.exchange.config.process_table import FIX, POST_TRADE
from replicated_exchange.exchange.connections import pairs
from replicated_exchange.exchange.connections.http_client import CONNECT_ERRORS
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.status.elections import recent_elections
from replicated_exchange.exchange.terminal.output import counted, joined, listed
from replicated_exchange.harness.drill import checks
from replicated_exchange.harness.drill.control import Control
from replicated_exchange.harness.drill.faults import EFFECT_S, Faults, until
from replicated_exchange.harness.drill.members import (
    NAME_PREFIX,
    DrillTrader,
    Instrument,
    resting_orders,
)
from replicated_exchange.harness.drill.observer import ClusterObserver
from replicated_exchange.harness.drill.result import Check, Result
from replicated_exchange.harness.drill.store import read_store
from replicated_exchange.harness.drill.tape import Print, Tape, next_message_number
from replicated_exchange.harness.trading.reconcile import check_hashes, fills
from replicated_exchange.oms.events import TradingState
from replicated_exchange.oms.queries import catalog
from replicated_exchange.play.entries import Login, Obstacle
from replicated_exchange.play.market import Market
from replicated_exchange.play.members import Wishes, choose, connected_sessions
from replicated_exchange.posttrade.consumer import Unavailable

_CALM_S: Final = 1.5
"""Trading without a fault, before each fault and after the last one."""
_SETTLE_S: Final = 30.0
"""For the last answers, and for the last messages of the feed."""
_LEADER_S: Final = 5.0
"""How long a busy machine may hide the leader, at the start and at the end."""
_RECONNECT_S: Final = 35.0
"""QuickFIX connects again after 30 s by default."""
_DISCONNECTING: Final = ("gateway", "two-nodes")
"""A gateway with a spare also closes its connections in an outage."""
_POLL_S: Final = 0.2
_AWAY: Final = (admin.Unreachable, admin.NoQuorum)


class Setup(NamedTuple):
    """What a drill trades, and as whom. `config` is that of the instrument's partition."""

    config: Config
    instrument: Instrument
    maker: Login
    taker: Login


async def examine(config: Config, symbol: str, wishes: Wishes) -> Setup:
    """Check that a drill can trade, and change nothing. Raises Obstacle, Unreachable, NoQuorum."""
    market = Market(config, "", "")
    states = {each["symbol"]: each for each in (await market.ask(catalog.MARKET))["instruments"]}
    if symbol not in states:
        add = market.command(f"instruments add {symbol} --reference-price 10")
        raise Obstacle(
            f"the exchange does not list {symbol}: choose an instrument with --symbol, or "
            f"type {add}"
        )
    if states[symbol]["trading_state"] != TradingState.TRADING.name:
        raise Obstacle(
            f"{symbol} is not in continuous trading: choose another instrument with --symbol, or "
            f"type {market.command(f'market open {symbol}')}"
        )
    if wishes.maker == wishes.taker:
        raise Obstacle(f"--maker and --taker are both {wishes.maker}: name two sessions")
    if unknown := sorted({wishes.maker, wishes.taker} - config.by_name("fix_sessions").keys()):
        raise Obstacle(
            f"{unknown[0]} is no FIX session of this exchange: name two sessions that no member "
            "uses with --maker and --taker"
        )
    home = config.of_partition(0)
    reasons = await pairs.reasons_of(home, home.processes(POST_TRADE))
    if reasons and all(each.is_silent for each in reasons.values()):
        raise Obstacle(
            "the post-trade process does not answer, so the drill could not compare its store: "
            "start it first"
        )
    maker, taker = await choose(market, wishes, [symbol])
    for name in (maker.name, taker.name):
        orders = await resting_orders(config, name)
        if not all(each["name"].startswith(NAME_PREFIX) for each in orders):
            raise Obstacle(
                f"{name} has open orders that no drill has entered: cancel them, or name two "
                "sessions that no member uses with --maker and --taker"
            )
    listed = next(one for one in (await market.configuration()).instruments if one.symbol == symbol)
    price, tick = states[symbol]["last_price"] or listed.reference_price, listed.tick_size
    if not price:
        raise Obstacle(f"{symbol} has no price yet: choose another instrument with --symbol")
    instrument = Instrument(symbol, max(price - price % tick, tick), tick, listed.lot_size)
    return Setup(config, instrument, maker, taker)


class ClusterDrill:
    """One run. `tell` gets each line of its progress. Setting `stop` ends it early, after the
    repair of the current fault."""

    def __init__(self, setup: Setup, tell: Callable[[str], None]) -> None:
        self.stop = asyncio.Event()
        self._config, self._tell = setup.config, tell
        self._observer = ClusterObserver(setup.config)
        self._traders = [
            DrillTrader(login, setup.instrument, is_maker=login is setup.maker)
            for login in (setup.maker, setup.taker)
        ]
        self._ledgers = [each.ledger for each in self._traders]
        self._faults = Faults(self._observer, self._traders, self.stop)
        self._result = Result(setup.instrument.symbol, self._ledgers, self._observer.changes)

    async def cause(self, faults: Sequence[str], control: Control) -> Result:
        """Cause these faults in turn. Raises Obstacle, Unreachable and NoQuorum at its start."""
        result = self._result
        async with contextlib.AsyncExitStack() as stack:
            await stack.enter_async_context(self._observer.running())
            if not await until(self._observer.is_whole, _LEADER_S):
                silent = f" (no answer from node {joined(sorted(self._observer.away))})"
                raise Obstacle(
                    f"not all nodes are up and level{silent * bool(self._observer.away)}, so a "
                    "fault could stop the exchange: first restart the nodes that "
                    "`exchange status` shows as down"
                )
            tape, from_ns = await self._start(stack)
            await wait_at_most(self.stop, _CALM_S)
            for fault in faults:
                gateway = await self._serving_gateway()
                sessions = await connected_sessions(self._config, "fix")
                # The last wait before the fault, because an election may start during any other.
                if not await until(self._observer.is_whole, EFFECT_S) or self.stop.is_set():
                    break
                result.incidents.append(await self._faults.cause(fault, control, gateway))
                self._tell(result.incidents[-1].sentence())
                if fault in _DISCONNECTING:
                    await self._wait_for_logons(sessions)
                await wait_at_most(self.stop, _CALM_S)
            problems = [each.problem for each in result.incidents if each.problem]
            result.is_interrupted = self.stop.is_set()
            if (left := faults[len(result.incidents) :]) and not result.is_interrupted:
                problems.append(f"the cluster is not whole, so the drill left out {joined(left)}")
            done = sum(each.pause_ms is not None for each in result.incidents)
            result.checks.append(Check("faults", f"{done} of {len(faults)} happened", problems))
            await self._reconcile(tape, from_ns, needs_all_nodes=True)
        return result

    async def watch(self, seconds: float) -> Result:
        """Record the faults that the user causes. Raises as `cause` does."""
        result = self._result
        async with contextlib.AsyncExitStack() as stack:
            await stack.enter_async_context(self._observer.running())
            tape, from_ns = await self._start(stack)
            self._tell(
                f"Cause your faults now. The drill watches for {seconds:g} s or until Ctrl-C."
            )
            end_s = system.monotonic() + seconds
            while not self.stop.is_set() and (left_s := end_s - system.monotonic()) > 0:
                if incident := await self._faults.next_incident(left_s):
                    result.incidents.append(incident)
                    self._tell(incident.sentence())
            problems = [each.problem for each in result.incidents if each.problem]
            if not result.incidents:
                problems.append("no fault was seen, so this run proves nothing")
            result.checks.append(Check("faults", f"{len(result.incidents)} seen", problems))
            await self._reconcile(tape, from_ns, needs_all_nodes=False)
        return result

    async def _start(self, stack: contextlib.AsyncExitStack) -> tuple[Tape, int]:
        """Trade until `stack` ends. Returns the feed, and the exchange's time at the start."""
        result = self._result
        for trader in self._traders:
            stack.push_async_callback(trader.client.stop)
            await self._log_on(trader)
        await self._cancel_all()  # a drill that was killed has left its orders
        for ledger in self._ledgers:
            ledger.requests.clear()
            ledger.reports.clear()
        from_ns = (await Nodes(self._config).ask(catalog.MARKET))["time_ns"]
        try:
            tape = Tape(self._config, await next_message_number(self._config))
            stack.push_async_callback(tape.receiver.close)
            await tape.receiver.start()
        except CONNECT_ERRORS as error:
            raise Obstacle(
                f"the drill cannot read the feed ({error or 'no answer'}): start the market-data "
                "process, or run the drill on a machine that receives the feed"
            ) from error
        for trader in self._traders:
            stack.push_async_callback(trader.stop_trading)
            trader.start_trading()
        await until(lambda: all(fills([each]) for each in self._ledgers), EFFECT_S)
        if not all(fills([each]) for each in self._ledgers) or not self._observer.leader:
            await self._end_trading()
            texts = Counter(r.text for each in self._ledgers for r in each.reports if r.text)
            why = f' (the usual answer is "{max(texts, key=texts.__getitem__)}")' if texts else ""
            raise Obstacle(
                f"the drill's orders in {result.symbol} do not trade{why}: choose another "
                "--symbol, --maker or --taker"
            )
        leader, names = self._observer.leader, " and ".join(each.comp_id for each in self._traders)
        self._tell(
            f"{names} trade {result.symbol}. Node {leader.node} leads in term {leader.term}."
        )
        return tape, from_ns

    async def _log_on(self, trader: DrillTrader) -> None:
        try:
            await trader.client.start(EFFECT_S)
        except (FixClientError, TimeoutError) as error:
            raise Obstacle(
                f"the drill cannot log on ({error}): the log of the FIX gateway has the reason, "
                "and `exchange sessions` shows whether the gateway runs"
            ) from error

    async def _serving_gateway(self) -> str:
        """The FIX gateway of the maker, or its spare if that one serves."""
        config, name = self._config, self._traders[0].comp_id
        config = config.of_partition(config.tie_of(name) or 0)
        pair = pairs.pair_of(
            config, config.process(FIX, config.by_name("fix_sessions")[name].gateway)
        )
        reasons = await pairs.reasons_of(config, pair)
        serving = min(reasons, key=lambda name: reasons[name].reason)
        return f"{FOLDER_PREFIX}{config.partition}/{serving}" if config.partitions else serving

    async def _wait_for_logons(self, sessions: set[str]) -> None:
        """Let the engines of others return, so that the store gets the orders that they resend."""
        deadline_s = system.monotonic() + _RECONNECT_S
        while absent := sessions - await connected_sessions(self._config, "fix"):
            if await wait_at_most(self.stop, _POLL_S):
                return
            if system.monotonic() > deadline_s:
                names = listed(sorted(absent))
                self._tell(f"not logged on again within {_RECONNECT_S:g} s: {names}")
                return

    async def _cancel_all(self) -> None:
        """Raises Unreachable and NoQuorum."""
        await until(self._is_answered, _SETTLE_S)
        for trader in self._traders:
            if self._is_answered():
                trader.cancel_orders(await resting_orders(self._config, trader.comp_id))
                await until(self._is_answered, _SETTLE_S)

    def _is_answered(self) -> bool:
        return not any(each.unanswered for each in self._ledgers)

    async def _end_trading(self) -> None:
        """The gateway answers a Logout after all earlier requests, so no report is on its way."""
        for trader in self._traders:
            await trader.stop_trading()
        with contextlib.suppress(*_AWAY):
            await self._cancel_all()
        for trader in self._traders:
            await trader.client.stop(EFFECT_S)

    async def _reconcile(self, tape: Tape, from_ns: int, *, needs_all_nodes: bool) -> None:
        """Others may still trade. So the feed is read first, and the store up to a later event."""
        result = self._result
        result.ended_ns = system.monotonic_ns()
        if not await until(lambda: self._observer.leader is not None, _LEADER_S):
            for trader in self._traders:
                await trader.stop_trading()
            waiting = counted(sum(len(each.unanswered) for each in self._ledgers), "request")
            problem = f"no node leads, so the outcome of {waiting} is not known yet"
            result.checks.append(Check("answers", "", [f"{problem}, and nothing is compared"]))
            return
        await self._end_trading()
        requests = sum(len(each.requests) for each in self._ledgers)
        summary = f"{requests:,} requests, each answered once"
        if refused := sum(len(each.refused) for each in self._ledgers):
            summary += f"; {refused:,} more refused during outages"
        problems = checks.check_answers(self._ledgers)
        result.checks.append(Check("answers", summary, problems))
        feed = await self._check_feed(tape)
        prints = list(tape.prints)
        nodes, event_seq = await self._check_nodes(needs_all_nodes)
        store = Check("store", "not compared, because this exchange has none", [])
        if self._config.has_store:
            store = await self._check_store(from_ns, event_seq, prints)
        result.checks += [feed, store, nodes]
        with contextlib.suppress(*_AWAY):
            found = await recent_elections(self._config)
            first_term = max(each.term for each in result.roles[: len(self._config.node_ids)])
            result.elections = [each for each in found if each.term > first_term]

    async def _check_feed(self, tape: Tape) -> Check:
        last_match, receiver = max(fills(self._ledgers), default=0), tape.receiver
        deadline_s = system.monotonic() + _SETTLE_S
        while True:
            await tape.learn_end()
            await until(lambda: not receiver.missing, _CALM_S)
            has_all = bool(tape.prints) and tape.prints[-1].match_number >= last_match
            if (has_all and not receiver.missing) or system.monotonic() > deadline_s:
                break
            await asyncio.sleep(_POLL_S)
        reached = receiver.next_sequence_number
        summary = f"{reached - tape.start_at:,} messages without a gap"
        if receiver.counters.filled:
            summary += f", {receiver.counters.filled:,} of them by re-request"
        problems = checks.check_feed(self._ledgers, tape.prints, reached, receiver.missing)
        return Check("feed", summary, problems)

    async def _check_nodes(self, needs_all: bool) -> tuple[Check, int]:
        """Also returns the number of the event after which the states were compared."""
        try:
            hashes = await Nodes(self._config).call(admin.state_hash, timeout_s=EFFECT_S)
        except _AWAY as error:
            return Check("nodes", "", [f"their states cannot be compared: {error}"]), 0
        down = [] if needs_all else [n for n in sorted(self._observer.away) if not hashes.get(n)]
        compared = {node: mark for node, mark in hashes.items() if node not in down}
        event_seq, state = max(filter(None, hashes.values()), default=(0, ""))
        summary = f"{len(compared)} have the state hash {state[:10]}"
        if down:
            summary += f"; node {joined(down)} is down and was not compared"
        return Check("nodes", summary, check_hashes(compared)), event_seq

    async def _check_store(self, from_ns: int, event_seq: int, prints: Sequence[Print]) -> Check:
        prefixes = {each.comp_id: each.prefix for each in self._traders}
        try:
            stored = await asyncio.to_thread(read_store, self._config, from_ns, event_seq, prefixes)
        except (Unavailable, OSError, *_AWAY) as error:
            return Check("store", "", [f"the store cannot be compared: {error}"])
        self._result.totals = stored.totals
        problems = checks.check_store(self._ledgers, stored)
        problems += checks.check_store_against_feed(stored.trades, prints)
        summary = f"{counted(len(prints), 'trade')}, the same as on the feed and in the reports"
        return Check("store", summary, problems)
