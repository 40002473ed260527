"""A random log of two OUCH users, and a gateway that reads it in pieces."""

from __future__ import annotations

import random

from ouch_random import RandomMessages
from ouch_users import ouch_settings
from support.fake_cluster import START_NS, FakeCluster

from replicated_exchange.cluster.client import EventBatch
from replicated_exchange.gateway.ouch.order_entry import OuchOrderEntry
from replicated_exchange.gateway.ouch.translate import translate
from replicated_exchange.oms.commands import (
    CancelOrder,
    CloseSession,
    CommandKind,
    EnterOrder,
    OpenSession,
)
from replicated_exchange.protocols import ouch50

USERS = ("OUCH1", "OUCH2")


def random_log(seed, steps=300):
    """A cluster that has seen two users trade, and log in and out."""
    chance = random.Random(seed)
    now_ns = START_NS
    cluster = FakeCluster(USERS, clock_ns=lambda: now_ns)
    senders = {user: RandomMessages(chance) for user in USERS}
    for step in range(steps):
        now_ns += chance.choice((0, 1, 1_000, 10**9))
        user = chance.choice(USERS)
        joins_last = chance.random() < 0.5
        kind = chance.random()
        if kind < 0.02 or step == 0:
            opening = (int(CommandKind.OPEN_SESSION), user, "ouch-1", chance.random() < 0.5, False)
            cluster.apply(OpenSession(*opening), joins_last=joins_last)
        elif kind < 0.03:
            closing = CloseSession(int(CommandKind.CLOSE_SESSION), user, "ouch-1")
            cluster.apply(closing, joins_last=joins_last)
        elif kind < 0.04:
            cluster.set_trading_state(chance.choice((1, 2, 2)), chance.choice(("AAPL", "")))
        elif kind < 0.06:  # an order of the same session that OUCH knows nothing of
            named = (1, user, step, "", f"name {step}", "AAPL", chance.choice((1, 2)), 2, 0, 3)
            cluster.apply(EnterOrder(*named, 100_0000), joins_last=joins_last)
        elif kind < 0.08:  # and what another protocol cancels, where both are spoken
            orders = list(cluster.machine.state.sessions[user].open_orders.values())
            if orders:
                order = chance.choice(orders)
                canceled = (3, user, step, f"cancel {step}", order.cl_ord_id)
                cluster.apply(
                    CancelOrder(*canceled, order.symbol, order.side), joins_last=joins_last
                )
        else:
            message = ouch50.encode(senders[user].next())
            cluster.apply(translate(message, user, "FIRM", 0), joins_last=joins_last)
    cluster.machine.check_invariants()
    return cluster


def gateway_of(data_dir):
    return OuchOrderEntry(
        ouch_settings(data_dir),
        clock_ns=lambda: START_NS,
        call_soon=lambda callback: None,
    )


def feed(entry, cluster, cut=lambda size: size, first=1, prepare=list):
    """Give a gateway the events from number `first` on, those of a log entry in pieces of `cut`."""
    last = 0
    for log_entry in cluster.entries:
        seq, last = last + 1, log_entry.last_event_seq
        while seq <= last:
            size = cut(last - seq + 1)
            events = [
                (number, cluster.events[number - 1])
                for number in range(seq, seq + size)
                if cluster.events[number - 1][1] in USERS and number >= first
            ]
            seq += size
            entry.on_batch(EventBatch(log_entry.time_ns, seq - 1, 0, prepare(events)))
