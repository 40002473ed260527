"""What stories say about accounts, limits and statuses (tests/oms/exchange_script.py has all other
commands).

    accounts: ACC1 cash 10000.00, ACC2 margin 5000.00      the first line: they are counted
    deposit 100.00 to ACC1                 withdraw 100.00 from ACC1
    transfer 10 AAPL at 90.00 to ACC1      transfer 10 AAPL at 90.00 from ACC1
    ACC1 becomes a margin account
    limits of account ACC1[ by the firm]: max_long 100, max_gross_value 5000.00, breach_action KILL
    status of firm FIRM1|account ACC1|session CLIENT1|everybody[ in AAPL]: HALTED
    security AAPL: sector TECH, margin 1500, volume 1000, hard to borrow
    locate 100 AAPL for ACC1               split AAPL 4 for 1
    CLIENT1 account as R1[ for ACC1]       CLIENT1 positions as R1[: AAPL][ for ACC1]

Margin is in 1/100 of a percent. Accounts that the first line does not name are house accounts.
"""

from __future__ import annotations

import re

from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionKind, ActionTerms
from replicated_exchange.oms.accounts.limits import (
    IN_MONEY,
    AccountType,
    BreachAction,
    Limits,
    Scope,
    Setter,
    Status,
)
from replicated_exchange.oms.accounts.margin_calls import CallReason
from replicated_exchange.oms.commands import (
    AdjustCash,
    AdjustPositions,
    Command,
    CommandKind,
    LocateShares,
    QueryAccount,
    QueryPositions,
    ReopenMarket,
    SetAccountTypes,
    SetLimits,
    SetSecurities,
    SetShortDisks,
    SetStatus,
    SplitShares,
    StartLedger,
)
from replicated_exchange.oms.events import AccountBooked, BookingReason, EventKind, Occasion
from replicated_exchange.oms.events.codes import ChangeEnding
from replicated_exchange.oms.events.indices import IndexCause
from replicated_exchange.oms.price import format_amount, format_price
from support.routing_script import ROUTING_COMMANDS, RoutingLines

SECOND_NS = 1_000_000_000
COUNTED = "accounts: "
OF_STATEMENTS = {
    *(EventKind.ACCOUNT_BOOKED, EventKind.BOOKING_REPORTED, EventKind.STATEMENT_ENDED),
    *(EventKind.BALANCES_STATED, EventKind.BALANCES_REPORTED, EventKind.CLOSING_PRICES_STATED),
    *(EventKind.ACCOUNTS_DEFINED, EventKind.SESSIONS_DEFINED),
}
"""Stories show these events only after the line `show bookings`, and the oracle does not make them.
test_statements.py compares their sums with the ledger."""
WHO = r"(?P<scope>firm|account|session|everybody)(?: (?P<name>\w+))?"
ACCOUNT_COMMANDS = {
    "cash": re.compile(r"(?P<way>deposit|withdraw) (?P<amount>\S+) (?:to|from) (?P<name>\w+)"),
    "transfer": re.compile(
        r"transfer (?P<quantity>\d+) (?P<symbol>\w+) at (?P<price>\S+)"
        r" (?P<way>to|from) (?P<name>\w+)"
    ),
    "type": re.compile(r"(?P<name>\w+) becomes a (?P<kind>cash|margin|house) account"),
    "limits": re.compile(
        rf"limits of {WHO}(?: by the (?P<setter>firm|clearing firm))?: (?P<limits>.*)"
    ),
    "set_status": re.compile(rf"status of {WHO}(?: in (?P<symbol>\w+))?: (?P<status>[A-Z]+)"),
    "security": re.compile(
        r"security (?P<symbol>\w+):(?: sector (?P<sector>\w+),?)?(?: margin (?P<margin>\d+),?)?"
        r"(?: volume (?P<volume>\d+),?)?(?P<hard> hard to borrow)?"
    ),
    "locate": re.compile(r"locate (?P<quantity>\d+) (?P<symbol>\w+) for (?P<name>\w+)"),
    "site": re.compile(r"site lost, call (?P<seconds>\d+)"),
    "disks": re.compile(r"nearly full disks: (?P<nodes>none|[\d ]+)"),
    "split": re.compile(r"split (?P<symbol>\w+) (?P<new>\d+) for (?P<old>\d+)"),
    "account": re.compile(
        r"(?P<session>\w+) account as (?P<request>\w+)(?: for (?P<account>\w+))?"
    ),
    "positions": re.compile(
        r"(?P<session>\w+) positions as (?P<request>\w+)(?:: (?P<symbol>\w+))?"
        r"(?: for (?P<account>\w+))?"
    ),
}


