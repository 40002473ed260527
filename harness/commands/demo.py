"""demo: a new exchange, its leader killed, everything reconciled."""

from __future__ import annotations

import asyncio
from pathlib import Path

import click

from replicated_exchange.exchange.commands.options import (
    EXIT_OK,
    EXIT_PROBLEM,
    ExitWith,
    json_option,
    verb,
)
from replicated_exchange.exchange.terminal.output import print_json


def register(cli: click.Group) -> None:
    """Add the verb of this file."""

    @verb(cli, "demo", "exchange demo --json")
    @click.option(
        "--dir",
        "folder",
        type=click.Path(path_type=Path, file_okay=False),
        help="Folder for configuration, data and logs.  [default: a temporary one]",
    )
    @click.option("--seed", type=int, default=None, help="Seed of the traders.")
    @click.option(
        "--keep",
        is_flag=True,
        help="Afterwards, keep the exchange running with simulated traders, the trading page and "
        "the operations page until Ctrl-C.",
    )
    @click.option(
        "--venues",
        is_flag=True,
        help="Instead run three exchanges, and route an order from one to the others.",
    )
    @json_option
    def demo(folder: Path | None, seed: int | None, keep: bool, venues: bool, as_json: bool) -> int:
        """Trade on a new exchange, kill its leader, reconcile.

        It uses free ports and its own folder, and takes about 20 s. Exit 0 if no acknowledged order
        was lost or duplicated and all nodes agree, else 1.
        """
        from replicated_exchange.harness.demo import SEED, print_summary, run_demo
        from replicated_exchange.harness.local import LocalExchangeError
        from replicated_exchange.harness.venues_demo import print_fills, run_venues_demo

        run, show = (run_venues_demo, print_fills) if venues else (run_demo, print_summary)
        try:
            facts = asyncio.run(run(folder, SEED if seed is None else seed, keep))
        except LocalExchangeError as error:
            raise ExitWith(EXIT_PROBLEM, f"demo: {error}") from error
        if as_json:
            print_json(facts)
        else:
            show(facts)
        return EXIT_OK if facts["ok"] else EXIT_PROBLEM
