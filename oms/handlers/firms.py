"""Commands of a firm's risk users: the firm's own limits and its kill switch.

Such a user changes only what the firm has set. The lowest limit and the strictest status hold, so
nothing here can overrule the exchange or the clearing firm, and nothing waits for an operator.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from replicated_exchange.oms import wire
from replicated_exchange.oms.accounts.limits import (
    NO_LIMITS,
    Limits,
    Scope,
    Setter,
    Status,
    limit_problems,
    limit_text,
    loosened,
    with_breach_action,
)
from replicated_exchange.oms.accounts.statuses import Party
from replicated_exchange.oms.commands import (
    ChangeFirmLimits,
    Command,
    CommandKind,
    SetLimits,
    SetStatusAsFirm,
    UseKillSwitch,
)
from replicated_exchange.oms.events import (
    Event,
    EventKind,
    FirmRequestAnswered,
    OperatorActed,
    StatusSet,
)
from replicated_exchange.oms.events.firms import FirmRefusal
from replicated_exchange.oms.events.users import TO_WEB_GATEWAYS
from replicated_exchange.oms.handlers.accounts import (
    RefusedError,
    checked_party,
    refusal_of_limits,
    set_limits,
)
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.fair_access import LOCK_S
from replicated_exchange.oms.state.firm_actions import REASON_LENGTH_MAX, FirmAction
from replicated_exchange.oms.trading.fair_access_commitments import lock_halt
from replicated_exchange.oms.trading.kill_switch import (
    put_ordered_status,
    sessions_of,
    status_for_members,
    watch_limits,
)
from replicated_exchange.oms.trading.limit_change_effects import breach_in

_FIRM: Final = int(Setter.FIRM)
_NOT_COUNTED: Final = "this exchange does not count cash and positions"


class _DeniedError(Exception):
    """A request of a risk user has no effect."""

    def __init__(self, refusal: FirmRefusal, text: str) -> None:
        super().__init__(text)
        self.refusal = refusal


def _check_own(state: ExchangeState, firm: str, scope: int, name: str) -> None:
    """Raise _DeniedError unless the party belongs to the firm. The text is the same for a name
    of another firm and for an unknown one."""
    if scope not in (Scope.FIRM, Scope.ACCOUNT, Scope.SESSION):
        text = "a risk user acts on the firm, on one of its accounts or on one of its sessions"
        raise _DeniedError(FirmRefusal.NOT_PERMITTED, text)
    account = state.accounts.get(name)
    if scope == Scope.SESSION:
        account = state.sessions[name].account if name in state.sessions else None
    if scope == Scope.FIRM and name != firm:
        raise _DeniedError(FirmRefusal.UNKNOWN_NAME, f"your firm is {firm}, not {name}")
    if scope != Scope.FIRM and (account is None or account.firm != firm):
        text = f"firm {firm} has no {Scope(scope).name.lower()} {name}"
        raise _DeniedError(FirmRefusal.UNKNOWN_NAME, text)


def change_firm_limits(state: ExchangeState, command: ChangeFirmLimits) -> list[Event]:
    scope, name = command.scope, command.name

    def change(firm: str) -> tuple[Command, list[Event], str]:
        _check_own(state, firm, scope, name)
        limits = _wanted_limits(state, scope, name, command.limits)
        asked = SetLimits(CommandKind.SET_LIMITS, _FIRM, int(scope), name, tuple(command.limits))
        events = set_limits(state, asked._replace(limits=tuple(limits)))
        events += watch_limits(state)  # before the answer, which reports a breach action
        done = f"the limits of {Party(scope, name, '').describe()} are set"
        if breach := breach_in(events):
            done += f"; {breach.describe()}"
        elif _loss_waits(state, scope, name):
            done += "; the day's loss is compared with its limit when the current revaluation ends"
        return wire.whole(asked), events, done

    return _carry_out(state, command, change)


def _loss_waits(state: ExchangeState, scope: int, name: str) -> bool:
    """Whether a firm's limit on the loss cannot be judged yet (see `watch_limits`)."""
    ledger = state.ledger
    if ledger is None or scope != Scope.FIRM:
        return False
    firm = ledger.firms[name]
    return firm.limits.max_day_loss > 0 and not ledger.knows_loss_of(firm)


def _wanted_limits(
    state: ExchangeState, scope: int, name: str, values: tuple[int | None, ...]
) -> Limits:
    """The firm's own limits after a change. Raises _DeniedError."""
    if state.ledger is None:
        raise _DeniedError(FirmRefusal.INVALID_VALUE, f"{_NOT_COUNTED}, so it has no limits")
    if name not in state.ledger.sums_of(scope) or scope == Scope.SESSION:
        text = "limits are for a firm that has accounts, or for an account"
        raise _DeniedError(FirmRefusal.INVALID_VALUE, text)
    pairs = zip(Limits._fields, values, strict=False)
    named = {limit: value for limit, value in pairs if value is not None}
    if not named or len(values) > len(Limits._fields):
        raise _DeniedError(FirmRefusal.INVALID_VALUE, "the request names no known limit")
    if state.rules.firm_limits_block:
        named = with_breach_action(named, state.ledger.sums_of(scope)[name].limits._asdict())
    by_setter = state.ledger.limits.get((scope, name), {})
    limits = by_setter.get(_FIRM, NO_LIMITS)._replace(**named)
    if problems := limit_problems(scope, limits):
        raise _DeniedError(FirmRefusal.INVALID_VALUE, "; ".join(problems))
    if problem := refusal_of_limits(state, state.ledger.sums_of(scope)[name], limits):
        raise _DeniedError(FirmRefusal.NOT_PERMITTED, problem)
    for setter in (Setter.EXCHANGE, Setter.CLEARING_FIRM):
        ceiling = by_setter.get(setter, NO_LIMITS)
        for limit in filter(named.get, loosened(ceiling, limits)):  # 0 leaves it to the ceiling
            wanted, most = (limit_text(limit, getattr(each, limit)) for each in (limits, ceiling))
            who = setter.name.lower().replace("_", " ")
            text = f"{limit} {wanted} allows more than {most}, which the {who} has set for {name}"
            raise _DeniedError(FirmRefusal.NOT_PERMITTED, text)
    return limits


