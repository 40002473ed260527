"""The post-trade processes of all sites, and their spares, exchange the files that the log cannot
give again.

They use notes at the nodes (cluster/client_port/notes.py), so they need no address of each other,
and no secret reaches the log. The label of a note tells `exchange site promote --planned` what has
followed.

Notifications: the process that has served last offers a copy of its recent changes. The others
merge it, and acknowledge that in their labels. One that still has changes of its own afterwards
offers them too. A file is merged only while its service is stopped, so these restart the service.

Short codes: each process offers its register all the time, and merges those of the others.

Each also notes the digests of its configuration (exchange/checks/site_files.py).
"""

from __future__ import annotations

import asyncio
import contextlib
import sqlite3
from collections.abc import Awaitable, Callable, Collection
from functools import partial
from typing import Final, NamedTuple

from replicated_exchange.cluster.client_port.note_board import DIGESTS
from replicated_exchange.cluster.client_port.notes import Found, Notes, pack_note
from replicated_exchange.cluster.errors import ClientRefused, NoQuorum, Unreachable
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.sites.link import Links
from replicated_exchange.cluster.sites.messages import Facts, Look
from replicated_exchange.exchange.checks.site_files import FileNote
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import POST_TRADE, Process
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.wiring.notes import notes_of
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.exports import short_codes
from replicated_exchange.posttrade.notifications import other_site
from replicated_exchange.posttrade.notifications.database import Database, now_ms
from replicated_exchange.posttrade.notifications.other_site import (
    LACKING,
    Copy,
    Progress,
    has_served,
    turn_of,
)
from replicated_exchange.posttrade.notifications.outbox import Outbox
from replicated_exchange.posttrade.notifications.settings import FILE_NAME

NOTIFICATIONS: Final = "webhooks, mail addresses and price alerts"
SHORT_CODES: Final = "short codes"
_ROUND_S: Final = 1.0
_POLL_S: Final = 0.1
_SHARING_S: Final = 0.5
"""A process waits this long for nodes that do not take its copy."""
_POSITION_S: Final = 30.0
"""A copy in which only the position has changed is offered this often."""
_SHARE: Final = 0.05
"""Of the time, for copies that take long to make."""
_FINAL_S: Final = 4.0
"""After a planned hand-over the service waits this long for the final copy."""
_FOLLOW_S: Final = 8.0
_RETRY_S: Final = 60.0
"""A merge that fails must not restart the service all the time."""
_NEXT_MERGE_S: Final = 5.0
"""The other process learns in this time that its changes have arrived."""
_OUTRANKED_S: Final = 10.0
"""A service that has been replaced ends in this time. Otherwise it needs a later turn."""
_ABSENT_S: Final = 3 * _POSITION_S
"""The copies stop waiting for the receipt of a process whose label is so old."""
_OF_SPARE: Final = "/spare"
_NOTHING: Final = pack_note(b"")
_BEHIND: Final = (
    "the other site or the spare lacks more %s than one copy holds. The rest follows while its "
    "post-trade process runs, and a disaster would lose it until then"
)

logger = system.logger(__name__)


class _Label(NamedTuple):
    """Of a copy of the notifications. `site_epoch` is the latest that its writer knows."""

    site_epoch: int
    stamp: int
    newest: int
    received: int
    is_serving: int
    has_unshared: int


def _labels(found: dict[str, Found]) -> dict[str, _Label]:
    labels = {party: one.heading.label for party, one in found.items()}
    return {party: _Label(*one) for party, one in labels.items() if len(one) == len(_Label._fields)}


async def _of_others(notes: Notes, subject: str) -> dict[str, Found]:
    return {party: one for party, one in (await notes.find(subject)).items() if party != notes.site}


def _site_of(party: str) -> str:
    return party.removesuffix(_OF_SPARE)