def amount_of(text: str) -> int:
    """A sum of money in 1/10,000, or a plain number."""
    whole, point, decimals = text.partition(".")
    return int(whole + decimals.ljust(4, "0")) if point else int(whole)


def start_of(line: str) -> StartLedger:
    """The command for the first line of a script."""
    rows = [row.split() for row in line.removeprefix(COUNTED).split(", ")]
    accounts = tuple(
        (name, int(AccountType[kind.upper()]), amount_of(cash)) for name, kind, cash in rows
    )
    return StartLedger(CommandKind.START_LEDGER, SECOND_NS, accounts)


def operator_command(line: str) -> Command:
    """The command of one of the lines above, or of routing_script.py, that is no client's."""
    if line.startswith(COUNTED):
        return start_of(line)
    name, match = next(
        (name, match)
        for name, pattern in (ACCOUNT_COMMANDS | ROUTING_COMMANDS).items()
        if (match := pattern.fullmatch(line))
    )
    lines = RoutingLines() if name in ROUTING_COMMANDS else AccountLines()
    return getattr(lines, f"_{name}")(**match.groupdict())


def ending_with(account: str | None) -> tuple[str, ...]:
    """The account with which a command may end."""
    return (account,) if account else ()


class AccountLines:
    """Makes commands of the lines above."""

    def _next_msg_seq_num(self, session: str) -> int:
        raise NotImplementedError

    def _site(self, seconds) -> ReopenMarket:
        return ReopenMarket(CommandKind.REOPEN_MARKET, int(seconds) * 10**9)

    def _disks(self, nodes) -> SetShortDisks:
        numbers = () if nodes == "none" else tuple(map(int, nodes.split()))
        return SetShortDisks(CommandKind.SET_SHORT_DISKS, numbers)

    def _cash(self, way, amount, name) -> AdjustCash:
        sign = 1 if way == "deposit" else -1
        return AdjustCash(CommandKind.ADJUST_CASH, name, sign * amount_of(amount))

    def _transfer(self, quantity, symbol, price, way, name) -> AdjustPositions:
        shares = int(quantity) if way == "to" else -int(quantity)
        row = (name, symbol, shares, shares * amount_of(price))
        return AdjustPositions(CommandKind.ADJUST_POSITIONS, (row,))

    def _type(self, name, kind) -> SetAccountTypes:
        rows = ((name, int(AccountType[kind.upper()])),)
        return SetAccountTypes(CommandKind.SET_ACCOUNT_TYPES, rows)

    def _limits(self, scope, name, setter, limits) -> SetLimits:
        words = [word.split() for word in limits.split(", ")] if limits != "none" else []
        values = {
            key: int(BreachAction[value]) if key == "breach_action" else amount_of(value)
            for key, value in words
        }
        whose = Setter[(setter or "exchange").upper().replace(" ", "_")]
        kind = CommandKind.SET_LIMITS
        return SetLimits(kind, int(whose), Scope[scope.upper()], name, tuple(Limits(**values)))

    def _set_status(self, scope, name, symbol, status) -> SetStatus:
        whose = (int(Scope[scope.upper()]), name or "", symbol or "")
        return SetStatus(CommandKind.SET_STATUS, *whose, int(Status[status]))

    def _security(self, symbol, sector, margin, volume, hard) -> SetSecurities:
        row = (symbol, sector or "", int(margin or 2_500), int(volume or 0), bool(hard))
        return SetSecurities(CommandKind.SET_SECURITIES, (row,))

    def _locate(self, quantity, symbol, name) -> LocateShares:
        return LocateShares(CommandKind.LOCATE_SHARES, name, symbol, int(quantity))

    def _split(self, symbol, new, old) -> SplitShares:
        return SplitShares(CommandKind.SPLIT_SHARES, symbol, int(new), int(old))

    def _account(self, session, request, account) -> Command:
        number = self._next_msg_seq_num(session)
        return QueryAccount(CommandKind.QUERY_ACCOUNT, session, number, request) + ending_with(
            account
        )

    def _positions(self, session, request, symbol, account) -> Command:
        number = self._next_msg_seq_num(session)
        query = QueryPositions(CommandKind.QUERY_POSITIONS, session, number, request, symbol or "")
        return query + ending_with(account)


