"""Random trading days whose commands have fields at their edges. Each state must restore.

    PYTHONPATH=.:tests python tests/oms/edge_days.py FIRST_SEED LAST_SEED

plays one day for each seed, and prints the days that fail (exit code 1).

The commands and the types of their fields come from oms/submissions.py, and the edges from the
constants of the rules. A command enters the log only if the leader's validation accepts it.
"""

from __future__ import annotations

import importlib
import pkgutil
import sys
import traceback
from collections import Counter
from functools import cache, partial
from pathlib import Path
from random import Random

from msgspec import inspect
from random_commands import stored_commands
from random_lists import CountedLists, Lists
from random_routing import VENUES, of_a_router, with_routing
from sample_commands import SAMPLES
from support.twins import python_only

from replicated_exchange import native, oms
from replicated_exchange.cluster.client_port.submissions import reader_of
from replicated_exchange.cluster.codec import OPERATE, ClientFrame, CodecError, encode_batch, pack
from replicated_exchange.cluster.replication.replica import Replica
from replicated_exchange.cluster.snapshots.maker import snapshot_bytes
from replicated_exchange.cluster.snapshots.store import decode_snapshot, restore
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.marketdata.feed import ItchFeed
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.price import HIGHEST_PRICE
from replicated_exchange.oms.state.snapshots.invariants import check_invariants
from replicated_exchange.oms.terms import Instruction, Terms
from replicated_exchange.oms.version import RULES

MOST = 2**32 - 1
RULES_OF_DAYS = ((8, 8), (5, 5), (7, 8), (6, 7), (5, 6), (4, 5), (3, 4))
"""The rules before and after noon."""
DECLARED = {each.tag: each for each in inspect.multi_type_info(ExchangeService.commands)}
OF_OPERATORS = {each.__struct_config__.tag for each in ExchangeService.operator_commands}
OF_THE_NIGHT = (37, 47, 48, 54, 56, 95, 96, 100, 100, 101, 140, 144, 145)
"""Corporate actions, and what moves cash and shares."""
OF_RULES_3 = {command[0] for command in stored_commands()}
TEXTS = ("", " ", "\x00", "\x01", "\u00e9\u4e2d\U0001f600", "0", "1:1", "9" * 20, "A" * 8, "A" * 64)


@cache
def bounds() -> list[int]:
    """The bounds of machine words, and each large constant of the rules."""
    found = {2**bits for bits in (7, 8, 15, 16, 31, 32, 53, 62, 63, 64)} | {99991231}
    for module in pkgutil.walk_packages(oms.__path__, f"{oms.__name__}."):
        values = vars(importlib.import_module(module.name)).items()
        found |= {each for name, each in values if name.isupper() and type(each) is int}
    return sorted(each for each in found if 100 <= each <= 2**64)


