"""The kinds of changes that a restore or a rescue takes back."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

UNDONE: Final = {
    "payments": "payments",
    "venue_fills": "fills at venues",
    "revocations": "revocations of users, keys, invitation codes, sessions and roles",
    "kill_switches": "kill switches",
    "statuses": "statuses and halts",
    "lowered_limits": "lowered limits",
    "password_changes": "password changes and logouts",
    "kyc_states": "KYC reviews, rejections and closures",
    "erasures": "erasures of persons",
}
"""By their names in --json."""

_OF_PARTITION: Final = {
    "local_changes": "deliveries, halts, kill switches, corporate actions and busts in its "
    "instruments"
}
"""A further partition gets the common data and the stops from the others again."""
_NOTIFICATIONS: Final = (
    "The notification settings are restored too: deleted or paused webhooks and mail addresses are "
    "active again, and renewed secrets have their old values. Check `exchange users notifications "
    "list` BEFORE the post-trade process starts."
)


def warnings_of(folders: Collection[str]) -> list[str]:
    """The sentences about what the restore of these folders takes back, besides the log."""
    return [_NOTIFICATIONS] if "notifications" in folders else []


def undone_warning(
    since: str, runbook: str, folders: Collection[str] = (), partition: int = 0
) -> str:
    """The sentences for an operator. `since` names the point to which the exchange returns, and
    `folders` are those that a restore creates."""
    what = "; ".join((_OF_PARTITION if partition else UNDONE).values())
    where = f" in partition {partition}" * bool(partition)
    controls = (
        f"UNDONE{where} since {since}: {what}. `exchange recovery confirm-restore` repeats what it "
        f'lists. For the rest, follow "{runbook}" in docs/operate/runbooks.md.'
    )
    return "\n".join([controls, *warnings_of(folders)])


def undone_facts(
    since: str, runbook: str, folders: Collection[str] = (), partition: int = 0
) -> dict[str, object]:
    """The same for --json."""
    warning = undone_warning(since, runbook, folders, partition).replace("\n", " ")
    return {"undone": list(_OF_PARTITION if partition else UNDONE), "warning": warning}
