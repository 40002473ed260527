"""promote, lost, rejoin: the verbs of an exchange with two sites."""

from __future__ import annotations

import asyncio
import json
from collections import Counter
from collections.abc import Collection, Generator, Iterable, Mapping, Sequence
from datetime import UTC
from itertools import groupby
from pathlib import Path
from typing import Final

import click

from replicated_exchange.cluster.gaps import UNHELD, Gaps
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.members.identity import listed
from replicated_exchange.cluster.members.membership import Promotion
from replicated_exchange.cluster.network.directory import FILE_NAME as NODES_FILE
from replicated_exchange.cluster.replication.new_history import is_restored
from replicated_exchange.cluster.settings import Address, WaitForDisk
from replicated_exchange.cluster.sites import promotion
from replicated_exchange.cluster.sites.fence import WITNESS, Fence, write_fence
from replicated_exchange.cluster.sites.link import Links, name_of
from replicated_exchange.cluster.sites.losses import (
    Loss,
    LostEvent,
    is_complete,
    lost_with_disks,
    most_complete,
    read_loss,
)
from replicated_exchange.cluster.sites.messages import Facts, Look, Question
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.storage.segment import JournalError
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.checks.site_files import compare_sites
from replicated_exchange.exchange.commands.cluster.site_settings import settings_at
from replicated_exchange.exchange.commands.nodes import operator_name, reason
from replicated_exchange.exchange.commands.options import (
    FOLDER,
    Failed,
    acting_verb,
    cli,
    config_option,
    config_verb,
    confirm,
    json_option,
    reraised,
    verb,
    yes_option,
)
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import NODE
from replicated_exchange.exchange.config.sites import check_here
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.machine.processes import running_pid
from replicated_exchange.exchange.terminal import streams
from replicated_exchange.exchange.terminal.output import (
    counted,
    joined,
    report,
    say,
    shown_zone,
    time_text,
)
from replicated_exchange.gateway.operations.described import described, outcome_text
from replicated_exchange.matching.types import Side
from replicated_exchange.oms.events import Event, EventKind, OrderExecuted
from replicated_exchange.oms.events.order_fields import OrderFields
from replicated_exchange.oms.events.schema import as_json as json_of
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.price import format_price
from replicated_exchange.posttrade.archive.actions import Actions

_DISK: Final = RealDisk()
_ASK_S: Final = 4.0
"""The lease of a lost site runs out meanwhile, so the silence of its nodes costs no time."""
_CHANGE_S: Final = 30.0
"""A node that starts the new history first applies the rest of its log."""
_PROGRESS_S: Final = 3.0
_LIST_AGAIN: Final = (
    "If that site takes orders, run `exchange recovery set-aside` for these files and start "
    "the old nodes, which write them again"
)
_SHOWN: Final = {
    EventKind.ORDER_ACCEPTED: "order",
    EventKind.ORDER_REPLACED: "replace",
    EventKind.ORDER_CANCELED: "cancel",
    EventKind.ORDER_EXECUTED: "execution",
    EventKind.OPERATOR_ACTED: "operator's command",
}


def _own_site(config: Config) -> str:
    if not config.sites.of_nodes:
        problem = "is not set, so this exchange has one site (docs/operate/disaster-recovery.md)"
        raise ConfigError("sites.of_nodes", problem, '["east", "east", "east", "west", ...]')
    check_here(config.sites)
    return config.sites.here


