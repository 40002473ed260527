"""The requests and answers of `/v1/firm`."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Annotated, Any, Final, Literal

from msgspec import UNSET, Meta, Struct, UnsetType, defstruct

from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.oms.accounts.limits import (
    IN_MONEY,
    LIMIT_TABLE,
    BreachAction,
    Limits,
    Unit,
    limit_text,
)
from replicated_exchange.oms.accounts.margin_calls import CallReason
from replicated_exchange.oms.local_time import time_text
from replicated_exchange.oms.price import HIGHEST_AMOUNT, money_text, parse_amount
from replicated_exchange.oms.queries.firms import ACCOUNTS_PER_PAGE
from replicated_exchange.oms.state.firm_actions import REASON_LENGTH_MAX

_Name = Annotated[str, Meta(max_length=64, pattern="^[ -~]*$")]
_Reason = Annotated[
    str,
    Meta(
        max_length=REASON_LENGTH_MAX,
        pattern=r"^[^\x00-\x1f\x7f-\x9f]*(?!\n)$",
        description="For the audit list; one line.",
    ),
]
_Amount = Annotated[str, Meta(max_length=32, examples=["250000.00"])]
_Count = Annotated[int, Meta(ge=0, le=10**15)]
_StatusName = Literal["active", "reducing", "suspended", "halted"]


_KEYS: Final = {limit.name: limit.json_name for limit in LIMIT_TABLE}
"""The name of each field of Limits in JSON."""
_KEYS["breach_action"] = "breachAction"


def _limit_fields(*, of_firms: bool) -> list[tuple[str, Any, None]]:
    """Name, type and default of the limits that firms can have, or of all others."""
    return [
        (limit.json_name, (_Amount if limit.unit is Unit.MONEY else _Count) | None, None)
        for limit in LIMIT_TABLE
        if limit.is_of_firms == of_firms
    ]


_ACTION_AND_REASON: Final[list[tuple[str, Any, str | None]]] = [
    ("breachAction", Literal["none", "warn", "block", "kill"] | None, None),
    ("reason", _Reason, ""),
]
FirmLimitsChange: Final = defstruct(
    "FirmLimitsChange",
    [*_limit_fields(of_firms=True), *_ACTION_AND_REASON],
    module=__name__,
    namespace={
        "__doc__": "The limits that the firm sets. A missing one stays as it is, and "
        '"0" or 0 removes it.'
    },
    forbid_unknown_fields=True,
    kw_only=True,
)
AccountLimitsChange: Final = defstruct(
    "AccountLimitsChange",
    _limit_fields(of_firms=False),
    bases=(FirmLimitsChange,),
    module=__name__,
    namespace={
        "__doc__": "The limits that the firm sets for an account. A missing one stays as it is, "
        'and "0" or 0\nremoves it.'
    },
    kw_only=True,
)


class KillSwitch(Struct, forbid_unknown_fields=True):
    """`name` is that of the account or the session. An empty `symbol` means all instruments. The
    status `active` lifts what the firm has set."""

    scope: Literal["firm", "account", "session"]
    name: _Name = ""
    symbol: _Name = ""
    status: _StatusName = "halted"
    reason: _Reason = ""


class AccountsQuery(Struct, forbid_unknown_fields=True):
    """`find` is the start of the names. `called` selects the accounts that have a call."""

    find: _Name = ""
    called: bool = False
    limit: Annotated[int, Meta(ge=1, le=ACCOUNTS_PER_PAGE)] = ACCOUNTS_PER_PAGE
    cursor: _Name = ""


class FirmOutcome(Struct):
    """The result of a change, and the number of open orders that are being canceled.
    `breachStatus` is null unless new limits are reached already, and their breach action has set
    this status."""

    text: str
    canceledOrders: int
    breachStatus: str | None


class FirmLimit(Struct):
    """A limit that somebody has set, or whose use is counted. `value` is the one in force: the
    lowest of those that the exchange, the clearing firm and the firm have set."""

    name: str
    value: str | None
    exchange: str | None
    clearingFirm: str | None
    firm: str | None
    used: str | None
    usedPercent: int | None


class FirmStatus(Struct):
    """A status other than active. `symbol` is null if it applies to all instruments."""

    scope: Literal["everybody", "firm", "account", "session"]
    name: str
    symbol: str | None
    status: _StatusName
    setBy: Literal["exchange", "firm"]


class FirmSession(Struct):
    """A FIX session, an OUCH user, or the session of an account's web users."""

    session: str
    isConnected: bool
    openOrders: int


class FirmCall(Struct):
    """An account breaks the rule of its type. A deposit of `amount` ends a call for margin or cash.
    `deadline` is null unless the exchange liquidates."""

    reason: str
    amount: str
    maintenance: str
    since: str
    deadline: str | None


