"""The destinations outside the data folder that a restored or rescued exchange takes over."""

from __future__ import annotations

from collections.abc import Iterator

from replicated_exchange.exchange import streams
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.output import joined, wants_json


def announce_takeover(config: Config, *, as_copy: bool = False) -> dict[str, list[str]]:
    """Print one line for each destination, without secrets, and return the same for --json."""
    if lines := [*_of_readers(config), *_others(config)]:
        streams.echo(_warning(config, lines, as_copy), err=wants_json())
    return {"outside_destinations": lines}


def _of_readers(config: Config) -> Iterator[str]:
    if config.addresses.posttrade is None:
        return
    kafka, archive, notifications = config.kafka, config.archive, config.notifications
    if config.store.enabled and config.store.postgres:
        yield f"store and ledger in PostgreSQL: {config.store.postgres.partition('?')[0]}"
    if kafka.brokers:
        yield f"Kafka: the topics {kafka.topic_prefix}.* at {joined(kafka.brokers)}"
    if archive.is_configured:
        yield f"archive: {archive.s3 or archive.folder}"
    if notifications.webhook_hosts:
        devices = " and devices" if notifications.push_contact else ""
        yield f"members' webhooks{devices} at {joined(notifications.webhook_hosts)}"
    if notifications.mail_server:
        yield f"members' mail, through {notifications.mail_server}"


def _others(config: Config) -> Iterator[str]:
    addresses = config.addresses
    for venue in config.venues:
        yield f"venue {venue.name}: the FIX session {venue.sender_comp_id} at {venue.address}"
    for mirror in config.kyc.mirrors:
        yield f"mirror of personal data: {mirror}"
    groups = (addresses.line_a, addresses.line_b) if addresses.multicast else ()
    if receivers := joined([*groups, *addresses.feed_receivers]):
        yield f"feed {config.marketdata.feed_session}: {receivers}"
    if addresses.witness:
        yield f"witness of the sites: {addresses.witness}"


def _warning(config: Config, lines: list[str], as_copy: bool) -> str:
    if as_copy:
        head = "The copy WRITES to these destinations. None of them may be the real exchange's:"
        return "\n  ".join([head, *lines])
    advice = []
    if any(_of_readers(config)):
        advice.append(
            "The post-trade process writes nothing there until you run `exchange recovery "
            "confirm-restore`. The exceptions are an empty destination, and an archive beside "
            "exchange.toml that loses no events."
        )
    if any(_others(config)):
        advice.append("The feed, and any venue, mirror or witness, is used from the start.")
    advice.append(
        "For a rehearsal or a test system, use `exchange restore BACKUP --as-copy` with an "
        "exchange.toml that has destinations of its own."
    )
    listing = "\n  ".join(["TAKEN OVER, outside the data folder:", *lines])
    return f"{listing}\n{' '.join(advice)}"
