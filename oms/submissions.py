"""The commands that a client may submit, and the types of their fields.

The state machine handles every value of these types, and only those. No field may have type Any,
because a value that cannot be read back from the log stops every node.
"""

from __future__ import annotations

import functools
import operator
from types import GenericAlias, UnionType
from typing import Annotated, Any, Final, get_args, get_origin, get_type_hints

import msgspec

from oms import commands as oms_commands
from oms.commands import CommandKind
from oms.terms import Terms

_COMMAND_CLASSES: Final[dict[int, Any]] = {
    CommandKind.ENTER_ORDER: oms_commands.EnterOrder,
    CommandKind.REPLACE_ORDER: oms_commands.ReplaceOrder,
    CommandKind.CANCEL_ORDER: oms_commands.CancelOrder,
    CommandKind.CANCEL_ORDERS: oms_commands.CancelOrders,
    CommandKind.QUERY_ORDER: oms_commands.QueryOrder,
    CommandKind.QUERY_ORDERS: oms_commands.QueryOrders,
    CommandKind.QUERY_INSTRUMENTS: oms_commands.QueryInstruments,
    CommandKind.QUERY_INSTRUMENT_STATUS: oms_commands.QueryInstrumentStatus,
    CommandKind.QUERY_MARKET_STATUS: oms_commands.QueryMarketStatus,
    CommandKind.QUERY_BOOK: oms_commands.QueryBook,
    CommandKind.ENTER_LATE_ORDER: oms_commands.EnterLateOrder,
    CommandKind.REPLACE_BY_LATE_ORDER: oms_commands.ReplaceByLateOrder,
    CommandKind.ENTER_NUMBERED_ORDER: oms_commands.EnterNumberedOrder,
    CommandKind.REPLACE_NUMBERED_ORDER: oms_commands.ReplaceNumberedOrder,
    CommandKind.REDUCE_NUMBERED_ORDER: oms_commands.ReduceNumberedOrder,
    CommandKind.MODIFY_NUMBERED_ORDER: oms_commands.ModifyNumberedOrder,
    CommandKind.MASS_CANCEL: oms_commands.MassCancel,
    CommandKind.OPEN_SESSION: oms_commands.OpenSession,
    CommandKind.CLOSE_SESSION: oms_commands.CloseSession,
    CommandKind.SET_ORDER_ENTRY: oms_commands.SetOrderEntry,
    CommandKind.QUERY_NUMBERS: oms_commands.QueryNumbers,
    CommandKind.CLOCK_TICK: oms_commands.ClockTick,
    CommandKind.SET_TRADING_STATE: oms_commands.SetTradingState,
    CommandKind.END_DAY: oms_commands.EndDay,
    CommandKind.POSTPONE_PHASES: oms_commands.PostponePhases,
    CommandKind.RESUME_TRADING: oms_commands.ResumeTrading,
    CommandKind.ADD_REFERENCE_DATA: oms_commands.AddReferenceData,
    CommandKind.CHANGE_ACCOUNTS: oms_commands.ChangeAccounts,
    CommandKind.SPLIT_SHARES: oms_commands.SplitShares,
    CommandKind.SET_PROTECTION: oms_commands.SetProtection,
    CommandKind.BUST_TRADE: oms_commands.BustTrade,
    CommandKind.BUST_TRADES: oms_commands.BustTrades,
    CommandKind.START_LEDGER: oms_commands.StartLedger,
    CommandKind.SET_ACCOUNT_TYPES: oms_commands.SetAccountTypes,
    CommandKind.ADJUST_CASH: oms_commands.AdjustCash,
    CommandKind.ADJUST_POSITIONS: oms_commands.AdjustPositions,
    CommandKind.SET_LIMITS: oms_commands.SetLimits,
    CommandKind.SET_STATUS: oms_commands.SetStatus,
    CommandKind.SET_SECURITIES: oms_commands.SetSecurities,
    CommandKind.LOCATE_SHARES: oms_commands.LocateShares,
    CommandKind.QUERY_ACCOUNT: oms_commands.QueryAccount,
    CommandKind.QUERY_POSITIONS: oms_commands.QueryPositions,
    CommandKind.CONVERT_SHARES: oms_commands.ConvertShares,
    CommandKind.PROTECT_QUOTES: oms_commands.ProtectQuotes,
    CommandKind.CHANGE_INSTRUMENTS: oms_commands.ChangeInstruments,
    CommandKind.SET_APPROVALS: oms_commands.SetApprovals,
    CommandKind.APPROVE_CHANGE: oms_commands.ApproveChange,
    CommandKind.ADD_USER: oms_commands.AddUser,
    CommandKind.ADD_USER_KEY: oms_commands.AddUserKey,
    CommandKind.REVOKE_USER: oms_commands.RevokeUser,
    CommandKind.REVOKE_USER_KEY: oms_commands.RevokeUserKey,
    CommandKind.QUERY_USERS: oms_commands.QueryUsers,
}
"""Commands that a client may submit. Only the leader creates LoadReferenceData, GatewayLost,
CancelMore and ScheduleTradingDay."""

