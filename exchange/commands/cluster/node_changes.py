"""nodes: the voters and observers of the cluster, and their changes while it trades."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Any, Final

import click

from replicated_exchange.cluster.errors import NotLeading
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.members.membership import (
    Member,
    Membership,
    NodesAnswer,
    membership_of,
)
from replicated_exchange.cluster.network.directory import FILE_NAME, Learned, keep_learned
from replicated_exchange.cluster.replication.node_plans import added_member, added_row
from replicated_exchange.cluster.server.tls import node_name
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.commands.nodes import act_or_fail, on_nodes
from replicated_exchange.exchange.commands.options import (
    Failed,
    acting_verb,
    cli,
    config_verb,
    confirm,
    reraised,
    yes_option,
)
from replicated_exchange.exchange.config.exposure import check_exposure
from replicated_exchange.exchange.config.file import Config, tcp_addresses
from replicated_exchange.exchange.terminal.output import Table, joined, program, report, say
from replicated_exchange.oms.commands import ChangeNodes, CommandKind

_POLL_S: Final = 0.05
_PROGRESS_S: Final = 3.0
_RECORD_S: Final = 5.0
_HOW_TO_GO_ON: Final = (
    "`exchange cluster nodes list` shows it, and `exchange cluster nodes cancel` ends it"
)

_wait_option = click.option(
    "--wait",
    "wait_s",
    type=click.FloatRange(0, 86_400),
    default=600.0,
    show_default=True,
    help="Seconds to wait for the end of the change, which continues afterwards; 0: do not wait.",
)


@cli.group("cluster nodes", epilog="Example: exchange cluster nodes list")
def nodes() -> None:
    """Show, add, remove or replace nodes while the exchange trades.

    The log holds the nodes from the first change on: leave exchange.toml as it is. Gateways and
    tools learn the new addresses by themselves. With four-eyes approval, a change waits
    for a second operator. See docs/operate/resize.md.
    """


@config_verb(nodes, "list", "exchange cluster nodes list")
def list_nodes(config: Config) -> None:
    """Show the voters and observers, and what a change waits for."""
    with reraised(ValueError, Failed):
        facts = on_nodes(config, _ask)
    _keep(config, facts)
    _report(facts)


@acting_verb(
    nodes, "add", "exchange cluster nodes add host-4 host-5 --reason 'survive two failures'"
)
@click.argument("places", metavar="HOST[:PORT,PORT,PORT]...", nargs=-1, required=True)
@click.option("--observer", is_flag=True, help="The new nodes follow the log without a vote.")
@click.option(
    "--site", metavar="NAME", help="The site of the new nodes.  [default: the active one]"
)
@_wait_option
@yes_option
def add(
    config: Config,
    places: tuple[str, ...],
    observer: bool,
    site: str | None,
    wait_s: float,
    yes: bool,
) -> None:
    """Add a node at each HOST.

    The ports are those for nodes, for clients and for HTTP; by default they continue the ports in
    exchange.toml. A new node gets the next number, copies the log as an observer, and votes once it
    has caught up. `exchange up` starts a node on its machine; start any other one yourself.
    Nodes of the waiting site remain observers. The command asks first if nodes have been added at
    all these hosts before.
    """
    names = dict.fromkeys([*config.sites.of_nodes, *config.node_sites.values()])
    if site is not None and site not in names:
        known = f"the sites are {joined(names)}" if names else "sites.of_nodes is not set"
        raise click.UsageError(f"--site {site}: {known}")
    _change(config, places, (), wait_s, vote=not observer, site=site, may_repeat=yes)


@acting_verb(nodes, "remove", "exchange cluster nodes remove 4 5")
@click.argument("node_ids", metavar="NODE...", type=int, nargs=-1, required=True)
@_wait_option
def remove(config: Config, node_ids: tuple[int, ...], wait_s: float) -> None:
    """Remove nodes, which then stop.

    The leader may be among them. At least three voters remain, and a majority of them must work.
    The waiting site keeps three nodes too, of which all but one must work.
    The folders of removed nodes are kept, and their numbers are not used again.
    """
    _change(config, (), node_ids, wait_s)


@acting_verb(nodes, "replace", "exchange cluster nodes replace 3 host-4")
@click.argument("node_id", metavar="NODE", type=int)
@click.argument("place", metavar="HOST[:PORT,PORT,PORT]")
@_wait_option
def replace(config: Config, node_id: int, place: str, wait_s: float) -> None:
    """Replace a node, running or not, by a new one at HOST.

    The new node gets the next number. It takes the place of the old one when it has caught up.
    """
    _change(config, (place,), (node_id,), wait_s)


@acting_verb(nodes, "cancel", "exchange cluster nodes cancel")
def cancel(config: Config) -> None:
    """Cancel a pending change: the present nodes stay, and the joining nodes are removed."""
    _change(config, (), (), _RECORD_S)


# --- a change ---


def _change(
    config: Config,
    places: Sequence[str],
    removed: Sequence[int],
    wait_s: float,
    *,
    vote: bool = True,
    site: str | None = None,
    may_repeat: bool = True,
) -> None:
    with reraised(ValueError, Failed):  # the role may be missing
        current = membership_of(on_nodes(config, _ask)["membership"])
    old = current.find(removed[0]) if places and removed else None
    active = current.site or config.node_sites.get(current.voter_ids[0], "")
    site = site or (active if old is None else old.site or config.node_sites.get(old.id, ""))
    vote = vote and site in ("", active) and old not in current.observers
    numbered = enumerate(places, current.last_id + 1)
    added = [_member_at(config, place, node_id, site) for node_id, place in numbered]
    rows, gone = tuple(map(added_row, added)), tuple(sorted({*removed}))
    with reraised(ValueError, lambda text: Failed(f"{text}. Nothing was changed")):
        planned = membership_of(on_nodes(config, _ask, "plan", rows, gone, vote))
        if earlier := _added_before(config, current, places):
            confirm(may_repeat, f"{earlier}. Add further nodes there?", "nothing was changed")
        if added:
            _compare_states(config, gone)
        _prepare(config, planned, added)
        serial = current.serial or on_nodes(config, _record)
    with _reporting(f"the change may have started: if so, {_HOW_TO_GO_ON}"):
        act_or_fail(config, ChangeNodes(CommandKind.CHANGE_NODES, serial, rows, gone, vote))
    with _reporting(f"the change is in the log, and goes on: {_HOW_TO_GO_ON}"):
        facts = on_nodes(config, _ask)
        _keep(config, facts)
        for member in added:
            say(
                f"node {member.id} has joined as an observer. Unless `exchange up` runs on "
                f"{member.raft.host}, start it there: {program()} run node --id {member.id}"
            )
        awaited = [each.id for each in added if removed and not vote]
        facts = on_nodes(config, _wait, facts, awaited, wait_s)
    _keep(config, facts)
    _report(facts)
    now, wanted = membership_of(facts["membership"]), planned.wanted or planned.voter_ids
    stays = any(now.find(node) for node in gone) or not all(now.find(one.id) for one in added)
    if now.is_changing:
        if wait_s:
            raise Failed(
                f"the change has not ended within {wait_s:g} s, and continues: {_HOW_TO_GO_ON}"
            )
    elif now.voter_ids != wanted or stays:
        raise Failed("the change was canceled: `exchange audit list` shows by whom")
    elif wait_s and (late := _late(facts, awaited)):
        raise Failed(f"node {gone[0]} has been replaced, but {late}. Start it")
    elif len(wanted) % 2 == 0:
        say(f"{len(wanted)} voters survive no more failures than {len(wanted) - 1}")


def _compare_states(config: Config, gone: Sequence[int]) -> None:
    """Raise ExitWith if a new node could copy a wrong state. It copies that of the leader, so a
    node that leaves may differ only while it does not lead."""
    hashes = on_nodes(config, admin.state_hash)
    leader = on_nodes(config, _ask)["leader"]
    sources = {mark for node, mark in hashes.items() if node == leader or node not in gone}
    if len(sources - {None}) > 1:
        raise Failed(
            "the nodes have different states, and a new node could copy the wrong one. Nothing was "
            "changed. Find the node that differs with `exchange cluster hash`, and stop it first: "
            "see 'State hashes differ' in docs/operate/runbooks-nodes.md"
        )


def _added_before(config: Config, current: Membership, places: Sequence[str]) -> str:
    """Name the nodes that earlier commands have added, if there is one for each of these hosts. A
    place with ports cannot be taken twice."""
    hosts, written = Counter(map(str.lower, places)), len(config.addresses.node_raft)
    found = [one for one in current.nodes if one.id > written and one.raft.host.lower() in hosts]
    if hosts - Counter(one.raft.host.lower() for one in found):
        return ""
    return "; ".join(f"node {one.id} has been added at {one.raft.host} already" for one in found)


@contextlib.contextmanager
def _reporting(state: str) -> Iterator[None]:
    """Add the state of the change to an interruption, or to a failure to reach the leader."""
    try:
        yield
    except KeyboardInterrupt, asyncio.CancelledError:
        say(state)
        raise
    except (admin.Unreachable, admin.NoQuorum) as error:
        raise type(error)(f"{error}; {state}") from error


def _member_at(config: Config, place: str, node_id: int, site: str) -> Member:
    host, has_ports, written = place.partition(":")
    example = "such as host-4 or host-4:7004,7104,7204"
    if not host or not host.isprintable() or " " in host:
        raise click.UsageError(f"{place!r} does not start with a host, {example}")
    if has_ports:
        texts = written.split(",")
        if len(texts) != 3 or not all(text.isdecimal() and len(text) <= 5 for text in texts):
            raise click.UsageError(f"{place!r} needs three ports or none, {example}")
        ports = [int(text) for text in texts]
    else:
        lists = config.addresses.node_raft, config.addresses.node_client, config.addresses.node_http
        # Nodes with equal ports have a machine each.
        step = (node_id - len(lists[0])) * (len({each.port for each in lists[0]}) > 1)
        ports = [addresses[-1].port + step for addresses in lists]
    member = added_member((node_id, host, *ports, site))
    for address, key in tcp_addresses(config):
        if address in member[1:4] and not key.startswith("node_"):
            raise click.UsageError(
                f"{address} is also addresses.{key}: name other ports, {example}"
            )
    return member


def _prepare(config: Config, planned: Membership, added: Sequence[Member]) -> None:
    """Ensure that the new nodes can start. Raises ConfigError if their ports would be unsafe."""
    if added:
        check_exposure(
            dataclasses.replace(config, learned=planned), {node_name(each.id) for each in added}
        )
    if config.tls.authority is None:
        return
    from replicated_exchange.exchange.folders.certificates import add_certificate

    for name in (node_name(member.id) for member in added):
        if not (config.tls.certificates / f"{name}.pem").exists():
            try:
                say(f"made {add_certificate(config.tls.certificates, name)} and its key")
            except OSError as error:
                say(
                    f"{name} needs {name}.pem and {name}.key in its tls.certificates: sign a "
                    f"certificate for the DNS name {name} with the key of the certificate "
                    f"authority. None was made here: {error.strerror} ({error.filename})"
                )


async def _ask(addresses: admin.Addresses, *request: Any, tls: admin.Tls) -> Any:
    """The leader's answer to ("nodes", ...). Raises ValueError with its reason."""
    asked = ("change_nodes", *request) if request else ("nodes",)
    deadline_s = system.monotonic() + _RECORD_S
    while True:  # the leader may change between the two questions, and may even be removed
        leader = await admin.find_leader(addresses, tls, wait_s=_RECORD_S)
        try:
            return await admin.query(addresses[leader], "node", asked, node_id=leader, tls=tls)
        except (NotLeading, admin.Unreachable) as error:
            if system.monotonic() > deadline_s:
                raise admin.Unreachable(str(error)) from error
        await asyncio.tasks.sleep(_POLL_S)


