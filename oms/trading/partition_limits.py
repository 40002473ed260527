"""The net value and the day's loss of a firm or an account, summed over all partitions.

Every partition compares the sum with the limit, so a breach needs no particular one. A move of cash
changes `equity` and `equity_before` alike, so it is no part of a result.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from replicated_exchange.oms.accounts.ledger import AccountState, Ledger
from replicated_exchange.oms.accounts.limit_sums import DAY_LOSS, NET_VALUE, DaySums, Meter
from replicated_exchange.oms.accounts.limits import clamped
from replicated_exchange.oms.events import Event
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.partition_summaries import Day, Readings, Totals
from replicated_exchange.oms.state.partitions import Topic
from replicated_exchange.oms.trading.kill_switch import act_on_breach, warn_of_limit

_NOTHING: Final = Totals()
_UNREAD: Final = Readings()


def party_name(sums: DaySums) -> str:
    return f"{sums.scope} {sums.name}"


def limited_parties(ledger: Ledger, accounts: Iterable[AccountState]) -> Iterator[DaySums]:
    """Those of these accounts that have such a limit, and each such firm with its first account."""
    for account in accounts:
        if account.limits.max_net_value or account.limits.max_day_loss:
            yield account
        firm = account.firm
        is_limited = firm.limits.max_net_value or firm.limits.max_day_loss
        if is_limited and ledger.accounts_of[firm.name][0] is account:
            yield firm


def _own(sums: DaySums, day: Day) -> tuple[int, int]:
    """(net value, result) of this partition."""
    net_value = sums.bought_value - sums.sold_value if day and sums.limits.max_net_value else 0
    return clamped(net_value), clamped(sums.day_result) if day and sums.limits.max_day_loss else 0


def _stated(state: ExchangeState, number: int, name: str, day: Day) -> tuple[int, int]:
    totals = state.summaries.totals.get((number, name), _NOTHING)
    return (totals.net_value, totals.result) if totals.day == day else (0, 0)


def _is_known(ledger: Ledger, sums: DaySums) -> bool:
    return not sums.limits.max_day_loss or ledger.knows_loss_of(sums)


def _uses(state: ExchangeState, sums: DaySums, day: Day) -> tuple[tuple[int, int], ...]:
    """For the net value and for the loss: the use of the whole, and that of the largest part."""
    name = party_name(sums)
    others = (_stated(state, number, name, day) for number in state.partitions.peers)
    values, results = zip(_own(sums, day), *others, strict=True)
    return (
        (clamped(abs(sum(values))), max(map(abs, values))),
        (clamped(max(-sum(results), 0)), max(-min(results), 0)),
    )


def _readings(state: ExchangeState, name: str, day: Day) -> Readings:
    readings = state.summaries.readings.get(name, _UNREAD)
    return readings if readings.day == day else _UNREAD


def _must_be_stated(state: ExchangeState, sums: DaySums, day: Day) -> bool:
    """Values of an earlier date count for nobody. Those of a day that has ended are withdrawn,
    because an operator may start another day on its date."""
    stated = state.summaries.totals.get((state.partitions.number, party_name(sums)), _NOTHING)
    counts = stated.day == day or not day
    return _own(sums, day) != ((stated.net_value, stated.result) if counts else (0, 0))


def _must_be_read(state: ExchangeState, sums: DaySums, day: Day) -> bool:
    limits = sums.limits.max_net_value, sums.limits.max_day_loss
    meters = _readings(state, party_name(sums), day).meters
    return bool(day) and any(
        most and (used, used and most) != (last_used, last_used and last_most)
        for most, (used, _), (last_most, last_used, _) in zip(
            limits, _uses(state, sums, day), meters, strict=True
        )
    )


def _look(sums: DaySums, day: Day) -> tuple[int, ...]:
    limits = sums.limits
    values = sums.bought_value - sums.sold_value, sums.day_result if limits.max_day_loss else 0
    return *map(clamped, values), limits.max_net_value, limits.max_day_loss, *day


def has_news(state: ExchangeState, ledger: Ledger, sums: DaySums, day: Day) -> bool:
    """It runs each second for every party with such a limit, so it adds nothing up."""
    seen = state.summaries.seen.get(party_name(sums))
    has_result = sums.limits.max_day_loss and sums.day_result  # it is current only under a limit
    if seen is None and sums.bought_value == sums.sold_value and not has_result:
        return False
    return seen != _look(sums, day) and _is_known(ledger, sums)


def state_totals(state: ExchangeState, ledger: Ledger, sums: DaySums, day: Day) -> list[Event]:
    """State this partition's part if it has changed, and compare the sum with the limits."""
    state.summaries.seen[party_name(sums)] = _look(sums, day)
    if _must_be_stated(state, sums, day):
        name, totals = party_name(sums), Totals(day, *_own(sums, day), state.last_time_ns)
        state.summaries.totals[state.partitions.number, name] = totals
        state.partitions.post(Topic.TOTALS, name)
    return read_sums(state, ledger, sums, day)


def read_sums(
    state: ExchangeState, ledger: Ledger, sums: DaySums, day: Day, *, acts: bool = True
) -> list[Event]:
    """Like `watch_limits`, for the sums. Only home warns, and only of a level that no single part
    has reached, because that part has warned already."""
    if not (_is_known(ledger, sums) and _must_be_read(state, sums, day)):
        return []
    name, limits = party_name(sums), (sums.limits.max_net_value, sums.limits.max_day_loss)
    before, uses = _readings(state, name, day).meters, _uses(state, sums, day)
    events: list[Event] = []
    meters, is_breach = list(_UNREAD.meters), False
    for place, control in enumerate((NET_VALUE, DAY_LOSS)):
        if not (most := limits[place]):
            continue
        (used, largest), (last_most, last_used, last_level) = uses[place], before[place]
        meter = Meter(control, most)
        meter.set_level(last_level if last_most == most else 0)
        level = meter.read(used)
        meters[place] = most, used, meter.level
        if state.partitions.is_home and level > Meter(control, most).read(largest):
            events += warn_of_limit(state, sums, meter, used, level)
        is_breach |= used >= most and (level > 0 or used > last_used)
    state.summaries.readings[name] = Readings(day, (meters[0], meters[1]))
    return events + (act_on_breach(state, sums) if is_breach and acts else [])
