"""The checks of `exchange config check` for the processes of this machine, and expiry dates."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import UTC, datetime

from replicated_exchange.cluster.members.access import OPERATOR
from replicated_exchange.exchange.checks.stored_configuration import check_feed_session
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.exposure import findings
from replicated_exchange.exchange.config.settings import tls_settings
from replicated_exchange.exchange.doctor.check import Check, Fault, of_faults, skipped
from replicated_exchange.exchange.doctor.machine import Machine
from replicated_exchange.exchange.folders.certificates import Found, certificates_of
from replicated_exchange.exchange.machine.processes import (
    check_no_unfinished_restore,
    check_not_nested,
)
from replicated_exchange.exchange.wiring.running import WARN_DAYS


def checks(machine: Machine) -> Iterator[Check]:
    """The group `configuration`."""
    names = [each.name for each in machine.processes]
    remedy = "Change the keys that the finding names; `exchange config check` shows all warnings."
    unsafe = [Fault(one.text, remedy) for one in findings(machine.config, names) if one.is_unsafe]
    yield of_faults("configuration.exposure", unsafe, "no port or file is unsafe")
    yield of_faults("configuration.data", _data(machine), "the data folder matches exchange.toml")


def _data(machine: Machine) -> Iterator[Fault]:
    try:
        check_no_unfinished_restore(machine.config)
        check_not_nested(machine.config)
        for node in machine.nodes:
            check_feed_session(machine.config, node.number)
    except (ConfigError, OSError) as error:
        remedy = (
            "Use the exchange.toml that belongs to this data folder (docs/operate/runbooks.md)."
        )
        yield Fault(str(error), remedy)


def certificate_checks(machine: Machine) -> Iterator[Check]:
    """The group `certificates`. The operator's certificate counts where this machine has it."""
    config, names = machine.config, [each.name for each in machine.processes]
    if (files := tls_settings(config, OPERATOR)) and files.certificate.exists():
        names.append(OPERATOR)
    faults, found = [], set[Found]()
    replace = (
        "Replace the files, and restart one process after the other (docs/operate/runbooks.md)."
    )
    for name in names:
        try:
            for one in certificates_of(config, name):
                found.update(filter(None, (one, one.authority)))
        except ConfigError as error:
            faults.append(Fault(str(error).rpartition("; example: ")[0], replace))
    if not (found or faults):
        why = "the processes of this machine use no TLS"
        yield from (skipped(f"certificates.{name}", why) for name in ("valid", "expiry"))
        return
    yield of_faults(
        "certificates.valid",
        faults,
        "each certificate matches its name, its key and the certificate authority",
    )
    if not found:
        yield skipped("certificates.expiry", "no certificate is valid")
        return
    by_date = sorted(found, key=lambda each: (each.not_after, each.path))
    soon = (
        Fault(f"{each.path} expires on {each.not_after:%Y-%m-%d}", replace)
        for each in by_date
        if each.days_left < WARN_DAYS
    )
    days = (by_date[0].not_after - datetime.now(UTC)).days
    yield of_faults("certificates.expiry", soon, f"the first one expires in {days} days")