async def _record(addresses: admin.Addresses, *, tls: admin.Tls) -> int:
    """Let the leader write the configured nodes into the log, and return their serial."""
    await _ask(addresses, "record", tls=tls)
    deadline_s = system.monotonic() + _RECORD_S
    while not (serial := membership_of((await _ask(addresses, tls=tls))["membership"]).serial):
        if system.monotonic() > deadline_s:
            raise admin.NoQuorum(f"the leader has not committed within {_RECORD_S:g} s")
        await asyncio.tasks.sleep(_POLL_S)
    return serial


async def _wait(
    addresses: admin.Addresses,
    facts: NodesAnswer,
    awaited: Sequence[int],
    wait_s: float,
    *,
    tls: admin.Tls,
) -> NodesAnswer:
    """Return the facts at the end of the change, or after `wait_s`. Under rules 5 an observer is
    replaced at once, so the nodes `awaited` must work, too."""
    begun_s = said_s = system.monotonic()
    while system.monotonic() - begun_s < wait_s:
        late = _late(facts, awaited)
        if not (membership_of(facts["membership"]).is_changing or late):
            break
        if system.monotonic() - said_s > _PROGRESS_S and (why := facts["waits_for"] or late):
            said_s = system.monotonic()
            say(f"waiting: {why}")
        await asyncio.tasks.sleep(_POLL_S)
        try:
            facts = await _ask(addresses, tls=tls)
        except (admin.Unreachable, admin.NoQuorum) as error:  # the next leader continues
            facts["waits_for"] = str(error)
    return facts


