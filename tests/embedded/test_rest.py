"""While nothing is in flight, virtual time goes straight to the next timer that is due."""

import asyncio
import gc
from collections import Counter
from contextlib import contextmanager
from datetime import timedelta
from itertools import pairwise

import pytest
from support.embedded import embedded_exchange, own_loop

from replicated_exchange import Exchange
from replicated_exchange.cluster.clocks.routine import AT_END_OF_REST, heartbeat_pause, poll_pause
from replicated_exchange.cluster.machine import system
from replicated_exchange.embedded.rest import Timer
from replicated_exchange.gateway.web.v1.stream import HEARTBEAT_S, Heartbeat

pytestmark = pytest.mark.slow


def never_rest(loop):
    loop.rest.idle_checks.append(lambda: False)


def rested_s(loop):
    return loop.clock.monotonic() - loop.clock.awake()


@contextmanager
def new_exchange(*, rests, start="2027-03-01T10:00", **options):
    with Exchange(start=start, seed=1, **options) as exchange:
        if not rests:
            never_rest(exchange._services.loop)
        yield exchange
        assert (rested_s(exchange._services.loop) > 1) is rests


def test_a_rest_delays_heartbeats_and_polls_but_nothing_that_is_due():
    times = {"heartbeat": [], "poll": [], "deadline": [], "due": []}

    async def repeat(name, pause):
        while True:
            await pause()
            times[name].append(round(system.monotonic() - start_s, 1))

    def until_deadline_s():
        return start_s + 20 - system.monotonic() if max(times["deadline"]) < 20 else 1_000

    pauses = {
        "heartbeat": lambda: heartbeat_pause(0.6),
        "poll": lambda: poll_pause(2),
        "deadline": lambda: poll_pause(2, until_deadline_s),
        "due": lambda: asyncio.sleep(7),
    }

    async def wait():
        host = loop.new_host("service")
        host.is_service = True
        loop.rest.idle_checks.append(lambda: True)
        for name, pause in pauses.items():
            host.start(repeat(name, pause))
        await asyncio.sleep(30)

    with own_loop() as loop:
        start_s = loop.time()
        loop.run(wait())
    assert times == {
        "heartbeat": [0.6, 1.2, 29.8],
        "poll": [2],
        "deadline": [2, 20, 29.2],
        "due": [7, 14, 21, 28],
    }


@pytest.mark.parametrize(
    ("is_disturbed", "awake_s", "expected"),
    [
        (False, 0.5, {"heartbeat": 1, "measuring": 1, "far deadline": 1}),
        (True, 1.0, {"heartbeat": 2, "measuring": 2, "far deadline": 2}),
    ],
)
def test_the_services_stay_awake_longer_after_a_disturbance(is_disturbed, awake_s, expected):
    runs = Counter()
    pauses = {
        "fast poll": lambda: poll_pause(0.07),
        "heartbeat": lambda: heartbeat_pause(0.49),
        "measuring": lambda: poll_pause(2, lambda: AT_END_OF_REST),
        "far deadline": lambda: poll_pause(2, lambda: 7_200),
    }

    async def repeat(name, pause):
        while True:
            await pause()
            runs[name] += 1

    async def wait():
        host = loop.new_host("service")
        host.is_service = True
        loop.rest.idle_checks.append(lambda: True)
        await asyncio.sleep(10)
        if is_disturbed:
            loop.lose_datagrams(None)
        for name, pause in pauses.items():
            host.start(repeat(name, pause))
        before_s = loop.clock.awake()
        await asyncio.sleep(60)
        return loop.clock.awake() - before_s

    with own_loop() as loop:
        assert loop.run(wait()) == pytest.approx(awake_s, abs=0.001)
    assert {name: runs[name] for name in expected} == expected


def test_a_minute_with_one_order_runs_few_callbacks(monkeypatch):
    minutes, ran, run = 4, [], asyncio.Handle._run
    monkeypatch.setattr(asyncio.Handle, "_run", lambda handle: (ran.append(None), run(handle)))
    with new_exchange(rests=True) as exchange:
        trader, clock = exchange.trader(), exchange._services.loop.clock
        exchange.advance(minutes=2)
        ran.clear()
        before_s = clock.awake()
        for _ in range(minutes):
            trader.buy("AAPL", 1, "90.00")
            exchange.advance(minutes=1)
        assert (clock.awake() - before_s) / minutes < 0.6
        assert len(ran) / minutes < 1_050


def test_an_idle_minute_runs_few_timers(monkeypatch):
    fired, run = [], Timer._run
    monkeypatch.setattr(Timer, "_run", lambda timer: (fired.append(None), run(timer)))
    counts = {}
    with Exchange(start="2027-03-01T10:00") as exchange:
        exchange.advance(seconds=10)
        for rests in (True, False):
            fired.clear()
            exchange.advance(minutes=1)
            counts[rests] = len(fired)
            never_rest(exchange._services.loop)
    assert 0 < counts[True] < counts[False] / 15


async def kill(exchange, name):
    await exchange.kill(name)


async def pause(exchange, name):
    exchange.pause(name)