_LONGEST: Final = msgspec.Meta(max_length=1_024)
"""Client texts are bounded because events repeat them to all recipients and they are kept all day.
The gateways allow at most 64 characters and their memos are below 200 bytes; an operator's reason
may be longer."""
_MOST_TERMS: Final = msgspec.Meta(max_length=len(Terms._fields))
_TERMS: Final = Annotated[tuple[int, ...], _MOST_TERMS]
_FUNDS: Final = tuple[tuple[Annotated[str, _LONGEST], int, int], ...]
_ORDER_ID: Final = ("order_id", Annotated[str, _LONGEST], "")
_MAY_END_WITH: Final[dict[int, tuple[tuple[str, Any, Any], ...]]] = {
    CommandKind.ENTER_ORDER: (("terms", _TERMS, ()),),
    CommandKind.REPLACE_ORDER: (("terms", _TERMS | None, None), _ORDER_ID),
    CommandKind.CANCEL_ORDER: (_ORDER_ID,),
    CommandKind.ENTER_LATE_ORDER: (("terms", _TERMS, ()),),
    CommandKind.REPLACE_BY_LATE_ORDER: (("terms", _TERMS | None, None), _ORDER_ID),
    CommandKind.ENTER_NUMBERED_ORDER: (("terms", _TERMS, ()),),
    CommandKind.ADD_REFERENCE_DATA: (("funds", _FUNDS, ()),),
    # The changed terms, followed by the side. None leaves a value unchanged.
    CommandKind.REPLACE_NUMBERED_ORDER: (
        (
            "terms",
            Annotated[tuple[int | None, ...], msgspec.Meta(max_length=len(Terms._fields) + 1)],
            (),
        ),
    ),
}
"""(name, type, default) of a command's optional trailing fields: the terms of an order
(oms/terms.py) and the order_id that the client specified."""


def _bounded(hint: Any) -> Any:
    """Return the type with a length limit on each of its strings and byte strings."""
    if hint is str or hint is bytes:
        return Annotated[hint, _LONGEST]
    inner = tuple(_bounded(each) for each in get_args(hint))
    if get_origin(hint) is UnionType:
        return _one_of(*inner)
    return GenericAlias(tuple, inner) if get_origin(hint) is tuple else hint


def _one_of(*types: Any) -> Any:
    return functools.reduce(operator.or_, types)


def _array_of(kind: int, command_class: Any) -> type[msgspec.Struct]:
    """The type of a command in a submission: an array that starts with its kind."""
    hints = get_type_hints(command_class)
    fields: list[Any] = [(name, _bounded(hints[name])) for name in command_class._fields[1:]]
    fields += _MAY_END_WITH.get(kind, ())
    return msgspec.defstruct(
        command_class.__name__,
        fields,
        tag=int(kind),
        array_like=True,
        forbid_unknown_fields=True,
        gc=False,
    )


_ARRAYS: Final = {
    kind: _array_of(kind, command_class) for kind, command_class in _COMMAND_CLASSES.items()
}

SUBMITTED_COMMANDS: Final = tuple(_ARRAYS.values())
OPERATOR_COMMANDS: Final = tuple(
    _ARRAYS[kind]
    for kind, command_class in _COMMAND_CLASSES.items()
    if "session" not in command_class._fields and kind != CommandKind.CLOCK_TICK
)
"""The commands that only operators may submit."""
