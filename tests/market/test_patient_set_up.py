"""The traders' set-up outlasts the elections of an exchange that is starting."""

import time

import pytest

from replicated_exchange.cluster.errors import NoQuorum, Unreachable
from replicated_exchange.market.live import set_up


def failing(*errors):
    left = list(errors)

    def step():
        if left:
            raise left.pop()
        return "done"

    return step


def test_a_step_is_repeated_until_the_deadline(monkeypatch):
    monkeypatch.setattr(set_up, "_AGAIN_S", 0)
    assert set_up.patiently(failing(NoQuorum(), Unreachable()), time.monotonic() + 600) == "done"
    with pytest.raises(NoQuorum):
        set_up.patiently(failing(NoQuorum()), time.monotonic())
