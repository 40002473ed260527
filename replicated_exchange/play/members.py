"""Chooses the sessions of a play, and finds their passwords, certificates and rate limits."""

from __future__ import annotations

import asyncio
import contextlib
import csv
import ssl
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Final, NamedTuple

from replicated_exchange.cluster.server.tls import reason
from replicated_exchange.exchange.config.csv_file import read_csv_members
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.keys import LABEL
from replicated_exchange.exchange.config.process_table import FIX, OUCH
from replicated_exchange.exchange.config.text_file import read_text_file
from replicated_exchange.exchange.connections.http_client import CONNECT_ERRORS, get_json
from replicated_exchange.exchange.folders.new_folder import PASSWORDS
from replicated_exchange.exchange.status.traders_status import guard_of
from replicated_exchange.exchange.terminal.output import listed
from replicated_exchange.gateway.fix.session_layer.settings import FixSessionSettings
from replicated_exchange.gateway.ouch.settings import OuchUserSettings
from replicated_exchange.oms.accounts.limits import Scope
from replicated_exchange.oms.queries import catalog
from replicated_exchange.play.entries import NEXT_AFTER_A_PLAY, Login, Obstacle
from replicated_exchange.play.market import Market

if TYPE_CHECKING:
    from replicated_exchange.oms import answers

Client = FixSessionSettings | OuchUserSettings

_LISTS: Final = {"fix": "fix_sessions", "ouch": "ouch_users"}
_CONSIDERED: Final = 50
"""The last sessions of the file, among which a play chooses by itself."""
_PASSWORDS_EXAMPLE: Final = "lines of protocol,name,password, as in FIX,CLIENT9,secret"


class Wishes(NamedTuple):
    """The options about sessions. An empty name leaves the choice to the play."""

    entry: str
    maker: str = ""
    taker: str = ""
    passwords: Path | None = None
    certificate: Path | None = None


@dataclass(frozen=True, slots=True)
class _PasswordRow:
    protocol: Annotated[str, LABEL] = ""
    name: Annotated[str, LABEL] = ""
    password: Annotated[str, LABEL] = ""


class _Candidate(NamedTuple):
    """`problem` is empty for a session that can play."""

    name: str
    account: str = ""
    firm: str = ""
    is_house: bool = False
    problem: str = ""
    is_in_use: bool = False
    """A FIX client may rely on its sequence numbers."""


async def choose(
    market: Market, wishes: Wishes, symbols: Collection[str], *, avoids_used: bool = False
) -> list[Login]:
    """The logins of the maker and of the taker, or one for both. `avoids_used` is for a caller that
    leaves its own FIX sessions at NEXT_AFTER_A_PLAY. Raises Obstacle, ConfigError."""
    config = market.config
    clients = config.by_name(_LISTS[wishes.entry])
    named = [name for name in (wishes.maker, wishes.taker) if name]
    table = f"[[{_LISTS[wishes.entry]}]]"
    if not clients:
        raise Obstacle(f"the configuration has no {table}: add two, or choose the other --entry")
    if unknown := [name for name in named if name not in clients]:
        raise Obstacle(f"{unknown[0]} is not among the {table}, which are {listed(list(clients))}")
    names = list(dict.fromkeys([*named, *list(reversed(clients))[:_CONSIDERED]]))
    candidates = await _examine(
        market, wishes.entry, {name: clients[name] for name in names}, symbols
    )
    if not avoids_used:
        candidates = {name: each._replace(is_in_use=False) for name, each in candidates.items()}
    for name in named:
        if candidates[name].problem:
            raise Obstacle(candidates[name].problem)
    free = [each for each in candidates.values() if not each.problem]
    if not free:
        raise Obstacle(f"no session is available for the replay. {candidates[names[0]].problem}")

    def best(other: _Candidate | None) -> _Candidate:
        return min(
            free, key=lambda each: (not each.is_house, each.is_in_use, *_likeness(each, other))
        )

    maker = candidates.get(wishes.maker) or best(candidates.get(wishes.taker))
    taker = candidates.get(wishes.taker) or best(maker)
    passwords, tls = (
        _read_passwords(config, wishes),
        gateway_tls(config, wishes.entry, wishes.certificate),
    )
    may_have_members = guard_of(config, takes_two_operators=market.takes_two_operators)
    logins = []
    for each in dict.fromkeys([maker, taker]):
        login = await _login(market, each, clients[each.name], passwords, tls)
        if each.name not in named and (may_have_members or not each.is_house):
            doubt = (
                f"{each.account} may belong to a member, and the trades of {each.name} will change "
                "its cash and positions: choose the sessions with --maker and --taker"
            )
            login = login._replace(doubt=doubt)
        elif each.name not in named and each.is_in_use:
            doubt = (
                f"a client has used {each.name}, and the play would reset its sequence numbers: "
                "choose the sessions with --maker and --taker"
            )
            login = login._replace(doubt=doubt)
        logins.append(login)
    return logins


