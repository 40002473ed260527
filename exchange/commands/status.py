"""status: the nodes, the post-trade process and their warnings."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple, NotRequired, TypedDict

from replicated_exchange.cluster.gaps import UNHELD
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.node_status import NodeStatus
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
    SignerLag,
    add_lags,
    late_parts,
    signer_lags,
    signer_lines,
)
from replicated_exchange.exchange.records.posttrade_status import (
    PostTradeStatus,
    hold_warnings,
    only_copy,
    post_trade_lines,
    post_trade_status,
)
from replicated_exchange.exchange.status.bug_status import bug_warnings, internal_errors
from replicated_exchange.exchange.status.database_damage import damage_warnings
from replicated_exchange.exchange.status.failed_nodes import IF_ALL_STOP, failure_lines
from replicated_exchange.exchange.status.pair_status import pair_lines, pair_statuses
from replicated_exchange.exchange.status.relay_status import relay_statuses
from replicated_exchange.exchange.status.traders_status import read_status, status_line
from replicated_exchange.exchange.supervision.lifecycle import chosen_partitions
from replicated_exchange.exchange.terminal.output import Cells, Table, WarningLine, joined, report
from replicated_exchange.exchange.terminal.partition_remedies import with_partition
from replicated_exchange.gateway.relay.problems import relay_problems
from replicated_exchange.oms.commands.partitions import HOME
from replicated_exchange.oms.queries.node_facts import exchange_facts

STATUS_HASH = 10  # what fits into 80 columns
_AWAY = (
    "this partition is away, so its instruments do not trade and its cash is frozen. Start its "
    "nodes",
    "home is away, so its instruments do not trade, its cash is frozen, and deposits, common "
    "changes and reinstatements are refused. Start its nodes",
)


class _AnsweringNode(NodeStatus):
    """Its `state_hash` is that of `event_seq_of_hash`, an event at which the nodes are compared."""

    reachable: bool
    lag: int
    http: str
    event_seq_of_hash: int | None


class _Alias(TypedDict, total=False):
    answered_by: int
    """Another node that answers at the address."""


class _SilentNode(_Alias):
    node_id: int
    reachable: bool
    http: str
    event_seq_of_hash: int | None
    state_hash: str | None


class _Facts(TypedDict):
    """The JSON of one partition. `_examine` adds the optional keys."""

    cluster_id: str | None
    leader: int | None
    quorum: bool
    durability: Durability | None
    nodes: list[_AnsweringNode | _SilentNode]
    topology: topology.Topology
    problem: str | None
    failures: NotRequired[list[str]]
    posttrade: NotRequired[PostTradeStatus]
    signers: NotRequired[list[SignerLag]]
    spares: NotRequired[list[Mapping[str, object]]]
    web_gateways: NotRequired[dict[str, str]]
    internal_errors: NotRequired[Sequence[Mapping[str, object]]]
    differing_keys: NotRequired[Sequence[str] | None]
    traders: NotRequired[Mapping[str, object]]
    warnings: NotRequired[list[str]]


class _Survey(NamedTuple):
    facts: _Facts
    answering: list[_AnsweringNode]
    silent: list[_SilentNode]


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
            lines.insert(0, WarningLine(_AWAY[each.partition == HOME]))
        lines = [with_partition(each.partition, line) for line in lines]
        if code == EXIT_OK:
            problems = [WarningLine(str(problem)) for problem in relay_problems(relays)]
            lines += problems or [f"{joined(relays)}: up to date"]
        found.append({"partition": each.partition, **facts, "relays": relays})
        shown += ["", table._replace(title=each.labelled(table.title)), *lines]
        codes.append(code)
    report(found[0] | {"partitions": found}, *shown[1:])
    return codes[0] if len(set(codes)) == 1 else EXIT_NO_QUORUM


def _examine(config: Config) -> tuple[_Facts, tuple[Table, *tuple[str, ...]], int]:
    """The facts of one partition, the same for people, and the exit code."""
    facts, answering, silent = _survey(config)
    table_rows = {node["node_id"]: _answering_cells(node) for node in answering}
    table_rows |= {node["node_id"]: _silent_cells(node) for node in silent}
    leader = f"leader: node {facts['leader']}" if facts["quorum"] else "NO QUORUM"
    title = f"{leader}; durability: {facts['durability']}"
    if not answering:
        title = "no node answers: is the exchange up?"
    members = facts["topology"]
    lines = [] if topology.is_plain(members) or not answering else [*topology.lines(members)]
    if any(node.get("event_seq") for node in answering):  # a new exchange has no rules before that
        lines += topology.upgrade_advice(members)
    stopped = [node["node_id"] for node in silent]
    facts["failures"] = failure_lines(config, stopped)
    lines += [WarningLine(sentence) for sentence in facts["failures"]]
    are_here = all(is_loopback(each.host) for each in config.node_addresses("node_http").values())
    if stopped and not (facts["quorum"] or facts["failures"] or are_here):
        lines.append(IF_ALL_STOP)
    lines += [facts["problem"]] if facts["problem"] else []
    lines += [WarningLine(f"{title}. {text}") for title, text in topology.problems(members)]
    lines += [
        WarningLine(
            f"node {node['answered_by']} answers at {node['http']}, the address of node "
            f"{node['node_id']}. Correct addresses.node_http, or remove node {node['node_id']} "
            "with `exchange cluster nodes`"
        )
        for node in silent
        if "answered_by" in node
    ]
    signers = [*answering]  # in the order of the table
    # An elected node that may not take orders is the only one that knows why.
    answering.sort(key=lambda node: node["node_id"] != (facts["leader"] or node.get("leader_id")))
    for node in answering:
        if node.get("replaying"):
            lines.append(f"node {node['node_id']} is replaying its journal, and joins afterwards")
        problems = [node.get("clock_warning"), node.get("disk_warning")]
        problems += node.get("snapshot_problem"), *node.get("damage", {}).values()
        lines += [WarningLine(f"node {node['node_id']}: {each}") for each in problems if each]
    for node in answering[:1]:  # all have the same warnings; the leader knows most about the others
        waits = [each["waits_for"] for each in answering if each.get("waits_for")]
        unheld = (UNHELD for each in answering if "unheld_loss" in each)  # only updated nodes know
        sentences = dict.fromkeys([*waits[:1], *unheld, *node.get("warnings", ())])
        lines += [WarningLine(sentence) for sentence in sentences]
        of_exchange = exchange_facts(node)
        if sentence := zone_warning(config, of_exchange.get("time_zone")):
            lines.append(WarningLine(sentence))
        lines += [WarningLine(sentence) for sentence in of_exchange.get("call_warnings", ())]
        if far_marks := of_exchange.get("far_marks"):
            lines += _mark_warnings(far_marks["total"], far_marks["symbols"])
        if debtors := of_exchange.get("gains_wait_for"):
            lines.append(
                WarningLine(
                    f"gains of other accounts cannot be withdrawn until the debts of "
                    f"{', '.join(debtors)} are covered: collect them, or bear the loss, and book "
                    "that with `exchange accounts deposit`"
                )
            )
        if debtors := of_exchange.get("undecided_defaults"):
            lines.append(
                WarningLine(
                    "payouts are frozen for a few days, because the trades of "
                    f"{', '.join(debtors)} lack cover: confirm or release them with "
                    "`exchange clearing freezes`"
                )
            )
    if config.partitions and facts["quorum"]:
        from replicated_exchange.exchange.commands.tied_sessions import stranded_orders

        lines += [WarningLine(sentence) for sentence in stranded_orders(config)]
    lines += hold_warnings(answering)
    lines += [WarningLine(node["signer_warning"]) for node in answering if "signer_warning" in node]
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
    lines += system.run(damage_warnings(config))
    facts["signers"] = system.run(signer_lags(config, signers))
    lines += signer_lines(facts["signers"], answering, config.audit.checkpoint_s)
    here = config.sites.here
    if facts["quorum"] and answering[0].get("active_site", here) == here:
        pairs = system.run(pair_statuses(config, answering[0].get("clients_with_spare", ())))
        facts["spares"] = [pair._asdict() for pair in pairs]
        lines += [*pair_lines(pairs), *(WarningLine(one.problem) for one in pairs if one.problem)]
        lines += _scaled_gateways(config, facts)
    errors = system.run(internal_errors(config)) if answering else []
    facts["internal_errors"] = errors
    lines += bug_warnings(errors)
    if config.sites.of_nodes and answering:
        from replicated_exchange.exchange.checks.site_files import compare_sites

        files = system.run(compare_sites(config))
        facts["differing_keys"] = None if files.unknown else files.keys
        lines += files.warnings()
    lines += [WarningLine(sentence) for sentence in settings_warnings(config)]
    if (traders := read_status(config)) is not None:
        facts["traders"] = traders
        lines.append(status_line(traders))
    facts["warnings"] = [line.sentence for line in lines if isinstance(line, WarningLine)]
    code = EXIT_OK if facts["quorum"] else EXIT_NO_QUORUM if answering else EXIT_UNREACHABLE
    table = Table(title, [table_rows[node["node_id"]] for node in facts["nodes"]])
    return facts, (table, *lines), code


def _scaled_gateways(config: Config, facts: _Facts) -> list[str]:
    """If the number of web gateways varies, add their states to `facts`, and return the lines."""
    gateways = config.processes(WEB)
    required = [each.name for each in gateways if not each.is_optional]
    if len(required) == len(gateways):
        return []
    why = system.run(reasons_of(config, gateways))
    absent = system.run(absent_among(gateways))
    facts["web_gateways"] = {
        each.name: "absent" if each.name in absent else why[each.name].reason or "ready"
        for each in gateways
    }
    present = {name: answer for name, answer in why.items() if name not in absent}
    ready = sum(answer.serves for answer in present.values())
    return [
        f"web gateways: {ready} ready; they scale from {len(required)} to {len(gateways)}",
        *(
            WarningLine(f"{name} is not ready ({answer.reason}): read its log")
            for name, answer in present.items()
            if not answer.serves
        ),
    ]


def _mark_warnings(total: int, symbols: Sequence[str]) -> list[str]:
    if not total:
        return []
    more = f" and {total - len(symbols):,} more" if total > len(symbols) else ""
    return [
        WarningLine(
            f"the marks of {', '.join(symbols)}{more} are far from their last prices or from "
            "other venues, so accounts may be valued wrongly, and liquidations may stall: see "
            "`exchange risk marks`"
        )
    ]


def _survey(config: Config) -> _Survey:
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
    survey: dict[int, _AnsweringNode | _SilentNode] = {}
    answering: list[_AnsweringNode] = []
    silent: list[_SilentNode] = []
    for node_id, address in addresses.items():
        found = statuses.get(node_id)
        is_alias = not found and node_id in aliases  # its hash would be that of the other node
        hashed = None if is_alias else hashes.get(node_id)
        event_seq_of_hash, digest = hashed or (None, None)
        if found:
            node: _AnsweringNode = {
                "reachable": True,
                **found,
                "lag": commit_index - found["applied_index"],
                "http": str(address),
                "event_seq_of_hash": event_seq_of_hash,
                "state_hash": digest,
            }
            answering.append(node)
            survey[node_id] = node
            continue
        alias: _Alias = {"answered_by": aliases[node_id]} if is_alias else {}
        missing: _SilentNode = {
            "node_id": node_id,
            "reachable": False,
            **alias,
            "http": str(address),
            "event_seq_of_hash": event_seq_of_hash,
            "state_hash": digest,
        }
        silent.append(missing)
        survey[node_id] = missing
    # Durability lists its modes from strongest to weakest; show the weakest.
    promises = [Durability(node["durability"]) for node in statuses.values()]
    facts: _Facts = {
        "cluster_id": next((node.get("cluster_id") for node in statuses.values()), None),
        "leader": leader,
        "quorum": has_quorum,
        "durability": max(promises, key=list(Durability).index, default=None),
        "nodes": [*survey.values()],
        "topology": topology.topology(statuses.values(), config.node_ids, config.observer_ids),
        "problem": problem,
    }
    return _Survey(facts, answering, silent)


def _answering_cells(node: _AnsweringNode) -> Cells:
    return {
        "node": node["node_id"],
        "role": node.get("role", "down"),
        "term": node.get("term"),
        "commit": node["commit_index"],
        "applied": node["applied_index"],
        "event_seq": node.get("event_seq"),
        "state hash": (node["state_hash"] or "")[:STATUS_HASH],
        "lag": node["lag"],
        "uptime": f"{node['uptime_s']:.0f} s",
    }


def _silent_cells(node: _SilentNode) -> Cells:
    unknown = "term", "commit", "applied", "event_seq", "state hash", "lag", "uptime"
    return {"node": node["node_id"], "role": "down", **dict.fromkeys(unknown)}
