"""Scheduling of the password checks of clients.

A check takes tens of milliseconds (passwords.py). Checks run in threads, a few at a time, and
addresses take turns. Wrong passwords delay the next check of the same name from the same address,
and of any name from there (delays.py). Other addresses are not affected, so an attacker cannot lock
a member out. A correct password is remembered for its address and accepted from there at once, even
while others guess.

The answer to an unknown name takes as long as the answer to a wrong password.
"""

from __future__ import annotations

import asyncio
import hashlib
import hmac
from collections import Counter
from collections.abc import Callable, Hashable
from dataclasses import dataclass
from functools import partial
from typing import Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.admission.addresses import origin
from replicated_exchange.cluster.server.admission.delays import NS_PER_SECOND, Delays, bound
from replicated_exchange.cluster.server.admission.passwords import (
    MAX_PASSWORD_LENGTH,
    NOBODYS_HASH,
    PasswordHash,
)

AT_ONCE: Final = 2
"""Each scrypt check occupies a core, so checks must not take all cores."""
MAX_CHECKS: Final = 256
"""Running and waiting checks. Beyond this, the address with the most checks loses one."""
MAX_CHECKS_PER_NAME: Final = 2
"""The same for one name from one address, where a name is that of one client."""
MEMORY_S: Final = 3_600
_LONGEST_NAME: Final = 64

RIGHT: Final = ""
WRONG: Final = "the password is wrong"
TOO_MANY: Final = "too many password attempts from its address"

Verdict = Callable[[str], None]
"""Gets RIGHT, WRONG or TOO_MANY."""
RunAside = Callable[[Callable[[], bool], Callable[[bool], None]], object]
"""(work, done): do `work` somewhere else, then call `done` with its result on the event loop."""


def _is_right(stored: PasswordHash | str | None, password: str) -> bool:
    """Whether this is the password. It takes long unless one that is `stored` in clear is right."""
    if isinstance(stored, str) and hmac.compare_digest(stored.encode(), password.encode()):
        return True
    if isinstance(stored, PasswordHash) and len(password) <= MAX_PASSWORD_LENGTH:
        return stored.fits(password)
    NOBODYS_HASH.fits(password[:MAX_PASSWORD_LENGTH])
    return False


def a_turn_later(call_soon: Callable[[Callable[[], None]], object]) -> RunAside:
    """A RunAside without threads, for tests in virtual time."""
    return lambda work, done: call_soon(lambda: done(work()))


@dataclass(slots=True, eq=False)
class _Check:
    name: str
    address: str
    stored: PasswordHash | str | None
    password: str
    tell: Verdict
    since_ns: int
    second_check: Callable[[], bool] | None
    is_running: bool = False

    @property
    def who(self) -> tuple[str, str]:
        return self.name, self.address

    def repeats(self, other: _Check) -> bool:
        """Whether this needs no check if the other was right: a client has tried again."""
        is_same = (self.who, self.stored, self.second_check) == (other.who, other.stored, None)
        return is_same and hmac.compare_digest(self.password.encode(), other.password.encode())