def use_kill_switch(state: ExchangeState, command: UseKillSwitch) -> list[Event]:
    party = Party(int(command.scope), command.name, command.symbol)
    status = command.status

    def change(firm: str) -> tuple[Command, list[Event], str]:
        _check_own(state, firm, party.scope, party.name)
        _check_status(state, party, status)
        halts = status == Status.HALTED
        locks = lock_halt(state, firm, party, sessions_of(state, party)) if halts else []
        events = put_ordered_status(state, party, int(status), by_firm=True) + locks
        done = f"{party.describe()} is {Status(status).name.lower()}"
        if locks:
            done += f" for at least {LOCK_S} s, because orders of the firm wait under fair access"
        if (other := status_for_members(state, party)) > status:
            done = (
                f"the firm has set {party.describe()} to {Status(status).name.lower()}, but the "
                f"exchange keeps it {Status(other).name.lower()}"
            )
        same = SetStatusAsFirm(CommandKind.SET_STATUS_AS_FIRM, *party, int(status))
        return wire.whole(same), events, done

    return _carry_out(state, command, change)


def _check_status(state: ExchangeState, party: Party, status: int) -> None:
    if status not in tuple(Status):
        raise _DeniedError(FirmRefusal.INVALID_VALUE, f"there is no status {status}")
    if party.symbol and party.symbol not in state.listings:
        raise _DeniedError(FirmRefusal.UNKNOWN_NAME, f"there is no instrument {party.symbol}")
    if status == Status.REDUCING and state.ledger is None:
        text = f"{_NOT_COUNTED}, so it does not know which orders reduce one: use suspended"
        raise _DeniedError(FirmRefusal.INVALID_VALUE, text)
    if not (state.partitions.is_home or party.symbol) and status < max(
        state.statuses.of(party, by_firm=True), Status.REDUCING
    ):
        text = "only partition 0 lifts or lowers a status in all instruments: wait until it is back"
        raise _DeniedError(FirmRefusal.NOT_PERMITTED, text)
    left_ns = state.locked_halts.until_ns.get(party, 0) - state.last_time_ns
    if left_ns > 0 and status < Status.HALTED == state.statuses.of(party, by_firm=True):
        text = (
            f"{party.describe()} was halted while orders of the firm waited under fair access: "
            f"lift the halt in {-(-left_ns // 10**9)} s, or ask an operator"
        )
        raise _DeniedError(FirmRefusal.NOT_PERMITTED, text)
    of_exchange = status_for_members(state, party)
    if status == Status.ACTIVE < of_exchange and not state.statuses.of(party, by_firm=True):
        text = (
            f"the exchange has set {party.describe()} to {Status(of_exchange).name.lower()}, "
            "and only an operator can lift that"
        )
        raise _DeniedError(FirmRefusal.NOT_PERMITTED, text)


def _carry_out(
    state: ExchangeState,
    request: ChangeFirmLimits | UseKillSwitch,
    change: Callable[[str], tuple[Command, list[Event], str]],
) -> list[Event]:
    """Make a change for the user's firm, record it, and answer. `change` returns the operator
    command that has the same effect, its events and a sentence."""
    if request.session != TO_WEB_GATEWAYS:
        return []  # no other process has checked the user's credentials
    firm = state.users.firm_of(request.user, request.generation)
    if not firm:
        text = f"{request.user} is not a risk user, or the login has ended"
        return [wire.trimmed(_answer(request, int(FirmRefusal.NO_RISK_USER), text))]
    try:
        command, events, done = change(firm)
    except _DeniedError as error:
        return [wire.trimmed(_answer(request, int(error.refusal), str(error)))]
    reason = request.reason[:REASON_LENGTH_MAX]
    action = FirmAction(state.last_time_ns, request.user, reason, command, firm)
    state.firm_actions.add(action)
    kind = EventKind.OPERATOR_ACTED
    acted = wire.whole(OperatorActed(kind, "", request.user, reason, command, action.authority))
    answer = _answer(request, refusal=0, text=done)
    if breach := breach_in(events):
        answer = answer._replace(orders=breach.orders, breach_status=int(breach.status))
        return [acted, *events, wire.whole(answer)]
    if events[0][0] == EventKind.STATUS_SET:
        answer = answer._replace(orders=wire.read(StatusSet, events[0]).orders)
    return [acted, *events, wire.trimmed(answer)]


def _answer(
    request: ChangeFirmLimits | UseKillSwitch, refusal: int, text: str
) -> FirmRequestAnswered:
    kind = EventKind.FIRM_REQUEST_ANSWERED
    return FirmRequestAnswered(kind, TO_WEB_GATEWAYS, request.change_id, refusal, text, orders=0)


def set_status_as_firm(state: ExchangeState, command: SetStatusAsFirm) -> list[Event]:
    if command.scope == Scope.EVERYBODY:
        raise RefusedError("a firm sets the status of itself, of an account or of a session")
    party = checked_party(state, command.scope, command.name, command.symbol, command.status)
    return put_ordered_status(state, party, int(command.status), by_firm=True)
