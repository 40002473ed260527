"""Which partition carries out an operator's command, and what the others must then learn."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from enum import StrEnum
from typing import Any, Final, TypeAlias

from replicated_exchange.oms import commands as c
from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.limits import Scope, Status
from replicated_exchange.oms.accounts.statuses import Party
from replicated_exchange.oms.commands import HOME, Command, CommandKind, ExecutedSide
from replicated_exchange.oms.events import Event, EventKind, SettlementOrdered, TradingState
from replicated_exchange.oms.handlers.accounts import RefusedError
from replicated_exchange.oms.operators.confirmations import CONFIRMING
from replicated_exchange.oms.state.customers_idle import if_awake
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.partitions import (
    END_DAY,
    GIVEN,
    MARKET,
    Canceled,
    Topic,
    catching_up_text,
    halt_name,
)
from replicated_exchange.oms.trading.partition_cash import book_unbooked
from replicated_exchange.oms.wire import Record

RESUMED: Final = 0
LEVELS: Final[dict[int, int]] = {int(each): 1 + each for each in TradingState} | {
    TradingState.HALTED: 100,
    TradingState.EMERGENCY_CLOSED: 101,
}
"""The level of each trading state in the halt MARKET."""
HALT_LEVEL: Final = LEVELS[TradingState.HALTED]
EMERGENCY_LEVEL: Final = LEVELS[TradingState.EMERGENCY_CLOSED]


class Reach(StrEnum):
    """Where a command is given on an exchange with several partitions."""

    LOCAL = "local"
    """In the partition of its instrument, of its number, or of the operator's choice."""
    EACH = "each"
    """In every partition, each of which approves it."""
    HOME = "home"
    """At home, which alone has its subject."""
    COMMON = "common"
    """At home. The others follow its effect, and cannot refuse. Any partition takes the end of a
    day."""
    HALT = "halt"
    """Anywhere, if it makes a status stricter or halts the market. The others follow. Only home
    ends a halt."""
    NOWHERE = "nowhere"


_KINDS: Final[dict[Reach, str]] = {
    Reach.LOCAL: """
        ADJUST_POSITIONS LOCATE_SHARES ANNOUNCE_DIVIDEND LEND_SHARES BUY_IN SELL_OUT
        COLLECT_PENALTIES NOTE_CLEARING APPLY_CORPORATE_ACTION EXERCISE_RIGHTS SPLIT_SHARES
        CONVERT_SHARES BUST_TRADE BUST_TRADES CORRECT_DIVIDEND WITHDRAW_ANNOUNCEMENT
        SET_ACCESS_RULES PROVOKE SET_MARGIN_RATES SET_MARK CHANGE_NODES CHANGE_INSTRUMENTS CATCH_UP
        SET_SECURITIES RESOLVE_CHILD CORRECT_FILL NOTE_SURVEILLANCE WORK_CASE REVERSE_BOOKING
        APPROVE_CHANGE KEEP_CASH RELEASE_PARTITION END_QUARANTINE BOOK_AGAIN SET_MIDPOINT_BOOKS
        RECORD_PAYMENT
    """,
    Reach.EACH: "EXPECT_LEDGER SET_PROTECTION SET_ROUTING SET_IDENTIFIERS DECIDE_FREEZES",
    Reach.HOME: """
        ADJUST_CASH TRANSFER_ASSETS SET_KYC_RULES NOTE_PERSONAL_DATA NOTE_IDENTITIES ADD_INDEX
        CHANGE_INDEX REMOVE_INDEX SET_SIGNUP_RULES ADD_INVITATIONS REVOKE_INVITATION
        SET_LIMIT_SHARES SET_MAX_RESETS
    """,
    Reach.COMMON: """
        START_LEDGER SET_ACCOUNT_TYPES SET_CLEARING_RULES SET_CLEARING_MEMBER SET_FEES MOVE_ACCOUNT
        REMOVE_SESSIONS SET_KYC_STATES SET_LIMITS PROTECT_QUOTES SET_MARGIN_RULES SET_ACCOUNT_MARGIN
        SET_TIME_ZONE SET_PRICE_RULES SET_MARK_RULES SET_PAYMENT_LIMIT ADD_REFERENCE_DATA
        CHANGE_ACCOUNTS GRANT_ROLE BLOCK_PAYOUTS SET_APPROVALS END_DAY POSTPONE_PHASES SETTLE
        ADD_USER ADD_USER_KEY SET_PASSWORD RESET_FACTOR LINK_USER SET_RATE_CLASS SET_USER_ROLE
        REVOKE_USER REVOKE_USER_KEY SET_USER_ADDRESS CLOSE_ACCOUNT SET_SESSION_ACCOUNTS
    """,
    Reach.HALT: "SET_STATUS SET_STATUS_AS_FIRM SET_TRADING_STATE RESUME_TRADING",
    Reach.NOWHERE: "ADD_TEAMS CHANGE_ROUND REMOVE_TEAM SET_ROUND_TIMER",
}
REACHES: Final[dict[int, Reach]] = {
    CommandKind[name]: reach for reach, names in _KINDS.items() for name in names.split()
}
"""By kind, for a command that names no instrument. One that does is local."""

