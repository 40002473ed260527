"""The answers of all partitions' stores as one (docs/reference/partition-interfaces.md).

A merged answer has the form that one store gives. Lists are in the order of time, and are merged as
they are read. An `event_seq` in a head is that of home.
"""

from __future__ import annotations

import heapq
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from itertools import chain, groupby, islice
from operator import itemgetter
from typing import Any, Final

from replicated_exchange.posttrade.exports import quality
from replicated_exchange.posttrade.merged import risk, statements
from replicated_exchange.posttrade.merged.asking import Ask, moves_from_ns
from replicated_exchange.posttrade.reports import sums
from replicated_exchange.posttrade.reports.lists import average_price, millionths

Items = Iterator[Any]


def merged(partitions: Sequence[Ask], question: str, **values: Any) -> Items:
    """The items of an answer. `partitions` has each partition, by its number. Raises as they do."""
    yield from _MERGERS[question](partitions, **values)


def _answers(partitions: Sequence[Ask], question: str, values: Mapping[str, object]) -> list[Items]:
    return [ask(question, **values) for ask in partitions]


def _by_time(question: str, column: int, partitions: Sequence[Ask], **values: Any) -> Items:
    return heapq.merge(*_answers(partitions, question, values), key=itemgetter(column))


def _in_turn(question: str, partitions: Sequence[Ask], **values: Any) -> Items:
    return iter([item for ask in partitions for item in ask(question, **values)])


def _of_home(question: str, partitions: Sequence[Ask], **values: Any) -> Items:
    return partitions[0](question, **values)


def _grouped(answers: Iterable[Items], width: int) -> Iterator[tuple[tuple[Any, ...], list[Any]]]:
    """Each key with the rest of its rows. Every answer is sorted by its first `width` columns."""

    def key_of(row: Sequence[Any]) -> tuple[Any, ...]:
        return tuple(row[:width])

    for key, rows in groupby(heapq.merge(*answers, key=key_of), key=key_of):
        yield key, [row[width:] for row in rows]


def _column_sums(rows: Sequence[Sequence[Any]]) -> list[int]:
    return [sum(filter(None, column)) for column in zip(*rows, strict=True)]


# --- reports ---


def _volume(partitions: Sequence[Ask], **values: Any) -> Items:
    width = len(sums.group_columns(values["by"]))
    for key, rows in _grouped(_answers(partitions, "volume", values), width):
        count, shares, value, _, *rest = _column_sums(rows)
        price = average_price(value, shares) if rows[1:] else rows[0][3]
        yield *key, count, shares, value, price, *rest


def _fill_rate(partitions: Sequence[Ask], **values: Any) -> Items:
    width = len(sums.group_columns(values["by"]))
    for key, rows in _grouped(_answers(partitions, "fill_rate", values), width):
        counts = _column_sums(rows)[:-2]
        orders, rejected, whole, partly, _, _, shares, filled = counts
        yield (
            *key,
            *counts,
            millionths(filled, shares),
            millionths(whole + partly, orders - rejected),
        )


def _quality(partitions: Sequence[Ask], **values: Any) -> Items:
    for key, rows in _grouped(_answers(partitions, "quality_sums", values), len({*values["by"]})):
        total = Counter[str]()
        for (each,) in rows:
            total.update(each)
        yield *key, *quality.figures(total)


def _confirmations(partitions: Sequence[Ask], **values: Any) -> Items:
    answers = _answers(partitions, "confirmations", values)
    heads = [next(each) for each in answers]
    yield heads[0] | {
        "gaps": [gap for head in heads for gap in head["gaps"]],
        "removed_through": max(head["removed_through"] for head in heads),
    }
    yield from heapq.merge(*answers, key=itemgetter("time_ns"), reverse=True)


# --- the ledger ---


def _ledger_lists(
    partitions: Sequence[Ask], question: str, values: Mapping[str, object]
) -> tuple[dict[str, Any], list[Items]]:
    """The merged head, and the rows of each partition with their `partition`. Only one partition
    knows an instrument, so a name is wrong only if all refuse it."""
    heads, answers, refusals = [], list[Items](), []
    for number, ask in enumerate(partitions):
        try:
            heads.append(next(rows := ask(question, **values)))
        except ValueError as error:
            refusals.append(error)
        else:
            answers.append(map(partial(dict, partition=number), rows))
    if not heads:
        raise refusals[0]
    head = dict(heads[0])
    for name, join in (("total", sum), ("amount", sum), ("removed_through", max)):
        if head.get(name) is not None:
            head[name] = join(each[name] for each in heads)
    return head, answers