async def cut(exchange, name):
    host = exchange.service(name).host
    exchange.loop.delay_delivery(lambda *ends: 1_000 if host in ends else 0)


async def failover_s(folder, fault, rests, waits):
    async with embedded_exchange(folder) as exchange:
        loop = exchange.loop
        if not rests:
            never_rest(loop)
        await asyncio.sleep(3)
        old = exchange.leader_now()
        term = old.core.raft.term
        for _ in range(waits):  # only the first follows a disturbance
            await asyncio.sleep(20)
        assert (rested_s(loop) > 15) is rests
        for node in exchange.nodes():
            status = node.status()
            assert (status["term"], len(node.core.raft.links.connected)) == (term, 2)
            assert status["availability"]["uncounted_s"] == 0
            assert status["availability"]["trading_s"] > 21
            assert sum(status["availability"]["outage_s"].values()) < 0.5
            assert node.core.raft.pauses.longest_s < 0.1
        start_s = loop.time()
        await fault(exchange, f"node-{old.node_id}")
        while exchange.leader_now() in (None, old):  # noqa: ASYNC110
            await asyncio.sleep(0.001)
        took_s = loop.time() - start_s
        loop.delay_delivery(None)
        return took_s


@pytest.mark.parametrize(("fault", "waits"), [(kill, 1), (pause, 1), (cut, 1), (pause, 2)])
def test_a_failover_after_a_rest_takes_the_usual_time(tmp_path, fault, waits):
    times_s = []
    for rests in (True, False):
        with own_loop() as loop:
            times_s.append(loop.run(failover_s(tmp_path / str(rests), fault, rests, waits)))
    # The silence counts from the last heartbeat, which may be up to one interval old.
    assert times_s[0] == pytest.approx(times_s[1], abs=0.005 if fault is kill else 0.1)


def test_a_stream_gets_its_heartbeats_on_time(monkeypatch):
    sent_ms = []

    def heartbeat(position, time_ms):
        sent_ms.append(time_ms)
        return Heartbeat(position, time_ms)

    monkeypatch.setattr("replicated_exchange.gateway.web.v1.stream.Heartbeat", heartbeat)
    with new_exchange(rests=True) as exchange:
        trader = exchange.trader()
        trader.buy("AAPL", 1, "90.00")
        exchange.advance(minutes=2)
        assert trader.is_connected
    pauses_s = [(b - a) / 1_000 for a, b in pairwise(sent_ms)]
    assert len(pauses_s) >= 22
    assert all(HEARTBEAT_S - 0.002 <= each <= HEARTBEAT_S + 0.11 for each in pauses_s)


def opening(*, rests):
    """An auction and an expiry fall into idle minutes."""
    settings = {"trading_day.enabled": True}
    with new_exchange(rests=rests, start="2027-03-01T09:29:30", settings=settings) as exchange:
        seller, buyer = exchange.trader("ACC1"), exchange.trader("ACC2")
        seller.sell("AAPL", 10, "100.00")
        buyer.buy("AAPL", 10, "100.00")
        expiry = (exchange.now + timedelta(seconds=50)).replace(microsecond=0)
        short = buyer.buy("MSFT", 1, "99.00", expire_time=expiry)
        exchange.advance(seconds=65)
        seller.sell("AAPL", 5, "100.10")
        buyer.buy("AAPL", 5, "100.10")
        exchange.advance(seconds=30)
        assert not short.is_open
        events = [(each["time_ns"], each["event"]) for each in exchange.events(200)]
        return events, buyer.candles("AAPL", "1m"), buyer.cash(), buyer.position("AAPL")


def test_a_run_has_the_same_results_with_and_without_rests():
    events, *others = rested = opening(rests=True)
    assert opening(rests=True) == rested
    waited_events, *waited_others = opening(rests=False)
    assert others == waited_others
    assert [event for _, event in events] == [event for _, event in waited_events]
    for (time_ns, _), (waited_ns, _) in zip(events, waited_events, strict=True):
        assert abs(time_ns - waited_ns) < 5_000_000


@pytest.mark.slow
def test_a_run_with_a_rest_does_not_depend_on_the_garbage_collector():
    """After a minute, the signers of the audit trail start on the descriptors of closed sockets."""

    def end_of_run(*, collects):
        with new_exchange(rests=True) as exchange:
            trader = exchange.trader("ACC1")
            trader.buy("AAPL", 1, "99.00")
            if collects:
                gc.collect()
            exchange.advance(seconds=70)
            node = exchange.kill_leader()
            trader.buy("AAPL", 1, "99.00")
            exchange.restart(node)
            return exchange.now

    gc.disable()
    try:
        assert end_of_run(collects=False) == end_of_run(collects=True)
    finally:
        gc.enable()


@pytest.mark.slow
def test_a_duration_that_is_no_number_is_refused_with_a_sentence():
    with Exchange(start="2027-03-01T10:00") as exchange:
        for seconds in (float("nan"), float("inf")):
            with pytest.raises(ValueError, match="not a finite number"):
                exchange.advance(seconds=seconds)
        exchange.advance(seconds=0.5)
