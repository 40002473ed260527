"""A running gateway takes new and removed clients and changed credentials from its file.

A removed client keeps its session in the gateway, which goes on storing its reports: the client
needs them if it is added again. It only cannot log on.

A new session may have events already: it may have traded at another gateway. The gateway first
reads these with queries, while its other clients go on. Then, in one turn of the loop, it adds the
session, processes those events and follows the session from its own next event on.
"""

from __future__ import annotations

import asyncio
import dataclasses
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any, Final, NamedTuple

from replicated_exchange.cluster.client import ClusterClient, ConnectionState
from replicated_exchange.cluster.machine import system
from replicated_exchange.gateway import grants
from replicated_exchange.gateway.control import Refused, ReloadAnswer
from replicated_exchange.gateway.order_entry import BaseOrderEntry, PastEvent
from replicated_exchange.oms.wire import owner_of

_CREDENTIALS: Final = (
    "username",
    "password",
    "password_hash",
    "allowed_addresses",
    "certificate_name",
)
_MAX_PAST_EVENTS: Final = 100_000
"""They are processed in one turn of the loop, while all clients wait."""
_AGAIN_S: Final = 0.05
_NO_LEADER: Final = (
    "the gateway cannot reach the exchange; try again when the exchange has a leader"
)

logger = system.logger(__name__)


class Changes(NamedTuple):
    """The names of clients that are added, changed or removed, and a sentence for each change that
    is not taken."""

    added: list[str]
    changed: list[str]
    removed: list[str]
    needs_restart: list[str]

    def answer(self) -> ReloadAnswer:
        return ReloadAnswer(
            added=self.added,
            changed=self.changed,
            removed=self.removed,
            needs_restart=self.needs_restart,
        )


@dataclasses.dataclass
class Reloader:
    """Reloads one gateway. `_read` returns the settings that the file has now, or raises Refused;
    `_fail` stops the gateway."""

    _order_entry: BaseOrderEntry[Any]
    _cluster: ClusterClient
    _read: Callable[[], Any]
    _fail: Callable[[BaseException], None]
    _lacking: frozenset[str] = frozenset()
    """The sessions that the log has named as waiting for their grant."""
    _one_at_a_time: asyncio.Lock = dataclasses.field(default_factory=asyncio.Lock)
    _followed: dict[str, None] = dataclasses.field(default_factory=dict)
    """No session leaves this set, so a drop copy that regains one gets no report twice."""
    _has_waiting: asyncio.Event = dataclasses.field(default_factory=asyncio.Event)

    async def reload(self, only_removes: bool = False) -> ReloadAnswer:
        """Take the file's clients and return the Changes. Raises Refused, and has then changed
        nothing, except that the clients that a valid file lacks are removed. If only the record
        for a spare fails, the gateway has taken all."""
        entry = self._order_entry
        async with self._one_at_a_time:
            wanted = await asyncio.to_thread(self._read)
            if entry.is_abandoned:
                raise Refused("the gateway is stopping")
            removed = self._remove(wanted)
            named = getattr(wanted, entry.clients_field)
            waiting = entry.settings.waiting
            self._note_waiting({name: one for name, one in waiting.items() if name in named})
            await entry.share_clients()
            if only_removes:
                return Changes([], [], removed, []).answer()
            changes = await self._take(await self._granted(wanted))
        return changes._replace(removed=removed).answer()

    async def take_granted(self) -> None:
        """Take the waiting clients as soon as they are granted. It runs until it is canceled.
        The first answer of the nodes belongs to the start, so no past is too long for it."""
        entry, is_starting = self._order_entry, True
        while True:
            if not entry.settings.waiting:
                is_starting = False
                self._has_waiting.clear()
                await self._has_waiting.wait()
            async with self._one_at_a_time:
                running = getattr(entry.settings, entry.clients_field)
                present = {name: one for name, one in running.items() if name not in entry.removed}
                known = {entry.clients_field: present}
                with suppress(Refused):  # `exchange config apply` shows the reason
                    wanted = await self._granted(dataclasses.replace(entry.settings, **known))
                    if getattr(wanted, entry.clients_field) != present:
                        await self._take(wanted, is_starting=is_starting)
                    is_starting = False
            await asyncio.tasks.sleep(grants.AGAIN_S)

    async def _granted(self, wanted: Any) -> Any:
        """These settings without the new sessions that lack their grant. Raises Refused."""
        entry = self._order_entry
        self._followed |= dict.fromkeys(entry.owners)
        sessions = entry.owners_of(getattr(wanted, entry.clients_field) | wanted.waiting)
        lacking = frozenset[str]()
        if new := [each for each in sessions if each not in self._followed]:
            try:
                lacking = await grants.ungranted(self._ask, new)
            except TimeoutError as error:
                raise Refused(_NO_LEADER) from error
            except ValueError as error:
                raise Refused(str(error)) from error
        if lacking - self._lacking:
            logger.warning("%s", grants.waiting_text(wanted.gateway_id, lacking))
        self._lacking = lacking
        return grants.without(wanted, entry.clients_field, lacking)

    def _note_waiting(self, waiting: dict[str, Any]) -> None:
        entry = self._order_entry
        if waiting != entry.settings.waiting:
            entry.settings = dataclasses.replace(entry.settings, waiting=waiting)
            self._has_waiting.set()

    async def _ask(self, *request: str) -> Any:
        return await self._cluster.query("node", request)

    async def _take(self, wanted: Any, *, is_starting: bool = False) -> Changes:
        entry = self._order_entry
        clients, changes = _merge(entry.settings, wanted, entry.clients_field)
        new = tuple(each for each in entry.owners_of(clients) if each not in self._followed)
        past = await self._past_events(new, is_starting) if new else []
        # A group may include sessions that the gateway follows already.
        past = [each for each in past if owner_of(each.event) not in self._followed]
        if entry.is_abandoned:
            raise Refused("the gateway is stopping")
        with self._stopping_on_failure():
            entry.take_clients(clients, wanted, past)
        if new:
            self._followed |= dict.fromkeys(new)
            self._cluster.follow([*self._followed], entry.queue_capacity)
        self._note_waiting(wanted.waiting)
        back = [name for name in getattr(wanted, entry.clients_field) if name in entry.removed]
        entry.removed.difference_update(back)
        await entry.share_clients()
        changes.added.extend(back)
        logger.info("reloaded: added %s, changed %s", changes.added, changes.changed)
        for sentence in changes.needs_restart:
            logger.warning("needs a restart: %s", sentence)
        return changes

    def _remove(self, wanted: Any) -> list[str]:
        """Log out the clients that the file no longer has at any gateway. Return their names."""
        entry = self._order_entry
        stay = {*getattr(wanted, entry.clients_field), *getattr(wanted, "elsewhere", ())}
        running = getattr(entry.settings, entry.clients_field)
        removed = [name for name in running if name not in stay and name not in entry.removed]
        for name in removed:
            entry.removed.add(name)
            with self._stopping_on_failure():
                entry.log_out_removed(name)
            logger.info("%s is removed", name)
        return removed

    @contextmanager
    def _stopping_on_failure(self) -> Iterator[None]:
        try:
            yield
        except Refused:
            raise
        except Exception as error:  # a full disk or a bug, halfway through
            self._fail(error)
            raise

    async def _past_events(self, owners: tuple[str, ...], is_starting: bool) -> list[PastEvent]:
        """The events of these sessions, at least up to the gateway's last event. The node also
        checks that the gateway may follow them; otherwise following would cut off all clients."""
        past: list[PastEvent] = []
        next_seq = await self._order_entry.first_past_event_seq(owners)
        while True:
            try:
                found, next_seq, is_end = await self._cluster.query(
                    "node", ("events", owners, next_seq, self._order_entry.needs_all_past_events)
                )
            except TimeoutError as error:
                raise Refused(_NO_LEADER) from error
            except ValueError as error:
                raise Refused(str(error)) from error
            past += map(PastEvent._make, found)
            if len(past) > _MAX_PAST_EVENTS and not is_starting:
                raise Refused(
                    f"the new sessions have more than {_MAX_PAST_EVENTS:,} events already: "
                    "restart the gateway"
                )
            # While the client searches, a hello with the earlier sessions may be under way.
            if self._cluster.state is not ConnectionState.READY:
                raise Refused(_NO_LEADER)
            if is_end and next_seq > self._order_entry.last_event_seq:
                return past
            if is_end:
                await asyncio.tasks.sleep(_AGAIN_S)


