"""`make figures`: measure everything once, record it, and write the tables of the manual."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Collection
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

import click

from bench.figures.measurements import MEASUREMENTS
from bench.figures.tables import Facts, with_tables
from replicated_exchange.harness.bench.calibration import calibrate
from replicated_exchange.harness.bench.figures import host_facts
from replicated_exchange.harness.bench.machine_use import REPEATS_MAX, is_disturbed
from replicated_exchange.harness.bench.rig import temporary_folder

ROOT: Final = Path(__file__).resolve().parents[2]
RECORD: Final = ROOT / "bench/figures/recorded.json"
PAGES: Final = ROOT / "docs/internals/performance.md", ROOT / "README.md"
_UNFINISHED: Final = ROOT / "build/figures.json"
_NOT_RECORDED: Final = {"over_time", "host"}


def _git(*words: str) -> str:
    return subprocess.check_output(["git", *words], cwd=ROOT, text=True).strip()


def _new_record(commit: str) -> Facts:
    with temporary_folder() as folder:
        calibration = calibrate(folder)
    date = datetime.now(UTC).date().isoformat()
    machine = {"host": host_facts(), "calibration": calibration}
    return {"commit": commit, "date": date, **machine, "results": {}}


def _measured(command: str) -> Facts:
    click.echo(f"=== {command}", err=True)
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    line = ["/usr/bin/env", f"PATH={path}", *command.split(), "--json"]
    done = subprocess.run(line, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode:
        raise click.ClickException(
            f"`{command}` has ended with {done.returncode}: {done.stdout[-2_000:]}\n"
            "Mend the cause, and run this again. It continues with that measurement."
        )
    facts = {
        key: value for key, value in json.loads(done.stdout).items() if key not in _NOT_RECORDED
    }
    return {"command": command, **facts}


def _undisturbed(command: str) -> Facts:
    for _ in range(REPEATS_MAX):
        if not is_disturbed(result := _measured(command)):
            return result
    return _measured(command)


def _keep_others(record: Facts, chosen: Collection[str]) -> None:
    """Add the recorded results of the other measurements, and note the commit of each."""
    last = json.loads(RECORD.read_text())
    commits = {name: commit for commit, names in last.get("kept", {}).items() for name in names}
    for name in MEASUREMENTS:
        if name not in chosen and name in last["results"]:
            record["results"][name] = last["results"][name]
            if (commit := commits.get(name, last["commit"])) != record["commit"]:
                record.setdefault("kept", {}).setdefault(commit, []).append(name)


def measure(chosen: Collection[str]) -> Facts:
    """Run these measurements. An interrupted run of the same commit continues."""
    if changed := _git("diff", "--name-only", "HEAD", "--", ":!*.md", ":!bench/figures"):
        raise click.ClickException(f"the figures name a commit, so commit these first:\n{changed}")
    commit = _git("rev-parse", "--short=8", "HEAD")
    record: Facts = json.loads(_UNFINISHED.read_text()) if _UNFINISHED.exists() else {}
    if record.get("commit") != commit:
        record = _new_record(commit)
    _UNFINISHED.parent.mkdir(exist_ok=True)
    for name in chosen:
        if name not in record["results"]:
            record["results"][name] = _undisturbed(MEASUREMENTS[name])
            _UNFINISHED.write_text(json.dumps(record))
    if len(chosen) < len(MEASUREMENTS):
        _keep_others(record, list(record["results"]))
    return record


@click.command()
@click.option("--recorded", is_flag=True, help="Measure nothing; use the recorded run.")
@click.option(
    "--only",
    multiple=True,
    metavar="START",
    help="Repeat only the measurements whose names start so, and keep the others; repeatable.",
)
def main(recorded: bool, only: tuple[str, ...]) -> None:
    """Measure for about 90 minutes, and write the tables of the manual and the README.

    It needs root for the network faults, and a machine on which nothing else runs.
    """
    if not recorded:
        chosen = [name for name in MEASUREMENTS if name.startswith(only or "")]
        if not chosen:
            raise click.UsageError(f"--only must start one of: {'; '.join(MEASUREMENTS)}")
        RECORD.write_text(json.dumps(measure(chosen), separators=(",", ":")) + "\n")
        _UNFINISHED.unlink()
    record = json.loads(RECORD.read_text())
    for page in PAGES:
        page.write_text(with_tables(page.read_text(), record))


if __name__ == "__main__":
    main()
