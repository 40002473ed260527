"""The exchange whose events the configured database and archive have."""

from __future__ import annotations

from contextlib import closing, suppress
from dataclasses import replace

from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.folders.exchange_ids import has_no_log, was_reset
from replicated_exchange.exchange.records.archive_location import FEW_ATTEMPTS, open_archive
from replicated_exchange.exchange.records.store_location import store_location
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.store.connect import connect


def log_at_servers(config: Config, node_id: int) -> str:
    """As `local_log` of exchange_ids.py, for PostgreSQL and a bucket. A server that this machine
    cannot ask does not count, because only the post-trade process needs access to it."""
    if was_reset(config) or not has_no_log(config, node_id):
        return ""
    own = config.cluster.id
    known = [place for place, its in _owners(config).items() if not own or its in ("", own)]
    if not known:
        return ""
    return (
        f"events of its earlier log are in {' and '.join(known)}. Bring back the nodes' folders, "
        "or restore a backup, with `--time latest` if there is an archive. A new exchange needs an "
        "empty database and an empty archive"
    )


def _owners(config: Config) -> dict[str, str]:
    """The exchange id of the store in PostgreSQL and of an archive in a bucket, by their names.
    One that is empty or cannot be read is left out."""
    found, store = {}, config.store
    if store.enabled and store.postgres:
        location = store_location(config)._replace(exchange_id="")
        with suppress(Unavailable), closing(connect(location, writes=False)) as database:
            database.begin()
            query = "SELECT exchange_id FROM store WHERE event_seq > 0"
            if database.has_table("store") and (row := database.one(query)):
                found[str(location)] = row[0]
    if config.archive.s3 and (owner := archive_owner(config)):
        found[config.archive.s3] = owner
    return found


def archive_owner(config: Config) -> str:
    """The exchange id of the archive; "" if there is none, or it is empty or cannot be read."""
    without_key = replace(config, archive=replace(config.archive, key=None))  # manifests are plain
    with suppress(Unavailable, OSError, ConfigError):
        archive = open_archive(without_key, attempts=FEW_ATTEMPTS)
        if archive and (numbers := archive.numbers()):
            return archive.segment(numbers[-1]).exchange_id
    return ""