class _Notifications:
    """All methods raise Unavailable and ValueError."""

    def __init__(self, config: Config, process: Process, notes: Notes) -> None:
        self._config, self._process, self._notes = config, process, notes
        self._database = Database(config.records_dir / FILE_NAME)
        self._own: Progress | None = None
        self._others: dict[str, _Label] = {}
        self._present: Collection[str] = ()
        """The others whose notes the nodes had in the last round."""
        self._changed_s: dict[str, float] = {}
        self._merged: dict[str, int] = {}
        self._restart_from_s, self._leads_s = float("-inf"), 0.0
        self._lines, self._packed, self._packed_s = b"", _NOTHING, 0.0
        self._is_complete = self._has_all = True
        self.copy_s = 0.0
        """The time that the latest copy has taken."""

    async def exchange(self, facts: Facts, *, is_serving: bool, takes_over: bool) -> bool:
        """One round. Returns False if the service must stop for a merge."""
        found, now_s = await _of_others(self._notes, NOTIFICATIONS), system.monotonic()
        for party, label in _labels(found).items():
            if label != self._others.get(party):
                self._others[party], self._changed_s[party] = label, now_s
        own = await self._change(lambda db: None)
        if (later := self._later(own)) is None:
            present = (party for party, at_s in self._changed_s.items() if now_s - at_s < _ABSENT_S)
            receipts, self._leads_s = [self._others[party].received for party in present], now_s
        else:
            receipts = [max(self._others[later].received, 0)]
        own = await self._change(partial(other_site.note_receipts, receipts=receipts))
        if is_serving:
            is_due = now_s - self._leads_s > _OUTRANKED_S if later else self._with_changes(own)
            if is_due and now_s >= self._restart_from_s:
                return False
        elif later in found:
            own = await self._merge(found[later], is_later=True)
        for party in self._with_changes(own) if takes_over else ():
            if party in found:
                self._restart_from_s = now_s + _RETRY_S
                await self._merge(found[party], is_later=False)
                self._restart_from_s = system.monotonic() + _NEXT_MERGE_S
        self._present = _labels(found).keys()
        await self.offer(facts, is_serving=is_serving)
        return True

    def _later(self, own: Progress) -> str | None:
        """The process that has served last, unless that is this one. A file from a backup has the
        turn of its original."""
        party = max(self._others, key=lambda each: self._others[each].stamp, default=None)
        if party is None or not has_served((label := self._others[party]).stamp):
            return None
        is_later = (label.stamp, label.is_serving) > (own.stamp, 0)
        return party if is_later and label.stamp >= own.newest else None

    def _with_changes(self, own: Progress) -> list[str]:
        """The waiting processes that offer changes which this file lacks."""
        return [
            party
            for party, label in self._others.items()
            if label.has_unshared and not (label.is_serving or own.has_all_of(label.stamp))
            if label.stamp != self._merged.get(party)
        ]

    @property
    def is_complete(self) -> bool:
        """Whether the file has all that the process which has served last has offered."""
        if (own := self._own) is None or (self._process.is_spare and not has_served(own.newest)):
            return False
        newest = max((label.newest for label in self._others.values()), default=0)
        if has_served(newest) and turn_of(newest) > turn_of(own.newest):
            return False
        has_no_source = bool(self._others) and self._later(own) is None
        return has_no_source or (self._has_all and own.received != LACKING)

    @property
    def is_compared(self) -> bool:
        """Whether the nodes have the note of the process that may have served after this one. They
        lose all notes when they restart together."""
        if (own := self._own) is None or self._later(own) in self._present:
            return own is not None
        partner = _site_of(self._notes.site) + _OF_SPARE * (not self._process.is_spare)
        if partner not in self._present:
            return False
        # A partner that returns with an empty folder cannot say what this copy has missed.
        is_copy = has_served(own.newest) and turn_of(own.newest) > turn_of(own.stamp)
        return not is_copy or bool(self._merged) or has_served(self._others[partner].newest)

    def awaits_final_copy(self, facts: Facts) -> bool:
        """Whether the site that has handed over has yet to offer its last changes."""
        if facts.site_epoch == facts.promotion_epoch or self._own is None:
            return False
        if (later := self._later(self._own)) is None:
            return False
        label = self._others[later]
        return label.site_epoch < facts.site_epoch if label.is_serving else not self._has_all

    async def start_serving(self) -> None:
        known = max((label.stamp for label in self._others.values()), default=0)
        await self._change(partial(other_site.start_turn, known=known), is_durable=True)
        self._lines, self._has_all, self._leads_s = b"", True, system.monotonic()

    async def _change(
        self, work: Callable[[sqlite3.Connection], object], *, is_durable: bool = False
    ) -> Progress:
        def with_progress(db: sqlite3.Connection) -> Progress:
            if self._own is None:
                other_site.prepare(db)
            work(db)
            return other_site.progress_of(db)

        self._own = await self._database.run(with_progress, is_durable=is_durable)
        return self._own

    async def offer(self, facts: Facts, *, is_serving: bool) -> None:
        """Offer a recent copy, if another process may need it."""
        own = self._own or await self._change(lambda db: None)
        later = self._later(own)
        is_last = later is None and has_served(own.stamp) and own.stamp >= own.newest
        is_original = later is None or turn_of(self._others[later].stamp) != turn_of(own.stamp)
        has_unshared = own.has_unshared and is_original
        if is_serving or is_last or has_unshared:
            own, has_unshared = await self._make_copy()
        else:
            self._lines, self._packed = b"", _NOTHING
        stamps = own.stamp if is_original else 0, own.newest, own.received
        label = _Label(facts.site_epoch, *stamps, int(is_serving), int(has_unshared))
        self._notes.write(NOTIFICATIONS, label, self._packed)

    async def _make_copy(self) -> tuple[Progress, bool]:
        """Return the stamps, and whether the copy has rows."""

        def make() -> tuple[Progress, bool]:
            with self._database.reading() as db:
                own, changes = other_site.progress_of(db), other_site.changes_of(db)
            has_rows, is_old = own.has_unshared, system.monotonic() - self._packed_s >= _POSITION_S
            if changes.lines != self._lines or changes.numbers or is_old:
                packed = pack_note(changes.stamped(own.stamp + 1))
                with self._database.transaction() as db:
                    other_site.note_offer(db, changes, own.stamp + 1)
                    own = other_site.progress_of(db)
                self._lines, self._packed = changes.lines, packed
                self._packed_s = system.monotonic()
            if self._is_complete and not changes.is_complete:
                logger.warning(_BEHIND, NOTIFICATIONS)
            elif changes.is_complete and not self._is_complete:
                logger.info("the copy has all %s again", NOTIFICATIONS)
            self._is_complete = changes.is_complete
            return own, has_rows

        begun_s = system.monotonic()
        self._own, has_rows = await self._database.in_thread(make)
        self.copy_s = min(system.monotonic() - begun_s, _SHARE * _POSITION_S)
        return self._own, has_rows

    async def _merge(self, found: Found, *, is_later: bool) -> Progress:
        party, stamp = found.heading.site, self._others[found.heading.site].stamp
        assert self._own is not None, "a round reads the file first"
        if stamp == self._merged.get(party) or not (content := await self._notes.read(found)):
            return self._own
        oldest_event = 0 if is_later else await self._oldest_event()

        def work(db: sqlite3.Connection) -> None:
            outbox = Outbox(db, self._config.notifications, now_ms())
            self._has_all = other_site.merge(
                db, outbox, Copy(content), is_later=is_later, oldest_event=oldest_event
            )

        own = await self._change(work, is_durable=True)
        await asyncio.to_thread(self._database.wipe_log)
        self._merged[party] = stamp
        if not is_later:
            logger.info("changes of another process to the %s have arrived", NOTIFICATIONS)
        return own

    async def _oldest_event(self) -> int:
        """Rows that have been away for longer than the nodes keep events must not stop all."""
        config, process = self._config, self._process
        if config.archive.is_configured:
            return 0
        reader = Nodes(config, process).reader(patience_s=2)
        try:
            return (await reader.extent()).first
        except (ClientRefused, NoQuorum, Unreachable) as error:
            raise Unavailable(str(error)) from error

    def close(self) -> None:
        self._database.close()


