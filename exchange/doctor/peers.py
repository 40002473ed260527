"""The running exchange as this machine sees it: connections, clocks and versions."""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from collections.abc import Iterator
from typing import Final, NamedTuple

from replicated_exchange import native
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.members.access import OPERATOR
from replicated_exchange.cluster.node_status import NodeStatus
from replicated_exchange.cluster.server.readiness import Readiness
from replicated_exchange.cluster.tools import admin
from replicated_exchange.cluster.tools.topology import LAG_S_MAX, Topology, problems, topology
from replicated_exchange.exchange.checks.site_files import Comparison, compare_sites
from replicated_exchange.exchange.config.differences import zone_warning
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.process_table import NODE
from replicated_exchange.exchange.config.settings import has_https
from replicated_exchange.exchange.connections.http_client import build_of, leader_of, readiness
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.connections.pairs import absent_among
from replicated_exchange.exchange.doctor import sites, spares
from replicated_exchange.exchange.doctor.check import Check, Fault, of_faults, skipped
from replicated_exchange.exchange.doctor.clock import ERROR_S_MAX, SET_THE_CLOCK
from replicated_exchange.exchange.doctor.machine import Machine
from replicated_exchange.exchange.folders.exchange_ids import configured_exchange
from replicated_exchange.exchange.records.posttrade_status import PostTradeStatus, post_trade_status
from replicated_exchange.exchange.status.pair_status import PairStatus, pair_statuses
from replicated_exchange.exchange.wiring.running import build_labels
from replicated_exchange.oms.queries.node_facts import exchange_facts

TIMEOUT_S: Final = 3.0
_NAMES: Final = (
    "nodes",
    "processes",
    "spares",
    "quorum",
    "observers",
    "identity",
    "clocks",
    "versions",
    "calendar",
)
_NAMES_OF_SITES: Final = ("sites", "settings", "records", "files")

Statuses = dict[int, NodeStatus]


class Seen(NamedTuple):
    """The answers of the exchange."""

    statuses: Statuses
    errors: dict[int, str]
    """Why the other nodes gave no status."""
    not_ready: dict[str, Readiness]
    """The reason that each of these processes gives."""
    builds: dict[str, dict[str, str]]
    """The labels of exchange_build_info by process."""
    waiting_records: PostTradeStatus | None = None
    """The status of the post-trade process, if this site waits."""
    files: Comparison = Comparison(unknown="no node answers")
    pairs: list[PairStatus] | None = None
    """None unless this site takes orders."""


def checks(machine: Machine) -> Iterator[Check]:
    """All checks of the group."""
    config = machine.config
    is_alone = len(machine.addressed) == len(config.processes())
    if is_alone and not machine.pids and not any(config.data_dir.glob("node-*")):
        for name in _NAMES + _NAMES_OF_SITES:
            yield skipped(f"peers.{name}", "the exchange has never run")
    else:
        yield from judge(machine, system.run(_look(machine)))
    yield spares.placement(machine)


async def _look(machine: Machine) -> Seen:
    config = machine.config
    others = [each for each in config.processes() if each.kind is not NODE]
    answers, reasons, builds = await asyncio.gather(
        admin.status_of_each(Nodes(config).addresses, TIMEOUT_S, _tls(machine)),
        asyncio.gather(
            *(readiness(each.http, TIMEOUT_S, has_https=has_https(config, each)) for each in others)
        ),
        asyncio.gather(
            *(
                build_of(each.http, TIMEOUT_S, has_https=has_https(config, each))
                for each in config.processes()
            )
        ),
    )
    statuses = {n: one for n, one in answers.items() if isinstance(one, dict) and "role" in one}
    asked, absent = zip(others, reasons, strict=True), await absent_among(others)
    return Seen(
        statuses,
        {node: str(answer) for node, answer in answers.items() if node not in statuses},
        {each.name: why for each, why in asked if each.name not in absent and not why.is_well},
        {each.name: one for each, one in zip(config.processes(), builds, strict=True) if one},
        await _waiting_records(machine, statuses),
        await compare_sites(config),
        await _pairs(machine, statuses),
    )


