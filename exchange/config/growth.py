"""The text of exchange.toml with one more partition."""

from __future__ import annotations

import tomllib
from collections.abc import Callable, Iterable
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from replicated_exchange.cluster.settings import Address
from replicated_exchange.exchange.config import added_sessions
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config, resolved
from replicated_exchange.exchange.config.partitions import (
    PartitionSection,
    Ports,
    table_text,
    usual_ports,
)
from replicated_exchange.exchange.config.sections import Addresses
from replicated_exchange.oms.commands.partitions import HOME, PARTITIONS_MAX

_TRIES: Final = 20
_STEP: Final = 100 * PARTITIONS_MAX
"""From the ports of one try to those of the next, past the hundreds of the other partitions."""


def with_new_partition(
    config: Config,
    text: str,
    symbols: str,
    listed: Iterable[str],
    is_free: Callable[[Config], bool],
) -> tuple[str, Config]:
    """The file's text with the new tables at its end, and the new partition. `config` is home's,
    and `listed` has the instruments of the exchange, which keep their places. `is_free` says
    whether the new ports of a partition can be used. Raises ConfigError."""
    assert config.source is not None, "the caller has read the text from it"
    number = len(config.partitions) or 1
    known = {*listed, *(config.whole or config).by_name("instruments")}
    section = PartitionSection(number, symbols)
    section = replace(section, excluded=tuple(sorted(filter(section.has, known))))
    text, folder = text.removesuffix("\n") + "\n", config.source.resolve().parent
    sections = [section] if config.partitions else [PartitionSection(HOME), section]
    problem = "other programs use them"
    for shift in range(0, _TRIES * _STEP, _STEP):
        grown = text + "".join(
            table_text(replace(each, addresses=_ports(config.addresses, each.number, shift)))
            for each in sections
        )
        try:
            home = replace(_read(grown, folder), source=config.source)
        except ConfigError as error:
            problem = problem if shift else str(error)
            continue
        if all(is_free(home.of_partition(each.number)) for each in sections):
            return grown, home.of_partition(number)
    raise ConfigError("partitions", f"found no addresses for partition {number}: {problem}")


def _read(text: str, folder: Path) -> Config:
    try:
        return resolved(tomllib.loads(text), folder, added_sessions.read(folder))
    except tomllib.TOMLDecodeError as error:
        raise ConfigError("partitions", "write it as tables [[partitions]]") from error


def _ports(of_home: Addresses, number: int, shift: int) -> Ports:
    """Each process is on the machine of its counterpart at home, and a relay on that of a node."""

    def moved(key: str, value: Any) -> Any:
        theirs = getattr(of_home, "node_raft" if key == "relay" else key)
        if isinstance(value, Address):
            return Address(theirs.host, value.port + shift)
        pairs = zip(value, theirs, strict=False)
        return tuple(Address(other.host, own.port + shift) for own, other in pairs)

    return tuple((key, moved(key, value)) for key, value in usual_ports(of_home, number))
