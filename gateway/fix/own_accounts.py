"""The own account of each session, as the exchange has it.

A session never changes its own account, but the file of a gateway may name another one. The gateway
puts the account into each order without Account(1), so it must use that of the exchange.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from typing import Any

from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.state.replicated_configuration import NAMES_PER_QUERY


async def read_own_accounts(
    ask: Callable[[tuple[Any, ...]], Awaitable[Any]], sessions: Sequence[str]
) -> dict[str, str]:
    """The accounts of those of these sessions about which a node answers."""
    found: dict[str, str] = {}
    with suppress(TimeoutError):
        try:
            for first in range(0, len(sessions), NAMES_PER_QUERY):
                some = sessions[first : first + NAMES_PER_QUERY]
                found.update(await catalog.SESSION_ACCOUNTS.send(ask, "*", *some))
        except ValueError:  # the gateway's role has only some sessions
            for name in sessions:
                with suppress(ValueError):
                    found.update(await catalog.SESSION_ACCOUNTS.send(ask, name))
    return found
