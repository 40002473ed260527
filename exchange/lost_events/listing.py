"""The list of the lost events that have had an effect outside, as an operator reads it."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from datetime import tzinfo
from pathlib import Path
from typing import Final, NamedTuple, NotRequired, TypedDict

from replicated_exchange.cluster.gaps import SHARD_NUMBERS, Gap, base_of
from replicated_exchange.cluster.server.plain_text import plain
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.lost_events.copies import (
    Copy,
    Loss,
    Places,
    Span,
    abandoned,
    copies_of,
    diverged,
    merged,
    open_ends,
)
from replicated_exchange.exchange.lost_events.effects import items_in
from replicated_exchange.exchange.lost_events.items import Found, Item
from replicated_exchange.exchange.lost_events.payments import with_repetitions
from replicated_exchange.exchange.terminal.output import counted, first_lines, joined, time_text
from replicated_exchange.oms.price import format_exactly
from replicated_exchange.oms.state.lost_history import RECORD

_BY_HAND: Final = "another event may have its number: repeat it by hand"
_RECORD_IT: Final = f"another event may have its number: book it with {RECORD}"


class ItemFacts(TypedDict):
    """A row of the list in JSON. Only a payment or a fill has the last six keys."""

    event_seq: int
    time_ns: int
    subject: str
    text: str
    is_certain: bool
    standing: str
    problem: str
    account: NotRequired[str]
    target: NotRequired[str]
    symbol: NotRequired[str]
    quantity: NotRequired[int]
    reference: NotRequired[str]
    amount: NotRequired[str]


class CopyFacts(TypedDict):
    place: str
    events: list[tuple[int, int]]
    only_payments_and_fills: bool
    problem: str


class UndoneFacts(TypedDict):
    lost: list[ItemFacts]
    diverged: list[ItemFacts]
    copies: list[CopyFacts]
    unknown_after: list[int]


class Undone(NamedTuple):
    """The lost events of one partition that have had an effect outside, and their sources."""

    items: Sequence[Item]
    copies: Sequence[Copy]
    loss: Loss
    diverged: Sequence[Item] = ()
    """Those of a diverged log. No number identifies them, so only an operator can repeat them."""

    def lines(self, zone: tzinfo, *, is_whole: bool = False, in_detail: bool = False) -> list[str]:
        """The losses, and then the warnings. Only `in_detail` do they include the events that are
        done or left out, and the copies that were read without a problem."""
        shown = [each for each in self.items if in_detail or each.is_open or each.has_obstacle]
        listed = [f"  {_item_text(each, zone)}" for each in shown]
        head = f"LOST, with an effect outside: {counted(len(listed), 'event')}"
        lines = [head, *(listed if is_whole else first_lines(listed))] if listed else []
        if others := [each for each in self.diverged if in_detail or each.has_obstacle]:
            listed = [f"  {_item_text(each, zone)}" for each in others]
            count = counted(len(listed), "event")
            lines.append(f"LOST with a diverged log, with an effect outside: {count}")
            lines += listed if is_whole else first_lines(listed)
        read = [each for each in self.copies if each.spans or each.problem or each.is_diverged]
        ends = [*self.warnings(zone)]
        if hidden := len(self.items) + len(self.diverged) - len(shown) - len(others):
            lines.append(f"Done or left out: {counted(hidden, 'lost event')}, which --list shows.")
        if not (self.items or self.diverged) and (read or not ends):
            lines.append("The copies show no lost payment, fill at a venue or restriction.")
        sources = (_copy_text(each, zone) for each in read if in_detail or each.problem)
        return [*map(plain, lines), *ends, *map(plain, sources)]

    def warnings(self, zone: tzinfo) -> Iterator[str]:
        for end in self._open_ends():
            yield (
                f"NO COPY is known to have all that followed {_end_text(end, zone)}. Compare the "
                "time after it with the bank, the venues and the KYC provider BEFORE any payout, "
                f"and book each payment that was made with {RECORD}. Or give "
                "`exchange recovery confirm-restore` a copy with --copy."
            )

    def unread_logs(self) -> list[str]:
        """The folders of nodes that cannot be read, if they may have what all other copies lack."""
        ends = self._open_ends()
        unread = (each for each in self.copies if each.problem and each.beside)
        return [each.place for each in unread if any(each.may_follow(end) for end in ends)]

    def _open_ends(self) -> list[Span]:
        _, known_ns = self.loss.known
        return [
            each._replace(last_ns=each.last_ns or known_ns * (each.last == self.loss.gaps[0].kept))
            for each in open_ends(self.copies, self.loss)
        ]

    def facts(self) -> UndoneFacts:
        return {
            "lost": [*map(_item_facts, self.items)],
            "diverged": [*map(_item_facts, self.diverged)],
            "copies": [
                {
                    "place": each.place,
                    "events": [(span.first, span.last) for span in each.spans],
                    "only_payments_and_fills": each.is_store,
                    "problem": each.problem,
                }
                for each in self.copies
            ],
            "unknown_after": [each.last for each in self._open_ends()],
        }


def undone_after(
    config: Config, exchange_id: str, kept: int, kept_ns: int = 0, others: Sequence[Path] = ()
) -> Undone:
    """What one partition would lose with the events after `kept`, whose time is `kept_ns`. The
    nodes may run or not. `others` are further data folders of this partition."""
    gap = Gap(kept, base_of(kept) + SHARD_NUMBERS)
    loss = Loss(exchange_id, [gap], (kept, kept_ns))
    roots = [each.parent if config.partition else each for each in others]
    copies = copies_of(config, loss, Places(data_folders=roots))
    items = items_in(merged(copies), loss.has, abandoned(copies))
    discarded = by_hand(diverged_items(copies))
    return Undone([*with_repetitions(items, present=())], copies, loss, discarded)


def diverged_items(copies: Sequence[Copy], present: Sequence[Found] = ()) -> list[Item]:
    """The list for the diverged logs. The `present` events show what operators have decided."""
    events = diverged(copies)
    numbers = {each.event_seq for each in events}
    return items_in([*events, *present], numbers.__contains__) if events else []


def by_hand(items: Iterable[Item]) -> list[Item]:
    """Give each open item of a diverged log its remedy."""
    return [
        each.with_standing(_RECORD_IT if each.payment else _BY_HAND) if each.is_open else each
        for each in items
    ]


def _item_text(item: Item, zone: tzinfo) -> str:
    text = f"event {item.event_seq} of {time_text(item.time_ns, zone)}, {item.text}"
    text += "" if item.is_certain else " (its sender may have got no answer)"
    if item.has_obstacle:
        return f"{text} [NOT REPEATED: {item.standing}]"
    return text if item.is_open else f"{text} [{item.standing}]"


def _item_facts(item: Item) -> ItemFacts:
    facts: ItemFacts = {
        "event_seq": item.event_seq,
        "time_ns": item.time_ns,
        "subject": item.subject,
        "text": item.text,
        "is_certain": item.is_certain,
        "standing": "not repeated" if item.has_obstacle else item.standing,
        "problem": item.standing if item.has_obstacle else "",
    }
    if (payment := item.payment) is None:
        return facts
    return {
        **facts,
        "account": payment.account,
        "target": payment.target,
        "symbol": payment.symbol,
        "quantity": payment.quantity,
        "reference": payment.reference,
        "amount": format_exactly(payment.amount).replace(",", ""),
    }


def _end_text(span: Span, zone: tzinfo) -> str:
    return f"event {span.last}" + f" of {time_text(span.last_ns, zone)}" * bool(span.last_ns)


def _copy_text(copy: Copy, zone: tzinfo) -> str:
    if not (copy.spans or copy.is_diverged):
        return f"NOT READ: {copy.place}: {copy.problem}"
    reach = joined(f"event {each.first} to {_end_text(each, zone)}" for each in copy.spans)
    if copy.is_diverged:
        reach = "a diverged log"
    if copy.is_store:
        reach = f"payments and fills up to {_end_text(copy.spans[-1], zone)}"
    return f"Read {copy.place}: {reach}" + f". NOT ALL of it: {copy.problem}" * bool(copy.problem)
