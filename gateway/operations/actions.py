"""Actions of operators on the page. Each request becomes one command in the log, with the name of
the person who is logged in and the reason."""

from __future__ import annotations

import ssl
from collections.abc import Callable, Sequence
from enum import StrEnum
from functools import partial
from typing import Annotated, Any, Final, Literal, Protocol, TypedDict

from msgspec import UNSET, Meta, Struct, UnsetType, defstruct

from replicated_exchange.cluster.codec import REASON_LENGTH
from replicated_exchange.cluster.gaps import MAY_BE_PAID
from replicated_exchange.cluster.settings import Address
from replicated_exchange.cluster.tools import admin
from replicated_exchange.gateway.all_partitions.commands import Given, give
from replicated_exchange.gateway.all_partitions.nodes import (
    AWAY,
    Partitions,
    local_number,
    unique_number,
)
from replicated_exchange.gateway.http.endpoint import Access, Call, Route
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.operations.facts import PartitionQuery, change_number, partition_in
from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.limits import (
    HIGHEST_VALUE,
    LIMIT_TABLE,
    Limit,
    Scope,
    Setter,
    Status,
    Unit,
    with_breach_action,
)
from replicated_exchange.oms.commands import (
    HOME,
    AdjustCash,
    ApproveChange,
    Command,
    CommandKind,
    FullAdjustCash,
    ResetFactor,
    SetStatus,
)
from replicated_exchange.oms.events import (
    CashAdjusted,
    Event,
    EventKind,
    StatusSet,
    TradingAction,
)
from replicated_exchange.oms.events.codes import TradingState
from replicated_exchange.oms.operators import outcomes
from replicated_exchange.oms.operators.limits import limits_change
from replicated_exchange.oms.operators.market import state_change
from replicated_exchange.oms.operators.outcomes import TaskWatch, answer_to, result_of
from replicated_exchange.oms.operators.payments import may_pay_out
from replicated_exchange.oms.price import PAYMENT_DECIMALS, money_text, parse_amount
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.trading.payments import LONGEST_NOTE

_NOTES_SHOWN: Final = 5

Reason = Annotated[str, Meta(min_length=1, max_length=REASON_LENGTH, pattern=r"\S")]
Name = Annotated[str, Meta(max_length=64)]


class MarketAction(StrEnum):
    """Actions on instruments."""

    OPEN = "open"
    HALT = "halt"
    RESUME = "resume"
    CLOSE = "close"
    EMERGENCY_CLOSE = "emergency-close"


_STATES: Final = {
    MarketAction.OPEN: TradingState.TRADING,
    MarketAction.HALT: TradingState.HALTED,
    MarketAction.RESUME: None,
    MarketAction.CLOSE: TradingState.CLOSED,
    MarketAction.EMERGENCY_CLOSE: TradingState.EMERGENCY_CLOSED,
}
_DONE: Final = {
    MarketAction.OPEN: "open",
    MarketAction.HALT: "halted",
    MarketAction.RESUME: "resumed",
    MarketAction.CLOSE: "closed",
    MarketAction.EMERGENCY_CLOSE: "closed, and all orders are being canceled",
}


class MarketChange(Struct, forbid_unknown_fields=True):
    """`symbol` "" stands for all instruments."""

    action: MarketAction
    reason: Reason
    symbol: Name = ""


class ScopeName(StrEnum):
    """The kinds of target of a status."""

    EVERYBODY = "everybody"
    FIRM = "firm"
    ACCOUNT = "account"
    SESSION = "session"


class StatusName(StrEnum):
    """The trading statuses."""

    ACTIVE = "active"
    REDUCING = "reducing"
    SUSPENDED = "suspended"
    HALTED = "halted"


class StatusChange(Struct, forbid_unknown_fields=True):
    """The kill switch, and its end with status `active`. `asFirm` replaces the status that the
    firm's risk users have set."""

    scope: ScopeName
    status: StatusName
    reason: Reason
    name: Name = ""
    symbol: Name = ""
    asFirm: bool = False


