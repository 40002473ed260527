"""book: the bids and asks of an instrument."""

from __future__ import annotations

from contextlib import suppress
from typing import Any
from urllib.parse import quote

import click

from replicated_exchange.cluster.machine import system
from replicated_exchange.exchange.commands.options import (
    EXIT_UNREACHABLE,
    ExitWith,
    check_symbol,
    cli,
    config_verb,
)
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.connections.http_client import (
    CONNECT_ERRORS,
    get_json,
    one_ready,
    readiness,
)
from replicated_exchange.exchange.console.ladder import print_book
from replicated_exchange.exchange.terminal.output import (
    config_words,
    print_json,
    program,
    wants_json,
    warn,
)
from replicated_exchange.marketdata.settings import DEFAULT_DEPTH, MAX_DEPTH


@config_verb(cli, "book", "exchange book AAPL --depth 5")
@click.argument("symbol")
@click.option(
    "--depth",
    type=click.IntRange(1, MAX_DEPTH),
    default=DEFAULT_DEPTH,
    show_default=True,
    help="Price levels on each side.",
)
def book(config: Config, symbol: str, depth: int) -> None:
    """Show the order book of an instrument.

    This is the public book, as the market-data process has it. Hidden shares and stop orders are
    not in it; `exchange orders` lists those too. --json prints the answer of GET /v1/book/SYMBOL.
    """
    show = print_json if wants_json() else print_book
    show(system.run(_read(_with_book(config, symbol), symbol, depth)))


def _with_book(config: Config, symbol: str) -> Config:
    """The partition that lists a symbol. A book needs neither nodes nor a certificate, so the
    market-data processes are asked. If none has it, the one that the file names gives the error."""

    async def lists(each: Config) -> bool:
        with suppress(*CONNECT_ERRORS, ValueError, KeyError):
            found = await get_json(await one_ready(each.addresses.marketdata_http), "/symbols")
            return any(one["symbol"] in (symbol, symbol.upper()) for one in found["symbols"])
        return False

    likely = config.of_partition(config.partition_of(symbol.upper()))
    places = [likely, *config.all_partitions()] if config.partitions else []
    return next((each for each in places if system.run(lists(each))), likely)


async def _read(config: Config, symbol: str, depth: int) -> Any:
    address = await one_ready(config.addresses.marketdata_http)
    try:
        symbols = [each["symbol"] for each in (await get_json(address, "/symbols"))["symbols"]]
        if symbol not in symbols and symbol.upper() in symbols:
            symbol = symbol.upper()
        if problem := (await readiness(address)).reason:
            if not symbols:
                raise ExitWith(EXIT_UNREACHABLE, f"the books are not ready ({problem}): try again")
            warn(f"the book may be out of date: {problem}")
        check_symbol(symbol, symbols)
        return await get_json(address, f"/v1/book/{quote(symbol, safe='')}?depth={depth}")
    except (*CONNECT_ERRORS, ValueError, KeyError) as error:
        status = f"{program()} status{config_words(config)}"
        problem = f"the market-data process does not answer at {address}"
        raise ExitWith(EXIT_UNREACHABLE, f"{problem}; `{status}` shows what runs") from error
