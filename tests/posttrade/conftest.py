"""Empty stores for the tests of this folder."""

from itertools import count
from pathlib import Path

import pytest

from replicated_exchange.posttrade.store.database import Location


@pytest.fixture
def in_sqlite(tmp_path):
    names = count()
    return lambda: Location(tmp_path / f"store {next(names)}?.db", exchange_id="ours")


@pytest.fixture(params=["sqlite", pytest.param("postgres", marks=pytest.mark.services)])
def new_store(request, in_sqlite):
    """Makes the location of an empty store."""
    if request.param == "sqlite":
        return in_sqlite
    server = request.getfixturevalue("postgres_server")
    return lambda: Location(
        Path(), server.url(server.new_database(), with_password=False), server.password_file, "ours"
    )