class Answer(Struct, forbid_unknown_fields=True):
    """That of the second operator to a change that waits."""

    isApproved: bool
    reason: Reason


class Deposit(Struct, forbid_unknown_fields=True):
    """`amount` is decimal text, below 0 for a withdrawal. A second request with the same
    `reference` books nothing. `force` passes the exchange's limit. With `askFirst`, a payment that
    has warnings or is above the limit is not booked, and the answer has a `question`."""

    account: Annotated[str, Meta(min_length=1, max_length=64)]
    amount: Annotated[str, Meta(max_length=32)]
    reason: Reason
    reference: Annotated[str, Meta(max_length=LONGEST_NOTE)] = ""
    force: bool = False
    askFirst: bool = False


class WhoseLimits(Struct, forbid_unknown_fields=True):
    """The fields of a LimitsChange that are no limits."""

    scope: Literal["firm", "account"]
    name: Annotated[str, Meta(min_length=1, max_length=64)]
    reason: Reason


def _limit_field(limit: Limit) -> tuple[str, Any, str | None]:
    """Name, type and default of a limit in a request."""
    if limit.unit is Unit.MONEY:
        return limit.json_name, Annotated[str, Meta(max_length=32)], ""
    return limit.json_name, Annotated[int, Meta(ge=0, le=HIGHEST_VALUE - 1)] | None, None


_LIMITS_OF_FORM: Final = [limit for limit in LIMIT_TABLE if limit.operators_field]
LimitsChange: Final = defstruct(
    "LimitsChange",
    [_limit_field(limit) for limit in _LIMITS_OF_FORM],
    bases=(WhoseLimits,),
    module=__name__,
    namespace={
        "__doc__": 'Limits that the exchange sets. Values are decimal texts; "0" and 0 remove a '
        'limit, and what\nis missing or "" stays as it is.'
    },
)


class FactorReset(Struct, forbid_unknown_fields=True):
    """The user who has lost the second factor."""

    user: Annotated[str, Meta(min_length=1, max_length=64)]
    reason: Reason


class Outcome(Struct):
    """The result of a command: a sentence, and the number of the change if it waits for a second
    operator. `question` has the warnings about a payment that has not been booked.
    `partition` is that of the change, and `missing_partitions` may not have the command."""

    text: str
    change: int | None = None
    question: list[str] | UnsetType = UNSET
    partition: int | UnsetType = UNSET
    missing_partitions: list[int] | UnsetType = UNSET


class _Sender(TypedDict):
    """The arguments that all ways of giving a command share."""

    operator: str
    reason: str
    owners: tuple[str, ...]


class Targets(Protocol):
    """The part of the overview of one partition, or of all, that is needed."""

    def on_command(self) -> None: ...
    async def symbols(self) -> list[str] | None: ...
    async def limits_of(self, scope: int, name: str) -> dict[str, int] | None: ...


