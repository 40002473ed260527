"""sessions: show, disconnect, reset and reload client sessions."""

from __future__ import annotations

import asyncio
import contextlib
from typing import Any

import click

from cluster.admin import Unreachable
from exchange.commands.options import (
    EXIT_PROBLEM,
    EXIT_UNREACHABLE,
    ExitWith,
    config_option,
    json_option,
    name_exchange,
    verb,
)
from exchange.commands.reloading import check_reloaded, reload_gateways, reload_lines
from exchange.config.differences import unknown_sessions
from exchange.config.file import Config
from exchange.config.keys import ConfigError
from exchange.config.settings import client_tls, clients_of, node_addresses
from exchange.http_client import CONNECT_ERRORS, get_json, tell_gateway
from exchange.node_queries import configuration
from exchange.output import print_json, print_table

_COLUMNS = {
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


def register(cli: click.Group) -> None:
    """Add the verb of this file."""

    @verb(cli, "sessions", "exchange sessions --disconnect CLIENT1")
    @click.option("--disconnect", metavar="NAME", help="End the connection of this session.")
    @click.option(
        "--reset",
        metavar="NAME",
        help="Restart both sequence numbers of this FIX session at 1.",
    )
    @click.option(
        "--reload",
        is_flag=True,
        help="Make this machine's gateways take new clients and credentials from the file.",
    )
    @config_option
    @json_option
    def sessions(
        config: Config, as_json: bool, disconnect: str | None, reset: str | None, reload: bool
    ) -> None:
        """Show the FIX and OUCH sessions: state, next numbers.

        in, out: the next message numbers; waiting: unanswered requests. An OUCH session is shown
        from the gateway where it is open. "unknown" is a session in the file that the exchange does
        not have; it cannot log on. Run --disconnect, --reset and --reload on the gateway's machine,
        as its user. A disconnected client may reconnect at once. --reset also disconnects and
        discards the messages stored for resends: coordinate it with the client. --reload
        disconnects nobody, and names the changes that need a restart.
        """
        if disconnect is not None and reset is not None:
            raise click.UsageError("--disconnect and --reset exclude each other")
        if reload and (disconnect, reset) != (None, None):
            raise click.UsageError("--reload excludes --disconnect and --reset")
        if reload:
            _reload(config, as_json)
        elif disconnect is not None:
            _tell(config, "disconnect", disconnect, "is disconnected", as_json)
        elif reset is not None:
            _tell(config, "reset", reset, "restarts at 1 in both directions", as_json)
        else:
            _show(config, as_json)


def _show(config: Config, as_json: bool) -> None:
    found = asyncio.run(_sessions(config))
    unknown = asyncio.run(_unknown_sessions(config))
    for row in found:
        if row["comp_id"] in unknown:
            row["state"] = "unknown"
    if as_json:
        print_json(found)
    else:
        rows = [[session[key] for key in _COLUMNS.values()] for session in found]
        print_table("sessions", list(_COLUMNS), rows)


def _reload(config: Config, as_json: bool) -> None:
    results = reload_gateways(config)
    if not results:
        problem = f"no FIX or OUCH gateway of {config.data_dir} answers this user on this machine"
        raise ExitWith(EXIT_UNREACHABLE, problem)
    if as_json:
        print_json({"gateways": results})
    else:
        unchanged = [f"{name}: unchanged" for name in results if not any(results[name].values())]
        for line in (*reload_lines(results), *unchanged):
            click.echo(line)
    check_reloaded(results)


def _tell(config: Config, order: str, name: str, result: str, as_json: bool) -> None:
    """Send a command to the gateway that has the session."""
    with contextlib.suppress(ConfigError):  # a gateway's machine may have no operator's certificate
        name_exchange(config)
    refusals = []
    code = EXIT_UNREACHABLE
    for gateway in _gateways_of(config, name):
        try:
            refusal = asyncio.run(tell_gateway(config.data_dir / gateway, order, name))
        except CONNECT_ERRORS as error:
            refusals.append(f"{gateway} does not answer on this machine ({error})")
            continue
        if refusal is None:
            if as_json:
                print_json({"session": name, "gateway": gateway, "done": order})
            else:
                click.echo(f"{name} {result} ({gateway})")
            return
        refusals.append(f"{gateway}: {refusal}")
        code = EXIT_PROBLEM
    raise ExitWith(code, "; ".join(refusals))


def _gateways_of(config: Config, name: str) -> list[str]:
    """The processes that may have a session: one for FIX, all for OUCH."""
    found = [each.name for each in config.processes() if name in clients_of(config, each)]
    if not found:
        raise click.UsageError(f"{name!r} is not a session of this configuration")
    return found


async def _unknown_sessions(config: Config) -> set[str]:
    """Sessions in the file that the exchange does not have; none if no node answers or there is no
    operator's certificate."""
    with contextlib.suppress(Unreachable, ConfigError):
        held = await configuration(node_addresses(config), tls=client_tls(config))
        return set() if held is None else unknown_sessions(config, held)
    return set()


async def _sessions(config: Config) -> list[dict[str, Any]]:
    """Rows with the same keys for both protocols; a value that a protocol lacks is None."""
    fix_http, ouch_http = config.addresses.fix_http, config.addresses.ouch_http
    if config.drop_copy_sessions:
        fix_http = (*fix_http, config.addresses.drop_copy_http)
    asked = await asyncio.gather(
        *(get_json(address, "/sessions") for address in (*fix_http, *ouch_http)),
        return_exceptions=True,
    )
    found: dict[str, dict[str, Any]] = {}
    silent = []
    for address, answer in zip((*fix_http, *ouch_http), asked, strict=True):
        if isinstance(answer, CONNECT_ERRORS):
            silent.append(str(address))
        elif isinstance(answer, BaseException):
            raise answer
        else:
            for row in map(_fix_row if address in fix_http else _ouch_row, answer):
                known = found.get(row["comp_id"])
                if known is None or known["peer"] is None:
                    found[row["comp_id"]] = row
    if len(silent) == len(asked):
        sentence = f"no gateway answers at {', '.join(silent)}: is the exchange up?"
        raise ExitWith(EXIT_UNREACHABLE, sentence)
    for where in silent:
        click.echo(f"no gateway answers at {where}", err=True)
    return list(found.values())


def _fix_row(session: dict[str, Any]) -> dict[str, Any]:
    return {"comp_id": session["comp_id"], "protocol": "fix", **session}


def _ouch_row(session: dict[str, Any]) -> dict[str, Any]:
    """The user name takes the place of the CompID. OUCH has no inbound sequence number."""
    return {
        "comp_id": session["username"],
        "protocol": "ouch",
        "account": session["account"],
        "version": None,
        "state": session["state"],
        "next_in": None,
        "next_out": session["next_out"],
        "unanswered": None,
        "peer": session["peer"],
    }
