"""The controls that a restore or a rescue takes back, and how an operator repeats them."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

UNDONE: Final = {
    "revocations": "revocations of users, keys, invitation codes, sessions and roles",
    "kill_switches": "kill switches",
    "statuses": "statuses and halts",
    "lowered_limits": "lowered limits",
    "password_changes": "password changes and logouts",
    "kyc_states": "KYC reviews, rejections and closures",
    "erasures": "erasures of persons",
}
"""By their names in --json."""

_NUMBERS: Final = (
    "No number is used again: those of events, orders, trades and feed messages jump ahead, and "
    "clients that resume in the lost part are refused."
)
_OF_PARTITION: Final = {
    "local_changes": "halts, kill switches, corporate actions and busts in its instruments"
}
"""A further partition gets the common data and the stops from the others again."""
_FINDINGS: Final = (
    "If a KYC provider is connected, have it send its results since then again BEFORE any payout: "
    "its findings in the lost events are gone, and nothing names their accounts."
)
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
    if partition:
        return (
            f"UNDONE in partition {partition} since {since}: {'; '.join(_OF_PARTITION.values())}. "
            "Repeat them BEFORE its relays start. It takes no orders until they have compared its "
            f"cash with all other partitions.\n{_NUMBERS}"
        )
    controls = (
        f"UNDONE since {since}: {'; '.join(UNDONE.values())}. Repeat them BEFORE trading resumes: "
        f'start only the nodes, and follow "{runbook}" in docs/operate/runbooks.md.'
    )
    return "\n".join([controls, _FINDINGS, *warnings_of(folders), _NUMBERS])


def undone_facts(
    since: str, runbook: str, folders: Collection[str] = (), partition: int = 0
) -> dict[str, object]:
    """The same for --json."""
    warning = undone_warning(since, runbook, folders, partition).replace("\n", " ")
    return {"undone": list(_OF_PARTITION if partition else UNDONE), "warning": warning}