@acting_verb(cli, "site promote", "exchange site promote --planned")
@click.option("--planned", is_flag=True, help="Take over from a working site, without loss.")
@click.option("--site", metavar="NAME", help="The site to promote.  [default: sites.here]")
@click.option("--halt", is_flag=True, help="Halt the market instead of reopening it by an auction.")
@click.option(
    "--other-site-is-off",
    "is_off",
    is_flag=True,
    help="Without a witness, or at a third site: state that no node of another site runs or will "
    "be started.",
)
@click.option(
    "--force", is_flag=True, help="Promote even if a site is still active, or has later events."
)
@yes_option
def promote(
    config: Config,
    planned: bool,
    site: str | None,
    halt: bool,
    is_off: bool,
    force: bool,
    yes: bool,
) -> None:
    """Make this site the one that takes orders.

    Without --planned this is for a disaster: what the site has not received is lost, and an auction
    reopens the market. The command first says what the witness and the other site know of that
    loss. With --planned it asks only if the files of the sites differ. It is safe to repeat it.
    See docs/operate/disaster-recovery.md.
    """
    sites = config.sites
    site = site or _own_site(config)
    if site not in sites.of_nodes:
        raise click.UsageError(
            f"--site {site}: the sites are {joined(dict.fromkeys(sites.of_nodes))}"
        )
    if planned and (halt or is_off or force):
        raise click.UsageError("--planned loses nothing, and takes no option for a disaster")
    safety, is_logged = settings_at(config, site)
    has_witness = safety.witness is not None
    request = promotion.Request(
        config.cluster.id,
        site,
        config.node_sites,
        has_witness,
        call_s=0 if halt else sites.reopening_call_s,
        operator=operator_name(config),
        reason=reason(),
        forces=force,
        safety=safety if is_logged else None,
        may_be_reading=force and is_off,
    )

    def ask_operator(longest: Facts) -> None:
        if (safety.is_forced or not has_witness) and not is_off:
            waits = safety.wait_for_disk is WaitForDisk.ALWAYS and not safety.is_forced
            raise Failed(
                f"{'the witness is new' if has_witness else 'there is no witness'}, so nothing "
                f"{'but sites.wait_for_disk ' if waits else ''}keeps the other site from taking "
                "orders too. Switch it off or cut it from its members, then repeat with "
                "--other-site-is-off. Nothing was changed"
            )
        when = time_text(longest.time_ns, config.trading_day.time_zone)
        say(f"site {site} has the log up to event {longest.event_seq}, of {when}")
        confirm(yes, f"Promote site {site}? All later events are LOST", "nothing was changed")

    gaps = _warn_of_records(config) if site == sites.here else []
    files = system.run(compare_sites(config))
    for line in files.warnings():
        say(line)
    if files.unknown:
        say(f"the files of the sites were not compared: {files.unknown}")

    def ask_about_files() -> None:
        question = f"Members and records depend on these keys. Hand over to site {site} anyway?"
        confirm(yes or not files.keys, question, "nothing was changed")

    steps = promotion.hand_over(request, say, ask_about_files)
    if not planned:
        steps = promotion.promote(request, ask_operator, say, system.chance().randrange)
    begun_s = system.monotonic()
    with reraised(promotion.NotPromoted, Failed):
        result = system.run(_perform(config, steps, safety.witness))
    seconds = system.monotonic() - begun_s
    kept = result.promotion.kept_event_seq if result.promotion and not planned else None
    facts = {"site": site, "epoch": result.epoch, "leader": result.leader_id}
    facts |= {"changed": result.is_new, "kept_event_seq": kept, "seconds": round(seconds, 1)}
    leads = f"in epoch {result.epoch}; node {result.leader_id} leads"
    left = _left_behind(config, site, result.leader_id) if planned else {}
    facts |= {"left_behind": list(left), "incomplete_records": gaps, "differing_keys": files.keys}
    if not result.is_new:
        already = f"site {site} takes orders already, {leads}. Nothing was changed"
        report(facts, already, *left.values())
    elif planned:
        what = "No order or trade" if left or files.keys else "Nothing"
        lost = f"{what} was lost ({seconds:.1f} s)"
        report(facts, f"site {site} takes orders {leads}. {lost}", *left.values())
    else:
        market = f"An auction reopens the market in {request.call_s} s"
        if halt:
            market = "The market is halted: `exchange market auction` and `market resume` reopen it"
        waits = (
            "Payouts, settlement, liquidations and the router wait for `exchange recovery "
            "confirm-restore`"
        )
        if _is_unheld(config, result.leader_id):
            waits = f"WARNING: {UNHELD}"
        elif result.promotion and is_restored(result.promotion.kept_term):
            market = "The market is halted until the confirmation, as after every restore"
        report(
            facts,
            f"site {site} takes orders {leads} ({seconds:.1f} s)",
            f"Events after {kept} are lost; `exchange site lost` lists them at the other site. "
            f"{market}",
            waits,
        )


