"""provoke: make one FIX session or web account of a test exchange meet a fault."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from typing import Final, NamedTuple

import click

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.tools.admin import Unreachable
from replicated_exchange.exchange.commands.nodes import act_or_fail, ask_one, concerned, on_nodes
from replicated_exchange.exchange.commands.options import (
    ExitWith,
    Failed,
    Function,
    acting_verb,
    cli,
    config_verb,
)
from replicated_exchange.exchange.commands.parameters import selection_argument
from replicated_exchange.exchange.config.errors import several
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import FIX, WEB, Process
from replicated_exchange.exchange.config.settings import session_gateway_settings
from replicated_exchange.exchange.connections.http_client import (
    CONNECT_ERRORS,
    enable_faults,
    get_json,
)
from replicated_exchange.exchange.connections.node_queries import configuration
from replicated_exchange.exchange.machine.volumes import seen_by
from replicated_exchange.exchange.terminal.output import Table, joined, report, say
from replicated_exchange.gateway.fix.faults.enabling import HAS_SPARE, members_problem
from replicated_exchange.gateway.session_facts import FaultFacts, FixSessionFacts
from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import HOME, AddReferenceData, CommandKind, Provoke
from replicated_exchange.oms.events.queries import OrderListed
from replicated_exchange.oms.faults import (
    COUNT_MAX,
    COUNTERPARTY,
    COUNTERPARTY_SESSION,
    DELAY_MAX_MS,
    REQUESTS,
    SILENCE_MAX_S,
    USUAL_CODE,
    WEB_REJECTIONS,
    Fault,
    FaultName,
    fault_problem,
    web_problem,
)
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.state.reference_data import HIGHEST_QUANTITY
from replicated_exchange.oms.state.users import web_session
from replicated_exchange.protocols.fix_dictionary import FIX50SP2

_ANSWER_S: Final = 10.0
_POLL_S: Final = 0.02
_IN_TEXT: Final = ("session", "name")
"""Keys of --json that the column `fault` of the table includes."""
_WEB: Final = web_session("")
_STATES: Final = ("done", "refused", "cleared", "submitted", "pending")
"""If web gateways differ about a fault, the first of these counts."""
_NOT_ENABLED: Final = (
    "this is not a test exchange, so it produces no faults. If it is not used for real trading, "
    "run `exchange sim provoke enable`"
)
_NOT_FOR_ACCOUNTS: Final = (
    "this is not a test exchange, so its accounts meet no faults, and `exchange sim provoke "
    "enable` is only for FIX sessions. If it is not used for real trading, set test_exchange = "
    "true under [fix] in exchange.toml and restart the FIX and web gateways"
)

_session = click.argument("session")
_text = click.option("--text", default="", help="Text(58), or the message for an account.")
_order = click.option(
    "--order",
    metavar="CLORDID",
    default="",
    help="The client order ID.  [default: the newest open one]",
)


def _count(what: str) -> Callable[[Function], Function]:
    numbers = click.IntRange(1, COUNT_MAX)
    return click.option("--count", type=numbers, default=1, show_default=True, help=what)


@cli.group("sim provoke", epilog="Example: exchange sim provoke fill CLIENT1 --quantity 40")
def provoke() -> None:
    """Inject a fault into a FIX session or web account of a test exchange.

    SESSION is the CompID of a FIX session, or an account that trades over REST and WebSocket. An
    account can meet fill, cancel, reject, delay and disconnect.

    The exchange needs test_exchange = true under [fix]. For FIX sessions, `exchange sim provoke
    enable` is enough. A fault takes effect at once, or waits for the session's next requests or
    reports. The command returns when the gateway has it.
    """


@config_verb(provoke, "enable", "exchange sim provoke enable")
def enable(config: Config) -> None:
    """Let the running FIX gateways produce faults until they restart.

    Run it on the gateways' machine, as their user, or in the container cli. The clients stay
    connected, and all their orders take a slower path. TestMessageIndicator(464) and the faults of
    accounts still follow test_exchange under [fix].

    It is refused if a FIX gateway has a spare, or if FIX sessions have passwords or client
    certificates, because the exchange may then have real members.
    """
    enabled, silent, refusals = [], [], []
    for each, process in gateways_without_members(config):
        name, folder = each.full_name(process.name), seen_by(each, process.name).data_dir
        try:
            refusal = system.run(enable_faults(folder / process.name))
        except CONNECT_ERRORS:
            silent.append(name)
            continue
        if refusal is None:
            enabled.append(name)
        else:
            refusals.append(f"{name}: {refusal}")
    if not (enabled or refusals):
        raise Unreachable(
            "no FIX gateway answers this user on this machine: start the exchange, and run the "
            "command on the gateway's machine as its user, or in the container cli"
        )
    lines = [f"{name} produces faults on command until it restarts" for name in enabled]
    lines += [f"{name} does not answer here: run this command on its machine" for name in silent]
    if refusals:
        raise Failed("\n".join([*refusals, *lines]))
    report({"enabled": enabled, "unreached": silent}, *lines)


def gateways_without_members(config: Config) -> list[tuple[Config, Process]]:
    """The FIX gateways, each with its partition. Raises ExitWith if the file shows that the
    exchange may have real members."""
    places = config.all_partitions()
    if any(each.addresses.fix_spare for each in places):
        raise Failed(HAS_SPARE)
    gateways = [(each, process) for each in places for process in each.processes(FIX)]
    for each, process in gateways:
        if problem := members_problem(session_gateway_settings(each, process)):
            raise Failed(problem)
    return gateways


@acting_verb(
    provoke, "reject", "exchange sim provoke reject CLIENT1 --code 3 --text 'Over the limit'"
)
@_session
@click.option(
    "--of",
    type=click.Choice(list(REQUESTS)),
    default="order",
    show_default=True,
    help="The kind of request.",
)
@click.option("--business", is_flag=True, help="Answer with BusinessMessageReject(j).")
@click.option("--session-level", is_flag=True, help="Answer with Reject(3).")
@click.option(
    "--code",
    type=click.IntRange(0),
    help="OrdRejReason(103), CxlRejReason(102), BusinessRejectReason(380) or "
    "SessionRejectReason(373).  [default: other]",
)
@click.option(
    "--status",
    type=click.Choice([*map(str, WEB_REJECTIONS)]),
    help="The HTTP status for an account.  [default: 422]",
)
@_text
@_count("Requests to reject.")
def reject(
    config: Config,
    session: str,
    of: str,
    business: bool,
    session_level: bool,
    code: int | None,
    status: str | None,
    text: str,
    count: int,
) -> None:
    """Reject the next orders, cancels or replaces."""
    if business and session_level:
        raise click.UsageError("--business and --session-level exclude each other")
    variant, tag = "", 103 if of == "order" else 102
    if business or session_level:
        variant, tag = ("business", 380) if business else ("session-level", 373)
    codes = sorted(map(int, FIX50SP2.enumerations[tag]))
    if code is not None and code not in codes:
        raise click.UsageError(f"--code {code}: {FIX50SP2.field_name(tag)} has {joined(codes)}")
    amount = USUAL_CODE if code is None else code
    if status is not None:
        if variant or code is not None or not _find(config, session).is_web:
            raise click.UsageError(
                "--status is for an account, and --code, --business and --session-level are for a "
                "FIX session: give only one kind"
            )
        variant, amount = WEB_REJECTIONS[int(status)]
    _provoke(config, session, Fault(FaultName.REJECT, variant, count, amount, of, text))


@acting_verb(provoke, "delay", "exchange sim provoke delay CLIENT1 --ms 2000")
@_session
@click.option("--ms", type=click.IntRange(1, DELAY_MAX_MS), required=True, help="Milliseconds.")
@_count("Requests to delay.")
def delay(config: Config, session: str, ms: int, count: int) -> None:
    """Process the next orders, cancels or replaces late.

    Later requests are queued after them. Heartbeats continue.
    """
    _provoke(config, session, Fault(FaultName.DELAY, times=count, amount=ms))


@acting_verb(provoke, "gap", "exchange sim provoke gap CLIENT1 --reports")
@_session
@click.option("--reports", is_flag=True, help="Lose the next reports instead of heartbeats.")
@_count("Messages to lose.")
def gap(config: Config, session: str, reports: bool, count: int) -> None:
    """Skip sequence numbers, so that the client must send a ResendRequest."""
    _provoke(config, session, Fault(FaultName.GAP, "reports" * reports, count))


@acting_verb(provoke, "resend-request", "exchange sim provoke resend-request CLIENT1")
@_session
@click.option("--received", is_flag=True, help="Ask now for the latest messages that have arrived.")
@_count("Messages to ask for.")
def resend_request(config: Config, session: str, received: bool, count: int) -> None:
    """Lose the client's next requests, and ask for them again."""
    _provoke(config, session, Fault(FaultName.RESEND_REQUEST, "received" * received, count))


