"""The fixture `exchange` (docs/use/python-tests.md). pytest loads this file in every run, so it
imports the exchange only for a test that asks for one."""

from __future__ import annotations

from collections.abc import Generator, Iterator
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from replicated_exchange.embedded.exchange import Exchange

_EXCHANGE = pytest.StashKey[tuple["Exchange", float]]()
"""The exchange of a test, and the time on its clock at which it was ready."""
_EMPTY = ("0", "0.00", "false", "null")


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
        request.node.stash[_EXCHANGE] = started, started.now.timestamp()
        yield started
        del request.node.stash[_EXCHANGE]


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item,
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.failed and (started := item.stash.get(_EXCHANGE, None)) is not None:
        report.sections.append(("Last events of the exchange", _last_events(*started)))
    return report


def _last_events(started: Exchange, ready_s: float) -> str:
    from replicated_exchange.exchange.records.event_words import in_words  # noqa: PLC0415

    try:
        events = started.events()
    except Exception as error:  # the test's own failure matters more
        return f"They cannot be read: {error}"
    lines = []
    for each in events:
        if each["time_ns"] / 1e9 >= ready_s:
            texts = in_words(each["event"]).items()
            fields = ", ".join(f"{name}={text}" for name, text in texts if text not in _EMPTY)
            lines.append(f"{each['event_seq']:>6} {each['event']['type']}: {fields}")
    return "\n".join(lines) or "The test has caused none."