def _is_unheld(config: Config, leader_id: int) -> bool:
    """Whether the leader reports that nothing waits after the promotion."""
    nodes = Nodes(config)
    leader = {node: at for node, at in nodes.addresses.items() if node == leader_id}
    status = system.run(admin.ask_each(leader, "status", _ASK_S, nodes.tls)).get(leader_id)
    return isinstance(status, dict) and "lost_history" not in status


def _warn_of_records(config: Config) -> list[str]:
    """Name and return the parts whose records at this site are incomplete. That stops no
    promotion, because trading does not depend on them."""
    from replicated_exchange.exchange.folders.exchange_ids import has_own_archive
    from replicated_exchange.exchange.records.posttrade_status import post_trade_status

    if config.addresses.posttrade is None:
        return []
    parts = system.run(post_trade_status(config, 0, waits=True))["parts"]
    found = {name: part["problem"] or part.get("alert") for name, part in parts.items()}
    for name in (names := [name for name in found if found[name]]):
        say(f"WARNING: the part {name} of this site's records is incomplete: {found[name]}")
    if parts and has_own_archive(config):
        say(
            f"WARNING: the archive {config.archive.folder} will lack most of the time in which the "
            "other site has traded. Keep the archive of that site, too"
        )
    return names


def _left_behind(config: Config, site: str, leader_id: int) -> dict[str, str]:
    """What has not followed a planned hand-over, each with a sentence."""
    from replicated_exchange.exchange.wiring.site_copies import left_behind

    remedy = "They are copied when the post-trade processes of both sites run"
    if config.addresses.posttrade is None:
        remedy = "No post-trade process copies them: copy DATA/short-codes, if it exists"
    left = system.run(left_behind(config, site, leader_id))
    return {each: f"The latest {each} have not been copied to this site. {remedy}" for each in left}


async def _perform(
    config: Config,
    steps: Generator[promotion.Step, promotion.Answers, promotion.Result],
    witness: Address | None,
) -> promotion.Result:
    nodes = Nodes(config)
    addresses, tls = dict(nodes.addresses), nodes.tls
    if witness is not None:
        addresses[WITNESS] = witness
    quick, slow = (Links(addresses.__getitem__, tls, each_s) for each_s in (_ASK_S, _CHANGE_S))
    try:
        step = next(steps)
        while True:
            answers: promotion.Answers = {}
            if isinstance(step, float):
                await asyncio.tasks.sleep(step)
            else:
                answers = await _ask(slow if len(step) == 1 else quick, step)
            step = steps.send(answers)
    except StopIteration as end:
        result: promotion.Result = end.value
        return result
    finally:
        quick.close()
        slow.close()


async def _ask(links: Links, questions: Mapping[int, Question]) -> promotion.Answers:
    """Ask all targets at once, and name those that take long."""
    tasks = {to: asyncio.create_task(links.ask(to, each)) for to, each in questions.items()}
    waiting = set(tasks.values())
    while waiting:
        _, waiting = await asyncio.wait(waiting, timeout=_PROGRESS_S)
        if late := [name_of(target) for target, task in tasks.items() if task in waiting]:
            say(f"waiting for an answer from {joined(late)}")
    return {target: task.result() for target, task in tasks.items()}


def _losses(folders: Iterable[Path]) -> dict[Path, tuple[Loss, Iterable[LostEvent]]]:
    with reraised(JournalError, Failed):
        found = {folder: read_loss(_DISK, folder) for folder in folders if folder.is_dir()}
    return {folder: content for folder, content in found.items() if content is not None}


def _node_folders(config: Config) -> list[Path]:
    return [config.data_dir / each.name for each in config.processes(NODE)]


