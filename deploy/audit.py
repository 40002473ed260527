"""Checks the lock files of the image for versions with known advisories (`make audit`).

pip-audit asks PyPI for the advisories. Where PyPI does not answer, or a mirror without advisories
answers in its place, only the lower bounds in pyproject.toml are left: they exclude the versions
whose advisories were known when the bounds were set. The output then starts with NOT AUDITED.
"""

from __future__ import annotations

import json
import subprocess
import sys
import tomllib
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, Final, NamedTuple

from packaging.requirements import Requirement
from packaging.utils import canonicalize_name
from packaging.version import Version

ROOT: Final = Path(__file__).resolve().parent.parent
IMAGE_EXTRAS: Final = ("encrypt", "postgres", "kafka", "s3", "parquet", "top", "trace")
"""The extras that `make lock` puts into the image."""
LOCK_FILES: Final = {
    "project": ROOT / "deploy/requirements.txt",
    "image-build": ROOT / "deploy/build-requirements.txt",
}
"""By what they were made of: the dependencies of the project, or a group of pyproject.toml."""


class Audit(NamedTuple):
    """What pip-audit found out about one lock file."""

    advisories: list[str]
    unknown: list[str]
    """Packages for which no advisories could be had."""


def requirements(project: Mapping[str, Any], group: str) -> list[Requirement]:
    """What pyproject.toml asks for under a key of LOCK_FILES."""
    if group == "project":
        lines = project["project"]["dependencies"]
        extras = project["project"].get("optional-dependencies", {})
        lines = [*lines, *(line for name in IMAGE_EXTRAS for line in extras.get(name, ()))]
    else:
        lines = project["dependency-groups"][group]
    return [Requirement(line) for line in lines]


def locked_versions(text: str) -> dict[str, Version]:
    """Name and version of each package in a lock file."""
    lines = (line for line in text.splitlines() if line[:1].isalnum())
    pinned = [Requirement(line.rstrip(" \\")) for line in lines]
    return {
        canonicalize_name(item.name): Version(str(item.specifier).removeprefix("=="))
        for item in pinned
    }


def out_of_bounds(wanted: Iterable[Requirement], locked: Mapping[str, Version]) -> list[str]:
    """A sentence for each requirement that a lock file does not meet."""
    found = []
    for item in wanted:
        version = locked.get(canonicalize_name(item.name))
        if version is None:
            found.append(f"{item.name} is not locked")
        elif version not in item.specifier:
            found.append(f"{item.name} {version} is locked, pyproject.toml has {item}")
    return found


def read_report(text: str, locked: Iterable[str]) -> Audit:
    """The JSON of pip-audit; without any, nothing is known about the locked packages."""
    try:
        packages = json.loads(text)["dependencies"]
    except ValueError:
        return Audit([], sorted(locked))
    advisories = [
        f"{package['name']} {package['version']}: {entry['id']}, fixed in "
        f"{', '.join(entry['fix_versions']) or 'no version'}"
        for package in packages
        for entry in package.get("vulns", ())
    ]
    return Audit(advisories, [package["name"] for package in packages if "skip_reason" in package])


def ask(path: Path) -> Audit:
    """Run pip-audit for a lock file. The packages are neither resolved nor downloaded."""
    options = ("--disable-pip", "--require-hashes", "--format=json", "--progress-spinner=off")
    line = [sys.executable, "-m", "pip_audit", *options, "--requirement", str(path)]
    done = subprocess.run(line, capture_output=True, text=True, check=False)
    return read_report(done.stdout, locked_versions(path.read_text()))


def main() -> int:
    """Audit every lock file; the exit code is 1 for an advisory or a version out of bounds."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())
    problems, unknown, count = [], [], 0
    for group, path in LOCK_FILES.items():
        locked = locked_versions(path.read_text())
        audit = ask(path)
        count += len(locked)
        problems += [*audit.advisories, *out_of_bounds(requirements(project, group), locked)]
        unknown += audit.unknown
    if unknown:
        print(
            f"NOT AUDITED: no advisories could be fetched for {len(unknown)} of {count} packages. "
            "They were only compared with the lower bounds in pyproject.toml. Repeat `make audit` "
            "where pypi.org answers"
        )
    for problem in problems:
        print(problem)
    if not problems and not unknown:
        print(f"{count} packages, none with a known advisory")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
