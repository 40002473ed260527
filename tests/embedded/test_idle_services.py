"""An idle exchange does little more than its heartbeats."""

import socket
from collections import Counter

import pytest

from replicated_exchange import Exchange
from replicated_exchange.cluster.client import ClusterClient
from replicated_exchange.cluster.client_port.port import ClientConnection
from replicated_exchange.cluster.consensus.member import Consensus
from replicated_exchange.cluster.machine.timings import Timings
from replicated_exchange.cluster.node.http import NodeHttp
from replicated_exchange.embedded.poller import Poller
from replicated_exchange.gateway.operations.server import OperationsSite
from replicated_exchange.gateway.process import GatewayProcess

SECONDS = 10
LABELS = {
    (Poller, "select"): lambda *_: "turn",
    (GatewayProcess, "tick"): lambda gateway: gateway.protocol,
    (OperationsSite, "_on_time"): lambda _: "operations",
    (NodeHttp, "tell_condition"): lambda _: "condition",
    (Timings, "_summarize"): lambda _: "summary",
    (Consensus, "_handle"): lambda _, peer, message: message["type"],
    (ClusterClient, "_ping"): lambda *_: "sent ping",
    (ClientConnection, "_query"): lambda _, query: f"decoded {query.request[0]}",
}


@pytest.fixture(scope="module")
def watched():
    """An exchange, and a function that counts its calls during the next SECONDS."""
    calls = Counter()

    def counted(original, label):
        def call(*arguments):
            calls[label(*arguments)] += 1
            return original(*arguments)

        return call

    def count(seconds=SECONDS, *, since_last=False):
        if not since_last:
            calls.clear()
        exchange.advance(seconds=seconds)
        found = calls.copy()
        calls.clear()
        return found

    with pytest.MonkeyPatch.context() as patch:
        for (owner, name), label in LABELS.items():
            patch.setattr(owner, name, counted(getattr(owner, name), label))
        with Exchange(start="2027-03-01T10:00") as exchange:
            exchange._services.loop.rest.idle_checks.append(lambda: False)  # processes never rest
            count()
            yield exchange, count


@pytest.fixture(scope="module")
def idle(watched):
    return watched[1]()


def test_timers_share_the_turns_of_the_loop(idle):
    assert 0 < idle["turn"] <= 75 * SECONDS


def test_pings_are_not_decoded(idle):
    assert idle["sent ping"] >= 20 * SECONDS
    assert idle["decoded ping"] == 0


def test_nodes_compute_no_status_that_is_unwanted_or_unchanged(idle):
    assert idle["decoded status"] > 0
    assert idle["condition"] == idle["summary"] == 0


def test_market_data_asks_rarely_until_the_log_moves(watched, idle):
    assert max(idle["decoded revision"], idle["decoded indices"]) <= 2
    exchange, count = watched
    for verb in ("halt", "resume"):
        count(seconds=4.3)
        exchange.run(f"market {verb} AAPL")
        assert count(seconds=0.05, since_last=True)["decoded revision"] >= 2


def test_nodes_with_room_send_no_reports_about_their_disks(idle):
    assert idle["disk"] == 0


def test_rare_heartbeats_take_the_direct_path_and_clocks_are_compared_each_second(idle):
    assert idle["append_entries"] == 0
    assert 0 < idle["clock_request"] <= 6 * (SECONDS + 1)


def test_a_gateway_ticks_at_the_full_rate_only_while_it_has_a_client(watched, idle):
    exchange, count = watched
    keys = {"FIX": "fix", "OUCH": "ouch", "FIX market data": "fix_market_data"}
    keys |= {"web": "web", "operations": "operations"}
    assert all(0 < idle[name] <= 2 * SECONDS + 1 for name in keys)
    links = [socket.create_connection(exchange.address(key)) for key in keys.values()]
    calls = count()
    for link in links:
        link.close()
    assert all(calls[name] > 5 * SECONDS for name in keys)  # some reach their time limit
    calls = count()
    assert all(calls[name] <= 2 * SECONDS + 2 for name in keys)


def test_a_gateway_without_a_leader_ticks_at_the_full_rate(watched, idle):
    exchange, count = watched
    killed = [exchange.kill_leader(), exchange.kill_leader()]
    calls = count()
    for name in killed:
        exchange.restart(name)
    assert min(calls["FIX"], calls["operations"]) >= 10 * SECONDS - 1
