"""[kyc] of exchange.toml, and the commands that give an exchange its rules."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Final

from replicated_exchange.exchange.config.keys import PATH, Kind, list_of, toml_text
from replicated_exchange.oms.commands.kinds import Command, CommandKind
from replicated_exchange.oms.commands.kyc import SetKycRules, SetKycStates
from replicated_exchange.oms.events.kyc import ROWS_MAX, KycState

_FOLDERS: Final = Kind(
    list_of(PATH.read, most=8),
    f"{PATH.allowed}, at most 8 of them in a list",
    '["/mnt/second-disk/kyc"]',
    lambda paths: toml_text([str(each) for each in paths]),
)


@dataclass(frozen=True, slots=True)
class KycSection:
    """[KYC](../records/kyc.md), the verification of customers. `exchange config apply` applies the
    first two keys to an existing exchange."""

    required: bool = False
    """Whether new accounts start as SUBMITTED, and cannot trade until they are ACTIVE."""
    webhook_secret_file: Path | None = None
    """File with the secret that signs a provider's webhook. While you change the secret, it has
    both, one on each line. Without this file, only operators set KYC states."""
    mirrors: Annotated[tuple[Path, ...], _FOLDERS] = ()
    """Folders on other disks that each get a copy of the personal data and its keys. Personal data
    is stored only if there is at least one."""

    @property
    def rules(self) -> tuple[bool, bool]:
        """The values of SetKycRules."""
        return self.required, self.webhook_secret_file is not None


def first_kyc_commands(section: KycSection, accounts: Sequence[str]) -> Iterator[Command]:
    """The commands of a new exchange, all of whose accounts are new."""
    if any(section.rules):
        yield SetKycRules(CommandKind.SET_KYC_RULES, *section.rules)
    rows = [(name, int(KycState.SUBMITTED)) for name in accounts] if section.required else []
    for first in range(0, len(rows), ROWS_MAX):
        yield SetKycStates(CommandKind.SET_KYC_STATES, tuple(rows[first : first + ROWS_MAX]))
