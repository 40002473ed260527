"""Whether the keys that no backup has are saved.

This check only warns: a new exchange has saved nothing, and each new customer adds a key.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from replicated_exchange.exchange.doctor.check import Check, skipped
from replicated_exchange.exchange.doctor.machine import Machine
from replicated_exchange.exchange.terminal.output import counted, time_text

_NAME: Final = "keys.saved"
_TASK: Final = "Run `exchange recovery save-keys FILE`"


def checks(machine: Machine) -> Iterator[Check]:
    """The group `keys`."""
    from replicated_exchange.exchange.backups.saved_keys import MachineKeys, summary  # noqa: PLC0415
    from replicated_exchange.exchange.folders.personal_data import PersonalData, PersonalDataError  # noqa: PLC0415

    home = machine.config.of_partition(0)
    try:
        missing = PersonalData(home.data_dir, home.kyc.mirrors).without_keys()
        last, unsaved = MachineKeys(machine.config).unsaved()
    except (OSError, PersonalDataError) as error:
        yield skipped(_NAME, f"the keys cannot be read: {error}")
        return
    if missing:
        found = f"no key opens the personal data of {counted(missing, 'account')}"
        yield Check(_NAME, True, f"{found}. Run `exchange recovery restore-keys FILE`", warns=True)
        return
    if last is None:
        found = "the keys have never been saved, "
        found += "and no backup has" if unsaved else "but no data depends on one yet"
    else:
        when = time_text(last.time_ns, machine.config.trading_day.time_zone)
        found = f"the keys were saved at {when}{'; new or changed since:' * bool(unsaved)}"
    if unsaved:
        found += f" {summary(unsaved)}. {_TASK}"
    yield Check(_NAME, True, found, warns=bool(unsaved))