async def _pairs(machine: Machine, statuses: Statuses) -> list[PairStatus] | None:
    here, leader = machine.config.sites.here, statuses.get(leader_of(statuses) or 0)
    if leader is None or leader.get("active_site", here) != here:
        return None
    return await pair_statuses(machine.config, leader.get("clients_with_spare", ()))


async def _waiting_records(machine: Machine, statuses: Statuses) -> PostTradeStatus | None:
    here, address = machine.config.sites.here, machine.config.addresses.posttrade
    newest = max(statuses.values(), key=lambda one: one.get("event_seq", 0), default=None)
    if address is None or not here or newest is None or newest.get("active_site", here) == here:
        return None
    events = newest.get("event_seq", 0), newest.get("event_gaps", ())
    return await post_trade_status(machine.config, *events, waits=True)


def _tls(machine: Machine) -> ssl.SSLContext | None:
    """Any certificate of the exchange may ask a node for its status."""
    for name in (OPERATOR, *(each.name for each in machine.processes)):
        with contextlib.suppress(ConfigError):
            return Nodes(machine.config, name).tls
    return None


def judge(machine: Machine, seen: Seen) -> Iterator[Check]:
    """The checks for these answers."""
    count = len(machine.config.node_ids)
    yield of_faults("peers.nodes", _nodes(seen), f"all {count} answer and reach each other")
    leader, config = leader_of(seen.statuses), machine.config
    members = topology(seen.statuses.values(), config.node_ids, config.observer_ids)
    active = next((site["name"] for site in members["sites"] if site["is_active"]), None)
    reading = next((site["name"] for site in members["sites"] if site.get("only_reads")), "")
    yield sites.processes(machine, seen.not_ready, active, reading)
    yield spares.readiness(seen.pairs)
    lacks = _quorum(seen.statuses, len(members["voters"]))
    yield of_faults("peers.quorum", lacks, f"node {leader} is the leader")
    yield _observers(members)
    if not seen.statuses:
        yield from (skipped(f"peers.{name}", "no node answers") for name in ("identity", "clocks"))
    else:
        agreed = "all nodes belong to this exchange and have the same cluster.durability"
        yield of_faults("peers.identity", _identity(machine, seen.statuses), agreed)
        yield of_faults("peers.clocks", _clocks(seen.statuses), "the nodes agree within 1 ms")
    yield _versions(seen)
    yield _calendar(machine, seen.statuses.get(leader or 0))
    yield from sites.checks(machine, seen.statuses)
    yield sites.records(seen.waiting_records)
    yield sites.files(seen.files)


def _nodes(seen: Seen) -> Iterator[Fault]:
    for node, error in seen.errors.items():
        yield Fault(
            f"node {node} does not answer ({error})",
            "Start the node, read its log, and allow addresses.node_client in the firewalls. With "
            "TLS, this machine needs a valid certificate of the exchange.",
        )
    for node, status in seen.statuses.items():
        # Each observer reports its own connections to the voters.
        voters = {peer for peer, each in seen.statuses.items() if each["role"] != "observer"}
        for peer in sorted(voters - {node, *status["peers_connected"]}):
            if why := status.get("peers_refused", {}).get(str(peer)):
                remedy = (
                    "Remove the difference that the node reports, and restart the node that "
                    "differs."
                )
                yield Fault(f"node {node} refuses node {peer}: {why}", remedy)
            else:
                pair = " and ".join(map(str, sorted((node, peer))))
                remedy = "Allow addresses.node_raft between the machines of the nodes."
                yield Fault(f"nodes {pair} are not connected", remedy)