class Edges:
    """Makes the commands of a day. `state` supplies names and prices that exist."""

    def __init__(self, seed: int, state) -> None:
        self.random, self.state = Random(seed), state
        self.source = (CountedLists if seed % 3 else Lists)(seed, 0, 0.5)
        self._favorites = self.random.sample(sorted(DECLARED), 12)
        self._large_share = self.random.choice((0, 0.05, 0.25))
        self._count = 0

    def start(self) -> list[tuple]:
        first, *others = self.source.start
        if self._large_share:  # an instrument and an account that allow the most
            instrument = "MOST", 4, 100, 1, self.random.choice((100, HIGHEST_PRICE)), 9_999, MOST
            accounts = [(*each[:2], MOST, 2**63 - 1) for each in first[2]]
            first = first[0], (*first[1], instrument), tuple(accounts), *first[3:]
        further = [(Kind.SET_ROUTING, True, 5_000, VENUES), *map(SAMPLES.get, (60, 90, 200, 230))]
        return [first, *(each for each in further if self.random.random() < 0.4), *others]

    def next(self) -> tuple:
        """Half of the commands keep the market alive. The others have one or more edges."""
        random, draw = self.random, self.random.random()
        self._count += 1
        if draw < 0.35:
            kind = random.choice(random.choice((self._favorites, list(DECLARED))))
            command = self._for_this_state(kind)
        elif draw < 0.4:
            command = self._trailing_stop()
        elif draw < 0.4 + self._large_share:
            return self._large_order()
        elif self.state.routing.venues and draw > 0.88:
            command = of_a_router(random, self.state)
        elif self.state.routing.venues:
            command = with_routing(random, self.source.next())
        else:
            command = self.source.next()
        return self._with_edges(command, (0, 1, 1, 2) if draw < 0.4 else (0, 0, 0, 1))

    def of_an_operator(self) -> tuple:
        kind = self.random.choice(self.random.choice((sorted(OF_OPERATORS), OF_THE_NIGHT)))
        return self._with_edges(self._for_this_state(kind), (0, 1, 1, 2))

    def _with_edges(self, command: tuple, counts: tuple[int, ...]) -> tuple:
        for _ in range(self.random.choice(counts) if command[0] in DECLARED else 0):
            command = command[0], *self._changed(DECLARED[command[0]], command[1:])
        return command

    def _trailing_stop(self) -> tuple:
        random = self.random
        by_percent = random.choice((0, int(Instruction.TRAIL_PERCENT)))
        terms = tuple(Terms(trail_amount=self._number(1_000), instructions=by_percent))
        symbol, session = random.choice(list(self.state.listings)), self._like("S1")
        order = symbol, random.choice((1, 2)), 3, 1, 10, 0
        return Kind.ENTER_ORDER, session, self._count, "", f"T{self._count}", *order, terms

    def _large_order(self) -> tuple:
        """The most shares at an edge of the band. Such orders trade with each other."""
        random = self.random
        listing = self.state.listings[random.choice(("MOST", "MOST", *self.state.listings))]
        prices = listing.band_low + listing.tick_size, listing.auction_reference, listing.band_high
        price = min(random.choice(prices), HIGHEST_PRICE) // listing.tick_size * listing.tick_size
        shares = listing.instrument.max_quantity // random.choice((1, 1, 3, 10**4))
        order = listing.symbol, random.choice((1, 1, 2, 5)), 2, random.choice((0, 1)), shares, price
        return Kind.ENTER_ORDER, self._like("S1"), self._count, "", f"M{self._count}", *order

    def _for_this_state(self, kind: int) -> tuple:
        """The sample of a kind, about accounts, instruments and orders that exist."""
        random, state, fields = self.random, self.state, DECLARED[kind].fields
        sample = SAMPLES.get(kind) or (kind, *(self._edge(each.type, None) for each in fields))
        values = dict(zip((each.name for each in fields), self._like(sample[1:]), strict=False))
        known = {"cl_ord_id": f"E{self._count}", "child_id": max(state.routing.children, default=1)}
        known["match_number"] = random.randint(0, state.match_numbers.last)
        known["date"] = state.trading_day.date or 19700101
        if kind == Kind.REVERSE_BOOKING:
            known["number"] = random.randint(1, 30)
        if kind == Kind.APPLY_CORPORATE_ACTION:
            action = random.randint(1, 6)
            into = self._like("AAPL") if action in (3, 4, 6) else ""
            known |= {"action": action, "into": into, "force": True}
            known |= {"new_shares": 2 * (action not in (2, 5)), "cash": 10**6 * (action > 1)}
        if kind == Kind.APPROVE_CHANGE:
            known["number"] = max(state.proposals.waiting, default=1)
        session = state.sessions.get(values.get("session", ""))
        if session is not None and session.open_orders:
            order = random.choice(list(session.open_orders.values()))
            known |= {"order_id": order.order_id, "orig_cl_ord_id": order.cl_ord_id}
            if "orig_cl_ord_id" in values:
                names = "symbol", "side", "order_type", "time_in_force", "price"
                known |= {name: getattr(order, name) for name in names}
        return kind, *(known.get(name, value) for name, value in values.items())

    def _like(self, value):
        if isinstance(value, tuple):
            return tuple(map(self._like, value))
        state = self.state
        for samples, names in (
            (("ACC1", "ACC2", "A1"), state.accounts),
            (("AAPL", "INTC"), state.listings),
            (("S1",), state.sessions),
        ):
            if value in samples:
                return self.random.choice(list(names))
        return value

    def _changed(self, declared, values: tuple) -> tuple:
        """A row with one of its fields at an edge; omitted fields before it get their defaults."""
        fields = declared.fields
        place = self.random.randrange(len(fields) or 1)
        values = (*values, *(each.default for each in fields[len(values) : place + 1]))
        edge = [self._edge(fields[place].type, values[place])] if fields else []
        return *values[:place], *edge, *values[place + 1 :]

    def _edge(self, declared, value):
        """A value of this type in place of `value`; None: there is none to start from."""
        random = self.random
        match declared:
            case inspect.IntType():
                return self._number(value or 0)
            case inspect.BoolType():
                return random.random() < 0.5
            case inspect.NoneType():
                return None
            case inspect.StrType(max_length=longest):
                name = self._like(random.choice(("ACC1", "AAPL", "S1")))
                return random.choice((name, random.choice((*TEXTS, "x" * longest))))
            case inspect.BytesType(max_length=longest):
                return random.choice((b"", b"\x00", bytes(32), b"\xff" * longest))
            case inspect.UnionType(types=types):
                return self._edge(
                    types[random.random() < 0.15], None if isinstance(value, str) else value
                )
            case inspect.VarTupleType():
                return self._rows(declared, value or ())
            case inspect.StructType(fields=fields) if value:
                return self._changed(declared, value)
            case inspect.StructType(fields=fields):
                return tuple(self._edge(each.type, None) for each in fields)
        assert isinstance(declared, inspect.TupleType), f"{declared} has no edges yet"
        types = declared.item_types
        if value is None:
            return tuple(self._edge(each, None) for each in types)
        place = random.randrange(len(types))
        return *value[:place], self._edge(types[place], value[place]), *value[place + 1 :]

    def _rows(self, declared, rows: tuple) -> tuple:
        random, item = self.random, declared.item_type
        if random.random() < 0.1:
            return random.choice(((), rows[:-1], rows * 2))
        if isinstance(item, inspect.IntType | inspect.UnionType):  # such as terms and limits
            absent = 0 if isinstance(item, inspect.IntType) else None
            rows += (absent,) * (random.randint(1, len(Terms._fields)) - len(rows))
        rows = rows or (None,)
        place = random.randrange(len(rows))
        return *rows[:place], self._edge(item, rows[place]), *rows[place + 1 :]

    def _number(self, value: int) -> int:
        random = self.random
        listing = random.choice(list(self.state.listings.values()))
        price, tick = listing.auction_reference, listing.tick_size
        edge = random.choice(
            (
                random.choice(bounds()) - random.choice((0, 0, 1)),
                random.choice(bounds()) // tick * tick,
                random.choice((2**32 - 1, 2**63 - 1, 2**64 - 1, -(2**63))),
                random.randint(-1, 8),
                random.choice((price, 2 * price, price - tick, listing.band_high, -price)),
                random.choice((value + 1, value - 1, -value, value * 10 ** random.randint(1, 12))),
                10 ** random.randint(1, 18),
            )
        )
        return min(max(edge, -(2**63)), 2**64 - 1)


