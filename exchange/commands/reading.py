"""Queries to the leader that do not pass through the log."""

from __future__ import annotations

import asyncio
from typing import Any

from cluster import admin
from exchange.config.file import Config
from exchange.config.settings import client_tls, node_addresses


def ask(config: Config, question: str, *values: Any) -> Any:
    """The leader's answer. Raises Unreachable, NoQuorum."""
    addresses, tls = node_addresses(config), client_tls(config)
    return asyncio.run(admin.ask_leader(addresses, question, *values, tls=tls))


def pages(config: Config, question: str, rows: str, *values: Any) -> list[dict[str, Any]]:
    """All `rows` of a paged answer that gives their number in `total`."""
    found: list[dict[str, Any]] = []
    while True:
        facts = ask(config, question, *values, len(found))
        found += facts[rows]
        if not facts[rows] or len(found) >= facts["total"]:
            return found
