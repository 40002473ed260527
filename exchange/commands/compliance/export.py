"""export: the order records of a period, in the formats of regulators."""

from __future__ import annotations

import contextlib
import gzip
import hashlib
import os
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import IO, Final, Unpack

import click

from replicated_exchange.cluster.errors import ClientRefused, NoQuorum, Unreachable
from replicated_exchange.cluster.machine import disk_steps, system
from replicated_exchange.exchange.commands.compliance.reference import identifiers_of_nodes
from replicated_exchange.exchange.commands.compliance.short_codes import (
    opened_register,
    register_option,
)
from replicated_exchange.exchange.commands.dates import local_calendar
from replicated_exchange.exchange.commands.options import Failed, Function, cli, config_verb
from replicated_exchange.exchange.commands.records.report import (
    Filters,
    Reading,
    filter_options,
    opened,
    selection_of,
)
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.terminal.output import counted, joined, report, warn
from replicated_exchange.oms.state.identifiers import Identifiers
from replicated_exchange.posttrade.exports.cat import Cat
from replicated_exchange.posttrade.exports.gaps import Gaps
from replicated_exchange.posttrade.exports.parties import Directory
from replicated_exchange.posttrade.exports.records import Record
from replicated_exchange.posttrade.exports.rts24 import NO_ISIN, NO_MIC, Rts24

_PIECE_BYTES: Final = 1 << 20
_REMEDIES: Final = {
    NO_MIC: "the exchange has no MIC on {}: run `exchange compliance reference exchange --mic MIC`",
    NO_ISIN: (
        "there is no ISIN of {}: run `exchange compliance reference instrument SYMBOL --isin ISIN`"
    ),
}


@cli.group(
    "compliance export",
    epilog="Example: exchange compliance export rts24 --day 2030-01-31 --output orders.xml",
)
def export() -> None:
    """Write the order records of a period for a regulator.

    Exports come from the reporting store, with the reference data that held on each day. Each file
    says which fields it lacks.
    """


def _options(function: Function) -> Function:
    output = click.option(
        "--output",
        type=click.Path(path_type=Path, dir_okay=False),
        required=True,
        metavar="FILE",
        help="The file to write; compressed if its name ends with .gz.",
    )
    for option in reversed([*filter_options(), output]):
        function = option(function)
    return function


class _Options(Filters):
    output: Path


class _Export:
    """One file. Its head states facts about all records, so these wait in a temporary file."""

    def __init__(self, config: Config, options: _Options) -> None:
        self.selection = selection_of(options, local_calendar(config))
        self._config, self._reading = config, Reading(config, self.selection)
        self._path: Path = options["output"]
        if not self._path.parent.is_dir():
            raise click.UsageError(
                f"the folder {self._path.parent} does not exist: create it first"
            )
        self._reading.refuse_unknown_names()
        self.identifiers = self._identifiers()
        self.event_seq: int = self._reading.state["event_seq"]
        self.exchange_id: str = self._reading.state["exchange_id"]
        self.warnings = self._reading.gaps()
        self.now_ns = system.time_ns()
        if self.selection.from_ns < self.now_ns < self.selection.to_ns:
            self.warnings.append("the period has not ended, so more records may follow")
        filters = zip(self.selection._fields[2:], self.selection[2:], strict=True)
        self.filters = [f"only records with {name} {value}" for name, value in filters if value]
        if numbers := self._reading.ends.get("event_seqs"):
            self.filters.append(f"the partitions' records reach the events {joined(numbers)}")
        elif config.partitions:
            self.filters.append(f"only records of partition {config.partition}")

    def _identifiers(self) -> Identifiers:
        """A store that starts late, or is behind, may lack values that the nodes have."""
        stored = Identifiers(self._reading.open("identifiers"))
        if self._reading.has_nodes:
            with contextlib.suppress(ClientRefused, NoQuorum, Unreachable):
                return identifiers_of_nodes(self._config)
        return stored

    @property
    def period(self) -> tuple[int, int]:
        """A period without an end ends now."""
        from_ns, to_ns = self.selection[:2]
        return from_ns, to_ns if to_ns < 2**63 - 1 else max(self.now_ns, from_ns + 1)

    def records(self) -> Iterator[Record]:
        return map(Record.from_json, self._reading.open("order_records", selection=self.selection))

    def write(self, lines: Iterable[str], ends: Callable[[], tuple[str, str]]) -> str:
        """Return the SHA-256 of the file. `ends` gives its head and its tail."""
        is_compressed, digest = self._path.suffix == ".gz", hashlib.sha256()
        is_file = self._path.is_file() or not self._path.exists()
        with disk_steps.temporary_file(self._path.parent if is_file else None) as body:
            _spool(lines, body, is_compressed)
            head, tail = (
                gzip.compress(x.encode()) if is_compressed else x.encode() for x in ends()
            )
            body.seek(0)
            with opened(self._path) as file:
                if is_file:
                    os.fchmod(file.fileno(), 0o600)
                for pieces in ([head], iter(lambda: body.read(_PIECE_BYTES), b""), [tail]):
                    for piece in pieces:
                        digest.update(piece)
                        file.write(piece)
        return digest.hexdigest()

    def end(self, count: int, gaps: Gaps, sha256: str) -> None:
        for sentence in self.warnings:
            warn(sentence)
        lines = [f"wrote {counted(count, 'record')} to {self._path}; SHA-256 {sha256}"]
        for row in gaps.rows():
            if number := row.get("records"):
                lacks = "left out" if row["field"] == "record" else f"without {row['field']}"
                examples = f" ({joined(row['examples'])})" if row["examples"] else ""
                lines.append(f"{counted(number, 'record')} {lacks}: {row['reason']}{examples}")
        facts = {"file": str(self._path), "records": count, "sha256": sha256}
        report(facts | {"warnings": self.warnings, "lacks": gaps.rows()}, *lines)