_Row: TypeAlias = tuple[Any, ...]


def _first_column(row: _Row) -> str:
    return str(row[0])


def _symbol_of_position(row: tuple[str, str, int, int]) -> str:
    _account, symbol, _quantity, _cost = row
    return symbol


def _symbol_of_side(row: _Row) -> str:
    return ExecutedSide(*row).symbol


_TABLES: Final[dict[int, dict[str, Callable[[_Row], str]]]] = {
    CommandKind.ADJUST_POSITIONS: {"positions": _symbol_of_position},
    CommandKind.BUST_TRADES: {"sides": _symbol_of_side, "prices": _first_column},
    CommandKind.SET_CLEARING_RULES: {"cycles": _first_column, "penalty_rates": _first_column},
    CommandKind.SET_PROTECTION: {"instruments": _first_column},
    CommandKind.ADD_REFERENCE_DATA: {"instruments": _first_column},
    CommandKind.CHANGE_INSTRUMENTS: {"instruments": _first_column},
    CommandKind.SET_ACCESS_RULES: {"rules": _first_column},
    CommandKind.SET_MIDPOINT_BOOKS: {"books": _first_column},
    CommandKind.SET_MARGIN_RATES: {"rates": _first_column},
    CommandKind.SET_SECURITIES: {"securities": _first_column},
}
"""By kind: the fields that are tables about instruments, each with the reader of a row's symbol."""
_PARTLY_COMMON: Final = (CommandKind.SET_CLEARING_RULES, CommandKind.ADD_REFERENCE_DATA)
_ACTIONS: Final = (CommandKind.END_DAY, CommandKind.POSTPONE_PHASES, CommandKind.SETTLE)
_CHANGES_OF_STATE: Final = (
    CommandKind.SET_TRADING_STATE,
    CommandKind.RESUME_TRADING,
    CommandKind.END_DAY,
)


def symbols_in(command: Command) -> list[str]:
    """The instruments that an operator's command names."""
    record = wire.read_command(command)
    symbols = [getattr(record, name, "") for name in ("symbol", "into", "asset")]
    for table, symbol_of in _TABLES.get(record.kind, {}).items():
        symbols += map(symbol_of, getattr(record, table))
    if isinstance(record, c.SetIdentifiers):
        symbols += [name for scope, name, *_ in record.rows if scope == "instrument"]
    return [each for each in symbols if each]


def _with_rows(command: Command, keeps: Callable[[str], bool]) -> Command:
    """The command with only those rows about instruments whose symbol passes `keeps`."""
    record = wire.read_command(command)
    tables = {
        table: tuple(row for row in getattr(record, table) if keeps(symbol_of(row)))
        for table, symbol_of in _TABLES[record.kind].items()
    }
    return wire.replaced(command, tables)


def _only_instruments(command: Command) -> Command:
    """A command of _PARTLY_COMMON without its common fields."""
    record = wire.read_command(command)
    if isinstance(record, c.AddReferenceData):
        return c.AddReferenceData(record.kind, record.instruments, accounts=(), sessions=())
    assert isinstance(record, c.SetClearingRules), f"{record} has no common fields"
    return c.SetClearingRules(record.kind, record.cycles, penalty_rates=record.penalty_rates)


def _has_common_fields(command: Command) -> bool:
    common = _with_rows(command, lambda symbol: not symbol)
    if command[0] == CommandKind.ADD_REFERENCE_DATA:
        return any(wire.after_kind(common))
    return common != c.SetClearingRules(command[0])


def reach_of(command: Command) -> Reach:
    reach = REACHES[command[0]]
    is_common = command[0] in _PARTLY_COMMON and _has_common_fields(command)
    is_local = reach != Reach.EACH and not is_common and symbols_in(command)
    return Reach.LOCAL if is_local or tuple(command) == CONFIRMING else reach


