"""The controls that a restore or a rescue takes back, and how an operator repeats them."""

from __future__ import annotations

from typing import Final

UNDONE: Final = {
    "revocations": "revocations of users, keys, sessions and roles",
    "kill_switches": "kill switches",
    "statuses": "statuses and halts",
    "lowered_limits": "lowered limits",
    "password_changes": "password changes and logouts",
}
"""By their names in --json."""

_NUMBERS: Final = (
    "No number is used again: those of events, orders, trades and feed messages jump ahead, and "
    "clients that resume in the lost part are refused."
)


def undone_warning(since: str, runbook: str) -> str:
    """The sentences for an operator. `since` names the point to which the exchange returns."""
    return (
        f"UNDONE since {since}: {'; '.join(UNDONE.values())}. Repeat them BEFORE trading resumes: "
        f'start only the nodes, and follow "{runbook}" in docs/runbooks.md.\n{_NUMBERS}'
    )


def undone_facts(since: str, runbook: str) -> dict[str, object]:
    """The same for --json."""
    return {"undone": list(UNDONE), "warning": undone_warning(since, runbook).replace("\n", " ")}
