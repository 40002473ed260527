"""The fixture `exchange` (docs/use/python-tests.md). pytest loads this file in every run, so it
imports the exchange only for a test that asks for one."""

from __future__ import annotations

import sys
from collections.abc import Generator, Iterator
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from replicated_exchange.embedded.exchange import Exchange


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "exchange(**arguments): arguments of the fixture `exchange`")
    # pytest would rewrite the assertions in all packages of a plugin, which takes seconds.
    marked: set[str] = getattr(config.pluginmanager.rewrite_hook, "_must_rewrite", set())
    for plugin, distribution in config.pluginmanager.list_plugin_distinfo():
        if getattr(plugin, "__name__", "") == __name__:
            marked.difference_update((distribution.read_text("top_level.txt") or "").split())


@pytest.fixture
def exchange(request: pytest.FixtureRequest) -> Iterator[Exchange]:
    """A new exchange in this process. @pytest.mark.exchange(...) takes the arguments of
    replicated_exchange.Exchange."""
    from replicated_exchange.embedded.exchange import Exchange  # noqa: PLC0415

    markers = [*request.node.iter_markers("exchange")][::-1]
    if any(each.args for each in markers):
        raise TypeError('name each argument: @pytest.mark.exchange(accounts={"ANN": 500})')
    arguments = {name: value for each in markers for name, value in each.kwargs.items()}
    with Exchange(**arguments) as started:
        yield started


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup() -> None:
    for shared in _running():
        shared._start_story()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    for each in _running() if report.failed else ():
        report.sections.append(("Last events of the exchange", each._story()))
    return report


def _running() -> list[Exchange]:
    """The exchanges of this process, also those of a project's own fixtures."""
    module = sys.modules.get("replicated_exchange.embedded.exchange")
    return [*getattr(module, "_running", ())]
