"""The questions between the sites, the witness and `exchange site promote`, and their one answer.
Pure.

They travel as queries of the client protocol, to the sink "site".
"""

from __future__ import annotations

from typing import Annotated, Any, Final, TypeAlias

import msgspec
from msgspec import Meta, Struct

from replicated_exchange.cluster.members.membership import Promotion, Safety

SINK: Final = "site"
ONLY_NODES: Final = "automatic promotions and leases are for nodes"

_Name: TypeAlias = Annotated[str, Meta(max_length=64)]
_Text: TypeAlias = Annotated[str, Meta(max_length=1_024)]
_Number: TypeAlias = Annotated[int, Meta(ge=0, le=2**62)]
_Seconds: TypeAlias = Annotated[float, Meta(ge=0, le=86_400)]


class Question(Struct, array_like=True, frozen=True):
    """`cluster_id` is the sender's exchange; "" if it does not know it."""

    cluster_id: _Name


class Look(Question, tag="look", frozen=True):
    """Changes nothing."""


class Pledge(Struct, frozen=True, omit_defaults=True):
    """What a leader tells the witness about promotions (pledges.py)."""

    epoch: _Number = 0
    """That of the latest promotion in its log."""
    term: _Number = 0
    number: _Number = 0
    """Rises with each change within a term."""
    serial: _Number = 0
    """That of its membership."""
    site: _Name = ""
    """The site without which nothing is committed, and which may promote itself; or ""."""
    reading_site: _Name | None = None
    """The site that must not be promoted. None leaves it as it is."""
    log_index: _Number = 0
    """A committed entry of `term`."""

    @property
    def order(self) -> tuple[int, int, int]:
        """It is greater in each later pledge."""
        return self.epoch, self.term, self.number


class Renew(Question, tag="renew", frozen=True):
    """A voter asks for a lease; an observer asks the witness for one of 0 s, to report its log.
    `epoch` and `site` are those of its latest promotion. An earlier release sends and reads only
    the first three fields."""

    epoch: _Number
    site: _Name
    lease_s: _Seconds
    logged_lease_s: _Seconds = 0.0
    """The length of a lease in the log, which overrides the grantor's file; 0 if there is none."""
    holder: _Name = ""
    """Names the process that asks: the id of its node, a blank, and the time of its start."""
    site_epoch: _Number = 0
    active_site: _Name = ""
    event_seq: _Number = 0
    event_ns: _Number = 0
    """Its last event, and the time of its last entry."""
    pledge: Pledge | None = None
    waiting_nodes: Annotated[tuple[_Number, ...], Meta(max_length=64)] = ()
    """Those that would know if its site had been replaced (doubt.py). It names none if an operator
    vouches for the site, or if it runs an earlier release."""
    witness_ns: _Number = 0
    """The last `current_ns` that this process has heard from a witness without doubt."""


class Seal(Question, tag="seal", frozen=True):
    """Raise the fence for the promotion of `site`."""

    epoch: _Number
    site: _Name
    logged_lease_s: _Seconds = 0.0
    is_automatic: bool = False
    """Whether a node asks. The witness then agrees only on the leader's pledge."""
    may_be_reading: bool = False
    """Whether an operator has stated that the active and the waiting site are switched off."""


class Promote(Question, tag="promote", frozen=True):
    """The node that was sealed for `epoch` and has the longest log starts the new history."""

    epoch: _Number
    term: _Number = 0
    last_index: _Number = 0
    tokens: Annotated[tuple[_Number, ...], Meta(max_length=64)] = ()
    """Those of the sealed nodes, which may then vote at once (cluster/consensus/epochs.py)."""
    call_s: Annotated[int, Meta(ge=0, le=86_400)] = 0
    operator: _Name = ""
    reason: _Text = ""
    safety: Safety | None = None
    """The settings that the promotion has obeyed."""
    may_be_reading: bool = False
    """As in Seal."""
    pledged_serial: _Number = 0
    """In an automatic promotion, the serial of the pledge on which the witness has agreed."""
    continues_numbers: bool = False
    """Whether it is proven that no event is lost, so that no number jumps."""

    @property
    def is_automatic(self) -> bool:
        return bool(self.pledged_serial)


class HandOver(Question, tag="hand over", frozen=True):
    """The leader makes the nodes of `site` the voters."""

    site: _Name
    operator: _Name
    reason: _Text


