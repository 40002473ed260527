"""risk and kill-switch: limits of members, and who may not trade."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NotRequired, TypedDict

import click

from replicated_exchange.exchange.commands import options
from replicated_exchange.exchange.commands.accounts.accounts import (
    book_positions,
    is_counted,
    known_positions,
)
from replicated_exchange.exchange.commands.amounts import amount_of
from replicated_exchange.exchange.commands.nodes import (
    act,
    act_or_fail,
    ask,
    ask_all,
    end_if_waiting,
    proposals_in,
)
from replicated_exchange.exchange.commands.options import (
    COUNT,
    FILE,
    Failed,
    Function,
    acting_verb,
    cli,
    config_verb,
)
from replicated_exchange.exchange.commands.rates import BasisPoints
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.members import AccountSection
from replicated_exchange.exchange.config.risk import ledger_command, margin_commands
from replicated_exchange.exchange.terminal.output import Table, counted, joined, listed, report
from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.limits import (
    IN_MONEY,
    LIMIT_TABLE,
    AccountType,
    BreachAction,
    Limits,
    Scope,
    Setter,
    Status,
    Unit,
    limit_text,
    with_breach_action,
)
from replicated_exchange.oms.accounts.quote_guard import QuoteRules
from replicated_exchange.oms.commands import CommandKind, ProtectQuotes, SetStatus
from replicated_exchange.oms.events import EventKind, LimitsSet, StatusSet
from replicated_exchange.oms.handlers.accounts import NOT_COUNTED, no_such
from replicated_exchange.oms.operators.limits import limits_change
from replicated_exchange.oms.price import format_amount
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.trading.limit_change_effects import breach_in

if TYPE_CHECKING:
    from replicated_exchange.oms import answers

_MILLISECOND_NS: Final = 1_000_000
_SETTERS: Final = {each.name.lower().replace("_", "-"): each for each in Setter}


class _LimitsOutcome(TypedDict):
    """The JSON of `risk set`. It has the last two keys if a new limit is reached already."""

    name: str
    limits: dict[str, int]
    breach_status: NotRequired[str]
    canceled_orders: NotRequired[int]


@cli.group(epilog="Example: exchange risk show ACC1")
def risk() -> None:
    """Show and set limits of accounts and firms.

    They apply if exchange.toml has risk.enabled = true. `exchange risk set --help` lists them, and
    docs/rules/risk-limits.md explains them.
    """


def _whose(function: Function) -> Function:
    """NAME, and the `scope` that says whether it is an account or a firm."""

    def scope(ctx: click.Context, param: click.Parameter, is_firm: bool) -> Scope:
        return Scope.FIRM if is_firm else Scope.ACCOUNT

    firm = click.option("--firm", "scope", is_flag=True, callback=scope, help="NAME is a firm.")
    return click.argument("name")(firm(function))


@config_verb(risk, "show", "exchange risk show ACC1")
@_whose
def show(config: Config, name: str, scope: Scope) -> None:
    """Show the limits of an account, who has set them, and what is used."""
    facts = ask(config, catalog.LIMITS, int(scope), name)
    if not facts["is_counted"]:
        raise Failed(NOT_COUNTED)
    if not facts["is_known"]:
        raise Failed(no_such(scope.name.lower(), name))
    restricted = _restricted(config, scope, name)
    rows = []
    for limit, value in facts["limits"].items():
        setters = [setter for setter, limits in facts["set_by"].items() if limit in limits]
        rows.append({"limit": limit, "value": limit_text(limit, value), "set by": joined(setters)})
    sums: Mapping[str, Any] = facts["used"]
    used = {what: limit_text(f"max_{what}", value) for what, value in sums.items()}
    parts: list[str | Table] = [
        Table(f"limits of {name}", rows),
        Table.of_values("used today", used),
    ]
    if restricted:
        parts.append(f"restricted: {listed(restricted)}")
    if facts.get("limits_after_splits"):
        parts.append(Table("in instruments that were split", facts["limits_after_splits"]))
    if facts["quote_protection"]:
        parts.append(Table("protection of quotes", map(_quotes, facts["quote_protection"])))
    report({**facts, "restricted": restricted}, *parts)


def _quotes(rules: answers.QuoteProtection) -> dict[str, str | int]:
    return {
        "symbol": rules["symbol"] or "all",
        "window ms": rules["window_ns"] // _MILLISECOND_NS,
        "shares": f"{rules['max_quantity']:,}",
        "value": format_amount(rules["max_value"]),
        "pause ms": rules["frozen_ns"] // _MILLISECOND_NS,
    }


def _limit_options(function: Function) -> Function:
    for limit in reversed(LIMIT_TABLE):  # click lists first the option that is added last
        number = BasisPoints(COUNT.min, COUNT.max) if limit.unit is Unit.BPS else COUNT
        kind = str if limit.unit is Unit.MONEY else number
        option = click.option(f"--{limit.name.replace('_', '-')}", type=kind, help=limit.help)
        function = option(function)
    return function


@acting_verb(risk, "set", "exchange risk set ACC1 --max-long 10000 --max-gross-value 5000000")
@_whose
@click.option(
    "--as",
    "setter",
    type=click.Choice(list(_SETTERS)),
    default="exchange",
    help="The party whose limits are set.",
)
@click.option(
    "--breach-action",
    type=click.Choice([each.name.lower() for each in BreachAction]),
    help="The action when the net value or the daily loss reaches its limit.  [default: the "
    "present one, or else block]",
)
@_limit_options
def set_limits(config: Config, name: str, scope: Scope, setter: str, **said: Any) -> None:
    """Set risk limits of an account or a firm.

    Limits that you do not name stay as they are; 0 removes one. The exchange, the clearing firm and
    the firm can each set limits, and the lowest one applies. If the net value or the daily loss
    has already reached its new limit, the breach action follows at once.
    """
    new = {limit: _units(limit, value) for limit, value in said.items() if value is not None}
    if not new:
        raise click.UsageError("name a limit, such as --max-gross-value 1000000")
    new = with_breach_action(new, ask(config, catalog.LIMITS, int(scope), name).get("limits", {}))
    events = act_or_fail(config, limits_change(_SETTERS[setter], scope, name, new))
    holding = next(wire.read(LimitsSet, each) for each in events if each[0] == EventKind.LIMITS_SET)
    shown = {each: value for each, value in Limits(*holding.limits)._asdict().items() if value}
    said_so = joined(f"{each} {limit_text(each, value)}" for each, value in shown.items())
    facts: _LimitsOutcome = {"name": name, "limits": shown}
    if breach := breach_in(events):  # `act` has printed the sentence
        facts["breach_status"] = breach.status.name.lower()
        facts["canceled_orders"] = breach.orders
    lines = [f"{name}: {said_so or 'no limits'}"]
    action = shown.get("breach_action", BreachAction.WARN)
    if action == BreachAction.WARN and shown.keys() & {"max_day_loss", "max_net_value"}:
        lines.append(
            f"the breach action is warn, so {name} goes on trading beyond its limit on the daily "
            "loss or the net value: --breach-action block or kill stops it"
        )
    report(facts, *lines)


def _units(limit: str, value: Any) -> int:
    """A limit as the command has it."""
    if limit == "breach_action":
        return int(BreachAction[value.upper()])
    return amount_of(value, may_be_zero=True) if limit in IN_MONEY else int(value)


@acting_verb(risk, "start", "exchange risk start --positions positions.csv")
@click.option(
    "--positions",
    type=FILE,
    help="CSV of the positions that accounts have: account, symbol, quantity, price.",
)
@options.column_option
def start(config: Config, positions: Path | None, columns: tuple[str, ...]) -> None:
    """Start to track cash and positions on an exchange that runs without them.

    Run it between two trading days, while all instruments are closed. Types and cash of the
    accounts are those in exchange.toml, which should have risk.enabled = true from then on. An
    account that the file does not name starts as a cash account without cash.
    """
    if is_counted(config):
        raise Failed(
            "this exchange already tracks balances; `exchange accounts import-positions` adds "
            "shares"
        )
    rows = known_positions(config, positions, columns) if positions else []
    named = config.by_name("accounts")
    held = (one["account"] for one in ask_all(config, catalog.ACCOUNTS)["accounts"])
    others = [
        AccountSection(account=name, type=AccountType.CASH) for name in held if name not in named
    ]
    then = f"; then type exchange accounts import-positions {positions}" if rows else ""
    if margin_commands(config.risk):
        then += "; then set the margin rules with exchange risk margin"
    act_or_fail(config, ledger_command(config.risk, [*config.accounts, *others]), then)
    for command in margin_commands(config.risk):
        act_or_fail(config, command)
    book_positions(config, rows, force=True)  # opening balances are no payments
    lines = [f"balances are tracked from now on; {counted(len(rows), 'position')}"]
    if names := [each.account for each in others]:
        lines.append(
            f"cash accounts without cash, because exchange.toml does not name them: {listed(names)}"
            "; `exchange accounts deposit` and `exchange accounts type` change that"
        )
    report({"positions": len(rows), "not_in_the_file": names}, *lines)


@acting_verb(risk, "restrict", "exchange risk restrict FIRM1 --firm AAPL MSFT")
@_whose
@click.argument("symbols", nargs=-1, required=True)
@click.option("--lift", is_flag=True, help="Take them off the list.")
def restrict(config: Config, name: str, scope: Scope, symbols: tuple[str, ...], lift: bool) -> None:
    """Put instruments on the restricted list of an account or a firm.

    New orders in them are rejected; open orders stay. `exchange risk show` has the list.
    """
    known = [one["symbol"] for one in ask_all(config, catalog.INSTRUMENTS)["instruments"]]
    for symbol in symbols:
        options.check_symbol(symbol, known)
    wanted = dict.fromkeys(symbols, not lift)
    check_restrictable(config, scope, name, wanted)
    before = _restricted(config, scope, name)
    if lift and not set(symbols) & set(before):
        raise Failed(
            f"the restricted list of {name} does not have {listed(symbols)}, so nothing is lifted: "
            "`exchange risk kill-switch --list` shows all that is stopped"
        )
    end_if_waiting(set_restricted(config, scope, name, wanted))
    now = _restricted(config, scope, name)
    sentence = f"restricted for {name}: {listed(now) if now else 'nothing'}"
    if now == before:
        sentence += "; nothing is changed"
    report({"name": name, "restricted": now}, sentence)


def _statuses_of(config: Config, scope: Scope, name: str) -> dict[str, Status]:
    """The statuses that the exchange has set for exactly this party, by symbol."""
    return {
        row["symbol"]: Status[row["status"]]
        for row in ask(config, catalog.STATUSES)
        if (row["scope"], row["name"]) == (scope.name.lower(), name) and "set_by" not in row
    }


def _restricted(config: Config, scope: Scope, name: str) -> list[str]:
    statuses = _statuses_of(config, scope, name)
    return sorted(each for each in statuses if each and statuses[each] == Status.SUSPENDED)


def check_restrictable(config: Config, scope: Scope, name: str, wanted: dict[str, bool]) -> None:
    """Raise ExitWith if a kill switch holds the place of a wanted entry on a restricted list."""
    statuses = _statuses_of(config, scope, name)
    if halted := [each for each in wanted if wanted[each] and statuses.get(each) == Status.HALTED]:
        whom = f"--{scope.name.lower()} {name}".strip()
        raise Failed(
            f"nothing is changed, because the kill switch stops {name or 'everybody'} in "
            f"{listed(halted)}, and a party has one status in an instrument. To replace it by the "
            f"restriction: exchange risk kill-switch {whom} --symbol {halted[0]} --status suspended"
        )


def set_restricted(config: Config, scope: Scope, name: str, wanted: dict[str, bool]) -> list[int]:
    """Put symbols on a restricted list, or take them off. A kill switch in one of them stays.
    Return the numbers of the changes that wait for a second operator. Raises ExitWith."""
    statuses = _statuses_of(config, scope, name)
    waiting = []
    for symbol, is_restricted in wanted.items():
        now = statuses.get(symbol, Status.ACTIVE)
        if now != Status.HALTED and is_restricted != (now == Status.SUSPENDED):
            status = int(Status.SUSPENDED if is_restricted else Status.ACTIVE)
            command = SetStatus(CommandKind.SET_STATUS, int(scope), name, symbol, status)
            waiting += proposals_in(act(config, command))
    return waiting


@acting_verb(
    risk, "protect-quotes", "exchange risk protect-quotes MM1 --window-ms 500 --shares 5000"
)
@click.argument("account")
@click.option("--symbol", default="", help="One instrument.  [default: all]")
@click.option(
    "--window-ms", type=click.IntRange(1, 3_600_000), default=1_000, help="Length of the window."
)
@click.option("--shares", type=COUNT, default=0, help="Limit on the shares traded in the window.")
@click.option("--value", default="0", help="Limit on the value traded in the window.")
@click.option(
    "--pause-ms",
    type=click.IntRange(0, 86_400_000),
    default=0,
    help="How long entry is blocked then; 0: until an operator reinstates the account.",
)
def protect_quotes(
    config: Config,
    account: str,
    symbol: str,
    window_ms: int,
    shares: int,
    value: str,
    pause_ms: int,
) -> None:
    """Set market maker protection: cancel quotes when too much trades too fast.

    Without --shares and --value the protection ends.
    """
    most = amount_of(value, may_be_zero=True)
    rules: tuple[int, ...] = ()
    if shares or most:
        window_ns, pause_ns = window_ms * _MILLISECOND_NS, pause_ms * _MILLISECOND_NS
        rules = tuple(QuoteRules(window_ns, shares, most, pause_ns))
    act_or_fail(config, ProtectQuotes(CommandKind.PROTECT_QUOTES, account, symbol, rules))
    state = "protected" if rules else "not protected any more"
    facts = {"account": account, "symbol": symbol, "is_protected": bool(rules)}
    report(facts, f"quotes of {account} are {state}")


_setter_option = click.option(
    "--as",
    "setter",
    type=click.Choice(["exchange", "firm"]),
    default="exchange",
    help="Whose status to change: the exchange's, or the one set by the firm's risk users.",
)


@acting_verb(
    cli, "risk kill-switch", "exchange risk kill-switch --firm FIRM1 --reason 'runaway algorithm'"
)
@click.option("--firm", help="Stop all accounts of a firm.")
@click.option("--account", help="Stop an account.")
@click.option("--session", help="Stop a FIX session, OUCH user or web account.")
@click.option("--everybody", is_flag=True, help="Stop everybody.")
@click.option("--symbol", default="", help="Only in one instrument.")
@click.option(
    "--status",
    type=click.Choice([each.name.lower() for each in Status]),
    default="halted",
    help="halted cancels open orders; suspended lets them rest; reducing accepts only orders "
    "that reduce a position; active reinstates.  [default: halted]",
)
@_setter_option
@click.option("--list", "lists", is_flag=True, help="Only show who is stopped.")
def kill_switch(
    config: Config,
    everybody: bool,
    symbol: str,
    status: str,
    setter: str,
    lists: bool,
    **named: str | None,
) -> None:
    """Stop a firm, an account, a session or everybody at once.

    Order entry is blocked first, then open orders are canceled; none of them trades any more,
    except with a large order or in an auction that is already trading.
    Only `exchange risk reinstate` or --status active ends it, on any day and after any restart.
    """
    if lists:
        rows = ask(config, catalog.STATUSES)
        shown = [row | {"set by": row.get("set_by", "exchange")} for row in rows]
        report(rows, Table("stopped", shown, ["scope", "name", "symbol", "status", "set by"]))
        return
    _set_status(config, named | {"everybody": "" if everybody else None}, symbol, status, setter)


@acting_verb(
    cli, "risk reinstate", "exchange risk reinstate --firm FIRM1 --reason 'algorithm is fixed'"
)
@click.option("--firm", help="All accounts of a firm.")
@click.option("--account", help="An account.")
@click.option("--session", help="A FIX session, OUCH user or web account.")
@click.option("--everybody", is_flag=True, help="End the kill switch that applies to everybody.")
@click.option("--symbol", default="", help="End the kill switch in one instrument.")
@_setter_option
def reinstate(
    config: Config, everybody: bool, symbol: str, setter: str, **named: str | None
) -> None:
    """End a kill switch.

    Name the same firm, account or session as in the kill switch; `exchange risk kill-switch --list`
    shows that. Canceled orders do not return.
    """
    _set_status(config, named | {"everybody": "" if everybody else None}, symbol, "active", setter)


def _set_status(
    config: Config, named: dict[str, str | None], symbol: str, status: str, setter: str
) -> None:
    chosen = [(scope, name) for scope, name in named.items() if name is not None]
    if len(chosen) != 1:
        problem = "give exactly one of --firm, --account, --session and --everybody"
        raise options.ExitWith(options.EXIT_USAGE, problem)
    [(scope, name)] = chosen
    whose, value = int(Scope[scope.upper()]), int(Status[status.upper()])
    kind = CommandKind.SET_STATUS_AS_FIRM if setter == "firm" else CommandKind.SET_STATUS
    events = act_or_fail(config, SetStatus(kind, whose, name, symbol, value))
    found = [wire.read(StatusSet, each) for each in events if each[0] == EventKind.STATUS_SET]
    now = found[0]
    status = Status(now.status).name.lower()
    # Each partition reports the status with the orders that it cancels.
    orders = sum(each.orders for each in found if _party(each) == _party(now))
    sentence = f"{scope} {name}".strip() + (f" in {symbol}" if symbol else "") + f" is {status}"
    if now.status != value:
        other = "firm" if now.by_firm else "exchange"
        sentence += f", because the {other} has set that; --as {other} changes it"
    if orders:
        sentence += (
            f"; {orders:,} open {'order is' if orders == 1 else 'orders are'} being canceled"
        )
    facts = {"scope": scope, "name": name, "symbol": symbol, "status": status, "orders": orders}
    report(facts, sentence)


def _party(event: StatusSet) -> tuple[str, int, str, str]:
    return event.owner, event.scope, event.name, event.symbol