def named(scope: int, name: str) -> str:
    """Whom a limit or a status is for."""
    return f"{Scope(scope).name.lower()} {name}".rstrip()


def describe_position(symbol, quantity, cost, _paid, mark, bought, sold, traded) -> str:
    open_shares = f", open {bought} and {sold}" if bought or sold else ""
    return (
        f"{quantity} {symbol} (cost {format_amount(cost)}, mark {format_price(mark)}{open_shares},"
        f" traded {traded})"
    )


def describe_account(owner, request, account, firm, kind, status, is_counted, *facts) -> str:
    who = f"{owner} {request}: {account} of {firm} is {Status(status).name}"
    if not is_counted:
        return f"{who} and not counted"
    cash, available, equity, before, margin, bought, sold, orders, remaining, positions, *_ = facts
    assert remaining == 0, "a story has few positions"
    sums = {
        "cash": cash,
        "available": available,
        "equity": equity,
        "result": equity - before,
        "margin": margin,
        "bought": bought,
        "sold": sold,
    }
    words = [f"{name} {format_amount(value)}" for name, value in sums.items() if value]
    rows = [describe_position(*row) for row in positions]
    return f"{who}, {AccountType(kind).name}: {', '.join([*words, f'orders {orders}', *rows])}"


def describe_listed_position(owner, request, account, _, kind, *facts) -> str:
    symbol, quantity, cost, mark, close, total, remaining = facts
    if total < 0:
        return f"{owner} {request}: positions of {account} are not counted"
    if not symbol:
        return f"{owner} {request}: {account}, {AccountType(kind).name}, has {total} positions"
    return (
        f"{owner} {request}: {quantity} {symbol}, cost {format_amount(cost)}, mark"
        f" {format_price(mark)}, close {format_price(close)}, {remaining} to come"
    )


def describe_limits(_, scope, name, values) -> str:
    limits = Limits(*values)
    words = [
        f"{key} {format_amount(value) if key in IN_MONEY else value}"
        for key, value in zip(Limits._fields, limits, strict=True)
        if value and key != "breach_action"
    ]
    if limits.breach_action:
        words.append(f"breach_action {BreachAction(limits.breach_action).name}")
    return f"limits of {named(scope, name)}: {', '.join(words) or 'none'}"


def describe_neared(owner, scope, name, control, used, limit, percent) -> str:
    if control != "orders":
        used, limit = format_amount(used), format_amount(limit)
    return f"{owner} is told: {named(scope, name)} has {percent} % of {control}, {used} of {limit}"


def describe_status(owner, scope, name, symbol, status, orders, by_firm=False) -> str:
    who = named(scope, name) + (f" in {symbol}" if symbol else "")
    who += ", by its firm," if by_firm else ""
    canceled = f", {orders} orders are canceled" if orders else ""
    return f"{owner or 'everyone'} is told: {who} is {Status(status).name}{canceled}"


