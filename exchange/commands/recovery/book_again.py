"""The part of confirm-restore that compares what was undone with the nodes, and repeats it."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import aclosing, suppress
from itertools import chain, zip_longest
from typing import Any, Final

from replicated_exchange.cluster.errors import ClientRefused, Unreachable
from replicated_exchange.cluster.gaps import Gap, Gaps
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.reader import Position
from replicated_exchange.cluster.replication.replica import SUMMARY_NUMBERS_MAX
from replicated_exchange.exchange.backups.holdings import answering_nodes
from replicated_exchange.exchange.commands.nodes import act, ask_one, proposals_in
from replicated_exchange.exchange.commands.records.events import event_reader
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.lost_events.copies import (
    Loss,
    Places,
    abandoned,
    copies_of,
    merged,
)
from replicated_exchange.exchange.lost_events.credentials import (
    NO_PASSWORD,
    last_reports,
    replaced_credentials,
)
from replicated_exchange.exchange.lost_events.decisions import (
    carried_out,
    left_out_in,
    unless_left_out,
)
from replicated_exchange.exchange.lost_events.effects import (
    KINDS,
    items_in,
    matters,
    opened_account,
)
from replicated_exchange.exchange.lost_events.items import Found, Item, Subject
from replicated_exchange.exchange.lost_events.listing import Undone, by_hand, diverged_items
from replicated_exchange.exchange.lost_events.logins import with_locks
from replicated_exchange.exchange.lost_events.payments import with_repetitions
from replicated_exchange.exchange.lost_events.restrictions import (
    concerns_the_market,
    market_decisions,
    party_in,
    party_of,
)
from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.statuses import Party
from replicated_exchange.oms.commands import CommandKind, FullAddReferenceData, FullBookAgain
from replicated_exchange.oms.events import EventKind, StatusSet
from replicated_exchange.oms.operators.lost_payments import (
    FINISH_UPGRADE,
    NO_ORDERS,
    ROWS_MAX,
    Standing,
    no_account,
)
from replicated_exchange.oms.operators.outcomes import Outcome, result_of
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.state.users import User

_LOOKED_AT: Final = 200
"""A reader does not get every event, so the search for a time looks at several."""
_TOGETHER_NS: Final = 10**9
"""A halt that is given to all partitions reaches them within this time."""
_NO_NUMBER: Final = 2**62
"""No event or booking has it, so the nodes recognize a payment with it only by its reference."""
_UNKNOWN: Final = (
    "the nodes have deleted events since the loss, so it may have been repeated: check that, and "
    "repeat it by hand"
)


def _in_parts[T](rows: Sequence[T], size: int = ROWS_MAX) -> Iterator[tuple[T, ...]]:
    return (tuple(rows[first : first + size]) for first in range(0, len(rows), size))


class Rebooking:
    """What some `gaps` of one partition have undone. `undone` has the present standing of each
    item. A further partition gets that of `home`, if any. For a loss that is confirmed already,
    `is_doubted` says whether an event may have been made up for. Raises Unreachable, NoQuorum and
    ClientRefused."""

    def __init__(
        self,
        config: Config,
        gaps: Sequence[Gap],
        places: Places,
        cause: str,
        home: Rebooking | None,
        is_doubted: Callable[[int], bool] = lambda event_seq: False,
    ) -> None:
        self._config, self._home, self._is_doubted = config, home, is_doubted
        self._all_gaps, self._loss = system.run(self._locate(gaps))
        shared = system.run(self._widen()) if cause == "release" else ()
        present = [
            node
            for node, status in answering_nodes(config, self._loss.exchange_id).items()
            if status["event_seq"] >= gaps[-1].resumed
        ]
        self._copies = copies_of(config, self._loss, places._replace(present_nodes=present))
        self._lost = [
            each for each in merged(self._copies) if (each.event_seq, each.time_ns) not in shared
        ]
        self._abandoned = abandoned(self._copies)
        real = [each for each in self._lost if each.event_seq not in self._abandoned]
        self._left_out_before = left_out_in(real, self._is_lost)
        """By the confirmations of lost histories."""
        self._present: list[Found] = []
        self._read, self._has_all = gaps[0].resumed - 1, True
        self._answers: dict[int, str] = {}
        """The standing of each item whose command the nodes have refused."""
        self.undone: Undone = self._compared(_accounts_to_add(home.undone.items) if home else ())

    async def _locate(self, gaps: Sequence[Gap]) -> tuple[Gaps, Loss]:
        nodes, kept, known = event_reader(self._config, None), gaps[0].kept, (0, 0)
        all_gaps, (first, _) = await nodes.gaps(), await nodes.extent()
        after = max(first - 1, all_gaps.at_or_before(max(kept - _LOOKED_AT, 0)))
        with suppress(ClientRefused):  # they have just been deleted
            async for batch in nodes.batches(Position(number=after), Position(number=kept)):
                known = (batch.events[-1][0], batch.time_ns) if batch.events else known
        return all_gaps, Loss(nodes.cluster_id, gaps, known)

    async def _widen(self) -> set[tuple[int, int]]:
        """A released partition has started again with the first number, so earlier numbers can be
        lost too. Return those of its own events, with their times."""
        nodes, (gap, *later) = event_reader(self._config, None, kinds=KINDS), self._loss.gaps
        first, _ = await nodes.extent()
        before = min(max(first - 1, self._all_gaps.base), gap.kept)
        self._loss = Loss(self._loss.exchange_id, [gap._replace(kept=before), *later])
        batches = nodes.batches(Position(number=before), Position(number=gap.kept))
        return {(number, batch.time_ns) async for batch in batches for number, _ in batch.events}

    def _is_lost(self, event_seq: int) -> bool:
        return self._loss.has(event_seq) or self._all_gaps.around(event_seq) is not None

    async def _read_present(self) -> None:
        nodes = event_reader(self._config, None, kinds=KINDS)
        first, end = await nodes.extent()
        self._has_all &= first - 1 <= self._read
        after = Position(number=max(self._read, first - 1))
        async with aclosing(nodes.batches(after, end)) as batches:
            async for batch in batches:
                self._present += (Found(n, batch.time_ns, e) for n, e in batch.events if matters(e))
        self._read = max(self._read, end.number)

    def _compared(self, coming: Collection[str] | None = None) -> Undone:
        """With `coming`, the list is as it will be once the lost accounts are added."""
        if items := items_in(self._lost, self._is_lost, self._abandoned):
            system.run(self._read_present())
            events = sorted([*self._lost, *self._present], key=lambda each: each.event_seq)
            items = self._with_accounts(items_in(events, self._is_lost, self._abandoned))
            items = [each for each in items if not self._is_left_to_home(each)]
            added = () if coming is None else {*coming, *_accounts_to_add(items)}
            items = self._with_standings(items, {*map(no_account, added)})
        items = self._with_credentials(_with_reversals(items))
        return Undone(items, self._copies, self._loss, self._diverged())

    def _diverged(self) -> list[Item]:
        if not any(each.diverged for each in self._copies):
            return []
        system.run(self._read_present())
        items = diverged_items(self._copies, self._present)
        named = [each.payment for each in items if each.payment and each.payment.reference]
        booked: set[int] = set()  # a back office may have sent a payment to both histories
        for rows in _in_parts(named):
            asked = (row._replace(event_seq=_NO_NUMBER, number=_NO_NUMBER) for row in rows)
            answers = ask_one(self._config, catalog.LOST_PAYMENTS, *chain(*asked))
            pairs = zip(rows, answers, strict=True)
            booked |= {row.event_seq for row, answer in pairs if answer == Standing.DONE}
        items = [
            each.with_standing(Standing.DONE) if each.event_seq in booked else each
            for each in items
        ]
        return by_hand(with_repetitions(items, self._present))

    def _with_credentials(self, items: Sequence[Item]) -> list[Item]:
        if self._config.partition:
            return [*items]
        reports = last_reports(each for each in self._lost if each.event_seq not in self._abandoned)
        if not reports:
            return [*items]
        system.run(self._read_present())
        users = [User(*row) for names in _in_parts(sorted(reports)) for row in self._users(names)]
        decisions = carried_out(self._present, self._is_lost)
        replaced = [
            unless_left_out(each, self._left_out_before)
            for each in replaced_credentials(reports, users, decisions, items)
        ]
        locked = {each.name for each in users if each.password == NO_PASSWORD}
        return self._with_left_out([*with_locks(items, locked), *replaced])

    def _users(self, names: Sequence[str]) -> Sequence[Sequence[Any]]:
        try:
            return ask_one(self._config, catalog.CREDENTIAL_DIGESTS, *names)
        except Unreachable:  # an earlier release shows no hashes, so each password counts as old
            return ask_one(self._config, catalog.NAMED_USERS, *names)

    def _with_left_out(self, items: Sequence[Item]) -> list[Item]:
        """Add the nodes' answers for the logins and credentials."""
        answers = dict(self._answers)
        of_users = (Subject.ACCESS, Subject.CREDENTIALS)
        with suppress(Unreachable):  # release 0.4 leaves nothing out
            for numbers in _in_parts([one.event_seq for one in items if one.subject in of_users]):
                left_out = ask_one(self._config, catalog.LEFT_OUT, *numbers)
                answers |= dict.fromkeys(left_out, Standing.LEFT_OUT)
        return [
            each.with_standing(answers[each.event_seq])
            if each.subject in of_users
            and each.event_seq in answers
            and each.standing != Standing.DONE
            else each
            for each in items
        ]

    def _is_for_all(self, item: Item) -> bool:
        """Whether this is a further partition, and the item a restriction that holds in all."""
        party = party_of(item.command)
        is_common_status = party is not None and not party.symbol
        is_common = is_common_status or concerns_the_market(item.command)
        return bool(self._config.partition and is_common)

    def _is_left_to_home(self, item: Item) -> bool:
        """Home passes each status on, unless it was away from then until its own loss."""
        if not self._is_for_all(item):
            return False
        if self._home is None:
            return True
        if party := party_of(item.command):
            return self._home.has_status(party, item.time_ns)
        return self._home.has_market_decision(item.time_ns)

    def has_market_decision(self, since_ns: int) -> bool:
        """Whether the state of the whole market was set at that time or later."""
        system.run(self._read_present())
        times = market_decisions(chain(self._lost, self._present))
        return any(each >= since_ns - _TOGETHER_NS for each in times)

    def has_status(self, party: Party, since_ns: int) -> bool:
        """Whether the party's status was set at that time or later."""
        return any(
            party_in(wire.read(StatusSet, each.event)) == party
            and each.time_ns >= since_ns - _TOGETHER_NS
            for each in chain(self._lost, self._present)
            if each.event[0] == EventKind.STATUS_SET
        )

    def _with_accounts(self, items: list[Item]) -> list[Item]:
        """An account that is older than the loss has its first deposit, as one that a released
        partition has taken from exchange.toml."""

        def account(item: Item) -> str:
            lost = item.payment
            return lost.account if lost and lost.is_first_deposit else item.new_account

        known = {
            row[0]
            for names in _in_parts(sorted({*map(account, items)} - {""}))
            for row in ask_one(self._config, catalog.NAMED_ACCOUNTS, *names)
        }
        older = known - {*map(opened_account, self._present)} if self._has_all else set()
        return [
            each.with_standing(Standing.DONE) if each.new_account in known else each
            for each in items
            if account(each) not in older or not self._loss.has(each.event_seq)
        ]

    def _with_standings(self, items: list[Item], passing: Collection[str]) -> list[Item]:
        config, answers = self._config, dict(self._answers)
        try:
            for rows in _in_parts([each.payment for each in items if each.payment]):
                found = ask_one(config, catalog.LOST_PAYMENTS, *chain(*rows))
                answers |= zip((row.event_seq for row in rows), found, strict=True)
            for cancels in _in_parts([each.cancel for each in items if each.cancel]):
                found = ask_one(config, catalog.LOST_CANCELS, *chain(*cancels))
                answers |= zip((row.event_seq for row in cancels), found, strict=True)
            for numbers in _in_parts([each.event_seq for each in items if not each.payment]):
                left_out = ask_one(config, catalog.LEFT_OUT, *numbers)
                answers |= dict.fromkeys(left_out, Standing.LEFT_OUT)
        except Unreachable:
            if ask_one(config, catalog.STATUS)["newest_rules"] > 6:
                raise
            answers |= {
                each.event_seq: FINISH_UPGRADE for each in items if each.payment or each.cancel
            }

        doubted = {each.event_seq for each in items if self._is_doubted(each.event_seq)}

        def with_answer(item: Item) -> Item:
            answer = answers.get(item.event_seq, Standing.OPEN)
            if item.new_account and answer != Standing.LEFT_OUT:  # it is that of its first deposit
                answer = self._answers.get(item.event_seq, Standing.OPEN)
            if item.standing == Standing.LEFT_OUT and answer != Standing.DONE:
                return item
            if answer != Standing.OPEN and answer not in passing and item.standing != Standing.DONE:
                return item.with_standing(answer)
            is_named = item.payment and (item.payment.reference or item.payment.reverses)
            is_named = is_named and item.event_seq not in doubted
            is_known = self._has_all or is_named or item.new_account or not item.is_open
            return item if is_known else item.with_standing(_UNKNOWN)

        compared = map(with_answer, items)
        needed = (each for each in compared if each.standing != NO_ORDERS)
        return list(with_repetitions(needed, self._present, doubted))

    def plan(self, left_out: Collection[int]) -> Undone:
        """The list as it is without these events."""
        items = [
            each.with_standing(Standing.LEFT_OUT)
            if each.event_seq in left_out and each.standing != Standing.DONE
            else each
            for each in self.undone.items
        ]
        dropped = {each.event_seq for each in items if each.standing == Standing.LEFT_OUT}
        items = [
            each.with_standing(Standing.OPEN)
            if each.has_obstacle and each.stand_in in dropped
            else each
            for each in items
        ]
        return self.undone._replace(items=_with_reversals(items))

    def has_work(self, left_out: Collection[int]) -> bool:
        items = self.plan(left_out).items
        return items != self.undone.items or any(each.is_open for each in items)

    def add_accounts(self, left_out: Collection[int]) -> tuple[list[int], list[int]]:
        """The first step, because the payments of all partitions need the accounts. The result is
        as that of `carry_out`."""
        due = [each for each in self.plan(left_out).items if each.is_open and each.new_account]
        added, waiting = list[int](), list[int]()
        for items in _in_parts(due):
            events = act(self._config, _adding(items))
            numbers = [each.event_seq for each in items]
            if (result := result_of(events)).outcome == Outcome.REFUSED:
                self._answers |= dict.fromkeys(numbers, result.problem)
            elif proposals := proposals_in(events):
                waiting += proposals
            else:
                added += numbers
        return added, waiting

    def carry_out(self, left_out: Collection[int]) -> tuple[list[int], list[int]]:
        """Repeat what is open. Return those events, and the changes that wait for an approval."""
        self.undone = self._compared()  # the operator may have taken long to answer
        items, waiting = self.plan(left_out).items, list[int]()
        dropped = self._to_leave_out(items)
        due = sorted(each for each in items if each.is_open and not each.new_account)
        parts = zip_longest(
            _in_parts([each.payment for each in due if each.payment]),
            # The next restore reads them from the command's record, which keeps only short lists.
            _in_parts(dropped, SUMMARY_NUMBERS_MAX),
            _in_parts([each.cancel for each in due if each.cancel]),
            fillvalue=(),
        )
        for payments, numbers, cancels in parts:
            command = FullBookAgain(CommandKind.BOOK_AGAIN, payments, numbers, cancels)
            waiting += proposals_in(act(self._config, command, only=self._config.partition))
        ended: set[int] = set()  # such an item leaves the list, or asks for a new password
        for item in (each for each in due if each.command):
            waiting += (proposals := self._give(item))
            is_given = not proposals and item.event_seq not in self._answers
            if is_given and item.subject == Subject.CREDENTIALS:
                ended.add(item.event_seq)
        self.undone = self._compared()
        others = (each for each in self.undone.items if not each.new_account)
        done = ended | {each.event_seq for each in others if each.standing == Standing.DONE}
        return [each.event_seq for each in due if each.event_seq in done], waiting

    def _to_leave_out(self, planned: Sequence[Item]) -> list[int]:
        """The nodes also learn the decisions of lost histories, whose copies may not last."""
        pairs = zip(planned, self.undone.items, strict=True)
        dropped = [(new, old) for new, old in pairs if new.standing == Standing.LEFT_OUT]
        numbers = [new.event_seq for new, old in dropped if new != old]
        earlier = [new.event_seq for new, _ in dropped if new.event_seq in self._left_out_before]
        with suppress(Unreachable):  # release 0.4 leaves nothing out
            for part in _in_parts(earlier):
                known = ask_one(self._config, catalog.LEFT_OUT, *part)
                numbers += (each for each in part if each not in known)
        return list(dict.fromkeys(numbers))

    def end_credentials(self) -> tuple[list[Item], list[int]]:
        """Repeat only the replacements and revocations of credentials. Return their items, and the
        changes that wait for an approval."""
        subjects = Subject.REVOCATION, Subject.CREDENTIALS
        due = sorted(one for one in self.undone.items if one.is_open and one.subject in subjects)
        return due, [number for item in due for number in self._give(item)]

    def _give(self, item: Item) -> list[int]:
        """Give its commands, and return the changes that wait."""
        config = self._config.of_partition(0) if self._is_for_all(item) else self._config
        waiting: list[int] = []
        for command in (item.command, *item.further):
            events = act(config, command)
            if (result := result_of(events)).outcome != Outcome.REFUSED:
                waiting += proposals_in(events)
            else:
                self._answers[item.event_seq] = result.problem
        return waiting


def _adding(items: Sequence[Item]) -> FullAddReferenceData:
    """One command that adds the accounts of all these items."""
    singles = [wire.read(FullAddReferenceData, each.command) for each in items]
    return FullAddReferenceData(
        CommandKind.ADD_REFERENCE_DATA,
        instruments=(),
        accounts=tuple(row for each in singles for row in each.accounts),
        sessions=(),
        funds=tuple(row for each in singles for row in each.funds),
    )


def _accounts_to_add(items: Sequence[Item]) -> list[str]:
    return [each.new_account for each in items if each.new_account and each.is_open]


def _with_reversals(items: Sequence[Item]) -> list[Item]:
    """The reversal of a lost payment is booked or left out with it."""
    undecided = {
        each.payment.number: each.standing
        for each in items
        if each.payment and each.standing in (Standing.OPEN, Standing.LEFT_OUT)
    }
    return [
        each.with_standing(undecided[each.payment.reverses])
        if each.payment
        and each.payment.reverses
        and each.payment.reverses in undecided
        and each.standing != Standing.LEFT_OUT
        else each
        for each in items
    ]