class Actions:
    """The routes that change something."""

    def __init__(
        self,
        partitions: Sequence[dict[int, Address]],
        tls: ssl.SSLContext | None,
        overview: Targets,
        only: int | None = None,
    ) -> None:
        """`partitions` has the nodes of each. `overview` is notified of each command, and supplies
        the names of its targets. With `only`, all commands are for that partition."""
        self._partitions, self._only = partitions, only
        self._nodes = partitions[HOME]
        self.has_partitions = len(partitions) > 1
        """The events of a command may then be those of only some partitions, so the answers count
        no instruments and no orders."""
        self._tls = tls
        self._overview = overview

    def routes(self) -> list[Route]:
        """The routes of this file."""
        return [
            _route("/v1/market", self.change_market, "Open, halt, resume or close", MarketChange),
            _route("/v1/status", self.set_status, "Set or lift a kill switch", StatusChange),
            _route(
                "/v1/changes/{number}", self.answer, "Approve or reject a change", Answer
            )._replace(query=PartitionQuery),
            _route("/v1/deposits", self.deposit, "Book cash", Deposit),
            _route("/v1/limits", self.set_limits, "Set limits", LimitsChange),
            _route("/v1/factor-resets", self.reset_factor, "Remove a second factor", FactorReset),
        ]

    async def change_market(self, call: Call) -> Outcome:
        """POST /v1/market."""
        asked: MarketChange = call.body
        await self._check_symbol(asked.symbol)

        def done(events: list[Event]) -> str:
            actions = (each for each in events if each[0] == EventKind.TRADING_ACTION)
            changed = {wire.read(TradingAction, each).symbol for each in actions}
            if any(each[0] == EventKind.OPENING_HELD for each in events) and not changed:
                return "nothing has changed"
            if self.has_partitions and not asked.symbol:
                return f"the instruments are {_DONE[asked.action]}"
            if not changed:
                return f"nothing has changed: {asked.symbol or 'all'} already had this state"
            who = f"{asked.symbol} is" if asked.symbol else f"{len(changed):,} instruments are"
            return f"{who} {_DONE[asked.action]}"

        return await self.give(call, state_change(asked.symbol, _STATES[asked.action]), done)

    async def set_status(self, call: Call) -> Outcome:
        """POST /v1/status."""
        asked: StatusChange = call.body
        if (asked.scope is ScopeName.EVERYBODY) is not (asked.name == ""):
            detail = (
                f"the name does not fit the scope {asked.scope}: leave it empty for the scope "
                "everybody, and give one for any other scope"
            )
            raise ApiError(Code.INVALID_FIELD, detail)
        await self._check_symbol(asked.symbol)
        scope, status = Scope[asked.scope.name], Status[asked.status.name]
        kind = CommandKind.SET_STATUS_AS_FIRM if asked.asFirm else CommandKind.SET_STATUS
        command = SetStatus(kind, int(scope), asked.name, asked.symbol, int(status))
        where = f" in {asked.symbol}" if asked.symbol else ""
        who = f"{asked.scope} {asked.name}".strip() + where

        def done(events: list[Event]) -> str:
            now = next(
                wire.read(StatusSet, each) for each in events if each[0] == EventKind.STATUS_SET
            )
            text = f"{who} is {Status(now.status).name.lower()}"
            if now.status != status:
                text += f", because the {'firm' if now.by_firm else 'exchange'} has set that status"
            if self.has_partitions:
                return text + "; its open orders are being canceled" * (now.status == Status.HALTED)
            return text + (f"; {now.orders:,} open orders are being canceled" if now.orders else "")

        return await self.give(call, command, done)

    async def answer(self, call: Call) -> Outcome:
        """POST /v1/changes/{number}."""
        number = change_number(call)
        unique = unique_number(partition_in(call, len(self._partitions)), number)
        command = ApproveChange(CommandKind.APPROVE_CHANGE, unique, call.body.isApproved)

        def done(events: list[Event]) -> str:
            if any(each[0] == EventKind.SHARES_LENT for each in events):
                return (
                    f"change {number} is under way: the audit trail will show whether the ledger "
                    "has booked it"
                )
            return f"change {number} is {result_of(events).outcome}"

        return await self.give(call, command, done)

    async def deposit(self, call: Call) -> Outcome:
        """POST /v1/deposits."""
        asked: Deposit = call.body

        def done(events: list[Event]) -> str:
            if self.has_partitions:  # the event has only the cash at home
                return f"{money_text(command.amount)} is booked for {asked.account}"
            adjusted = next(each for each in events if each[0] == EventKind.CASH_ADJUSTED)
            cash = wire.read(CashAdjusted, adjusted).cash
            return f"{asked.account} has {money_text(cash)} in cash"

        command = AdjustCash(CommandKind.ADJUST_CASH, asked.account, _units(asked.amount))
        facts = await self._payment_facts(command, asked.reference)
        doubts = [*facts["warnings"], *filter(None, [facts["by_limit"].partition(": ")[0]])]
        if facts.get("unheld_loss") and not asked.force:
            if not asked.askFirst:
                raise ApiError(Code.COMMAND_REFUSED, f"{MAY_BE_PAID}. To pay anyway, set `force`")
            doubts.insert(0, MAY_BE_PAID)
        if asked.askFirst and doubts:
            return Outcome("nothing was booked", question=doubts)
        is_forced = asked.force and bool(facts["by_limit"])
        reference = asked.reference
        full = FullAdjustCash(command.kind, command.account, command.amount, reference, is_forced)
        last_field = "force" if reference or is_forced else "amount"
        outcome = await self.give(call, wire.up_to(full, last_field), done)
        if not asked.force:
            outcome.text += "".join(f"; warning: {each}" for each in facts["warnings"])
        return outcome

    async def _payment_facts(self, command: AdjustCash, reference: str) -> Any:
        """The nodes of release 0.3 have no such query. If none answers, `give` reports it."""
        values = int(command.kind), command.account, command.amount, reference
        ask = partial(admin.ask_leader, self._nodes, tls=self._tls)
        try:
            loss = command.amount < 0 and await admin.unheld_loss(self._nodes, tls=self._tls)
            return {**await catalog.PAYMENT.ask(ask, *values), "unheld_loss": loss}
        except admin.Unreachable:
            return {"warnings": [], "by_limit": ""}
        except admin.NoQuorum as error:
            raise ApiError(Code.EXCHANGE_AWAY, f"nothing was done: {error}") from error

    async def set_limits(self, call: Call) -> Outcome:
        """POST /v1/limits."""
        asked: WhoseLimits = call.body
        scope = Scope[asked.scope.upper()]
        new = limits_in(asked)
        if not new:
            raise ApiError(
                Code.INVALID_FIELD,
                "the request has no limit: give at least one, such as maxOrders: 10000",
            )
        in_force = await self._overview.limits_of(int(scope), asked.name)
        if in_force is None:
            raise ApiError(
                Code.NOT_FOUND,
                f"there is no {asked.scope} {asked.name}, or this exchange does not track balances",
            )
        new = with_breach_action(new, in_force)
        command = limits_change(Setter.EXCHANGE, scope, asked.name, new)
        done = f"the limits of {asked.name} are set"
        if "breach_action" in new:  # the form has no such field
            done += ", with the breach action block"
        return await self.give(call, command, lambda _: done)

    async def reset_factor(self, call: Call) -> Outcome:
        """POST /v1/factor-resets."""
        name = call.body.user
        if name == call.identity.user.name:  # a stolen login would remove it without a code
            detail = "you cannot reset your own factor here: use `exchange users reset-factor`"
            raise ApiError(Code.NOT_ALLOWED, detail)
        command = ResetFactor(CommandKind.RESET_FACTOR, name)
        return await self.give(call, command, lambda _: f"{name} has no second factor")

    async def _check_symbol(self, symbol: str) -> None:
        known = await self._overview.symbols() if symbol else None
        if known is not None and symbol not in known:
            detail = (
                f"there is no instrument {symbol}: write the symbol as the list of instruments "
                "shows it"
            )
            raise ApiError(Code.NOT_FOUND, detail)

    async def give(
        self,
        call: Call,
        command: Command,
        done: Callable[[list[Event]], str],
        check: Callable[[list[Event]], None] = lambda events: None,
        reason: str | None = None,
    ) -> Outcome:
        """Give a command in the name of the caller, by default with the reason in the request.
        `done` makes the sentence for a command that is carried out. Raises ApiError for a refusal;
        `check` sees the events first, and may raise a more specific one."""
        operator = call.identity.user.name
        reason = call.body.reason.strip() if reason is None else reason
        try:
            # `deposit` asks about a withdrawal itself, because its request can insist.
            is_payout = command[0] != CommandKind.ADJUST_CASH and may_pay_out(command)
            if is_payout and await admin.unheld_loss(self._nodes, tls=self._tls):
                raise ApiError(Code.COMMAND_REFUSED, MAY_BE_PAID)
            given = await self._submit(command, operator, reason)
        except admin.Unreachable as error:
            raise ApiError(Code.EXCHANGE_AWAY, f"nothing was done: {error}") from error
        except admin.NoQuorum as error:
            detail = f"{error}. The command may still take effect: look at the audit trail"
            raise ApiError(Code.EXCHANGE_AWAY, detail) from error
        finally:
            self._overview.on_command()
        events = given.events
        check(events)
        result = result_of(events)
        if result.is_repetition:
            return Outcome(result.problem)
        if result.problem:
            raise ApiError(Code.COMMAND_REFUSED, result.problem)
        if result.outcome == outcomes.Outcome.PROPOSED:
            partition, number = local_number(result.change)
            name = f"{number} of partition {partition}" if self.has_partitions else number
            waits = (
                f"change {name} has not taken effect: it needs four-eyes approval by a second "
                "operator"
            )
            return Outcome(waits, number, partition=partition if self.has_partitions else UNSET)
        notes = *result.notes[:_NOTES_SHOWN], *filter(None, [given.missing_text()])
        missing = sorted(given.missing) or UNSET
        return Outcome("; ".join([done(events), *notes]), missing_partitions=missing)

    async def _submit(self, command: Command, operator: str, reason: str) -> Given:
        """Raises Unreachable and NoQuorum."""
        options: _Sender = {"operator": operator, "reason": reason, "owners": ("",)}
        if not self.has_partitions:
            watch = TaskWatch([command], operator, reason)
            events = await admin.submit_operator_command(
                self._nodes, command, tls=self._tls, is_under_way=watch.is_under_way, **options
            )
            return Given({HOME: answer_to(command, operator, reason, events)})
        nodes = dict(enumerate(self._partitions))
        if command[0] != CommandKind.NOTE_SURVEILLANCE:
            return await give(Partitions(nodes, self._tls, only=self._only), command, **options)
        given = await give(Partitions(nodes, self._tls), command, **options)
        for number in range(1, len(nodes)):  # each has its own settings
            try:
                there = await give(Partitions(nodes, self._tls, only=number), command, **options)
                given.answers |= there.answers
            except AWAY as error:
                given.missing[number], given.must_repeat = str(error), True
        return given