def _likeness(one: _Candidate, other: _Candidate | None) -> tuple[bool, ...]:
    if other is None:
        return ()
    return one.firm == other.firm, one.account == other.account, one.name == other.name


async def _examine(
    market: Market, entry: str, clients: dict[str, Client], symbols: Collection[str]
) -> dict[str, _Candidate]:
    accounts = dict((await market.configuration()).sessions)
    statuses = [
        row for row in await market.ask(catalog.STATUSES) if row["symbol"] in ("", *symbols)
    ]
    rows = await _sessions_at_gateways(market.config, entry)
    connected = {name for name, row in rows if row["peer"]}
    used = {name for name, row in rows if row.get("next_in", 0) > NEXT_AFTER_A_PLAY}
    found = {}
    for name, client in clients.items():
        if name not in accounts:
            problem = f"the exchange does not have {name} yet: type {market.command('apply')}"
            found[name] = _Candidate(name, problem=problem)
            continue
        facts = await market.ask(catalog.ACCOUNT, accounts[name])
        assert facts is not None, "the account of a session exists"
        parties = {"everybody": "", "firm": facts["firm"], "account": facts["account"]}
        problem = _stop_of(market, statuses, parties | {"session": name})
        if (tie := market.config.tie_of(name)) not in (None, market.config.partition):
            problem = f"{name} is tied to partition {tie}: choose another with --maker and --taker"
        elif name in connected:
            problem = f"{name} is connected: choose a free session with --maker and --taker"
        elif isinstance(client, OuchUserSettings) and client.self_trades:
            problem = f"{name} has self_trades, which would prevent the trades: choose another user"
        is_house = facts.get("type", "house") == "house"
        found[name] = _Candidate(
            name, facts["account"], facts["firm"], is_house, problem, name in used
        )
    return found


def _stop_of(market: Market, statuses: Iterable[answers.Status], parties: dict[str, str]) -> str:
    """A sentence about the first status that applies to a session; empty if there is none."""
    for row in statuses:
        if parties[row["scope"]] == row["name"]:
            whose = f"{row['scope']} {row['name']}".strip()
            where = f" --symbol {row['symbol']}" if row["symbol"] else ""
            lift = market.command(f"risk kill-switch --{whose}{where} --status active")
            return (
                f"{parties['session']} cannot trade, because {whose} is {row['status'].lower()}: "
                f"type {lift}"
            )
    return ""


async def connected_sessions(config: Config, entry: str) -> set[str]:
    """The sessions in use, as far as the pages of the gateways can be reached from here."""
    return {name for name, row in await _sessions_at_gateways(config, entry) if row["peer"]}