class _ShortCodes:
    """The label has the latest epoch of the sites, and a digest of the register."""

    def __init__(self, config: Config, notes: Notes) -> None:
        self._path, self._notes = config.data_dir / short_codes.FILE_NAME, notes
        self._read_at: bytes | None = None
        self._digest, self._packed = 0, _NOTHING
        self._merged: dict[str, tuple[int, bool]] = {}

    async def exchange(self, facts: Facts) -> None:
        """One round. Raises Unavailable and ValueError."""
        await asyncio.to_thread(self._read)
        waits = facts.active_site not in ("", _site_of(self._notes.site))
        for party, found in (await _of_others(self._notes, SHORT_CODES)).items():
            yields = waits and _site_of(party) == facts.active_site
            is_new = (attempt := (found.heading.stamp, yields)) != self._merged.get(party)
            differs = found.heading.label[1:] != (self._digest,)
            if is_new and differs and (content := await self._notes.read(found)):
                await asyncio.to_thread(self._merge, content, yields)
                self._merged[party] = attempt
        self._notes.write(SHORT_CODES, (facts.site_epoch, self._digest), self._packed)

    def _read(self) -> None:
        if (mark := short_codes.change_mark(self._path)) != self._read_at:
            with short_codes.open_short_codes(self._path) as register:
                digest, content = register.copy()
            if digest != self._digest:
                self._digest, self._packed, self._merged = digest, pack_note(content), {}
            self._read_at = mark

    def _merge(self, content: bytes, yields: bool) -> None:
        with short_codes.open_short_codes(self._path, writes=True) as register:
            for firm, code in register.merge(content, yields=yields):
                logger.warning("short code %s of %s now has the other site's meaning", code, firm)
        self._read()


