"""The operator commands that add, change and remove indices. See
docs/rules/indices.md."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Any, Final

from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import (
    AddIndex,
    ChangeIndex,
    CommandKind,
    RemoveIndex,
)
from replicated_exchange.oms.events import Event
from replicated_exchange.oms.events.indices import IndexCause, Weighting
from replicated_exchange.oms.handlers.accounts import RefusedError, find
from replicated_exchange.oms.operators.declaration import OperatorCommand
from replicated_exchange.oms.operators.settings import row_count
from replicated_exchange.oms.price import BASIS_POINTS, HIGHEST_PRICE, format_price
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.indices import (
    ALL_MEMBERS_MAX,
    HIGHEST_SHARES,
    INDICES_MAX,
    MEMBERS_MAX,
    Constituent,
    Index,
    Scale,
    divisor_for,
)
from replicated_exchange.oms.state.operator_tasks import Findings
from replicated_exchange.oms.state.partition_summaries import Source
from replicated_exchange.oms.trading.indices import index_set, level_of, set_members, value_of
from replicated_exchange.oms.trading.partition_index_prices import ANSWER_NS, ask_for_prices
from replicated_exchange.oms.wire import Record

LONGEST_TITLE: Final = 80
_NAME: Final = re.compile(r"[A-Z0-9][A-Z0-9._-]{0,7}")
_LOWEST_LEVEL: Final = 1_0000
_NAMED_IN_TEXT: Final = 5

Rows = Sequence[Sequence[Any]]


def _check_title(title: str) -> None:
    if len(title) > LONGEST_TITLE or not title.isprintable():
        raise RefusedError(f"a title has at most {LONGEST_TITLE} printable characters: shorten it")


def _check_level(state: ExchangeState, members: dict[str, Constituent], level: int) -> None:
    if not _LOWEST_LEVEL <= level <= HIGHEST_PRICE:
        raise RefusedError(f"a level is from 1.00 to {format_price(HIGHEST_PRICE)}, such as 1000")
    _check_precision(state, members, level)


def _check_precision(state: ExchangeState, members: dict[str, Constituent], level: int) -> None:
    value = value_of(state, members)
    if Scale(divisor_for(value, level)).level_at(value) != level:
        raise RefusedError(
            f"the members are worth too little for a divisor that gives {format_price(level)}: "
            "choose a lower --level, or add members"
        )


def _is_elsewhere(state: ExchangeState, symbol: str) -> bool:
    return symbol in state.partitions.elsewhere and symbol not in state.listings


def _survey(
    state: ExchangeState, command: AddIndex | ChangeIndex, findings: Findings, room: int
) -> tuple[Findings, int, bool]:
    """Wait for the prices of the named members that other partitions have. The findings of a
    complete survey are () or the refusal."""
    summaries = state.summaries
    members = command.members[:MEMBERS_MAX]
    symbols = [symbol for symbol, *_ in members if _is_elsewhere(state, symbol)]
    if not symbols:
        return (), 0, True
    asked = findings[0] if findings else ask_for_prices(state, symbols)
    numbers = sorted({state.partitions.elsewhere[each] for each in symbols})
    silent = [each for each in numbers if summaries.sources.get(each, Source()).answered < asked]
    waits = bool(silent) and state.last_time_ns < asked + ANSWER_NS
    summaries.awaited_ns = asked + ANSWER_NS if waits else 0
    if waits:
        return (asked,), len(symbols), False
    problems = (
        f"partition {each} has not stated the prices of its members in time: repeat the command "
        "when `exchange partitions check` finds all partitions"
        for each in silent[:1]
    )
    return tuple(problems), len(symbols), True


def _with_rows(
    state: ExchangeState, weighting: int, known: dict[str, Constituent], rows: Rows
) -> dict[str, Constituent]:
    """The members that the rows name. A value of 0 is taken from `known`."""
    if state.findings:
        raise RefusedError(state.findings[0])
    if len(rows) > MEMBERS_MAX:
        raise RefusedError(f"an index has at most {MEMBERS_MAX:,} members, not {len(rows):,}")
    members: dict[str, Constituent] = {}
    for symbol, shares, free_float_bps in rows:
        is_elsewhere = _is_elsewhere(state, symbol)
        if not is_elsewhere:
            find("instrument", symbol, state.listings)
        if symbol in members:
            raise RefusedError(f"{symbol} is named twice: name each member once")
        if symbol in state.ended or (is_elsewhere and symbol not in state.summaries.prices):
            raise RefusedError(f"{symbol} has ended, so it cannot be a member: leave it out")
        if weighting == Weighting.PRICE and (shares or free_float_bps):
            raise RefusedError(
                f"an index by price counts one share of each member: name {symbol} without numbers"
            )
        if weighting == Weighting.VALUE and not shares and symbol not in known:
            raise RefusedError(
                f"an index by value needs the shares of {symbol}: write {symbol}=5000000"
            )
        old = known.get(symbol, Constituent())
        member = Constituent(shares or old.shares, free_float_bps or old.free_float_bps)
        if not 0 < member.shares <= HIGHEST_SHARES:
            raise RefusedError(
                f"{symbol} has {shares:,} shares: allowed are 1 to {HIGHEST_SHARES:,}"
            )
        if not 0 < member.free_float_bps <= BASIS_POINTS:
            raise RefusedError(f"the free float of {symbol} must be from 0.01 % to 100 %")
        members[symbol] = member
    return members


def _check_size(state: ExchangeState, name: str, count: int) -> None:
    if not 0 < count <= MEMBERS_MAX:
        raise RefusedError(f"{name} would have {count:,} members: allowed are 1 to {MEMBERS_MAX:,}")
    total = count + sum(len(each.members) for each in state.indices if each.name != name)
    if total > ALL_MEMBERS_MAX:
        raise RefusedError(
            f"all indices together would have {total:,} members, and {ALL_MEMBERS_MAX:,} are "
            "allowed: remove an index first"
        )


def _check_new(state: ExchangeState, command: AddIndex) -> dict[str, Constituent]:
    """Return the members of a valid AddIndex."""
    name = command.name
    if not _NAME.fullmatch(name):
        raise RefusedError(
            f"{name[:40]!r} cannot name an index: use 1 to 8 capitals, digits, '.', '_' or '-', "
            "and start with a capital or a digit"
        )
    if name in state.indices.by_name:
        raise RefusedError(f"the index {name} exists: use `exchange market indices change {name}`")
    if name in state.listings or name in state.partitions.elsewhere:
        raise RefusedError(f"{name} is an instrument: give the index another name")
    if len(state.indices.by_name) >= INDICES_MAX:
        raise RefusedError(f"there are {INDICES_MAX} indices, which is the most: remove one first")
    if command.weighting not in tuple(Weighting):
        raise RefusedError(f"{command.weighting} is no weighting: use price or value")
    _check_title(command.title)
    members = _with_rows(state, command.weighting, {}, command.members)
    _check_size(state, name, len(members))
    _check_level(state, members, command.level)
    return members


def _add(state: ExchangeState, command: AddIndex) -> list[Event]:
    members = _check_new(state, command)
    index = Index(
        command.name,
        command.title,
        int(command.weighting),
        command.is_total_return,
        state.last_time_ns,
    )
    state.indices.by_name[index.name] = index
    set_members(state, index, members, command.level)
    return [index_set(state, index, IndexCause.ADDED)]


def _index(state: ExchangeState, command: ChangeIndex | RemoveIndex) -> Index:
    if (index := state.indices.by_name.get(command.name)) is None:
        raise RefusedError(
            f"there is no index {command.name[:40]!r}: `exchange market indices show` lists all"
        )
    return index


def _check_change(state: ExchangeState, command: ChangeIndex) -> dict[str, Constituent]:
    """Return the members after a valid ChangeIndex."""
    index = _index(state, command)
    _check_title(command.title or "")
    named = _with_rows(state, index.weighting, index.members, command.members)
    members = named if command.replaces_members else index.members | named
    if len(command.removed) > MEMBERS_MAX:
        raise RefusedError(f"an index has at most {MEMBERS_MAX:,} members to remove")
    for symbol in dict.fromkeys(command.removed):
        if symbol in named:
            raise RefusedError(f"{symbol} is both named and removed: choose one")
        if symbol not in index.members:
            raise RefusedError(f"{symbol[:40]!r} is no member of {index.name}: check its spelling")
        members.pop(symbol, None)
    _check_size(state, index.name, len(members))
    if command.level:
        _check_level(state, members, command.level)
    elif members != index.members:
        _check_precision(state, members, level_of(state, index))
    return members


def _change(state: ExchangeState, command: ChangeIndex) -> list[Event]:
    members = _check_change(state, command)
    index = _index(state, command)
    if command.title is not None:
        index.title = command.title
    if command.level or members != index.members:
        set_members(state, index, members, command.level)
    return [index_set(state, index, IndexCause.CHANGED)]


def _remove(state: ExchangeState, command: RemoveIndex) -> list[Event]:
    index = _index(state, command)
    del state.indices.by_name[index.name]
    return [index_set(state, index, IndexCause.REMOVED)]


def percent_text(bps: int) -> str:
    """Format a free float as the verbs take it.

    >>> percent_text(8_550), percent_text(10_000)
    ('85.5%', '100%')
    """
    return f"{bps // 100}.{bps % 100:02d}".rstrip("0").rstrip(".") + "%"


def _member_text(symbol: str, shares: int, free_float_bps: int) -> str:
    numbers = f"{shares or ''}{f'@{percent_text(free_float_bps)}' if free_float_bps else ''}"
    return f"{symbol}={numbers}" if numbers else symbol


def _words(rows: Rows | int, noun: str, option: str = "") -> list[str]:
    """A short table in full, and the length of a long one."""
    if isinstance(rows, int) or len(rows) > _NAMED_IN_TEXT:
        count = row_count(rows)
        return [f"({count:,} {noun})"] if count else []
    return [f"{option} {row}" if option else _member_text(*row) for row in rows]


def _add_text(command: AddIndex) -> str:
    words = ["indices add", command.name, *_words(command.members, "members")]
    words += ["--by", Weighting(command.weighting).name.lower()]
    words += ["--level", _level_text(command.level)]
    if command.is_total_return:
        words.append("--total-return")
    if command.title:
        words.append(f"--title {command.title!r}")
    return " ".join(words)


def _change_text(command: ChangeIndex) -> str:
    words = ["indices change", command.name, *_words(command.members, "members")]
    if command.replaces_members:
        words.append("--replace")
    words += _words(command.removed, "members are removed", "--remove")
    if command.level:
        words.append(f"--level {_level_text(command.level)}")
    if command.title is not None:
        words.append(f"--title {command.title!r}")
    return " ".join(words)


def _level_text(level: int) -> str:
    return "-" * (level < 0) + format_price(abs(level))


def _added_rows(state: ExchangeState, command: AddIndex) -> Iterator[str]:
    return (f"{_member_text(*row)} joins" for row in command.members)


def _changed_rows(state: ExchangeState, command: ChangeIndex) -> Iterator[str]:
    index = state.indices.by_name.get(command.name)
    old = {} if index is None else index.members
    for symbol, shares, free_float_bps in command.members:
        member = old.get(symbol)
        if member is None:
            yield f"{_member_text(symbol, shares, free_float_bps)} joins"
            continue
        new = Constituent(shares or member.shares, free_float_bps or member.free_float_bps)
        if new != member:
            yield f"{_member_text(symbol, *member)} -> {_member_text(symbol, *new)}"
    named = {symbol for symbol, *_ in command.members}
    left_out = [each for each in old if command.replaces_members and each not in named]
    yield from (f"{symbol} leaves" for symbol in dict.fromkeys((*command.removed, *left_out)))


def counts_shares_of(command: Record, symbol: str) -> bool:
    """Whether a command gives an index a number of shares of the symbol, which a split outdates."""
    if not isinstance(command, AddIndex | ChangeIndex):
        return False
    return any(named == symbol and shares for named, shares, _ in command.members)


def _ends_proposals(done: AddIndex | RemoveIndex, waiting: Record) -> bool:
    """A proposal for an index must not reach a later one of the same name."""
    return isinstance(waiting, AddIndex | ChangeIndex | RemoveIndex) and waiting.name == done.name


COMMANDS: Final = (
    OperatorCommand(
        kind=CommandKind.ADD_INDEX,
        handler=_add,
        text=_add_text,
        alone=False,
        audience=Audience.ALL_ROLES,
        check=_check_new,
        survey=_survey,
        rows=_added_rows,
        overtakes=_ends_proposals,
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.CHANGE_INDEX,
        handler=_change,
        text=_change_text,
        alone=False,
        audience=Audience.ALL_ROLES,
        check=_check_change,
        survey=_survey,
        rows=_changed_rows,
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.REMOVE_INDEX,
        handler=_remove,
        text=lambda command: f"indices remove {command.name}",
        alone=False,
        audience=Audience.ALL_ROLES,
        check=_index,
        overtakes=_ends_proposals,
        is_idempotent=True,
    ),
)
