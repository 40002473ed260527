"""The source of an order, in the state machine's events and behind proxies."""

from ipaddress import ip_network

import pytest

from replicated_exchange.gateway.http.proxy import client_address
from replicated_exchange.gateway.outage import expire_stale
from replicated_exchange.oms.commands import WHOLE_POSITION, CommandKind
from replicated_exchange.oms.events.schema import as_json
from replicated_exchange.oms.sources import Source, source_of
from replicated_exchange.oms.state_machine import ExchangeStateMachine

PROXIES = (ip_network("10.0.0.0/24"),)
ANN = Source("web-2", "203.0.113.7:40000", "ann")


@pytest.mark.parametrize(
    ("peer", "forwarded", "trusted", "address"),
    [
        ("203.0.113.7:1", ["198.51.100.1"], PROXIES, "203.0.113.7:1"),
        ("10.0.0.1:1", ["198.51.100.1"], (), "10.0.0.1:1"),
        ("10.0.0.1:1", [], PROXIES, "10.0.0.1:1"),
        ("10.0.0.1:1", ["203.0.113.7"], PROXIES, "203.0.113.7"),
        ("::ffff:10.0.0.1:1", ["203.0.113.7:99"], PROXIES, "203.0.113.7"),
        ("10.0.0.1:1", ["198.51.100.1, 203.0.113.7", "10.0.0.2"], PROXIES, "203.0.113.7"),
        ("10.0.0.1:1", ["[2001:db8::1]:99"], PROXIES, "2001:db8::1"),
        ("10.0.0.1:1", ["fe80::1%\x01text"], PROXIES, "fe80::1"),
        ("10.0.0.1:1", ["203.0.113.7, unknown, 10.0.0.2"], PROXIES, "10.0.0.2"),
    ],
)
def test_only_trusted_proxies_name_the_client(peer, forwarded, trusted, address):
    assert client_address(peer, forwarded, trusted) == address


def test_other_memos_have_no_source():
    assert source_of(ANN.memo()) == ANN
    assert [source_of(memo) for memo in (b"", b"F528=A", b"O0YA")] == [None] * 3


def test_a_closing_order_keeps_its_source_when_it_is_late():
    kind = int(CommandKind.CLOSE_POSITION)
    closing = kind, "S1", 0, "C", "AAPL", 0, 0, 0, WHOLE_POSITION, 0, ANN.memo()
    assert expire_stale(closing) == (*closing[:9], 1, ANN.memo())
    for command in closing, expire_stale(closing):
        (rejected,) = ExchangeStateMachine().apply(command, 1)
        assert as_json(rejected)["source"] == ANN._asdict()
