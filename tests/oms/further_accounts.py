"""Turns a random script into one whose sessions trade for several accounts.

Each account gets a sibling in its firm, with the same type, cash and shares. Half of the named
orders are for a sibling. Now and then a list changes, a sibling moves or is halted, or a request
names an account that does not fit.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from random import Random

from replicated_exchange.oms.accounts.limits import Scope
from replicated_exchange.oms.commands import CommandKind as Kind

Script = Iterable[tuple[int, tuple]]
_OPTIONAL = {Kind.REPLACE_ORDER: (11, (None, "", b"")), Kind.CANCEL_ORDER: (7, ("", b""))}
"""The number of fixed fields, and the optional fields before the account."""


def with_further_accounts(script: Script, seed: int) -> Script:
    rewriter = _Rewriter(Random(seed))
    return [(ns, (int(new[0]), *new[1:])) for ns, old in script for new in rewriter.commands(old)]


def _sibling(account: str) -> str:
    return f"{account}x"


def _doubled(rows: Iterable[tuple]) -> tuple[tuple, ...]:
    return tuple(each for row in rows for each in (row, (_sibling(row[0]), *row[1:])))


class _Rewriter:
    def __init__(self, random: Random) -> None:
        self._random = random
        self._firms: dict[str, str] = {}
        self._own: dict[str, str] = {}
        self._accounts: dict[tuple[str, str], str] = {}  # by session and ClOrdID

    def commands(self, command: tuple) -> Iterator[tuple]:
        kind, random = command[0], self._random
        if kind == Kind.LOAD_REFERENCE_DATA and not self._own:
            _, instruments, accounts, sessions = command
            self._firms, self._own = {row[0]: row[1] for row in accounts}, dict(sessions)
            yield kind, instruments, _doubled(accounts), sessions
            for session, account in sessions:
                listed = random.choice((("*",), (_sibling(account),)))
                yield Kind.SET_SESSION_ACCOUNTS, session, listed
        elif kind == Kind.START_LEDGER:
            yield *command[:2], _doubled(command[2])
        elif kind == Kind.ADJUST_POSITIONS:
            yield kind, _doubled(command[1]), *command[2:]
        elif kind == Kind.ENTER_ORDER and command[1] in self._own and random.random() < 0.5:
            account = self._accounts[command[1], command[4]] = self._account(command[1])
            yield *command[:3], account, *command[4:]
        elif kind in _OPTIONAL and command[1] in self._own:
            yield self._change(command)
        else:
            yield command
        if self._own and random.random() < 0.01:
            yield from self._rare()

    def _account(self, session: str) -> str:
        is_usual = self._random.random() < 0.95
        return _sibling(self._own[session] if is_usual else self._random.choice([*self._firms]))

    def _change(self, command: tuple) -> tuple:
        _, session, _, name, original, *_ = command
        account = self._accounts.get((session, original), self._own[session])
        self._accounts[session, name] = account
        if (draw := self._random.random()) < 0.5:
            return command
        fixed, optional = _OPTIONAL[command[0]]
        named = account if draw < 0.95 else self._account(session)
        return *command, *optional[len(command) - fixed :], named

    def _rare(self) -> list[tuple]:
        random = self._random
        session, own = random.choice([*self._own.items()])
        account, firm = random.choice((own, _sibling(own))), self._firms[own]
        status = Kind.SET_STATUS, int(Scope.ACCOUNT), account, ""
        give = Kind.SET_SESSION_ACCOUNTS, session
        move = Kind.MOVE_ACCOUNT, account
        return random.choice(
            (
                [(*status, random.randint(1, 3))],
                *[[(*status, 0)]] * 4,
                [(*give, ())],
                *[[(*give, ("*",))]] * 3,
                [(*move, "ELSEWHERE", True), (*move, firm, True), (*give, ("*",))],
                [(Kind.CANCEL_ORDERS, session, 0, f"M{random.random()}", "", 0, account)],
                [(Kind.QUERY_ORDERS, session, 0, "q", "", random.randrange(3), 0, account)],
            )
        )