def _made(make, *, is_compiled: bool) -> Replica:
    if is_compiled:
        return make()
    with python_only():
        return make()


class Day:
    """One log, applied by a replica without the compiled core and, if it is built, by one with it.
    The second one restarts on each snapshot, so it also shows what a snapshot forgets."""

    def __init__(self, seed: int) -> None:
        self._cores = (False, native.IS_COMPILED)[:: 1 if seed % 2 else -1]
        self._replicas = [
            _made(lambda: Replica(ExchangeService()), is_compiled=each) for each in self._cores
        ]
        self._feeds = ItchFeed(), ItchFeed()
        self._service = self._replicas[0].service
        self._edges = Edges(seed, self._service.state)
        self._rules, self._rules_after_noon = RULES_OF_DAYS[seed % len(RULES_OF_DAYS)]
        self._keeps_margins = RULES[self._rules].moved_limits_count_at_once
        self._now_ns = 0
        self.log: list[tuple] = []
        self.counts: Counter[str] = Counter()

    def play(self) -> None:
        """A day, the night with the work of operators, and the next morning."""
        edges = self._edges
        for command in edges.start():
            self._submit(command)
        self._trade(120, edges.next)
        self._finish_work()
        self._rules = self._rules_after_noon
        self._trade(120, edges.next)
        self._submit((Kind.END_DAY,))
        self._trade(60, edges.of_an_operator)
        self._submit((Kind.RESUME_TRADING, "", ""))
        self._trade(40, edges.next)

    def _trade(self, count: int, next_command) -> None:
        """Restore at a random point and at the end."""
        random = self._edges.random
        stop = random.randrange(count)
        for number in range(count):
            self._now_ns += self._edges.source.step_ns
            self._submit(next_command())
            if self._service.state.fair_access.waiting:
                self._append((Kind.RELEASE_ORDERS, random.randbytes(4), False))
            if number in (stop, count - 1):
                self._restore()
            if more := self._service.continuation():
                self._append(more)

    def _finish_work(self) -> None:
        for _ in range(20):
            if more := self._service.continuation():
                self._append(more)

    def _submit(self, command: tuple) -> None:
        kind = command[0]
        if self._rules < 5 and kind not in OF_RULES_3:
            return
        if self._rules == 3 and kind == Kind.REPLACE_NUMBERED_ORDER and len(command) > 12:
            command = *command[:12], command[12][: len(Terms._fields)]  # it had no side yet
        operator = self._edges.random.choice(("ann", "bob"))
        if kind in OF_OPERATORS:
            command = OPERATE, operator, "", command
        if kind in DECLARED:
            try:
                reader_of(ExchangeService)(pack([command]), is_tool=True)
            except CodecError:
                return
            self.counts[Kind(kind).name] += 1
        self._append((*command, operator) if kind in OF_OPERATORS else command)

    def _append(self, command: tuple) -> None:
        self.log.append(command)
        payload = encode_batch(self._now_ns, [ClientFrame("", 0, 0, pack([command]))], self._rules)
        batches = [each.apply(len(self.log), 1, payload) for each in self._replicas]
        one, other = (list(each.events) for each in batches)
        assert pack(one) == pack(other), f"{one} differ from {other}"
        one, other = (
            list(feed.messages(each)) for feed, each in zip(self._feeds, batches, strict=True)
        )
        assert one == other, f"the feed has {one} and {other}"

    def _restore(self) -> None:
        entry = b"", len(self.log), 1
        one, other = (b"".join(snapshot_bytes(each, entry, {})) for each in self._replicas)
        assert one == other, "the snapshots differ"
        if self._keeps_margins:
            check_invariants(self._service.state)
        for is_compiled in self._cores:
            snapshot = decode_snapshot(one, Path("snapshot"))
            restored = _made(partial(restore, ExchangeService, snapshot), is_compiled=is_compiled)
            assert restored.service.state_hash() == snapshot.header.state_hash, "another hash"
            self.counts["restores"] += 1
        self._replicas[1] = restored


def main() -> int:
    first, last = map(int, sys.argv[1:])
    failed, counts = 0, Counter()
    for seed in range(first, last + 1):
        day = Day(seed)
        try:
            day.play()
        except Exception:
            failed += 1
            print(f"seed {seed}, entry {len(day.log)}: {day.log[-1]!r:.500}")
            print(traceback.format_exc(limit=-3), flush=True)
        counts += day.counts
    restores = counts.pop("restores")
    print(
        f"{last - first + 1} days, {counts.total()} commands of {len(counts)} kinds, "
        f"{restores} restores: {failed} days failed"
    )
    return int(failed > 0)


if __name__ == "__main__":
    sys.exit(main())
