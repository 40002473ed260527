"""What a drop copy session reads. It reads all firms only if its table asks for that.

Earlier releases gave all firms to a session that names neither `firms` nor `sessions`. The sessions
of such a file keep that meaning, and no further one gets it.
"""

from __future__ import annotations

from collections.abc import Container, Mapping
from typing import Final

from replicated_exchange.gateway.fix.session_layer.settings import FixSessionSettings

NAMES_NOTHING: Final = (
    "names neither firms nor sessions, so it would read the reports of all firms. Set one of the "
    'two keys, or write sessions = ["*"] if that is intended'
)


def unasked_problem(wanted: Mapping[str, FixSessionSettings], earlier: Container[str]) -> str:
    """Why a gateway must not take these clients; "" if it may. The `earlier` ones are exempt."""
    new = (name for name, each in wanted.items() if each.copies_by_default and name not in earlier)
    return next((f"drop_copy_sessions.{name} {NAMES_NOTHING}" for name in new), "")
