"""The messages of a session are a function of the log: whoever reads it, when, in what pieces."""

from __future__ import annotations

import random
from typing import get_args

import pytest
from fix_twins import core_used
from hypothesis import example, given
from hypothesis import strategies as st
from ouch_log import USERS, feed, gateway_of, random_log
from ouch_random import OrdersAsTold
from ouch_users import stream_of
from support.fake_cluster import as_the_client_has_them
from support.seeds import seeds

from replicated_exchange import native
from replicated_exchange.gateway.ouch.outbound import (
    CANCEL_REASONS,
    REJECT_REASONS,
    Outbound,
    _numbers,
)
from replicated_exchange.gateway.ouch.stream import PIECE_BYTES, MessageStream
from replicated_exchange.oms.events import CancelReason, RejectReason
from replicated_exchange.protocols import ouch50, ouch50_codes
from replicated_exchange.protocols.ouch50_codes import NS_PER_DAY
from replicated_exchange.protocols.ouch50_messages import OutboundMessage
from replicated_exchange.protocols.soupbintcp import Direction, PacketReader, encode_sequenced_data


@pytest.mark.skipif(not native.IS_COMPILED, reason=native.WHY_NOT)
@pytest.mark.parametrize("seed", seeds(range(12)))
def test_the_compiled_core_makes_the_same_messages(tmp_path, seed):
    cluster = random_log(seed, 600)
    ours = gateway_of(tmp_path / "ours")
    with core_used(False):
        reference = gateway_of(tmp_path / "reference")
    feed(ours, cluster, prepare=as_the_client_has_them)
    feed(reference, cluster)
    for user in USERS:
        assert stream_of(ours, user) == stream_of(reference, user) != b""
        live = [each.sessions[user].outbound.live_orders for each in (ours, reference)]
        assert live[0] == live[1]
    ours.close()
    reference.close()


@pytest.mark.slow
@given(st.integers(0, 2**32))
@example(0)
def test_two_gateways_that_read_in_other_pieces_number_the_same_messages(tmp_path_factory, seed):
    cluster = random_log(seed)
    chance = random.Random(seed)
    one, other = (gateway_of(tmp_path_factory.mktemp("ouch")) for _ in range(2))
    feed(one, cluster)
    feed(other, cluster, cut=lambda size: chance.randint(1, size))
    for user in USERS:
        packets = stream_of(one, user)
        assert stream_of(other, user) == packets
        messages = [
            message for _, message in PacketReader(Direction.SERVER_TO_CLIENT).feed(packets)
        ]
        assert len(messages) == one.sessions[user].stream.count
        first = chance.randint(1, len(messages)) if messages else 1
        from_there = b"".join(map(encode_sequenced_data, messages[first - 1 :]))
        if messages:
            assert one.sessions[user].stream.read(first)[0] == from_there
        for message in messages:
            decoded = ouch50.decode_outbound(message)
            assert isinstance(decoded, get_args(OutboundMessage))
            assert len(ouch50.encode(decoded)) == len(message)
    one.close()
    other.close()


@pytest.mark.slow
@given(st.integers(0, 2**32))
@example(1)
def test_what_a_client_is_told_is_what_the_exchange_has(seed):
    cluster = random_log(seed)
    outbound = {user: Outbound() for user in USERS}
    told = {user: OrdersAsTold() for user in USERS}
    for _, event, time_ns in cluster.event_times():
        if event[1] in USERS:
            message = outbound[event[1]].message(event, time_ns % NS_PER_DAY)
            if message is not None:
                told[event[1]].told(ouch50.decode_outbound(message))
    for user in USERS:
        orders = cluster.machine.state.sessions[user].open_orders.values()
        numbered = [order for order in orders if not order.cl_ord_id.startswith("name")]
        live = {_numbers(order.cl_ord_id): order.leaves_qty for order in numbered}
        assert told[user].live == live
        assert outbound[user].live_orders.keys() == {order.cl_ord_id for order in numbered}, (
            "what is remembered is bounded by what is live"
        )


@pytest.mark.parametrize("seed", range(3))
def test_a_message_does_not_depend_on_hash_or_memory_of_another_process(seed, tmp_path):
    first, second = (random_log(seed) for _ in range(2))
    assert first.events == second.events
    gateways = [gateway_of(tmp_path / name) for name in ("a", "b")]
    for gateway, cluster in zip(gateways, (first, second), strict=True):
        feed(gateway, cluster)
    assert stream_of(gateways[0], "OUCH1") == stream_of(gateways[1], "OUCH1")
    assert len(stream_of(gateways[0], "OUCH1")) > 1_000


def test_every_reason_of_ours_has_a_code_of_theirs():
    assert set(CANCEL_REASONS) == set(CancelReason)
    assert set(REJECT_REASONS) == set(RejectReason)
    assert set(CANCEL_REASONS.values()) <= set(ouch50_codes.CancelReason)
    assert set(REJECT_REASONS.values()) <= set(ouch50_codes.RejectReason)


def test_a_stream_is_read_in_pieces_from_any_message_on(tmp_path):
    stream = MessageStream(tmp_path / "1.messages")
    messages = [bytes([number % 256]) * (1 + number % 100) for number in range(20_000)]
    packets = [encode_sequenced_data(message) for message in messages]
    for at in range(0, len(messages), 700):
        for message in messages[at : at + 700]:
            stream.add(message)
        assert stream.flush() == (b"".join(packets[at : at + 700]), len(packets[at : at + 700]))
    assert stream.count == len(messages)
    for first in (1, 2, 9_999, 19_999, 20_000):
        read, number = b"", first
        while number <= stream.count:
            piece, following = stream.read(number)
            assert following > number
            assert len(piece) <= PIECE_BYTES
            read, number = read + piece, following
        assert read == b"".join(packets[first - 1 :])
    stream.remove()
    assert list(tmp_path.iterdir()) == []
    stream.close()


def test_a_message_longer_than_a_piece_is_read_alone(tmp_path):
    stream = MessageStream(tmp_path / "1.messages")
    longest = 0xFFFE
    for _ in range(9):
        stream.add(b"a" * longest)
    stream.flush()
    piece, following = stream.read(1)
    assert (len(piece), following) == (PIECE_BYTES // (longest + 3) * (longest + 3), 4)
    stream.close()
