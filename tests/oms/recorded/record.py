"""Records logs with the digests of a release (docs/internals/compatibility-tests.md).

    python tests/oms/recorded/record.py RELEASE_PYTHON [TEST ...]

RELEASE_PYTHON belongs to an editable installation of the release. The first run for a release
records its stories, its other tests of the rules, random runs and the directed logs. Later runs add
the files of tests, random runs and directed logs that are new. A recorded log never changes.

Each TEST is a file or a test of this tree. The release replays their commands, and those of the
next release's logs. Such a log is kept if it notices a switch that no other log notices. The exit
code is 1 while a switch is unnoticed.
"""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from tempfile import TemporaryDirectory

import msgpack
from pytest import ExitCode  # noqa: PT013
from recorded_logs import FOLDER, Recording, path_of, read, write
from rule_switches import UNREACHABLE, flips, noticing_log, read_hints, write_hints

COMMANDS_OF_A_TEST = 150
COMMANDS_OF_A_NAMED_TEST = 3_000
FURTHER_TESTS = (
    *("test_breakers_and_indices", "test_common_data", "test_limits_over_partitions"),
    *("test_moving_cash", "test_stops_everywhere", "test_returning_partitions"),
    *("test_whole_accounts", "test_confirmed_payouts", "test_debts", "test_dividend_corrections"),
)
"""The tests of those rules that need a second partition or a ledger. Their folders differ from
release to release."""
_QUICK = "not long and not processes and not embedded and not services and not mutation"
_WHERE = "import oms.version as v; print(v.RULES_VERSION, v.__file__)"


def _has_new_names(python: str) -> bool:
    """The releases up to 0.4 install each layer under a top-level name."""
    line = [python, "-I", "-c", "import replicated_exchange.oms"]
    return subprocess.run(line, capture_output=True, check=False).returncode == 0


def run(python: str, *arguments: object, folder: Path) -> subprocess.CompletedProcess[str]:
    """Run another Python without this tree's code, and let it write only to `folder`."""
    has_new_names = _has_new_names(python)
    if not has_new_names:
        for file in FOLDER.glob("*.py"):
            text = file.read_text().replace("from replicated_exchange import ", "import ")
            (folder / file.name).write_text(text.replace("from replicated_exchange.", "from "))
    recorder = FOLDER if has_new_names else folder
    environment = os.environ | {
        "PYTHONSAFEPATH": "1",
        "PYTHONPATH": str(recorder),
        "PYTHONDONTWRITEBYTECODE": "1",
    }
    command = [python, *map(str, arguments)]
    return subprocess.run(
        command, cwd=folder, env=environment, stdout=subprocess.PIPE, text=True, check=False
    )


def capture(python: str, tests: Sequence[object], most_commands: int, folder: Path) -> Path:
    """Return a file with the scripts of the tests. Whether they pass does not matter."""
    scripts = folder / "scripts"
    scripts.write_bytes(msgpack.packb({}))
    if tests:
        plugins = "-p", "captured_commands", "-p", "no:cacheprovider"
        options = f"--scripts={scripts}", f"--most-commands={most_commands}", "-m", _QUICK
        options += "-q", "--tb=no", "--override-ini=addopts=", "--ignore-glob=*/recorded"
        done = run(python, "-m", "pytest", *plugins, *options, *tests, folder=folder)
        if done.returncode not in (ExitCode.OK, ExitCode.TESTS_FAILED):
            sys.exit(done.stdout)
    return scripts


def replay(python: str, *files: Path, folder: Path) -> Recording:
    output = folder / "output"
    run(python, "-m", "release_side", output, *files, folder=folder).check_returncode()
    return read(output)


def record(python: str, tests: Sequence[str], folder: Path) -> list[str]:
    """Extend the release's file and the hints, and return the flips that stay unnoticed."""
    found = run(python, "-c", _WHERE, folder=folder)
    found.check_returncode()
    rules, version_file = found.stdout.strip().split(maxsplit=1)
    root, path = Path(version_file).resolve().parents[1], path_of(int(rules))
    if FOLDER.is_relative_to(root):
        sys.exit(f"{python} runs this tree: name the Python of a release")
    logs = read(path).logs if path.exists() else {}
    (names := folder / "names").write_bytes(msgpack.packb(list(logs)))
    recorded = {name.partition("::")[0] for name in logs}
    files = sorted((root / "tests/oms").glob("test_*.py"))
    files += [file for each in FURTHER_TESTS for file in (root / "tests").rglob(f"{each}.py")]
    own = [each for each in files if each.stem not in recorded]
    scripts = capture(python, own, COMMANDS_OF_A_TEST, folder)
    new = replay(python, scripts, names, folder=folder)
    logs |= new.logs
    write(path, new._replace(logs=logs))

    named = [os.path.abspath(each) for each in tests]
    scripts = capture(sys.executable, named, COMMANDS_OF_A_NAMED_TEST, folder)
    if (later := path_of(new.rules + 1)).exists():
        of_later = {name: log.script() for name, log in read(later).logs.items()}
        scripts.write_bytes(msgpack.packb(of_later | msgpack.unpackb(scripts.read_bytes())))
    offered = replay(python, scripts, folder=folder).logs
    offered = {f"later {name}": log for name, log in offered.items()}
    offered = {name: log for name, log in offered.items() if name not in logs}
    hints, unnoticed = read_hints(), []
    for flip in flips([new.rules]):
        if str(flip) in UNREACHABLE:
            continue
        if name := noticing_log(logs, flip) or noticing_log(offered, flip):
            hints[str(flip)] = name
            logs[name] = logs.get(name) or offered[name]
        else:
            unnoticed.append(str(flip))
    write(path, new._replace(logs=logs))
    write_hints(hints)
    print(f"{path.name}: {len(logs)} logs, {path.stat().st_size:,} bytes")
    return unnoticed


def main() -> None:
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    with TemporaryDirectory() as folder:
        unnoticed = record(os.path.abspath(sys.argv[1]), sys.argv[2:], Path(folder))
    if unnoticed:
        sys.exit(f"no log notices {', '.join(unnoticed)}")


if __name__ == "__main__":
    main()
