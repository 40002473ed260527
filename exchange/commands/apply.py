"""apply: what is new in exchange.toml becomes part of the exchange while it trades."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Mapping, Sequence
from functools import partial
from operator import attrgetter
from typing import Any, Final

import click

from cluster import admin
from cluster.access import EVERYBODY, Role
from cluster.codec import GRANT
from exchange.commands.acting import (
    TIMEOUT_S,
    act,
    act_in_parts,
    act_or_fail,
    acting_option,
    proposed,
)
from exchange.commands.options import EXIT_PROBLEM, ExitWith, json_option, verb
from exchange.commands.reading import ask
from exchange.commands.reloading import (
    check_reloaded,
    gateways_with_clients,
    reload_gateways,
    reload_lines,
)
from exchange.config.differences import INSTRUMENT_RULES, ORDER_LIMITS
from exchange.config.file import Config, ReferenceData, reference_data
from exchange.config.risk import ledger_command
from exchange.config.settings import client_tls, first_grants, node_addresses
from exchange.node_queries import configuration
from exchange.output import listed, print_json
from oms.commands import AddReferenceData, Command, CommandKind, SetApprovals
from oms.state.replicated_configuration import ReplicatedConfiguration

_TOGETHER: Final = 20
"""Instruments in one command: orders of others must not wait for 8,000 of them."""
_ACCOUNTS_TOGETHER: Final = 100
_KINDS: Final = ("instruments", "accounts", "sessions")
_CHANGES: Final = {
    "accounts": (ORDER_LIMITS, CommandKind.CHANGE_ACCOUNTS),
    "instruments": (INSTRUMENT_RULES, CommandKind.CHANGE_INSTRUMENTS),
}
_AGAIN_S: Final = 0.2


def register(cli: click.Group) -> None:
    """Add the verb of this file."""

    @verb(cli, "apply", "exchange apply --reason 'NEWCO is listed'")
    @click.option(
        "--changes",
        is_flag=True,
        help="Also take over other limits of one order, and other rules of closed instruments.",
    )
    @acting_option
    @json_option
    def apply(config: Config, as_json: bool, changes: bool) -> None:
        """Add what is new in exchange.toml, while others trade.

        Instruments, accounts and sessions take part at once; those that the exchange has keep
        their values, unless --changes is given. A new instrument is closed until the schedule or
        `exchange market open SYMBOL` opens it. The gateways of this machine take new clients and
        changed credentials; on other machines run `exchange sessions --reload` afterwards.
        """
        held, wanted = _held(config), reference_data(config)
        instruments, accounts, sessions = missing = _missing(wanted, held)
        waiting = _add_accounts(config, accounts)  # first of all: a session needs its own
        act_in_parts(config, instruments, _TOGETHER, lambda part: _command(part, (), ()))
        act_in_parts(config, sessions, _TOGETHER, lambda part: _command((), (), part))
        if sessions and config.tls.roles:
            _let_gateways_serve(config)
        done = {f"new {kind}": rows for kind, rows in zip(_KINDS, missing, strict=True)}
        if changes:
            for kind, (fields, command_kind) in _CHANGES.items():
                rows = _changed(wanted[_KINDS.index(kind)], getattr(held, kind), fields)
                waiting += act_in_parts(config, rows, _TOGETHER, partial(_change, command_kind))
                done[f"changed {kind}"] = rows
        if waiting:
            raise proposed(waiting, "; then type exchange apply again")
        if any(missing):
            _check_taken(config, wanted)
        names = {what: [row[0] for row in rows] for what, rows in done.items()}
        raises = config.operators.approvals > 1 and ask(config, "proposals")["approvals"] == 1
        if raises:
            act_or_fail(config, SetApprovals(CommandKind.SET_APPROVALS, config.operators.approvals))
        gateways = reload_gateways(config)
        lines = [f"{what}: {listed(some)}" for what, some in names.items() if some]
        lines += ["a change that adds risk takes two operators"] if raises else []
        lines += reload_lines(gateways)
        others = [name for name in gateways_with_clients(config) if name not in gateways]
        if others and (sessions or any(result["changed"] for result in gateways.values())):
            lines.append(f"run `exchange sessions --reload` on the machines of {listed(others)}")
        if as_json:
            rows_of = {key.removeprefix("new ").replace(" ", "_"): names[key] for key in names}
            print_json({**rows_of, "gateways": gateways})
        else:
            click.echo("\n".join(lines) or "the exchange has all that exchange.toml names")
        check_reloaded(gateways)


def _add_accounts(config: Config, accounts: Sequence[Any]) -> list[int]:
    """Add accounts with their type and cash. Return the numbers of the changes that wait."""
    funds = {row[0]: row for row in ledger_command(config.risk, config.accounts).accounts}
    return act_in_parts(
        config,
        accounts,
        _ACCOUNTS_TOGETHER,
        lambda part: (*_command((), part, ()), tuple(funds[row[0]] for row in part)),
    )


def _changed(wanted: Sequence[Any], held: Sequence[Any], fields: Sequence[str]) -> list[Any]:
    """(name, values of `fields`) of the file's rows that the exchange has with other values."""
    values = attrgetter(*fields)
    known = {row[0]: values(row) for row in held}
    return [
        (row[0], *values(row)) for row in wanted if known.get(row[0]) not in (None, values(row))
    ]


