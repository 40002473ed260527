"""The part of the recorder that runs with the Python and the code of a release (see record.py).

    python release_side.py OUTPUT SCRIPTS [NAMES]

writes the logs of the scripts in the file SCRIPTS. With NAMES, a file of the names that are
recorded already, it adds the missing random runs and directed logs.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from importlib import import_module
from importlib.util import find_spec
from itertools import islice
from pathlib import Path
from random import Random

import msgpack
from captured_commands import capturing
from log_leader import KINDS, by_operator, log_of
from recorded_logs import Log, Recording, write

from replicated_exchange import oms
from replicated_exchange.oms.version import RULES_VERSION

Timed = Iterable[tuple[int, tuple]]


def in_entries(timed: Timed, seed: int) -> Log:
    """A log with up to 20 commands in an entry."""
    random, rest, script = Random(seed), iter(timed), []
    while some := list(islice(rest, random.choice((1, 1, 2, 3, 5, 20)))):
        script.append((some[-1][0], [by_operator(command) for _, command in some]))
    return log_of(script)


def all_kinds(seed: int) -> Timed:
    commands = import_module("random_commands").commands(seed, 1_500, 0.01, 0.4, 4)
    return ((second * 10**9 // 4, command) for second, command in enumerate(commands))


def accounts(seed: int) -> Timed:
    source = import_module("random_accounts").account_commands(seed)
    return import_module("random_commands").timed_commands(source, 1_500, has_history=True)


def plain(seed: int) -> Timed:
    return islice(import_module("plain_commands").PlainCommands(seed), 1_500)


def mixed(seed: int) -> Timed:
    return islice(import_module("mixed_commands").MixedCommands(seed), 1_500)


def money(seed: int) -> Timed:
    search = import_module("free_money")
    search.COMMANDS = 1_500
    with capturing() as scripts:
        search.search(seed, is_compiled=False, checks_invariants=False)
    return ((time_ns, command) for time_ns, commands in scripts[0] for command in commands)


RANDOM_RUNS = (
    (all_kinds, "random_commands", (1, 2)),
    (accounts, "random_accounts", (1, 4)),
    (plain, "plain_commands", (2,)),
    (mixed, "mixed_commands", (4, 5, 6)),
    (money, "free_money", (11, 1, 4)),
)
"""Each with the module of the release's tests that it needs, and its seeds."""


def sources() -> Iterator[tuple[str, Callable[[], Log]]]:
    for run, module, seeds in RANDOM_RUNS:
        for seed in seeds if find_spec(module) else ():
            yield f"{run.__name__}-{seed}", partial(lambda r, s: in_entries(r(s), s), run, seed)
    if RULES_VERSION >= 5:
        for name, play in import_module("long_work_logs").SCENARIOS.items():
            yield name, partial(lambda play: play().log(), play)


def main(output: str, scripts: str, names: str = "") -> None:
    tests = Path(oms.__file__).resolve().parents[1] / "tests"
    sys.path += map(str, (tests, tests / "oms", tests / "money"))
    logs = {}
    if names:
        recorded = msgpack.unpackb(Path(names).read_bytes())
        logs = {name: make() for name, make in sources() if name not in recorded}
    for name, script in msgpack.unpackb(Path(scripts).read_bytes(), use_list=False).items():
        if (log := log_of(script)).entries:
            logs[name] = log
    write(Path(output), Recording(RULES_VERSION, KINDS, logs))


if __name__ == "__main__":
    main(*sys.argv[1:])