class SiteCopies:
    """Runs beside the post-trade service, and while that waits. `facts` returns the latest ones."""

    def __init__(self, config: Config, process: Process, facts: Callable[[], Facts]) -> None:
        self._notes, self._facts = notes_of(config, process), facts
        self._notes.site += _OF_SPARE * process.is_spare
        self._codes = _ShortCodes(config, self._notes)
        self._file = FileNote(config, self._notes) if config.sites.of_nodes else None
        self._notifications = None
        if config.notifications.is_enabled:
            self._notifications = _Notifications(config, process, self._notes)
        self._is_serving = self._has_looked = False
        self._turn = asyncio.Lock()
        self._problems: dict[str, str] = {}
        self._shared_s = float("-inf")
        self.must_restart = asyncio.Event()
        """The service must stop, so that a late copy can be merged."""

    def lacks(self, *, has_served_last: bool = False) -> str:
        """Why these files are not known to be complete; "" if they are. A process that has served
        last reports a file that it cannot use only when it serves."""
        if not self._has_looked:
            return "it is starting"
        own, problem = self._notifications, self._problems.get(NOTIFICATIONS)
        if own is None or (has_served_last if problem else own.is_complete):
            return ""
        return f"it lacks {NOTIFICATIONS} ({problem or 'they follow while the other process runs'})"

    @property
    def may_be_old(self) -> bool:
        """Whether another process may have later notifications, unless this one has served last. A
        file that cannot be used sends none."""
        own = self._notifications
        return own is not None and not own.is_compared and NOTIFICATIONS not in self._problems

    async def run(self) -> None:
        """Work until canceled."""
        while True:
            await self._round()
            own = self._notifications
            await asyncio.tasks.sleep(max(_ROUND_S, own.copy_s / _SHARE if own else 0))

    async def take_over(self) -> None:
        """Call it before the service starts."""
        deadline_s, own = system.monotonic() + _FINAL_S, self._notifications
        await self._round(takes_over=True)
        if own is None:
            return
        while own.awaits_final_copy(self._facts()):
            if system.monotonic() > deadline_s:
                text = "the latest %s of the other site follow when its post-trade process runs"
                logger.warning(text, NOTIFICATIONS)
                break
            await asyncio.tasks.sleep(_POLL_S)
            await self._round(takes_over=True)
        async with self._turn:
            self._is_serving = True
            self.must_restart.clear()
            await self._guarded(NOTIFICATIONS, own.start_serving())
            await self._guarded(NOTIFICATIONS, own.offer(self._facts(), is_serving=True))
            self._notes.send()

    async def share(self) -> None:
        """Give the nodes a user's change before the user gets the answer. Copies that take long to
        make are left to the next round."""
        own, asked_s = self._notifications, system.monotonic()
        if own is not None and own.copy_s <= _SHARE * _ROUND_S:
            async with self._turn:
                if self._is_serving and self._shared_s <= asked_s:
                    self._shared_s = system.monotonic()
                    await self._guarded(NOTIFICATIONS, own.offer(self._facts(), is_serving=True))
                    await self._notes.flush(_SHARING_S)

    async def stop_serving(self) -> None:
        """Offer the last changes of a service that has ended."""
        async with self._turn:
            was_serving, self._is_serving = self._is_serving, False
            if was_serving and (own := self._notifications) is not None:
                await self._guarded(NOTIFICATIONS, own.offer(self._facts(), is_serving=False))
                await self._notes.flush(_SHARING_S)

    async def close(self) -> None:
        """Call it after `run` and the service have ended."""
        try:
            await self.stop_serving()
        finally:
            self._notes.close()
            if self._notifications is not None:
                self._notifications.close()

    async def _round(self, *, takes_over: bool = False) -> None:
        async with self._turn:
            if not (facts := self._facts()).active_site and self._file is not None:
                return
            if (own := self._notifications) is not None:
                work = own.exchange(facts, is_serving=self._is_serving, takes_over=takes_over)
                if await self._guarded(NOTIFICATIONS, work) is False:
                    self.must_restart.set()
            await self._guarded(SHORT_CODES, self._codes.exchange(facts))
            if self._file is not None:
                await self._guarded(DIGESTS, self._file.write())
            self._notes.send()
            self._has_looked = True

    async def _guarded(self, subject: str, work: Awaitable[bool | None]) -> bool | None:
        try:
            result = await work
        except (Unavailable, ValueError) as error:
            if self._problems.get(subject) != str(error):
                logger.error(
                    "the post-trade processes cannot exchange their %s: %s", subject, error
                )
            self._problems[subject] = str(error)
            return None
        self._problems.pop(subject, None)
        return result


