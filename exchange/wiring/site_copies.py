"""The post-trade processes of two sites exchange the files that the log cannot give again.

They use notes at the nodes (cluster/notes.py), so they need no address of each other, and no secret
reaches the log. The label of a note tells `exchange site promote --planned` what has followed.

Notifications: the active site offers a copy of its recent changes. The waiting site merges it, and
acknowledges that in its label. A site that starts to wait offers a final copy until the other one
has merged that. The file is merged only while the service is stopped, so a final copy that comes
late restarts the service.

Short codes: both sites offer their register all the time, and merge that of the other.

Each also notes the digests of its configuration (exchange/site_files.py).
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import sqlite3
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final, NamedTuple

from cluster import system
from cluster.clients.note_board import DIGESTS
from cluster.errors import ClientRefused, NoQuorum, Unreachable
from cluster.notes import Found, Notes, pack_note
from cluster.reader import EventReader
from cluster.sites.link import Links
from cluster.sites.messages import Facts, Look
from exchange.config import settings
from exchange.config.file import Config
from exchange.config.process_table import POST_TRADE, Process
from exchange.site_files import FileNote
from exchange.wiring.notes import notes_of
from posttrade.consumer import Unavailable
from posttrade.exports import short_codes
from posttrade.notifications import other_site
from posttrade.notifications.database import Database, now_ms
from posttrade.notifications.other_site import NEVER, Copy, Epochs
from posttrade.notifications.outbox import Outbox
from posttrade.notifications.settings import FILE_NAME

NOTIFICATIONS: Final = "webhooks, mail addresses and price alerts"
SHORT_CODES: Final = "short codes"
_ROUND_S: Final = 1.0
_POLL_S: Final = 0.1
_POSITION_S: Final = 30.0
"""A copy in which only the position has changed is offered this often."""
_SHARE: Final = 0.05
"""Of the time, for copies that take long to make."""
_FINAL_S: Final = 4.0
"""After a planned hand-over the service waits this long for the final copy."""
_FOLLOW_S: Final = 8.0
_RETRY_S: Final = 60.0
_NOTHING: Final = pack_note(b"")
_BEHIND: Final = (
    "the other site lacks more %s than one copy holds. The rest follows while its post-trade "
    "process runs, and a disaster would lose it until then"
)

logger = logging.getLogger(__name__)


class _Label(NamedTuple):
    """Of a copy of the notifications. `site_epoch` is the latest that its writer knows."""

    site_epoch: int
    served: int
    merged: int
    received: int
    is_final: int


def _label_of(found: Found | None) -> _Label | None:
    is_known = found is not None and len(found.heading.label) == len(_Label._fields)
    return _Label(*found.heading.label) if found and is_known else None


async def _of_other_site(notes: Notes, subject: str) -> Found | None:
    found = await notes.find(subject)
    return next((one for site, one in found.items() if site != notes.site), None)


class _Notifications:
    """All methods raise Unavailable and ValueError."""

    def __init__(self, config: Config, process: Process, notes: Notes) -> None:
        self._config, self._process, self._notes = config, process, notes
        self._database = Database(config.data_dir / FILE_NAME)
        self._known: Epochs | None = None
        self._restart_from_s = float("-inf")
        self._merged_stamp, self._receipt = 0, NEVER
        self._lines, self._packed, self._packed_s, self._stamp = b"", _NOTHING, 0.0, 0
        self._is_complete = True
        self.copy_s = 0.0
        """The time that the latest copy has taken."""

    async def exchange(self, facts: Facts, *, is_serving: bool) -> bool:
        """One round. Returns False if the service must stop for a merge."""
        epochs = await self._epochs()
        found = await _of_other_site(self._notes, NOTIFICATIONS)
        other = _label_of(found)
        if other and other.received != self._receipt:
            await self._database.run(partial(other_site.note_receipt, received=other.received))
            self._receipt = other.received
        if found and other and found.heading.stamp != self._merged_stamp:
            is_later = (other.served, not other.is_final) > (epochs.served, False)
            is_due = other.is_final and other.served > epochs.merged
            if is_due and is_serving and system.monotonic() >= self._restart_from_s:
                return False
            if not is_serving and (is_due or is_later):
                if is_due:  # a merge that fails must not restart the service all the time
                    self._restart_from_s = system.monotonic() + _RETRY_S
                epochs = await self._merge(found, other, epochs, is_later=is_later)
        if is_serving:
            await self.offer()
        elif facts.active_site != self._notes.site:
            # A file from the backup of the active site has not served here.
            label = _Label(facts.site_epoch, *epochs, 1)
            if facts.site_epoch <= epochs.served:
                label = label._replace(served=NEVER, is_final=0)
            if label.served <= (other.merged if other else NEVER):
                self._lines, self._packed = b"", _NOTHING
            else:
                await self._make_copy()
            self._notes.write(NOTIFICATIONS, label, self._packed)
        return True

    async def is_complete(self, facts: Facts) -> bool:
        """Whether the service has no final copy of the other site to wait for."""
        epochs = await self._epochs()
        if facts.site_epoch in (epochs.served, facts.promotion_epoch):
            return True
        other = _label_of(await _of_other_site(self._notes, NOTIFICATIONS))
        return other is not None and _has_followed(other, epochs.merged, facts.site_epoch)

    async def start_serving(self, facts: Facts) -> None:
        # A restored file may know epochs that the restored exchange will use again.
        _, merged, received = await self._epochs()
        epochs = Epochs(facts.site_epoch, min(merged, facts.site_epoch - 1), received)
        await self._database.run(lambda db: other_site.set_epochs(db, epochs), is_durable=True)
        self._known = epochs

    async def _epochs(self) -> Epochs:
        self._known = self._known or await self._database.run(other_site.prepare)
        return self._known

    async def offer(self) -> None:
        """Offer a recent copy."""
        epochs = await self._epochs()
        await self._make_copy()
        self._notes.write(NOTIFICATIONS, _Label(epochs.served, *epochs, 0), self._packed)

    async def _make_copy(self) -> None:
        def make() -> None:
            with self._database.reading() as db:
                changes = other_site.changes_of(db)
            if changes.lines != self._lines or system.monotonic() - self._packed_s >= _POSITION_S:
                stamp = max(system.time_ns(), self._stamp + 1, self._receipt + 1)
                self._packed = pack_note(changes.stamped(stamp))
                self._lines, self._packed_s, self._stamp = changes.lines, system.monotonic(), stamp
            if changes.numbers:
                with self._database.transaction() as db:
                    other_site.note_offer(db, changes, self._stamp)
            if self._is_complete and not changes.is_complete:
                logger.warning(_BEHIND, NOTIFICATIONS)
            elif changes.is_complete and not self._is_complete:
                logger.info("the copy for the other site has all %s again", NOTIFICATIONS)
            self._is_complete = changes.is_complete

        begun_s = system.monotonic()
        await asyncio.to_thread(make)
        self.copy_s = min(system.monotonic() - begun_s, _SHARE * _POSITION_S)

    async def _merge(
        self, found: Found, other: _Label, epochs: Epochs, *, is_later: bool
    ) -> Epochs:
        if (content := await self._notes.read(found)) is None:
            return epochs
        oldest_event = 0 if is_later else await self._oldest_event()

        def work(db: sqlite3.Connection) -> Epochs:
            has_all = not content or other_site.merge(
                *(db, Outbox(db, self._config.notifications, now_ms()), Copy(content)),
                is_later=is_later,
                has_ours=other.merged >= epochs.served,
                oldest_event=oldest_event,
            )
            now = other_site.epochs_of(db)
            if other.is_final and has_all:
                now = now._replace(merged=max(now.merged, other.served))
                other_site.set_epochs(db, now)
            return now

        now = await self._database.run(work, is_durable=True)
        await asyncio.to_thread(self._database.wipe_log)
        self._known, self._merged_stamp = now, found.heading.stamp
        if now.merged > epochs.merged:
            logger.info("the %s of site %s have arrived", NOTIFICATIONS, found.heading.site)
        return now

    async def _oldest_event(self) -> int:
        """Rows that have been away for longer than the nodes keep events must not stop all."""
        config, process = self._config, self._process
        if config.archive.is_configured:
            return 0
        nodes, tls = settings.node_addresses(config), settings.client_tls(config, process.name)
        reader = EventReader(
            process.client_id, nodes, tls=tls, cluster_id=config.cluster.id, patience_s=2
        )
        try:
            return (await reader.extent()).first
        except (ClientRefused, NoQuorum, Unreachable) as error:
            raise Unavailable(str(error)) from error

    def close(self) -> None:
        self._database.close()


def _has_followed(old: _Label, merged: int, site_epoch: int) -> bool:
    return bool(old.is_final) and old.site_epoch == site_epoch and merged >= old.served


class _ShortCodes:
    """The label has the latest epoch of the sites, and a digest of the register."""

    def __init__(self, config: Config, notes: Notes) -> None:
        self._path, self._notes = config.data_dir / short_codes.FILE_NAME, notes
        self._read_at: bytes | None = None
        self._digest, self._packed = 0, _NOTHING
        self._merged: tuple[int, bool] | None = None

    async def exchange(self, facts: Facts) -> None:
        """One round. Raises Unavailable and ValueError."""
        await asyncio.to_thread(self._read)
        found = await _of_other_site(self._notes, SHORT_CODES)
        waits = facts.active_site not in ("", self._notes.site)
        if found and found.heading.label[1:] != (self._digest,):
            attempt = found.heading.stamp, waits
            if attempt != self._merged and (content := await self._notes.read(found)):
                await asyncio.to_thread(self._merge, content, waits)
                self._merged = attempt
        self._notes.write(SHORT_CODES, (facts.site_epoch, self._digest), self._packed)

    def _read(self) -> None:
        if (mark := short_codes.change_mark(self._path)) != self._read_at:
            with short_codes.open_short_codes(self._path) as register:
                digest, content = register.copy()
            self._digest, self._packed = digest, pack_note(content)
            self._read_at, self._merged = mark, None

    def _merge(self, content: bytes, waits: bool) -> None:
        with short_codes.open_short_codes(self._path, writes=True) as register:
            for firm, code in register.merge(content, yields=waits):
                logger.warning("short code %s of %s now has the other site's meaning", code, firm)
        self._read()


class SiteCopies:
    """Runs beside the post-trade service, and while that waits. `facts` returns the latest ones."""

    def __init__(self, config: Config, process: Process, facts: Callable[[], Facts]) -> None:
        self._notes, self._facts = notes_of(config, process), facts
        self._codes = _ShortCodes(config, self._notes)
        self._file = FileNote(config, self._notes)
        self._notifications = None
        if config.notifications.is_enabled:
            self._notifications = _Notifications(config, process, self._notes)
        self._is_serving = False
        self._turn = asyncio.Lock()
        self._problems: dict[str, str] = {}
        self.must_restart = asyncio.Event()
        """The service must stop, so that a late copy can be merged."""

    async def run(self) -> None:
        """Work until canceled."""
        while True:
            await self._round()
            own = self._notifications
            await asyncio.sleep(max(_ROUND_S, own.copy_s / _SHARE if own else 0))

    async def take_over(self) -> None:
        """Call it before the service starts."""
        deadline_s, own = system.monotonic() + _FINAL_S, self._notifications
        await self._round()
        if own is None:
            return
        with contextlib.suppress(Unavailable):  # the service reports a file that it cannot use
            while not await own.is_complete(self._facts()):
                if system.monotonic() > deadline_s:
                    text = "the latest %s of the other site follow when its post-trade process runs"
                    logger.warning(text, NOTIFICATIONS)
                    break
                await asyncio.sleep(_POLL_S)
                await self._round()
            async with self._turn:
                self._is_serving = True
                await own.start_serving(self._facts())
        self._is_serving = True
        await self._round()

    async def close(self) -> None:
        """Call it after `run` and the service have ended."""
        try:
            if self._notifications is not None and self._is_serving:
                await self._guarded(NOTIFICATIONS, self._notifications.offer())
                await self._notes.flush(_ROUND_S)
        finally:
            self._notes.close()
            if self._notifications is not None:
                self._notifications.close()

    async def _round(self) -> None:
        async with self._turn:
            if (facts := self._facts()).active_site:
                if self._notifications is not None:
                    work = self._notifications.exchange(facts, is_serving=self._is_serving)
                    if await self._guarded(NOTIFICATIONS, work) is False:
                        self.must_restart.set()
                await self._guarded(SHORT_CODES, self._codes.exchange(facts))
                await self._guarded(DIGESTS, self._file.write())
                self._notes.send()

    async def _guarded(self, subject: str, work: Awaitable[bool | None]) -> bool | None:
        try:
            result = await work
        except (Unavailable, ValueError) as error:
            if self._problems.get(subject) != str(error):
                logger.error("the sites cannot exchange their %s: %s", subject, error)
            self._problems[subject] = str(error)
            return None
        self._problems.pop(subject, None)
        return result


async def left_behind(config: Config, site: str, leader_id: int) -> list[str]:
    """After a planned hand-over to `site`: what is not known to have followed in some seconds."""
    left = [NOTIFICATIONS] * config.notifications.is_enabled + [SHORT_CODES]
    links = Links(settings.node_addresses(config).__getitem__, settings.client_tls(config))
    with contextlib.closing(links):
        facts = await links.ask(leader_id, Look(config.cluster.id))
    if not (isinstance(facts, Facts) and config.processes(POST_TRADE)):
        return left
    site_epoch = facts.site_epoch
    notes = notes_of(config, config.processes(POST_TRADE)[0], site, is_own=False)

    async def has_followed(subject: str) -> bool:
        found = await notes.find(subject)
        new, old = found.pop(site, None), next(iter(found.values()), None)
        if subject == SHORT_CODES:
            labels = {each.heading.label if each else () for each in (new, old)}
            return len(labels) == 1 and labels.pop()[:1] == (site_epoch,)
        ours, theirs = _label_of(new), _label_of(old)
        return bool(ours and theirs and _has_followed(theirs, ours.merged, site_epoch))

    deadline_s = system.monotonic() + _FOLLOW_S
    try:
        if not await notes.find(SHORT_CODES):  # neither process runs
            return left
        while True:
            left = [subject for subject in left if not await has_followed(subject)]
            if not left or system.monotonic() > deadline_s:
                return left
            await asyncio.sleep(_POLL_S)
    finally:
        notes.close()
