"""Voters, observers and sites, as the statuses of the nodes describe them. Pure.

Verbs, pages and metrics all show this one summary. A node of an older release reports none of these
facts, and then every node is a voter.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import Any, Final

from replicated_exchange.cluster.members.identity import listed

LAG_S_MAX: Final = 5.0
"""An observer or a site that lacks older entries counts as behind."""
_OF_OBSERVER: Final = ("connected", "lag_entries", "lag_s")
_DIFFERS: Final = "has_other_entries"
_LACKS: Final = "lacked_events"
_READS: Final = "only_reads"
_OBSTACLE: Final = "promotion_obstacle"

Facts = dict[str, Any]


def topology(
    statuses: Collection[Mapping[str, Any]],
    node_ids: Collection[int],
    observer_ids: Collection[int] = (),
) -> Facts:
    """Summarize what the best informed node says: the leader, else a voter of the latest epoch.
    The ids are those of the configuration, and count while no node answers.

    Each value is None where that node does not know it. `observers` and `sites` are lists, which
    are empty in a cluster without them."""
    best = max(statuses, key=_authority, default={})
    configured = [node for node in node_ids if node not in observer_ids]
    voters = sorted(best.get("voters", configured))
    reports = best.get("observers", {})
    sources = {each.get("node_id"): each.get("source_id") for each in statuses}
    sites = best.get("sites", {})
    observers = [
        {
            "node_id": node,
            "site": next((name for name, nodes in sites.items() if node in nodes), None),
            "source_id": sources.get(node),
            **{key: reports.get(str(node), {}).get(key) for key in _OF_OBSERVER},
            **({_DIFFERS: True} if reports.get(str(node), {}).get(_DIFFERS) else {}),
        }
        for node in sorted(best.get("observer_ids", observer_ids))
    ]
    # The lag is measured against the voters. If those wait for a later log, the witness knows more.
    known = (best.get("witness") or {}).get("event_seq", 0)
    last = {each.get("node_id"): each.get("event_seq", 0) for each in statuses}
    for each in observers:
        if (lacked := known - last.get(each["node_id"], known)) > 0:
            each[_LACKS] = lacked
        elif known > best.get("event_seq", 0) and each["node_id"] not in last:
            each |= {"lag_entries": None, "lag_s": None}
    return {
        "epoch": best.get("epoch"),
        "active_rules": best.get("active_rules"),
        "newest_rules": min(filter(None, (s.get("newest_rules") for s in statuses)), default=None),
        "voters": voters,
        "observers": observers,
        "sites": [_site(name, nodes, best, observers) for name, nodes in sites.items()],
        "witness": best.get("witness"),
        **_automatic_promotion(statuses, best),
    }


def _automatic_promotion(statuses: Collection[Mapping[str, Any]], best: Mapping[str, Any]) -> Facts:
    """Only the nodes of the waiting site know it, and one that is ready suffices."""
    epoch = best.get("epoch")
    waiting = (one for one in statuses if _OBSTACLE in one and one.get("epoch") == epoch)
    found = [(one["site"], one[_OBSTACLE]) for one in waiting]
    if not found and best.get("site_settings", {}).get("automatic_promotion"):
        others = best["sites"].keys() - {best["active_site"], best.get("reading_site")}
        found = [(site, "none of its nodes reports that it is ready") for site in others]
    if not found:
        return {}
    site, obstacle = min(found, key=lambda one: bool(one[1]))
    return {"automatic_promotion": {"site": site, "obstacle": obstacle}}


def _authority(status: Mapping[str, Any]) -> tuple[int, bool, bool, int]:
    role = status.get("role")
    return status.get("epoch", 0), role == "leader", role != "observer", status.get("term", 0)


def _site(
    name: str, nodes: Collection[int], best: Mapping[str, Any], observers: list[Facts]
) -> Facts:
    """The lag of a waiting site is that of its best disk: a promotion starts from there."""
    own = [each for each in observers if each["node_id"] in nodes]
    site = {"name": name, "nodes": sorted(nodes), "is_active": name == best.get("active_site")}
    site |= dict.fromkeys(_OF_OBSERVER)
    if name == best.get("reading_site"):
        return site | {_READS: True}
    if site["is_active"] or all(each["connected"] is None for each in own):
        return site
    site["connected"] = sum(bool(each["connected"]) for each in own)
    for key in ("lag_entries", "lag_s"):
        site[key] = min((each[key] for each in own if each[key] is not None), default=None)
    lacking = [each[_LACKS] for each in own if _LACKS in each]
    if lacking and all(_LACKS in each or each["lag_entries"] is None for each in own):
        site[_LACKS] = min(lacking)
    return site | ({_DIFFERS: True} if any(_DIFFERS in each for each in own) else {})


def is_plain(facts: Facts) -> bool:
    """Whether the cluster has only the voters with which it started, and no upgrade to finish."""
    return not (facts["observers"] or facts["sites"] or facts["epoch"] or _may_upgrade(facts))


def _may_upgrade(facts: Facts) -> bool:
    return bool(facts["active_rules"] and (facts["newest_rules"] or 0) > facts["active_rules"])


def upgrade_advice(facts: Facts) -> list[str]:
    """Say how to start the newer rules that all nodes know, if there are any."""
    if not _may_upgrade(facts):
        return []
    return [
        f"The features of rules {facts['newest_rules']} are still off. When all processes run this "
        "release, turn them on with `exchange cluster upgrade --finish`."
    ]


def version_text(facts: Facts) -> str:
    """Return the epoch and the active rules version; "" if no node has reported them."""
    named = {"epoch": facts["epoch"], "rules": facts["active_rules"]}
    return ", ".join(f"{name} {value}" for name, value in named.items() if value is not None)


def lines(facts: Facts) -> Iterator[str]:
    """Describe the summary, one subject on each line."""
    voters = f"voters {listed(tuple(facts['voters']))}"
    upgrade = f"; the nodes know rules {facts['newest_rules']}" if _may_upgrade(facts) else ""
    yield "; ".join(filter(None, [version_text(facts), voters])) + upgrade
    for site in facts["sites"]:
        state = "active" if site["is_active"] else f"waits; {_lag_text(site)}"
        if _READS in site:
            state = "only reads"
        elif (named := (facts["witness"] or {}).get("later_site")) and site["is_active"]:
            state = f"active only according to an outdated log; site {named} now takes the orders"
        elif named == site["name"]:
            state = "has taken over"
        yield f"site {site['name']} (nodes {listed(tuple(site['nodes']))}): {state}"
    for each in facts["observers"]:
        source = f"follows node {each['source_id']}; " if each["source_id"] else ""
        yield f"observer {each['node_id']}: {source}{_lag_text(each)}"
    if witness := facts["witness"]:
        state = "answers" if witness["reachable"] else "does not answer"
        yield f"witness: {state}" + (
            f"; it names site {witness['site']}" if witness["site"] else ""
        )
    if automatic := facts.get("automatic_promotion"):
        yield f"automatic promotion: site {automatic['site']} is " + (
            "not ready" if automatic["obstacle"] else "ready"
        )


def _lag_text(part: Facts) -> str:
    return ("not connected; " if _is_cut_off(part) else "") + _disk_text(part)


def _disk_text(part: Facts) -> str:
    if lacked := part.get(_LACKS):
        return f"its disk lacks {lacked:,} of the events that the witness knows"
    if _DIFFERS in part:
        return "its disk has entries that the voters lack"
    if (entries := part["lag_entries"]) is None:
        return "its lag is unknown"
    if not entries:
        return "its disk has every committed entry"
    count = f"{entries:,} {'entry' if entries == 1 else 'entries'}"
    return f"its disk lacks {count}, up to {part['lag_s']:,.1f} s old"


def _is_cut_off(part: Facts) -> bool:
    return part["connected"] is not None and not part["connected"]


def problems(facts: Facts) -> Iterator[tuple[str, str]]:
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


def _trouble(part: Facts) -> str:
    if _is_cut_off(part):
        return "not connected"
    return "behind" if _LACKS in part or (part["lag_s"] or 0) > LAG_S_MAX else ""