@acting_verb(provoke, "disconnect", "exchange sim provoke disconnect CLIENT1 --after-order")
@_session
@click.option("--logout", is_flag=True, help="Send a Logout or a close frame first.")
@click.option("--after-order", is_flag=True, help="Wait for the next order, and do not answer it.")
@_text
def disconnect(config: Config, session: str, logout: bool, after_order: bool, text: str) -> None:
    """Close the connection, or the streams of an account."""
    if text and not logout:
        raise click.UsageError("--text needs --logout")
    variant, subject = "logout" * logout, "order" * after_order
    _provoke(config, session, Fault(FaultName.DISCONNECT, variant, subject=subject, text=text))


@acting_verb(provoke, "fill", "exchange sim provoke fill CLIENT1 --quantity 40")
@_session
@_order
@click.option("--next", "is_next", is_flag=True, help="Wait for the next order.")
@click.option(
    "--quantity", type=click.IntRange(1, HIGHEST_QUANTITY), help="Shares.  [default: all]"
)
def fill(config: Config, session: str, order: str, is_next: bool, quantity: int | None) -> None:
    """Trade with an order, in part or in full.

    The account TESTPARTY takes the other side; the first fill adds it. The order must be first
    in priority on its side of the book.
    """
    if order and is_next:
        raise click.UsageError("--order and --next exclude each other")
    fault = Fault(FaultName.FILL, "next" * is_next, amount=quantity or 0, subject=order)
    _provoke(config, session, fault)


