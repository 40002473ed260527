"""Each test of the gateways begins with a quiet log."""

from __future__ import annotations

import logging

import pytest

from replicated_exchange import native
from replicated_exchange.cluster.server.limited_log import LimitedLog
from replicated_exchange.gateway.fix import admission
from replicated_exchange.gateway.ouch import connection


@pytest.fixture(autouse=True)
def fresh_allowance(monkeypatch: pytest.MonkeyPatch) -> None:
    """The log has as many lines about strangers as if no test had been before this one."""
    for module in (admission, connection):
        log = LimitedLog(logging.getLogger(module.__name__))
        monkeypatch.setattr(module, "_of_strangers", log)


@pytest.fixture(autouse=True)
def closed_stores(request: pytest.FixtureRequest) -> None:
    """Most tests end without stopping their gateway. Those of the web share a running one."""
    if request.path.parent.name != "web":
        request.getfixturevalue("abandoned_stores")


@pytest.fixture(params=["compiled", "python"])
def both_ways(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """The test runs with the compiled core and without it."""
    if request.param == "python":
        monkeypatch.setattr(native, "IS_COMPILED", False)
    elif not native.IS_COMPILED:
        pytest.skip(native.WHY_NOT)
