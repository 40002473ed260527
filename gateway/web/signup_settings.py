"""The keys of [signup] in exchange.toml that a web gateway reads."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum
from typing import Annotated

from msgspec import Meta


class Mode(StrEnum):
    """A running gateway knows only whether it is OFF. The nodes have the others."""

    OFF = "off"
    CLOSED = "closed"
    INVITATION = "invitation"
    OPEN = "open"


@dataclass(frozen=True)
class SignupSettings:
    """exchange/config/signup.py declares the keys that have a syntax of their own."""

    mode: Mode = Mode.OFF
    """open: everybody may sign up. invitation: only with a code. closed: nobody may, but customers
    still log in with their mail address, and reset their password. off: none of that."""
    mail_domains: tuple[str, ...] = ()
    kyc_url: str = ""
    link_minutes: Annotated[int, Meta(ge=1, le=1_440)] = 60
    """How long the link in a mail is valid."""
    attempts_per_client: Annotated[int, Meta(ge=1, le=1_000_000)] = 60
    """Requests for a mail that one IP address may send to a gateway in an hour. Sign-ups with an
    invitation code do not count."""

    @property
    def is_enabled(self) -> bool:
        return self.mode is not Mode.OFF
