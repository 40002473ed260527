"""This program replays the logs of each release as it did (docs/internals/compatibility-tests.md).

When a replay differs, entries that a release wrote have another effect now: a restarted node would
reach other balances, and nodes of two releases would drift apart on one log. Never record the log
again. Give the change a switch in `Rules`, so that only entries of the newest version have it.
"""

from __future__ import annotations

import lzma
from functools import cache

import msgpack
import pytest
from recorded_logs import GRANT, Node, first_difference, path_of, read
from rule_switches import UNREACHABLE, flips, noticing_log, python_node

from replicated_exchange import native
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.version import OLDEST_RULES_VERSION, RULES_VERSION

RELEASED = [
    rules
    for rules in range(OLDEST_RULES_VERSION, RULES_VERSION + 1)
    if rules < RULES_VERSION or path_of(rules).exists()
]
"""The newest rules may still change, and are recorded once they are released."""
FLIPS = flips(RELEASED)


@cache
def recording_of(rules: int):
    return read(path_of(rules))


@pytest.mark.slow
@pytest.mark.parametrize("rules", RELEASED)
@pytest.mark.parametrize("new_node", [python_node, Node], ids=["python", "compiled"])
def test_each_log_has_the_digests_of_its_release(rules, new_node):
    if new_node is Node and not native.IS_COMPILED:
        pytest.skip("the compiled core is not in use")
    differences = []
    for name, log in recording_of(rules).logs.items():
        try:
            if difference := first_difference(log, new_node(rules)):
                differences.append(f"{name}: {difference}")
        except Exception as error:
            error.add_note(f"in the log {name}")
            raise
    assert not differences, "\n".join([f"{len(differences)} logs differ", *differences[:20]])


@pytest.mark.parametrize("rules", RELEASED)
def test_the_logs_have_every_kind_of_command_of_their_release(rules):
    _, kinds, logs = recording_of(rules)
    logged = set().union(*(log.kinds() for log in logs.values()))
    logged |= {CommandKind.GRANT_ROLE} if GRANT in logged else set()  # its form in a log
    assert [name for name, kind in kinds.items() if kind not in logged] == []
    assert set(kinds.values()) <= set(CommandKind)


@pytest.mark.parametrize("flip", [each for each in FLIPS if str(each) not in UNREACHABLE], ids=str)
def test_flipping_a_switch_changes_a_digest(flip):
    is_noticed = bool(noticing_log(recording_of(flip.rules).logs, flip))
    assert is_noticed, (
        f"no log of rules {flip.rules} notices {flip}. Record commands whose result depends on "
        f"this switch: name a test that gives them, or add a scenario to long_work_logs.py, and "
        f"run `python tests/oms/recorded/record.py RELEASE_PYTHON [TEST]` with the release of "
        f"rules {flip.rules}"
    )


@pytest.mark.skipif(not native.IS_COMPILED, reason="the compiled core is not in use")
def test_only_the_compiled_replay_gives_commands_to_the_core():
    log, nodes = recording_of(5).logs["plain-2"], (Node(5), python_node(5))
    assert [first_difference(log, node) for node in nodes] == ["", ""]
    compiled, python = (node.replica.python_commands for node in nodes)
    assert compiled < python / 2


def test_a_replay_names_the_first_hundred_that_differs():
    log = recording_of(5).logs["money-11"]
    entries = list(log.entries)
    entries[150:160] = [(time_ns, ()) for time_ns, _ in entries[150:160]]
    difference = first_difference(log._replace(entries=entries), Node(5))
    assert difference.startswith("entries 101 to 200 differ in events")


@pytest.mark.parametrize(("version", "problem"), [(1, "its checksum"), (2, "has format 2")])
def test_a_changed_file_is_refused(tmp_path, version, problem):
    path = tmp_path / "changed"
    path.write_bytes(lzma.compress(msgpack.packb((version, bytes(32), b"\x90"))))
    with pytest.raises(ValueError, match=problem):
        read(path)