async def _sessions_at_gateways(config: Config, entry: str) -> list[tuple[str, Any]]:
    """The name and the row of each session on the pages of the gateways."""

    async def at(address: Any) -> list[tuple[str, Any]]:
        with contextlib.suppress(*CONNECT_ERRORS):
            rows = await get_json(address, "/sessions")
            return [(row.get("comp_id") or row["username"], row) for row in rows]
        return []

    places = config.all_partitions() if entry == "fix" else [config]  # home has common sessions
    gateways = [one for each in places for one in each.processes(FIX if entry == "fix" else OUCH)]
    found = await asyncio.gather(*(at(each.http) for each in gateways))
    return [each for of_gateway in found for each in of_gateway]


async def _login(
    market: Market,
    candidate: _Candidate,
    client: Client,
    passwords: dict[str, str],
    tls: ssl.SSLContext | None,
) -> Login:
    config, name = market.config, candidate.name
    if client.password_hash is not None and name not in passwords:
        raise Obstacle(
            f"{name} needs a password, and the configuration has only its hash: give --passwords "
            f"a file with {_PASSWORDS_EXAMPLE}"
        )
    limits = await market.ask(catalog.LIMITS, int(Scope.ACCOUNT), candidate.account)
    rates = [limits.get("limits", {}).get("max_orders_per_s", 0)]
    password = passwords.get(name, client.password)
    login = Login(name, candidate.account, candidate.firm, config.addresses.ouch, password, tls=tls)
    if isinstance(client, FixSessionSettings):
        rates.append(client.max_messages_per_s)
        login = login._replace(
            addresses=[config.fix_address(name), *filter(None, [config.fix_spare_address(name)])],
            username=client.username,
            target_comp_id=config.fix.comp_id,
        )
    if not candidate.is_house:
        change = market.command(f"accounts type {candidate.account} house")
        note = f"{candidate.account} rejects orders that its cash and shares do not cover: {change}"
        login = login._replace(warning=note)
    return login._replace(per_s=min(filter(None, rates), default=0))


def _read_passwords(config: Config, wishes: Wishes) -> dict[str, str]:
    """By name, from the file of the option, or else the one that `exchange init --tls` wrote."""
    path = wishes.passwords or (config.source and config.source.resolve().parent / PASSWORDS)
    if not path or not (wishes.passwords or path.exists()):
        return {}
    rows = csv.reader(read_text_file(path, _PASSWORDS_EXAMPLE).splitlines())
    found = {row[1]: row[2] for row in rows if len(row) == 3 and row[0].lower() == wishes.entry}
    if not found:  # a spreadsheet may have saved it with other delimiters or columns
        with contextlib.suppress(ConfigError):  # the logon reports a missing password
            lines = [line for _, line in read_csv_members(path, _PasswordRow, "password")]
            own = (line for line in lines if line.get("protocol", "").lower() == wishes.entry)
            found = {line.get("name", ""): line.get("password", "") for line in own}
    return found


def gateway_tls(config: Config, entry: str, certificate: Path | None) -> ssl.SSLContext | None:
    """The gateway must present the certificate that the configuration names. On a machine without
    that file, it needs one for its address from the system's or the exchange's authorities."""
    presented: Path | None = config.value(f"{entry}.tls_certificate")
    if presented is None:
        return None
    if config.value(f"{entry}.tls_client_authority") and certificate is None:
        raise Obstacle(
            f"{entry}.tls_client_authority requires a certificate of each client: give "
            "--certificate a PEM file with one and its key"
        )
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    path = presented if presented.exists() else config.tls.authority
    try:
        if path is presented:
            context.check_hostname = False
            context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
            first, end, _ = presented.read_text().partition(ssl.PEM_FOOTER)
            context.load_verify_locations(cadata=first + end)
        else:
            context.load_default_certs()
            if path is not None:
                context.load_verify_locations(path)
        if (path := certificate) is not None:
            key = path.with_suffix(".key")
            context.load_cert_chain(path, key if key.exists() else None)
    except (OSError, ValueError) as error:
        raise Obstacle(f"{path} cannot be used as a PEM certificate: {reason(error)}") from error
    return context
