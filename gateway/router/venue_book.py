"""The book of one instrument at a venue, from the entries of FIX refreshes (W and X). Pure.

An entry is identified by its ID, or else by its position, or else by its price. A venue that gives
only its best prices needs none of these. docs/reference/venues.md has the forms.
"""

from __future__ import annotations

from bisect import insort
from collections.abc import Iterable
from dataclasses import dataclass
from itertools import pairwise
from typing import Final, TypeAlias

from replicated_exchange.oms.state.routing import Levels
from replicated_exchange.protocols.fix import FixMessage, parse_fix_price, parse_quantity

Fields: TypeAlias = dict[int, str]

BID, OFFER, _EMPTY_BOOK = "0", "1", "J"  # MDEntryType(269)
NOT_TRADING: Final = frozenset(("1", "2", "4", "5", "14", "18", "19", "21", "22", "26"))
"""SecurityTradingStatus(326): opening delay, halt, no open, the price indication before an opening,
ITS pre-opening, not available, not traded here, pre-open, opening rotation and post-close."""
ENTRIES_KEPT: Final = 1_000
"""Of one side. The worst ones are forgotten."""

_NEW, _CHANGE, _DELETE, _DELETE_THRU, _DELETE_FROM, _OVERLAY = _ACTIONS = tuple("012345")
_NOT_FIRM: Final = frozenset("BILbghijktuvz35")
"""QuoteCondition(276): closed, non-firm, manual, halted, before the opening, or a statistic."""
_NOT_TRADEABLE: Final = ("0", "2", "3")  # MDQuoteType(1070): indicative, restricted, counter
_ALL_OR_NONE: Final = "G"  # ExecInst(18)


class NotUnderstood(Exception):
    """The book may be wrong from now on. The text says why."""


@dataclass(slots=True, eq=False)
class _Entry:
    price: int = 0
    shares: int = 0
    name: str = ""  # MDEntryID(278)
    source: tuple[str, str] = ("", "")  # MDMkt(275) and MDEntryOriginator(282)
    is_firm: bool = True
    has_failed: bool = False  # a child has not found these shares

    def update(self, fields: Fields) -> None:
        """Take the fields that an entry has. One with a price and a size states all conditions."""
        price = parse_fix_price(fields[270]) if 270 in fields else self.price
        size = fields.get(271, "").partition(".")[0]  # nobody can take a part of a share
        shares = parse_quantity(size or "0") if 271 in fields else self.shares
        if price is None or shares is None:
            raise NotUnderstood(f"{fields.get(271)} at {fields.get(270)} is no size and price")
        is_whole = 270 in fields and 271 in fields
        is_stated = is_whole or 276 in fields or 1070 in fields
        self.is_firm = (self.is_firm or is_stated) and _is_firm(fields)
        self.price, self.shares, self.has_failed = price, shares, False


def _is_firm(fields: Fields) -> bool:
    """Whether any IOC order can take the shares of an entry."""
    return (
        _NOT_FIRM.isdisjoint(fields.get(276, "").split())
        and fields.get(1070) not in _NOT_TRADEABLE
        and fields.get(326) not in NOT_TRADING
        and _ALL_OR_NONE not in fields.get(18, "").split()
        and (parse_quantity(fields.get(110, "")) or 0) <= 1
    )


def _source(fields: Fields) -> tuple[str, str]:
    return fields.get(275, ""), fields.get(282, "")


def entries_of(message: FixMessage) -> list[Fields]:
    """The group behind NoMDEntries(268). Each entry starts with the same tag as the first."""
    start = message.tags.index(268) + 1 if 268 in message.tags else len(message.tags)
    entries: list[Fields] = []
    for tag, value in message.fields[start:-1]:
        if tag == message.tags[start]:
            entries.append({})
        entries[-1].setdefault(tag, value)
    return entries if message.get(268) != "0" else []


def adds_levels(entries: list[Fields]) -> bool:
    """Whether an update has two new prices in a row on one side, which only a book by price has."""
    return any(
        one.get(279) == other.get(279) == _NEW
        and one.get(269) == other.get(269) in (BID, OFFER)
        and other.get(55) in (None, one.get(55))
        and _source(one) == _source(other)
        for one, other in pairwise(entries)
    )


