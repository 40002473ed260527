"""The JSON of /v1/overview. Times are RFC 3339, and amounts are decimal text.

overview.py makes it for one partition, partitions/overview.py joins several, and health.py judges
the result.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, NotRequired, TypedDict

from replicated_exchange.gateway.web.page.status import Failover, FeedState, Placed, StageLatency

if TYPE_CHECKING:
    from replicated_exchange.gateway.relay.problems import RelayStatus
    from replicated_exchange.oms import answers


class NodeState(Placed):
    """A node that does not answer has no `role`, and lacks the optional keys."""

    node: int
    role: str | None
    isReady: bool
    isShortOfDisk: bool
    term: NotRequired[int]
    logIndex: NotRequired[int]
    lagEntries: NotRequired[int]
    diskFreeBytes: NotRequired[int]
    clockOffsetMs: NotRequired[float | None]
    uptimeS: NotRequired[int]
    lostHistory: NotRequired[str]
    warnings: list[str]


class NodeRow(NodeState):
    isVoter: bool
    site: str | None


class ObserverRow(TypedDict):
    node: int
    source: int | None
    connected: bool | None
    lagEntries: int | None
    lagS: float | None


class SiteRow(TypedDict):
    name: str
    nodes: list[int]
    isActive: bool
    connected: int | None
    lagEntries: int | None
    lagS: float | None
    onlyReads: NotRequired[bool]


class WitnessState(TypedDict):
    answers: bool
    site: str | None


class TopologyProblem(TypedDict):
    title: str
    text: str


class TopologyPart(TypedDict):
    epoch: int | None
    activeRules: int | None
    newestRules: int | None
    observers: list[ObserverRow]
    sites: list[SiteRow]
    witness: WitnessState | None
    lagSMax: float
    problems: list[TopologyProblem]


class GatewayRow(Placed):
    """The numbers are None for a gateway that does not answer."""

    name: str
    sessions: int | None
    connected: int | None


class ProcessRow(Placed):
    """`waits` is True for a spare that is ready to replace its `partner`."""

    name: str
    title: str
    task: str
    takesOrders: bool
    answers: bool
    problem: str | None
    canHaveSpare: bool
    partner: str | None
    waits: bool


class PostTradeRow(Placed):
    """One part of the post-trade process. `behind` counts events."""

    name: str
    eventSeq: int | None
    behind: int | None
    problem: str | None
    hasBug: bool


class Counts(TypedDict):
    """The number of all rows, and of those that the search selects."""

    total: int
    found: int


class SessionRow(Placed):
    gateway: str
    session: str
    account: str
    state: str
    peer: str | None
    unanswered: int


class SessionsPart(Counts):
    rows: list[SessionRow]


class InstrumentRow(Placed):
    symbol: str
    name: str
    state: str
    reason: str
    isHeld: bool
    last: str | None
    volume: int


class InstrumentCounts(TypedDict):
    """`halted` includes the instruments that are restricted for everybody."""

    tradable: int
    halted: int
    ended: int


class NextPhase(TypedDict):
    time: str
    phase: str


class MarketPart(Counts, InstrumentCounts):
    states: dict[str, int]
    phase: str | None
    nextPhase: NextPhase | None
    rows: list[InstrumentRow]


class ChangeRow(Placed):
    """A change that waits for a second operator."""

    number: int
    operator: str
    time: str
    change: str
    details: Sequence[str] | None
    reason: str


class ChangesPart(TypedDict):
    approvals: int
    waiting: list[ChangeRow]


class NearLimitRow(Placed):
    scope: str
    name: str
    limit: str
    used: str
    most: str
    usedPercent: float


class LimitsPart(TypedDict):
    isCounted: bool
    near: list[NearLimitRow]
    hasMore: NotRequired[bool]


class AuditRow(Placed):
    time: str
    operator: str
    certificate: str
    action: str
    details: list[str]
    reason: str
    summary: str
    addedBy: str | None
    outcome: str | None
    outcomeText: str


class CallRow(Placed):
    account: str
    firm: str
    reason: str
    equity: str
    maintenance: str
    amount: str
    since: str
    deadline: str | None


class CallsPart(TypedDict):
    total: int
    rows: list[CallRow]


class StateReason(TypedDict):
    """A health.Reason."""

    level: str
    title: str
    text: str
    view: str
    isUrgent: bool


class OverallState(TypedDict):
    level: str
    reasons: list[StateReason]


class PartitionSummary(TypedDict):
    """`answers` is False if the lists and sums lack something of this partition."""

    partition: int
    answers: bool
    instruments: int | None
    tradable: int | None
    topology: TopologyPart
    relays: dict[str, RelayStatus | None]
    comparing: Sequence[int]
    unread: Sequence[int]


class OverviewAnswer(TypedDict):
    """A part is None if no node, or no market-data process, has answered."""

    timestamp: str
    timeZone: str
    nodes: list[NodeRow]
    topology: TopologyPart
    failovers: list[Failover]
    latency: list[StageLatency]
    feed: FeedState | None
    gateways: list[GatewayRow]
    processes: list[ProcessRow]
    postTrade: list[PostTradeRow]
    sessions: SessionsPart
    market: MarketPart | None
    stopped: Sequence[answers.Status] | None
    changes: ChangesPart | None
    limits: LimitsPart | None
    audit: list[AuditRow] | None
    auditCount: Counts
    calls: CallsPart | None
    # The overview of one of several partitions has these three.
    relays: NotRequired[dict[str, RelayStatus | None]]
    comparing: NotRequired[Sequence[int]]
    unread: NotRequired[Sequence[int]]
    # The joint overview has these two.
    partitions: NotRequired[list[PartitionSummary]]
    missing_partitions: NotRequired[list[int]]
    # These are added last, because they depend on all other parts or on the request.
    state: NotRequired[OverallState]
    user: NotRequired[str]
