"""The table of tests/parts.toml. As a program, it answers the Makefile and .ci/run:

    all       the names of all parts
    changed   the names of the parts whose subject has changed
    left-out  the parts that .ci/run does not have now, and why

Only the standard library is imported, so that any Python 3.11 can run this file.
"""

from __future__ import annotations

import subprocess
import sys
import tomllib
from collections.abc import Sequence
from fnmatch import fnmatch
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[2]
QUICK = "quick"


class Part(NamedTuple):
    name: str
    needs: Sequence[str]
    """The key `with` of the table."""
    ci: str
    about: str
    files: Sequence[str] = ()
    subject: Sequence[str] = ()
    passed: str = ""

    def looks_at(self, file: str) -> bool:
        """Whether it may take tests from a file, which is named from tests/ on."""
        if not self.files:
            return bool(self.needs)
        return any(fnmatch(file, each) or file.startswith(f"{each}/") for each in self.files)

    def has_changed(self, checkout: Path = ROOT) -> bool:
        """Changes that are not committed count. So does a copy that lacks the commit."""
        paths = [*self.subject, *(f"tests/{each}" for each in self.files)]
        for words in (
            ("diff", "--name-only", self.passed),
            ("ls-files", "-o", "--exclude-standard"),
        ):
            line = ["git", *words, "--", *paths]
            done = subprocess.run(line, cwd=checkout, capture_output=True, check=False)
            if done.returncode or done.stdout:
                return True
        return False


PARTS = {
    name: Part(name, row.pop("with", ()), **row)
    for name, row in tomllib.loads((ROOT / "tests" / "parts.toml").read_text()).items()
}


def candidates(file: str) -> list[Part]:
    """The parts that may have tests of a file, up to the first that takes all of them."""
    found = [part for part in PARTS.values() if part.looks_at(file)]
    return found[: next(place for place, part in enumerate(found, 1) if not part.needs)]


def part_of(among: list[Part], names: set[str]) -> str:
    """The part of a test that has these markers and fixtures, among its file's candidates."""
    if QUICK in names:
        return among[-1].name
    return next(part.name for part in among if not part.needs or names.intersection(part.needs))


def answer(question: str) -> list[str]:
    if question == "all":
        return [*PARTS]
    changed = [name for name, part in PARTS.items() if part.ci == "changed" and part.has_changed()]
    left_out = [
        f"make part-{name:<23} {part.about}"
        + f" (unchanged since {part.passed})" * bool(part.passed)
        for name, part in PARTS.items()
        if part.ci != "always" and name not in changed
    ]
    return {"changed": changed, "left-out": left_out}[question]


if __name__ == "__main__":
    print(*answer(sys.argv[1]), sep="\n")
