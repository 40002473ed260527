"""The checks of two sites, from the statuses of the nodes."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from replicated_exchange.cluster.node_status import NodeStatus
from replicated_exchange.cluster.sites.safety import facts_of, value_text
from replicated_exchange.exchange.checks.site_files import REMEDY, Comparison
from replicated_exchange.exchange.config.process_table import MARKET_DATA, WITNESS
from replicated_exchange.exchange.connections.pairs import Reasons
from replicated_exchange.exchange.doctor.check import Check, Fault, of_faults, skipped
from replicated_exchange.exchange.doctor.machine import Machine
from replicated_exchange.exchange.records.posttrade_status import PostTradeStatus, post_trade_lines
from replicated_exchange.exchange.terminal.output import WarningLine, joined

_START: Final = "Start each, read data/log/NAME.log on its machine, and allow its HTTP port."

Statuses = Mapping[int, NodeStatus]


def processes(
    machine: Machine, reasons: Reasons, active_site: str | None, reading_site: str = ""
) -> Check:
    """`reasons` say why processes are not ready. At the other sites, the clients of the nodes must
    wait, except for market data at the reading site. `active_site` is None if there is one site, or
    no node answers."""
    sites = machine.config.sites
    twins = [
        each.name
        for each in machine.config.processes()
        if each.client_id and not (each.kind is MARKET_DATA and sites.here == reading_site)
    ]
    waits = active_site not in (None, sites.here)
    if sites.of_nodes and (not sites.here or [*machine.pids] == [WITNESS.name]):
        return skipped("peers.processes", "the witness need not reach the gateways of a site")
    waiting = [
        name for name in twins if waits and name in reasons and reasons[name].site == sites.here
    ]
    faults = []
    if missing := [name for name in reasons if name not in waiting]:
        state = "neither ready nor waiting" if waits else "not ready"
        faults.append(Fault(f"{state}: {joined(missing)}", _START))
    optional = [each.name for each in machine.config.processes() if each.is_optional]
    if waits and (serving := [name for name in twins if name not in (*reasons, *optional)]):
        remedy = "Correct sites.here or [addresses] in the file of each, and restart it."
        faults.append(
            Fault(f"ready, although site {active_site} is active: {joined(serving)}", remedy)
        )
    fine = f"{len(waiting)} processes wait, because site {active_site} is active"
    return of_faults(
        "peers.processes", faults, fine if waiting else "all other processes are ready"
    )


def checks(machine: Machine, statuses: Statuses) -> Iterator[Check]:
    """peers.sites and peers.settings."""
    of_sites = {node: status for node, status in statuses.items() if status.get("active_site")}
    if not of_sites:
        why = "the exchange has one site" if statuses else "no node answers"
        yield from (skipped(f"peers.{name}", why) for name in ("sites", "settings"))
        return
    active = next(iter(of_sites.values()))["active_site"]
    yield of_faults(
        "peers.sites", _sites(machine, of_sites), f"all nodes name site {active} as active"
    )
    agreed = "all files have the same witness, lease_s and wait_for_disk as the exchange"
    if any("site_settings" in status for status in of_sites.values()):
        yield of_faults("peers.settings", _settings(machine, of_sites), agreed)
    else:
        yield skipped("peers.settings", "the release of the nodes does not report them")


def records(waiting: PostTradeStatus | None) -> Check:
    """`waiting` is the status of the post-trade process of a waiting site."""
    name = "peers.records"
    if waiting is None:
        return skipped(name, "this file has no post-trade process that waits for its site")
    lines = post_trade_lines(waiting)
    remedy = (
        "Fix that before a promotion: see 'Records at the standby site' in "
        "docs/operate/second-site.md."
    )
    faults = [Fault(each.sentence, remedy) for each in lines if isinstance(each, WarningLine)]
    return of_faults(name, faults, lines[0] if lines else "this site keeps no records of its own")


def files(compared: Comparison) -> Check:
    """Whether the two sites would treat members and records alike."""
    if compared.unknown:
        return skipped("peers.files", compared.unknown)
    faults = [Fault(compared.text, f"{REMEDY}.")] if compared.keys else []
    return of_faults(
        "peers.files", faults, "both sites have the same clients, parts and destinations"
    )


def _sites(machine: Machine, statuses: Statuses) -> Iterator[Fault]:
    names = sorted({status["active_site"] for status in statuses.values()})
    for name in names if len(names) > 1 else ():
        nodes = joined(node for node, status in statuses.items() if status["active_site"] == name)
        remedy = (
            "See 'No site or both sites serve' in docs/operate/runbooks-sites.md, and keep all "
            "folders."
        )
        yield Fault(f"site {name} is active for node {nodes}", remedy)
    if cut_off := [
        node
        for node, one in statuses.items()
        if "witness" in one and not one["witness"]["reachable"]
    ]:
        remedy = (
            "Start the witness, and allow addresses.witness from both sites: a promotion needs it."
        )
        yield Fault(f"the witness does not answer node {joined(cut_off)}", remedy)
    here = machine.config.sites.here
    for node, status in statuses.items():
        if f"node-{node}" in machine.pids and status["site"] != here:
            yield Fault(
                f"node {node} of site {status['site']} runs here, but sites.here is {here!r}",
                "Give this machine the file of its own site, and restart its processes.",
            )


def _settings(machine: Machine, statuses: Statuses) -> Iterator[Fault]:
    """The nodes compare the files with which they have started. This file may be newer."""
    config = machine.config
    remedy = (
        "Correct the file and restart its nodes, or change the exchange with `exchange site set`."
    )
    written: Mapping[str, object] = facts_of(config.sites.safety(config.addresses.witness))
    for status in statuses.values():
        for sentence in status.get("files_that_differ", ()):
            yield Fault(sentence.partition(". ")[0], remedy)
        held: Mapping[str, object] = status.get("site_settings") or {}
        for key, value in held.items():
            if written.get(key, value) != value:
                found = f"this file has {key} = {value_text(written[key])}"
                yield Fault(f"{found}, but the exchange has {value_text(value)}", remedy)