def _quorum(statuses: Statuses, count: int) -> Iterator[Fault]:
    voters = sum(status["may_vote"] for status in statuses.values())
    if leader_of(statuses) is None:
        remedy = (
            f"Start at least {count // 2 + 1} nodes that can reach each other "
            "(docs/operate/runbooks.md)."
        )
        yield Fault("no node that answers is the leader", remedy)
    elif voters <= count // 2 + 1:
        remedy = "Start the missing nodes, and stop no other until `/readyz` of each answers 200."
        yield Fault(f"{voters} of {count} nodes can vote: one more failure stops trading", remedy)


def _observers(members: Topology) -> Check:
    name, observers = "peers.observers", members["observers"]
    if all(each["connected"] is None for each in observers):
        return skipped(name, "no voter answers" if observers else "the exchange has none")
    remedy = "Read its log, and check its disk and its link (docs/operate/runbooks.md)."
    faults = [Fault(f"{title}. {text}", remedy) for title, text in problems(members)]
    return of_faults(name, faults, f"all are connected, and none lags by {LAG_S_MAX:g} s")


def _identity(machine: Machine, statuses: Statuses) -> Iterator[Fault]:
    config = machine.config
    remedy = "Give all machines the same exchange.toml, and restart the node that differs."
    for node, status in statuses.items():
        for key, ours, theirs in (
            ("cluster.id", configured_exchange(config), status.get("cluster_id")),
            ("cluster.durability", str(config.cluster.durability), status.get("durability")),
            ("the number", node, status.get("node_id")),
        ):
            if ours and theirs and ours != theirs:
                yield Fault(f"node {node} has {key} {theirs}, and this file says {ours}", remedy)


def _clocks(statuses: Statuses) -> Iterator[Fault]:
    """A delayed message distorts one node's estimate, so two nodes differ only by the smaller of
    their estimates of each other."""
    offsets = {node: status.get("clock_offset_ms", {}) for node, status in statuses.items()}
    for node, peer in ((a, b) for a in offsets for b in offsets if a < b):
        ahead_ms, behind_ms = offsets[node].get(str(peer), 0), offsets[peer].get(str(node), 0)
        apart_ms = min(abs(ahead_ms), abs(behind_ms))
        if ahead_ms * behind_ms < 0 and apart_ms > 1000 * ERROR_S_MAX:
            text = f"the clocks of nodes {node} and {peer} differ by {apart_ms:,.1f} ms"
            yield Fault(text, SET_THE_CLOCK)


def _calendar(machine: Machine, leader: NodeStatus | None) -> Check:
    name = "peers.calendar"
    zone = None if leader is None else exchange_facts(leader).get("time_zone")
    if zone is None:
        return skipped(name, "no leader reports its time zone")
    found, _, remedy = zone_warning(machine.config, zone).rpartition(": ")
    if not found:
        return Check(name, True, f"trade dates are in the time zone {zone}")
    return Check(name, False, found, f"{remedy[0].upper()}{remedy[1:]}.")


def _versions(seen: Seen) -> Check:
    name = "peers.versions"
    ours = {key: value for key, value in build_labels().items() if key != "compiled"}
    remedy = "Run the same release everywhere: docs/operate/upgrade.md has the steps of an upgrade."
    faults = [
        Fault(f"{process} has {key} {build[key]}, and this command has {value}", remedy)
        for process, build in seen.builds.items()
        for key, value in ours.items()
        if build.get(key, value) != value
    ]
    compiled = {f"node-{node}": one.get("compiled") for node, one in seen.statuses.items()}
    if native.IS_COMPILED or any(compiled.values()):
        remedy = "Install gcc and the Python headers there, and install the program again."
        plain = (node for node, is_compiled in compiled.items() if is_compiled is False)
        faults += [Fault(f"{node} runs without the compiled core", remedy) for node in plain]
    if not (faults or seen.builds):
        return skipped(name, "no process reports its version")
    same = f"{len(seen.builds)} processes have version {ours['version']}, rules {ours['rules']}"
    return of_faults(name, faults, same)
