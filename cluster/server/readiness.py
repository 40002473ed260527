"""The answer of /readyz as a value, and the sentences that have a meaning for programs.

These sentences are a format, and must not change. A roll asks processes of the previous release,
and on Kubernetes it sees only the output of `exchange run healthcheck`. Both give a
sentence alone.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from enum import Enum, auto
from typing import Final

WAITS: Final = "spare: "
"""Starts the answer while a process waits for the name of its pair."""
IS_READY: Final = f"{WAITS}ready to take over"
RAN_ALONE: Final = "the other process has run without a spare; restart it with this configuration"

_SITE: Final = re.compile(r"waits until site (.*) takes orders")
_CONSENT: Final = re.compile(r"run `exchange recovery take-over \S+` on its machine$")
_CONFIRMATION: Final = "recovery confirm-restore"
_SKIP: Final = "recovery skip-gap"


def site_text(site: str) -> str:
    """The answer of a process at the site that does not take orders."""
    return f"waits until site {site} takes orders"


def consent_text(name: str) -> str:
    """Ends each reason of a spare that an operator can override."""
    return f"run `exchange recovery take-over {name}` on its machine"


class ProcessState(Enum):
    SERVES = auto()
    SILENT = auto()
    NOT_READY = auto()
    """It has the task of serving, but cannot do so at present."""
    WAITS_FOR_SITE = auto()
    SPARE_READY = auto()
    """Another process holds the name, and this one could replace it."""
    SPARE_OF_SINGLE = auto()
    """It cannot take over, because the other process was started without a spare."""
    SPARE_NOT_READY = auto()


_OF_SPARES: Final = (
    ProcessState.SPARE_READY,
    ProcessState.SPARE_OF_SINGLE,
    ProcessState.SPARE_NOT_READY,
)


@dataclass(frozen=True, slots=True)
class Readiness:
    state: ProcessState
    reason: str = ""
    """For people: why the process does not serve."""
    site: str | None = None
    """The site for which it waits."""
    needs_consent: bool = False
    """It waits for `exchange recovery take-over`."""
    needs_confirmation: bool = False
    """It waits for `exchange recovery confirm-restore`."""
    needs_skip: bool = False
    """It waits for an archive, or for `exchange recovery skip-gap`."""

    @property
    def serves(self) -> bool:
        return self.state is ProcessState.SERVES

    @property
    def is_silent(self) -> bool:
        return self.state is ProcessState.SILENT

    @property
    def is_spare(self) -> bool:
        """Whether it waits for the name of its pair, ready or not."""
        return self.state in _OF_SPARES

    @property
    def can_take_over(self) -> bool:
        return self.state is ProcessState.SPARE_READY

    @property
    def is_well(self) -> bool:
        return self.serves or self.can_take_over

    @property
    def holds_name(self) -> bool:
        """Whether it is the one of its pair that serves, ready or not."""
        return self.state in (ProcessState.SERVES, ProcessState.NOT_READY)

    @property
    def predicate(self) -> str:
        """The reason in the form that can follow the name of a spare."""
        return self.reason.removeprefix(WAITS)


SERVES: Final = Readiness(ProcessState.SERVES)
SILENT: Final = Readiness(ProcessState.SILENT, "no answer")


def readiness_in(reason: str) -> Readiness:
    """Read the sentence of a process that has answered; "" means that it serves. Only this function
    looks at the words, so that all others decide by the value."""
    if not reason:
        return SERVES
    site = _SITE.fullmatch(reason)
    if reason.startswith(IS_READY):
        state = ProcessState.SPARE_READY
    elif reason.endswith(RAN_ALONE):
        state = ProcessState.SPARE_OF_SINGLE
    elif reason.startswith(WAITS):
        state = ProcessState.SPARE_NOT_READY
    elif site:
        state = ProcessState.WAITS_FOR_SITE
    else:
        state = ProcessState.NOT_READY
    return Readiness(
        state,
        reason.replace("\n", "; "),  # the post-trade process has a line for each of its parts
        site=site[1] if site else None,
        needs_consent=_CONSENT.search(reason) is not None,
        needs_confirmation=_CONFIRMATION in reason,
        needs_skip=_SKIP in reason,
    )
