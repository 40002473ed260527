"""The names that exchange.toml gives to instruments, as reference data of the exchange."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from replicated_exchange.exchange.config.file import Config
from replicated_exchange.oms.commands.identifiers import SetIdentifiers
from replicated_exchange.oms.commands.kinds import CommandKind
from replicated_exchange.oms.identifiers import ROWS_MAX
from replicated_exchange.oms.settlement_dates import FIRST_DATE

FROM_THE_START: Final = FIRST_DATE
"""The date of an instrument's first name from the file, so that exports of all days have it."""


def names_in(config: Config) -> dict[str, str]:
    return {each.symbol: each.name for each in (config.whole or config).instruments if each.name}


def name_rows(names: dict[str, str]) -> list[tuple[str, str, str, str]]:
    return [("instrument", symbol, "name", name) for symbol, name in names.items()]


def first_name_commands(config: Config) -> Iterator[SetIdentifiers]:
    """For a log without names. A partition refuses those of another one's instruments."""
    rows = name_rows({each.symbol: each.name for each in config.instruments if each.name})
    for first in range(0, len(rows), ROWS_MAX):
        part = tuple(rows[first : first + ROWS_MAX])
        yield SetIdentifiers(CommandKind.SET_IDENTIFIERS, FROM_THE_START, part)
