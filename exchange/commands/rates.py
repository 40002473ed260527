"""Options in basis points, and the guard against a percentage that is typed as such."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Final

import click

from replicated_exchange.exchange.commands.payments import ask_about
from replicated_exchange.exchange.terminal.typed_numbers import ungrouped

LEAST_PLAUSIBLE_BPS: Final = 500
"""A third of the rate of portfolio margin."""
_MARGIN_RATES: Final = ("margin_bps", "initial_bps", "maintenance_bps", "short_bps")
_PERCENT: Final = re.compile(r"([0-9]{1,15})(?:\.([0-9]{1,2})0*)? ?%")


class BasisPoints(click.IntRange):
    """A whole number of 1/100 percent, or a percentage such as 12.5%."""

    name = "bps|percent%"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        if found := _PERCENT.fullmatch(str(value).strip()):
            value = int(found[1] + (found[2] or "").ljust(2, "0"))
        value = ungrouped(str(value))
        try:
            int(value)
        except ValueError:
            problem = "is neither whole basis points, such as 1250, nor a percentage, such as 12.5%"
            self.fail(f"{value!r} {problem}", param, ctx)
        return super().convert(value, param, ctx)


def doubts_about_rates(values: Mapping[str, object], whose: str) -> list[str]:
    """One sentence for each margin rate among `values` that is probably meant as a percentage."""
    return [
        f"{name} {rate} of {whose} is only {rate / 100:g} %; for {rate} %, write {rate}%"
        for name in _MARGIN_RATES
        if isinstance(rate := values.get(name), int) and 0 < rate < LEAST_PLAUSIBLE_BPS
    ]


def ask_about_rates(values_of: Mapping[str, Mapping[str, object]], *, yes: bool) -> None:
    """Warn of such rates. At a terminal, raise ExitWith unless the operator wants them."""
    doubts = [each for whose in values_of for each in doubts_about_rates(values_of[whose], whose)]
    ask_about(doubts, "Set it anyway?", "nothing was changed", yes=yes)