@acting_verb(provoke, "cancel", "exchange sim provoke cancel CLIENT1 --order A17")
@_session
@_order
def cancel(config: Config, session: str, order: str) -> None:
    """Cancel an order without a request of the client."""
    _provoke(config, session, Fault(FaultName.CANCEL, subject=order))


@acting_verb(provoke, "duplicate", "exchange sim provoke duplicate CLIENT1")
@_session
@click.option("--poss-resend", is_flag=True, help="Use a new number and PossResend(97) instead.")
@_count("Reports to send twice.")
def duplicate(config: Config, session: str, poss_resend: bool, count: int) -> None:
    """Send the next reports twice, the copy with PossDupFlag(43)."""
    _provoke(config, session, Fault(FaultName.DUPLICATE, "poss-resend" * poss_resend, count))


@acting_verb(provoke, "garble", "exchange sim provoke garble CLIENT1")
@_session
@_count("Reports to garble.")
def garble(config: Config, session: str, count: int) -> None:
    """Send the next reports with a wrong CheckSum(10)."""
    _provoke(config, session, Fault(FaultName.GARBLE, times=count))


@acting_verb(provoke, "silence", "exchange sim provoke silence CLIENT1 --seconds 90")
@_session
@click.option(
    "--seconds",
    type=click.IntRange(1, SILENCE_MAX_S),
    default=300,
    show_default=True,
    help="The silence also ends with the connection.",
)
def silence(config: Config, session: str, seconds: int) -> None:
    """Send no heartbeats, and answer no TestRequest."""
    _provoke(config, session, Fault(FaultName.SILENCE, amount=seconds))


@acting_verb(provoke, "test-request", "exchange sim provoke test-request CLIENT1")
@_session
def send_test_request(config: Config, session: str) -> None:
    """Send a TestRequest, which the client must answer."""
    _provoke(config, session, Fault(FaultName.TEST_REQUEST))


