"""sessions: show, disconnect, reset and reload client sessions."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Mapping
from typing import Final, TypeAlias

import click

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.tools.admin import Unreachable
from replicated_exchange.exchange.commands.nodes import concerned, on_nodes
from replicated_exchange.exchange.commands.options import (
    ExitWith,
    Failed,
    cli,
    config_verb,
    name_exchange,
)
from replicated_exchange.exchange.commands.partition_scope import current_scope
from replicated_exchange.exchange.config.differences import unknown_sessions
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import (
    DROP_COPY,
    FIX,
    FIX_MARKET_DATA,
    OUCH,
    PROCESSES,
    Process,
    ProcessKind,
)
from replicated_exchange.exchange.config.settings import clients_of
from replicated_exchange.exchange.connections.http_client import (
    CONNECT_ERRORS,
    get_json,
    readiness,
    reload_gateway,
    tell_gateway,
)
from replicated_exchange.exchange.connections.node_queries import configuration
from replicated_exchange.exchange.connections.pairs import pair_of
from replicated_exchange.exchange.machine.processes import running_pid
from replicated_exchange.exchange.machine.volumes import seen_by
from replicated_exchange.exchange.terminal.output import Table, joined, listed, report, say
from replicated_exchange.gateway.control import Refused, ReloadAnswer
from replicated_exchange.gateway.session_facts import FixSessionFacts, OuchSessionFacts


class Reload(ReloadAnswer):
    refused: str | None


Reloads: TypeAlias = dict[str, Reload]
"""Gateway -> the fields of gateway.reload.Changes, and "refused": a sentence or None."""

_NOTHING: Final[Reload] = {
    "added": [],
    "changed": [],
    "removed": [],
    "needs_restart": [],
    "refused": None,
}
_MESSAGES: Final = 20
_COLUMNS: Final = {
    "session": "comp_id",
    "over": "protocol",
    "account": "account",
    "version": "version",
    "state": "state",
    "in": "next_in",
    "out": "next_out",
    "waiting": "unanswered",
    "peer": "peer",
}
"""Of the table, with the key of each in --json."""


@cli.group("sessions", epilog="Example: exchange sessions add BANZAI", default_command="list")
def sessions() -> None:
    """Show, add and remove the sessions of clients.

    Without a command it runs `list`, and takes its options: --disconnect, --reset and --json.
    """


@config_verb(sessions, "list", "exchange sessions list --disconnect CLIENT1")
@click.option("--disconnect", metavar="NAME", help="End the connection of this session.")
@click.option(
    "--reset", metavar="NAME", help="Restart both sequence numbers of this FIX session at 1."
)
@click.option(
    "--messages", metavar="NAME", help="Print the FIX messages of this session, in both directions."
)
@click.option("--refused", is_flag=True, help="Print those of all refused FIX connections.")
@click.option(
    "--last", type=click.IntRange(1), help=f"How many past lines to print.  [default: {_MESSAGES}]"
)
@click.option("--follow", "-f", is_flag=True, help="Go on printing new messages, until Ctrl-C.")
@click.option("--raw", is_flag=True, help="Print whole messages as tag=value, without names.")
@click.option("--reload", is_flag=True, hidden=True)  # a step of `exchange config apply`
def list_sessions(
    config: Config,
    *,
    disconnect: str | None,
    reset: str | None,
    messages: str | None,
    refused: bool,
    last: int | None,
    follow: bool,
    raw: bool,
    reload: bool,
) -> None:
    """Show the FIX and OUCH sessions: state, sequence numbers and messages.

    The columns in and out are the next sequence numbers, and waiting counts the unanswered
    requests. An OUCH session is shown from the gateway where it is open. "unknown" is a session in
    the file that the exchange does not have; it cannot log on. Run --disconnect and --reset on the
    gateway's machine, as its user, or in the container cli. A disconnected client may reconnect at
    once. --reset also disconnects and discards the messages stored for resends: coordinate it with
    the client. `exchange config apply` changes the clients and their credentials.

    --messages and --refused read the gateway's files, so run them on the gateway's machine, as its
    user, or in the container cli. They show no passwords. --messages includes the refused Logons
    that name the session. With --follow and --json, each line is one JSON object.
    """
    shows_messages = refused or messages is not None
    if refused and messages is not None:
        raise click.UsageError("--messages and --refused exclude each other")
    if shows_messages and (reload or (disconnect, reset) != (None, None)):
        raise click.UsageError("--messages and --refused exclude --disconnect and --reset")
    if (last or follow or raw) and not shows_messages:
        raise click.UsageError("--last, --follow and --raw need --messages NAME or --refused")
    if disconnect is not None and reset is not None:
        raise click.UsageError("--disconnect and --reset exclude each other")
    if reload and (disconnect, reset) != (None, None):
        raise click.UsageError("--reload excludes --disconnect and --reset")
    if shows_messages:
        from replicated_exchange.exchange.commands.users.messages import (  # slow to import
            show_messages,
        )

        show_messages(config, messages, last or _MESSAGES, follows=follow, is_raw=raw)
    elif reload:
        reload_here(config)
    elif disconnect is not None:
        _tell(config, "disconnect", disconnect, "is disconnected")
    elif reset is not None:
        _tell(config, "reset", reset, "restarts at 1 in both directions")
    else:
        _show(config)


def _show(config: Config) -> None:
    rows = []
    for each in concerned(config):
        try:
            found = _known_sessions(each)
        except Unreachable as error:
            if not config.partitions:
                raise
            current_scope().lacking[each.partition] = f"partition {each.partition}: {error}"
            continue
        place = {"partition": each.partition} if config.partitions else {}
        rows += [one | place for one in found]
    columns = _COLUMNS | ({"partition": "partition"} if config.partitions else {})
    shown = [{column: one[key] for column, key in columns.items()} for one in rows]
    report(rows, Table("sessions", shown))


def _known_sessions(config: Config) -> list[dict[str, object]]:
    if config.partition and not config.processes(FIX, DROP_COPY, FIX_MARKET_DATA, OUCH):
        return []
    found = system.run(_sessions(config))
    with contextlib.suppress(Unreachable, ConfigError):  # no node, or no operator's certificate
        if (held := on_nodes(config, configuration)) is not None:
            for name in unknown_sessions(config, held) & found.keys():
                found[name]["state"] = "unknown"
    return list(found.values())


async def _sessions(config: Config) -> dict[str, dict[str, object]]:
    """Rows by name, with the same keys for both protocols; a value that one lacks is None."""
    asked = config.processes(FIX, DROP_COPY, FIX_MARKET_DATA, OUCH)
    requests = (get_json(gateway.http, "/sessions") for gateway in asked)
    answers = await asyncio.gather(*requests, return_exceptions=True)
    found: dict[str, dict[str, object]] = {}
    answering = set()  # by client ID, because only one of a pair serves
    for gateway, answer in zip(asked, answers, strict=True):
        if not isinstance(answer, BaseException):
            answering.add(gateway.client_id)
            for row in map(_ouch_row if gateway.kind is OUCH else _fix_row, answer):
                name = str(row["comp_id"])
                if found.get(name, {}).get("peer") is None:
                    found[name] = row
        elif not isinstance(answer, CONNECT_ERRORS):
            raise answer
    silent = [each.http for each in asked if each.client_id not in answering]
    if not answering:
        raise Unreachable(f"no gateway answers at {joined(silent)}: is the exchange up?")
    for address in silent:
        say(f"no gateway answers at {address}")
    return found


def _fix_row(session: FixSessionFacts) -> dict[str, object]:
    return {"comp_id": session["comp_id"], "protocol": "fix"} | dict(session)


def _ouch_row(session: OuchSessionFacts) -> dict[str, object]:
    """In OUCH the user name takes the place of the CompID, and there is no inbound number."""
    return {
        **dict.fromkeys(_COLUMNS.values()),
        "comp_id": session["username"],
        "protocol": "ouch",
        "account": session["account"],
        "state": session["state"],
        "next_out": session["next_out"],
        "peer": session["peer"],
    }


def _tell(config: Config, order: str, name: str, result: str) -> None:
    """Send a command to the gateway that has the session: one for FIX, any for OUCH."""
    with contextlib.suppress(ConfigError):  # a gateway's machine may have no operator's certificate
        name_exchange(config)
    places = [(each, system.run(_gateways_of(each, name))) for each in concerned(config)]
    if not (places := [(each, gateways) for each, gateways in places if gateways]):
        raise click.UsageError(f"{name!r} is not a session of this configuration or of a gateway")
    told, errors = [], list[Exception]()
    for each, gateways in places:  # an OUCH user has a session in each partition
        try:
            told.append(_tell_one(each, gateways, order, name))
        except (ExitWith, Unreachable) as error:
            errors.append(error)
            if isinstance(error, Unreachable) and len(places) > 1:
                current_scope().unreached[each.partition] = str(error)
    if not told:
        raise errors[0]
    facts = {"session": name, "gateway": joined(told), "done": order}
    report(facts, f"{name} {result} ({joined(told)})")


def _tell_one(config: Config, gateways: list[str], order: str, name: str) -> str:
    """Return the first gateway that obeys. Raises ExitWith and Unreachable."""
    refusals, has_answer = [], False
    for own in gateways:
        gateway = config.full_name(own)
        try:
            refusal = system.run(tell_gateway(seen_by(config, own).data_dir / own, order, name))
        except CONNECT_ERRORS as error:
            refusals.append(f"{gateway} does not answer on this machine ({error})")
            continue
        if refusal is None:
            return gateway
        refusals.append(f"{gateway}: {refusal}")
        has_answer = True
    raise (Failed if has_answer else Unreachable)("; ".join(refusals))


async def _gateways_of(config: Config, name: str) -> list[str]:
    """The gateways that serve a session now, which the file may no longer say. If none reports it,
    those that the file names."""
    gateways = [each for each in config.processes() if each.kind.clients]

    async def serves(gateway: Process) -> bool:
        with contextlib.suppress(*CONNECT_ERRORS):
            rows = await get_json(gateway.http, "/sessions")
            return any(row.get("comp_id", row.get("username")) == name for row in rows)
        return False

    answers = await asyncio.gather(*map(serves, gateways))
    serving = [each.name for each, does in zip(gateways, answers, strict=True) if does]
    return serving or [each.name for each in gateways if name in clients_of(config, each)]


def reload_here(config: Config) -> None:
    """Reload the gateways of this machine, and report it. Raises ExitWith and Unreachable."""
    results = reload_gateways(config)
    waiting = waiting_here(config, results)
    if not (results or waiting):
        problem = f"no FIX or OUCH gateway of {config.data_dir} answers this user on this machine"
        raise Unreachable(problem)
    unchanged = [f"{name}: unchanged" for name in results if not any(results[name].values())]
    later = [f"{name} waits, and reads the file by itself" for name in waiting]
    report({"gateways": results, "waiting": waiting}, *reload_lines(results), *unchanged, *later)
    check_reloaded(results)


def possible_gateways(config: Config) -> list[Process]:
    """The gateways with clients from the file. One may still run whose last client has left it."""
    firsts = (process for kind in PROCESSES if kind.clients for process in config.places(kind))
    return [process for first in firsts for process in pair_of(config, first)]


def gateways_of(config: Config, *kinds: ProcessKind) -> list[str]:
    """The full names of the gateways with clients from the file; no kinds means all."""
    found = ((each, one) for each in concerned(config) for one in each.processes(*kinds))
    return [each.full_name(one.name) for each, one in found if one.kind.clients]


def waiting_here(config: Config, results: Reloads) -> list[str]:
    """The gateways of this machine that have no control socket, because they wait as spares."""

    def waits(config: Config, gateway: Process) -> bool:
        """One that serves is also missing from the results if it belongs to another user."""
        at = config.bind_of(gateway, gateway.kind.http)
        return bool(running_pid(config, gateway.name)) and system.run(readiness(at)).is_spare

    return [
        each.full_name(one.name)
        for each in concerned(config)
        for one in each.processes()
        if one.kind.clients and each.spare_of(one)
        if each.full_name(one.name) not in results and waits(each, one)
    ]


def reload_gateways(config: Config, *, only_removes: bool = False) -> Reloads:
    """Make each gateway that answers on this machine read its file again."""
    results: Reloads = {}
    for each, own in ((e, one.name) for e in concerned(config) for one in possible_gateways(e)):
        name = each.full_name(own)
        try:
            reload = reload_gateway(seen_by(each, own).data_dir / own, only_removes=only_removes)
            results[name] = {**_NOTHING, **system.run(reload)}
        except Refused as refusal:
            results[name] = _NOTHING | {"refused": str(refusal)}
        except TimeoutError:
            results[name] = _NOTHING | {"refused": "it has not answered in time; see its log"}
        except CONNECT_ERRORS:
            continue
    return results


def reload_lines(results: Mapping[str, ReloadAnswer]) -> list[str]:
    """Sentences about the changes that each gateway has taken, and those that need a restart."""
    lines = []
    for name, one in results.items():
        done = {"added": one["added"], "changed": one["changed"], "removed": one["removed"]}
        lines += [f"{name} has {verb} {listed(names)}" for verb, names in done.items() if names]
        lines += [f"{name} needs a restart: {sentence}" for sentence in one["needs_restart"]]
    return lines


def check_reloaded(results: Reloads) -> None:
    """Raise ExitWith if a gateway has refused."""
    refused = {name: one["refused"] for name, one in results.items() if one["refused"]}
    if refused:
        raise Failed("\n".join(f"{name} is not reloaded: {why}" for name, why in refused.items()))