@verb(
    cli, "site lost", "exchange site lost --json > lost.jsonl", shared=[config_option, json_option]
)
@click.argument("folders", metavar="[DIR]...", type=FOLDER, nargs=-1)
def lost(config: Config, folders: Sequence[Path], as_json: bool) -> None:
    """List what the promotion of the other site has lost.

    A node of the old site writes its part when it learns of the promotion. Each DIR is the folder
    of such a node, or any folder with a copy of its file lost-events; the default is all nodes in
    the data folder. The list is complete with most of the old voters. --json prints every event,
    one on each line, as `exchange records events read` does.
    """
    found = _losses(folders or _node_folders(config))
    if not found:
        raise Failed(
            "no node here has learned of a promotion. Start the nodes of the old site while they "
            "can reach the other one, or name their folders. After `exchange site rejoin` "
            f"these are in {config.data_dir / 'aside'}. If their disks are lost, no list exists"
        )
    losses = [loss for loss, _ in found.values()]
    if len({(loss.cluster_id, loss.by) for loss in losses}) > 1:
        raise Failed(f"{joined(found)} are not all of the same promotion; name those that are")
    best = most_complete(losses)
    events = next(rows for loss, rows in found.values() if loss is best)
    certain = max(loss.committed_event_seq for loss in losses)
    problems = [_why_incomplete(losses)]
    if beyond := lost_with_disks(losses):
        problems.append(f"the list may lack events that were lost with disks: {beyond}")
    if (kept := _kept_now(config, best)) < best.by.kept_event_seq:
        problems.append(f"{_shortened(best.by, kept)}. {_LIST_AGAIN}")
    problem = "; ".join(filter(None, problems))
    if as_json:
        _print_json(events, certain)
    else:
        _print_text(best.by, list(events), certain, is_whole=not problem)
    if problem:
        raise Failed(problem)


def _kept_now(config: Config, loss: Loss) -> int:
    """The last event of the old history in the present log of the promoted site, which a restore or
    the loss of disks may have shortened since the file was written. If no node of that site
    answers, the file counts."""
    from replicated_exchange.exchange.backups.holdings import answering_nodes

    by = loss.by
    return max(
        (
            Gaps(each.get("event_gaps", ())).at_or_before(min(each["event_seq"], by.kept_event_seq))
            for each in answering_nodes(config).values()
            if each.get("site") == by.site and each.get("cluster_id") in (loss.cluster_id, "", None)
        ),
        default=by.kept_event_seq,
    )


def _shortened(by: Promotion, kept: int) -> str:
    return (
        f"the nodes of site {by.site} that answer now have this log only up to event {kept}, "
        f"so they also lack events {kept + 1} to {by.kept_event_seq}, which the files lost-events "
        "do not list"
    )


def _why_incomplete(losses: Sequence[Loss]) -> str:
    """Why these records of one promotion may not list every lost event; "" if they do."""
    best = most_complete(losses)
    if best.first_stored_event_seq > best.by.kept_event_seq + 1:
        return f"the nodes have deleted the events before {best.first_stored_event_seq}"
    if not is_complete(losses):
        return (
            f"the list may lack its end: it needs most of nodes {listed(best.voters)}, and has "
            f"only {listed(tuple(loss.node_id for loss in losses))}"
        )
    return ""


def _require_complete_list(data: Path, losses: Sequence[Loss]) -> None:
    """Records of the same promotion that an earlier rejoin has set aside count too."""
    problem = _why_incomplete(losses)
    if problem:
        earlier = (loss for loss, _ in _losses(data.glob("aside/*/node-*")).values())
        same = losses[0].cluster_id, losses[0].by
        problem = _why_incomplete([*losses, *(e for e in earlier if (e.cluster_id, e.by) == same)])
    if problem:
        raise Failed(
            f"`exchange site lost` has no complete list here: {problem}. Start the old nodes "
            "that have not learned of the promotion. If you have the list from several "
            "machines, or it cannot be completed, repeat with --force. Nothing was changed"
        )


def _print_json(events: Iterable[LostEvent], certain: int) -> None:
    for each in events:
        row = each._asdict() | {"event": json_of(each.event)}
        row["committed"] = each.event_seq <= certain
        streams.stdout().write(json.dumps(row, separators=(",", ":")) + "\n")


