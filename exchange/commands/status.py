"""status: the nodes, the post-trade process and their warnings."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from replicated_exchange.cluster.gaps import UNHELD
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.settings import Durability
from replicated_exchange.cluster.tools import topology
from replicated_exchange.cluster.tools.admin import NoQuorum, Unreachable, state_hash
from replicated_exchange.exchange.commands.options import (
    EXIT_NO_QUORUM,
    EXIT_OK,
    EXIT_UNREACHABLE,
    cli,
    config_verb,
    named_partition,
)
from replicated_exchange.exchange.config.differences import zone_warning
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config, is_loopback
from replicated_exchange.exchange.config.partitions import check_against_node
from replicated_exchange.exchange.config.process_table import WEB
from replicated_exchange.exchange.connections.http_client import (
    aliases_in,
    leader_of,
    node_statuses,
    without_aliases,
)
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.connections.pairs import absent_among, reasons_of
from replicated_exchange.exchange.machine.volumes import settings_warnings
from replicated_exchange.exchange.records.lags import (
    add_lags,
    late_parts,
    signer_lags,
    signer_lines,
)
from replicated_exchange.exchange.records.posttrade_status import (
    hold_warnings,
    only_copy,
    post_trade_lines,
    post_trade_status,
)
from replicated_exchange.exchange.status.bug_status import bug_warnings, internal_errors
from replicated_exchange.exchange.status.failed_nodes import IF_ALL_STOP, failure_lines
from replicated_exchange.exchange.status.pair_status import pair_lines, pair_statuses
from replicated_exchange.exchange.status.relay_status import relay_statuses
from replicated_exchange.exchange.status.traders_status import read_status, status_line
from replicated_exchange.exchange.supervision.lifecycle import chosen_partitions
from replicated_exchange.exchange.terminal.output import Table, joined, report
from replicated_exchange.exchange.terminal.partition_remedies import with_partition
from replicated_exchange.gateway.relay.problems import relay_problems
from replicated_exchange.oms.commands.partitions import HOME

STATUS_HASH = 10  # what fits into 80 columns
_AWAY = (
    "this partition is away, so its instruments do not trade and its cash is frozen. Start its "
    "nodes",
    "home is away, so its instruments do not trade, its cash is frozen, and deposits, common "
    "changes and reinstatements are refused. Start its nodes",
)


@config_verb(cli, "status", "exchange status --json")
def status(config: Config) -> int:
    """Show the leader, and the role, log and state of each node.

    The leader sends ITCH line A, the standby line B. commit, applied and lag count log entries,
    event_seq events. Further lines describe observers, sites and the witness, if there are any,
    and say which process of a pair serves and which process has no spare.

    Exit 3 when no node answers, 4 when the answering nodes have no quorum.
    """
    if config.partitions:
        return _report_partitions(config)
    facts, parts, code = _examine(config)
    report(facts, *parts)
    return code


def _report_partitions(config: Config) -> int:
    """The keys at the top of the JSON are those of the first partition, which is home."""
    found, shown, codes = [], list[str | Table](), []
    for each in chosen_partitions(config, named_partition()):
        facts, (table, *lines), code = _examine(each)
        relays = system.run(relay_statuses(each))
        if code != EXIT_OK:
            lines.insert(0, f"WARNING: {_AWAY[each.partition == HOME]}")
        lines = [with_partition(each.partition, line) for line in lines]
        if code == EXIT_OK:
            problems = [f"WARNING: {problem}" for problem in relay_problems(relays)]
            lines += problems or [f"{joined(relays)}: up to date"]
        found.append({"partition": each.partition, **facts, "relays": relays})
        shown += ["", table._replace(title=each.labelled(table.title)), *lines]
        codes.append(code)
    report(found[0] | {"partitions": found}, *shown[1:])
    return codes[0] if len(set(codes)) == 1 else EXIT_NO_QUORUM


def _examine(config: Config) -> tuple[dict[str, Any], tuple[Table, *tuple[str, ...]], int]:
    """The facts of one partition, the same for people, and the exit code."""
    facts = _status(config)
    answering = [node for node in facts["nodes"] if node["reachable"]]
    leader = f"leader: node {facts['leader']}" if facts["quorum"] else "NO QUORUM"
    title = f"{leader}; durability: {facts['durability']}"
    if not answering:
        title = "no node answers: is the exchange up?"
    members = facts["topology"]
    lines = [] if topology.is_plain(members) or not answering else [*topology.lines(members)]
    if any(node.get("event_seq") for node in answering):  # a new exchange has no rules before that
        lines += topology.upgrade_advice(members)
    stopped = [node["node_id"] for node in facts["nodes"] if not node["reachable"]]
    facts["failures"] = failure_lines(config, stopped)
    lines += [f"WARNING: {sentence}" for sentence in facts["failures"]]
    are_here = all(is_loopback(each.host) for each in config.node_addresses("node_http").values())
    if stopped and not (facts["quorum"] or facts["failures"] or are_here):
        lines.append(IF_ALL_STOP)
    lines += [facts["problem"]] if facts["problem"] else []
    lines += [f"WARNING: {title}. {text}" for title, text in topology.problems(members)]
    lines += [
        f"WARNING: node {node['answered_by']} answers at {node['http']}, the address of node "
        f"{node['node_id']}. Correct addresses.node_http, or remove node {node['node_id']} with "
        "`exchange cluster nodes`"
        for node in facts["nodes"]
        if "answered_by" in node
    ]
    # An elected node that may not take orders is the only one that knows why.
    answering.sort(key=lambda node: node["node_id"] != (facts["leader"] or node.get("leader_id")))
    for node in answering:
        if node.get("replaying"):
            lines.append(f"node {node['node_id']} is replaying its journal, and joins afterwards")
        for sentence in filter(
            None, map(node.get, ("clock_warning", "disk_warning", "snapshot_problem"))
        ):
            lines.append(f"WARNING: node {node['node_id']}: {sentence}")
    for node in answering[:1]:  # all have the same warnings; the leader knows most about the others
        waits = [each["waits_for"] for each in answering if each.get("waits_for")]
        unheld = (UNHELD for each in answering if "unheld_loss" in each)  # only updated nodes know
        sentences = dict.fromkeys([*waits[:1], *unheld, *node.get("warnings", ())])
        lines += [f"WARNING: {sentence}" for sentence in sentences]
        if sentence := zone_warning(config, node.get("time_zone")):
            lines.append(f"WARNING: {sentence}")
        lines += [f"WARNING: {sentence}" for sentence in node.get("call_warnings", ())]
        lines += _mark_warnings(**node.get("far_marks", {}))
        if debtors := node.get("gains_wait_for"):
            lines.append(
                f"WARNING: gains of other accounts cannot be withdrawn until the debts of "
                f"{', '.join(debtors)} are covered: collect them, or bear the loss, and book that "
                "with `exchange accounts deposit`"
            )
    if config.partitions and facts["quorum"]:
        from replicated_exchange.exchange.commands.tied_sessions import stranded_orders

        lines += [f"WARNING: {sentence}" for sentence in stranded_orders(config)]
    lines += hold_warnings(answering)
    lines += [
        f"WARNING: {node['signer_warning']}" for node in answering if "signer_warning" in node
    ]
    if config.addresses.posttrade is not None:
        newest: Any = max(answering, key=lambda node: node.get("event_seq", 0), default={})
        events = newest.get("event_seq", 0), newest.get("event_gaps", ())
        here = config.sites.here
        is_waiting = bool(here) and newest.get("active_site", here) != here
        facts["posttrade"] = system.run(post_trade_status(config, *events, waits=is_waiting))
        parts = facts["posttrade"]["parts"]
        if answering:
            system.run(add_lags(config, newest, parts))
        if is_waiting:
            lines.append(f"post-trade: serves at site {newest['active_site']}, and follows here")
            lines += post_trade_lines(facts["posttrade"])
        elif answering:
            lines += post_trade_lines(facts["posttrade"])
            oldest = min(node.get("first_event_seq", 0) for node in answering)
            lines += only_copy(facts["posttrade"], oldest)
        lines += late_parts(parts, max((node["uptime_s"] for node in answering), default=0))
    facts["signers"] = system.run(signer_lags(config, facts["nodes"]))
    lines += signer_lines(facts["signers"], answering, config.audit.checkpoint_s)
    here = config.sites.here
    if facts["quorum"] and answering[0].get("active_site", here) == here:
        pairs = system.run(pair_statuses(config, answering[0].get("clients_with_spare", ())))
        facts["spares"] = [pair._asdict() for pair in pairs]
        lines += [*pair_lines(pairs), *(f"WARNING: {one.problem}" for one in pairs if one.problem)]
        lines += _scaled_gateways(config, facts)
    facts["internal_errors"] = system.run(internal_errors(config)) if answering else []
    lines += bug_warnings(facts["internal_errors"])
    if config.sites.of_nodes and answering:
        from replicated_exchange.exchange.checks.site_files import compare_sites

        files = system.run(compare_sites(config))
        facts["differing_keys"] = None if files.unknown else files.keys
        lines += files.warnings()
    lines += [f"WARNING: {sentence}" for sentence in settings_warnings(config)]
    if (traders := read_status(config)) is not None:
        facts["traders"] = traders
        lines.append(status_line(traders))
    facts["warnings"] = [line.split(": ", 1)[1] for line in lines if line.startswith("WARNING: ")]
    code = EXIT_OK if facts["quorum"] else EXIT_NO_QUORUM if answering else EXIT_UNREACHABLE
    return facts, (Table(title, map(_status_row, facts["nodes"])), *lines), code


def _scaled_gateways(config: Config, facts: dict[str, Any]) -> list[str]:
    """If the number of web gateways varies, add their states to `facts`, and return the lines."""
    gateways = config.processes(WEB)
    required = [each.name for each in gateways if not each.is_optional]
    if len(required) == len(gateways):
        return []
    why = system.run(reasons_of(config, gateways))
    absent = system.run(absent_among(gateways))
    states = facts["web_gateways"] = {
        each.name: "absent" if each.name in absent else why[each.name] or "ready"
        for each in gateways
    }
    ready = [*states.values()].count("ready")
    return [
        f"web gateways: {ready} ready; they scale from {len(required)} to {len(gateways)}",
        *(
            f"WARNING: {name} is not ready ({why[name]}): read its log"
            for name in states
            if states[name] not in ("ready", "absent")
        ),
    ]


def _mark_warnings(total: int = 0, symbols: Sequence[str] = ()) -> list[str]:
    if not total:
        return []
    more = f" and {total - len(symbols):,} more" if total > len(symbols) else ""
    return [
        f"WARNING: the marks of {', '.join(symbols)}{more} are far from their last prices or from "
        "other venues, so accounts may be valued wrongly, and liquidations may stall: see "
        "`exchange risk marks`"
    ]


def _status(config: Config) -> dict[str, Any]:
    addresses = config.node_addresses("node_http")
    answers = system.run(node_statuses(addresses))
    statuses, aliases = without_aliases(answers), aliases_in(answers)
    leader = leader_of(statuses)
    for each in statuses.values():
        check_against_node(config, each)
    hashes: dict[int, tuple[int, str] | None] = {}
    has_quorum, problem = leader is not None, None
    if leader is not None:
        try:
            asked = Nodes(config).call(state_hash, timeout_s=2.0, hashing_s=0.0)
            hashes = system.run(asked)
        except NoQuorum:
            has_quorum = False
        except (Unreachable, ConfigError) as error:
            # Hashes need an operator's certificate, which not every machine has. A leader that
            # reports ready over HTTP has just heard from a majority.
            has_quorum = bool(statuses[leader]["ready"])
            problem = f"no state hashes: {error}"
    commit_index = max((node["commit_index"] for node in statuses.values()), default=0)
    nodes = []
    for node_id, address in addresses.items():
        node: dict[str, Any] = {"node_id": node_id, "reachable": False}
        if found := statuses.get(node_id):
            node = {"reachable": True, **found, "lag": commit_index - found["applied_index"]}
        elif node_id in aliases:
            node["answered_by"], hashes[node_id] = aliases[node_id], None
        node["http"] = str(address)
        node["event_seq_of_hash"], node["state_hash"] = hashes.get(node_id) or (None, None)
        nodes.append(node)
    # Durability lists its modes from strongest to weakest; show the weakest.
    promises = [Durability(node["durability"]) for node in statuses.values()]
    return {
        "cluster_id": next((node.get("cluster_id") for node in statuses.values()), None),
        "leader": leader,
        "quorum": has_quorum,
        "durability": max(promises, key=list(Durability).index, default=None),
        "nodes": nodes,
        "topology": topology.topology(statuses.values(), config.node_ids, config.observer_ids),
        "problem": problem,
    }


def _status_row(node: dict[str, Any]) -> dict[str, Any]:
    is_up = node["reachable"]
    return {
        "node": node["node_id"],
        "role": node.get("role", "down"),
        "term": node.get("term"),
        "commit": node.get("commit_index"),
        "applied": node.get("applied_index"),
        "event_seq": node.get("event_seq"),
        "state hash": (node["state_hash"] or "")[:STATUS_HASH] if is_up else None,
        "lag": node.get("lag"),
        "uptime": f"{node['uptime_s']:.0f} s" if is_up else None,
    }