def _change(kind: CommandKind, rows: tuple[Any, ...]) -> Command:
    return kind, rows


def _check_taken(config: Config, wanted: ReferenceData) -> None:
    """Raise ExitWith unless the exchange has all names. The node that is asked may be behind."""
    deadline_s = time.monotonic() + TIMEOUT_S
    while left := [row[0] for rows in _missing(wanted, _held(config)) for row in rows]:
        if time.monotonic() > deadline_s:
            problem = f"the exchange has not taken {listed(left)}: see `exchange check-config`"
            raise ExitWith(EXIT_PROBLEM, problem)
        time.sleep(_AGAIN_S)


def _held(config: Config) -> ReplicatedConfiguration:
    held = asyncio.run(configuration(node_addresses(config), tls=client_tls(config)))
    if held is None:
        raise ExitWith(
            EXIT_PROBLEM, "the exchange has not started yet: it will take the whole file"
        )
    return held


def _missing(wanted: ReferenceData, held: ReplicatedConfiguration) -> list[list[Any]]:
    """Rows of the file by kind, in the order of _KINDS, whose names the exchange does not have."""
    found = []
    for kind, rows in zip(_KINDS, wanted, strict=True):
        known = {row[0] for row in getattr(held, kind)}
        found.append([row for row in rows if row[0] not in known])
    return found


def _command(
    instruments: Sequence[Any], accounts: Sequence[Any], sessions: Sequence[Any]
) -> AddReferenceData:
    without_locate = ((symbol, *terms) for symbol, _, *terms in instruments)
    return AddReferenceData(
        CommandKind.ADD_REFERENCE_DATA,
        tuple(without_locate),
        tuple(map(tuple, accounts)),
        tuple(map(tuple, sessions)),
    )


def _let_gateways_serve(config: Config) -> None:
    """Add to the roles of gateways and readers the sessions that the file gives them."""
    grants: Mapping[str, Any] = asyncio.run(
        admin.grants(node_addresses(config), tls=client_tls(config))
    )
    for name, grant in first_grants(config).items():
        has = grants.get(name)
        if has is None or has["role"] != grant.role or grant.role == Role.OPERATOR:
            continue  # an operator has decided otherwise
        sessions = tuple(has["sessions"])
        new = tuple(session for session in grant.sessions if session not in sessions)
        if new and EVERYBODY not in sessions:
            act(config, (GRANT, name, str(grant.role), (*sessions, *new)))
