"""The gateway's state for one client: FIX session, store, connection and open commands.

With `reset_daily`, both directions of a session restart at 1 with each trading period, whether or
not the client is connected. Messages of the old period are discarded, except reports made while the
client was disconnected: they become the first messages of the new period. The store records its
period, so a gateway that was down at the change restarts the numbers when it starts.

The cluster keeps each session's highest MsgSeqNum that became a command and knows no periods. The
first OpenSession with new numbers sets the reset flag. Until the cluster has applied it, the store
records a pending reset:
1. The store atomically replaces its file with one that records the pending reset. A gateway killed
earlier finds the old period and starts the new one again.
2. Every OpenSession sets the flag while the reset is pending, also after a crash. No order with a
new number is a command yet, because the Logon is unanswered.
3. On SessionOpened the store clears the pending reset, before the Logon is answered.
If orders preceded step 3, a killed gateway would reset twice: the cluster would forget applied
orders and the client would be asked for them again. If step 3 preceded SessionOpened, a killed
gateway might never reset, and the cluster would find the new numbers too low.

A command that is unanswered when the period starts has a number that can no longer be requested. It
stays queued ahead of the OpenSession, and its reports belong to the new period.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from datetime import tzinfo
from itertools import takewhile
from typing import NamedTuple, Protocol

from replicated_exchange import native
from replicated_exchange.cluster.machine import system
from replicated_exchange.gateway.fix.application.dialects import DIALECTS, Dialect
from replicated_exchange.gateway.fix.application.open_requests import Listings, Notes
from replicated_exchange.gateway.fix.application.request_templates import RequestTemplates
from replicated_exchange.gateway.fix.application.requests import Sender
from replicated_exchange.gateway.fix.connection import Connection
from replicated_exchange.gateway.fix.receipts import Receipt
from replicated_exchange.gateway.fix.redelivery import Redelivery, first_missing
from replicated_exchange.gateway.fix.restores import NextLogon, is_cut, next_logon_after
from replicated_exchange.gateway.fix.session_layer.session import FixSession, Role, Traffic
from replicated_exchange.gateway.fix.session_layer.settings import (
    FixGatewaySettings,
    FixSessionSettings,
)
from replicated_exchange.gateway.fix.session_layer.store import Numbering, SessionStore
from replicated_exchange.native.events import NumberedEvents
from replicated_exchange.oms.events import Event, SessionRestored
from replicated_exchange.oms.identifiers import DEFAULT_CURRENCY
from replicated_exchange.protocols.fix import (
    NS_PER_SECOND,
    FixMessage,
    Frames,
    parse_utc_timestamp,
    possible_resend,
)
from replicated_exchange.protocols.fix_dictionary import VERSIONS

logger = system.logger(__name__)


class Unanswered:
    """The commands that were submitted for received messages and have no answer yet."""

    __slots__ = ("_runs", "count")

    def __init__(self) -> None:
        self.count = 0
        self._runs: deque[tuple[int, int, int, int]] = deque()
        """Commands whose numbers and MsgSeqNums rise together: how many they are, the last number,
        the last MsgSeqNum, and the arrival time."""

    def add(self, count: int, last_number: int, last_seq: int, received_ns: int) -> None:
        """Add the commands of `count` consecutive messages."""
        self._runs.append((count, last_number, last_seq, received_ns))
        self.count += count

    @property
    def first_seq(self) -> int:
        """The MsgSeqNum of the oldest command. There must be one."""
        count, _, last_seq, _ = self._runs[0]
        return last_seq - count + 1

    def are_all_after(self, number: int) -> bool:
        """Whether there are commands, and all of them have a higher number."""
        if not self._runs:
            return False
        count, last_number, _, _ = self._runs[0]
        return last_number - count >= number

    def seq_of(self, number: int) -> int:
        """The MsgSeqNum of a command; 0 if it is none of these."""
        runs = (run for run in self._runs if 0 <= run[1] - number < run[0])
        return next((last_seq - last_number + number for _, last_number, last_seq, _ in runs), 0)

    def count_after(self, number: int) -> int:
        """How many of the commands have a higher number."""
        later = takewhile(lambda run: run[1] > number, reversed(self._runs))
        return sum(min(count, last_number - number) for count, last_number, _, _ in later)

    def forget_seqs(self) -> None:
        """The numbers restart. The commands still count against the limits of the session, and no
        new message counts as processed before them."""
        self._runs = deque((count, number, count, ns) for count, number, _, ns in self._runs)

    def answer(self, answered: int) -> int:
        """Remove the commands up to this number. Returns the arrival time of the first; 0: none."""
        runs, first_received_ns = self._runs, 0
        while runs and runs[0][1] - runs[0][0] < answered:
            count, last_number, last_seq, received_ns = runs.popleft()
            first_received_ns = first_received_ns or received_ns
            left = max(0, last_number - answered)
            self.count -= count - left
            if left:
                runs.appendleft((left, last_number, last_seq, received_ns))
        return first_received_ns


class Submitter(Protocol):
    """A session, or its part in one partition."""

    unanswered: Unanswered
    waits: bool


class Times(NamedTuple):
    """SendingTime(52) and TransactTime(60) of a report."""

    sending: str
    transact: str


class TimedEvent(NamedTuple):
    """An event with its number and its TransactTime(60)."""

    event_seq: int
    event: Event
    transact_time: str


class ClientSession:
    """One configured client. Lives as long as the gateway.

    `leaving` is the connection of an ended session until the client closes it. `opening` is the
    number of the OpenSession that is unanswered since `opening_since_ns`. `verdict` is the latest
    SessionOpened or SessionRefused since then; it may answer an older OpenSession and is final only
    when `opening` is answered. `held` are the events after the verdict. `was_cut`: the store of an
    earlier process ended while the client was logged on, and the client has not logged on since.
    `news_logon_seq` is the MsgSeqNum of the Logon that the News of a restore has followed, until
    the client continues after it; else 0. `redelivery` is under way while a Logon waits for it, and
    `redelivered_through` is the last MsgSeqNum that it has given on this connection.
    """

    __slots__ = (
        "__dict__", "connection", "fix", "news_logon_seq", "notes", "opening", "receipt",
        "settings", "store", "translator", "unanswered", "unprocessed_from", "waits",
    )  # fmt: skip

    def __init__(
        self,
        settings: FixSessionSettings,
        gateway: FixGatewaySettings,
        store: SessionStore,
        traffic: Traffic,
        receipt: Receipt,
        templates: RequestTemplates,
    ) -> None:
        self.settings = settings
        self.store = store
        self.receipt = receipt
        receipt.is_owed |= store.numbering.next_logon >= NextLogon.CONTINUES
        self.redelivery: Redelivery | None = None
        self.redelivered_through = 0
        self.was_cut = is_cut(store)
        self.news_logon_seq = 0
        if not store.unsent_from:  # killed while the client was logged on: all count as sent
            store.append_unsent(store.next_out)
        self.fix = FixSession(
            Role.ACCEPTOR,
            gateway.sender_comp_id,
            settings.comp_id,
            store,
            traffic,
            dictionary=VERSIONS[store.numbering.version or settings.version],
            next_in=store.received_through + 1,
            began_ns=store.numbering.period_s * NS_PER_SECOND,
            max_messages_per_s=settings.max_messages_per_s,
            settings=gateway,
        )
        self.connection: Connection | None = None
        self.leaving: Connection | None = None
        self.cancels_on_disconnect = settings.cancel_on_disconnect  # on this connection
        self.unanswered = Unanswered()
        self.unprocessed_from = 0
        """The MsgSeqNum of the first message that a test exchange delays; 0: none."""
        self.waits = False
        """Whether commands wait in the state machine (SessionWaits). None counts as answered."""
        self.logon_has_passed = False
        """Whether the OpenSession has its answer all the same (LogonPassed)."""
        self.notes = Notes(has_extension_packs=settings.extension_packs)
        self.notes.names_partitions = gateway.is_partitioned
        self.listings = Listings()
        self.opening: int | None = None
        self.opening_since_ns = 0
        self.verdict: TimedEvent | None = None
        self.held: list[TimedEvent] = []
        self.is_open_in_cluster = False
        self.close_pending = False
        self._gateway = gateway
        self._templates = templates
        self._account = settings.account
        self._day_began_ns = 0
        self._currency: str = DEFAULT_CURRENCY
        self._zone: tzinfo | None = None
        self._describe_sender()

    def _describe_sender(self) -> None:
        """Describe the sender again: its numbers, version or trading day have changed."""
        version = DIALECTS[self.fix.dictionary.name]
        self.dialect: Dialect = version.tolerating(self.settings.custom_tags)
        self.fix.custom_tags = self.dialect.custom_tags
        comp_id, gateway = self.settings.comp_id, self._gateway
        restored_s = self.store.numbering.restored_s  # a lost store may have had more resets
        self.sender = Sender(
            comp_id,
            self._account,
            f"{comp_id}-{f'{restored_s}.' if restored_s else ''}{self.store.resets}-",
            self.dialect,
            self._zone or gateway.market_zone or gateway.schedule.zone,
            gateway.max_resent_order_age_s,
            self._day_began_ns,
            self.notes,
            self._currency,
            self._templates.isins,
        )
        if native.IS_COMPILED:
            self.translator = self._templates.translator(self.sender)

    def set_settings(self, settings: FixSessionSettings) -> None:
        """Take the settings of a reloaded file."""
        has_other_tags = settings.custom_tags != self.settings.custom_tags
        self.settings = settings
        if has_other_tags:
            self._describe_sender()

    def set_market(self, currency: str, zone: tzinfo | None) -> None:
        """Accept only this Currency(15) from now on, and end an ExpireDate(432) in the exchange's
        zone, if it has one."""
        if (currency, zone) != (self._currency, self._zone):
            self._currency, self._zone = currency, zone
            self._describe_sender()

    def set_account(self, account: str) -> None:
        """Book orders without Account(1) on this account from now on."""
        if account != self._account:
            text = "%s stays with account %s, although the file gives it %s"
            logger.warning(text, self.settings.comp_id, account, self.settings.account)
            self._account = account
            self._describe_sender()

    def begin_trading_day(self, transact_time: str) -> None:
        """Start a trading day: ClOrdIDs are free again, and older resent orders are rejected."""
        began_ns = parse_utc_timestamp(transact_time) or 0
        self._day_began_ns = began_ns - system.ahead_of_clients_ns()
        self._describe_sender()

    def send(
        self,
        msg_type: str,
        body: str,
        sending_time: str,
        event_seq: int = 0,
        answered_seq: int = 0,
    ) -> None:
        """Store an application message and queue it for the next flush."""
        if self.store.numbering.is_version_open or not self.store.numbering.version:
            self.set_version(self.fix.dictionary.name)  # a report before any Logon decides
        self.fix.send(msg_type, body, sending_time, event_seq, answered_seq)

    # ---- the compiled core ----

    def receive_frequent(
        self, frames: Frames, most: int, now_ns: int, received_ns: int
    ) -> tuple[int, bytes]:
        """Receive at most `most` frequent requests, and remove them from the start of
        `frames`. Returns their number and their packed commands, which the caller must submit."""
        fix = self.fix
        allowance = fix.allowance(received_ns)
        if allowance is None or fix.next_in <= self.store.highest_answered:
            return 0, b""
        frames.start, count, cancels, commands = native.core.fix_commands(
            self.translator, frames.data, frames.start, frames.stop, most, allowance
        )
        if count:
            fix.received_allowed(count, cancels, now_ns, received_ns)
        return count, commands

    def report_frequent(
        self,
        templates: native.core.Templates,
        events: NumberedEvents,
        place: int,
        time_ns: int,
        now_ns: int,
        partition: int = 0,
    ) -> tuple[int, int]:
        """Store and queue the reports of the events from index `place` on, which happened at
        `time_ns`. Returns the index of the first event left for Python, and the number of
        reports. Only a common session names a `partition`."""
        fix, store = self.fix, self.store
        stored_through = store.further.get(partition, 0) if partition else store.last_event_seq
        place, last_event_seq, records, offsets, frames = native.core.fix_reports(
            templates, events, place, time_ns, now_ns, fix.encoder.header,
            stored_through, store.next_out, store.size, fix.room,
        )  # fmt: skip
        if not records:
            return place, 0
        count = store.append_reports(records, offsets, last_event_seq, partition)
        fix.send_stored(frames, count)
        return place, count

    # ---- version of FIX ----

    @property
    def version(self) -> str:
        """The FIX version of the current numbers; "" until the first Logon or report decides it."""
        numbering = self.store.numbering
        return "" if numbering.is_version_open else numbering.version

    def version_problem(self, name: str) -> str | None:
        """Text(58) if a Logon that keeps the numbers cannot use this version, else None."""
        if self.version in {"", name}:
            return None
        return (
            f"This session uses {self.version}; to change to {name}, log on with "
            "ResetSeqNumFlag(141)=Y"
        )

    def set_version(self, version: str) -> None:
        """Set and store the session's FIX version."""
        self.fix.speak(version)
        numbering = self.store.numbering._replace(version=version, is_version_open=False)
        self.store.append_numbering(numbering)
        self._describe_sender()

    # ---- restarts of the numbers ----

    @property
    def is_unused(self) -> bool:
        """Whether no client has logged on with this store."""
        return not (self.store.received_through or self.store.resets)

    @property
    def may_lack_reports(self) -> bool:
        """Whether the client disputes the numbers, and has not proven that it has all reports."""
        latest = self.store.last_event_seq, *self.store.further.values()
        return self.receipt.is_disputed and not all(map(self.receipt.is_proven, latest))

    def needs_redelivery(self, logon: FixMessage) -> bool:
        """Whether a Logon restarts numbers that the exchange has broken. A client whose numbers
        start at 1 anyway, as on a new day, needs no flag for that."""
        if not self.receipt.is_owed or logon.get(141) == "Y":
            return self.receipt.is_owed
        is_first = int(logon.get(34) or 0) == self.fix.next_in == 1 and logon.get(789) is None
        return is_first and self.store.numbering.next_logon >= NextLogon.CONTINUES

    def reset_numbers(self, event_seq: int, version: str, now_ns: int) -> None:
        """A Logon restarts the numbers at 1, in this version of FIX; events up to `event_seq`
        belong to the earlier numbers. Without a redelivery the client waives their reports."""
        numbering = self.store.numbering._replace(
            version=version, reset_pending=False, is_version_open=False
        )
        if self.redelivery is None:
            self.store.reset(event_seq, numbering)
            self.receipt.confirm(self.store.last_event_seq)
            self.receipt.further = dict(self.store.further)
        else:
            numbering = numbering._replace(
                next_logon=min(numbering.next_logon, NextLogon.GETS_NEWS)
            )
            self.store.continue_in(self.redelivery.finish(now_ns), event_seq, numbering)
            self.redelivery, self.redelivered_through = None, self.store.next_out - 1
        self.receipt.lost = []
        self.unanswered.forget_seqs()
        self.fix.speak(version)
        self.fix.restart_numbers()
        self._describe_sender()

    def restart_numbers(self, event_seq: int, period_s: int, sending_time: str) -> None:
        """Restart the numbers at 1 without a Logon, while no client is connected.

        Events up to `event_seq` belong to the earlier numbers. Unsent reports become the first new
        messages and keep their FIX version. The reset in the cluster stays pending: see the module
        docstring.
        """
        assert self.connection is None, f"{self.settings.comp_id} is connected"
        self.detach_leaving()
        store = self.store
        unsent = self._unsent_reports()
        numbering = store.numbering._replace(
            period_s=period_s, reset_pending=True, is_version_open=not unsent
        )
        store.reset(event_seq, numbering, self._renumbered(unsent, sending_time))
        self.fix.restart_numbers(period_s * NS_PER_SECOND)
        if not unsent:
            store.append_unsent(1)
        self._describe_sender()
        self.unanswered = Unanswered()  # their numbers no longer exist

    def _unsent_reports(self) -> list[int]:
        """The numbers of reports made while the client was disconnected, or of all that it is owed.
        Only the latest are kept, so the store of a client that never connects does not grow from
        day to day."""
        store, receipt, limit = self.store, self.receipt, self._gateway.max_backlog_messages
        first, last = store.unsent_from, store.next_out - 1
        if receipt.is_owed or self.may_lack_reports:
            first, _ = first_missing(store, receipt, 2 * limit)
        else:
            receipt = Receipt(lost=receipt.lost)
        stored = store.read_sent(first, last) if first <= last else ()
        reports = [message.seq for message in stored if receipt.is_missing(message.event_seq)]
        if len(reports) > limit:
            text = "%s missed %d reports while disconnected; the first %d are discarded"
            logger.warning(text, self.settings.comp_id, len(reports), len(reports) - limit)
        return reports[-limit:]

    def _renumbered(self, reports: list[int], sending_time: str) -> Iterator[tuple[int, bytes]]:
        """(event, frame) of these messages, with the numbers from 1 on."""
        if reports:
            found, numbers = self.store.read_sent(reports[0], reports[-1]), set(reports)
            wanted = (message for message in found if message.seq in numbers)
            for seq, message in enumerate(wanted, 1):
                yield message.event_seq, possible_resend(message.frame, seq, sending_time)

    def note_restore(self, restored: SessionRestored) -> None:
        """Record what a restore or a rescue demands of the next Logon."""
        numbering = self.store.numbering
        wanted = max(numbering.next_logon, next_logon_after(restored, self.store, self.was_cut))
        self.set_numbering(
            numbering._replace(
                restored_s=restored.restored_s,
                next_logon=wanted,
                is_only_copy=False,
                has_moved=False,
            )
        )
        self.receipt.is_owed |= wanted >= NextLogon.CONTINUES
        self.news_logon_seq = 0
        self._describe_sender()

    def note_news_read(self) -> None:
        """Record that the client knows of the latest restore."""
        self.news_logon_seq = 0
        self.store.append_numbering(
            self.store.numbering._replace(next_logon=NextLogon.AS_USUAL, is_only_copy=False)
        )

    def set_numbering(self, numbering: Numbering) -> None:
        """Store and flush changed properties of the current numbers."""
        self.store.append_numbering(numbering)
        self.store.flush()

    # ---- receipts ----

    def ask_for_receipt(self, now_ns: int) -> None:
        """Send a TestRequest(1) whose answer proves the receipt of all reports so far."""
        self.receipt.asked_further = dict(self.store.further)
        request_id = self.receipt.ask(self.store.last_event_seq, self.fix.next_out, now_ns)
        self.fix.ask_for_receipt(request_id, now_ns)

    def take_receipt(self, other: Receipt) -> None:
        """Take what another store of this session has recorded, unless the client is here."""
        own = self.receipt
        if other.version and other.event_seq >= own.event_seq and self.connection is None:
            own.event_seq, own.version = other.event_seq, other.version
            own.further = other.further | own.further
            must_reset = self.store.numbering.next_logon == NextLogon.RESETS
            if (must_reset or self.is_unused) and other.version != self.fix.dictionary.name:
                self.set_version(other.version)  # its reports need not be made again

    # ---- connections ----

    @property
    def unsent_from(self) -> int:
        """The first message that the client still has to get."""
        return self.store.unsent_from or self.fix.unsent_from

    def note_unsent(self) -> None:
        """Record the first message that the client has not received. If it was not logged on yet,
        the earlier mark stays."""
        if not self.store.unsent_from:
            self.store.append_unsent(self.fix.unsent_from)

    def detach_leaving(self) -> None:
        """Detach the connection on which the session ended."""
        if self.leaving is not None:
            self.leaving.session = None
            self.leaving = None