@dataclass(eq=False)
class PasswordChecks:
    """The checks that are under way, and the passwords that were right in the last hour.

    Only a keyed digest of each is kept, and the key exists only in memory. Call on_time() about ten
    times a second while `under_way` is not 0.
    """

    clock_ns: Callable[[], int]
    run_aside: RunAside
    max_per_name: int = MAX_CHECKS_PER_NAME
    """How many may be under way for one name from one address."""
    free_per_address: int = 20
    """Wrong passwords before all checks of an address are delayed. It may have many clients."""

    def __post_init__(self) -> None:
        self._key = system.token_bytes(hashlib.blake2b.MAX_KEY_SIZE)
        self._right: dict[tuple[str, str], tuple[bytes, int]] = {}  # digest, remembered until
        self._checks: dict[Hashable, _Check] = {}
        self._running = 0
        # A typing error costs nothing; continued guessing gets 450 attempts an hour.
        self._of_names = Delays[tuple[str, str]](free=3, doublings=4, forget_s=60)
        self._of_addresses = Delays[str](free=self.free_per_address, doublings=3, forget_s=5)

    @property
    def under_way(self) -> int:
        """How many clients wait for a verdict."""
        return len(self._checks)

    def is_under_way(self, client: Hashable) -> bool:
        """Whether this client waits for a verdict."""
        return client in self._checks

    def knows(self, name: str, peer: str, stored: PasswordHash | str, password: str) -> bool:
        """Whether a password is known to be right. Otherwise start() must follow.

        It is known if it was recently accepted from the address of `peer` (host:port), or if it is
        `stored` in clear and this address is not being delayed."""
        who, now_ns = (name, origin(peer)), self.clock_ns()
        digest, until_ns = self._right.get(who, (b"", 0))
        if hmac.compare_digest(digest, self._digest(stored, password)) and now_ns < until_ns:
            return True
        if (
            not isinstance(stored, str)
            or not hmac.compare_digest(stored.encode(), password.encode())
            or not self._is_due(who, now_ns)
            or len(self._checks) >= MAX_CHECKS
            or self._count(who) >= self.max_per_name
        ):
            return False
        self._remember(who, stored, password)
        return True

    def start(
        self,
        client: Hashable,
        name: str,
        peer: str,
        stored: PasswordHash | str | None,
        password: str,
        tell: Verdict,
        second_check: Callable[[], bool] | None = None,
    ) -> None:
        """Check the password that a client has sent from `peer` (host:port) for a name; `stored` is
        None when there is no such name. `tell` gets the verdict once, maybe before this returns.

        `second_check` runs after a right password. If it fails, the password counts as wrong in
        every respect, so that no later delay shows which of the two was wrong."""
        now_ns = self.clock_ns()
        name = name[:_LONGEST_NAME]
        check = _Check(name, origin(peer), stored, password, tell, now_ns, second_check)
        if self._count(check.who) >= self.max_per_name or not self._make_room(check.address):
            tell(TOO_MANY)
            return
        self._checks[client] = check
        self.on_time()

    def forget(self, client: Hashable) -> None:
        """Drop the check of a client that has disconnected."""
        self._checks.pop(client, None)

    def on_time(self) -> None:
        """Start the checks that are due, in order of arrival. A check from an address that has just
        had one counts as having arrived then."""
        while self._running < AT_ONCE:
            now_ns = self.clock_ns()
            ready = [
                check
                for check in self._checks.values()
                if not check.is_running and self._is_due(check.who, now_ns)
            ]
            if not ready:
                return
            self._run(min(ready, key=self._waits_since_ns), now_ns)

    def _waits_since_ns(self, check: _Check) -> int:
        return max(check.since_ns, self._of_addresses.last_ns(check.address))

    def _is_due(self, who: tuple[str, str], now_ns: int) -> bool:
        """Whether no wrong password delays the next check."""
        _, address = who
        return self._of_names.is_over(who, now_ns) and self._of_addresses.is_over(address, now_ns)

    def _count(self, who: tuple[str, str]) -> int:
        """How many checks of a name from an address are under way."""
        return sum(check.who == who for check in self._checks.values())

    def _remember(
        self, who: tuple[str, str], stored: PasswordHash | str | None, password: str
    ) -> None:
        until_ns = self.clock_ns() + MEMORY_S * NS_PER_SECOND
        self._right.pop(who, None)
        self._right[who] = self._digest(stored, password), until_ns
        bound(self._right)

    def _make_room(self, address: str) -> bool:
        """Whether there is room for another check from an address. At the limit, the latest check
        of the address with the most checks is dropped."""
        if len(self._checks) < MAX_CHECKS:
            return True
        held = Counter(check.address for check in self._checks.values())
        busiest, most = held.most_common(1)[0]
        if held[address] + 1 >= most:
            return False
        latest = next(
            client for client, check in reversed(self._checks.items()) if check.address == busiest
        )
        self._checks.pop(latest).tell(TOO_MANY)
        return True

    def _run(self, check: _Check, now_ns: int) -> None:
        check.is_running = True
        self._running += 1
        self._of_names.started(check.who, now_ns)
        self._of_addresses.started(check.address, now_ns)
        self.run_aside(
            partial(_is_right, check.stored, check.password), partial(self._finish, check)
        )

    def _finish(self, check: _Check, is_right: bool) -> None:
        self._running -= 1
        if is_right and check.second_check is not None:
            is_right = check.second_check()
        if is_right:
            self._of_names.forget(check.who)
            self._of_addresses.was_right(check.address)
            self._remember(check.who, check.stored, check.password)
        for client, other in [*self._checks.items()]:
            is_decided = other is check or (is_right and other.repeats(check))
            if is_decided and client in self._checks:
                del self._checks[client]
                other.tell(RIGHT if is_right else WRONG)
        self.on_time()

    def _digest(self, stored: PasswordHash | str | None, password: str) -> bytes:
        """It covers `stored`, so a remembered password stops counting when that is changed."""
        against = stored.digest if isinstance(stored, PasswordHash) else stored
        return hashlib.blake2b(repr((against, password)).encode(), key=self._key).digest()


class CheckThreads:
    """The threads of PasswordChecks in a process with an event loop."""

    def __init__(self) -> None:
        self._threads = system.executor(AT_ONCE, "passwords")

    def run_aside(self, work: Callable[[], bool], done: Callable[[bool], None]) -> None:
        """A RunAside. Work that is unfinished when the process closes is dropped."""

        def tell(finished: asyncio.Future[bool]) -> None:
            if not finished.cancelled():
                done(finished.result())

        asyncio.get_running_loop().run_in_executor(self._threads, work).add_done_callback(tell)

    def close(self) -> None:
        """End the threads."""
        self._threads.shutdown(wait=False, cancel_futures=True)
