"""top: nodes, rates, latency, book and trades on one screen."""

from __future__ import annotations

import asyncio
import logging
import os
import select
import signal
import threading
from datetime import tzinfo
from typing import TYPE_CHECKING

import click

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.extras import missing_extra
from replicated_exchange.exchange.commands.dates import local_calendar
from replicated_exchange.exchange.commands.options import (
    EXIT_BUG,
    EXIT_NO_QUORUM,
    EXIT_OK,
    EXIT_PROBLEM,
    EXIT_UNREACHABLE,
    EXIT_USAGE,
    ExitWith,
    check_symbol,
    cli,
    config_verb,
    named_partition,
)
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.supervision.lifecycle import chosen_partitions
from replicated_exchange.exchange.terminal import streams
from replicated_exchange.exchange.terminal.output import print_json, wants_json

if TYPE_CHECKING:
    from replicated_exchange.exchange.top.facts import MarketFacts
    from replicated_exchange.exchange.top.monitor import Monitor
    from replicated_exchange.exchange.top.partitions import PartitionedMonitor

_DEPTH = 10
_WIDTH = 100


@config_verb(cli, "top", "exchange top AAPL")
@click.argument("symbol", required=False)
@click.option(
    "--interval",
    type=click.FloatRange(0.5, 5),
    default=1.0,
    show_default=True,
    help="Seconds between two measurements.",
)
@click.option("--once", is_flag=True, help="Measure for one interval, print the result and end.")
def top(config: Config, symbol: str | None, interval: float, once: bool) -> int:
    """Watch nodes, rates, latency, a book and its trades on one screen.

    The arrow keys choose the instrument, / finds one, p pauses and q quits. With --once the exit
    code is 3 when no node answers, and 4 without a quorum.
    """
    if not interval >= 0:  # click takes "nan" for a number in the range
        raise click.UsageError("--interval must be a number from 0.5 to 5")
    # The screen has the problems.
    if system.owns_process():
        logging.getLogger("replicated_exchange.cluster").addHandler(logging.NullHandler())
    if once:
        return system.run(_print_once(config, local_calendar(config).zone, symbol, interval))
    if wants_json():
        raise click.UsageError("--json needs --once")
    if not (streams.stdin().isatty() and streams.stdout().isatty()):
        raise click.UsageError("the full screen needs a terminal: add --once for text or JSON")
    return system.run(_show(config, local_calendar(config).zone, symbol, interval))


def _monitor(config: Config) -> Monitor | PartitionedMonitor:
    from replicated_exchange.exchange.top.monitor import Monitor
    from replicated_exchange.exchange.top.partitions import PartitionedMonitor

    partitions = chosen_partitions(config, named_partition())
    return PartitionedMonitor(partitions) if config.partitions else Monitor(config)


async def _show(config: Config, zone: tzinfo, symbol: str | None, interval_s: float) -> int:
    try:
        from replicated_exchange.exchange.top.screen import Top
    except ImportError as error:
        sentence = missing_extra("without --once, this command", "top")
        raise ExitWith(EXIT_USAGE, sentence) from error
    async with _monitor(config) as monitor:
        if symbol is not None:
            symbol = _known(symbol, await monitor.market(None, 1, 1))
        screen = Top(monitor, zone, symbol, interval_s)
        # Textual restores the terminal only if the application ends by itself.
        for number in (signal.SIGTERM, signal.SIGINT, signal.SIGQUIT):
            asyncio.get_running_loop().add_signal_handler(number, screen.exit)
        threading.Thread(target=_end_with_the_terminal, daemon=True).start()
        await screen.run_async(mouse=False)  # the terminal's own selection keeps working
    return EXIT_BUG if screen.return_code else EXIT_OK


def _end_with_the_terminal() -> None:
    """A terminal can close without SIGHUP, as under `su` or `setsid`. Textual would then read the
    end of its input in a busy loop, and an orderly exit would have nowhere to write."""
    closed = select.poll()
    closed.register(0, select.POLLHUP)
    closed.poll()
    os._exit(EXIT_PROBLEM)


async def _print_once(config: Config, zone: tzinfo, symbol: str | None, interval_s: float) -> int:
    from rich.console import Console

    from replicated_exchange.exchange.top import panels

    async with _monitor(config) as monitor:
        if symbol is not None:
            symbol = _known(symbol, await monitor.market(None, 1, 1))
        await monitor.cluster()
        await asyncio.tasks.sleep(interval_s)
        cluster, market = await asyncio.gather(
            monitor.cluster(), monitor.market(symbol, _DEPTH, _DEPTH)
        )
    if wants_json():
        print_json({**cluster, **market})
    else:
        console = Console(
            file=streams.stdout(),
            force_jupyter=False,
            highlight=False,
            width=None if streams.stdout().isatty() else _WIDTH,
        )
        for line in panels.report(cluster, market, zone, min(console.width, _WIDTH), _DEPTH):
            line.rstrip()
            console.print(line, soft_wrap=True)
    if not any(node["reachable"] for node in cluster["nodes"]):
        return EXIT_UNREACHABLE
    return EXIT_OK if cluster["quorum"] else EXIT_NO_QUORUM


def _known(symbol: str, market: MarketFacts) -> str:
    """Raises UsageError for an unknown symbol. Without all market data every symbol passes."""
    symbols = [each["symbol"] for each in market["instruments"] or ()]
    symbol = symbol if symbol in symbols else symbol.upper()
    if symbols and not market.get("missing_partitions"):
        check_symbol(symbol, symbols)
    return symbol
