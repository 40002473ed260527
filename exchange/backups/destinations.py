"""The destinations outside the data folder that a restored or rescued exchange takes over."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from replicated_exchange.exchange.config.file import Config, is_loopback
from replicated_exchange.exchange.config.process_table import POST_TRADE
from replicated_exchange.exchange.data_files import process_of
from replicated_exchange.exchange.folders.personal_data import RECORDS as PERSONAL_DATA
from replicated_exchange.exchange.terminal import streams
from replicated_exchange.exchange.terminal.output import joined, wants_json


def takeover_of(config: Config, *, as_copy: bool = False) -> tuple[dict[str, list[str]], list[str]]:
    """The destinations for --json, and the text about them. Neither has a secret."""
    lines = [*_of_readers(config), *_others(config, as_copy=as_copy)]
    text = _warning(lines, as_copy) if lines else []
    if as_copy and config.venues:
        text.append("The copy starts no router, so it reaches no venue.")
    return {"outside_destinations": lines}, text


def shared_destinations(config: Config, *, has_own_archive: bool) -> list[str]:
    """Those that another installation of this exchange may use too."""
    addresses = config.addresses
    has_groups = addresses.multicast and not is_loopback(addresses.multicast_interface)
    has_feed = has_groups or not all(is_loopback(each.host) for each in addresses.feed_receivers)
    return [
        *_of_readers(config, with_archive=not has_own_archive),
        *_others(config, as_copy=False, with_feed=has_feed),
    ]


def announce_takeover(
    config: Config, folders: Sequence[str], *, as_copy: bool = False
) -> dict[str, list[str]]:
    """Print the text for a restore of only these folders, and return the facts."""
    has_records = any(process_of(name).startswith(POST_TRADE.name) for name in folders)
    lines = [*_of_readers(config)] if has_records else []
    lines += _mirrors(config) if PERSONAL_DATA in folders else ()
    for each in _warning(lines, as_copy) if lines else ():
        streams.echo(each, err=wants_json())
    return {"outside_destinations": lines}


def _mirrors(config: Config) -> Iterator[str]:
    return (f"mirror of personal data: {mirror}" for mirror in config.kyc.mirrors)


def _of_readers(config: Config, *, with_archive: bool = True) -> Iterator[str]:
    if config.addresses.posttrade is None:
        return
    kafka, archive, notifications = config.kafka, config.archive, config.notifications
    if config.store.enabled and config.store.postgres:
        yield f"store and ledger in PostgreSQL: {config.store.postgres.partition('?')[0]}"
    if kafka.brokers:
        yield f"Kafka: the topics {kafka.topic_prefix}.* at {joined(kafka.brokers)}"
    if archive.is_configured and with_archive:
        yield f"archive: {archive.s3 or archive.folder}"
    if notifications.webhook_hosts:
        devices = " and devices" if notifications.push_contact else ""
        yield f"members' webhooks{devices} at {joined(notifications.webhook_hosts)}"
    if notifications.mail_server:
        yield f"members' mail, through {notifications.mail_server}"


def _others(config: Config, *, as_copy: bool, with_feed: bool = True) -> Iterator[str]:
    addresses = config.addresses
    for venue in () if as_copy else config.venues:
        yield f"venue {venue.name}: the FIX session {venue.sender_comp_id} at {venue.address}"
    yield from _mirrors(config)
    groups = (addresses.line_a, addresses.line_b) if addresses.multicast else ()
    if with_feed and (receivers := joined([*groups, *addresses.feed_receivers])):
        yield f"feed {config.marketdata.feed_session}: {receivers}"
    if addresses.witness:
        yield f"witness of the sites: {addresses.witness}"


def _warning(lines: list[str], as_copy: bool) -> list[str]:
    head = "TAKEN OVER, outside the data folder (for a rehearsal, restore with --as-copy):"
    if as_copy:
        head = "The copy WRITES to these destinations. None of them may be the real exchange's:"
    return ["\n  ".join([head, *lines])]