@acting_verb(provoke, "clear", "exchange sim provoke clear CLIENT1")
@_session
def clear(config: Config, session: str) -> None:
    """Remove the pending faults, and process delayed requests now."""
    _provoke(config, session, Fault(FaultName.CLEAR))


@config_verb(provoke, "list", "exchange sim provoke list CLIENT1")
@selection_argument("session", required=False)
def list_faults(config: Config, session: str | None) -> None:
    """Show the pending faults, and the last 20 of each session that have ended."""
    if session is None:
        sessions = system.run(_fix_faults(config, None))
        with contextlib.suppress(Unreachable, ExitWith):  # FIX needs no web gateway
            sessions |= system.run(_web_faults(config))
    else:
        target = _find(config, session)
        sessions = {target.session: target.rows}
    faults = [(name, fault) for name, own in sessions.items() for fault in own]
    faults.sort(key=lambda pair: pair[1]["number"])
    rows = [{"session": name, **fault} for name, fault in faults]
    shown = [{key: value for key, value in row.items() if key not in _IN_TEXT} for row in rows]
    report(rows, Table("faults", shown))


class _Target(NamedTuple):
    """A session, and the faults that it has so far."""

    session: str
    is_web: bool
    rows: list[FaultFacts]


def _find(config: Config, name: str) -> _Target:
    """The FIX session with this name, or else the web session of this account. Raises ExitWith,
    UsageError and Unreachable."""
    try:
        return _Target(name, False, system.run(_fix_faults(config, name))[name])
    except click.UsageError, Unreachable:
        for session in dict.fromkeys((web_session(name), web_session(name.removeprefix(_WEB)))):
            if ask_one(config.of_partition(HOME), catalog.SESSION, session):
                return _Target(session, True, system.run(_web_faults(config)).get(session, []))
        raise


def _provoke(config: Config, session: str, fault: Fault) -> None:
    session, row = cause(config, session, fault)
    report({"session": session, **row}, f"{row['fault']}: {row['result'] or row['state']}")


def cause(config: Config, session: str, fault: Fault) -> tuple[str, FaultFacts]:
    """Give a fault to the gateway of a session. Returns the session's full name and the fault's
    row, once the fault waits for the client or has ended. Raises ExitWith and UsageError."""
    if problem := fault_problem(fault):
        raise click.UsageError(problem)
    session = (target := _find(config, session)).session
    if target.is_web and (problem := web_problem(fault)):
        raise click.UsageError(problem)
    if fault.name == FaultName.FILL:
        _add_counterparty(config.of_partition(HOME))
    command = Provoke(CommandKind.PROVOKE, session, *fault)
    act_or_fail(config, command, only=_partition_for(config, session, fault))
    row = system.run(_taken(config, target, fault))
    if row["state"] == "refused":
        raise Failed(row["result"])
    return session, row


def _partition_for(config: Config, session: str, fault: Fault) -> int:
    """The partition that has the order of a fault, or else the gateway. Raises ExitWith."""
    tie, has_order = config.tie_of(session), fault.name in (FaultName.FILL, FaultName.CANCEL)
    if tie is not None or fault.variant or not (has_order and config.partitions):
        return tie or HOME

    def is_open_in(each: Config) -> bool:
        if not fault.subject:
            facts = ask_one(each, catalog.SESSION, session)
            return bool(facts and facts["open_orders"])
        orders = ask_one(each, catalog.KNOWN_ORDERS, "", "", session, 0, fault.subject)
        return any(wire.read(OrderListed, one).leaves_qty for one in orders)

    first, *others = [each.partition for each in concerned(config) if is_open_in(each)] or [HOME]
    if others:
        raise Failed(
            f"{session} has such orders in partitions {joined([first, *others])}: select one with "
            "--order or --partition"
        )
    return first


def _add_counterparty(config: Config) -> None:
    held = on_nodes(config, configuration, [COUNTERPARTY.account])
    if held is not None and held.accounts:
        return
    rows = (), (COUNTERPARTY,), (COUNTERPARTY_SESSION,)
    then = f". That adds the account {COUNTERPARTY.account}; ask for the fill again afterwards"
    act_or_fail(config, AddReferenceData(CommandKind.ADD_REFERENCE_DATA, *rows), then)
    say(f"added the house account {COUNTERPARTY.account}, which takes the other side of fills")