def is_followed(command: Command) -> bool:
    """Whether the other partitions learn of its effect."""
    is_addition = command[0] == CommandKind.ADD_REFERENCE_DATA
    return is_addition or reach_of(command) in (Reach.COMMON, Reach.HALT)


def may_be_halt(command: Command) -> bool:
    """Whether a command with the reach HALT is one, unless it lowers a status."""
    record = wire.read_command(command)
    if isinstance(record, c.SetStatus | c.SetStatusAsFirm):
        return bool(record.status)
    return _market_level(record) >= HALT_LEVEL


def closes_market(command: Command) -> bool:
    """Whether a command closes all instruments, or ends the day."""
    record = wire.read_command(command)
    if isinstance(record, c.SetTradingState):
        return not record.symbol and record.trading_state == TradingState.CLOSED
    return isinstance(record, c.EndDay)


def divided(command: Command, partition_of: Callable[[str], int], count: int) -> dict[int, Command]:
    """The commands that an operator's command becomes, by partition. It is empty for a local one
    that names no instrument, and has only home for a halt."""
    reach, symbols = reach_of(command), symbols_in(command)
    numbers = {*map(partition_of, symbols), *([] if reach == Reach.LOCAL else [HOME])}
    numbers = set(range(count)) if reach == Reach.EACH else numbers
    if isinstance(record := wire.read_command(command), c.SetIdentifiers):
        tables = _divided_identifiers(record, partition_of, count)
        return {number: wire.replaced(command, {"rows": rows}) for number, rows in tables}
    if command[0] not in _TABLES:
        return dict.fromkeys([partition_of(symbols[0])] if symbols else sorted(numbers), command)

    def part(number: int) -> Command:
        rows = _with_rows(command, lambda each: (partition_of(each) if each else HOME) == number)
        return _only_instruments(rows) if command[0] in _PARTLY_COMMON and number != HOME else rows

    return {number: part(number) for number in sorted(numbers)}


def _divided_identifiers(
    command: c.SetIdentifiers, partition_of: Callable[[str], int], count: int
) -> Iterator[tuple[int, tuple[_Row, ...]]]:
    """Yield each partition that gets rows, with these. Every partition needs those of the exchange,
    its firms and its sessions."""
    for number in range(count):
        rows = tuple(
            (scope, name, field, value)
            for scope, name, field, value in command.rows
            if scope != "instrument" or partition_of(name) == number
        )
        if rows:
            yield number, rows


# --- in the state machine -------------------------------------------------------------------------


def _is_halt(state: ExchangeState, command: Record) -> bool:
    if isinstance(command, c.SetStatus | c.SetStatusAsFirm):
        party = Party(command.scope, command.name, command.symbol)
        now = state.statuses.of(party, by_firm=isinstance(command, c.SetStatusAsFirm))
        return bool(command.status) and command.status >= now
    return _market_level(command) >= HALT_LEVEL


def _market_level(command: Record) -> int:
    if isinstance(command, c.SetTradingState):
        return LEVELS.get(command.trading_state, RESUMED)
    return RESUMED


def check_reach(state: ExchangeState, command: Command) -> None:
    """Raise RefusedError if this partition may not carry out an operator's command."""
    partitions, reach = state.partitions, reach_of(command)
    if reach == Reach.NOWHERE:
        raise RefusedError(
            "a competition values all teams at one moment, which partitions do not share: run it "
            "on an exchange with one partition"
        )
    for symbol in symbols_in(command):
        if (number := partitions.elsewhere.get(symbol)) is not None:
            raise RefusedError(
                f"{symbol} belongs to partition {number}, and this is partition "
                f"{partitions.number}: one command concerns only instruments of one partition, and "
                "an instrument cannot move"
            )
    if partitions.unread and command[0] in _CHANGES_OF_STATE and not may_be_halt(command):
        raise RefusedError(f"partition {partitions.number} {catching_up_text(partitions.unread)}")
    ends_day = command[0] == CommandKind.END_DAY and state.rules.learns_missed_halts
    if partitions.is_home or reach in (Reach.LOCAL, Reach.EACH) or ends_day:
        return
    if reach != Reach.HALT or not _is_halt(state, wire.read_command(command)):
        raise RefusedError(
            f"partition {partitions.number} takes this from partition {HOME}, which owns members, "
            "cash and common rules, and ends stops: give the command without --partition"
        )


