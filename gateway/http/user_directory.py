"""A process's copy of the users who log in there, kept current by the events of the exchange."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Iterable
from typing import Final, TypeAlias

from replicated_exchange.cluster.client import ClientRefused, ClusterClient, EventBatch, QueueFull
from replicated_exchange.cluster.machine import system
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.http.user_table import UserTable
from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import (
    AddOwnKey,
    AddPasskey,
    ChangeOwnAddress,
    ChangePassword,
    CloseOwnAccount,
    Command,
    CommandKind,
    EndLogin,
    QueryUsers,
    RemovePasskey,
    RenamePasskey,
    ResetOwnAccount,
    RevokeOwnKey,
    SetFactor,
    SignUp,
    UseCode,
    UsePasskey,
)
from replicated_exchange.oms.events import Event, EventKind, UsersReported
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.state.users import User

CONFIRMATION_S: Final = 5.0
"""How long a request waits for the exchange to confirm a change."""
_USERS_REPORTED: Final = int(EventKind.USERS_REPORTED)

Attempt: TypeAlias = (
    AddOwnKey
    | AddPasskey
    | ChangeOwnAddress
    | CloseOwnAccount
    | RemovePasskey
    | RenamePasskey
    | ResetOwnAccount
    | RevokeOwnKey
    | SetFactor
    | SignUp
    | UseCode
    | UsePasskey
)
"""The commands that have an `attempt_id`, which the UsersReported of their change repeats."""


def has_last_users(events: Iterable[Event], request_id: str) -> bool:
    """Whether the answer to a QueryUsers ends with one of these events."""
    answers = (wire.read(UsersReported, each) for each in events if each[0] == _USERS_REPORTED)
    return any(each.request_id == request_id and not each.remaining for each in answers)


class UserDirectory:
    """The users of a web gateway or of the operations page.

    The process follows the events of `owner`, and passes every batch to on_batch()."""

    _cluster: ClusterClient

    def __init__(self, owner: str) -> None:
        self.owner = owner
        self.users = UserTable()
        self.on_change: list[Callable[[list[User]], None]] = []
        """Called with the users that an event has added or changed."""
        self.distrust = ""
        """Why the users may be out of date, so that no credentials are accepted; set by the
        process."""
        self._awaited = ""  # the id of the QueryUsers, if one was needed
        self._is_listed = asyncio.Event()
        self._unanswered: deque[tuple[int, asyncio.Event]] = deque()
        self._confirmed: dict[str, User | None] = {}  # by the id of a request that waits

    def attach(self, cluster: ClusterClient) -> None:
        """Set the connection through which commands are sent."""
        self._cluster = cluster

    async def load(self) -> None:
        """Read all users from a follower, page by page, once a leader has welcomed the client. The
        events bring every later change, so a page never replaces a user whom they have reported.
        Raises ClientRefused."""
        reader, place = self._cluster.reader(owners=()), 0
        while True:
            try:
                _, (rows, place) = await catalog.CREDENTIALS.read(reader.ask, self.owner, place)
            except ValueError:  # a node of release 21407493 lists them only among the events
                self._awaited, kind = system.token_hex(8), int(CommandKind.QUERY_USERS)
                self._cluster.submit(QueryUsers(kind, self.owner, self._awaited))
                await self._is_listed.wait()
                return
            for row in rows:
                if row[0] not in self.users:
                    self.users.put(User(*row))
            if not place:
                return

    def on_batch(self, batch: EventBatch) -> None:
        """Take the users from a batch, and ignore all other events. Listeners are called once."""
        changed: list[User] = []
        for _, event in batch.events:
            if event[0] == _USERS_REPORTED:
                report = wire.read(UsersReported, event)
                users = [User(*row) for row in report.users]
                if report.request_id in self._confirmed:
                    self._confirmed[report.request_id] = users[0]
                changed += self._put([user for user in users if user.owner == self.owner])
                if self._awaited and has_last_users([event], self._awaited):
                    self._is_listed.set()
        for listener in self.on_change if changed else ():
            listener(changed)
        while self._unanswered and self._unanswered[0][0] <= batch.answered:
            self._unanswered.popleft()[1].set()

    def _put(self, users: list[User]) -> list[User]:
        changed = [user for user in users if user != self.users.get(user.name)]
        for user in users:
            self.users.put(user)
        return changed

    # --- changes that users make themselves ---

    def is_current(self, user: User) -> bool:
        """Whether the user still has this generation, and so this password."""
        now = self.users.get(user.name)
        return now is not None and now.generation == user.generation

    async def end_login(self, user: User, login: int) -> None:
        """End a login at all processes. Raises ApiError if the exchange does not confirm it."""
        kind = int(CommandKind.END_LOGIN)
        await self._send(EndLogin(kind, self.owner, user.name, user.generation, login))

    async def change_password(self, user: User, password_hash: str) -> User | None:
        """Return the user with the new password; None if another change came first. Raises ApiError
        if the exchange does not confirm it."""
        kind = int(CommandKind.CHANGE_PASSWORD)
        await self._send(
            ChangePassword(kind, self.owner, user.name, user.generation, password_hash)
        )
        now = self.users.get(user.name)
        return now if now is not None and now.password == password_hash else None

    async def use_code(self, user: User, step: int, digest: bytes) -> User | None:
        """Use a code up at all processes. Returns None if another request or change came first.
        Raises ApiError if the exchange does not confirm it."""
        return await self.request(UseCode(*self.head(CommandKind.USE_CODE, user), step, digest))

    async def set_factor(
        self, user: User, step: int, secret: str, digests: tuple[bytes, ...]
    ) -> User | None:
        """The same for a new second factor."""
        head = self.head(CommandKind.SET_FACTOR, user)
        return await self.request(SetFactor(*head, step, secret, digests))

    async def active_rules(self) -> int:
        """The rules version under which the exchange runs; 0 if the leader's release does not
        report it. Raises ApiError."""
        try:
            return int((await self._cluster.query("node", ("status",))).get("active_rules", 0))
        except (TimeoutError, ValueError) as error:
            raise ApiError(Code.EXCHANGE_AWAY, headers={"Retry-After": "1"}) from error

    def head(self, kind: CommandKind, user: User) -> tuple[int, str, str, int, str]:
        """The first fields of a command about a user's second factors."""
        return int(kind), self.owner, user.name, user.generation, system.token_hex(8)

    async def request(self, command: Attempt) -> User | None:
        """Send a command with an `attempt_id`. Returns the user as this very command has left it;
        None if it has changed nothing."""
        self._confirmed[command.attempt_id] = None
        try:
            await self._send(command)
            return self._confirmed[command.attempt_id]
        finally:
            del self._confirmed[command.attempt_id]

    async def _send(self, command: Command) -> None:
        """Return when the events of a command have arrived. Raises ApiError."""
        try:
            number = self._cluster.submit(command)
        except (QueueFull, ClientRefused) as error:
            raise ApiError(Code.EXCHANGE_AWAY, headers={"Retry-After": "1"}) from error
        self._unanswered.append((number, answered := asyncio.Event()))
        try:
            async with asyncio.timeout(CONFIRMATION_S):
                await answered.wait()
        except TimeoutError:
            raise ApiError(Code.NOT_CONFIRMED) from None
