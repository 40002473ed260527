"""events: the events of the log as JSON lines, their schema and their reference."""

from __future__ import annotations

import json
from collections.abc import Collection
from dataclasses import replace

import click

from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.cluster.gaps import SHARD_NUMBERS
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.reader import EventReader, Position, ReadBatch
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.commands.options import (
    Failed,
    cli,
    config_option,
    config_verb,
    reraised,
    verb,
)
from replicated_exchange.exchange.commands.parameters import emptiable_option
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.terminal import streams
from replicated_exchange.exchange.terminal.output import report
from replicated_exchange.oms.events.reference import reference_page
from replicated_exchange.oms.events.schema import as_json, json_schema
from replicated_exchange.oms.events.table import RECORDED, Category

_CATEGORIES = [str(category) for category in Category if category != Category.SECRET]
_encode = json.JSONEncoder(separators=(",", ":")).encode

_name_option = click.option(
    "--as",
    "name",
    metavar="NAME",
    help="With TLS: read with the certificate and role of this client.  [default: the operator's]",
)


@cli.group("records events", epilog="Example: exchange records events read --follow")
def events() -> None:
    """Read the events of the log."""


def _first_event(text: str) -> int:
    """Parse --from; 0 stands for `end`."""
    if text == "end":
        return 0
    if not (text.isascii() and text.isdigit() and len(text) < 19 and int(text)):
        raise click.BadParameter(f"{text!r} is neither an event number, from 1 on, nor `end`")
    return int(text)


@verb(
    events,
    "read",
    "exchange records events read --from 4711 --session CLIENT1",
    shared=[config_option],
)
@click.option(
    "--from",
    "first",
    type=_first_event,
    metavar="N|end",
    help="The first event, or `end` for new events only.  [default: the oldest one kept]",
)
@click.option("--follow", is_flag=True, help="Wait for further events until interrupted.")
@emptiable_option(
    "--session",
    "sessions",
    multiple=True,
    help='Only events of this session; "" for those without one. May be repeated.',
)
@click.option(
    "--category",
    "categories",
    type=click.Choice(_CATEGORIES),
    multiple=True,
    help="Only events of this category. May be repeated.  [default: business, market]",
)
@_name_option
def read(
    config: Config,
    first: int | None,
    follow: bool,
    sessions: tuple[str, ...],
    categories: tuple[str, ...],
    name: str | None,
) -> None:
    """Print events as JSON, one on each line.

    A line has event_seq, epoch, log_index, time_ns and the event, which `exchange records events
    schema` describes. A follower sends the events, and another node continues if it fails.
    """
    reader = event_reader(config, name, sessions or None, categories or tuple(sorted(RECORDED)))

    async def print_events() -> None:
        after = Position(number=first - 1) if first else None
        end = (await reader.extent()).end
        if after is not None and after.number > end.number:
            raise Failed(f"--from {first}: the last event is {end.number}")
        after = end if first == 0 else after
        if follow:
            reader.patience_s = None
        async for batch in reader.batches(after, None if follow else end):
            streams.stdout().write(_lines(batch))
            if not batch.behind:
                streams.stdout().flush()

    with reraised(ClientRefused, Failed):
        system.run(print_events())


def _lines(batch: ReadBatch) -> str:
    entry = {"epoch": batch.position.epoch, "log_index": batch.log_index, "time_ns": batch.time_ns}
    try:
        rows = [{"event_seq": seq, **entry, "event": as_json(event)} for seq, event in batch.events]
    except ValueError as error:
        raise Failed(str(error)) from error
    return "".join(f"{_encode(row)}\n" for row in rows)


@config_verb(events, "range", "exchange records events range --json")
@_name_option
def show_range(config: Config, name: str | None) -> None:
    """Show the numbers of the oldest event that a node keeps and of the newest one."""
    with reraised(ClientRefused, Failed):
        first, end = system.run(event_reader(config, name).extent())
    first = max(first, end.shard * SHARD_NUMBERS + 1)
    facts = {"first": first, "last": end.number, "shard": end.shard, "epoch": end.epoch}
    report(facts, f"events {first} to {end.number}, epoch {end.epoch}")


@verb(events, "schema", "exchange records events schema > events.schema.json")
@click.option(
    "--topic",
    type=click.Choice(("orders", "trades", "ticks", "dead-letters")),
    help="Print the schema of the records in this Kafka topic instead.",
)
def schema(topic: str | None) -> None:
    """Print the JSON Schema of the events."""
    from replicated_exchange.posttrade.bus import formats

    found = formats.json_schema(formats.Topic(topic)) if topic else json_schema()
    streams.echo(json.dumps(found, indent=2))


@verb(events, "reference", "exchange records events reference > docs/reference/event-types.md")
def reference() -> None:
    """Print all events, their fields and their codes in Markdown."""
    streams.echo(reference_page(), nl=False)


def event_reader(
    config: Config,
    name: str | None,
    owners: tuple[str, ...] | None = None,
    categories: tuple[str, ...] | None = None,
    kinds: Collection[int] | None = None,
) -> EventReader:
    """A reader with the certificate of the client `name`, or else of the operator."""
    tls = replace(config.tls, operator=name or config.tls.operator)  # selects the certificate
    return Nodes(replace(config, tls=tls)).reader(
        name=name, owners=owners, categories=categories, kinds=kinds, patience_s=admin.TIMEOUT_S
    )
