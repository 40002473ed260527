"""Opens the configured store."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, contextmanager

from replicated_exchange.cluster.machine.extras import missing_extra
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.same_history import foreign_store
from replicated_exchange.posttrade.store.database import Database, Location
from replicated_exchange.posttrade.store.schema import VERSION
from replicated_exchange.posttrade.store.sqlite import Sqlite


class NoStore(Unavailable):
    """The post-trade process has not created the store yet, or does so on another machine."""


def connect(location: Location, *, writes: bool) -> Database:
    """Raises Unavailable, or OSError if the folder of a new file cannot be made."""
    if not location.postgres:
        return Sqlite(location, writes=writes)
    try:
        from replicated_exchange.posttrade.store.postgres import Postgres  # noqa: PLC0415
    except ImportError as error:
        raise Unavailable(missing_extra("store.postgres", "postgres")) from error
    return Postgres(location, writes=writes)


@contextmanager
def read_store(location: Location) -> Iterator[Database]:
    """The store as it is at one moment, read-only. Raises Unavailable, of which NoStore is one."""
    missing = NoStore(
        f"{location} does not exist yet: the post-trade process creates it. Set "
        "addresses.posttrade in exchange.toml, and start the exchange"
    )
    if not location.postgres and not location.path.exists():
        raise missing
    with closing(connect(location, writes=False)) as database:
        database.begin()
        if (state := database.state()) is None:
            raise missing
        if state.version < VERSION:
            raise Unavailable(
                f"{location} has version {state.version} of the schema, and this program reads "
                f"{VERSION}: restart the post-trade process, which updates the schema"
            )
        if state.is_foreign:
            raise foreign_store(location)
        yield database
