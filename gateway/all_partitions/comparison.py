"""Compares what all partitions must agree on, while they trade."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final, NamedTuple, TypeAlias

from replicated_exchange.gateway.all_partitions.commands import await_followers
from replicated_exchange.gateway.all_partitions.nodes import Partitions
from replicated_exchange.oms.commands import HOME, as_tuples
from replicated_exchange.oms.partitions.common_data import (
    CommonAccount,
    CommonFirm,
    CommonRules,
    CommonUser,
)
from replicated_exchange.oms.price import format_exactly
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.state.partitions import Topic, catching_up_text, wait_text

_FIELDS: Final = {
    Topic.RULES: CommonRules._fields,
    Topic.FIRM: CommonFirm._fields,
    Topic.ACCOUNT: CommonAccount._fields,
    Topic.USER: CommonUser._fields,
    Topic.ROLE: ("role", "sessions"),
}
_NO_ROLE: Final = "nobody", ()

_Totals: TypeAlias = dict[tuple[int, int, str], tuple[int, int]]
"""(sent, received) by a partition, another one and an account."""


class Difference(NamedTuple):
    partition: int
    subject: str
    problem: str


class Transit(NamedTuple):
    """Cash that has left one part of an account, and has not reached the other."""

    account: str
    source: int
    target: int
    amount: int


class Comparison(NamedTuple):
    differences: list[Difference]
    in_transit: list[Transit]


_Copies: TypeAlias = dict[str, tuple[object, ...]]
"""By name: the values of one topic in one partition, in the order of _FIELDS."""


async def compare(partitions: Partitions, zone: str) -> Comparison:
    """Compare the partitions that answer. `zone` is that of exchange.toml, which a home of an
    earlier release uses in place of a replicated one.

    A change may be under way, so a difference counts only if it outlasts the messages that were
    posted when it was first seen."""
    before, totals_before = await _of_common_data(partitions, zone), await _totals(partitions)
    late = await await_followers(partitions, partitions.nodes)
    after = await _of_common_data(partitions, zone) if before else []
    totals = await _totals(partitions)
    found = [
        Difference(number, "messages", why.partition(": ")[2])
        for number, why in late.items()
        if number not in partitions.away
    ]
    found += await _of_readiness(partitions)
    found += sorted({*before} & {*after})
    found += _of_cash(totals_before, totals, {*late, *partitions.away})
    found += await _of_instruments(partitions)
    in_transit = [
        Transit(account, source, target, amount)
        for (source, target, account), (sent, _) in totals.items()
        if target not in partitions.away
        and (amount := sent - totals.get((target, source, account), (0, 0))[1]) > 0
    ]
    return Comparison(found, in_transit)


async def _of_readiness(partitions: Partitions) -> list[Difference]:
    found = await partitions.of_each(lambda number: partitions.ask(number, catalog.PARTITION))
    differences = []
    for number, facts in found.items():
        if (count := len(facts["peers"]) + 1) != len(partitions.nodes):
            problem = f"its log has {count} partitions, and exchange.toml {len(partitions.nodes)}"
            differences.append(Difference(number, "partitions", problem))
        if comparing := facts["comparing"]:
            differences.append(Difference(number, "orders", f"it {wait_text(number, comparing)}"))
        elif unread := facts.get("unread"):
            differences.append(Difference(number, "orders", f"it {catching_up_text(unread)}"))
    return differences


async def _of_common_data(partitions: Partitions, zone: str) -> list[Difference]:
    differences: list[Difference] = []
    for topic in _FIELDS:
        found = await _copies(partitions, topic, zone)
        if (at_home := found.pop(HOME, None)) is None:
            break
        for number, own in found.items():
            for name in at_home | own:
                if problem := _problem(topic, at_home.get(name), own.get(name)):
                    subject = f"{topic.name.lower()} {name}".strip()
                    differences.append(Difference(number, subject, problem))
    return differences


async def _copies(partitions: Partitions, topic: Topic, zone: str) -> dict[int, _Copies]:
    """By partition: the values of a topic by name."""

    async def read(number: int) -> _Copies:
        rows = dict(
            as_tuples((await partitions.ask_all(number, catalog.COMMON, int(topic)))["common"])
        )
        if topic == Topic.RULES:
            rules = CommonRules(*rows[""])
            return {"": rules._replace(time_zone=rules.time_zone or zone)}
        return {name: value for name, value in rows.items() if value != _NO_ROLE}

    return await partitions.of_each(read)


def _problem(topic: Topic, at_home: Any, own: Any) -> str:
    """The values are not shown, because some are confidential."""
    if own is None:
        return "only home has it"
    if at_home is None:
        return "home lacks it: if a restore of home has lost it, add it again"
    pairs = zip(_FIELDS[topic], at_home, own, strict=True)
    fields = [name.replace("_", " ") for name, theirs, ours in pairs if theirs != ours]
    return (
        f"home has other values of {', '.join(fields)}: set them again if that lasts"
        if fields
        else ""
    )


async def _totals(partitions: Partitions) -> _Totals:
    async def read(number: int) -> _Totals:
        found: _Totals = {}
        for peer in (await partitions.ask(number, catalog.PARTITION))["peers"]:
            page = await partitions.ask_all(number, catalog.MOVED, peer["number"])
            for account, sent, received in page["moved"]:
                found[number, peer["number"], account] = int(sent), int(received)
        return found

    parts = await partitions.of_each(read)
    return {key: totals for each in parts.values() for key, totals in each.items()}


def _of_cash(before: _Totals, after: _Totals, late: set[int]) -> Iterator[Difference]:
    """Totals only rise, so one that was read earlier must not exceed its counterpart. The
    partitions in `late` may not have booked what the others state."""
    for (number, other, account), (sent, received) in before.items():
        if late & {number, other}:
            continue
        their_sent, their_received = after.get((other, number, account), (0, 0))
        for amount, how in ((received - their_sent, "received"), (sent - their_received, "sent")):
            if amount > 0:
                problem = f"it has not booked {format_exactly(amount)} that partition {number} has"
                yield Difference(other, f"cash of {account}", f"{problem} {how}")


async def listed_in(partitions: Partitions) -> dict[int, list[str]]:
    """The instruments that each partition lists."""
    found = await partitions.of_each(lambda number: partitions.ask_all(number, catalog.PLACED))
    return {
        number: [symbol for symbol, place in facts["placed"] if place == number]
        for number, facts in found.items()
    }


async def _of_instruments(partitions: Partitions) -> list[Difference]:
    differences, first = [], dict[str, int]()
    for number, symbols in (await listed_in(partitions)).items():
        for symbol in symbols:
            if (other := first.setdefault(symbol, number)) != number:
                problem = f"partition {other} lists it too, and only there may it trade"
                differences.append(Difference(number, f"instrument {symbol}", problem))
    return differences
