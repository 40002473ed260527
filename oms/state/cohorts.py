"""The customers of each invitation code. A cohort outlasts its code, and ends with its last user.
See docs/use/signup.md."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import Any, NamedTuple

from replicated_exchange.oms.state.big_dict import BigDict


@dataclass(slots=True)
class Invited:
    """A user who has signed up with the code `code_id`, as its use `number`. `account` is the one
    that was opened, or "" for the user of a team. `capital` is as that of a Team."""

    user: str
    code_id: str
    number: int
    joined_s: int
    account: str
    capital: int

    @property
    def alias(self) -> str:
        """The name in a ranking. It is neither an address nor a name with which anybody logs in."""
        return f"Trader {self.number}"

    def row(self) -> tuple[Any, ...]:
        return self.user, self.code_id, self.number, self.joined_s, self.account, self.capital


class Cohort(NamedTuple):
    """`members` are by user, in the order of their sign-ups."""

    note: str
    has_ranking: bool
    members: BigDict[str, Invited]


class Cohorts:
    __slots__ = ("by_code", "by_user")

    def __init__(self, rows: Iterable[Sequence[Any]] = ()) -> None:
        """Start empty, or restore from the result of `rows`."""
        self.by_code: BigDict[str, Cohort] = BigDict()
        self.by_user: BigDict[str, Invited] = BigDict()
        rest = iter(rows)
        for note, has_ranking, count in rest:
            for row in islice(rest, count):
                self.add(Invited(*row), note, has_ranking)

    def rows(self) -> Iterator[tuple[Any, ...]]:
        for note, has_ranking, members in self.by_code.values():
            yield note, has_ranking, len(members)
            yield from map(Invited.row, members.values())

    def add(self, member: Invited, note: str, has_ranking: bool) -> None:
        cohort = self.by_code.setdefault(member.code_id, Cohort(note, has_ranking, BigDict()))
        cohort.members[member.user] = self.by_user[member.user] = member

    def forget(self, user: str) -> None:
        if (member := self.by_user.pop(user, None)) is not None:
            members = self.by_code[member.code_id].members
            del members[user]
            if not members:
                del self.by_code[member.code_id]

    def of_account(self, account: str) -> Invited | None:
        member = self.by_user.get(account.lower())
        return member if member is not None and member.account == account else None
