"""provoke: make one FIX session of a test exchange meet a fault."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any, Final, TypeAlias

import click

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.tools.admin import Unreachable
from replicated_exchange.exchange.commands.nodes import act_or_fail, ask_one, concerned, on_nodes
from replicated_exchange.exchange.commands.options import (
    Failed,
    Function,
    acting_verb,
    cli,
    config_verb,
)
from replicated_exchange.exchange.commands.parameters import selection_argument
from replicated_exchange.exchange.config.errors import several
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import FIX
from replicated_exchange.exchange.http_client import CONNECT_ERRORS, get_json
from replicated_exchange.exchange.node_queries import configuration
from replicated_exchange.exchange.output import Table, joined, report, say
from replicated_exchange.oms.commands import HOME, AddReferenceData, CommandKind, Provoke
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.faults import (
    COUNT_MAX,
    COUNTERPARTY,
    COUNTERPARTY_SESSION,
    DELAY_MAX_MS,
    REQUESTS,
    SILENCE_MAX_S,
    USUAL_CODE,
    Fault,
    FaultName,
    fault_problem,
)
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.state.reference_data import HIGHEST_QUANTITY
from replicated_exchange.protocols.fix_dictionary import FIX50SP2

Row: TypeAlias = dict[str, Any]

_ANSWER_S: Final = 10.0
_POLL_S: Final = 0.02
_IN_TEXT: Final = ("session", "name")
"""Keys of --json that the column `fault` of the table includes."""
_NOT_FOR_TESTS: Final = (
    "this is not a test exchange, so it produces no faults. If it is not used for real trading, "
    "set test_exchange = true under [fix] in exchange.toml and restart the FIX gateways"
)

_session = click.argument("session")
_text = click.option("--text", default="", help="Text(58).")
_order = click.option(
    "--order", metavar="CLORDID", default="", help="The order.  [default: the newest open one]"
)


def _count(what: str) -> Callable[[Function], Function]:
    numbers = click.IntRange(1, COUNT_MAX)
    return click.option("--count", type=numbers, default=1, show_default=True, help=what)


@cli.group("sim provoke", epilog="Example: exchange sim provoke fill CLIENT1 --quantity 40")
def provoke() -> None:
    """Inject a fault into a FIX session of a test exchange.

    The exchange needs test_exchange = true under [fix]. A fault takes effect at once, or waits for
    the session's next requests or reports. The command returns when the gateway has it.
    """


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
@_text
@_count("Requests to reject.")
def reject(
    config: Config,
    session: str,
    of: str,
    business: bool,
    session_level: bool,
    code: int | None,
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
@click.option("--logout", is_flag=True, help="Send a Logout first.")
@click.option("--after-order", is_flag=True, help="Wait for the next order, and do not answer it.")
@_text
def disconnect(config: Config, session: str, logout: bool, after_order: bool, text: str) -> None:
    """Close the connection."""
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
    sessions = system.run(_faults(config, session))
    rows = [{"session": name, **row} for name, faults in sessions.items() for row in faults]
    rows.sort(key=lambda row: row["number"])
    shown = [{key: value for key, value in row.items() if key not in _IN_TEXT} for row in rows]
    report(rows, Table("faults", shown))


def _provoke(config: Config, session: str, fault: Fault) -> None:
    if problem := fault_problem(fault):
        raise click.UsageError(problem)
    earlier = system.run(_faults(config, session))[session]
    if fault.name == FaultName.FILL:
        _add_counterparty(config.of_partition(HOME))
    command = Provoke(CommandKind.PROVOKE, session, *fault)
    act_or_fail(config, command, only=_partition_for(config, session, fault))
    row = system.run(_taken(config, session, fault, {row["number"] for row in earlier}))
    if row["state"] == "refused":
        raise Failed(row["result"])
    report({"session": session, **row}, f"{row['fault']}: {row['result'] or row['state']}")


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
        return any(decode(one).leaves_qty for one in orders)

    first, *others = [each.partition for each in concerned(config) if is_open_in(each)] or [HOME]
    if others:
        raise Failed(
            f"{session} has such orders in partitions {joined([first, *others])}: select one with "
            "--order or --partition"
        )
    return first


def _add_counterparty(config: Config) -> None:
    held = on_nodes(config, configuration)
    if held is not None and COUNTERPARTY_SESSION in held.sessions:
        return
    rows = (), (COUNTERPARTY,), (COUNTERPARTY_SESSION,)
    then = f". That adds the account {COUNTERPARTY.account}; ask for the fill again afterwards"
    act_or_fail(config, AddReferenceData(CommandKind.ADD_REFERENCE_DATA, *rows), then)
    say(f"added the house account {COUNTERPARTY.account}, which takes the other side of fills")


async def _taken(config: Config, session: str, fault: Fault, earlier: set[int]) -> Row:
    """The gateway's row of a fault, once it waits for the client or has ended."""
    deadline_s = system.monotonic() + _ANSWER_S
    while system.monotonic() < deadline_s:
        rows = (await _faults(config, session))[session]
        new = (row for row in rows if row["number"] not in earlier and row["name"] == fault.name)
        if (row := next(new, None)) is not None and row["state"] != "submitted":
            return row
        await asyncio.tasks.sleep(_POLL_S)
    raise Failed(
        f"the gateway of {session} has not reported the fault within {_ANSWER_S:.0f} s: see "
        "`exchange sim provoke list`"
    )


async def _faults(config: Config, session: str | None) -> dict[str, list[Row]]:
    """The faults of one FIX session, or of all. The running gateways decide whether this is a test
    exchange, not the file. Raises ExitWith, UsageError and Unreachable."""
    places = config.all_partitions()
    if any(each.addresses.fix_spare for each in places):  # a test exchange has none
        raise Failed(_NOT_FOR_TESTS)
    addresses = [*config.of_partition(HOME).addresses.fix_http]
    addresses += [one.http for each in places[1:] for one in each.processes(FIX)]
    asked = (get_json(address, "/sessions") for address in addresses)
    answers = await asyncio.gather(*asked, return_exceptions=True)
    rows: dict[str, Row] = {}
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
        raise Failed(_NOT_FOR_TESTS)
    if session is not None and not meant:
        known = several(sorted(rows), most=9)
        raise click.UsageError(f"{session!r} is not a FIX session that trades; there are {known}")
    return {name: row["faults"] for name, row in meant.items()}
