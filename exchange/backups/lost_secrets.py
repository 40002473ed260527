"""The credentials that a recovery cannot bring back, because they were set after its backup.

The state keeps their stand-ins, which match no password, key or code.
"""

from __future__ import annotations

import shlex
from collections import Counter
from typing import NamedTuple

from replicated_exchange.exchange.config.settings import OPERATIONS_FACTORS_KEY, WEB_FACTORS_KEY
from replicated_exchange.oms.commands import Command
from replicated_exchange.oms.credentials import command_without_secrets, is_stand_in
from replicated_exchange.oms.events.users import TO_WEB_GATEWAYS
from replicated_exchange.oms.state.exchange_state import ExchangeState


class LostSecret(NamedTuple):
    """`commands` replace it. `user` is "" for a command that has not been carried out yet."""

    user: str
    what: str
    commands: tuple[str, ...]


def lost_secrets(state: ExchangeState, time_ns: int) -> list[LostSecret]:
    """Those of the users, and of the commands that wait at this time."""
    lost = []
    for user in state.users:
        name = shlex.quote(user.name)
        if is_stand_in(user.password):
            lost.append(LostSecret(user.name, "password", (f"exchange users password {name}",)))
        for key_id in (key_id for key_id, digest in user.keys if is_stand_in(digest)):
            revoke = f"exchange users revoke --key {shlex.quote(key_id)}"
            lost.append(LostSecret(user.name, "API key", (revoke, f"exchange users key {name}")))
        reset = f"exchange users reset-factor {name}"
        if is_stand_in(user.secret):
            lost.append(LostSecret(user.name, "second factor", (reset,)))
        if any(is_stand_in(each.credential) for each in user.all_passkeys()):
            lost.append(LostSecret(user.name, "passkey", (reset,)))
    for number, proposal in state.proposals.pending(time_ns):
        if _has_stand_in(proposal.command):
            withdraw = f"exchange compliance approvals withdraw {number}"
            lost.append(LostSecret("", f"credentials in proposal {number}", (withdraw,)))
    for number, task in state.tasks.open.items():
        if _has_stand_in(task.command):
            what = f"credentials in command {number}, which waits for its turn"
            lost.append(LostSecret("", what, ("exchange users list",)))
    return lost


def users_by_key(state: ExchangeState) -> Counter[str]:
    """The number of users whose authenticator app needs each key file, which no backup has."""
    return Counter(
        WEB_FACTORS_KEY if user.owner == TO_WEB_GATEWAYS else OPERATIONS_FACTORS_KEY
        for user in state.users
        if user.secret
    )


def _has_stand_in(command: Command) -> bool:
    secrets: list[str | bytes] = []
    command_without_secrets(command, secrets.append)
    return any(map(is_stand_in, secrets))