def _print_text(by: Promotion, events: list[LostEvent], certain: int, *, is_whole: bool) -> None:
    kept = f"has the events of this site up to event {by.kept_event_seq}"
    streams.echo(f"site {by.site} was promoted in epoch {by.epoch}, and {kept}")
    commands, zone = _commands(events), shown_zone() or UTC
    for each in events:
        if each.event[0] in _SHOWN:
            text = commands.get(each.event_seq) or _describe(each.event)
            doubt = "" if each.event_seq <= certain else "  (may never have been reported)"
            streams.echo(f"{each.event_seq}  {time_text(each.time_ns, zone)}  {text}{doubt}")
    if not events:
        streams.echo("nothing was lost" if is_whole else "the list is empty, but INCOMPLETE")
        return
    counts = Counter(each.event[0] for each in events)
    shown = ", ".join(counted(counts[kind], name) for kind, name in _SHOWN.items())
    total = f"{'' if is_whole else 'at least '}{counted(len(events), 'event')}"
    span_s = (events[-1].time_ns - events[0].time_ns) / 1e9
    streams.echo(f"lost: {total} of {span_s:.3f} s, among them {shown}")


def _commands(events: Iterable[LostEvent]) -> dict[int, str]:
    """The operators' commands by their event numbers, as `exchange audit list` shows them."""
    actions, texts = Actions(), {}
    for (_, time_ns), entry in groupby(events, lambda each: (each.log_index, each.time_ns)):
        actions.add(time_ns, [(each.event_seq, each.event) for each in entry])
    for event_seq, action in actions.found:
        row = described(action)
        reason_text = row["reason"] and f"reason {row['reason']!r}"
        parts = filter(None, [row["summary"], outcome_text(row), reason_text])
        texts[event_seq] = f"operator {action.operator!r}: {'; '.join(parts)}"
    return texts


def _describe(plain: Event) -> str:
    event = decode(plain)
    assert isinstance(event, OrderFields), "all other events of _SHOWN are operators' commands"
    what = EventKind(event.kind).name.removeprefix("ORDER_").lower()
    side = Side(event.side).name.lower().replace("_", " ")
    order = f"{event.owner} {event.cl_ord_id!r} {what}: {side}"
    if isinstance(event, OrderExecuted):
        traded = f"{event.last_qty} {event.symbol} at {format_price(event.last_price)}"
        return f"{order} {traded}, match {event.match_number}"
    limit = f" at {format_price(event.price)}" if event.price else ""
    return f"{order} {event.quantity} {event.symbol}{limit}"


async def _look_at_nodes(config: Config) -> dict[int, Facts]:
    """The facts of the nodes that answer."""
    nodes = Nodes.for_anybody(config)
    addresses = dict(nodes.addresses)
    links = Links(addresses.__getitem__, nodes.tls)
    try:
        answers = await _ask(links, dict.fromkeys(addresses, Look(config.cluster.id)))
    finally:
        links.close()
    return {node: each for node, each in answers.items() if isinstance(each, Facts)}


def _check_promoted_site(by: Promotion, nodes: Collection[Facts], *, forces: bool) -> None:
    """The folders of the old site are the only copy if the promoted site has lost its own."""
    if any(each.promotion_epoch >= by.epoch for each in nodes):
        return
    if not any(each.site == by.site for each in nodes):
        say(
            f"no node of site {by.site} answers. Keep what is set aside until this site has copied "
            "the log: it may be the only copy"
        )
    elif not forces:
        raise Failed(
            f"the nodes of site {by.site} that answer no longer have the log of its promotion, so "
            "the folders here may be the only copy of the exchange. Nothing was changed. See "
            "docs/operate/disaster-recovery.md, The promoted site is lost too; --force sets "
            "them aside anyway"
        )


