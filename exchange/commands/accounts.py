"""accounts: cash and positions of members, and what may come or go by hand."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import Any, Final, TypeAlias

import click

from exchange.commands.acting import act_in_parts, act_or_fail, acting_option, proposed, report
from exchange.commands.options import (
    EXIT_PROBLEM,
    EXIT_USAGE,
    ExitWith,
    Function,
    config_option,
    json_option,
    verb,
)
from exchange.commands.reading import ask, pages
from exchange.config.csv_file import read_csv_members
from exchange.config.file import Config, read_table
from exchange.config.keys import ConfigError, keys_of
from exchange.config.members import LARGEST_QUANTITY, AccountSection
from exchange.config.risk import PositionRow
from exchange.output import print_json, print_table
from oms.accounts.limits import AccountType, Scope
from oms.commands import (
    AddReferenceData,
    AdjustCash,
    AdjustPositions,
    ChangeAccounts,
    CommandKind,
    LocateShares,
    SetAccountTypes,
)
from oms.events import CashAdjusted, EventKind
from oms.handlers.account_commands import HIGHEST_TRANSFER, NOT_COUNTED, no_such
from oms.price import HIGHEST_AMOUNT, format_amount, parse_amount

Position: TypeAlias = tuple[str, str, int, int]
"""Account, symbol, quantity, cost."""

_TOGETHER: Final = 500
"""Positions in one command: orders of others must not wait for 100,000."""
TYPES: Final = [each.name.lower() for each in AccountType]


def register(cli: click.Group) -> None:
    """Add the verbs of this file."""

    @cli.group(epilog="Example: exchange accounts list")
    def accounts() -> None:
        """Show and change cash and positions of members.

        Cash and positions are counted where exchange.toml has risk.enabled = true.
        """

    @verb(accounts, "list", "exchange accounts list")
    @config_option
    @json_option
    def list_command(config: Config, as_json: bool) -> None:
        """Show each account: cash, equity, result of the day, status."""
        facts = _all_accounts(config)
        if as_json:
            print_json(facts)
            return
        if not facts["is_counted"]:
            rows = [[one["account"], one["firm"], _status(one)] for one in facts["accounts"]]
            print_table(
                "accounts; cash and positions are not counted", ["account", "firm", "status"], rows
            )
            return
        columns = ["account", "firm", "type", "cash", "available", "equity", "day", "status"]
        print_table("accounts", columns, [_row(one) for one in facts["accounts"]])

    @verb(accounts, "show", "exchange accounts show ACC1")
    @click.argument("account")
    @config_option
    @json_option
    def show(config: Config, as_json: bool, account: str) -> None:
        """Show an account with its positions and results."""
        found = _account(config, account)
        positions = pages(config, "positions", "positions", account)
        if as_json:
            print_json(found | {"positions": positions})
            return
        print_table(account, ["what", "value"], [[name, _shown(found, name)] for name in found])
        money = ("cost", "value", "realized", "unrealized")
        columns = ["symbol", "shares", "average cost", *money, "open buys", "open sales", "located"]
        rows = [
            [
                one["symbol"],
                f"{one['quantity']:,}",
                *(format_amount(one[name]) for name in ("average_cost", *money)),
                *(f"{one[name]:,}" for name in ("open_buys", "open_sales", "located")),
            ]
            for one in positions
        ]
        print_table("positions", columns, rows)

    _register_reference_data(accounts)
    _register_changes(accounts)


def _order_limits(function: Function) -> Function:
    """--max-order-quantity and --max-order-value."""
    quantity = click.option(
        "--max-order-quantity",
        type=click.IntRange(1, LARGEST_QUANTITY),
        help="Shares of one order.",
    )
    value = click.option("--max-order-value", help="Price times shares of one order.")
    return quantity(value(function))


def _register_reference_data(accounts: click.Group) -> None:
    @verb(accounts, "add", "exchange accounts add ACC77 --firm FIRM7 --type cash --cash 50000")
    @click.argument("account")
    @click.option("--firm", required=True, help="A firm exists from its first account on.")
    @click.option("--type", "kind", type=click.Choice(TYPES), default="cash", show_default=True)
    @click.option("--cash", default="0", help="First deposit.")
    @_order_limits
    @acting_option
    @json_option
    def add(
        config: Config,
        as_json: bool,
        account: str,
        firm: str,
        kind: str,
        cash: str,
        max_order_quantity: int | None,
        max_order_value: str | None,
    ) -> None:
        """Open an account while the exchange trades.

        `exchange users add` gives it a user of the web. FIX and OUCH sessions, and many accounts
        at once, come from exchange.toml: `exchange apply`.
        """
        section = read_table("accounts add", AccountSection, {"account": account, "firm": firm})
        units = amount_of(cash, may_be_zero=True)
        value = amount_of(max_order_value) if max_order_value else section.max_order_value
        if ask(config, "account", account) is not None:
            problem = f"there is an account {account} already: exchange accounts show {account}"
            raise ExitWith(EXIT_PROBLEM, problem)
        if units:
            check_counted(ask(config, "limits", int(Scope.ACCOUNT), account))
        row = (account, firm, max_order_quantity or section.max_order_quantity, value)
        funds = ((account, int(AccountType[kind.upper()]), units),)
        command = AddReferenceData(CommandKind.ADD_REFERENCE_DATA, (), (row,), ())
        act_or_fail(config, (*command, funds))
        sentence = f"{account} is open; put it into exchange.toml, too"
        report(as_json, _account(config, account), sentence)

    @verb(accounts, "change", "exchange accounts change ACC1 --max-order-quantity 5000")
    @click.argument("account")
    @_order_limits
    @acting_option
    @json_option
    def change(
        config: Config,
        as_json: bool,
        account: str,
        max_order_quantity: int | None,
        max_order_value: str | None,
    ) -> None:
        """Change how large one order of an account may be.

        Open orders stay. All other limits: `exchange risk set`.
        """
        if max_order_quantity is None and max_order_value is None:
            raise click.UsageError("name --max-order-quantity, --max-order-value or both")
        old = _account(config, account)
        value = old["max_order_value"] if max_order_value is None else amount_of(max_order_value)
        row = (account, max_order_quantity or old["max_order_quantity"], value)
        act_or_fail(config, ChangeAccounts(CommandKind.CHANGE_ACCOUNTS, (row,)))
        sentence = f"{account} has its new limits; put them into exchange.toml, too"
        report(as_json, _account(config, account), sentence)


def _register_changes(accounts: click.Group) -> None:
    for name, sign, help_text in (
        ("deposit", 1, "Add cash to an account."),
        ("withdraw", -1, "Take cash out that no open order and no position needs."),
    ):
        _add_payment(accounts, name, sign, help_text)

    @verb(accounts, "type", "exchange accounts type ACC1 margin")
    @click.argument("account")
    @click.argument("kind", type=click.Choice(TYPES))
    @acting_option
    @json_option
    def set_type(config: Config, as_json: bool, account: str, kind: str) -> None:
        """Make an account one of cash, margin or house."""
        rows = ((account, int(AccountType[kind.upper()])),)
        act_or_fail(config, SetAccountTypes(CommandKind.SET_ACCOUNT_TYPES, rows))
        report(as_json, {"account": account, "type": kind}, f"{account} is a {kind} account")

    @verb(accounts, "locate", "exchange accounts locate ACC1 AAPL 500")
    @click.argument("account")
    @click.argument("symbol")
    @click.argument("shares", type=click.IntRange(0, 10**15))
    @acting_option
    @json_option
    def locate(config: Config, as_json: bool, account: str, symbol: str, shares: int) -> None:
        """Let an account sell so many shares short that are hard to borrow."""
        act_or_fail(config, LocateShares(CommandKind.LOCATE_SHARES, account, symbol, shares))
        facts = {"account": account, "symbol": symbol, "located": shares}
        report(as_json, facts, f"{account} has {shares:,} shares of {symbol} located")

    @verb(accounts, "import-positions", "exchange accounts import-positions positions.csv")
    @click.argument("file", type=click.Path(path_type=Path, exists=True, dir_okay=False))
    @acting_option
    @json_option
    def import_positions(config: Config, as_json: bool, file: Path) -> None:
        """Book shares that accounts bring from elsewhere.

        FILE is CSV as spreadsheets save it, with the columns account, symbol, quantity and price
        (what a share has cost on average). Cash stays as it is. A second import books the shares a
        second time.
        """
        check_counted(ask(config, "limits", int(Scope.ACCOUNT), ""))
        rows = known_positions(config, file)
        book_positions(config, rows)
        report(as_json, {"positions": len(rows)}, f"{len(rows):,} positions are booked")


def _add_payment(accounts: click.Group, name: str, sign: int, help_text: str) -> None:
    def pay(config: Config, as_json: bool, account: str, amount: str) -> None:
        units = sign * amount_of(amount)
        events = act_or_fail(config, AdjustCash(CommandKind.ADJUST_CASH, account, units))
        adjusted = next(CashAdjusted(*e) for e in events if e[0] == EventKind.CASH_ADJUSTED)
        facts = {"account": account, "amount": units, "cash": adjusted.cash}
        report(as_json, facts, f"{account} has {format_amount(adjusted.cash)} in cash")

    pay.__doc__ = help_text
    decorated = click.argument("amount")(acting_option(json_option(pay)))
    verb(accounts, name, f"exchange accounts {name} ACC1 250000.00")(
        click.argument("account")(decorated)
    )


def amount_of(said: str, *, may_be_zero: bool = False) -> int:
    """An amount of money in 1/10,000. Raises BadParameter."""
    if may_be_zero and said in ("0", "0.0", "0.00"):
        return 0
    amount = parse_amount(said)
    if amount is None:
        raise click.BadParameter(
            f"{said!r} is not an amount above 0 and up to {HIGHEST_AMOUNT:,} with a point and at "
            "most two decimals, such as 250000.00"
        )
    return amount


def check_counted(facts: dict[str, Any]) -> None:
    """Raise ExitWith when an answer says that cash and positions are not counted."""
    if not facts["is_counted"]:
        raise ExitWith(EXIT_PROBLEM, NOT_COUNTED)


def read_positions(file: Path) -> dict[str, Position]:
    """The position of each line, by its place. Raises ConfigError."""
    rows = {}
    for place, table in read_csv_members(file, PositionRow, "symbol"):
        for column, key in keys_of(PositionRow).items():
            if column not in table:
                problem = "is missing: each line needs account, symbol, quantity and price"
                raise ConfigError(f"{place}.{column}", problem, key.kind.example)
        row = read_table(place, PositionRow, table)
        if abs(row.cost) > HIGHEST_TRANSFER:
            problem = f"the shares cost more than {format_amount(HIGHEST_TRANSFER)}"
            raise ConfigError(place, problem, "ACC1,AAPL,100,187.25")
        rows[place] = (row.account, row.symbol, row.quantity, row.cost)
    return rows


def known_positions(config: Config, file: Path) -> list[Position]:
    """The positions of a file, all of which the exchange can book: a file that is booked in part
    cannot be imported again. Raises ConfigError."""
    rows = read_positions(file)
    accounts = {one["account"] for one in pages(config, "accounts", "accounts")}
    symbols = {one["symbol"] for one in pages(config, "instruments", "instruments")}
    for place, (account, symbol, _, _) in rows.items():
        for what, name, known in (("account", account, accounts), ("instrument", symbol, symbols)):
            if name not in known:
                raise ExitWith(EXIT_USAGE, f"{place}: {no_such(what, name)}. Nothing was changed")
    return list(rows.values())


def book_positions(config: Config, rows: list[Position]) -> None:
    """Book positions. Raises ExitWith, also when they wait for a second operator."""
    command = partial(AdjustPositions, CommandKind.ADJUST_POSITIONS)
    if waiting := act_in_parts(config, rows, _TOGETHER, command):
        raise proposed(waiting)


def _account(config: Config, name: str) -> dict[str, Any]:
    found: dict[str, Any] | None = ask(config, "account", name)
    if found is None:
        raise ExitWith(EXIT_PROBLEM, no_such("account", name))
    return found


def _all_accounts(config: Config) -> dict[str, Any]:
    facts: dict[str, Any] = ask(config, "accounts", 0)
    while len(facts["accounts"]) < facts["total"]:
        more = ask(config, "accounts", len(facts["accounts"]))["accounts"]
        if not more:
            break
        facts["accounts"] = [*facts["accounts"], *more]
    return facts


def _row(one: dict[str, Any]) -> list[Any]:
    money = ("cash", "available", "equity", "day_result")
    shown = [_shown(one, name) for name in money]
    return [one["account"], one["firm"], one["type"], *shown, _status(one)]


def _shown(one: dict[str, Any], name: str) -> str:
    value = one[name]
    if name == "available" and value < 0:
        return "unlimited"
    if type(value) is not int:
        return str(value)
    return f"{value:,}" if name in ("orders", "max_order_quantity") else format_amount(value)


def _status(one: dict[str, Any]) -> str:
    return str(one["status"]).lower()