def _late(facts: NodesAnswer, awaited: Sequence[int]) -> str:
    return "; ".join(f"node {node} {fault}" for node, fault in facts["faults"] if node in awaited)


def _keep(config: Config, facts: NodesAnswer) -> None:
    membership = membership_of(facts["recorded"] or Membership())
    if membership.serial and (config.source is not None or config.data_dir.exists()):
        try:
            keep_learned(config.data_dir, Learned(facts["cluster_id"], membership))
        except OSError as error:
            say(f"{FILE_NAME} was not written, so a node cannot start here yet: {error}")


def _report(facts: NodesAnswer) -> None:
    now, faults = membership_of(facts["membership"]), dict(facts["faults"])
    found = [
        {
            "node": member.id,
            "part": _part(now, member, facts["leader"]),
            "raft": str(member.raft),
            "client": str(member.client),
            "http": str(member.http),
            "site": member.site or None,
            "problem": faults.get(member.id),
        }
        for member in now.nodes
    ]
    hidden = () if any(member.site for member in now.nodes) else ("site",)
    rows = [{key: one[key] for key in one if key not in hidden} for one in found]
    shown = {
        "epoch": now.epoch,
        "leader": facts["leader"],
        "voters": now.voter_ids,
        "observers": now.observer_ids,
        "wanted": now.wanted,
        "joining": now.joining,
        "leaving": now.leaving,
        "waits_for": facts["waits_for"],
        "nodes": found,
    }
    lines = []
    if now.is_changing:
        why = f": {facts['waits_for']}" if facts["waits_for"] else ""
        what = f"to voters {joined(now.wanted)}" if now.wanted else "of the observers"
        lines.append(f"The change {what} waits{why}")
    report(shown, Table(f"epoch {now.epoch}, voters {joined(now.voter_ids)}", rows), *lines)


def _part(now: Membership, member: Member, leader: int) -> str:
    part = "leader" if member.id == leader else "voter" if member in now.voters else "observer"
    if member.id in now.leaving:
        return f"{part}, leaving"
    joins = member in now.observers and member.id in (*now.wanted, *now.joining)
    return f"{part}, joining" if joins else part