def _announce_lacked(config: Config, loss: Loss, count: int, *, forces: bool) -> None:
    """Say what only these folders have. `count` events are in the list."""
    by, kept = loss.by, _kept_now(config, loss)
    if kept == by.kept_event_seq:
        bound = "at least " if loss.first_stored_event_seq > kept + 1 else ""
        say(f"the folders have {bound}{counted(count, 'event')} that site {by.site} lacks")
        return
    last = max(loss.last_event_seq, loss.committed_event_seq, by.kept_event_seq)
    say(f"the folders have events {kept + 1} to {last}, which site {by.site} lacks")
    if not forces:
        raise Failed(
            f"{_shortened(by, kept)}. Nothing was changed. {_LIST_AGAIN}. --force sets the folders "
            "aside without that list"
        )


def _is_replaced(site: str, losses: Collection[Loss], nodes: Collection[Facts]) -> bool:
    """Whether a promotion of the other site is proven, and no node says that this one is active."""
    newest = max(nodes, key=lambda each: each.epoch, default=Facts())
    if newest.active_site == site and all(newest.epoch >= each.by.epoch for each in losses):
        return False
    promotions = [*(each.by for each in losses), *newest.promotions[-1:]]
    return any(each.site != site for each in promotions)


@config_verb(cli, "site rejoin", "exchange site rejoin")
@click.option(
    "--force",
    is_flag=True,
    help="Proceed even if `exchange site lost` has no complete list here, or the promoted site "
    "has no log.",
)
@yes_option
def rejoin(config: Config, force: bool, yes: bool) -> None:
    """Prepare the old site to observe the promoted one.

    Run it on each machine of that site while its processes are stopped. The folders of nodes that
    have learned of the promotion, and those of the gateways, move to DATA/aside. At their next
    start the nodes copy the log. Nothing is deleted, and the gateways of the active site keep
    their folders.
    """
    from replicated_exchange.exchange.backups.process_folders import set_aside
    from replicated_exchange.exchange.data_files import KINDS, Rescue, is_top_name

    site = _own_site(config)
    data, found = config.data_dir, _losses(_node_folders(config))
    losses, nodes = (
        [loss for loss, _ in found.values()],
        system.run(_look_at_nodes(config)).values(),
    )
    ahead = [kind for kind in KINDS if kind.rescue is Rescue.KEPT_UNLESS_AHEAD]
    local = [each for each in config.local_processes() if (data / each.name).exists()]
    is_replaced = _is_replaced(site, losses, nodes)
    gateways = [each.name for each in local if is_replaced and is_top_name(each.name, ahead)]
    names = [*(folder.name for folder in found), *gateways]
    if running := [name for name in names if running_pid(config, name)]:
        raise Failed(f"{joined(running)} must be stopped first. Nothing was changed")
    unaware = [each.name for each in local if each.kind is NODE and data / each.name not in found]
    if not names or (unaware and not found):
        raise Failed(
            "no node here has learned of a promotion, so nothing shows that these folders are "
            "outdated. If this site was replaced, start its nodes while they can reach the other "
            "one. Nothing was changed"
        )
    if found:
        best = most_complete(losses)
        _check_promoted_site(best.by, nodes, forces=force)
        count = sum(1 for loss, rows in found.values() if loss is best for _ in rows)
        _announce_lacked(config, best, count, forces=force)
        has_voter = any(loss.node_id in loss.voters for loss in losses)
        if is_replaced and has_voter and not force:
            _require_complete_list(data, losses)
    confirm(yes, f"Move {joined(names)} to {data / 'aside'}?", "nothing was changed")
    with reraised(OSError, Failed), reraised(JournalError, Failed):
        others = data.glob(NODES_FILE) if is_replaced else ()
        aside = set_aside(data, [*(data / name for name in names), *others])
        # The nodes then only observe, until they have the promotion in their logs.
        for folder, (loss, _) in found.items():
            _DISK.make_directory(folder / "wal")
            write_fence(_DISK, folder / "wal", Fence(loss.cluster_id, loss.by.epoch, loss.by.site))
    lines = [f"moved to {aside}: {joined(names)}", "Start this site again: it copies the log"]
    if unaware and is_replaced:
        lines.append(f"{joined(unaware)} may not know of the promotion; if it stops, repeat this")
    report({"aside": str(aside), "moved": names}, *lines)
