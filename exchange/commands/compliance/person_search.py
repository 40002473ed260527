"""Finds the users and the short codes of a person, and what keeps them from being erased."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from contextlib import suppress
from itertools import starmap
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.replication.replica import Action
from replicated_exchange.exchange.commands.compliance.reference import identifiers_of_nodes
from replicated_exchange.exchange.commands.compliance.retention_checks import (
    ENDED,
    evidence_held,
    owner_must_stay,
)
from replicated_exchange.exchange.commands.compliance.short_codes import opened_register
from replicated_exchange.exchange.commands.dates import today, trade_calendar
from replicated_exchange.exchange.commands.nodes import ask
from replicated_exchange.exchange.commands.options import Failed
from replicated_exchange.exchange.commands.users.users import UserRow, named_rows, user_rows
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.folders.erasure import Erasure, read_marks
from replicated_exchange.exchange.folders.personal_data import PersonalData, PersonalDataError
from replicated_exchange.exchange.terminal.output import counted
from replicated_exchange.gateway.operations.described import described
from replicated_exchange.oms.operators.outcomes import Outcome
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.state.users import web_session
from replicated_exchange.posttrade.exports.records import ROLES
from replicated_exchange.posttrade.exports.short_codes import ERASED, KINDS_OF_PERSONS, Entry
from replicated_exchange.posttrade.notifications.erasure import ErasedUser

if TYPE_CHECKING:
    from replicated_exchange.oms import answers

_SHORTEST_ID: Final = 6
"""A shorter field of a KYC record, such as a postal code, could equal an identity by chance."""
_FIRST_RULES: Final = 6
"""Earlier rules lack the audit row of an erasure."""
_RIGHTS: Final = re.compile(
    r"user (?P<name>.+?)(?P<verb>:| was) \w+ "
    r"(of account (?P<account>.+)|of firm .+|on the operations page)"
)
"""The detail in the audit list of `users add`, and of `users role`."""


def _plain(text: str) -> str:
    return re.sub("[^A-Z0-9#]", "", text.upper())


class Search:
    """The person who owns `accounts`, is each of `users`, holds `codes`, and has `identities`. The
    constructor asks the nodes and reads files, and raises ExitWith."""

    def __init__(
        self,
        config: Config,
        accounts: Sequence[str],
        users: Sequence[str],
        codes: Sequence[tuple[str, str]],
        identities: Sequence[str],
        register: Path | None,
    ) -> None:
        self._config, self.accounts = config, tuple(dict.fromkeys(accounts))
        self._kyc: dict[str, answers.KycRecord] = {}
        self.marks, _ = read_marks(config)
        self.notes: list[str] = []
        """Users and short codes that may be the person's, and are not erased, with the reason."""
        self.users = self._users(users)
        self._histories = self._read_histories()
        self.records = self._records()
        """The fields of each account that has a KYC record; none if it cannot be read."""
        self._today = today(trade_calendar(config))
        self._defaults = self._session_defaults()
        with opened_register(config, register, writes=False) as opened:
            self._register = list(opened.entries())
        self._of_persons = [each for each in self._register if each.kind in KINDS_OF_PERSONS]
        self.identities = frozenset(self._named(codes, identities) | self._of_owners())
        """(firm, identity)"""
        self.entries = self._entries()

    def erasure(self) -> Erasure:
        keys = tuple(each.key for each in self.entries)
        return Erasure(system.time_ns(), self.accounts, self._histories, keys)

    def obstacles(self, *, keeps_reported: bool) -> list[str]:
        """Of another account than the person's own, only the evidence must be kept."""
        config, found = self._config, []
        if ask(config, catalog.STATUS).get("active_rules", 0) < _FIRST_RULES:
            found.append(
                "the active rules have no erasure: run `exchange cluster upgrade --finish`"
            )
        found += self._uses(self.entries)
        for account in self.accounts:
            found += owner_must_stay(config, self._kyc_of(account), keeps_reported=keeps_reported)
        others = {each["account"] for each in self.users} | self._accounts_using(self.entries)
        for account in sorted(others - {"", *self.accounts}):
            found += evidence_held(config, self._kyc_of(account), keeps_reported=keeps_reported)
            found += self._abandoned_orders(account)
        return found

    def _abandoned_orders(self, account: str) -> list[str]:
        """Orders of the page and of API keys must not outlast the last user who can cancel them."""
        config, erased = self._config, {each["name"] for each in self.users}
        traders = {each["name"] for each in user_rows(config, account) if each["role"] == "trader"}
        if not traders or traders - erased:
            return []
        values = "", "", web_session(account), "", 0, "", 0, 1
        pages = (ask(each, catalog.OPEN_ORDERS, *values) for each in config.all_partitions())
        orders = sum(each["total"] or 0 for each in pages)
        return [
            f"{account} has {counted(orders, 'open order')} that no user could cancel afterwards: "
            f"first run `exchange accounts close {account}` for a paper account, or "
            f"`exchange risk kill-switch --session {web_session(account)}`"
        ] * bool(orders)

    def _kyc_of(self, account: str) -> answers.KycRecord:
        if account not in self._kyc:
            facts = ask(self._config, catalog.KYC_OF, account) if account.isascii() else None
            if facts is None:
                raise Failed(
                    f"there is no account {account!r}: `exchange accounts list` shows them"
                )
            self._kyc[account] = facts
        return self._kyc[account]

    def _users(self, names: Sequence[str]) -> list[UserRow]:
        found = named_rows(self._config, *names)
        for account in self.accounts:
            found += user_rows(self._config, account)
        rows = {each["name"]: each for each in found}.values()
        for name in sorted(set(names) - {each["name"] for each in rows}):
            if not any(name in mark.names for mark in self.marks):
                raise Failed(f"there is no user {name!r}: `exchange users list` shows them")
            self.notes.append(f"user {name} was erased before, and the restored log lacks it")
        return [each for each in rows if each["name"] in names or each["account"] in self.accounts]

    def _read_histories(self) -> tuple[ErasedUser, ...]:
        """When each user was added. If the nodes no longer remember that, its known accounts."""
        found = {each["name"]: [ErasedUser(each["name"], each["account"])] for each in self.users}
        for action in starmap(Action, ask(self._config, catalog.AUDIT) if found else ()):
            row = described(action)
            details = row["details"] if row["outcome"] == Outcome.CARRIED_OUT else ()
            for rights in filter(None, map(_RIGHTS.fullmatch, details)):
                if (history := found.get(rights["name"])) is None:
                    continue
                if rights["verb"] == ":":
                    history[:] = [history[0]._replace(added_ms=action.time_ns // 10**6)]
                elif not history[0].added_ms:
                    history.append(ErasedUser(rights["name"], rights["account"] or ""))
        return tuple(dict.fromkeys(each for history in found.values() for each in history))

    def _records(self) -> dict[str, dict[str, str]]:
        data, found = PersonalData(self._config.data_dir, self._config.kyc.mirrors), {}
        for account in self.accounts:
            self._kyc_of(account)
            if data.has_files(account):
                found[account] = dict[str, str]()
                with suppress(PersonalDataError):  # a record without its key can still be erased
                    person = data.read(account)
                    found[account] = person.fields if person else {}
        return found

    def _session_defaults(self) -> list[tuple[str, str, str, str]]:
        """(account, role, code, session) of each party that a session names by default today."""
        known = identifiers_of_nodes(self._config)
        fields = {row[1:3] for row in known.rows() if row[0] == "session" and row[2] in ROLES}
        sessions = {
            name: ask(self._config, catalog.SESSION, name) for name in {name for name, _ in fields}
        }
        return [
            (facts["account"], role, known.value("session", name, role, self._today), name)
            for name, role in sorted(fields)
            if (facts := sessions[name])
        ]

    def _accounts_using(self, entries: Iterable[Entry]) -> set[str]:
        codes = {each[:2] for each in entries}
        numbers = {code for _, code in codes}
        return {
            account
            for account, _, code, _ in self._defaults
            if code in numbers and (self._kyc_of(account)["firm"], code) in codes
        }

    def _uses(self, entries: Iterable[Entry]) -> list[str]:
        """A sentence for each session of another open account that names one of these entries by
        default. An entry whose code has passed to another holder is not named."""
        now = self._today, system.time_ns()
        codes = {
            entry[:2]
            for entry in entries
            if not any(e[:2] == entry[:2] and entry.start < e.start <= now for e in self._register)
        }
        numbers = {code for _, code in codes}
        return [
            f"session {session} of the open account {account} names short code {kyc['firm']} "
            f"{code} by default: first close the account, or run `exchange compliance reference "
            f"session {session} --{role} CODE` with another code"
            for account, role, code, session in self._defaults
            if code in numbers and account not in self.accounts
            if ((kyc := self._kyc_of(account))["firm"], code) in codes and kyc["state"] not in ENDED
        ]

    def _only_holder(self, firm: str, code: str) -> set[tuple[str, str]] | None:
        """The person who has held a code, if any; None if several have. An erased holder counts, so
        that a repeated command does not take the other one. A replaced entry does not."""
        counting = {each.start: each for each in self._register if each[:2] == (firm, code)}
        kinds = (*KINDS_OF_PERSONS, ERASED)
        identities = {each.identity for each in counting.values() if each.kind in kinds}
        return {(firm, each) for each in identities if each} if len(identities) <= 1 else None

    def _named(
        self, codes: Sequence[tuple[str, str]], identities: Sequence[str]
    ) -> set[tuple[str, str]]:
        wanted = set(map(_plain, identities))
        found = {(e.firm, e.identity) for e in self._of_persons if _plain(e.identity) in wanted}
        if unknown := len(wanted - {_plain(identity) for _, identity in found}):
            self.notes.append(f"the register has no entry with {unknown} of the given identities")
        for firm, code in codes:
            see = "`exchange compliance short-codes list`"
            if all(each[:2] != (firm, code) for each in self._register):
                raise Failed(f"{firm} has no short code {code}: see {see}")
            if (holders := self._only_holder(firm, code)) is None:
                raise click.UsageError(
                    f"several persons have held short code {code} of {firm}: name one with "
                    f"--identity, as {see} shows it"
                )
            found |= holders
        return found

    def _of_owners(self) -> set[tuple[str, str]]:
        """Identities at an account's firm that are in its KYC record, or are its default client."""
        found = set()
        for account in self.accounts:
            firm = self._kyc_of(account)["firm"]
            values = {_plain(each) for each in self.records.get(account, {}).values()}
            values = {each for each in values if len(each) >= _SHORTEST_ID}
            for entry in self._of_persons:
                if not values.isdisjoint((_plain(entry.identity), _plain(entry.identity[2:]))):
                    found.add((entry.firm, entry.identity))
            for code in {row[2] for row in self._defaults if row[:2] == (account, "client")}:
                found |= self._only_holder(firm, code) or set()
        firms = {self._kyc_of(account)["firm"] for account in self.accounts}
        return {each for each in found if each[0] in firms and not self._uses_of(*each)}

    def _uses_of(self, firm: str, identity: str) -> list[str]:
        return self._uses(e for e in self._of_persons if (e.firm, e.identity) == (firm, identity))

    def _entries(self) -> list[Entry]:
        """Those with the identities, and those that they have replaced, as typing errors."""
        own = {each for each in self._of_persons if (each.firm, each.identity) in self.identities}
        latest = {each.key[:4]: each.recorded_ns for each in sorted(own, key=lambda e: e.key)}
        entries = [
            each
            for each in self._of_persons
            if each in own or each.recorded_ns < latest.get(each.key[:4], 0)
        ]
        self._note_kept(set(entries))
        return entries

    def _note_kept(self, erased: set[Entry]) -> None:
        values = {_plain(identity) for _, identity in self.identities}
        values.update(_plain(each) for fields in self.records.values() for each in fields.values())
        defaults = {
            (self._kyc_of(account)["firm"], code)
            for account, _, code, _ in self._defaults
            if account in self.accounts
        }
        names = {
            f"{each.firm} {each.code}": self._uses_of(each.firm, each.identity)
            for each in self._of_persons
            if each not in erased
            and (
                each[:2] in defaults or values & {_plain(each.identity), _plain(each.identity[2:])}
            )
        }
        for name, uses in names.items():
            why = "; ".join(uses) or "nothing shows that for certain"
            self.notes.append(
                f"short code {name} may be this person's, and stays, because {why}. "
                "--identity erases it"
            )
