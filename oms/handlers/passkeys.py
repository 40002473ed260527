"""The passkeys of users.

A gateway checks signatures. The rules only make sure that each is used once in all gateways.
"""

from __future__ import annotations

from typing import Final

from replicated_exchange.oms.commands import (
    AddPasskey,
    RemovePasskey,
    RenamePasskey,
    UsePasskey,
)
from replicated_exchange.oms.events import Event
from replicated_exchange.oms.handlers.logins import are_recovery_codes
from replicated_exchange.oms.handlers.users import logged_in_user, put_user, with_logins_ended
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.users import PASSKEYS_PER_USER_MAX, Passkey

_NS_PER_S: Final = 1_000_000_000


def add_passkey(state: ExchangeState, command: AddPasskey) -> list[Event]:
    user = logged_in_user(state, command.session, command.name, command.generation)
    if (
        user is None
        or user.passkey(command.passkey_id)
        or len(user.passkeys) >= PASSKEYS_PER_USER_MAX
    ):
        return []
    if not are_recovery_codes(command.digests):
        return []
    added_s = state.last_time_ns // _NS_PER_S
    added = tuple(
        Passkey(
            command.passkey_id,
            command.credential,
            command.label,
            command.is_synced,
            added_s,
            command.counter,
        )
    )
    user = user._replace(
        passkeys=(*user.passkeys, added), recovery=tuple(command.digests) or user.recovery
    )
    return put_user(state, with_logins_ended(state, user), command.attempt_id)


def use_passkey(state: ExchangeState, command: UsePasskey) -> list[Event]:
    user = logged_in_user(state, command.session, command.name, command.generation)
    if user is None or (passkey := user.passkey(command.passkey_id)) is None:
        return []
    if command.challenge_ns <= passkey.challenge_ns or (
        command.is_alone and not user.logs_in_alone(passkey)
    ):
        return []
    used = passkey._replace(
        counter=max(passkey.counter, command.counter),
        used_s=state.last_time_ns // _NS_PER_S,
        challenge_ns=command.challenge_ns,
        needs_password=False,
    )
    return put_user(state, user.with_passkey(used), command.attempt_id)


def rename_passkey(state: ExchangeState, command: RenamePasskey) -> list[Event]:
    user = logged_in_user(state, command.session, command.name, command.generation)
    if user is None or (passkey := user.passkey(command.passkey_id)) is None:
        return []
    return put_user(
        state, user.with_passkey(passkey._replace(label=command.label)), command.attempt_id
    )


def remove_passkey(state: ExchangeState, command: RemovePasskey) -> list[Event]:
    user = logged_in_user(state, command.session, command.name, command.generation)
    if user is None or (passkey := user.passkey(command.passkey_id)) is None:
        return []
    user = user._replace(passkeys=tuple(each for each in user.passkeys if each != passkey))
    if not user.has_factor:
        user = user._replace(recovery=())
    return put_user(state, with_logins_ended(state, user), command.attempt_id)
