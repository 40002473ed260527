"""risk and kill-switch: limits of members, and who may not trade."""

from __future__ import annotations

from pathlib import Path
from typing import Any, Final

import click

from exchange.commands.accounts import amount_of, book_positions, check_counted, known_positions
from exchange.commands.acting import act, act_or_fail, acting_option, proposals_in, proposed, report
from exchange.commands.options import (
    EXIT_PROBLEM,
    EXIT_USAGE,
    ExitWith,
    Function,
    config_option,
    json_option,
    verb,
)
from exchange.commands.reading import ask
from exchange.config.file import Config
from exchange.config.risk import ledger_command
from exchange.output import listed, print_json, print_table, tell
from oms.accounts.limits import BreachAction, Limits, Scope, Setter, Status
from oms.accounts.quote_guard import QuoteRules
from oms.commands import CommandKind, ProtectQuotes, SetLimits, SetStatus
from oms.events import EventKind, LimitsSet, StatusSet
from oms.handlers.account_commands import no_such
from oms.price import format_amount

_MILLISECOND_NS: Final = 1_000_000
_MONEY: Final = ("max_gross_value", "max_net_value")
_ACTIONS: Final = [each.name.lower() for each in BreachAction]
_SETTERS: Final = {each.name.lower().replace("_", "-"): each for each in Setter}
_HELP: Final = {
    "max_long": "Shares of one instrument, held and in open purchases.",
    "max_short": "Shares of one instrument sold short, with open sales.",
    "max_gross_value": "Bought and sold in a day, with open orders.",
    "max_net_value": "Difference between bought and sold in a day.",
    "max_orders": "Orders accepted in a day.",
    "max_orders_per_s": "Orders and replaces of one session in a second.",
    "max_repeats": "Equal orders in a row within a second.",
    "max_volume_bps": "Share of the average daily volume, in 1/100 percent.",
    "max_concentration_bps": "Share of the equity in one instrument, in 1/100 percent.",
    "max_sector_bps": "Share of the equity in one sector, in 1/100 percent.",
}


def register(cli: click.Group) -> None:
    """Add the verbs of this file."""

    @cli.group(epilog="Example: exchange risk show ACC1")
    def risk() -> None:
        """Show and set limits of accounts and firms.

        They hold where exchange.toml has risk.enabled = true. The page Accounts describes each one.
        """

    _register_show(risk)
    _register_set(risk)
    _register_start(risk)
    _register_restrict(risk)
    _register_protect_quotes(risk)
    _register_kill_switch(cli)


def _whose(function: Function) -> Function:
    """NAME, an account, or with --firm a firm."""
    with_firm = click.option("--firm", "is_firm", is_flag=True, help="NAME is a firm.")(function)
    return click.argument("name")(with_firm)


def _register_show(risk: click.Group) -> None:
    @verb(risk, "show", "exchange risk show ACC1")
    @_whose
    @config_option
    @json_option
    def show(config: Config, as_json: bool, name: str, is_firm: bool) -> None:
        """Show the limits of an account, who has set them, and what is used."""
        scope = Scope.FIRM if is_firm else Scope.ACCOUNT
        facts = ask(config, "limits", int(scope), name)
        check_counted(facts)
        if not facts["is_known"]:
            raise ExitWith(EXIT_PROBLEM, no_such(scope.name.lower(), name))
        facts["restricted"] = _restricted(config, scope, name)
        if as_json:
            print_json(facts)
            return
        rows = [
            [limit, _text(limit, value), ", ".join(_setters(facts, limit))]
            for limit, value in facts["limits"].items()
        ]
        print_table(f"limits of {name}", ["limit", "value", "set by"], rows)
        used = [[what, _text(what, value)] for what, value in facts["used"].items()]
        print_table("used today", ["what", "value"], used)
        if facts["restricted"]:
            tell(f"restricted: {listed(facts['restricted'])}")
        if facts["quote_protection"]:
            columns = ["symbol", "window ms", "shares", "value", "pause ms"]
            print_table("protection of quotes", columns, [*map(_quotes, facts["quote_protection"])])


