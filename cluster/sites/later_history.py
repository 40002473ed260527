"""What the witness and the other nodes know beyond the end of a log, in sentences. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import UTC, datetime

from replicated_exchange.cluster.gaps import distance
from replicated_exchange.cluster.sites.fence import WITNESS
from replicated_exchange.cluster.sites.link import name_of
from replicated_exchange.cluster.sites.messages import Activity, Facts


def utc_text(time_ns: int) -> str:
    when = datetime.fromtimestamp(time_ns // 1_000_000 / 1_000, UTC)
    return f"{when:%Y-%m-%d %H:%M:%S.%f}"[:-3] + " UTC"


def activity_of(facts: Facts) -> Activity:
    """The witness's record, or as much of one as a node's log gives."""
    return facts.activity or Activity(
        facts.promotion_epoch,
        facts.site_epoch,
        facts.active_site,
        event_seq=facts.event_seq,
        event_ns=facts.time_ns,
    )


def named_site(witness: Facts) -> str:
    """The site of the witness's latest change, also of a promotion that has only sealed; "" if the
    first site has always been active."""
    found = witness.activity or Activity()
    return found.site if found.site_epoch > witness.fence_epoch else witness.fence_site


def later_site(own: Facts, others: Mapping[int, Facts]) -> str:
    """Describe the latest change of the active site that the log `own` lacks; "" if none is known.
    A promotion that has only sealed is no such change, nor is one to the log's own site that has
    never had a lease."""
    known = {target: activity_of(each) for target, each in others.items()}
    later = [
        target
        for target, each in known.items()
        if each.site_epoch > own.site_epoch
        and not (target == WITNESS and each.site == own.site and not each.renewed_ns)
    ]
    if not later:
        return ""
    source = max(later, key=lambda target: (known[target].site_epoch, target == WITNESS))
    found = known[source]
    change = "promotion" if found.site_epoch == found.promotion_epoch else "hand-over"
    text = (
        f"{name_of(source)} knows the {change} of epoch {found.site_epoch} to site {found.site}, "
        f"which the log of site {own.site} lacks"
    )
    if found.since_ns:
        text += (
            f". Site {found.site} has taken orders since {utc_text(found.since_ns)}, and last "
            f"renewed its lease at {utc_text(found.renewed_ns)}"
        )
    if found.first_event_seq:
        text += f", after at least {found.event_seq - found.first_event_seq:,} events"
    elif found.event_seq:
        text += f". Its log has reached event {found.event_seq}, of {utc_text(found.event_ns)}"
    return text


def later_events(own: Facts, others: Mapping[int, Facts]) -> str:
    """Describe the known events of the same history that the log `own` lacks; "" if none."""
    known = {target: activity_of(each) for target, each in others.items()}
    same = [target for target in known if known[target].promotion_epoch == own.promotion_epoch]
    source = max(same, key=lambda target: known[target].event_seq, default=None)
    if source is None or (found := known[source]).event_seq <= own.event_seq:
        return ""
    count = distance(own.event_seq, found.event_seq)
    span = f" of {(found.event_ns - own.time_ns) / 1e9:,.1f} s" if own.event_seq else ""
    return (
        f"{name_of(source)} knows event {found.event_seq}, of {utc_text(found.event_ns)}, so the "
        f"log of site {own.site} lacks at least {count:,} event{'s' * (count > 1)}{span}"
    )
