"""The texts of the mails of sign-up and password reset. Pure.

Anybody can cause such a mail to any address, so none has a word that its sender has typed.
"""

from __future__ import annotations

import textwrap
from datetime import datetime
from email.message import EmailMessage
from enum import StrEnum
from typing import Final, NamedTuple

from replicated_exchange.posttrade.notifications.mail import new_mail


class LetterKind(StrEnum):
    """The values are stored, and gateways send them."""

    CONFIRM = "confirm"
    REGISTERED = "registered"
    """A sign-up with an address that has an account."""
    CONFIRMED = "confirmed"
    """No mail: a gateway reports that a sign-up has made its user."""
    WELCOME = "welcome"
    PASSKEY = "passkey"
    RESET = "reset"
    UNKNOWN = "unknown"
    """No mail: a reset for an address without an account, which is only counted."""
    CHANGED = "changed"
    KEY = "key"
    NEW_ADDRESS = "new address"
    MOVING = "moving"
    """No mail: see address_moves.py."""
    LEFT = "left"
    MOVED = "moved"
    CLOSED = "closed"

    @property
    def has_link(self) -> bool:
        return self in (LetterKind.CONFIRM, LetterKind.RESET, LetterKind.NEW_ADDRESS)


class Letter(NamedTuple):
    """The first columns of the table `letters`."""

    id: str
    kind: LetterKind
    user: str
    address: str
    token: str


_TEXTS: Final = {
    LetterKind.CONFIRM: (
        "Confirm your sign-up at {host}",
        "Open this link within {minutes} to choose your password and finish your sign-up:",
        "{page}/#confirm={token}",
        "If you have not asked for this, ignore this mail. No account is opened, and the exchange "
        "deletes your address.",
    ),
    LetterKind.REGISTERED: (
        "You already have an account at {host}",
        "Somebody has tried to sign up with this address, but your mailbox has an account already. "
        "To log in or to reset your password, type the current address of that account, with "
        "its dots and with anything after a plus sign:",
        "{page}/",
        "If that was not you, ignore this mail. Nothing has changed, and the sender has not "
        "learned that you have an account.",
    ),
    LetterKind.WELCOME: (
        "Welcome to {host}",
        "Your sign-up is complete. Log in with this mail address, or with your user name {user}:",
        "{page}/",
        "This address gets your margin calls and price alerts. To change that, open Notifications "
        "on the trading page.",
    ),
    LetterKind.PASSKEY: (
        "A passkey was added at {host}",
        "A passkey was added to user {user}. It logs in without the password. To see all your "
        "passkeys, click on your user name on the trading page:",
        "{page}/",
        "If that was not you, ask the exchange's operator at once to remove it, and then reset "
        "your password.",
    ),
    LetterKind.RESET: (
        "Reset your password at {host}",
        "Open this link within {minutes} to choose a new password:",
        "{page}/#reset={token}",
        "If you have not asked for this, ignore this mail. Your password stays as it is.",
    ),
    LetterKind.KEY: (
        "An API key was made at {host}",
        "User {user} has made an API key. To see all your keys, open Account on the trading page:",
        "{page}/",
        "If that was not you, change your password, and then revoke the key. A new password alone "
        "does not end it.",
    ),
    LetterKind.NEW_ADDRESS: (
        "Confirm your new address at {host}",
        "Open this link within {minutes} to use this mail address for your account:",
        "{page}/#address={token}",
        "If you have not asked for this, ignore this mail. Nothing changes.",
    ),
    LetterKind.LEFT: (
        "Your address at {host} has changed",
        "User {user} has another mail address now. This one gets no more notifications, and can "
        "neither log in nor reset the password.",
        "If you have not asked for this, contact the exchange's operator at once.",
    ),
    LetterKind.MOVED: (
        "This is your new address at {host}",
        "User {user} logs in with this mail address now, and it gets the notifications that the "
        "old one got:",
        "{page}/",
    ),
    LetterKind.CLOSED: (
        "Your account at {host} is closed",
        "User {user} has closed the account. Its API keys have ended, and it cannot trade again. "
        "You can still log in and read your statements:",
        "{page}/",
        "If that was not you, change your password, and contact the exchange's operator at once.",
    ),
    LetterKind.CHANGED: (
        "Your password at {host} has changed",
        "The password of user {user} was reset with a link that this address has received, and all "
        "logins have ended. If that was not you, secure your mailbox, reset the password again, "
        "and contact the exchange's operator:",
        "{page}/",
        "Notifications on your devices are paused. Open Notifications on the trading page to "
        "resume them, and delete any destination that you do not know.",
    ),
}
"""The subject, and the paragraphs. Browsers send no part of a link after `#` to any server."""


def compose_letter(
    letter: Letter, sender: str, now: datetime, page_url: str, minutes: int
) -> EmailMessage:
    values = {"page": page_url, "host": page_url.partition("://")[2], "token": letter.token}
    values |= {"user": letter.user, "minutes": f"{minutes} minute{'s' * (minutes > 1)}"}
    subject, *paragraphs = (each.format(**values) for each in _TEXTS[letter.kind])
    mail = new_mail(letter.id, sender, letter.address, subject, now)
    wrapped = (
        textwrap.fill(each, 76, break_long_words=False, break_on_hyphens=False)
        for each in paragraphs
    )
    mail.set_content("\n\n".join(wrapped))
    return mail
