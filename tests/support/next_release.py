"""A test build of the next release: a copy of this program with one more rules version.

    python tests/support/next_release.py FOLDER    writes the build, and prints its `exchange`
    python tests/support/next_release.py --here    changes the installation that runs this script

The version is part of every snapshot and state hash. So a node that followed other rules than its
peers would be noticed, and this release refuses what the build writes under its own rules.
"""

from __future__ import annotations

import shlex
import shutil
import sys
from pathlib import Path

from replicated_exchange import oms
from replicated_exchange.oms.version import RULES_VERSION, SHARED_RULES_VERSION

NEXT_RULES = RULES_VERSION + 1
ROOT = Path(oms.__file__).parents[1]


def _edit(path: Path, old: str, new: str) -> None:
    text = path.read_text()
    assert text.count(old) == 1, f"{path} has {old!r} {text.count(old)} times"
    path.write_text(text.replace(old, new))


def raise_rules(root: Path) -> None:
    """Turn the packages in this folder into the next release, which shares this one's rules."""
    line, path = "\n{}: Final = {}\n".format, root / "oms" / "version.py"
    for name, old, new in (
        ("RULES_VERSION", RULES_VERSION, NEXT_RULES),
        ("SHARED_RULES_VERSION", SHARED_RULES_VERSION, RULES_VERSION),
    ):
        _edit(path, line(name, old), line(name, new))
    with (root / "native" / "__init__.py").open("a") as file:
        file.write(f"\nif IS_COMPILED:\n    core.RULES_VERSION = {NEXT_RULES}\n")


def install(folder: Path) -> Path:
    """Write the build into a new folder, and return its command."""
    shutil.copytree(ROOT, folder / ROOT.name, ignore=shutil.ignore_patterns("src"))
    raise_rules(folder / ROOT.name)
    command = folder / "bin" / "exchange"
    command.parent.mkdir()
    variables = f"PYTHONPATH={shlex.quote(str(folder))} PYTHONSAFEPATH=1"
    python = shlex.quote(sys.executable)
    command.write_text(
        f'#!/bin/sh\nexport {variables}\nexec {python} -m replicated_exchange "$@"\n'
    )
    command.chmod(0o755)
    return command


if __name__ == "__main__":
    if sys.argv[1] == "--here":
        raise_rules(ROOT)
    else:
        print(install(Path(sys.argv[1]).absolute()))
