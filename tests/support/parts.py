"""The table of tests/parts.toml. As a program, it answers the Makefile and .ci/run:

    all       the names of all parts
    changed   the names of the parts whose subject has changed
    left-out  the parts that .ci/run does not have now, and why
    run NAME  runs a part, and records in .ci/passed.json that it has passed

Only the standard library is imported, so that this file needs no virtual environment.
"""

from __future__ import annotations

import hashlib
import json
import subprocess
import sys
import tomllib
from collections.abc import Sequence
from fnmatch import fnmatch
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[2]
QUICK = "quick"
RECORD = Path(".ci/passed.json")
"""For each part that CI runs after a change: the hash of the files on which it has last passed."""


class Part(NamedTuple):
    name: str
    needs: Sequence[str]
    """The key `with` of the table."""
    ci: str
    about: str
    files: Sequence[str] = ()
    subject: Sequence[str] = ()

    def looks_at(self, file: str) -> bool:
        """Whether it may take tests from a file, which is named from tests/ on."""
        if not self.files:
            return bool(self.needs)
        return any(fnmatch(file, each) or file.startswith(f"{each}/") for each in self.files)

    def hash_of_files(self, checkout: Path = ROOT) -> str | None:
        """Covers the names and contents of its tests and its subject, committed or not. None
        outside a git checkout, where nothing says which files are only build products."""
        paths = [*self.subject, *(f"tests/{each}" for each in self.files), f":!{RECORD}"]
        line = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", "--", *paths]
        listed = subprocess.run(line, cwd=checkout, capture_output=True, text=True, check=False)
        if listed.returncode:
            return None
        digest = hashlib.sha256()
        for name in sorted(set(listed.stdout.split("\0"))):
            if (checkout / name).is_file():  # git also lists a file that has just been deleted
                content = hashlib.sha256((checkout / name).read_bytes())
                digest.update(f"{name}\0{content.hexdigest()}\0".encode())
        return digest.hexdigest()

    def has_changed(self, checkout: Path = ROOT) -> bool:
        """Whether its files differ from those on which it has last passed."""
        present = self.hash_of_files(checkout)
        return present is None or present != _recorded(checkout).get(self.name)

    def run(self, checkout: Path = ROOT) -> int:
        """Run the whole part, and return the exit code. A pass is recorded for the files as they
        were at the start, so an edit during the run brings the part back."""
        tested = self.hash_of_files(checkout) if self.subject else None
        # An inherited ARGS could select a few tests, which would then pass for all.
        line = ["make", "--no-print-directory", f"part-{self.name}", *["ARGS="] * bool(tested)]
        code = subprocess.run(line, cwd=checkout, check=False).returncode
        if code == 0 and tested:
            record = _recorded(checkout) | {self.name: tested}
            (checkout / RECORD).write_text(json.dumps(record, indent=2, sort_keys=True) + "\n")
        return code


def _recorded(checkout: Path) -> dict[str, str]:
    """A record that is missing or damaged, for example by a merge, proves no pass."""
    try:
        return dict(json.loads((checkout / RECORD).read_bytes()))
    except OSError, ValueError, TypeError:
        return {}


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
        f"make part-{name:<23} {part.about}" + " (unchanged since it passed)" * bool(part.subject)
        for name, part in PARTS.items()
        if part.ci != "always" and name not in changed
    ]
    return {"changed": changed, "left-out": left_out}[question]


if __name__ == "__main__":
    if sys.argv[1] == "run":
        sys.exit(PARTS[sys.argv[2]].run())
    print(*answer(sys.argv[1]), sep="\n")
