"""audit: who did what to the exchange, and why."""

from __future__ import annotations

import asyncio
from datetime import datetime

import click

from cluster import admin
from exchange.commands.options import config_option, json_option, verb
from exchange.config.file import Config
from exchange.config.settings import client_tls, node_addresses
from exchange.output import print_json, print_table
from gateway.operations.described import described


def register(cli: click.Group) -> None:
    """Add the verbs of this file."""

    @cli.group(epilog="Example: exchange audit list")
    def audit() -> None:
        """Show who changed the exchange."""

    @verb(audit, "list", "exchange audit list --last 20")
    @click.option(
        "--last",
        type=click.IntRange(1),
        default=50,
        show_default=True,
        help="Number of commands to show; the nodes keep the latest 1,000.",
    )
    @config_option
    @json_option
    def list_command(config: Config, as_json: bool, last: int) -> None:
        """Show the commands of operators, oldest first.

        Halts, openings and closes, busts, protection and access: each with the time, who gave the
        command and the --reason. With tls.roles the nodes have checked the name.
        """
        found = asyncio.run(admin.actions(node_addresses(config), tls=client_tls(config)))[-last:]
        zone = config.trading_day.time_zone
        rows = [
            {
                "time": datetime.fromtimestamp(one.time_ns // 1_000_000_000, zone).isoformat(),
                "operator": one.operator,
                "action": described(one.command),
                "reason": one.reason,
            }
            for one in found
        ]
        if as_json:
            print_json(rows)
        else:
            columns = ["time", "operator", "action", "reason"]
            print_table("operators", columns, [list(row.values()) for row in rows])
