"""How users log in, apart from passwords: second factors, a provider's subjects, rate classes.

A gateway checks a code. The rules only make sure that each code is used once in all gateways.
"""

from __future__ import annotations

from collections.abc import Sequence

from replicated_exchange.oms.commands import (
    LinkUser,
    ResetFactor,
    SetFactor,
    SetRateClass,
    UseCode,
)
from replicated_exchange.oms.events import Event
from replicated_exchange.oms.handlers.accounts import RefusedError
from replicated_exchange.oms.handlers.users import (
    active_user,
    logged_in_user,
    put_user,
    with_logins_ended,
)
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.users import (
    DIGEST_BYTES,
    LONGEST_SUBJECT,
    RATE_CLASS,
    RECOVERY_CODES,
    User,
)


def are_recovery_codes(digests: Sequence[bytes]) -> bool:
    """Whether a user may have these digests."""
    return len(digests) <= RECOVERY_CODES and all(len(each) == DIGEST_BYTES for each in digests)


def set_factor(state: ExchangeState, command: SetFactor) -> list[Event]:
    user = logged_in_user(state, command.session, command.name, command.generation)
    if user is None or not are_recovery_codes(command.digests):
        return []
    recovery = tuple(command.digests) if command.secret else ()
    if user.passkeys:  # they keep the recovery codes in use
        recovery = tuple(command.digests) or user.recovery
    last_step = max(command.step, user.last_step)
    user = user._replace(secret=command.secret, last_step=last_step, recovery=recovery)
    return put_user(state, with_logins_ended(state, user), command.attempt_id)


def use_code(state: ExchangeState, command: UseCode) -> list[Event]:
    user = logged_in_user(state, command.session, command.name, command.generation)
    if user is None or not user.has_factor:
        return []
    if command.key in user.recovery:
        user = user._replace(recovery=tuple(each for each in user.recovery if each != command.key))
    elif user.secret and not command.key and command.step > user.last_step:
        user = user._replace(last_step=command.step)
    else:
        return []
    return put_user(state, user, command.attempt_id)


def check_reset(state: ExchangeState, command: ResetFactor) -> User:
    """The user of a ResetFactor, or RefusedError."""
    user = active_user(state, command.name)
    if not user.has_factor:
        raise RefusedError(f"{user.name} has no second factor: `exchange users list` shows who has")
    return user


def reset_factor(state: ExchangeState, command: ResetFactor) -> list[Event]:
    user = check_reset(state, command)._replace(secret="", last_step=0, recovery=(), passkeys=())
    return put_user(state, with_logins_ended(state, user))


def check_link(state: ExchangeState, command: LinkUser) -> User:
    """The user of a LinkUser, or RefusedError."""
    user = active_user(state, command.name)
    for text in (command.issuer, command.subject):
        if not (0 < len(text) <= LONGEST_SUBJECT and text.isascii() and text.isprintable()):
            raise RefusedError(
                f"an issuer and a subject have 1 to {LONGEST_SUBJECT} printable ASCII characters"
            )
    other = state.users.with_subject(user.owner, command.issuer, command.subject)
    if other is not None and other.name != command.name:
        raise RefusedError(
            f"subject {command.subject} logs in as {other.name} already: `exchange users password "
            f"{other.name}` ends that"
        )
    return user


def link_user(state: ExchangeState, command: LinkUser) -> list[Event]:
    subject = command.issuer, command.subject
    user = check_link(state, command)._replace(password="", subject=subject)
    return put_user(state, with_logins_ended(state, user))


def check_rate_class(state: ExchangeState, command: SetRateClass) -> User:
    """The user of a SetRateClass, or RefusedError."""
    name = command.name
    user = active_user(state, name)
    if command.rate_class and not RATE_CLASS.fullmatch(command.rate_class):
        raise RefusedError("a class has up to 16 small letters, digits, '-' and '_'")
    if not (user.account or user.firm):
        raise RefusedError(f"{name} uses the operations page, which has one limit for all users")
    return user


def set_rate_class(state: ExchangeState, command: SetRateClass) -> list[Event]:
    return put_user(state, check_rate_class(state, command)._replace(rate_class=command.rate_class))
