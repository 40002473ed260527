"""Compares the exchange.toml of two sites.

The post-trade process of each site leaves the digests of its configuration at the nodes of both
(cluster/client_port/notes.py). So a command needs no access to the other site, and can compare
after its loss.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from typing import Final, NamedTuple

from replicated_exchange.cluster.client_port.note_board import DIGESTS
from replicated_exchange.cluster.client_port.notes import Notes, pack_note
from replicated_exchange.exchange.config.errors import ConfigError, several
from replicated_exchange.exchange.config.file import FILE_NAME, Config, change_mark
from replicated_exchange.exchange.config.shared_keys import (
    Digests,
    differing_keys,
    digests_of,
    with_present_clients,
)
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.folders.exchange_ids import has_own_archive
from replicated_exchange.exchange.terminal.output import WarningLine

REMEDY: Final = "Correct the file that is wrong, and restart the processes of its site"
_NAMED_MAX: Final = 20
_PATIENCE_S: Final = 3.0


class Comparison(NamedTuple):
    """`keys` differ between the sites. `unknown` says why nothing could be compared."""

    keys: tuple[str, ...] = ()
    text: str = ""
    unknown: str = ""

    def warnings(self) -> list[str]:
        return [WarningLine(f"{self.text}. {REMEDY}")] if self.keys else []


def _digests(config: Config) -> Digests:
    return digests_of(config, has_own_archive=has_own_archive(config))


class FileNote:
    """Keeps the note of a post-trade process up to date."""

    def __init__(self, config: Config, notes: Notes) -> None:
        self._config, self._notes = config, notes
        self._read_at: tuple[int, ...] | None = None

    async def write(self) -> None:
        """Call it periodically. Raises ValueError."""
        if (mark := self._mark()) != self._read_at:
            self._read_at = mark
            self._notes.write(DIGESTS, (), await asyncio.to_thread(self._packed))

    def _mark(self) -> tuple[int, ...]:
        """The lists in CSV files usually lie beside exchange.toml."""
        if (source := self._config.source) is None:
            return ()
        with contextlib.suppress(OSError):
            files = (path.stat() for path in sorted(source.parent.glob("*.csv")))
            marks = (n for each in files for n in (each.st_mtime_ns, each.st_size))
            return (*change_mark(source), *marks)
        return ()

    def _packed(self) -> bytes:
        with contextlib.suppress(ConfigError):  # the gateways keep their clients, too
            self._config = with_present_clients(self._config)
        return pack_note(json.dumps(_digests(self._config)).encode())


async def compare_sites(config: Config) -> Comparison:
    """Compare each other site with this file, and with the processes that run at its site."""
    here, names = config.sites.here, list(dict.fromkeys(config.node_sites.values()))
    if not names:
        return Comparison(unknown="the exchange has one site")
    try:
        noted = await _read_notes(config)
    except ConfigError as error:
        return Comparison(unknown=str(error))
    own, *others = sorted(names, key=lambda name: name != here)
    found = [_compare(config, own, other, noted) for other in others if other in noted]
    if not found or not (here or own in noted):
        missing = own if found else others[0]
        return Comparison(
            unknown=f"no post-trade process of site {missing} has reported its {FILE_NAME}"
        )
    keys = dict.fromkeys(key for each in found for key in each.keys)
    return Comparison(tuple(keys), "; ".join(each.text for each in found if each.keys))


def _compare(config: Config, own: str, other: str, noted: dict[str, Digests]) -> Comparison:
    running = differing_keys(noted[own], noted[other]) if own in noted else []
    written = differing_keys(_digests(config), noted[other]) if config.sites.here else running
    sentences = []
    if written:
        keys = several(written, most=_NAMED_MAX)
        sentences.append(f"the {FILE_NAME} of sites {own} and {other} differ in {keys}")
    if outdated := sorted({*running} - {*written}):
        sentences.append(
            f"the processes of site {own} were started with a file that differs from that of site "
            f"{other} in {several(outdated, most=_NAMED_MAX)}"
        )
    return Comparison((*written, *outdated), "; ".join(sentences))


async def _read_notes(config: Config) -> dict[str, Digests]:
    """By site, from the nodes of this one."""
    here, exchange_id = config.sites.here, config.cluster.id
    near = Nodes.for_anybody(config).here()
    owner, nodes, tls = config.posttrade.client_id, near.addresses, near.tls
    noted = {}
    with (
        contextlib.closing(Notes(owner, here, nodes, nodes, tls, lambda: exchange_id)) as notes,
        contextlib.suppress(TimeoutError),
    ):
        async with asyncio.timeout(_PATIENCE_S):
            for site, found in (await notes.find(DIGESTS)).items():
                with contextlib.suppress(ValueError, TypeError):
                    noted[site] = dict(json.loads(await notes.read(found) or b""))
    return noted
