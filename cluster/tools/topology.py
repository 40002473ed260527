"""Voters, observers and sites, as the statuses of the nodes describe them. Pure.

Verbs, pages and metrics all show this one summary. A node of an older release reports none of these
facts, and then every node is a voter.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import TYPE_CHECKING, Final, NotRequired, TypedDict

from replicated_exchange.cluster.members.identity import listed

if TYPE_CHECKING:
    from replicated_exchange.cluster.node_status import NodeStatus, WitnessFacts

LAG_S_MAX: Final = 5.0
"""An observer or a site that lacks older entries counts as behind."""


class Lag(TypedDict):
    """How far the disk of an observer, or the best disk of a site, is behind."""

    lag_entries: int | None
    lag_s: float | None
    has_other_entries: NotRequired[bool]
    lacked_events: NotRequired[int]
    """Events that the witness knows and the disk lacks."""


class Observer(Lag):
    node_id: int
    site: str | None
    source_id: int | None
    connected: bool | None


class Site(Lag):
    name: str
    nodes: list[int]
    is_active: bool
    connected: int | None
    """The number of its nodes that are connected."""
    only_reads: NotRequired[bool]


class AutomaticPromotion(TypedDict):
    site: str
    obstacle: str


class Topology(TypedDict):
    """A value is None if the best informed node does not know it."""

    epoch: int | None
    active_rules: int | None
    newest_rules: int | None
    """The newest rules that all nodes know."""
    voters: list[int]
    observers: list[Observer]
    sites: list[Site]
    witness: WitnessFacts | None
    automatic_promotion: NotRequired[AutomaticPromotion]


def topology(
    statuses: Collection[NodeStatus], node_ids: Collection[int], observer_ids: Collection[int] = ()
) -> Topology:
    """Summarize what the best informed node says: the leader, else a voter of the latest epoch.
    The ids are those of the configuration, and count while no node answers."""
    configured = [node for node in node_ids if node not in observer_ids]
    if not statuses:
        return {
            "epoch": None,
            "active_rules": None,
            "newest_rules": None,
            "voters": sorted(configured),
            "observers": [_unreported(node) for node in sorted(observer_ids)],
            "sites": [],
            "witness": None,
        }
    best = max(statuses, key=_authority)
    by_node = {each.get("node_id"): each for each in statuses}
    observers = [
        _observer(node, best, by_node.get(node))
        for node in sorted(best.get("observer_ids", observer_ids))
    ]
    sites = best.get("sites", {})
    facts: Topology = {
        "epoch": best.get("epoch"),
        "active_rules": best.get("active_rules"),
        "newest_rules": min(filter(None, (s.get("newest_rules") for s in statuses)), default=None),
        "voters": sorted(best.get("voters", configured)),
        "observers": observers,
        "sites": [_site(name, nodes, best, observers) for name, nodes in sites.items()],
        "witness": best.get("witness"),
    }
    if automatic := _automatic_promotion(statuses, best):
        facts["automatic_promotion"] = automatic
    return facts


def _unreported(node: int) -> Observer:
    return {
        "node_id": node,
        "site": None,
        "source_id": None,
        "connected": None,
        "lag_entries": None,
        "lag_s": None,
    }


def _observer(node: int, best: NodeStatus, own: NodeStatus | None) -> Observer:
    """`own` is the observer's own status, if it answers."""
    observer = _unreported(node)
    sites = best.get("sites", {})
    observer["site"] = next((name for name, nodes in sites.items() if node in nodes), None)
    if own is not None:
        observer["source_id"] = own.get("source_id")
    if report := best.get("observers", {}).get(str(node)):
        observer["connected"] = report.get("connected")
        observer["lag_entries"] = report.get("lag_entries")
        observer["lag_s"] = report.get("lag_s")
        if report.get("has_other_entries"):
            observer["has_other_entries"] = True
    # The lag is measured against the voters. If those wait for a later log, the witness knows more.
    witness = best.get("witness")
    known = witness.get("event_seq", 0) if witness else 0
    if own is None:
        if known > best.get("event_seq", 0):
            observer["lag_entries"] = observer["lag_s"] = None
    elif (lacked := known - own.get("event_seq", 0)) > 0:
        observer["lacked_events"] = lacked
    return observer


def _automatic_promotion(
    statuses: Collection[NodeStatus], best: NodeStatus
) -> AutomaticPromotion | None:
    """Only the nodes of the waiting site know it, and one that is ready suffices."""
    found = [
        (one["site"], one["promotion_obstacle"])
        for one in statuses
        if "promotion_obstacle" in one and one.get("epoch") == best.get("epoch")
    ]
    if not found and "site_settings" in best and best["site_settings"].get("automatic_promotion"):
        others = best["sites"].keys() - {best["active_site"], best.get("reading_site")}
        found = [(site, "none of its nodes reports that it is ready") for site in others]
    if not found:
        return None
    site, obstacle = min(found, key=lambda one: bool(one[1]))
    return {"site": site, "obstacle": obstacle}


def _authority(status: NodeStatus) -> tuple[int, bool, bool, int]:
    role = status.get("role")
    return status.get("epoch", 0), role == "leader", role != "observer", status.get("term", 0)


