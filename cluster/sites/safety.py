"""The settings that decide the safety of two sites, while they change. Pure.

The waiting site is promoted with the last value in its log, and it may lack the end of the log. So
the membership keeps each former value on which that site may still rely, and the active site obeys
all of them until the waiting site has stored the change:

* A lease lasts as long as the shortest of them allows.
* While they name different witnesses, only the nodes of the waiting site grant leases. Every
  promotion seals those, whichever witness it asks.

An operator can force the second rule out of the way. The active site then still asks the former
witness, and stops if that knows of a promotion.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, TypeAlias

from replicated_exchange.cluster.machine.address import Address
from replicated_exchange.cluster.members.membership import Safety
from replicated_exchange.cluster.node_status import SafetySettings
from replicated_exchange.cluster.sites.fence import FORMER_WITNESS, WITNESS

SINCE_RULES: Final = 6
"""Programs of older rules cannot read a membership with these settings."""
_VALUES_MAX: Final = 8
_KEYS: Final = (
    "addresses.witness",
    "sites.lease_s",
    "sites.wait_for_disk",
    "sites.automatic_promotion",
)

Values: TypeAlias = tuple[Safety, ...]
"""The former values, and last the one that is wanted."""


def changed(values: Values, new: Safety, *, forces: bool = False) -> Values:
    """Return the values after a change to `new`. Raises ValueError."""
    last = values[-1]
    former = dict.fromkeys(
        each.plain
        for each in values
        if each.witness and (each.witness != new.witness or each.lease_s < new.lease_s)
    )
    if len(former) >= _VALUES_MAX:
        raise ValueError(
            f"the other site has not stored the last {len(former)} changes: connect it first"
        )
    stays_forced = last.is_forced and last.witness == new.witness
    is_forced = (forces or stays_forced) and former_witness((*former, new)) is not None
    return (*former, new._replace(is_forced=is_forced))


def former_witness(values: Values) -> Safety | None:
    """Return the oldest value with another witness than the wanted one."""
    return next((each for each in values if each.witness not in (None, values[-1].witness)), None)


def witnesses_of(values: Values) -> dict[int, Address]:
    """Return the witnesses that a node asks, by target."""
    former = former_witness(values)
    named = {WITNESS: values[-1].witness, FORMER_WITNESS: former.witness if former else None}
    return {target: address for target, address in named.items() if address is not None}


def depends_on_other_site(values: Values) -> bool:
    """Whether only the nodes of the waiting site can grant a lease."""
    return former_witness(values) is not None and not values[-1].is_forced


def facts_of(value: Safety) -> SafetySettings:
    """Return the settings for JSON."""
    witness = None if value.witness is None else str(value.witness)
    return {
        "witness": witness,
        "lease_s": value.lease_s,
        "wait_for_disk": str(value.wait_for_disk),
        "automatic_promotion": value.is_automatic,
    }


def value_text(value: object) -> str:
    """Return a value of `facts_of` for a sentence."""
    return str(value).lower() if value is None or isinstance(value, bool) else str(value)


def differences(file: Safety, other: Safety) -> Iterator[tuple[str, str]]:
    """Yield each key that differs with its value in `file`, and then its `other` value."""
    values = facts_of(file).values(), facts_of(other).values()
    for key, ours, theirs in zip(_KEYS, *values, strict=True):
        if ours != theirs:
            yield f"{key} = {value_text(ours)}", value_text(theirs)


def difference_text(whose: str, file: Safety, logged: Safety) -> str:
    """Return the warning about a file that differs from the log; "" if it does not."""
    found = [f"{ours}, but the log has {theirs}" for ours, theirs in differences(file, logged)]
    if not found:
        return ""
    return (
        f"{whose} has {'; '.join(found)}. The values in the log apply: correct the file, or change "
        "the log with `exchange site set`"
    )


def rival_text(site: str, epoch: int) -> str:
    """Return why no change is possible, not even by force."""
    return (
        f"site {site} has been promoted in epoch {epoch}, or is being promoted, so this site must "
        "not take orders: see docs/operate/disaster-recovery.md, The old site returns"
    )