def pass_on(
    state: ExchangeState, command: Command, events: list[Event], given_ns: int = 0
) -> list[Event]:
    """Post what the other partitions must learn of a command that has had these events. Return
    further events. The leader of each partition gives the commands that name no operator.
    `given_ns` is the time of the command, which is earlier if it has waited for an approval."""
    partitions, reach, now_ns = state.partitions, reach_of(command), state.last_time_ns
    record = wire.read_command(command)
    level = _market_level(record)
    if isinstance(record, c.SetStatus | c.SetStatusAsFirm) and reach == Reach.HALT:
        by_firm = isinstance(record, c.SetStatusAsFirm)
        cancels = record.status == Status.HALTED and state.rules.learns_missed_halts
        name = halt_name(record.scope, record.name, by_firm)
        partitions.note_halt(name, record.status, now_ns, cancels=cancels)
    elif reach == Reach.HALT and state.operator:
        cancels = level == EMERGENCY_LEVEL and state.rules.learns_missed_halts
        partitions.note_halt(MARKET, level, now_ns, cancels=cancels)
        if partitions.is_home:
            partitions.halts[MARKET][GIVEN] = given_ns or now_ns, RESUMED
    elif isinstance(record, c.SetTradingState) and level >= HALT_LEVEL:
        partitions.halted_ns.update(dict.fromkeys(symbols_in(command), now_ns))
    elif isinstance(record, c.FullEndDay) and state.rules.learns_missed_halts:
        if state.operator and not record.ended_ns:
            partitions.actions[END_DAY] = (max(now_ns, partitions.day_ended_ns + 1),)
            partitions.post(Topic.ACTION, END_DAY)
    elif command[0] in _ACTIONS and state.operator:
        # A Settle may have the date 0, and the others must settle the date that home has chosen.
        runs = (each for each in events if each[0] == EventKind.SETTLEMENT_ORDERED)
        dates = [wire.read(SettlementOrdered, each).date for each in runs]
        name = CommandKind(command[0]).name
        partitions.actions[name] = now_ns, *(dates or c.as_tuples(wire.after_kind(command)))
        partitions.share(Topic.ACTION, name)
    elif reach == Reach.COMMON and command[0] not in _ACTIONS:
        partitions.share(Topic.RULES)
        if isinstance(record, c.GrantRole):
            partitions.share(Topic.ROLE, record.name)
        if isinstance(record, c.MoveAccount):
            note_present_halts(state, partitions.halts)
        return share_members(state, command, events)
    return []


def share_members(state: ExchangeState, *values: Any) -> list[Event]:
    """Post each account, firm and user that is named anywhere in these commands and events. One too
    many costs a message without effect, and no command can forget one."""
    partitions, events = state.partitions, list[Event]()
    names = dict.fromkeys(_texts_in(values) if partitions.peers else ())
    for name in names:
        session = if_awake(state.sessions, name)
        for account in (name, *([session.account.account] if session else ())):
            if account in state.accounts:
                partitions.share(Topic.ACCOUNT, account)
                events += book_unbooked(state, account)
        if name in state.accounts_of or (state.ledger and if_awake(state.ledger.firms, name)):
            partitions.share(Topic.FIRM, name)
        if state.users.get(name) is not None:
            partitions.share(Topic.USER, name)
    # A cause that still holds goes first, and cancels the orders with its own events.
    for name in (f"{orders} {owner}" for owner in names for orders in Canceled):
        if partitions.canceled_ns.get(name, -1) >= state.last_time_ns:
            partitions.share(Topic.CANCEL, name)
    return events


def _texts_in(values: Iterable[Any]) -> Iterator[str]:
    for value in values:
        if isinstance(value, str):
            yield value
        elif isinstance(value, tuple | list):
            yield from _texts_in(value)


def party_of(name: str) -> tuple[Party, bool]:
    """The inverse of `halt_name`. Raises ValueError."""
    scope, by_firm, who = name.split(" ", 2)
    return Party(int(scope), who, ""), by_firm == "1"


def note_present_halts(state: ExchangeState, names: Iterable[str]) -> None:
    """Record the statuses that differ from their halts, apart from the pauses of market makers."""
    partitions, frozen = state.partitions, state.ledger.frozen if state.ledger else {}
    for name in [each for each in names if each != MARKET]:
        party, by_firm = party_of(name)
        status = state.statuses.of(party, by_firm=by_firm)
        if name == halt_name(Scope.ACCOUNT, party.name, False) and (party.name, "") in frozen:
            status = frozen[party.name, ""][1]
        if status != partitions.level_of(name):
            partitions.note_halt(name, status, state.last_time_ns)