def _site(name: str, nodes: Collection[int], best: NodeStatus, observers: list[Observer]) -> Site:
    """The lag of a waiting site is that of its best disk: a promotion starts from there."""
    own = [each for each in observers if each["node_id"] in nodes]
    site: Site = {
        "name": name,
        "nodes": sorted(nodes),
        "is_active": name == best.get("active_site"),
        "connected": None,
        "lag_entries": None,
        "lag_s": None,
    }
    if name == best.get("reading_site"):
        site["only_reads"] = True
        return site
    if site["is_active"] or all(each["connected"] is None for each in own):
        return site
    site["connected"] = sum(bool(each["connected"]) for each in own)
    entries = [each["lag_entries"] for each in own if each["lag_entries"] is not None]
    site["lag_entries"] = min(entries, default=None)
    site["lag_s"] = min((each["lag_s"] for each in own if each["lag_s"] is not None), default=None)
    lacking = [each["lacked_events"] for each in own if "lacked_events" in each]
    if lacking and all("lacked_events" in each or each["lag_entries"] is None for each in own):
        site["lacked_events"] = min(lacking)
    if any("has_other_entries" in each for each in own):
        site["has_other_entries"] = True
    return site


def is_plain(facts: Topology) -> bool:
    """Whether the cluster has only the voters with which it started, and no upgrade to finish."""
    return not (facts["observers"] or facts["sites"] or facts["epoch"] or _may_upgrade(facts))


def _may_upgrade(facts: Topology) -> bool:
    return bool(facts["active_rules"] and (facts["newest_rules"] or 0) > facts["active_rules"])


def upgrade_advice(facts: Topology) -> list[str]:
    """Say how to start the newer rules that all nodes know, if there are any."""
    if not _may_upgrade(facts):
        return []
    return [
        f"The features of rules {facts['newest_rules']} are still off. When all processes run this "
        "release, turn them on with `exchange cluster upgrade --finish`."
    ]


def version_text(facts: Topology) -> str:
    """Return the epoch and the active rules version; "" if no node has reported them."""
    named = {"epoch": facts["epoch"], "rules": facts["active_rules"]}
    return ", ".join(f"{name} {value}" for name, value in named.items() if value is not None)


def lines(facts: Topology) -> Iterator[str]:
    """Describe the summary, one subject on each line."""
    voters = f"voters {listed(tuple(facts['voters']))}"
    upgrade = f"; the nodes know rules {facts['newest_rules']}" if _may_upgrade(facts) else ""
    yield "; ".join(filter(None, [version_text(facts), voters])) + upgrade
    witness = facts["witness"]
    later_site = witness.get("later_site") if witness else None
    for site in facts["sites"]:
        state = "active" if site["is_active"] else f"waits; {_lag_text(site)}"
        if "only_reads" in site:
            state = "only reads"
        elif later_site and site["is_active"]:
            state = (
                f"active only according to an outdated log; site {later_site} now takes the orders"
            )
        elif later_site == site["name"]:
            state = "has taken over"
        yield f"site {site['name']} (nodes {listed(tuple(site['nodes']))}): {state}"
    for each in facts["observers"]:
        source = f"follows node {each['source_id']}; " if each["source_id"] else ""
        yield f"observer {each['node_id']}: {source}{_lag_text(each)}"
    if witness:
        state = "answers" if witness["reachable"] else "does not answer"
        yield f"witness: {state}" + (
            f"; it names site {witness['site']}" if witness["site"] else ""
        )
    if automatic := facts.get("automatic_promotion"):
        yield f"automatic promotion: site {automatic['site']} is " + (
            "not ready" if automatic["obstacle"] else "ready"
        )


def _lag_text(part: Observer | Site) -> str:
    return ("not connected; " if _is_cut_off(part) else "") + _disk_text(part)


def _disk_text(part: Observer | Site) -> str:
    if lacked := part.get("lacked_events"):
        return f"its disk lacks {lacked:,} of the events that the witness knows"
    if "has_other_entries" in part:
        return "its disk has entries that the voters lack"
    if (entries := part["lag_entries"]) is None:
        return "its lag is unknown"
    if not entries:
        return "its disk has every committed entry"
    count = f"{entries:,} {'entry' if entries == 1 else 'entries'}"
    return f"its disk lacks {count}, up to {part['lag_s']:,.1f} s old"


def _is_cut_off(part: Observer | Site) -> bool:
    return part["connected"] is not None and not part["connected"]


def problems(facts: Topology) -> Iterator[tuple[str, str]]:
    """Yield a title and a sentence for each waiting site, witness or other observer that needs
    attention."""
    waiting = [site for site in facts["sites"] if not site["is_active"]]
    for site in waiting:
        if state := _trouble(site):
            loss = "later ones" if site["lag_entries"] == 0 else "what the site lacks"
            text = f"{_disk_text(site).capitalize()}. A promotion would lose {loss}"
            yield f"Site {site['name']} is {state}", text
    reported = {node for site in waiting if _trouble(site) for node in site["nodes"]}
    for each in facts["observers"]:
        if each["node_id"] not in reported and (state := _trouble(each)):
            text = f"{_disk_text(each).capitalize()}. Its readers get no newer events"
            yield f"Observer {each['node_id']} is {state}", text
    if facts["witness"] and not facts["witness"]["reachable"]:
        text = (
            "The active site does not reach it, so trading depends on the link to the other site. "
            "A site that does not reach it cannot be promoted"
        )
        yield "The witness does not answer", text
    if (automatic := facts.get("automatic_promotion")) and (text := automatic["obstacle"]):
        yield f"Site {automatic['site']} does not promote itself", text[0].upper() + text[1:]


def _trouble(part: Observer | Site) -> str:
    if _is_cut_off(part):
        return "not connected"
    return "behind" if "lacked_events" in part or (part["lag_s"] or 0) > LAG_S_MAX else ""