def _merge(running: Any, wanted: Any, field: str) -> tuple[dict[str, Any], Changes]:
    """The running clients with all that can be taken from the wanted ones."""
    clients, of_file = dict(getattr(running, field)), getattr(wanted, field)
    changes = Changes([], [], [], [])
    left = changes.needs_restart
    of_clients = field, "elsewhere", "waiting"
    if keys := [key for key in _differing(running, wanted) if key not in of_clients]:
        left.append(f"settings of the gateway have changed: {', '.join(keys)}")
    left += [
        f"{name} has moved to another gateway in the file, but can still log on here"
        for name in clients
        if name in getattr(wanted, "elsewhere", ())
    ]
    for name, client in of_file.items():
        if clients.get(name) == client:
            continue
        if name in clients:
            merged = _with_live_settings(clients[name], client)
            if merged != clients[name]:
                clients[name] = merged
                changes.changed.append(name)
            # No restart can change the accounts of a session, which the nodes own.
            if keys := [k for k in _differing(merged, client) if k not in ("account", "accounts")]:
                left.append(f"settings of {name} have changed: {', '.join(keys)}")
        elif name in getattr(running, "elsewhere", ()):
            left.append(f"{name} has moved here from another gateway, which has its messages")
        else:
            clients[name] = client
            changes.added.append(name)
    return clients, changes


def _with_live_settings(running: Any, wanted: Any) -> Any:
    """A client with the wanted credentials and custom tags, and a drop copy with its sessions."""
    keys = (*_CREDENTIALS, "custom_tags", "copies_of", "copied_accounts", "copies_by_default")
    taken = {key: getattr(wanted, key) for key in keys if hasattr(wanted, key)}
    return dataclasses.replace(running, **taken)


def _differing(one: Any, other: Any) -> list[str]:
    names = (item.name for item in dataclasses.fields(one))
    return [name for name in names if getattr(one, name) != getattr(other, name)]
