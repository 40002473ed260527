"""Commands for fee schedules (docs/rules/fees.md)."""

from __future__ import annotations

from typing import (
    NamedTuple,
)


class SetFees(NamedTuple):
    """Operator command: change the fee schedule from the next trading day on, or `at_once`. The
    `cleared` tiers lose their rates first. `rates` are rows of (tier, Liquidity, whether it is for
    prices below 1.00, millionths a share, millionths of the value), and `tiers` rows of (account,
    tier). Answered by FeeRatesSet and FeeTiersSet for what changes, or by CommandRefused."""

    kind: int
    cleared: tuple[str, ...]
    rates: tuple[tuple[str, int, bool, int, int], ...]
    tiers: tuple[tuple[str, str], ...]
    at_once: bool


class QueryFees(NamedTuple):
    """Ask for the rates and the fees of the session's account. Answered by FeesReported."""

    kind: int
    session: str
    msg_seq_num: int
    request_id: str
