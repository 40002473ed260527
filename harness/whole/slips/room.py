"""The operators' room: it types commands, handles disks, and brings the exchange back."""

from __future__ import annotations

import asyncio
import contextlib
import json
import shlex
import shutil
from collections import Counter, deque
from collections.abc import Callable, Iterator, Sequence
from itertools import count
from pathlib import Path
from random import Random
from typing import Any, Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.node.node import Node
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.storage.marker import find_marker, write_marker
from replicated_exchange.embedded.commands import Outcome
from replicated_exchange.embedded.loop import EmbeddedLoop
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.harness.local import LocalExchangeError, wait_for
from replicated_exchange.harness.whole.slips.bank import Bank
from replicated_exchange.harness.whole.slips.places import SMALL_BYTES, WITNESS, Links, Place
from replicated_exchange.harness.whole.slips.promises import Broken, Promises
from replicated_exchange.oms.trading.payments import NOTHING_NEW
from replicated_exchange.posttrade.retention_holds import REPORT_EVERY_S

LEASE_S: Final = 2
PATIENCE_S: Final = 30.0
_WATCH_S: Final = 0.1
_LOG_LINES: Final = 60
_WITHDRAWAL: Final = "accounts withdraw ACC1 10 --reference "
_COPIES: Final = ("node-*", "store")


