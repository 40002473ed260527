"""A state is a warning only once it lasts."""

import logging

import pytest

from replicated_exchange.cluster.server import lasting
from replicated_exchange.cluster.server.lasting import LASTS_S, LastingWarning


@pytest.mark.parametrize(
    ("steps", "warned"),
    [
        ([(0, "a"), (0.9, "a")], []),
        ([(0, "a"), (1, "a"), (2, "a"), (9, "a")], ["a"]),
        ([(0, "a"), (0.9, None), (1.5, "a")], []),
        ([(0, "a"), (1, "a"), (1.1, "b"), (1.2, "b")], ["a"]),
        ([(0, "a"), (0.5, "b"), (1, "a"), (1.5, "b")], ["a", "b"]),
        ([(0, "a"), (1, "a"), (2, None), (3, "a"), (4, "a")], ["a", "a"]),
        ([(0, "a"), *((0.5, str(n)) for n in range(99)), (1, "a")], ["a"]),
    ],
)
def test_each_state_has_its_own_time(monkeypatch, caplog, steps, warned):
    """A step is a time in units of LASTS_S, and the state then; None: all is well."""
    warning = LastingWarning(logging.getLogger(__name__))
    for time, state in steps:
        monkeypatch.setattr(lasting.system, "monotonic", lambda at=time: at * LASTS_S)
        if state is None:
            warning.end()
        else:
            warning.note(state)
    assert caplog.messages == warned


def test_a_stall_is_a_warning_after_the_start(monkeypatch):
    monkeypatch.setattr(lasting.system, "monotonic", lambda: 100.0)
    level = lasting.StallLevel()
    assert level() == logging.INFO
    monkeypatch.setattr(lasting.system, "monotonic", lambda: 100.0 + LASTS_S)
    assert level() == logging.WARNING
