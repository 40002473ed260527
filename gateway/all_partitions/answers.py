"""The answers of all partitions to a query of oms/queries/table.py, in the form that one has."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from functools import partial
from itertools import chain
from operator import itemgetter
from typing import Any, Final, TypeAlias

from replicated_exchange.gateway.all_partitions.nodes import Partitions, local_number
from replicated_exchange.oms.accounts.limits import Status
from replicated_exchange.oms.commands import HOME, CommandKind

Row: TypeAlias = dict[str, Any]
Rule: TypeAlias = Callable[[list[Any]], Any]
"""Makes one value of those of the partitions."""
_Asker: TypeAlias = Callable[..., Awaitable[Any]]


async def ask(partitions: Partitions, question: str, *values: int | str) -> Any:
    """Ask the partitions that have the subject; home has the common data. Afterwards
    `partitions.lacking` has those without which the answer was made. Raises Unreachable and
    NoQuorum if it cannot be made.

    Accounts come in the pages of home, and "open_orders" has only a first page. Any other list has
    all rows from its `first` on. A proposal has the key `partition`, and "proposal" takes its
    `unique_number`."""
    return await _ASKERS.get(question, _at_home)(partitions, question, *values)


# --- rules for values -----------------------------------------------------------------------------


def _joined(lists: Iterable[Iterable[Any]]) -> list[Any]:
    return list(chain.from_iterable(lists))


def _distinct(lists: Iterable[Iterable[Any]]) -> list[Any]:
    return list({repr(row): row for row in _joined(lists)}.values())


def _fields(rules: Mapping[str, Rule], rows: Iterable[Row | None]) -> Any:
    """One row of several, or None of none. A field without a rule is common."""
    known = [row for row in rows if row is not None]
    names = dict.fromkeys(_joined(known))
    values = ((name, [row[name] for row in known if name in row]) for name in names)
    return {name: rules.get(name, itemgetter(0))(each) for name, each in values} if known else None


def _row(**rules: Rule) -> Rule:
    return partial(_fields, rules)


def _by(key: str, rule: Rule, lists: Iterable[Iterable[Row]]) -> list[Row]:
    """One row for each value of `key`."""
    groups: dict[Any, list[Row]] = {}
    for row in _joined(lists):
        groups.setdefault(row[key], []).append(row)
    return list(map(rule, groups.values()))


def _sums(*names: str) -> dict[str, Rule]:
    return dict.fromkeys(names, sum)


def _credit(amounts: list[int]) -> int:
    """Below 0 it is unlimited."""
    return min(amounts) if min(amounts) < 0 else sum(amounts)


def _strictest(statuses: list[str]) -> str:
    return max(statuses, key=Status.__getitem__)


def _earliest(times_ns: list[int]) -> int:
    return min(filter(None, times_ns), default=0)


def _united(tables: list[Row]) -> Row:
    return dict(_joined(each.items() for each in tables))


# --- accounts -------------------------------------------------------------------------------------

_CASH: Final = ("cash", "equity", "settled_cash")
_OF_PARTS: Final = _row(
    **_sums(*_CASH, "moved", "day_result", "margin", "maintenance", "realized", "unrealized"),
    **_sums("gross_value", "net_value", "orders"),
    available=_credit,
    buying_power=_credit,
    withdrawable=lambda amounts: max(sum(amounts), 0),
    has_call=any,
    status=_strictest,
    positions=_united,
)


def _account(partitions: Partitions, parts: Sequence[Row | None]) -> Row | None:
    """Cash that has left one part counts until it reaches the other, whenever each was read. Of
    only some partitions, it is the cash that they hold."""
    row: Row | None = _OF_PARTS(list(parts))
    if row is not None and (moved := row.pop("moved", 0)) and len(parts) == len(partitions.nodes):
        row |= {name: row[name] - moved for name in _CASH if name in row}
    return row


async def _one_account(partitions: Partitions, question: str, name: str) -> Row | None:
    needs_all = question == "balances"  # the checks before an erasure rely on them
    parts = await partitions.of_each(
        lambda number: partitions.ask(number, question, name), needs_all=needs_all
    )
    return _account(partitions, list(parts.values()))


async def _accounts(partitions: Partitions, question: str, *values: int | str) -> Row:
    first, page = await _of_first_there(partitions, question, *values)
    names = [row["account"] for row in page["accounts"]]

    async def read(number: int) -> dict[str, Row]:
        asked = number != first
        rows = await partitions.ask(number, "account_rows", *names) if asked else page["accounts"]
        return {row["account"]: row for row in rows}

    found = (await partitions.of_each(read)).values()
    rows = [_account(partitions, [parts.get(name) for parts in found]) for name in names]
    return {**page, "accounts": rows}


async def _of_first_there(partitions: Partitions, question: str, *values: int | str) -> Any:
    """The number and the answer of home, or else of the first partition that answers."""
    for number in partitions.numbers:
        asking = partitions.of_those_there(lambda n: partitions.ask(n, question, *values), [number])
        for found in (await asking).items():
            return found
    raise partitions.away[partitions.numbers[0]]


_LIMITS: Final = _row(
    used=_row(**_sums("gross_value", "net_value", "orders")),
    limits_after_splits=_joined,
    quote_protection=_distinct,
    day_result=sum,
)


def _limits(answers: list[Row]) -> Row:
    """A gain in one partition offsets a loss in another."""
    facts: Row = _LIMITS(answers)
    if "day_result" in facts:
        facts["used"]["day_loss"] = max(-facts.pop("day_result"), 0)
    return facts


_CALL: Final = _row(**_sums("equity", "maintenance", "amount"), since_ns=min, deadline_ns=_earliest)
_FEES: Final = _row(**_sums("today", "total", "held"))
_SESSION: Final = _row(
    is_open=any,
    open_orders=sum,
    status=_strictest,
    gateway_id=lambda names: next(filter(None, names), ""),
)
_VENUE: Final = _row(
    **_sums("open_children", "refused_reports", "instruments"),
    is_usable=all,
    alive_ns=min,
    latency_us=max,
    quotes=_joined,
)


# --- who is asked ---------------------------------------------------------------------------------


async def _at_home(partitions: Partitions, question: str, *values: int | str) -> Any:
    return await partitions.ask(partitions.only or HOME, question, *values)


def _merged(rule: Rule, *, needs_all: bool = False) -> _Asker:
    async def asker(partitions: Partitions, question: str, *values: int | str) -> Any:
        found = await partitions.of_each(
            lambda number: partitions.ask(number, question, *values), needs_all=needs_all
        )
        return rule(list(found.values()))

    return asker


def _listed(rows: Rule = _joined, *, needs_all: bool = False, **rules: Rule) -> _Asker:
    """For a list in pages, whose last value is `first`."""

    async def asker(partitions: Partitions, question: str, *values: Any) -> Row:
        found = await partitions.of_each(
            lambda number: partitions.ask_all(number, question, *values[:-1]), needs_all=needs_all
        )
        facts: Row = _fields({question: rows, **rules}, found.values())
        return facts | {"total": len(facts[question]), question: facts[question][values[-1] :]}

    return asker


async def _proposals(partitions: Partitions, question: str) -> Row:
    found = await partitions.of_each(lambda number: partitions.ask(number, question))
    rows = [one | {"partition": n} for n, facts in found.items() for one in facts["waiting"]]
    approvals = next(iter(found.values()))["approvals"]
    return {"approvals": approvals, "waiting": sorted(rows, key=itemgetter("time_ns"))}


async def _proposal(partitions: Partitions, question: str, unique: int) -> Row | None:
    partition, number = local_number(unique)
    found = partition in partitions.nodes and await partitions.ask(partition, question, number)
    return found | {"partition": partition} if found else None


async def _action_effect(partitions: Partitions, question: str, *terms: Any) -> Any:
    symbol, _, into, *_ = terms
    number = await partitions.of_symbol(symbol)
    await partitions.place(filter(None, [into]))
    if symbol in partitions.placed and (other := partitions.placed.get(into, number)) != number:
        return {
            "problem": f"{symbol} belongs to partition {number}, and {into} to partition {other}. "
            "An action needs both instruments in one partition: add the new instrument with "
            f"`exchange instruments add --partition {number}`"
        }
    return await partitions.ask(number, question, *terms)


async def _payment(partitions: Partitions, question: str, *fields: Any) -> Any:
    """The rows of an import must be of one partition."""
    places = {CommandKind.ADJUST_POSITIONS: 2, CommandKind.TRANSFER_ASSETS: 4}
    symbol = fields[places[fields[0]]] if fields[0] in places else ""
    number = await partitions.of_symbol(symbol) if symbol else HOME
    return await partitions.ask(number, question, *fields)


async def _children(partitions: Partitions, question: str, session: str, after: int) -> Any:
    """The next page of the first partition that has one, because their numbers ascend."""
    found = await partitions.of_each(
        lambda number: partitions.ask(number, question, session, after)
    )
    return next(filter(None, found.values()), [])


async def _fills(partitions: Partitions, question: str, session: str, child: int, fill: int) -> Any:
    if not (child or fill):
        return await _merged(_joined)(partitions, question, session, 0, 0)
    return await partitions.ask(partitions.of_number(fill or child), question, session, child, fill)


async def _busts(partitions: Partitions, question: str, *match_numbers: int) -> Any:
    """The trades must be of one partition."""
    if not match_numbers:
        return await _at_home(partitions, question)
    return await partitions.ask(partitions.of_number(match_numbers[0]), question, *match_numbers)


_ASKERS: Final[dict[str, _Asker]] = {
    "accounts": _accounts,
    "found_accounts": _accounts,
    "account": _one_account,
    "balances": _one_account,
    "positions": _listed(lambda lists: sorted(_joined(lists), key=itemgetter("symbol"))),
    "deliveries": _listed(needs_all=True),
    "payment": _payment,
    "limits": _merged(_limits),
    "statuses": _merged(_distinct),
    "calls": _listed(partial(_by, "account", _CALL), issued=sum, liquidation_orders=sum),
    "fees": _merged(_row(fee_account=_FEES, account=_FEES)),
    "fee_accounts": _listed(partial(_by, "account", _FEES)),
    "open_orders": _merged(_row(orders=_joined, has_more=any, total=sum), needs_all=True),
    "session": _merged(_SESSION),
    "account_sessions": _merged(_row(sessions=partial(_by, "session", _SESSION))),
    "instruments": _listed(),
    "identifiers": _listed(_distinct),
    "dividends": _listed(),
    "action_effect": _action_effect,
    "market": _merged(_row(instruments=_joined, is_changing_date=any, is_over=all, time_ns=max)),
    "marks": _merged(_row(instruments=_joined, total=sum)),
    "fair_access": _merged(_joined),
    "routing": _merged(_row(venues=partial(_by, "venue", _VENUE), round_lot_qty=_united)),
    "children": _children,
    "venue_fills": _fills,
    "busts": _busts,
    "clearing": _merged(
        _row(
            **dict.fromkeys(("cycles", "penalty_rates", "announcements", "close_outs"), _distinct),
            due_dates=lambda dates: sorted(_distinct(dates)),
            unconfirmed_event_seq=lambda numbers: next(filter(None, numbers), 0),
            last_trade_date=max,
            is_whole=all,
        )
    ),
    "proposals": _proposals,
    "proposal": _proposal,
}