class Room:
    """`configs` has the file of each place."""

    def __init__(self, folder: Path, configs: dict[str, Config]) -> None:
        loop = asyncio.get_running_loop()
        assert isinstance(loop, EmbeddedLoop)
        loop.clients.write_log = lambda _: None  # they would report each lost link
        self.folder, self.links = folder, Links(loop)
        self.places = {name: Place(name, each, self.links) for name, each in configs.items()}
        self.sites = [each for each in self.places.values() if each.name != WITNESS]
        self.promises = Promises(self.sites[0].name)
        self.bank = Bank()
        self.archive = self.sites[0].config.archive.folder
        self.counts: Counter[str] = Counter()
        self.log: deque[str] = deque(maxlen=_LOG_LINES)
        self.backups: list[Path] = []
        self._files = {each: each.file.read_text() for each in self.places.values()}
        self._numbers = count(1)
        self.turn_began = 0
        """An event from the start of the active site's turn, if the witness can know of that."""

    def note(self, text: str) -> None:
        """Add a line to the log that a failing seed prints."""
        self.log.append(f"{system.time() % 3_600:7.2f} {text}")

    @property
    def active(self) -> Place:
        """The site that has taken the latest order."""
        return self.places[self.promises.site]

    @property
    def waiting(self) -> Place:
        (other,) = (each for each in self.sites if each is not self.active)
        return other

    @property
    def witness(self) -> Place:
        return self.places[WITNESS]

    def nodes(self) -> Iterator[Node]:
        return (node for site in self.sites for node in site.nodes())

    async def watch(self) -> None:
        """Read what the nodes commit, until it is canceled."""
        while True:
            for site in self.sites:
                for node in site.nodes():
                    self.promises.read(node)
                    if site.keeps_few_events:
                        node.events.day_files.segment_bytes = SMALL_BYTES
            self.promises.check()
            await asyncio.sleep(_WATCH_S)

    # --- commands ---

    async def type(self, place: Place, line: str, interrupt: Random | None = None) -> Outcome:
        """Type a command, which may fail. With `interrupt`, press Ctrl-C at some point."""
        words, promises = shlex.split(line), self.promises
        self.note(f"  {place.name}$ exchange {line}")
        is_new = words[0] in ("promote", "restore") and "--process" not in words
        is_new &= place.name not in promises.may_take_over
        if is_new:
            promises.may_take_over.add(place.name)
        command = await place.start_command(*words, as_json=True)
        with contextlib.ExitStack() as stack:
            if interrupt is not None:
                after_s = interrupt.choice((0.1, 1.5 * LEASE_S)) * interrupt.random()
                stack.callback(place.loop.call_later(after_s, command.interrupt).cancel)
                command.host.on_sync = _interrupt_at(round(2 ** interrupt.uniform(0, 5)))
            outcome = await command.outcome()
        if not outcome.returncode:
            self._take_announcement(words, outcome)
        else:
            self.note(f"    exit {outcome.returncode}: {outcome.stderr.strip()[-400:]}")
            self.counts["interrupted commands" if interrupt else "refused commands"] += 1
            if is_new and "nothing was changed" in outcome.stderr.lower():
                promises.may_take_over.discard(place.name)
        promises.check_copies(self._folders())
        return outcome

    def _take_announcement(self, words: Sequence[str], outcome: Outcome) -> None:
        key = {"promote": "kept_event_seq", "restore": "event_seq"}.get(words[0])
        if key is None or "--process" in words or (kept := outcome.json()[key]) is None:
            return
        self.promises.announced.add(kept)
        is_plain = words[0] == "promote" and "--force" not in words
        if is_plain and outcome.json()["changed"] and kept < self.turn_began:
            raise Broken(
                f"a loss was not announced: without --force, the promotion has gone back to event "
                f"{kept}, before the other site took over at event {self.turn_began}"
            )

    async def must(self, place: Place, line: str) -> Any:
        """Type a command that must succeed, and return its JSON."""
        outcome = await self.type(place, line)
        if outcome.returncode:
            raise Broken(f"a step of the manual fails: `{line}`: {outcome.stderr}{outcome.stdout}")
        with contextlib.suppress(json.JSONDecodeError):
            return outcome.json()
        return None

    async def insist(self, place: Place, line: str) -> Any:
        """The same, but add --force if the command asks for it."""
        outcome = await self.type(place, line)
        if outcome.returncode:
            self.counts["forced commands"] += "--force" in outcome.stderr
            return await self.must(place, line + " --force" * ("--force" in outcome.stderr))
        return outcome.json()

    async def back_up(self) -> Path:
        """Make a backup at the active site, and then a payment, which it lacks."""
        self.backups.append(self.new_path("backup"))
        await self.must(self.active, f"backup {self.backups[-1]}")
        await self.pay_out(self.active)
        return self.backups[-1]

    def new_path(self, name: str) -> Path:
        return self.folder / f"{name}-{next(self._numbers)}"

    # --- the back office ---

    async def pay_out(self, site: Place, reference: str = "") -> None:
        """Book a withdrawal, by default a new one, and send it to the bank if it was booked now."""
        reference = reference or self.bank.new_reference()
        outcome = await self.type(site, _WITHDRAWAL + reference)
        if not outcome.returncode and NOTHING_NEW not in outcome.stderr:
            self.bank.pay(reference, _last_event(site))
            self.counts["payments"] += 1

    async def repeat_payments(self, site: Place) -> None:
        """After trouble, the back office sends all its withdrawals again."""
        for reference in [*self.bank.paid]:
            await self.pay_out(site, reference)

    async def confirm_loss(self, site: Place) -> None:
        """If the nodes wait for that. The back office does not wait."""
        await self.until(site.leader_now, f"{site.name} has a leader")
        status = await self.type(site, "status")
        if "confirm-restore" not in status.stdout:
            return
        folders = [each.config.data_dir for each in self.sites]
        copies = [path for each in folders for name in _COPIES for path in each.rglob(name)]
        unknown = self.bank.without_copy([*copies, *filter(None, [self.archive])])
        await self.repeat_payments(site)
        line = "confirm-restore --yes" + "".join(f" --include {each}" for each in folders)
        facts = await self.insist(site, line)
        self.counts["payments booked again"] += len(facts["repeated"])
        for reference in [each for each in self.bank.statement_for(facts) if each in unknown]:
            await self.must(site, _WITHDRAWAL + reference)
            self.bank.paid[reference] = _last_event(site)
            self.counts["payments entered from the bank's statement"] += 1

    # --- machines ---

    def switch_on(self, place: Place, *names: str) -> None:
        self.note(f"  start {' '.join(names)} at {place.name}")
        place.switch_on(names)

    async def switch_off(self, place: Place, *names: str, gently: bool = False) -> None:
        self.note(f"  {'stop' if gently else 'kill'} {' '.join(names)} at {place.name}")
        for node in place.nodes():
            self.promises.read(node)
        await place.switch_off(names, gently=gently)

    def cut(self, *pairs: tuple[Place, Place]) -> None:
        """Cut these links, and mend all others."""
        links = [(one.name, other.name) for one, other in pairs]
        self.note(f"  cut {links}" if links else "  mend all links")
        self.links.cut(*links)

    async def destroy(self, place: Place, *names: str) -> None:
        """Kill services, by default all, and give them empty disks."""
        await self.switch_off(place, *names)
        self.note(f"  empty the disks of {' '.join(names)} at {place.name}")
        self.promises.check_copies(self._folders())
        place.empty(names)
        self.promises.excuse_copies(self._folders())
        if place.name == WITNESS:
            self.turn_began = 0

    def take_image(self, place: Place) -> Path:
        """Copy all disks of a place at one moment, as a snapshot of its machines does."""
        self.note(f"  take an image of {place.name}")
        left_out = shutil.ignore_patterns("*.sock", "*-shm", "run", "log")
        return shutil.copytree(place.config.data_dir, self.new_path("image"), ignore=left_out)

    async def put_back(self, place: Place, image: Path, *, in_place: bool = False) -> None:
        """`in_place` is below the file system, so no node can see that its files are copies."""
        await self.destroy(place)
        self.note(f"  put the image of {place.name} back{' in place' * in_place}")
        shutil.copytree(image, place.config.data_dir, dirs_exist_ok=True)
        for folder in sorted(place.config.data_dir.glob("node-*/wal")) if in_place else ():
            if (marker := find_marker(RealDisk(), folder)) is not None:
                write_marker(RealDisk(), folder, marker.node_id, marker.identity)

    def _folders(self) -> list[Path]:
        folders = [each.config.data_dir for each in self.sites]
        return [*folders, self.archive] if self.archive else folders

    # --- back to normal ---

    async def until(self, fact: Callable[[], Any], what: str) -> None:
        """Raises Broken."""
        try:
            await wait_for(fact, what, PATIENCE_S, _WATCH_S)
        except LocalExchangeError as error:
            ended = [
                f"{place.name} {name}: {each.error}"
                for place in self.places.values()
                for name, each in place.running.items()
                if each.error is not None
            ]
            raise Broken("\n".join([f"the exchange does not recover: {error}", *ended])) from None

    async def until_it_trades(self, site: Place) -> None:
        """Wait until a site has taken a new order."""
        since_s, promises = system.monotonic(), self.promises
        await self.until(
            lambda: site is self.active and promises.last_taken_s > since_s, f"{site.name} trades"
        )

    async def took_over(self, site: Place) -> None:
        """Wait until a site trades that has just been promoted, or restored."""
        leader = site.leader_now()
        began = 0 if leader is None else leader.events.next_event_seq - 1
        await self.until_it_trades(site)
        self.turn_began = began

    async def repair(self) -> None:
        """Mend links and files, start everything, and do what the messages say. The site that has
        taken the latest order must take orders again."""
        self.cut()
        for place, text in self._files.items():
            place.file.write_text(text)
            place.switch_on()
        await self.until(self._is_repaired, "all services run, and all nodes follow")
        await self.confirm_loss(self.active)
        await self.until_it_trades(self.active)
        self.promises.may_take_over.clear()
        await self.repeat_payments(self.active)

    async def grow_old(self) -> None:
        """Trade until all nodes have deleted the first events, with the day of the fail."""
        last = max(node.events.next_event_seq for node in self.nodes())

        async def is_old() -> bool:
            await asyncio.sleep(REPORT_EVERY_S / 2)
            for node in self.active.config.node_ids:
                await self.must(self.active, f"snapshot --node {node}")
            if self.archive:
                await self.must(self.active, "archive flush")
            return all(node.events.first_event_seq > last for node in self.nodes())

        await self.until(is_old, "all nodes have deleted their first events")

    async def mend_records(self) -> None:
        """Wait until the records of the waiting site follow, and do what `exchange status` says."""
        site = self.waiting
        await self.until(lambda: self._records_follow(site), f"the records of {site.name} follow")

    async def _records_follow(self, site: Place) -> bool:
        last = _last_event(site)
        await asyncio.sleep(2)
        parts = (await self.must(site, "status"))["posttrade"]["parts"].values()
        if any("--process posttrade" in part["problem"] for part in parts):
            backup = await self.back_up()
            await self.switch_off(site, "posttrade", gently=True)
            await self.must(site, f"restore {backup} --process posttrade --yes")
            self.switch_on(site)
            self.counts["records restored at the waiting site"] += 1
            return False
        return bool(parts) and all(part.get("event_seq", last) >= last for part in parts)

    async def _is_repaired(self) -> bool:
        for place in self.places.values():
            ended = [each for name, each in place.running.items() if not place.runs(name)]
            if ended:
                await self._obey(place, " ".join(str(each.error) for each in ended))
                return False
        leader, nodes = self.active.leader_now(), [*self.nodes()]
        if leader is None or len(nodes) < sum(len(each.node_names) for each in self.sites):
            return False
        last = leader.events.next_event_seq
        await asyncio.sleep(2 * _WATCH_S)
        is_level = all(node.events.next_event_seq >= last for node in nodes)
        return is_level and all(site.runs(name) for site in self.sites for name in site.names)

    async def _obey(self, place: Place, message: str) -> None:
        self.note(f"    {place.name} says: {message[:600]}")
        await asyncio.sleep(1)  # its other nodes learn the same
        if "exchange site rejoin" in message:
            await self.switch_off(place, gently=True)
            await self.type(place, "lost")
            await self.insist(place, "rejoin --yes")
            self.counts["sites that have rejoined"] += 1
        self.switch_on(place)


def _last_event(site: Place) -> int:
    return max(node.events.next_event_seq for node in site.nodes()) - 1


def _interrupt_at(number: int) -> Callable[..., None]:
    """Makes Ctrl-C arrive during a sync, since a command that only writes files never waits."""
    syncs = count(1)

    def sync(*_: object) -> None:
        if next(syncs) == number:
            raise KeyboardInterrupt

    return sync
