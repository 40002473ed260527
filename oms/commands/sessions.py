"""Commands that open and close trading sessions."""

from __future__ import annotations

from typing import (
    NamedTuple,
)

from replicated_exchange.oms.named_tuples import Fields, named_tuple


@named_tuple
class OpenSession(Fields):
    """A client has logged on. `reset` restarts message numbers at 1 (FIX 141=Y)."""

    kind: int
    session: str
    gateway_id: str
    cancel_on_disconnect: bool
    reset: bool


@named_tuple
class FullOpenSession(OpenSession):
    """`address` is the client's address, which SessionOpened repeats."""

    address: str = ""


class CloseSession(NamedTuple):
    """A client's connection ended. Ignored unless `gateway_id` is the one that opened it last.
    Cancels the session's open orders when it was opened with cancel_on_disconnect."""

    kind: int
    session: str
    gateway_id: str


class GatewayLost(NamedTuple):
    """A gateway has been disconnected for longer than the grace time. Closes all its sessions."""

    kind: int
    gateway_id: str


class SessionRecord(NamedTuple):
    """A part of a record that a FIX gateway leaves for its spare. It changes no state, and becomes
    a SessionRecorded. `session` is the result of oms.events.sessions.records_of."""

    kind: int
    session: str
    is_first: bool
    is_last: bool
    data: bytes
