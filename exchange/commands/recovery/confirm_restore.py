"""confirm-restore: let the destinations outside the data folder follow this exchange."""

from __future__ import annotations

from typing import Any, Final

import click

from replicated_exchange.cluster.confirmed_losses import confirming_reason
from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.cluster.gaps import SHARD_NUMBERS, Gap
from replicated_exchange.cluster.machine import system
from replicated_exchange.exchange import streams
from replicated_exchange.exchange.commands.nodes import act_or_fail, ask, reason
from replicated_exchange.exchange.commands.options import (
    Failed,
    acting_verb,
    cli,
    confirm,
    reraised,
    yes_option,
)
from replicated_exchange.exchange.commands.partition_turns import facts_of_each, home_last
from replicated_exchange.exchange.commands.records.events import event_reader
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.output import joined, report, say, wants_json, warn
from replicated_exchange.exchange.records.posttrade_status import post_trade_status
from replicated_exchange.oms.operators.confirmations import CONFIRMING
from replicated_exchange.oms.queries import catalog

_LOOK_EVERY_S: Final = 0.2
_PATIENCE_S: Final = 20.0
_WATCHED_S: Final = 2.0
"""For so long a destination must have stood still."""
_OUTSIDE: Final = ("store", "clearing", "kafka", "archive", "notifications")
"""The parts of the post-trade process that may write outside the data folder."""

Parts = dict[str, dict[str, Any]]


@acting_verb(cli, "recovery confirm-restore", "exchange recovery confirm-restore")
@yes_option
def confirm_restore(config: Config, yes: bool) -> None:
    """Confirm the loss of later events after a restore or a rescue.

    Until then the post-trade process writes nothing to PostgreSQL, Kafka, the archive, webhooks
    and mail. This command shows what each destination would lose, and lets all of them continue.
    It refuses while another exchange writes there. Run it only on the real exchange, never in a
    rehearsal. See docs/reference/restores.md.
    """
    _check_site(config)
    own_reason = reason()
    done = {each.partition: _confirm(each, own_reason, yes=yes) for each in home_last(config)}
    lines = (config.of_partition(number).labelled(text) for number, (_, text) in done.items())
    report(facts_of_each(config, {number: facts for number, (facts, _) in done.items()}), *lines)
    left = [
        config.of_partition(number).full_name(name)
        for number, (facts, _) in done.items()
        for name in facts["still_waiting"]
    ]
    if left:
        say(f"{joined(left)} still waited after {_PATIENCE_S:.0f} s: see `exchange status`")
        raise click.exceptions.Exit(1)