async def _taken(config: Config, target: _Target, fault: Fault) -> FaultFacts:
    """The gateway's row of a fault, once it waits for the client or has ended."""
    session, earlier = target.session, {row["number"] for row in target.rows}
    deadline_s = system.monotonic() + _ANSWER_S
    while system.monotonic() < deadline_s:
        asked = _web_faults(config) if target.is_web else _fix_faults(config, session)
        rows = (await asked).get(session, [])
        new = (row for row in rows if row["number"] not in earlier and row["name"] == fault.name)
        if (row := next(new, None)) is not None and row["state"] != "submitted":
            return row
        await asyncio.tasks.sleep(_POLL_S)
    raise Failed(
        f"the gateway of {session} has not reported the fault within {_ANSWER_S:.0f} s: see "
        "`exchange sim provoke list`"
    )


async def _web_faults(config: Config) -> dict[str, list[FaultFacts]]:
    """The faults of all web sessions. Raises ExitWith and Unreachable."""
    gateways = config.of_partition(HOME).processes(WEB)
    asked = (get_json(each.http, "/faults") for each in gateways)
    answers = await asyncio.gather(*asked, return_exceptions=True)
    copies: dict[tuple[int, str], dict[str, FaultFacts]] = {}
    if all(isinstance(each, CONNECT_ERRORS) for each in answers):
        raise Unreachable("no web gateway answers at addresses.web_http: is the exchange up?")
    for gateway, answer in zip(gateways, answers, strict=True):
        if isinstance(answer, CONNECT_ERRORS):
            continue
        if answer is None or isinstance(answer, BaseException):
            raise answer or Failed(_NOT_FOR_ACCOUNTS)
        for session, rows in answer.items():
            for row in rows:
                copies.setdefault((row["number"], session), {})[gateway.name] = row
    found: dict[str, list[FaultFacts]] = {}
    for (_, session), by_name in sorted(copies.items()):
        row = min(by_name.values(), key=lambda each: (_STATES.index(each["state"]), each["left"]))
        waiting = [name for name, each in by_name.items() if each["state"] == "pending"]
        if waiting and row["state"] in ("done", "refused"):
            row["result"] += f"; still pending at {joined(waiting)}"
        found.setdefault(session, []).append(row)
    return found


async def _fix_faults(config: Config, session: str | None) -> dict[str, list[FaultFacts]]:
    """The faults of one FIX session, or of all. The running gateways decide whether this is a test
    exchange, not the file. Raises ExitWith, UsageError and Unreachable."""
    places = config.all_partitions()
    if any(each.addresses.fix_spare for each in places):  # a test exchange has none
        raise Failed(f"this is not a test exchange, and {HAS_SPARE}")
    addresses = [*config.of_partition(HOME).addresses.fix_http]
    addresses += [one.http for each in places[1:] for one in each.processes(FIX)]
    asked = (get_json(address, "/sessions") for address in addresses)
    answers = await asyncio.gather(*asked, return_exceptions=True)
    rows: dict[str, FixSessionFacts] = {}
    silent = []
    for address, answer in zip(addresses, answers, strict=True):
        if isinstance(answer, CONNECT_ERRORS):
            silent.append(address)
        elif isinstance(answer, BaseException):
            raise answer
        else:
            rows |= {row["comp_id"]: row for row in answer}
    if silent and session not in rows:
        raise Unreachable(f"no FIX gateway answers at {joined(silent)}: is the exchange up?")
    meant = {name: row for name, row in rows.items() if session in (None, name)}
    if any("faults" not in row for row in (meant or rows).values()):
        raise Failed(_NOT_ENABLED)
    if session is not None and not meant:
        known = several(sorted(rows), most=9)
        raise click.UsageError(
            f"{session!r} is not a FIX session that trades, nor an account with a user: name one "
            f"of {known}, or give the account a user with `exchange users add`"
        )
    return {name: row["faults"] for name, row in meant.items()}
