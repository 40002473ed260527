"""The answers of all partitions to a query of oms/queries/catalog.py, in the form that one has."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from operator import itemgetter
from typing import Any, Final, TypeAlias

from replicated_exchange.gateway.all_partitions.nodes import Partitions, local_number
from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import HOME, CommandKind, FullTransferAssets
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.queries.partition_sums import Row, account, sub_account
from replicated_exchange.oms.queries.query import Answer, Query, Values, Where

_AnyQuery: TypeAlias = Query[Any, *tuple[Any, ...]]
_Asker: TypeAlias = Callable[..., Awaitable[Any]]


async def ask(partitions: Partitions, query: Query[Answer, *Values], *values: *Values) -> Answer:
    """Ask the partitions that have the subject; home has the common data. Afterwards
    `partitions.lacking` has those without which the answer was made. Raises Unreachable and
    NoQuorum if it cannot be made.

    Accounts come in the pages of home, and "open_orders" has only a first page. Any other list has
    all rows from its `first` on. A proposal has the key `partition`, and "proposal" takes its
    `unique_number`."""
    answer: Answer = await _ASKERS[query.where](partitions, query, *values)
    return answer


async def _of_one(partitions: Partitions, query: _AnyQuery, *values: int | str) -> Any:
    return await partitions.ask(partitions.only or HOME, query, *values)


async def _parts(partitions: Partitions, query: _AnyQuery, *values: int | str) -> list[Any]:
    found = await partitions.of_each(
        lambda number: partitions.ask(number, query, *values), needs_all=query.needs_all
    )
    return list(found.values())


async def _merged(partitions: Partitions, query: _AnyQuery, *values: int | str) -> Any:
    return query.merge(await _parts(partitions, query, *values))


async def _listed(partitions: Partitions, query: _AnyQuery, *values: Any) -> Row:
    """For a list in pages, whose last value is `first`."""
    found = await partitions.of_each(
        lambda number: partitions.ask_all(number, query, *values[:-1]), needs_all=query.needs_all
    )
    facts: Row = query.merge(list(found.values()))
    return facts | {"total": len(facts[query.name]), query.name: facts[query.name][values[-1] :]}


def _account(partitions: Partitions, parts: Sequence[Row | None]) -> Row | None:
    if partitions.only is not None:
        return sub_account(parts[0])
    return account(parts, is_whole=len(parts) == len(partitions.nodes))


async def _one_account(partitions: Partitions, query: _AnyQuery, name: str) -> Row | None:
    return _account(partitions, await _parts(partitions, query, name))


async def _accounts(partitions: Partitions, query: _AnyQuery, *values: int | str) -> Row:
    first, page = await _of_first_there(partitions, query, *values)
    names = [row["account"] for row in page["accounts"]]

    async def read(number: int) -> dict[str, Any]:
        asked = number != first
        rows = (
            await partitions.ask(number, catalog.ACCOUNT_ROWS, *names)
            if asked
            else page["accounts"]
        )
        return {row["account"]: row for row in rows}

    found = (await partitions.of_each(read)).values()
    rows = [_account(partitions, [parts.get(name) for parts in found]) for name in names]
    return {**page, "accounts": rows}


async def _of_first_there(partitions: Partitions, query: _AnyQuery, *values: int | str) -> Any:
    """The number and the answer of home, or else of the first partition that answers."""
    for number in partitions.numbers:
        asking = partitions.of_those_there(lambda n: partitions.ask(n, query, *values), [number])
        for found in (await asking).items():
            return found
    raise partitions.away[partitions.numbers[0]]


async def _proposals(partitions: Partitions, query: _AnyQuery) -> Row:
    found = await partitions.of_each(lambda number: partitions.ask(number, query))
    rows = [one | {"partition": n} for n, facts in found.items() for one in facts["waiting"]]
    approvals = next(iter(found.values()))["approvals"]
    return {"approvals": approvals, "waiting": sorted(rows, key=itemgetter("time_ns"))}


async def _proposal(partitions: Partitions, query: _AnyQuery, unique: int) -> Row | None:
    partition, number = local_number(unique)
    found = partition in partitions.nodes and await partitions.ask(partition, query, number)
    return found | {"partition": partition} if found else None


async def _action_effect(partitions: Partitions, query: _AnyQuery, *terms: Any) -> Any:
    symbol, _, into, *_ = terms
    number = await partitions.of_symbol(symbol)
    await partitions.place(filter(None, [into]))
    if symbol in partitions.placed and (other := partitions.placed.get(into, number)) != number:
        return {
            "problem": f"{symbol} belongs to partition {number}, and {into} to partition {other}. "
            "An action needs both instruments in one partition: add the new instrument with "
            f"`exchange instruments add --partition {number}`"
        }
    return await partitions.ask(number, query, *terms)


async def _payment(partitions: Partitions, query: _AnyQuery, *fields: Any) -> Any:
    """The rows of an import must be of one partition."""
    symbol = ""
    if fields[0] == CommandKind.TRANSFER_ASSETS:
        symbol = wire.read(FullTransferAssets, fields).symbol
    elif fields[0] == CommandKind.ADJUST_POSITIONS:  # the cells of its rows follow in turn
        _, _account_name, symbol, *_ = fields
    number = await partitions.of_symbol(symbol) if symbol else HOME
    return await partitions.ask(number, query, *fields)


async def _fills(
    partitions: Partitions, query: _AnyQuery, session: str, child: int, fill: int
) -> Any:
    if not (child or fill):
        return await _merged(partitions, query, session, 0, 0)
    return await partitions.ask(partitions.of_number(fill or child), query, session, child, fill)


async def _busts(partitions: Partitions, query: _AnyQuery, *match_numbers: int) -> Any:
    """The trades must be of one partition."""
    if not match_numbers:
        return await _of_one(partitions, query)
    return await partitions.ask(partitions.of_number(match_numbers[0]), query, *match_numbers)


_ASKERS: Final[dict[Where, _Asker]] = {
    Where.HOME: _of_one,
    Where.CHOSEN: _of_one,
    Where.EACH: _merged,
    Where.EACH_PAGED: _listed,
    Where.ACCOUNT: _one_account,
    Where.ACCOUNTS: _accounts,
    Where.PROPOSALS: _proposals,
    Where.OF_PROPOSAL: _proposal,
    Where.OF_ACTION: _action_effect,
    Where.OF_PAYMENT: _payment,
    Where.OF_FILL: _fills,
    Where.OF_TRADES: _busts,
}
