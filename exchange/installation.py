"""Finds foreign code under the names of this program's top-level packages.

The names are common words. Another distribution with one of them overwrites our files, and a user's
own gateway.py may come first on the import path. Either would end in an ImportError that names no
cause. This module imports only the standard library.
"""

from __future__ import annotations

import sys
from importlib.util import find_spec
from pathlib import Path
from typing import Final

DISTRIBUTION: Final = "replicated-exchange"
PACKAGES: Final = (
    *("cluster", "exchange", "gateway", "harness", "marketdata", "matching", "native", "oms"),
    *("posttrade", "protocols", "replicated_exchange"),
)
_MARK: Final = f'DISTRIBUTION = "{DISTRIBUTION}"'.encode()
"""A line in the __init__.py of each of them. It is read as text, so that no foreign code runs."""
_EXIT_USAGE: Final = 2


def foreign_packages() -> list[str]:
    """A sentence for each of our names under which Python would import something else."""
    found = []
    for name in PACKAGES:
        spec = find_spec(name)
        # A plain folder of that name has no origin, and does not hide our modules.
        own = Path(__file__).parents[1] / name / "__init__.py"
        origin = Path(spec.origin) if spec is not None and spec.origin else own
        if not origin.is_file():
            found.append(
                f"the package {name!r} is missing, perhaps because another distribution was "
                "uninstalled"
            )
        elif _MARK not in origin.read_bytes():
            found.append(f"{name!r} is not this program's package, but {origin}{_owner(name)}")
    return found


def _owner(name: str) -> str:
    from importlib.metadata import packages_distributions  # noqa: PLC0415 (slow, and rarely needed)

    others = sorted(set(packages_distributions().get(name, ())) - {DISTRIBUTION})
    return f" (installed by {', '.join(others)})" if others else ""


def exit_unless_whole() -> None:
    """End the program with the cause and the remedy if one of its packages is foreign."""
    if problems := foreign_packages():
        print(
            f"exchange: {'; '.join(problems)}. If a file or folder of your own has that name, "
            "rename it. If another distribution has the name, install the exchange into an "
            "environment of its own: `pipx install FOLDER` or `uv tool install FOLDER`",
            file=sys.stderr,
        )
        sys.exit(_EXIT_USAGE)