def describe_converted(_, symbol, into, new, old, cash, keeps, positions, paid) -> str:
    gets = f"{new} {into} for {old} {symbol}" if new else f"{symbol}"
    end = "" if keeps else ", which is no more"
    return f"{gets} and {format_price(cash)} each{end}: {positions} positions, {paid} paid"


def describe_action(_, *fields) -> str:
    terms, (before, after, positions, paid) = ActionTerms(*fields[:6]), fields[6:]
    what = f"{ActionKind(terms.action).name} of {terms.symbol}, {terms.describe()}"
    prices = f"from {format_price(before)} to {format_price(after)}"
    return f"{what}: {prices}, {positions} positions, {format_amount(paid)} paid"


def describe_exercise(_, account, symbol, quantity, into, shares, paid) -> str:
    return f"{account} has paid {quantity} {symbol} and {format_amount(paid)} for {shares} {into}"


def describe_booked(*fields) -> str:
    booked = AccountBooked(0, *fields)
    words = [f"{booked.account} {BookingReason(booked.reason).name}"]
    if booked.amount or not booked.symbol:
        words.append(f"{format_amount(booked.amount)} to {format_amount(booked.cash)}")
    if booked.symbol:
        shares = f"{booked.quantity} {booked.symbol} to {booked.position}"
        words.append(f"{shares}, cost {format_amount(booked.cost)}")
    words += [f"see {booked.reference}"] if booked.reference else []
    words += [booked.note] if booked.note else []
    return f"booking {booked.number}: {', '.join(words)}"


def describe_call(
    owner, account, reason, equity, maintenance, amount, _since, deadline_ns, *_
) -> str:
    sums = (f"{format_amount(each)}" for each in (equity, maintenance, amount))
    facts = "equity {}, maintenance {}, due {}".format(*sums)
    deadline = ", with a deadline" if deadline_ns else ""
    call = f"{account} has a call for {CallReason(reason).name}"
    return f"{owner or 'everyone'} is told: {call}, {facts}{deadline}"