def _spool(lines: Iterable[str], body: IO[bytes], is_compressed: bool) -> None:
    """Several parts of gzip in a row are one file of gzip."""
    if is_compressed:
        with gzip.open(body, "wt", 6, encoding="utf-8", newline="") as text:
            text.writelines(lines)
    else:
        body.writelines(line.encode() for line in lines)


@config_verb(
    export, "rts24", "exchange compliance export rts24 --day 2030-01-31 --output orders.xml"
)
@_options
@register_option
@click.option("--incomplete", is_flag=True, help="Leave out the records that have no ISIN or MIC.")
def rts24(
    config: Config, register: Path | None, incomplete: bool, **options: Unpack[_Options]
) -> None:
    """Write MiFID II order records as ISO 20022 auth.113.001.01.

    The file has each event of each order, rejected orders and cancels, the trading phases and the
    indications of auctions. It has personal data, so only its owner may read it.
    """
    job = _Export(config, options)
    with opened_register(config, register, writes=False) as codes:
        file = Rts24(Directory(job.identifiers, codes.find))

        def ends() -> tuple[str, str]:
            for gap, remedy in _REMEDIES.items():
                if (names := file.gaps.examples(gap)) and not (incomplete and file.count):
                    raise Failed(
                        f"nothing was written, because {remedy.format(joined(names))}, with --from "
                        "for a past day. --incomplete leaves such records out"
                    )
            if not file.count:
                why = "".join(f"; {sentence}" for sentence in job.warnings)
                raise Failed(f"nothing was written: the message needs a record, and has none{why}")
            notes = [*job.warnings, *job.filters]
            return file.head(*job.period, job.now_ns), file.tail(job.event_seq, notes)

        sha256 = job.write(file.lines(job.records()), ends)
    job.end(file.count, file.gaps, sha256)


@config_verb(export, "cat", "exchange compliance export cat --day 2030-01-31 --output events.json")
@_options
def cat(config: Config, **options: Unpack[_Options]) -> None:
    """Write order events in the form of the US Consolidated Audit Trail.

    Each line is a JSON object, as a member that runs an ATS reports it. The first line says that
    the file is an extract, not a submission.
    """
    job = _Export(config, options)
    file = Cat(Directory(job.identifiers, lambda *_: None), job.exchange_id)
    notes = [*job.warnings, *job.filters]
    sha256 = job.write(
        file.lines(job.records()), lambda: (file.head(*job.period, job.event_seq, notes), "")
    )
    job.end(file.count, file.gaps, sha256)
