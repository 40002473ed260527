"""The operator command that changes fees."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from replicated_exchange.oms.accounts.fee_rates import NAME_OF, Rate
from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import CommandKind, SetFees
from replicated_exchange.oms.handlers import fees
from replicated_exchange.oms.operators.declaration import OperatorCommand
from replicated_exchange.oms.operators.settings import row_count, rows_of
from replicated_exchange.oms.wire import Record


def _lines(command: SetFees) -> Iterator[str]:
    """The options of `exchange fees set`, for each tier and range of prices."""
    words: dict[tuple[str, bool], list[str]] = {
        (tier, False): ["--clear"] for tier in command.cleared
    }
    for tier, liquidity, is_low, *rate in command.rates:
        option = NAME_OF.get(liquidity, str(liquidity)).replace("_", "-")
        words.setdefault((tier, is_low), []).append(f"--{option} {Rate(*rate)}")
    for account, tier in command.tiers:
        words.setdefault((tier, False), []).append(f"--account {account}")
    for (tier, is_low), options in words.items():
        yield f"--tier {tier}{' --below-one' if is_low else ''} {' '.join(options)}"


def _text(command: SetFees) -> str:
    """The record of an action has the lengths of the tables. FeeRatesSet then has the rates."""
    verb = "fees set --now" if command.at_once else "fees set"
    if rows_of(command.rates) is not None:
        lines = list(_lines(command))
        if len(lines) == 1:
            return f"{verb} {lines[0]}"
    counts = {
        "tiers cleared": row_count(command.cleared),
        "rates": row_count(command.rates),
        "accounts": row_count(command.tiers),
    }
    return f"{verb} ({', '.join(f'{what}: {count:,}' for what, count in counts.items() if count)})"


def _overtakes(done: SetFees, waiting: Record) -> bool:
    """Whether both commands set the same rate, or the tier of the same account."""
    if not isinstance(waiting, SetFees):
        return False
    one, other = done, waiting
    cleared = {*one.cleared, *other.cleared}
    tiers = [{*each.cleared, *(row[0] for row in each.rates)} for each in (one, other)]
    return bool(
        cleared & tiers[0] & tiers[1]
        or {tuple(row[:3]) for row in one.rates} & {tuple(row[:3]) for row in other.rates}
        or dict(one.tiers).keys() & dict(other.tiers).keys()
    )


COMMANDS: Final = (
    OperatorCommand(
        kind=CommandKind.SET_FEES,
        handler=fees.set_fees,
        text=_text,
        alone=False,
        audience=Audience.ALL_ROLES,
        check=fees.schedules_after,
        rows=lambda _, command: _lines(command),
        overtakes=_overtakes,
        is_idempotent=True,
    ),
)
