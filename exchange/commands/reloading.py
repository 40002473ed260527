"""Makes the gateways of this machine read their file again, for `apply` and `sessions`."""

from __future__ import annotations

import asyncio
from typing import Any, Final, TypeAlias

from exchange.commands.options import EXIT_PROBLEM, ExitWith
from exchange.config.file import Config
from exchange.http_client import CONNECT_ERRORS, reload_gateway
from exchange.output import listed
from gateway.control import Refused

Results: TypeAlias = dict[str, dict[str, Any]]
"""Gateway -> {"added", "changed", "needs_restart", "refused"}; "refused" is a sentence or None."""

_NOTHING: Final[dict[str, Any]] = {"added": [], "changed": [], "needs_restart": [], "refused": None}


def gateways_with_clients(config: Config) -> list[str]:
    """The processes whose clients are in the file."""
    return [process.name for process in config.processes() if process.kind.clients]


def reload_gateways(config: Config) -> Results:
    """Reload each gateway that answers on this machine."""
    results = {}
    for name in gateways_with_clients(config):
        try:
            results[name] = _NOTHING | asyncio.run(reload_gateway(config.data_dir / name))
        except Refused as refusal:
            results[name] = _NOTHING | {"refused": str(refusal)}
        except TimeoutError:
            results[name] = _NOTHING | {"refused": "it has not answered in time; see its log"}
        except CONNECT_ERRORS:
            continue
    return results


def reload_lines(results: Results) -> list[str]:
    """Sentences about the changes that each gateway has taken, and those that need a restart."""
    lines = []
    for name, result in results.items():
        lines += [
            f"{name} has {key} {listed(result[key])}" for key in ("added", "changed") if result[key]
        ]
        lines += [f"{name} needs a restart: {sentence}" for sentence in result["needs_restart"]]
    return lines


def check_reloaded(results: Results) -> None:
    """Raise ExitWith if a gateway has refused."""
    refusals = [
        f"{name} is not reloaded: {result['refused']}"
        for name, result in results.items()
        if result["refused"]
    ]
    if refusals:
        raise ExitWith(EXIT_PROBLEM, "\n".join(refusals))
