"""Compares Python, the databases and the libraries with their lowest versions."""

from __future__ import annotations

import platform
import sqlite3
from collections.abc import Iterator
from contextlib import closing
from importlib import metadata
from typing import Final

from replicated_exchange.cluster.machine import versions
from replicated_exchange.cluster.machine.extras import EXTRAS, how_to_install
from replicated_exchange.cluster.machine.versions import is_older, lowest_of
from replicated_exchange.exchange.config.process_table import POST_TRADE
from replicated_exchange.exchange.doctor.check import Check, Fault, judged, of_faults, skipped
from replicated_exchange.exchange.doctor.machine import Machine
from replicated_exchange.exchange.records.store_location import store_location
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.store.connect import connect

_PROGRAM: Final = "replicated-exchange"


def checks(machine: Machine) -> Iterator[Check]:
    """The group `versions`."""
    try:
        declared = metadata.metadata(_PROGRAM)
    except metadata.PackageNotFoundError:
        why = "this program runs without being installed"
        yield from (skipped(f"versions.{name}", why) for name in ("python", "libraries"))
    else:
        found, (_, lowest) = platform.python_version(), lowest_of(declared["Requires-Python"])
        remedy = f"Install this program with Python {lowest} or newer."
        is_ok = not is_older(found, lowest)
        yield judged("versions.python", f"Python is {found}", is_ok=is_ok, remedy=remedy)
        required = [
            each.partition(";")[0].strip()
            for each in metadata.requires(_PROGRAM) or ()
            if "extra ==" not in each
        ]
        fine = "no library is missing or too old"
        yield of_faults("versions.libraries", _libraries(machine, required), fine)
    if any(each.kind.uses_sqlite for each in machine.processes):
        found = f"SQLite is {sqlite3.sqlite_version}"
        remedy = f"Install {versions.SQLITE} or newer. {versions.NEWER_SQLITE}."
        yield judged("versions.sqlite", found, is_ok=not versions.old_sqlite(), remedy=remedy)
    else:
        yield skipped("versions.sqlite", "no process of this machine uses SQLite")


def _configured_extras(machine: Machine) -> set[str]:
    config = machine.config
    if all(each.kind is not POST_TRADE for each in machine.processes):
        return set()
    needs = {
        "postgres": config.store.enabled and config.store.postgres,
        "kafka": config.kafka.brokers,
        "s3": config.archive.s3,
    }
    return {extra for extra, is_needed in needs.items() if is_needed}


def _libraries(machine: Machine, required: list[str]) -> Iterator[Fault]:
    """An extra that nothing needs may be missing. If it is there, a command may use it."""
    needed = {*required, *(each for name in _configured_extras(machine) for each in EXTRAS[name])}
    found = {}
    for requirement in sorted(needed.union(*EXTRAS.values())):
        name, lowest = lowest_of(requirement)
        try:
            if is_older(version := metadata.version(name), lowest):
                found[requirement] = f"{name} is {version}, but {lowest} or newer is needed"
        except metadata.PackageNotFoundError:
            if requirement in needed:
                found[requirement] = f"{name} is not installed"
    return (Fault(text, how_to_install(*found)) for text in found.values())


def server_checks(machine: Machine) -> Iterator[Check]:
    """The group `postgres`. The connection itself refuses a server that the store cannot use."""
    if "postgres" not in _configured_extras(machine):
        yield skipped("postgres.server", "no process of this machine writes to PostgreSQL")
        return
    try:
        with closing(connect(store_location(machine.config), writes=False)) as database:
            database.begin()
            (version,) = database.one("SHOW server_version") or ("",)
    except Unavailable as error:
        remedy = "Correct that; docs/records/store.md says what the store needs of its server."
        yield Check("postgres.server", False, str(error), remedy)
    else:
        yield Check("postgres.server", True, f"PostgreSQL is {version}")
