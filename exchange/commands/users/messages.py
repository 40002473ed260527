"""sessions --messages and --refused: shows the message logs of the FIX gateways."""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import Iterator
from datetime import UTC, datetime
from functools import cache
from typing import Final, NamedTuple

import click

from replicated_exchange.cluster.machine import system
from replicated_exchange.exchange.commands.nodes import concerned
from replicated_exchange.exchange.commands.options import Failed
from replicated_exchange.exchange.commands.users.message_reader import MessageReader
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import DROP_COPY, FIX, FIX_MARKET_DATA
from replicated_exchange.exchange.config.settings import clients_of
from replicated_exchange.exchange.folders.other_folders import data_folders
from replicated_exchange.exchange.terminal import streams
from replicated_exchange.exchange.terminal.output import print_json, report, say, tell, wants_json
from replicated_exchange.gateway.fix.message_log.files import LoggedMessage
from replicated_exchange.oms.attribution import as_text
from replicated_exchange.protocols.fix import NS_PER_SECOND, SOH
from replicated_exchange.protocols.fix_dictionary import VERSIONS
from replicated_exchange.protocols.fix_fields import FIELDS
from replicated_exchange.protocols.fix_validation import MULTIPLE_VALUES
from replicated_exchange.protocols.fix_values import value_name

_POLL_S: Final = 0.1
_FIELD: Final = re.compile("([1-9][0-9]{0,8})=(.*)", re.DOTALL)
_MSG_SEQ_NUM: Final = 34
_MSG_TYPE: Final = 35
_ROUTINE: Final = frozenset((8, 9, 10, 49, 52, 56))
"""These are the same in all messages of a connection, or say nothing new. A Logon shows them."""


class Field(NamedTuple):
    """`tag` is None for bytes that are no field."""

    tag: int | None
    name: str
    value: str
    meaning: str


def show_messages(
    config: Config, name: str | None, count: int, *, follows: bool, is_raw: bool
) -> None:
    """Print the last entries of a session, or of the refused connections without a name. Raises
    ExitWith and UsageError."""
    reader = MessageReader(config, name)
    entries = _poll(reader)[-count:]
    if not entries:
        say(_why_empty(config, name))
    if not follows:
        report(list(map(_facts, entries)), *(_line(each, is_raw=is_raw) for each in entries))
        return
    with contextlib.suppress(KeyboardInterrupt):
        while True:
            for each in entries:
                if wants_json():
                    print_json(_facts(each))
                else:
                    tell(_line(each, is_raw=is_raw))
            streams.stdout().flush()
            if streams.has_reader_gone():
                return
            system.sleep(_POLL_S)
            entries = _poll(reader)


def _poll(reader: MessageReader) -> list[LoggedMessage]:
    try:
        return reader.poll()
    except OSError as error:
        advice = "run the command as the user of the gateway"
        raise Failed(f"the messages cannot be read ({error}): {advice}") from error


def _why_empty(config: Config, name: str | None) -> str:
    """Raises ExitWith and UsageError if this machine will never have such messages."""
    gateways = [
        (each, gateway)
        for each in concerned(config)
        for gateway in each.processes(FIX, DROP_COPY, FIX_MARKET_DATA)
        if name is None or name in clients_of(each, gateway)
    ]
    if not gateways and name is None:
        raise click.UsageError("this exchange has no FIX gateway")
    if not gateways:
        raise click.UsageError(
            f"{name!r} is not a FIX session, and no refused Logon has named it. `exchange "
            "sessions` lists the sessions"
        )
    if not any((at / one.name).exists() for each, one in gateways for at in data_folders(each)):
        each, gateway = gateways[0]
        raise Failed(
            f"this machine has no messages of {name or 'refused connections'}: run the command on "
            f"the machine of {each.full_name(gateway.name)}, after that gateway has started"
        )
    if name is None:
        return "no connection has been refused"
    return (
        f"no client has named {name} so far. `exchange sessions --refused` shows the Logons with "
        "other CompIDs"
    )


def _facts(entry: LoggedMessage) -> dict[str, object]:
    fields = list(_fields(entry.frame))
    seq = _first(fields, _MSG_SEQ_NUM).value
    return {
        "time_ns": entry.time_ns,
        "direction": entry.direction,
        "seq": int(seq) if re.fullmatch("[0-9]{1,10}", seq) else None,
        "type": _first(fields, _MSG_TYPE).meaning,
        "message": entry.frame.decode("latin-1"),
        "fields": [each._asdict() for each in fields],
        "note": entry.note,
    }


def _line(entry: LoggedMessage, *, is_raw: bool) -> str:
    second, rest_ns = divmod(entry.time_ns, NS_PER_SECOND)
    time = f"{datetime.fromtimestamp(second, UTC):%Y-%m-%dT%H:%M:%S}.{rest_ns // 1_000_000:03d}Z"
    start = f"{time} {entry.direction:<4}"
    if entry.direction == "note":
        return f"{start} {entry.note}"
    fields = list(_fields(entry.frame))
    seq, kind = _first(fields, _MSG_SEQ_NUM), _first(fields, _MSG_TYPE)
    if is_raw or not (seq.value and kind.value):
        return f"{start} {'|'.join(_pieces(entry.frame))}"
    fields.remove(seq)
    fields.remove(kind)
    shown = (each for each in fields if kind.value == "A" or each.tag not in _ROUTINE)
    head = f"{start} {seq.value} {kind.meaning or 'MsgType'}({kind.value})"
    return " | ".join((head, *map(_text, shown)))


def _text(field: Field) -> str:
    if field.tag is None:
        return field.value
    name = f"{field.name}({field.tag})" if field.name else field.tag
    # In quotes, a value with the separator cannot pass for two fields.
    value = json.dumps(field.value, ensure_ascii=False) if "|" in field.value else field.value
    return f"{name}={value} ({field.meaning})" if field.meaning else f"{name}={value}"


def _first(fields: list[Field], tag: int) -> Field:
    return next((each for each in fields if each.tag == tag), Field(tag, "", "", ""))


def _pieces(frame: bytes) -> list[str]:
    return [as_text(each) for each in frame.decode("latin-1").split(SOH)]


def _fields(frame: bytes) -> Iterator[Field]:
    pieces = _pieces(frame.removesuffix(SOH.encode())) if frame else []
    for piece in pieces:
        found = _FIELD.fullmatch(piece)
        if found is None:
            yield Field(None, "", piece, "")
            continue
        tag, value = int(found[1]), found[2]
        name, type_name = _known_fields(pieces[0]).get(tag, ("", ""))
        words = value.split(" ") if type_name == MULTIPLE_VALUES else [value]
        meanings = [value_name(tag, word) for word in words]
        yield Field(tag, name, value, " ".join(meanings) if all(meanings) else "")


def _known_fields(begin: str) -> dict[int, tuple[str, str]]:
    """The name and type of each tag, for a message that starts with this field."""
    return _fields_of(next((n for n, one in VERSIONS.items() if begin == f"8={one.name}"), ""))


@cache
def _fields_of(version: str) -> dict[int, tuple[str, str]]:
    """FIX 4.2 has other names for some fields."""
    known = {
        int(tag): (name, type_name)
        for type_name, text in FIELDS.items()
        for tag, name in map(str.split, text.split(","))
    }
    if version:
        own = VERSIONS[version]
        known |= {tag: (name, own.types[tag]) for tag, name in own.names.items()}
    return known
