"""A plugin that fails a test in which a process has caught a bug (cluster/server/bugs.py), and
the fixture with which a test injects one."""

import re
from collections import deque
from contextlib import suppress

import pytest

from replicated_exchange.cluster.server import bugs

WITH_PROCESSES = ("processes", "chaos", "interop", "services")
_read_bytes = {}
_wanted = set()
"""The sentences that tests have expected. Embedded services write them into logs too."""


class InjectedBug(Exception):
    """The only exception that a test may cause. In a real process, any class of this name is."""


INJECTED = f"{bugs.MARK}{InjectedBug.__name__})"


class Injector(deque):
    """Takes the place of bugs.caught. `reported` has the sentences about the expected bugs."""

    def __init__(self, monkeypatch):
        super().__init__()
        self.reported, self._expected, self._patch = [], [INJECTED], monkeypatch

    def append(self, bug):
        if bug.sentence.startswith(tuple(self._expected)):
            _wanted.add(bug.sentence)
            self.reported.append(bug.sentence.partition("): ")[2])
        else:
            super().append(bug)

    def expect(self, *classes):
        """For a test that injects a value, and not the exception itself."""
        self._expected += [f"{bugs.MARK}{each.__name__})" for each in classes]

    def into(self, owner, name, when=lambda *arguments: True, *, afterwards=False):
        """Let a function or a method raise for the arguments that `when` accepts."""
        usual = getattr(owner, name)

        def faulty(*arguments, **options):
            if not when(*arguments):
                return usual(*arguments, **options)
            if afterwards:
                usual(*arguments, **options)
            raise InjectedBug(name)

        self._patch.setattr(owner, name, faulty)


@pytest.fixture
def bug(monkeypatch):
    usual, bugs.caught = bugs.caught, Injector(monkeypatch)
    yield bugs.caught
    usual += bugs.caught
    bugs.caught = usual


def _logged(folder):
    """The sentences about bugs that real processes have written since the last call."""
    with suppress(FileNotFoundError):  # a process has removed a folder meanwhile
        for path in folder.rglob("log/*.log"):
            with path.open("rb") as log:
                log.seek(_read_bytes.get(path, 0))
                text = log.read().decode(errors="replace")
                _read_bytes[path] = log.tell()
            lines = re.findall(rf"{re.escape(bugs.MARK)}.*", text)
            yield from (
                f"{path}: {line}" for line in lines if not line.startswith((INJECTED, *_wanted))
            )


def _check(logged=()):
    found = [*(each.sentence for each in bugs.caught), *logged]
    bugs.caught.clear()
    assert not found, "\n".join(["a process has caught a bug; its log has the traceback", *found])


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item):
    result = yield
    has_processes = any(map(item.get_closest_marker, WITH_PROCESSES))
    _check(_logged(item.config._tmp_path_factory.getbasetemp()) if has_processes else ())
    return result


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown():
    try:
        return (yield)
    finally:
        _check()
