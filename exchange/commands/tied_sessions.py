"""The open orders of a tied FIX session in the partitions that it does not reach."""

from __future__ import annotations

from contextlib import suppress

from replicated_exchange.cluster.errors import ClientRefused, NoQuorum, Unreachable
from replicated_exchange.exchange.commands.nodes import ask_one
from replicated_exchange.exchange.commands.options import Failed
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.queries import catalog


def stranded_orders(config: Config) -> list[str]:
    """A sentence for each session with such orders in this partition, as far as it answers."""
    others = (each for each in config.partitions if each.number != config.partition)
    names, found = sorted(name for each in others for name in each.sessions), []
    with suppress(ClientRefused, ConfigError, NoQuorum, Unreachable):
        while names:  # the orders are sorted by session, so one query passes all that have none
            orders = ask_one(config, catalog.OPEN_ORDERS, "", "", "", "", 0, names[0], 0, 1)[
                "orders"
            ]
            if not orders:
                break
            if (owner := decode(orders[0]).owner) in names:
                found.append(owner)
            names = [name for name in names if name > owner]
    return [
        f"{name} is tied to partition {config.tie_of(name)}, but has open orders in partition "
        f"{config.partition}, which a tied session can neither see nor cancel. Take it out of "
        "partitions.sessions until the member has canceled them, or cancel all its orders with "
        f"`exchange risk kill-switch --session {name}` and reinstate it"
        for name in found
    ]


def check_ties(config: Config) -> None:
    """Raise Failed if gateways that read this file would leave orders behind."""
    for each in config.all_partitions():
        if sentences := stranded_orders(each):
            raise Failed(f"nothing was changed: {'. '.join(sentences)}")