class VenueBook:
    """`homes` has the symbol of each ID in all books of a venue. `depth` is the number of levels
    that the router has asked for; 0 for all."""

    def __init__(self, symbol: str, homes: dict[str, str], depth: int) -> None:
        self._symbol, self._homes, self._depth = symbol, homes, depth
        self._sides: dict[str, list[_Entry]] = {BID: [], OFFER: []}
        self._shifted: set[str] = set()  # sides whose last levels may have left the depth

    # --- questions --------------------------------------------------------------------------------

    def levels(self, side: str, *, with_failed: bool = False) -> Levels:
        """The firm shares at each price, the best price first."""
        shares: dict[int, int] = {}
        for each in self._sides[side]:
            if each.price and each.shares and each.is_firm and (with_failed or not each.has_failed):
                shares[each.price] = shares.get(each.price, 0) + each.shares
        return tuple(sorted(shares.items(), reverse=side == BID))

    def has_depth(self) -> bool:
        """Whether one source has several prices on a side."""
        return any(
            len({(each.source, each.price) for each in side}) > len({each.source for each in side})
            for side in self._sides.values()
        )

    def is_crossed(self) -> bool:
        bids, offers = self.levels(BID), self.levels(OFFER)
        return bool(bids and offers) and bids[0][0] > offers[0][0]

    def has_failed_entries(self) -> bool:
        return any(each.has_failed for side in self._sides.values() for each in side)

    def has_nameless_entries(self) -> bool:
        return any(not each.name for side in self._sides.values() for each in side)

    def knows(self, name: str) -> bool:
        return any(each.name == name for side in self._sides.values() for each in side)

    # --- changes ----------------------------------------------------------------------------------

    def clear(self) -> None:
        for side, entries in self._sides.items():
            self._remove(side, entries)

    def fail(self, side: str, price: int) -> None:
        """Leave out the entries at this price and at better ones, until the venue states them
        again. They keep their positions, which later entries count."""
        for each in self._sides[side]:
            each.has_failed |= _rank(side, each.price) <= _rank(side, price)

    def replace(self, entries: Iterable[Fields]) -> None:
        """Take a full refresh. Raises NotUnderstood."""
        self.clear()
        for fields in entries:
            if (side := fields.get(269, "")) in self._sides:
                self._insert(side, self._new_entry(fields))
        if self._depth:
            self._depth = max(self._depth, *(len(self._prices(side)) for side in self._sides))

    def apply(self, fields: Fields, *, is_by_price: bool) -> bool:
        """Take an entry of an incremental refresh. Return whether it has replaced a best price that
        would have stayed in a book by price. Raises NotUnderstood."""
        action, side = fields.get(279), fields.get(269)
        if side == _EMPTY_BOOK:
            self.clear()
        if side is not None and side not in self._sides:
            return False
        if action not in _ACTIONS:
            raise NotUnderstood(f"MDUpdateAction(279) is {action}")
        is_range = action in (_DELETE_THRU, _DELETE_FROM)
        if (278 in fields or 280 in fields) and not is_range and self._by_name(action, fields):
            return False
        if side is None:
            raise NotUnderstood("an entry has neither MDEntryType(269) nor a known MDEntryID(278)")
        if is_range:
            self._delete_range(side, action, fields)
        elif 1023 in fields or 290 in fields:
            self._by_position(side, action, fields)
        else:
            return self._by_price(side, action, fields, is_by_price)
        return False

    def trim(self) -> None:
        """End a message. A venue need not delete a level that a new one has pushed out."""
        for side in self._shifted if self._depth else ():
            kept = set(self._prices(side)[: self._depth])
            self._remove(side, [each for each in self._sides[side] if each.price not in kept])
        self._shifted.clear()

    def _by_name(self, action: str, fields: Fields) -> bool:
        """Return False if the entry must be found in another way. A full refresh has no IDs before
        FIX 5.0, so a venue may name an entry for the first time when it changes it."""
        name = fields.get(278) if action == _NEW else fields.get(280) or fields.get(278)
        sides = [fields[269]] if 269 in fields else self._sides
        named = ((side, each) for side in sides for each in self._sides[side] if each.name == name)
        side, entry = next(named, (fields.get(269, ""), None))
        if entry is not None:
            self._change(side, entry, action, fields)
        elif action == _NEW and name and side and 1023 not in fields and 290 not in fields:
            self._insert(side, self._whole_entry(fields))
        else:
            return False
        return True

    def _by_position(self, side: str, action: str, fields: Fields) -> None:
        entries, place = self._sides[side], self._place(side, fields)
        if action == _NEW or (action == _OVERLAY and place == len(entries)):
            if place > len(entries):
                raise NotUnderstood(f"a new entry has the position {place + 1} of {len(entries)}")
            new = self._whole_entry(fields)
            is_level = 290 not in fields and not new.name  # no other entry has its price
            last = _rank(side, new.price) + is_level
            passed = [each for each in entries[place:] if _rank(side, each.price) < last]
            self._remove(side, passed)
            self._insert(side, new, place)
            self._shifted.add(side)
            if self._depth:
                self._depth = max(self._depth, self._prices(side).index(new.price) + 1)
        elif place < len(entries):
            price = parse_fix_price(fields.get(270, ""))
            if action == _DELETE and price and price != entries[place].price:
                raise NotUnderstood(f"position {place + 1} does not have the price {fields[270]}")
            self._change(side, entries[place], action, fields, place)
        elif action != _DELETE or place < self._depth or not self._depth:
            raise NotUnderstood(f"no entry has the position {place + 1}")

    def _place(self, side: str, fields: Fields) -> int:
        """The index of an entry. With MDPriceLevel(1023), MDEntryPositionNo(290) counts within the
        level."""
        level, position = (parse_quantity(fields.get(tag, "1")) for tag in (1023, 290))
        if not level or not position:
            raise NotUnderstood("a position is not a number from 1 on")
        if 1023 not in fields or 290 not in fields:
            return level + position - 2
        better = set(self._prices(side)[: level - 1])
        return sum(each.price in better for each in self._sides[side]) + position - 1

    def _by_price(self, side: str, action: str, fields: Fields, is_by_price: bool) -> bool:
        price, is_named = parse_fix_price(fields.get(270, "")), 278 in fields or 280 in fields
        own = [each for each in self._sides[side] if each.source == _source(fields)]
        own = [each for each in own if not (is_named and each.name)]
        same = [each for each in own if each.price == price]
        is_only = len(own) == 1 and not (action == _DELETE and price)
        if len(same) == 1:
            self._change(side, same[0], action, fields)
        elif action == _NEW and (is_by_price or not own) and not same:
            self._insert(side, self._whole_entry(fields))
        elif is_only or (action == _OVERLAY and own):
            self._change(side, own[0], action, fields)
            return action == _NEW and 270 in fields
        elif own or is_named:
            raise NotUnderstood("an entry fits none of the known ones, or several")
        elif action != _DELETE:
            self._insert(side, self._whole_entry(fields))
        return False

    def _delete_range(self, side: str, action: str, fields: Fields) -> None:
        """Delete from the best entry through the named one, or from that one to the last. Without
        a position and a price, delete the whole side."""
        entries, is_thru = self._sides[side], action == _DELETE_THRU
        if 1023 in fields or 290 in fields:
            place = self._place(side, fields)
            entries = entries[: place + 1] if is_thru else entries[place:]
        elif price := parse_fix_price(fields.get(270, "")):
            sign = 1 if is_thru else -1
            entries = [each for each in entries if sign * _rank(side, each.price - price) <= 0]
        self._remove(side, entries)

    def _change(
        self, side: str, entry: _Entry, action: str, fields: Fields, place: int | None = None
    ) -> None:
        """An entry keeps its place unless its price changes and no `place` is given."""
        old_place, old_price = self._sides[side].index(entry), entry.price
        self._remove(side, [entry])
        if action != _DELETE:
            entry.update(fields)
            entry.name = fields.get(278, entry.name)
            if entry.shares or entry.name or place is not None:
                self._insert(side, entry, old_place if entry.price == old_price else place)

    def _new_entry(self, fields: Fields) -> _Entry:
        entry = _Entry(name=fields.get(278, ""), source=_source(fields))
        entry.update(fields)
        return entry

    def _whole_entry(self, fields: Fields) -> _Entry:
        if 270 not in fields or 271 not in fields:
            raise NotUnderstood("a new entry lacks MDEntryPx(270) or MDEntrySize(271)")
        return self._new_entry(fields)

    def _insert(self, side: str, entry: _Entry, place: int | None = None) -> None:
        entries = self._sides[side]
        if place is None:
            insort(entries, entry, key=lambda each: _rank(side, each.price))
        else:
            entries.insert(place, entry)
        if entry.name:
            self._homes[entry.name] = self._symbol
        self._remove(side, entries[ENTRIES_KEPT:])

    def _remove(self, side: str, entries: list[_Entry]) -> None:
        for each in list(entries):
            self._sides[side].remove(each)
            if self._homes.get(each.name) == self._symbol:
                del self._homes[each.name]

    def _prices(self, side: str) -> list[int]:
        return list(dict.fromkeys(each.price for each in self._sides[side]))


def _rank(side: str, price: int) -> int:
    """Lower for a better price."""
    return -price if side == BID else price
