"""A pytest plugin with one fixture for each real server. A test that uses one has the marker
`services`, and finds its server running, whatever the test before has done to it."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from typing import Any

import pytest

SERVERS = {"postgres_server", "kafka_server", "s3_server", "mail_server", "jaeger_server"}


@pytest.hookimpl(wrapper=True)  # before tests/conftest.py assigns the groups
def pytest_collection_modifyitems(items: list[pytest.Item]) -> Iterator[None]:
    """One worker runs the tests with Kafka and another the rest, so Kafka starts once."""
    for item in items:
        if used := SERVERS.intersection(getattr(item, "fixturenames", ())):
            item.add_marker("services")
            group = "kafka" if "kafka_server" in used else "services"
            if not item.get_closest_marker("xdist_group"):
                item.add_marker(pytest.mark.xdist_group(group))
    return (yield)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_call(item: pytest.Item) -> None:
    for name in SERVERS.intersection(getattr(item, "fixturenames", ())):
        item.funcargs[name].start()


def _fixture(kind: str) -> Callable[[], Iterator[Any]]:
    def serve() -> Iterator[Any]:
        from services import servers  # noqa: PLC0415  it imports the exchange's configuration

        with contextlib.closing(getattr(servers, kind)()) as server:
            server.start()
            yield server

    serve.__doc__ = f"A running `{kind}` of tests/services/servers.py."
    return pytest.fixture(serve, scope="session")


postgres_server = _fixture("Postgres")
kafka_server = _fixture("Kafka")
s3_server = _fixture("S3")
mail_server = _fixture("Mailpit")
jaeger_server = _fixture("Jaeger")