def _confirm(config: Config, own_reason: str, *, yes: bool) -> tuple[dict[str, Any], str]:
    """Confirm for the post-trade process of one partition. Returns the facts and a sentence."""
    with reraised(ClientRefused, Failed):
        losses = system.run(event_reader(config, None).gaps())
        latest = [gap for gap in losses if gap.kept or not config.partition][-1:]
        parts, unknown = _parts_at_rest(config, latest[0].resumed if latest else 1)
    waiting = {name: part["later_events"] for name, part in parts.items() if "later_events" in part}
    for name in unknown:
        cause = parts[name]["problem"] or "it has not reached its destination yet"
        warn(f"it is not known what {name} would lose, and a confirmation covers it too: {cause}")
    gaps = {Gap(*each["gap"]) for each in waiting.values()}.union(latest if unknown else ())
    if any(not each["is_of_copy"] for each in waiting.values()):
        gaps.update(latest)  # a part that has lost its later events would wait for this one next
    gaps.update(Gap(*each) for each in ask(config, catalog.LOST_HISTORY)["unconfirmed"])
    facts = {"confirmed": sorted(gaps), "destinations": waiting, "unknown": unknown}
    if not gaps:
        return facts | {"still_waiting": []}, "no destination waits for a confirmation"
    for name, each in waiting.items():
        streams.echo(config.labelled(f"{name}: {each['text']}"), err=wants_json())
    if advancing := [name for name, each in waiting.items() if each.get("is_advancing")]:
        raise Failed(
            f"nothing was confirmed: another exchange still writes to the destination of "
            f"{joined(advancing)}. If this is a rehearsal, stop it, and restore with --as-copy. "
            "Otherwise stop the other exchange, and repeat this command after 20 s"
        )
    streams.echo(
        "The store keeps the rows of these events in tables aside_*, and the archive keeps its "
        "parts. Consumers of Kafka, webhooks and mail are told that the events are void, which "
        "cannot be taken back.",
        err=wants_json(),
    )
    confirm(yes, "Is this the real exchange, and are these events lost?", "nothing was confirmed")
    for gap in sorted(gaps):
        click.get_current_context().meta["reason"] = confirming_reason(gap, own_reason)
        act_or_fail(config, CONFIRMING, only=gap.resumed // SHARD_NUMBERS)
    left = _still_waiting(config)
    continuing = [name for name in waiting if name not in left]
    text = f"confirmed; continuing: {joined(continuing)}" if continuing else "confirmed"
    return facts | {"still_waiting": left}, text


def _check_site(config: Config) -> None:
    """Only the post-trade process of the active site writes to the destinations."""
    from replicated_exchange.exchange.backups.holdings import answering_nodes

    here = config.sites.here
    nodes = answering_nodes(config, config.cluster.id).values() if here else ()
    newest: Any = max(nodes, key=lambda each: each.get("epoch", 0), default={})
    if (active := newest.get("active_site", here)) != here:
        raise Failed(
            f"site {active} is the active one, and only its post-trade process writes to the "
            f"destinations: run this command there. To trade at site {here}, first run "
            "`exchange site promote` here. Nothing was confirmed"
        )


def _parts(config: Config) -> Parts | None:
    if config.addresses.posttrade is None:
        return {}
    status = system.run(post_trade_status(config, 0))
    if not status["reachable"]:
        return None
    parts = {name: part for name, part in status["parts"].items() if name in _OUTSIDE}
    if config.partition and (home := config.of_partition(0)).notifications.is_enabled:
        from replicated_exchange.posttrade.notifications.watcher import watcher_name

        name, of_home = watcher_name(config.partition), system.run(post_trade_status(home, 0))
        away = {"event_seq": 0, "problem": "the post-trade process of partition 0 does not answer"}
        parts[name] = of_home["parts"].get(name, away)
    return parts


def _parts_at_rest(config: Config, resumed: int) -> tuple[Parts, list[str]]:
    """The parts, and the names of those that neither wait for a confirmation nor have reached the
    events from `resumed` on. A process that has just started needs a moment for one of the two."""
    deadline_s = system.monotonic() + _PATIENCE_S
    while True:
        parts, is_late = _parts(config), system.monotonic() > deadline_s
        if parts is not None:
            end = system.run(event_reader(config, None).extent()).end.number
            unknown = [
                name
                for name, part in parts.items()
                if not ("later_events" in part or part.get("drafted"))
                and not resumed <= part["event_seq"] <= end
            ]
            found = [part["later_events"] for part in parts.values() if "later_events" in part]
            is_watched = any(each.get("is_advancing") for each in found) or all(
                each.get("unchanged_s", _WATCHED_S) >= _WATCHED_S for each in found
            )
            if is_late or (is_watched and all(parts[name]["problem"] for name in unknown)):
                return parts, unknown
        if is_late:
            raise Failed(
                f"the post-trade process does not answer at {config.addresses.posttrade}, and only "
                "it knows what each destination would lose: start it, and repeat the command"
            )
        system.sleep(_LOOK_EVERY_S)


def _still_waiting(config: Config) -> list[str]:
    deadline_s = system.monotonic() + _PATIENCE_S
    while True:
        left = [name for name, part in (_parts(config) or {}).items() if "later_events" in part]
        if not left or system.monotonic() > deadline_s:
            return left
        system.sleep(_LOOK_EVERY_S)