class FirmAccount(Struct):
    """An account. `status` is the strictest that applies to all its orders. Type and amounts are
    null on an exchange that counts no cash."""

    account: str
    type: str | None
    status: _StatusName
    cash: str | None
    equity: str | None
    dayPnL: str | None
    call: FirmCall | None
    limits: list[FirmLimit]
    statuses: list[FirmStatus]
    sessions: list[FirmSession]


class FirmAccountList(Struct):
    """Accounts by name. `cursor` continues the list, and `total` counts all that `find` selects."""

    accounts: list[FirmAccount]
    cursor: str | None
    total: int


class Firm(Struct):
    """The sums over all accounts of the firm, and the limits and statuses of the whole. A firm
    with more than 1,000 accounts has `totalsTime`, from which on they were added up."""

    firm: str
    isCounted: bool
    accounts: int
    calls: int
    cash: str | None
    equity: str | None
    dayPnL: str | None
    limits: list[FirmLimit]
    statuses: list[FirmStatus]
    totalsTime: str | UnsetType = UNSET


class FirmAction(Struct):
    """A change by a risk user, written as the verb of `exchange` that has the same effect."""

    time: str
    user: str
    action: str
    reason: str


class FirmActionList(Struct):
    """The latest changes, newest first."""

    actions: list[FirmAction]


def limit_values(change: Struct) -> tuple[int | None, ...]:
    """The values of a ChangeFirmLimits, from a FirmLimitsChange or an AccountLimitsChange. Raises
    ApiError."""
    values = tuple(_units(limit, getattr(change, _KEYS[limit], None)) for limit in Limits._fields)
    if all(value is None for value in values):
        raise ApiError(
            Code.INVALID_FIELD,
            'the request has no limit: give at least one, such as "maxDayLoss": "50000.00"',
        )
    return values


def _units(limit: str, value: str | int | None) -> int | None:
    if not isinstance(value, str):
        return value
    if limit == "breach_action":
        return 0 if value == "none" else int(BreachAction[value.upper()])
    amount = 0 if value in ("0", "0.0", "0.00") else parse_amount(value)
    if amount is None:
        raise ApiError(
            Code.INVALID_FIELD,
            f"{_KEYS[limit]} {value!r} is not an amount up to {HIGHEST_AMOUNT:,} with a point and "
            'at most two decimals, such as "250000.00"; "0" removes the limit',
        )
    return amount


def limits_of(rows: Iterable[Sequence[Any]], day_result: int) -> list[FirmLimit]:
    """The limits among the rows of oms.queries.firms that have a value or a use."""
    limits = []
    for name, *values, counted in rows:
        used = max(-day_result, 0) if name == "max_day_loss" else counted
        if used is not None or any(values):
            value, exchange, clearing, firm = (_text(name, each or None) for each in values)
            percent = used * 100 // values[0] if used is not None and values[0] else None
            use = _text(name, used), percent
            limits.append(FirmLimit(_KEYS[name], value, exchange, clearing, firm, *use))
    return limits


def _text(limit: str, value: int | None) -> str | None:
    if value is None:
        return None
    if limit in IN_MONEY:
        return money_text(value)
    return limit_text(limit, value) if limit == "breach_action" else str(value)


def statuses_of(rows: Iterable[Sequence[Any]]) -> list[FirmStatus]:
    """The statuses in rows of oms.queries.firms."""
    return [
        FirmStatus(scope, name, symbol or None, status, "firm" if by_firm else "exchange")
        for scope, name, symbol, status, by_firm in rows
    ]


def _call_of(
    reason: int, equity: int, maintenance: int, amount: int, since_ns: int, deadline_ns: int
) -> FirmCall:
    amounts = money_text(amount), money_text(maintenance)
    deadline = time_text(deadline_ns) if deadline_ns else None
    return FirmCall(CallReason(reason).name.lower(), *amounts, time_text(since_ns), deadline)


def account_of(row: dict[str, Any]) -> FirmAccount:
    """The account in a row of oms.queries.firms."""

    def money(key: str) -> str | None:
        return money_text(row[key]) if key in row else None

    return FirmAccount(
        account=row["account"],
        type=row.get("type"),
        status=row["status"].lower(),
        cash=money("cash"),
        equity=money("equity"),
        dayPnL=money("day_result"),
        call=_call_of(*row["call"][:6]) if row["call"] else None,
        limits=limits_of(row["limits"], row.get("day_result", 0)),
        statuses=statuses_of(row["statuses"]),
        sessions=[FirmSession(*each) for each in row["sessions"]],
    )
