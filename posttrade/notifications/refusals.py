"""Decides whether a mail server's refusal is about the recipient's mailbox. Pure.

The step of SMTP does not show that: Postfix reports a refused sender or client at RCPT.
"""

from __future__ import annotations

import re
from typing import Final

from replicated_exchange.posttrade.notifications.outbox import Result

_ENHANCED: Final = re.compile(r"(?:^|\(#)[45]\.(\d{1,3}\.\d{1,3})\b")
"""Subject and detail of an enhanced status code (RFC 3463). qmail puts it last, in brackets."""
_BAD_MAILBOX: Final = frozenset({"1.1", "1.2", "1.3", "1.6", "1.10", "2.1"})
"""No such mailbox or domain, wrong syntax, moved, a domain without mail, disabled."""
_FULL: Final = "2.2"
_OTHER_OF_MAILBOX: Final = "2.0"
_NOT_SPECIFIC: Final = ("", "0.0", "1.0", "5.0")
_NO_MAILBOX: Final = re.compile(
    r"(unknown|no such|invalid) (user|mailbox|recipient)|unrouteable address|no mailbox"
    r"|(user|mailbox|recipient) (unknown|unavailable|not found|does not exist)"
)
_OF_EXCHANGE: Final = re.compile(r"sender|client|relay(?! recipient)|authentic")
_MAILBOX_BUSY: Final = 450


def without_address(text: str, address: str) -> str:
    """The text to judge. A user chooses the address, so its words must not count. The local part
    can equal a word of the server, so it is removed only in quotes and as the opening label."""
    text = re.sub(rf"(?<![\w.+-]){re.escape(address)}", "ADDRESS", text, flags=re.IGNORECASE)
    local = re.escape(address.rpartition("@")[0])
    label = rf"^([45]\.\d+\.\d+ )?{local}(?=:|\.\.\.)"
    text = re.sub(label, r"\1ADDRESS", text, flags=re.IGNORECASE | re.MULTILINE)
    return re.sub(rf"""(?<=[<"']){local}(?=[>"'])""", "ADDRESS", text, flags=re.IGNORECASE)


def masked(text: str, address: str) -> str:
    """The text to log and show. It lacks the local part everywhere, which is personal data."""
    local = rf"(?<!\w)(?<!\w\.){re.escape(address.rpartition('@')[0])}(?!\.?\w)"
    return re.sub(local, "ADDRESS", without_address(text, address), flags=re.IGNORECASE)


def judge(code: int, text: str, *, at_recipient: bool) -> Result:
    """The result of a refusal at RCPT, or else at DATA. In doubt the mail waits.

    >>> judge(550, "5.1.1 User unknown", at_recipient=True).name
    'REFUSED'
    >>> judge(554, "5.7.1 Relay access denied", at_recipient=True).name
    'SERVER_AWAY'
    """
    status = found[1] if (found := _ENHANCED.search(text)) else ""
    words = re.sub(r"\S+@\S+", "", text).lower()
    if status == _FULL:
        return Result.RETRY
    is_bad = status in _BAD_MAILBOX and "sender" not in words
    if at_recipient and not _OF_EXCHANGE.search(words):
        is_bad |= status in _NOT_SPECIFIC and bool(_NO_MAILBOX.search(words))
        if code == _MAILBOX_BUSY and status in ("", _OTHER_OF_MAILBOX):
            return Result.RETRY
    if is_bad:
        return Result.REFUSED if code >= 500 else Result.RETRY
    return Result.SERVER_AWAY if at_recipient else Result.HELD
