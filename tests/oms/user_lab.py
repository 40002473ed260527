"""A state machine to which tests add users."""

from __future__ import annotations

from typing import Any

from replicated_exchange.oms.commands import (
    AddUser,
    CommandKind,
)
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.state_machine import ExchangeStateMachine

LOAD = (
    CommandKind.LOAD_REFERENCE_DATA,
    (("AAPL", 1, 100, 1, 1_000_000, 1_000, 1_000),),
    (("ACC1", "FIRM1", 1_000, 10**12), ("ACC2", "FIRM1", 1_000, 10**12)),
    (("S1", "ACC1"),),
)
DIGEST = bytes(32)


def machine() -> ExchangeStateMachine:
    made = ExchangeStateMachine()
    made.apply(LOAD, 1)
    made.apply((CommandKind.SET_TRADING_STATE, "", 2, ""), 2)
    return made


def add(
    exchange: ExchangeStateMachine,
    name: str,
    account: str = "ACC1",
    key_id: str = "",
    role: int = 2,
) -> tuple[Any, ...]:
    command = AddUser(CommandKind.ADD_USER, name, account, role, ("hash", key_id, DIGEST))
    event, *others = exchange.apply(command, 3)
    if others:  # the first user of an account
        defined, *described = others
        assert defined == (EventKind.SESSIONS_DEFINED, "", ((f"web-{account}", account),))
        sessions = tuple(exchange.state.sessions_of[account])
        head = EventKind.ACCOUNT_DESCRIBED, f"web-{account}", "", sessions
        assert [each[:4] for each in described] == [head] * (len(sessions) > 1)
    return event


def refusal(event: tuple[Any, ...]) -> str:
    assert event[0] == EventKind.COMMAND_REFUSED
    return event[2]