def _quotes(rules: dict[str, Any]) -> list[Any]:
    window_ms, pause_ms = (rules[each] // _MILLISECOND_NS for each in ("window_ns", "frozen_ns"))
    most = [f"{rules['max_quantity']:,}", format_amount(rules["max_value"])]
    return [rules["symbol"] or "all", window_ms, *most, pause_ms]


def _setters(facts: dict[str, Any], limit: str) -> list[str]:
    return [setter for setter, limits in facts["set_by"].items() if limit in limits]


def _text(name: str, value: int) -> str:
    if name == "breach_action":
        return BreachAction(value).name.lower()
    return format_amount(value) if name.endswith("_value") else f"{value:,}"


def _register_set(risk: click.Group) -> None:
    def set_limits(
        config: Config, as_json: bool, name: str, is_firm: bool, setter: str, **said: Any
    ) -> None:
        """Set limits in place of those that the same setter has set.

        Those that are not named stay as they are; 0 removes one. The exchange, the clearing firm
        and the firm can each set limits, and the lowest one holds.
        """
        scope = Scope.FIRM if is_firm else Scope.ACCOUNT
        facts = ask(config, "limits", int(scope), name)
        known: dict[str, int] = facts.get("set_by", {}).get(setter.replace("-", "_"), {})
        new = {limit: _units(limit, value) for limit, value in said.items() if value is not None}
        if not new:
            raise click.UsageError("name a limit, such as --max-gross-value 1000000")
        limits = Limits(**(known | new))
        kind = CommandKind.SET_LIMITS
        command = SetLimits(kind, int(_SETTERS[setter]), int(scope), name, tuple(limits))
        events = act_or_fail(config, command)
        holding = next(LimitsSet(*event) for event in events if event[0] == EventKind.LIMITS_SET)
        shown = {each: value for each, value in Limits(*holding.limits)._asdict().items() if value}
        said_so = ", ".join(f"{each} {_text(each, value)}" for each, value in shown.items())
        report(as_json, {"name": name, "limits": shown}, f"{name}: {said_so or 'no limits'}")

    decorated = json_option(acting_option(set_limits))
    for limit, text in reversed(_HELP.items()):
        kind = str if limit in _MONEY else click.IntRange(0, 10**15)
        decorated = click.option(f"--{limit.replace('_', '-')}", limit, type=kind, help=text)(
            decorated
        )
    decorated = click.option(
        "--breach-action",
        type=click.Choice(_ACTIONS),
        help="What follows when the net value is above its limit.",
    )(decorated)
    decorated = click.option(
        "--as", "setter", type=click.Choice(list(_SETTERS)), default="exchange", help="Who sets it."
    )(decorated)
    verb(risk, "set", "exchange risk set ACC1 --max-long 10000 --max-gross-value 5000000")(
        _whose(decorated)
    )


def _units(limit: str, value: Any) -> int:
    """A limit as the command has it."""
    if limit == "breach_action":
        return int(BreachAction[value.upper()])
    if limit in _MONEY:
        return amount_of(value, may_be_zero=True)
    return int(value)


def _register_start(risk: click.Group) -> None:
    @verb(risk, "start", "exchange risk start --positions positions.csv")
    @click.option(
        "--positions",
        type=click.Path(path_type=Path, exists=True, dir_okay=False),
        help="CSV of the positions that accounts have: account, symbol, quantity, price.",
    )
    @acting_option
    @json_option
    def start(config: Config, as_json: bool, positions: Path | None) -> None:
        """Count cash and positions from now on, on an exchange that did not.

        Between two trading days, while all instruments are closed. Types and cash of the accounts
        are those in exchange.toml, which should have risk.enabled = true from then on.
        """
        if ask(config, "limits", int(Scope.ACCOUNT), "")["is_counted"]:
            problem = (
                "this exchange counts already; `exchange accounts import-positions` adds shares"
            )
            raise ExitWith(EXIT_PROBLEM, problem)
        rows = known_positions(config, positions) if positions else []
        act_or_fail(config, ledger_command(config.risk, config.accounts))
        book_positions(config, rows)
        report(as_json, {"positions": len(rows)}, f"counted from now on; {len(rows):,} positions")


def _register_restrict(risk: click.Group) -> None:
    @verb(risk, "restrict", "exchange risk restrict FIRM1 --firm AAPL MSFT")
    @_whose
    @click.argument("symbols", nargs=-1, required=True)
    @click.option("--lift", is_flag=True, help="Take them off the list.")
    @acting_option
    @json_option
    def restrict(
        config: Config,
        as_json: bool,
        name: str,
        is_firm: bool,
        symbols: tuple[str, ...],
        lift: bool,
    ) -> None:
        """Put instruments on the restricted list of an account or a firm.

        New orders in them are rejected; open orders stay. `exchange risk show` has the list.
        """
        scope = Scope.FIRM if is_firm else Scope.ACCOUNT
        if waiting := set_restricted(config, scope, name, dict.fromkeys(symbols, not lift)):
            raise proposed(waiting)
        now = _restricted(config, scope, name)
        sentence = f"restricted for {name}: {listed(now) if now else 'nothing'}"
        report(as_json, {"name": name, "restricted": now}, sentence)


def _statuses_of(config: Config, scope: Scope, name: str) -> dict[str, Status]:
    """The statuses of exactly this party, by symbol."""
    return {
        row["symbol"]: Status[row["status"]]
        for row in ask(config, "statuses")
        if (row["scope"], row["name"]) == (scope.name.lower(), name)
    }


def _restricted(config: Config, scope: Scope, name: str) -> list[str]:
    statuses = _statuses_of(config, scope, name)
    return sorted(each for each in statuses if each and statuses[each] == Status.SUSPENDED)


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


def _register_protect_quotes(risk: click.Group) -> None:
    @verb(risk, "protect-quotes", "exchange risk protect-quotes MM1 --window-ms 500 --shares 5000")
    @click.argument("account")
    @click.option("--symbol", default="", help="One instrument.  [default: all]")
    @click.option("--window-ms", type=click.IntRange(1, 3_600_000), default=1_000, help="Period.")
    @click.option(
        "--shares", type=click.IntRange(0, 10**15), default=0, help="Traded in it at most."
    )
    @click.option("--value", default="0", help="Traded in it at most.")
    @click.option(
        "--pause-ms",
        type=click.IntRange(0, 86_400_000),
        default=0,
        help="How long entry is blocked then; 0: until an operator reinstates the account.",
    )
    @acting_option
    @json_option
    def protect_quotes(
        config: Config,
        as_json: bool,
        account: str,
        symbol: str,
        window_ms: int,
        shares: int,
        value: str,
        pause_ms: int,
    ) -> None:
        """Take the quotes of a market maker out when too much of them trades too fast.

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
        report(as_json, facts, f"quotes of {account} are {state}")


def _register_kill_switch(cli: click.Group) -> None:
    @verb(cli, "kill-switch", "exchange kill-switch --firm FIRM1 --reason 'runaway algorithm'")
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
    @click.option("--list", "lists", is_flag=True, help="Only show who is stopped.")
    @acting_option
    @json_option
    def kill_switch(
        config: Config,
        as_json: bool,
        firm: str | None,
        account: str | None,
        session: str | None,
        everybody: bool,
        symbol: str,
        status: str,
        lists: bool,
    ) -> None:
        """Stop a firm, an account, a session or everybody at once.

        Order entry is blocked first, then open orders are canceled; none of them trades any more.
        Only --status active ends it, on any day and after any restart.
        """
        if lists:
            _list_statuses(config, as_json)
            return
        chosen = [
            (scope, name)
            for scope, name in (
                (Scope.FIRM, firm),
                (Scope.ACCOUNT, account),
                (Scope.SESSION, session),
                (Scope.EVERYBODY, "" if everybody else None),
            )
            if name is not None
        ]
        if len(chosen) != 1:
            problem = "say whom to stop: one of --firm, --account, --session and --everybody"
            raise ExitWith(EXIT_USAGE, problem)
        [(scope, name)] = chosen
        value = int(Status[status.upper()])
        command = SetStatus(CommandKind.SET_STATUS, int(scope), name, symbol, value)
        events = act_or_fail(config, command)
        told = next(StatusSet(*event) for event in events if event[0] == EventKind.STATUS_SET)
        facts = {
            "scope": scope.name.lower(),
            "name": name,
            "symbol": symbol,
            "status": status,
            "orders": told.orders,
        }
        who = f"{scope.name.lower()} {name}".strip()
        where = f" in {symbol}" if symbol else ""
        orders = "order is" if told.orders == 1 else "orders are"
        canceled = f"; {told.orders:,} open {orders} being canceled" if told.orders else ""
        report(as_json, facts, f"{who}{where} is {status}{canceled}")


def _list_statuses(config: Config, as_json: bool) -> None:
    rows = ask(config, "statuses")
    if as_json:
        print_json(rows)
        return
    columns = ["scope", "name", "symbol", "status"]
    print_table("stopped", columns, [[row[each] for each in columns] for row in rows])