async def left_behind(config: Config, site: str, leader_id: int) -> list[str]:
    """After a planned hand-over to `site`: what is not known to have followed in some seconds."""
    left = [NOTIFICATIONS] * config.notifications.is_enabled + [SHORT_CODES]
    nodes = Nodes(config)
    links = Links(nodes.addresses.__getitem__, nodes.tls)
    with contextlib.closing(links):
        facts = await links.ask(leader_id, Look(config.cluster.id))
    if not (isinstance(facts, Facts) and config.processes(POST_TRADE)):
        return left
    site_epoch = facts.site_epoch
    notes = notes_of(config, config.processes(POST_TRADE)[0], site, is_own=False)

    async def has_followed(subject: str) -> bool:
        found = await notes.find(subject)
        if subject == SHORT_CODES:
            current = (
                each.heading for each in found.values() if each.heading.label[0] == site_epoch
            )
            pairs = {(_site_of(each.site) == site, each.label) for each in current}
            return len(pairs) == 2 and len({label for _, label in pairs}) == 1
        labels = sorted(_labels(found).items(), key=lambda each: -each[1].stamp)
        ours = next((one for party, one in labels if _site_of(party) == site), None)
        theirs = next((one for party, one in labels if _site_of(party) != site), None)
        return bool(
            (ours and ours.is_serving and ours.site_epoch == site_epoch)
            and (theirs and not (theirs.is_serving or theirs.has_unshared))
            and turn_of(theirs.received) == turn_of(ours.stamp)
        )

    deadline_s = system.monotonic() + _FOLLOW_S
    try:
        if not await notes.find(SHORT_CODES):  # neither process runs
            return left
        while True:
            left = [subject for subject in left if not await has_followed(subject)]
            if not left or system.monotonic() > deadline_s:
                return left
            await asyncio.tasks.sleep(_POLL_S)
    finally:
        notes.close()
