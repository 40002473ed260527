"""Several state machines as the partitions of one exchange, with relays that a test controls."""

from __future__ import annotations

import tomllib
from itertools import permutations
from pathlib import Path

import msgpack

from replicated_exchange.cluster.codec import RENUMBER
from replicated_exchange.cluster.gaps import Gap
from replicated_exchange.cluster.replication.confirmed_losses import confirming_reason
from replicated_exchange.cluster.replication.new_history import loss_in
from replicated_exchange.cluster.service import Operation
from replicated_exchange.exchange.config.file import resolved
from replicated_exchange.exchange.config.settings import first_commands
from replicated_exchange.exchange.folders.new_folder import partition_tables
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.native.events import PackedEvents
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.commands import as_tuples
from replicated_exchange.oms.events import OF_THE_RELAY
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.operators.confirmations import CONFIRMING
from replicated_exchange.oms.partitions.common_data import COMMON, common_names
from replicated_exchange.oms.partitions.messages import cursor_in, messages_page
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.oms.trading.credit import withdrawable
from replicated_exchange.oms.trading.restore_renumbering import count_from, renumber

START_NS = 1_803_913_200 * 10**9
"""Monday, 1 March 2027, at 10:00 in New York."""
UNIT = 10_000
BUY, SELL, SHORT = 1, 2, 5
SYMBOLS = {1: ("AAPL", "NVDA", "TSLA"), 2: ("AAPL", "NVDA"), 3: ("AAPL", "NVDA", "TSLA")}
"""With several partitions, each has the symbol at its number."""


def plain(value):
    """A value as it is after the wire."""
    return msgpack.unpackb(msgpack.packb(value), use_list=False)


def document_of(accounts, count, settings):
    """`accounts` are (type, cash) by name. Each has a firm and a session of its name, and MM is a
    house account of a further firm."""
    rows = {"MM": ("house", 0)} | accounts
    document = {
        "risk": {"enabled": True, "initial_bps": 5_000},
        "instruments": [
            {"symbol": each, "reference_price": "100.00", "price_band_bps": 100_000}
            for each in SYMBOLS[count]
        ],
        "accounts": [
            {"account": name, "firm": "".join(firm) or name, "type": kind, "cash": cash}
            for name, (kind, cash, *firm) in rows.items()
        ],
        "fix_sessions": [{"comp_id": name, "account": name} for name in rows],
        "ouch_users": [],
    }
    for table, values in settings.items():
        document[table] = document.get(table, {}) | values if isinstance(values, dict) else values
    return document | tomllib.loads(partition_tables(document, Path(), count))


