"""One running exchange for all tests of a file."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator

import pytest
from support.operations_lab import OperationsLab, operations_lab
from support.web_lab import TWO_GATEWAYS, Site, web_lab


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory, processes: None) -> Iterator[Site]:
    """ann trades for ACC1, bob for ACC2, eve looks at ACC1."""
    changes = TWO_GATEWAYS | {"web.requests_per_minute": "60000", "web.burst": "10000"}
    with asyncio.Runner() as runner:
        context = web_lab(tmp_path_factory.mktemp("web"), changes)
        lab = runner.run(context.__aenter__())
        try:
            people = (
                ("ann", "ACC1", "trader"),
                ("bob", "ACC2", "trader"),
                ("eve", "ACC1", "viewer"),
            )
            keys = [runner.run(lab.add_user(*who)) for who in people]
            yield Site(runner, lab, keys)
        finally:
            runner.run(context.__aexit__(None, None, None))


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory, processes: None) -> Iterator[OperationsLab]:
    """An exchange with an operations page, where olga and otto are operators, and vera looks."""
    with asyncio.Runner() as runner:
        context = operations_lab(tmp_path_factory.mktemp("operations"), runner)
        found = runner.run(context.__aenter__())
        try:
            yield found
        finally:
            runner.run(context.__aexit__(None, None, None))