class SetSafety(Question, tag="set", frozen=True):
    """The leader changes the safety settings, even if it takes no orders. With `is_for_promotion`,
    a node of the waiting site keeps the new ones for its promotion."""

    before: Safety
    after: Safety
    forces: bool
    is_for_promotion: bool
    operator: _Name
    reason: _Text
    waiting_site: _Name = ""
    """The reading site, if it is to change places with the waiting one."""
    is_other_site_off: bool = False

    def __post_init__(self) -> None:
        witness = self.after.witness
        if self.after.lacks:
            raise ValueError(f"automatic promotion needs {self.after.lacks}")
        if not 1 <= self.after.lease_s <= 3_600:
            raise ValueError("a lease lasts 1 to 3,600 s")
        if witness and not (0 < len(witness.host) <= 255 and 0 < witness.port <= 65_535):
            raise ValueError("the witness needs a host and a port")


AnyQuestion: TypeAlias = Look | Renew | Seal | Promote | HandOver | SetSafety


class Activity(Struct, frozen=True):
    """The latest change of the active site that the witness has heard of, and what has followed."""

    promotion_epoch: _Number = 0
    site_epoch: _Number = 0
    site: _Name = ""
    is_settled: bool = False
    """Whether the leases of the site before are known to have ended."""
    since_ns: _Number = 0
    renewed_ns: _Number = 0
    """The site's first and last lease, by the witness's clock; 0 if it has had none."""
    first_event_seq: _Number = 0
    """The last event at the first lease."""
    event_seq: _Number = 0
    event_ns: _Number = 0
    """The last event that any node has reported."""
    pledge: Pledge = Pledge()
    current_ns: _Number = 0
    """When the witness has last stored this record without doubt; 0 if it is a copy."""
    birthmark: bytes = b""
    """That of the file into which the witness has written it; empty from an earlier release."""


class Facts(Struct, frozen=True, omit_defaults=True):
    """The answer to every question. The witness has only the first eight fields."""

    cluster_id: _Name = ""
    fence_epoch: _Number = 0
    fence_site: _Name = ""
    wait_s: _Seconds = 0.0
    """The time until its leases of lower epochs have expired."""
    granted_s: _Seconds = 0.0
    """The lease that answers a Renew."""
    activity: Activity | None = None
    """None from a node, and from the witness of an earlier release."""
    lease_left_s: _Seconds = 0.0
    """The time until all leases that it has granted have expired."""
    has_doubt: bool = False
    """Whether the witness may have missed a change of the active site (doubt.py)."""
    site: _Name = ""
    site_nodes: tuple[int, ...] = ()
    """The nodes of its site, as far as its log knows them."""
    active_site: _Name = ""
    epoch: _Number = 0
    site_epoch: _Number = 0
    promotions: tuple[Promotion, ...] = ()
    is_voter: bool = False
    may_lead: bool = False
    is_ready: bool = False
    token: _Number = 0
    term: _Number = 0
    last_term: _Number = 0
    last_index: _Number = 0
    event_seq: _Number = 0
    time_ns: int = 0
    """The time of its last entry."""
    is_leader: bool = False
    serial: _Number = 0
    safety: tuple[Safety, ...] = ()
    """As in its membership."""
    configured: Safety | None = None
    """The settings of its file; None from a program of rules 5."""
    waits_for: str = ""
    """Why its log must not lead."""
    waiting_site: _Name = ""
    reading_site: _Name = ""
    has_followed: bool = False
    """Whether it has caught up with a leader since its start."""

    @property
    def pledge(self) -> Pledge:
        """The latest one that the witness has stored."""
        return self.activity.pledge if self.activity else Pledge()

    @property
    def promotion_epoch(self) -> int:
        """The epoch of the latest promotion in its log; 0 if there is none."""
        return self.promotions[-1].epoch if self.promotions else 0


def question_of(value: Any) -> AnyQuestion:
    """Raises ValueError."""
    try:
        question: AnyQuestion = msgspec.convert(value, AnyQuestion)
    except msgspec.ValidationError as error:
        raise ValueError(f"the question about sites is malformed: {error}") from error
    return question


def is_for_nodes(question: AnyQuestion) -> bool:
    """Whether a question needs the certificate of a node, and not that of an operator."""
    if isinstance(question, Seal | Promote):
        return question.is_automatic
    return isinstance(question, Renew)


def facts_of(value: Any) -> Facts:
    """Raises ValueError."""
    try:
        return msgspec.convert(value, Facts)
    except msgspec.ValidationError as error:
        raise ValueError(f"the answer about sites is malformed: {error}") from error


def check_exchange(question: Question, cluster_id: str) -> None:
    """Raise ValueError if a question comes from another exchange."""
    if cluster_id and question.cluster_id not in ("", cluster_id):
        raise ValueError(
            f"it serves exchange {cluster_id}, not {question.cluster_id}: see cluster.id and "
            "[addresses] in exchange.toml"
        )
