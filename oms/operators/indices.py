"""The operator commands that add, change and remove indices. See
docs/rules/corporate-actions.md."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Any, Final

from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import AddIndex, ChangeIndex, Command, CommandKind
from replicated_exchange.oms.events import Event
from replicated_exchange.oms.events.indices import IndexCause, Weighting
from replicated_exchange.oms.handlers.accounts import RefusedError, find
from replicated_exchange.oms.operators.declaration import OperatorCommand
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
    state: ExchangeState, command: Command, findings: Findings, room: int
) -> tuple[Findings, int, bool]:
    """Wait for the prices of the named members that other partitions have. The findings of a
    complete survey are () or the refusal."""
    summaries, rows = state.summaries, _rows_in(command)[:MEMBERS_MAX]
    symbols = [row[0] for row in rows if _is_elsewhere(state, row[0])]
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


def _rows_in(command: Command) -> Rows:
    is_new = command[0] == CommandKind.ADD_INDEX
    return AddIndex(*command).members if is_new else ChangeIndex(*command).members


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


def _check_new(state: ExchangeState, command: Command) -> dict[str, Constituent]:
    """Return the members of a valid AddIndex."""
    _, name, title, weighting, _, level, rows = command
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
    if weighting not in tuple(Weighting):
        raise RefusedError(f"{weighting} is no weighting: use price or value")
    _check_title(title)
    members = _with_rows(state, weighting, {}, rows)
    _check_size(state, name, len(members))
    _check_level(state, members, level)
    return members


def _add(state: ExchangeState, command: Command) -> list[Event]:
    members, new = _check_new(state, command), AddIndex(*command)
    index = Index(new.name, new.title, int(new.weighting), new.is_total_return, state.last_time_ns)
    state.indices.by_name[index.name] = index
    set_members(state, index, members, new.level)
    return [index_set(state, index, IndexCause.ADDED)]


def _index(state: ExchangeState, command: Command) -> Index:
    if (index := state.indices.by_name.get(command[1])) is None:
        raise RefusedError(
            f"there is no index {command[1][:40]!r}: `exchange market indices show` lists all"
        )
    return index


def _check_change(state: ExchangeState, command: Command) -> dict[str, Constituent]:
    """Return the members after a valid ChangeIndex."""
    index, change = _index(state, command), ChangeIndex(*command)
    _check_title(change.title or "")
    named = _with_rows(state, index.weighting, index.members, change.members)
    members = named if change.replaces_members else index.members | named
    if len(change.removed) > MEMBERS_MAX:
        raise RefusedError(f"an index has at most {MEMBERS_MAX:,} members to remove")
    for symbol in dict.fromkeys(change.removed):
        if symbol in named:
            raise RefusedError(f"{symbol} is both named and removed: choose one")
        if symbol not in index.members:
            raise RefusedError(f"{symbol[:40]!r} is no member of {index.name}: check its spelling")
        members.pop(symbol, None)
    _check_size(state, index.name, len(members))
    if change.level:
        _check_level(state, members, change.level)
    elif members != index.members:
        _check_precision(state, members, level_of(state, index))
    return members


def _change(state: ExchangeState, command: Command) -> list[Event]:
    members, change = _check_change(state, command), ChangeIndex(*command)
    index = _index(state, command)
    if change.title is not None:
        index.title = change.title
    if change.level or members != index.members:
        set_members(state, index, members, change.level)
    return [index_set(state, index, IndexCause.CHANGED)]


def _remove(state: ExchangeState, command: Command) -> list[Event]:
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
        count = rows if isinstance(rows, int) else len(rows)
        return [f"({count:,} {noun})"] if count else []
    return [f"{option} {row}" if option else _member_text(*row) for row in rows]


def _add_text(
    name: str, title: str, weighting: int, is_total_return: bool, level: int, rows: Rows | int
) -> str:
    words = ["indices add", name, *_words(rows, "members")]
    words += ["--by", Weighting(weighting).name.lower(), "--level", _level_text(level)]
    words += ["--total-return"] * is_total_return + [f"--title {title!r}"] * bool(title)
    return " ".join(words)


def _change_text(
    name: str, title: str | None, level: int, rows: Rows | int, removed: Rows | int, replaces: bool
) -> str:
    words = ["indices change", name, *_words(rows, "members"), *["--replace"] * replaces]
    words += _words(removed, "members are removed", "--remove")
    words += [f"--level {_level_text(level)}"] * bool(level)
    return " ".join(words + [f"--title {title!r}"] * (title is not None))


def _level_text(level: int) -> str:
    return "-" * (level < 0) + format_price(abs(level))


def _added_rows(state: ExchangeState, command: Command) -> Iterator[str]:
    return (f"{_member_text(*row)} joins" for row in AddIndex(*command).members)


def _changed_rows(state: ExchangeState, command: Command) -> Iterator[str]:
    change = ChangeIndex(*command)
    index = state.indices.by_name.get(change.name)
    old = {} if index is None else index.members
    for row in change.members:
        symbol, member = row[0], old.get(row[0])
        if member is None:
            yield f"{_member_text(*row)} joins"
        elif (
            new := Constituent(row[1] or member.shares, row[2] or member.free_float_bps)
        ) != member:
            yield f"{_member_text(symbol, *member)} -> {_member_text(symbol, *new)}"
    named = {row[0] for row in change.members}
    left_out = [each for each in old if change.replaces_members and each not in named]
    yield from (f"{symbol} leaves" for symbol in dict.fromkeys((*change.removed, *left_out)))


def counts_shares_of(command: Command, symbol: str) -> bool:
    """Whether a command gives an index a number of shares of the symbol, which a split outdates."""
    if command[0] not in (CommandKind.ADD_INDEX, CommandKind.CHANGE_INDEX):
        return False
    return any(row[0] == symbol and row[1] for row in _rows_in(command))


def _ends_proposals(done: Command, waiting: Command) -> bool:
    """A proposal for an index must not reach a later one of the same name."""
    return waiting[0] in _KINDS and waiting[1] == done[1]


_KINDS: Final = (CommandKind.ADD_INDEX, CommandKind.CHANGE_INDEX, CommandKind.REMOVE_INDEX)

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
        text=lambda name: f"indices remove {name}",
        alone=False,
        audience=Audience.ALL_ROLES,
        check=_index,
        overtakes=_ends_proposals,
        is_idempotent=True,
    ),
)