class Partitioned:
    """With `count` 1 it is one undivided exchange. Messages move only in `relay` and `carry`."""

    def __init__(self, accounts, count=2, **settings):
        config = resolved(document_of(accounts, count, settings), Path("/nonexistent"))
        self.now_ns, self.orders, self.down = START_NS, 0, set()
        self.services = [ExchangeService() for _ in range(count)]
        self.logs = [[] for _ in range(count)]
        """The events of each partition, as named tuples."""
        self._config = config
        for number in range(count):
            self.found(number)
        self.relay()

    def found(self, number):
        """Start a partition with an empty log."""
        service = self.services[number] = ExchangeService()
        self.logs[number].clear()
        count_from(service.state, number * 10**15)
        commands = [*first_commands(self._config.of_partition(number))]
        self.apply(number, *service.first_commands(commands, self.now_ns))

    def state(self, number):
        return self.services[number].state

    def part(self, number, account):
        return self.state(number).ledger.accounts[account]

    def cash(self, account):
        """Of each part, in currency."""
        return [self.part(number, account).cash / UNIT for number in range(len(self.services))]

    def withdrawable(self, account):
        return withdrawable(self.state(0), self.part(0, account))

    def partition_of(self, symbol):
        return next(n for n, each in enumerate(self.services) if symbol in each.state.listings)

    # --- the log ---

    def apply(self, number, *commands, operator=""):
        """One log entry, and those that continue its work. Returns the events."""
        first, service = len(self.logs[number]), self.services[number]
        self._entry(number, commands, operator)
        while command := service.urgent_command(self.now_ns) or service.continuation():
            if command[0] == RENUMBER:
                self.record_loss(number, loss_in(command)[0])
            else:
                self._entry(number, [command], "")
        return self.logs[number][first:]

    def _entry(self, number, commands, operator):
        self.now_ns += 1_000
        service, log = self.services[number], self.logs[number]
        service.state.operator = operator
        if service.apply_packed is None:
            events = service.apply(plain(commands), self.now_ns, len(log) + 1)
        else:
            events = PackedEvents()
            service.apply_packed(msgpack.packb(commands), self.now_ns, len(log) + 1, events)
        log += map(decode, events)

    def operate(self, number, *command, operator="olga", relays=True):
        """The refusal of an operator's command, or ""."""
        first = len(self.logs[number])
        self.apply(number, command, operator=operator)
        if relays:
            self.relay()
        while relays and self.state(number).tasks.open:
            self.advance(0.5)
        return "".join(e.problem for e in self.logs[number][first:] if hasattr(e, "problem"))

    def order(self, account, symbol, side, quantity, price, *, relays=True, name=None):
        """Enter a day order. Returns the events of its session so far."""
        self.orders += 1
        number, name = self.partition_of(symbol), name or f"O{self.orders}"
        first = len(self.logs[number])
        order = account, self.orders, "", name, symbol, side, 2, 0, quantity, int(price * UNIT)
        self.apply(number, (int(Kind.ENTER_ORDER), *order))
        if relays:
            self.relay()
        return [each for each in self.logs[number][first:] if each.owner == account]

    def trade(self, account, symbol, side, quantity, price):
        """Trade with MM. Returns the names of the account's events."""
        self.order("MM", symbol, SELL if side == BUY else BUY, quantity, price)
        return names(self.order(account, symbol, side, quantity, price))

    def advance(self, seconds, *, relays=True):
        """Let time pass, with the commands that each leader then appends."""
        self.now_ns += int(seconds * 10**9)
        for number, service in enumerate(self.services):
            if number not in self.down:
                if (due_ns := service.timer_ns()) is not None and due_ns <= self.now_ns:
                    self.apply(number, service.timer_command(b"", False))
                self.apply(number, *service.due_commands(self.now_ns))
        if relays:
            self.relay()

    # --- relays ---

    def page(self, source, target):
        """The command that a relay would submit now."""
        position = cursor_in(self.state(target), OF_THE_RELAY, source)
        page = messages_page(self.state(source), OF_THE_RELAY, target, *position)
        return plain((int(Kind.TAKE_MESSAGES), OF_THE_RELAY, *page))

    def carry(self, source, target):
        return self.apply(target, self.page(source, target))

    def relay(self):
        """Carry messages between the partitions that are up, until nothing changes."""
        pairs = [*permutations(set(range(len(self.services))) - self.down, 2)]
        before = None
        while before != (before := [self.page(*pair) for pair in pairs]):
            for pair in pairs:
                self.carry(*pair)

    # --- restores ---

    def backup(self, number):
        state = self.state(number)
        return plain([*self.services[number].snapshot_parts()]), len(self.logs[number]), state.roles

    def reload(self, number, backup):
        """Continue from a snapshot, as a node does that starts again."""
        parts, length, roles = backup
        self.services[number] = ExchangeService(ExchangeStateMachine.restore(as_tuples(parts)))
        self.state(number).roles = roles
        del self.logs[number][length:]

    def restore(self, number, backup, loss=None):
        """Without a `loss` only the numbers jump, and nothing waits for a confirmation."""
        self.reload(number, backup)
        self.record_loss(number, loss)

    def record_loss(self, number, loss):
        self.now_ns += 10**6
        clock_ms, kept = self.now_ns // 10**6 - 1_735_689_600_000, len(self.logs[number])
        events = renumber(self.state(number), clock_ms, (kept, kept + 1), is_rescue=False)
        if loss is not None:
            events += self.services[number].hold((kept, kept + 1), loss, self.now_ns)
        self.logs[number] += map(decode, events)

    def confirm(self, number, gap=None):
        """Confirm a loss, by default the latest."""
        service, log = self.services[number], self.logs[number]
        gap = gap or service.status()["lost_history"]["unconfirmed"][-1]
        reason, command = confirming_reason(Gap(*gap), ""), plain(CONFIRMING)
        operation = Operation("olga", reason, "", command, command, False, 0)
        log += map(decode, service.operate(operation, self.now_ns, len(log) + 1).events)
        self.apply(number)
        self.relay()

    def check(self):
        for service in self.services:
            service._machine.check_invariants()
            assert ExchangeService.restore(plain([*service.snapshot_parts()])).state_hash() == (
                service.state_hash()
            )


def common_data(state):
    """A partition's copy, by topic and name."""
    return {
        (each.topic.name, name): each.read(state, 0, name)
        for each in COMMON
        for name in common_names(state, each.topic)
    }


def names(events):
    """Without the events that only enclose a wait."""
    found = (type(each).__name__ for each in events)
    return [name for name in found if not name.startswith("Session")]
