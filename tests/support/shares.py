"""A pytest plugin that divides the tests marked `long` into shares (docs/internals/testing.md).

`--long-share 3/20` leaves out the long tests of the other 19 shares. With `--long-share commit/20`
the content of the last commit chooses the share, so a new message or author does not change it.
"""

from __future__ import annotations

import re
import subprocess
import zlib
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest


class Share(NamedTuple):
    number: int
    total: int


SHARE = pytest.StashKey[Share]()


def share_of(text: str, checkout: Path) -> Share:
    if parts := re.fullmatch(r"(commit|\d+)/([1-9]\d*)", text):
        total = int(parts[2])
        number = _tree_of(checkout) % total + 1 if parts[1] == "commit" else int(parts[1])
        if 1 <= number <= total:
            return Share(number, total)
    raise pytest.UsageError(f"--long-share: {text} is no share; write 1/20 to 20/20, or commit/20")


def _tree_of(checkout: Path) -> int:
    """The ID of the last commit's files, or 0 for a copy without history."""
    command = ["git", "rev-parse", "--verify", "--quiet", "HEAD^{tree}"]
    try:
        return int(subprocess.check_output(command, cwd=checkout, stderr=subprocess.DEVNULL), 16)
    except (FileNotFoundError, subprocess.CalledProcessError):
        return 0


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--long-share",
        metavar="K/N",
        help="of the long tests, run only share K of N; K may be the word commit",
    )


def pytest_configure(config: pytest.Config) -> None:
    if text := config.getoption("--long-share"):
        config.stash[SHARE] = share_of(text, config.rootpath)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    if share := terminalreporter.config.stash.get(SHARE, None):
        terminalreporter.write_line(f"long tests: SHARE={share.number}/{share.total}")


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """It runs after tests/conftest.py has added its markers, and before -m and -k select."""
    if share := config.stash.get(SHARE, None):
        others = {item for item, place in _places(items) if place % share.total + 1 != share.number}
        config.hook.pytest_deselected(items=list(others))
        items[:] = [item for item in items if item not in others]


def _places(items: list[pytest.Item]) -> Iterator[tuple[pytest.Item, int]]:
    """The long tests of a file cost about the same, so they go to the shares in turn. The file's
    name chooses where they start, so other files have no influence."""
    dealt: Counter[str] = Counter()
    for item in items:
        if item.get_closest_marker("long"):
            file = item.nodeid.partition("::")[0]
            dealt[file] += 1
            yield item, zlib.crc32(file.encode()) + dealt[file]