ACCOUNT_DESCRIPTIONS = {
    EventKind.SETTLEMENT_ORDERED: lambda _, date, *__: f"{date} is settled",
    EventKind.SETTLEMENT_CYCLE_SET: lambda _, symbol, date, days: (
        f"{symbol or 'all'}: T+{days} from {date} on"
    ),
    EventKind.SETTLEMENT_HOLIDAYS_SET: lambda _, added, gone: f"holidays {added}, and not {gone}",
    EventKind.SETTLEMENT_WEEKEND_SET: lambda _, days: f"nothing settles on the weekdays {days}",
    EventKind.PENALTY_RATE_SET: lambda _, symbol, ppm: f"{symbol or 'all'}: a fail costs {ppm} ppm",
    EventKind.SETTLEMENT_CREDIT_SET: lambda _, name, n: f"{name} has {format_amount(n)} of credit",
    EventKind.MARKET_MAKER_SET: lambda _, name, is_maker: f"{name} makes markets: {is_maker}",
    EventKind.ALLOCATOR_SET: lambda _, name, allocates: f"{name} allocates: {allocates}",
    EventKind.CLEARING_SWITCHES_SET: lambda _, *switches: f"clearing has the switches {switches}",
    EventKind.DIVIDEND_ANNOUNCED: lambda _, symbol, *dates: f"the dividend of {symbol} has {dates}",
    EventKind.SHARES_LENT: lambda _, a, b, symbol, n: f"{a} lends {n} {symbol} to {b}",
    EventKind.SHARES_BOUGHT_IN: lambda _, name, symbol, n, __: f"{name} buys in {n} {symbol}",
    EventKind.SHARES_SOLD_OUT: lambda _, name, symbol, n, __: f"{name} sells out {n} {symbol}",
    EventKind.LOAN_REFUSED: lambda _, __, lender, borrower, symbol, n, problem: (
        f"{lender} has not lent {n} {symbol} to {borrower}: {problem}"
    ),
    EventKind.PENALTY_COLLECTED: lambda _, name, n: f"{name} gets {format_amount(n)} of penalties",
    EventKind.SHARES_ALLOCATED: lambda _, alloc_id, name, *__: f"{name} allocates {alloc_id}",
    EventKind.ALLOCATION_ANSWERED: lambda owner, alloc_id, _, text, *__: (
        f"{owner} {alloc_id}: {text or 'allocated'}"
    ),
    EventKind.SURVEILLANCE_NOTED: lambda _, topic, subject, text, operator: (
        f"{operator} notes for surveillance: {topic} {subject} {text}"
    ),
    EventKind.CASE_WORKED: lambda _, step, alert, *__: f"the case of {alert} has the step {step}",
    EventKind.CLEARING_NOTED: lambda _, subject, *__: f"a note on {subject}",
    EventKind.FAILS_STATED: lambda _, fails: f"{len(fails)} fails have changed",
    EventKind.ACCOUNT_CALLED: describe_call,
    EventKind.CALL_ENDED: lambda owner, account: (
        f"{owner or 'everyone'} is told: the call of {account} has ended"
    ),
    EventKind.LIQUIDATION_ORDERED: lambda owner, account, name, *_: (
        f"{owner} is told: the exchange sends {name} for {account}"
    ),
    EventKind.SHORT_DISKS_SET: lambda _, nodes: f"the nearly full disks are {list(nodes)}",
    EventKind.TASK_PROGRESSED: lambda _, number, stage: f"task {number} is at stage {stage}",
    EventKind.FAULT_ORDERED: lambda owner, name, *_: f"{owner} meets the fault {name}",
    EventKind.ORDER_PROVOKED: lambda owner, _, name, shares, price, problem: (
        f"{owner} {name} provoked: {problem or shares}"
    ),
    EventKind.MARK_RULES_SET: lambda _, value: f"marks move from {value}",
    EventKind.PRICE_RULES_SET: lambda _, seconds, step: f"quotes count {seconds} s, step {step}",
    EventKind.MARK_SET: lambda _, symbol, price: f"{symbol} is marked at {format_price(price)}",
    EventKind.CLOSING_PRICES_STATED: lambda _, date, rows: (
        f"closing prices of {date}: "
        + ", ".join(f"{symbol} {format_price(price)}" for symbol, price, *_ in rows)
    ),
    EventKind.INDEX_SET: lambda _, name, cause, symbol, level, divisor, members: (
        f"index {name}, {IndexCause(cause).name}{f' of {symbol}' if symbol else ''}: "
        f"level {format_price(level)}, divisor {divisor}, {members} members"
    ),
    EventKind.IDENTIFIERS_SET: lambda _, date, rows: f"from {date}: {rows}",
    EventKind.MARGIN_RULES_SET: lambda _, *rules: f"margin rules: {rules}",
    EventKind.ACCOUNT_MARGIN_SET: lambda _, name, *values: f"margin of {name}: {values}",
    EventKind.MARGIN_RATES_SET: lambda _, symbol, initial, short: (
        f"{symbol} has the initial rate {initial} and the short rate {short}"
    ),
    EventKind.BALANCES_STATED: lambda _, occasion, date, account, cash, remaining, rows: (
        f"{Occasion(occasion).name} of {date}: {account} has {format_amount(cash)}"
        + "".join(f", {quantity} {symbol}" for symbol, quantity, *_ in rows)
    ),
    EventKind.BALANCES_REPORTED: lambda owner, *_: f"{owner} is told its opening balances",
    EventKind.STATEMENT_ENDED: lambda _, occasion, date, day, accounts, *__: (
        f"{Occasion(occasion).name} of {date}, day {day}: {accounts} accounts are stated"
    ),
    EventKind.ACCOUNTS_DEFINED: lambda _, rows: "; ".join(
        f"{name} of {firm} has type {kind}" for name, firm, kind, *_ in rows
    ),
    EventKind.SESSIONS_DEFINED: lambda _, rows: "; ".join(f"{a} belongs to {b}" for a, b in rows),
    EventKind.MANDATES_STARTED: lambda _, rows: "; ".join(f"{a} trades for {b}" for a, b in rows),
    EventKind.MANDATES_ENDED: lambda _, rows: "; ".join(f"{a} has lost {b}" for a, b in rows),
    EventKind.PAYOUTS_BLOCKED: lambda _, account, is_blocked, note: (
        f"payouts of {account} are {'blocked' if is_blocked else 'allowed'}"
    ),
    EventKind.KYC_STATE_SET: lambda _, account, state, *__: f"{account} has KYC state {state}",
    EventKind.KYC_FINDING_REPORTED: lambda _, account, *__: f"{account} has a KYC finding",
    EventKind.KYC_RULES_SET: lambda _, *rules: f"the KYC rules are {rules}",
    EventKind.KYC_REPORT_ANSWERED: lambda _, request, refusal: f"{request} has refusal {refusal}",
    EventKind.ACCOUNT_BOOKED: describe_booked,
    EventKind.BOOKING_REPORTED: lambda owner, number, *_: f"{owner} is told of booking {number}",
    EventKind.ACCOUNT_REPORTED: describe_account,
    EventKind.POSITION_LISTED: describe_listed_position,
    EventKind.CASH_ADJUSTED: lambda _, account, amount, cash: (
        f"{account} has {format_amount(cash)} in cash, {format_amount(amount)} of it new"
    ),
    EventKind.POSITIONS_ADJUSTED: lambda _, count: f"{count} positions changed",
    EventKind.FEE_RATES_SET: lambda _, now, rates: f"{len(rates)} rates, in force: {now}",
    EventKind.FEE_TIERS_SET: lambda _, now, __, tiers: f"{len(tiers)} tiers, in force: {now}",
    EventKind.FEES_REPORTED: lambda owner, request, account, tier, *_: (
        f"{owner} {request}: {account} is in tier {tier}"
    ),
    EventKind.SESSION_REMOVED: lambda owner, orders: f"{owner} is removed with {orders} orders",
    EventKind.ACCOUNT_MOVED: lambda _, account, old, new, *__: f"{account} leaves {old} for {new}",
    EventKind.FIRM_REQUEST_ANSWERED: lambda _, name, refusal, text, *__: f"{name}: {text}",
    EventKind.LIMITS_SET: describe_limits,
    EventKind.STATUS_SET: describe_status,
    EventKind.LIMIT_NEARED: describe_neared,
    EventKind.COMMAND_REFUSED: lambda _, problem: f"refused: {problem}",
    EventKind.SHARES_CONVERTED: describe_converted,
    EventKind.CORPORATE_ACTION_APPLIED: describe_action,
    EventKind.DIVIDEND_CORRECTED: lambda _, symbol, number, *rest: (
        f"dividend {number} of {symbol} is corrected by {format_amount(rest[-1])}"
    ),
    EventKind.RIGHTS_EXERCISED: describe_exercise,
    EventKind.CHANGE_PROPOSED: lambda _, number, operator: (
        f"change {number} of {operator} waits for another operator"
    ),
    EventKind.CHANGE_ENDED: lambda _, number, operator, ending: (
        f"change {number} of {operator} is {ChangeEnding(ending).name.lower()}"
    ),
    EventKind.ROLE_GRANTED: lambda _, name, role, sessions: f"{name} has the role {role}",
    EventKind.OPENING_HELD: lambda _, symbol, number: f"{symbol} waits for change {number}",
    EventKind.NODES_CHANGE_STARTED: lambda _, added, removed, vote: (
        f"nodes: add {[row[0] for row in added]}, remove {list(removed)}"
    ),
    EventKind.APPROVALS_SET: lambda _, approvals: f"a change takes {approvals} operators",
}
