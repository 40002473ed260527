"""The figures and warnings that show how closely a play or a backtest has followed its file."""

from __future__ import annotations

from math import inf
from typing import Final, NamedTuple

from replicated_exchange.exchange.terminal.output import counted
from replicated_exchange.play.facts import ExecutionFacts, FileFacts, RowCounts
from replicated_exchange.play.files import FlowFile
from replicated_exchange.play.lobster import LobsterReader
from replicated_exchange.play.requests import Skipped, Translator
from replicated_exchange.play.rows import SECOND_NS

LOW_SHARE: Final = 0.9
ENOUGH_LEVELS: Final = 50
"""The fewest levels of LOBSTER that were measured to give the market without an orderbook file."""
_MANY_FLAWS: Final = 0.01
"""Repairs and unknown orders for each row. They reveal few levels if the file's name does not."""
_FEWEST_FLAWS: Final = 10
_GET_ORDERBOOK: Final = (
    "Put the orderbook file of the same download beside it, or name that file with --orderbook"
)


class Rejection(NamedTuple):
    """A reason for which the exchange has rejected recorded requests."""

    text: str = ""
    is_of_band: bool = False


def execution_facts(
    translator: Translator, reproduced: int, between_recorded: int, with_others: int
) -> ExecutionFacts:
    """Keys of --json."""
    executions = translator.executions
    return {
        "executions": executions,
        "executions_reproduced": reproduced,
        "reproduced_share": round(reproduced / executions, 6) if executions else None,
        "trades_between_recorded": between_recorded,
        "trades_with_others": with_others,
        "repairs": translator.repairs,
    }


def file_facts(
    file: FlowFile, translator: Translator, facts: RowCounts, rejection: Rejection, from_ns: int
) -> FileFacts:
    """Further keys. `rejection` is the most frequent one. Users trade from `from_ns` on."""
    found = _rejection_warning(facts["rejected"], rejection), _share_warning(file, facts)
    return {
        "orderbook": str(file.orderbook) if file.orderbook else None,
        "time_zone": file.time_zone,
        "warnings": [*file_warnings(file, translator, from_ns), *filter(None, found)],
    }


def file_warnings(file: FlowFile, translator: Translator, from_ns: int) -> list[str]:
    """Sentences if the file lacks a part of its market, whatever exchange plays it."""
    found = _book_warning(file, translator), _auction_warning(file, from_ns)
    return [each for each in found if each]


def _auction_warning(file: FlowFile, from_ns: int) -> str:
    last_ns = inf if file.cut_at_ns is None else file.cut_at_ns
    times = [each * SECOND_NS for each in sorted(file.auction_seconds)]
    if not (times := [each for each in times if from_ns <= each < last_ns]):
        return ""
    return (
        f"{file.path.name} has overlapping orders or an auction, first at "
        f"{file.clock_text(times[0])} and last at {file.clock_text(times[-1])}. It has no trading "
        "states, so your orders may have traded with orders that were waiting for an auction. "
        "Choose a time of continuous trading with --from and an earlier end"
    )


def _rejection_warning(count: int, rejection: Rejection) -> str:
    if not count:
        return ""
    remedy = "Remove that cause, or treat the result as an estimate"
    if rejection.is_of_band:
        remedy = (
            "Each trade moves the band, also one of yours: widen it with `exchange instruments "
            "change SYMBOL --price-band-bps`"
        )
    return (
        f"the exchange has rejected {counted(count, 'recorded request')}, so its book has differed "
        f"from the recorded one. The most frequent reason: {rejection.text}. {remedy}"
    )


def _book_warning(file: FlowFile, translator: Translator) -> str:
    name = file.path.name
    if file.gaps:
        return (
            f"{name} marks {file.gaps:,} records as following a loss of data, so its book may be "
            "wrong: choose another day, or a time before the loss"
        )
    unknown = translator.skipped[Skipped.NEVER_ADDED]
    if file.format_name != LobsterReader.format_name and unknown >= _FEWEST_FLAWS:
        return (
            f"{unknown:,} rows of {name} name orders that it has not added, so its book lacks "
            "older orders and its best prices may be wrong. Use a recording that starts with an "
            "empty book or a snapshot, and choose the time with --from"
        )
    if not _lacks_orderbook(file):
        return ""
    flaws = translator.repairs + unknown
    if file.levels is not None and file.levels < ENOUGH_LEVELS:
        cause = f"has only {counted(file.levels, 'price level')}"
    elif flaws >= max(_MANY_FLAWS * translator.rows, _FEWEST_FLAWS):
        cause = "omits many additions and deletions, as files with few price levels do"
    else:
        return ""
    return (
        f"{name} {cause}. Without an orderbook file, its best prices often differ from the "
        f"recorded ones. {_GET_ORDERBOOK}"
    )


def _lacks_orderbook(file: FlowFile) -> bool:
    return file.format_name == LobsterReader.format_name and file.orderbook is None


def _share_warning(file: FlowFile, facts: RowCounts) -> str:
    share, executions = facts["reproduced_share"], facts["executions"]
    if share is None or share >= LOW_SHARE:
        return ""
    missed = executions - facts["executions_reproduced"]
    others, rejected = facts["trades_with_others"], facts["rejected"]
    if 2 * rejected >= missed:
        remedy = "The exchange has rejected recorded orders: remove the causes, and try again"
    elif others and 2 * (others + rejected) >= missed:
        remedy = (
            "Other orders have traded in their place, and recorded orders do not react to that. "
            "Trade less, or treat the result as an estimate"
        )
    elif _lacks_orderbook(file):
        remedy = _GET_ORDERBOOK
    elif file.orderbook:
        remedy = (
            "The prices follow the orderbook file, but the places in the queues are uncertain: "
            "use a recording with more levels"
        )
    else:
        remedy = (
            "Use a recording that starts with an empty book or a snapshot, of a venue that trades "
            "by price and time"
        )
    found = f"only {_percent(share)} of the {executions:,} recorded executions were reproduced"
    return f"{found}. {remedy}"


def table_values(facts: ExecutionFacts) -> dict[str, str]:
    """The lines of these facts in the table of a result."""
    share = facts["reproduced_share"]
    values = {
        "repairs of the book": f"{facts['repairs']:,}",
        "recorded executions": f"{facts['executions']:,}",
        "  reproduced": f"{facts['executions_reproduced']:,}"
        + ("" if share is None else f" ({_percent(share)})"),
        "trades between recorded orders": f"{facts['trades_between_recorded']:,}",
    }
    if not facts["repairs"]:
        del values["repairs of the book"]
    return values


def _percent(share: float) -> str:
    return f"{100 * share:.1f} %"
