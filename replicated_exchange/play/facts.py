"""The results of a play, and of a backtest on recorded flow, with the keys of --json."""

from __future__ import annotations

from typing import TypedDict


class ExecutionFacts(TypedDict):
    """How many of the recorded executions have happened again."""

    executions: int
    executions_reproduced: int
    reproduced_share: float | None
    trades_between_recorded: int
    trades_with_others: int
    repairs: int


class FileFacts(TypedDict):
    """What the file lacks, and how it was read."""

    orderbook: str | None
    time_zone: str | None
    warnings: list[str]


class RowCounts(ExecutionFacts):
    """What has become of the file's rows. `skipped` counts them by reason."""

    rows: int
    skipped: dict[str, int]
    rejected: int


class FlowFacts(RowCounts, FileFacts):
    """The part of a result that a play and a backtest share."""


class RejectionFacts(TypedDict):
    """The recorded requests that the exchange has rejected for one reason."""

    reason: str
    count: int
    first_row: int


class PlayerFacts(RowCounts):
    """The counts of the sessions that have played the file."""

    played: int
    requests: int
    rejections: list[RejectionFacts]
    out_of_order: int
    open_orders: int
    orders_left: int
    seconds: float
    behind_s_max: float | None
    python_share: float | None


class PlayFacts(PlayerFacts, FileFacts):
    """The whole result of a play."""

    file: str
    format: str
    symbols: list[str]
    entry: str
    maker: str
    taker: str
    added: list[str]
    repriced: list[str]
    is_complete: bool
