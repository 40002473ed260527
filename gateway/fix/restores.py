"""The numbers of a FIX session after a restore or a rescue.

MsgSeqNums cannot jump like the exchange's other numbers, because many engines keep them in 32 bits.
The session must restart them instead, unless its Logon suggests that the client has not been here
since the store was copied. Otherwise the gateway would use numbers of the lost part again, and
would request the client's lost orders and execute them now.

A client that has reset its numbers in the lost part can have the expected number by chance, so
every client gets News(B). An engine that finds the gateway's number too low logs out without
reading it. The News is therefore repeated at each Logon, until the client resets its numbers or
sends another message than a Logout. The reports that the client may lack follow a reset
(redelivery.py).
"""

from __future__ import annotations

from contextlib import closing
from enum import IntEnum
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.gaps import ORIGIN_NS
from replicated_exchange.cluster.machine import system
from replicated_exchange.gateway.fix.application.texts import Message, news
from replicated_exchange.gateway.fix.session_layer.store import (
    PROGRESS_FILE,
    Numbering,
    ProgressFile,
    SessionStore,
)
from replicated_exchange.oms.events import SessionRestored
from replicated_exchange.protocols.fix import NS_PER_SECOND, FixMessage, format_utc_timestamp

MUST_RESET: Final = (
    "The exchange was restored and has lost messages of this session. Log on with "
    "ResetSeqNumFlag(141)=Y, and request the status of your orders"
)
_MOVED: Final = (
    "The exchange has moved to this site. Log on with ResetSeqNumFlag(141)=Y; the reports that "
    "you have missed follow"
)
_POWER_WAS_LOST: Final = (
    "The gateway's machine has failed. Log on with ResetSeqNumFlag(141)=Y; the reports that you "
    "have missed follow"
)
FOLDER_IS_LOST: Final = (
    "The gateway has lost the messages of this session. Log on with ResetSeqNumFlag(141)=Y; the "
    "reports that you have missed follow"
)


class NextLogon(IntEnum):
    """What the first Logon after a restore must be. The numbers are part of the store."""

    AS_USUAL = 0
    GETS_NEWS = 1
    """Any Logon that the usual checks accept. News(B) also follows those below."""
    CONTINUES = 2
    """A reset, or exactly the expected MsgSeqNum."""
    RESETS = 3


def is_cut(store: SessionStore) -> bool:
    """Whether a store that was just opened ends while the client is logged on. The client may then
    have received more without sending anything."""
    return not store.unsent_from and store.received_through > 0


def _next_logon_of_copy(was_cut: bool) -> NextLogon:
    return NextLogon.RESETS if was_cut else NextLogon.CONTINUES


def mark_as_copy(path: Path, *, unless_unused: bool = False) -> None:
    """Mark a store that is restored without the nodes, where no event may report the loss of its
    later messages. Raises OSError."""
    with closing(SessionStore(path, sync=True)) as store:
        if unless_unused and not (store.received_through or store.resets):
            return
        wanted = max(store.numbering.next_logon, _next_logon_of_copy(is_cut(store)))
        is_only_copy = store.numbering.is_only_copy or not store.numbering.next_logon
        store.append_numbering(
            store.numbering._replace(next_logon=wanted, is_only_copy=is_only_copy)
        )


def mark_as_moved(path: Path, *, is_planned: bool) -> None:
    """Mark a store whose client may have been at the other site. After a disaster the event
    SessionRestored follows. Raises OSError."""
    with closing(SessionStore(path, sync=True)) as store:
        numbering = store.numbering._replace(next_logon=NextLogon.RESETS, is_only_copy=False)
        if is_planned:  # the time keeps the ExecIDs of both sites' own rejections apart
            now_s = (system.time_ns() - ORIGIN_NS) // NS_PER_SECOND
            moved_s = max(now_s, numbering.restored_s + 1)
            numbering = numbering._replace(restored_s=moved_s, has_moved=True)
        store.append_numbering(numbering)


def forget_deleted_position(folder: Path, oldest_event_seq: int) -> None:
    """Let a gateway whose site has waited for longer than the nodes keep events continue with the
    oldest one. The other site has reported those between. Raises OSError."""
    with closing(ProgressFile(folder / PROGRESS_FILE, sync=True)) as progress:
        if 0 < progress.event_seq < oldest_event_seq - 1:
            progress.write(0)


def must_reset(numbering: Numbering, has_lost_power: bool = False) -> str:
    """Text(58) for a Logon that is not acceptable."""
    if numbering.is_only_copy and has_lost_power:
        return _POWER_WAS_LOST
    return _MOVED if numbering.has_moved else MUST_RESET


def has_lost_reports(store: SessionStore, restored: SessionRestored) -> bool:
    """Whether a store ends with reports of events that a restore or a rescue has lost."""
    resumed = restored.next_event_seq
    return restored.last_event_seq < store.last_event_of(resumed) < resumed


def next_logon_after(restored: SessionRestored, store: SessionStore, was_cut: bool) -> NextLogon:
    """The demand of a restore or a rescue. `was_cut` is the result of is_cut()."""
    if has_lost_reports(store, restored):
        return NextLogon.RESETS
    if not restored.is_rescue:
        return _next_logon_of_copy(was_cut)
    # After a rescue a gateway has its own folder, an empty one, or a copy that is already marked.
    return NextLogon.GETS_NEWS if store.received_through else NextLogon.CONTINUES


def is_acceptable(logon: FixMessage, wanted: int, next_in: int) -> bool:
    """Whether a Logon meets a NextLogon. Numbers that start at 1 have no past."""
    if wanted <= NextLogon.GETS_NEWS or logon.get(141) == "Y":
        return True
    return int(logon.get(34) or 0) == next_in and (wanted == NextLogon.CONTINUES or next_in == 1)


def is_too_low(logout: FixMessage) -> bool:
    """Whether a client logs out because the gateway has used a MsgSeqNum again, as after a power
    failure without `store_sync`. The words are those that the FIX session test cases recommend."""
    return "too low" in (logout.get(58) or "").lower()


def restore_news(numbering: Numbering, has_lost_power: bool = False) -> Message:
    """News(B) for a client after a restore or a rescue."""
    if numbering.is_only_copy and has_lost_power:
        return news(
            "The gateway's machine has failed",
            "No order or trade is lost. Discard the reports whose ExecID(17) you know",
        )
    if numbering.is_only_copy:
        return news(
            "The messages of this session were restored from a backup",
            "Reports may be missing or repeated. Compare your orders and positions",
        )
    restored_ns = ORIGIN_NS + numbering.restored_s * NS_PER_SECOND
    when = format_utc_timestamp(restored_ns)[: len("YYYYMMDD-HH:MM:SS")]
    if numbering.has_moved:
        return news(
            f"The exchange has moved to this site at {when} UTC",
            "No order or trade is lost. Reports that you may have missed follow with "
            "PossResend(97)=Y",
        )
    return news(
        f"The exchange was restored at {when} UTC",
        "Earlier orders, cancels and trades may be undone. Compare your orders and positions",
    )
