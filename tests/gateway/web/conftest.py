"""One embedded exchange for all tests of a file."""

import pytest
from support.embedded import entered, own_loop
from support.operations_lab import operations_lab
from support.web_lab import TWO_GATEWAYS, Site, web_lab

from replicated_exchange.cluster.machine import system


@pytest.fixture(scope="module")
def embedded_loop(request):
    """The marker `embedded` of the file chooses the time."""
    marker = request.node.get_closest_marker("embedded")
    with own_loop(**(marker.kwargs if marker else {})) as loop:
        yield loop


@pytest.fixture(scope="module")
def site(tmp_path_factory, embedded_loop):
    """ann trades for ACC1, bob for ACC2, eve looks at ACC1."""
    changes = TWO_GATEWAYS | {"web.requests_per_minute": "60000", "web.burst": "10000"}
    people = ("ann", "ACC1", "trader"), ("bob", "ACC2", "trader"), ("eve", "ACC1", "viewer")
    with entered(embedded_loop, web_lab(tmp_path_factory.mktemp("web"), changes)) as lab:
        yield Site(system, lab, [embedded_loop.run(lab.add_user(*who)) for who in people])


@pytest.fixture(scope="module")
def lab(tmp_path_factory, embedded_loop):
    """An exchange with an operations page, where olga and otto are operators, and vera looks."""
    with entered(embedded_loop, operations_lab(tmp_path_factory.mktemp("operations"))) as found:
        yield found
