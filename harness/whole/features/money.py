"""Deposits, withdrawals, their references and reversals, and fees, under the eyes of the broker."""

from __future__ import annotations

from contextlib import suppress
from itertools import groupby
from random import Random
from types import SimpleNamespace
from typing import Any

from replicated_exchange.cluster.node.node import Node
from replicated_exchange.harness.whole.broker import Broker, BrokerAccount
from replicated_exchange.harness.whole.client import Client, Rows
from replicated_exchange.harness.whole.draw import Draw
from replicated_exchange.harness.whole.holdings import MONEY
from replicated_exchange.harness.whole.registry import clients, operation, settings, tally, view
from replicated_exchange.harness.whole.world import ACCOUNTS, Refused, World
from replicated_exchange.oms import events as e
from replicated_exchange.oms.accounts.limits import AccountType
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.wire import read


class Books(Client):
    """Gives the broker each log entry. The broker reads closing prices and the sum of the fees from
    the leader. Only commands and jumps in time change what it reads, and it reads after each."""

    def __init__(self, world: World) -> None:
        super().__init__(world, "the broker")
        members = {
            name: BrokerAccount(str(one["firm"]), AccountType[str(one["type"]).upper()], 0)
            for name, one in ACCOUNTS.items()
        }
        self._broker, self._taken = Broker(members), 0

    async def start(self) -> None:
        self.world.after_catch_up.append(self._take)

    def _take(self) -> None:
        leader, events = self.world.exchange.leader_now(), self.world.events
        assert leader is not None
        ledger = leader.state.ledger
        for symbol, security in ledger.securities.items():
            self._broker.note_listing(symbol, security.close)
        for time_ns, group in groupby(events[self._taken :], lambda each: each[1]):
            entry = list(group)
            closes = any(values[0] == EventKind.STATEMENT_ENDED for *_, values in entry)
            claims = at_the_close(leader, entry[-1][0]) if closes else ledger
            defined = (each[2] for *_, each in entry if each[0] == EventKind.ACCOUNTS_DEFINED)
            for name, firm, account_type, *_ in (row for rows in defined for row in rows):
                self._broker.admit(name, BrokerAccount(firm, account_type, 0))
            self._broker.take(entry[0][0], time_ns, [values for *_, values in entry], claims)
        self._taken = len(events)

    async def told(self) -> Rows:
        """The nodes have the cash that the broker has counted."""
        seen = [(await self.world.ask_nodes("account", name))["cash"] for name in ACCOUNTS]
        return seen, [self._broker.held[name][MONEY] for name in ACCOUNTS]


def at_the_close(leader: Node, last_seq: int) -> Any:
    """The leader's fees and prices as they were at this event. Trading goes on after midnight."""
    ledger, charged = leader.state.ledger, 0
    for batch in leader.events.read_from(last_seq):
        for seq, values in enumerate(batch.events, batch.first_event_seq):
            event = decode(values) if seq > last_seq else None
            if isinstance(event, e.OrderExecuted | e.OrderExecutedAway):
                charged += event.fee
            elif isinstance(event, e.ExecutionBusted):
                charged -= event.fee
    prices = {
        symbol: SimpleNamespace(mark=each.close, close=each.close)
        for symbol, each in ledger.securities.items()
    }
    fees = SimpleNamespace(balance=ledger.fees.balance - charged)
    return SimpleNamespace(fees=fees, securities=prices)


@settings
def fees(draw: Draw) -> dict[str, Any]:
    return {"fees": [{"tier": "standard", "rates": {"add": "-0.00205", "remove": "0.0030+0.001%"}}]}


@clients
def broker(world: World) -> list[Client]:
    return [Books(world)]


@operation
async def move_cash(world: World, chance: Random) -> None:
    """The retail accounts take out all that the exchange allows."""
    for account in ("ACC4", "ACC5"):
        await world.operate(f"accounts deposit {account} {chance.randint(1, 9)}000 --yes")
        if most := (await world.ask_nodes("account", account))["withdrawable"] // 10_000:
            with suppress(Refused):  # an order may need the cash by now
                await world.operate(f"accounts withdraw {account} {most} --yes")
        await world.operate(f"accounts deposit {account} 20000 --yes")
    await _repeat_and_reverse(world)


async def _repeat_and_reverse(world: World) -> None:
    """Send a new wire twice, and each earlier one again, whatever has failed since. The bank then
    recalls the new one."""
    world.counts["wires"] += 1
    last = world.counts["wires"]
    for number in (last, *range(1, last + 1)):
        await world.operate(f"accounts deposit ACC1 {number}.50 --reference wire-{number}")
    (booking,) = (each.number for each in _bookings(world) if each.note == f"wire-{last}")
    await world.operate_once(f"accounts reverse {booking}")


def _bookings(world: World) -> list[e.AccountBooked]:
    originals = (each for *_, each in world.events if each[0] == EventKind.ACCOUNT_BOOKED)
    return [read(e.AccountBooked, each) for each in originals]


@view
async def wires(world: World) -> Rows:
    """Each is booked once and reversed once."""
    bookings = _bookings(world)
    undone = [each for each in bookings if each.reason == e.BookingReason.REVERSAL]
    seen = [
        (wire.note, wire.amount, [each.amount for each in undone if each.reference == wire.number])
        for wire in bookings
        if wire.note.startswith("wire-")
    ]
    amounts = {number: number * 10_000 + 5_000 for number in range(1, world.counts["wires"] + 1)}
    return seen, [(f"wire-{number}", amount, [-amount]) for number, amount in amounts.items()]


@tally
def payouts(world: World) -> dict[str, int]:
    reasons = [each.reason for each in _bookings(world)]
    return {"withdrawals": reasons.count(e.BookingReason.WITHDRAWAL)}