def _ledger_list(question: str, order: str, partitions: Sequence[Ask], **values: Any) -> Items:
    head, answers = _ledger_lists(partitions, question, values)
    yield head
    yield from islice(heapq.merge(*answers, key=itemgetter(*order.split())), values.get("limit"))


def _balances(partitions: Sequence[Ask], account: str, limit: int | None = None) -> Items:
    """The books of an account. The cash that is under way counts as held."""
    head, answers = _ledger_lists(partitions, "clearing_balances", {"account": account})
    books, names = Counter[tuple[Any, ...]](), ("kind", "asset", "symbol", "serial")
    asked = {"account": account, "moves_from_ns": moves_from_ns(partitions)}
    books["held", "", "", 0] = -sum(_in_turn("moved_in", partitions, **asked))
    for row in chain(*answers):
        books[itemgetter(*names)(row)] += row["amount"]
    found = sorted((key for key, amount in books.items() if amount), key=itemgetter(1))
    yield head | {"total": len(found)}
    for key in found[:limit]:
        yield dict(zip(names, key, strict=True)) | {"account": account, "amount": books[key]}


def _cash_books(partitions: Sequence[Ask]) -> Items:
    """One item with the sums of sub_accounts.cash_books, and the `problems` of the books
    `transit`."""
    from_ns, total, problems = moves_from_ns(partitions), Counter[str](), []
    for number, books in enumerate(_in_turn("cash_books", partitions, moves_from_ns=from_ns)):
        total.update(books)
        if not from_ns and books.get("transit", 0) != -books["moved"]:
            problems.append(f"the book transit of partition {number} is not the sum of its moves")
    yield {**total, "problems": problems}


# --- reconciliation ---


def _holdings(partitions: Sequence[Ask], date: int) -> Items:
    asked = {"date": date, "moves_from_ns": moves_from_ns(partitions)}
    for key, rows in _grouped(_answers(partitions, "custody_holdings", asked), 2):
        settled, unsettled = _column_sums([row[:2] for row in rows])
        booked = [amount for row in rows for amount in row[2]]
        if settled or unsettled or booked:
            yield [*key, settled, unsettled, booked]


def _with_other_notes(question: str, partitions: Sequence[Ask], **values: Any) -> Items:
    """Home has the statements, and each partition the corrections of its instruments."""
    others = list(_in_turn("custody_part", partitions[1:]))
    notes = sorted(note for each in others for note in each["notes"])
    head, *rows = partitions[0](question, other_notes=notes, **values)
    if "symbols" in head:
        head["symbols"] += [symbol for each in others for symbol in each["symbols"]]
    return iter([head, *rows])


_MERGERS: Final[dict[str, Callable[..., Items]]] = {
    **{name: partial(_by_time, name, 1) for name in ("orders", "trades", "executions", "routes")},
    "splits": partial(_by_time, "splits", 0),
    "order_records": partial(_by_time, "order_records", 3),
    "volume": _volume,
    "fill_rate": _fill_rate,
    "execution_quality": _quality,
    **{n: partial(_in_turn, n) for n in ("identifiers", "named_parties", "custody_actions")},
    "confirmations": _confirmations,
    "period_statement": statements.period_statement,
    "statement_file": statements.statement_file,
    "closing_value": statements.closing_value,
    "risk": risk.risk,
    "risk_backtest": risk.risk_backtest,
    "clearing_position": partial(_of_home, "clearing_position"),
    **{
        f"clearing_{name}": partial(_ledger_list, f"clearing_{name}", order)
        for name, order in (
            *(("obligations", "date symbol account"), ("transfers", "time_ns")),
            *(("fails", "since"), ("debts", "since")),
        )
    },
    "clearing_balances": _balances,
    "cash_books": _cash_books,
    "custody_holdings": _holdings,
    **{name: partial(_with_other_notes, name) for name in ("custody_state", "breaks")},
}
