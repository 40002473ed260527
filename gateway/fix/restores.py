"""The numbers of a FIX session after a restore or a rescue. Pure.

MsgSeqNums cannot jump like the exchange's other numbers, because many engines keep them in 32 bits.
The session must restart them instead, unless its Logon proves that the client has not been here
since the store was copied. Otherwise the gateway would use numbers of the lost part again, and
would request the client's lost orders and execute them now.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Final

from cluster.gaps import ORIGIN_NS
from gateway.fix.application.texts import Message, news
from gateway.fix.session_layer.store import SessionStore
from oms.events import SessionRestored
from protocols.fix import NS_PER_SECOND, FixMessage, format_utc_timestamp

MUST_RESET: Final = (
    "The exchange was restored and has lost messages of this session. Log on with "
    "ResetSeqNumFlag(141)=Y, and request the status of your orders"
)


class NextLogon(IntEnum):
    """What the first Logon after a restore must be. The numbers are part of the store."""

    AS_USUAL = 0
    CONTINUES = 1
    """A reset, or exactly the expected MsgSeqNum."""
    RESETS = 2


def next_logon_after(restored: SessionRestored, store: SessionStore, was_cut: bool) -> NextLogon:
    """`was_cut`: the store ended while the client was logged on, so the client may have received
    more without sending anything."""
    if restored.last_event_seq < store.last_event_seq < restored.next_event_seq:
        return NextLogon.RESETS
    if not restored.is_rescue:
        return NextLogon.RESETS if was_cut else NextLogon.CONTINUES
    # A gateway keeps its own folder through a rescue, or starts with an empty one.
    return NextLogon.AS_USUAL if store.received_through else NextLogon.CONTINUES


def is_acceptable(logon: FixMessage, wanted: int, next_in: int) -> bool:
    """Whether a Logon meets a NextLogon. Numbers that start at 1 have no past."""
    if wanted == NextLogon.AS_USUAL or logon.get(141) == "Y":
        return True
    return int(logon.get(34) or 0) == next_in and (wanted == NextLogon.CONTINUES or next_in == 1)


def restore_news(restored_s: int) -> Message:
    """News(B) for a client that resets its numbers after a restore or a rescue."""
    when = format_utc_timestamp(ORIGIN_NS + restored_s * NS_PER_SECOND)[: len("YYYYMMDD-HH:MM:SS")]
    return news(
        f"The exchange was restored at {when} UTC",
        "Earlier orders, cancels and trades may be undone. Compare your orders and positions",
    )
