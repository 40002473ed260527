"""Makes the part of the post-trade process that repairs its databases."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.reader import EventReader
from replicated_exchange.cluster.storage.slow_reading import Content
from replicated_exchange.exchange.config import settings
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import Process
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.data_files import (
    HISTORY_FILE,
    NOTIFICATIONS_FILE,
    SHORT_CODES_FILE,
)
from replicated_exchange.exchange.folders.exchange_ids import configured_exchange
from replicated_exchange.exchange.records import archive_location
from replicated_exchange.exchange.records.store_location import alerts_path, store_location
from replicated_exchange.gateway.http.tokens import Tokens, read_or_make_key
from replicated_exchange.posttrade import file_checks
from replicated_exchange.posttrade.consumer import Consumer, Unavailable
from replicated_exchange.posttrade.follower import ConsumerRunner
from replicated_exchange.posttrade.repair import Repairer, Replaceable, WithoutGap
from replicated_exchange.posttrade.reports.remote import Remote
from replicated_exchange.posttrade.store.source import StoreSource, Writer

_GAP: Final = "neither the nodes nor an archive can supply all events since the first"


def repairer(
    config: Config,
    process: Process,
    runners: Sequence[ConsumerRunner],
    new_writers: Mapping[str, Callable[[Path], Consumer]],
    reader_of: Callable[[Consumer], EventReader],
) -> Repairer:
    """`new_writers` makes the consumer of each name for another file. PostgreSQL has its own
    checksums and replicas."""

    def runners_into(names: Sequence[str], path: Path) -> list[ConsumerRunner]:
        return [runner_of(new_writers[name](path)) for name in names]

    def runner_of(writer: Consumer) -> ConsumerRunner:
        wanted = writer.categories, writer.kinds
        events = WithoutGap(archive_location.event_source(config, reader_of(writer), *wanted), _GAP)
        if isinstance(writer, Writer):
            return ConsumerRunner(writer, StoreSource(events, reader_of(writer), writer))
        return ConsumerRunner(writer, events)

    history = Content({"chunks": "rows", "checkpoints": "state"})
    of_store = Content(check=file_checks.check_store)
    known = (
        (("store", "clearing"), store_location(config).path, of_store, file_checks.check_store),
        (("history",), config.records_dir / HISTORY_FILE, history, file_checks.check_history),
        (
            ("surveillance",),
            alerts_path(config),
            Content({"alerts": "details"}),
            file_checks.check_alerts,
        ),
    )
    files = []
    for names, path, content, check in known:
        writers = [each for each in runners if each.name in names]
        if writers and not (config.store.postgres and "store" in names):
            target = process.name if process.is_spare else path.parent.name
            restore = f"exchange restore BACKUP --process {target}"
            rebuilding = partial(runners_into, names)
            files.append(Replaceable(path, content, check, writers, rebuilding, restore))
    others = [config.records_dir / NOTIFICATIONS_FILE] * config.notifications.is_enabled
    others.append(config.data_dir / SHORT_CODES_FILE)
    is_pair = config.addresses.posttrade_spare is not None
    other = partial(_other_process, config, process) if is_pair else None
    nodes = Nodes(config, process).reader()
    return Repairer(files, others, nodes, configured_exchange(config), other)


def _other_process(config: Config, process: Process) -> Remote:
    ports = config.addresses
    address = ports.posttrade_web if process.is_spare else ports.posttrade_spare_web
    if address is None:
        raise Unavailable("exchange.toml lacks addresses.posttrade_web or posttrade_spare_web")
    if tls := Nodes(config, process).tls:
        return Remote(address, tls, process.name_in_certificate)
    key = read_or_make_key(config.data_dir / settings.WEB_LOGINS_KEY)
    return Remote(address, key=Tokens(key).post_trade_key)