def _route(path: str, handler: Any, summary: str, body: Any) -> Route:
    return Route("POST", path, handler, summary, Access.OPERATOR, body, answer=Outcome)


def limits_in(change: Struct) -> dict[str, int]:
    """The limits that a LimitsChange sets, by name. Raises ApiError."""
    new = {}
    for limit in _LIMITS_OF_FORM:
        sent = getattr(change, limit.json_name)
        value = _limit(limit.json_name, sent) if limit.unit is Unit.MONEY else sent
        if value is not None:
            new[limit.name] = value
    return new


def _limit(name: str, text: str) -> int | None:
    """A limit in 1/10,000; None for one that stays. Raises ApiError."""
    amount = 0 if text == "0" else parse_amount(text)
    if amount is None and text:
        detail = f"{name} {text} must have at most two decimals, such as 5000000.00; 0 removes it"
        raise ApiError(Code.INVALID_FIELD, detail)
    return amount


def _units(text: str) -> int:
    """An amount in 1/10,000. Raises ApiError."""
    amount = parse_amount(text.removeprefix("-"), PAYMENT_DECIMALS)
    if amount is None:
        detail = f"amount {text} must have two or four decimals and not be 0, such as 250000.00"
        raise ApiError(Code.INVALID_FIELD, detail)
    return -amount if text.startswith("-") else amount
