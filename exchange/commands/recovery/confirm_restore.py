"""confirm-restore: repeat what a loss of history has undone, and let the exchange continue."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, TypeAlias

import click

from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.cluster.gaps import SHARD_NUMBERS, Gap
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.replication.confirmed_losses import confirming_reason
from replicated_exchange.cluster.server.plain_text import plain
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.commands.nodes import (
    act_or_fail,
    ask_one,
    end_if_waiting,
    on_nodes,
    reason,
)
from replicated_exchange.exchange.commands.options import (
    PATH,
    ExitWith,
    Failed,
    acting_verb,
    cli,
    confirm,
    reraised,
    yes_option,
)
from replicated_exchange.exchange.commands.partition_turns import facts_of_each, home_last
from replicated_exchange.exchange.commands.records.events import event_reader
from replicated_exchange.exchange.commands.recovery.backup import EXISTING, key_option, keys_in
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import POST_TRADE
from replicated_exchange.exchange.folders.data_at_rest import check_encrypted, temporary_folders
from replicated_exchange.exchange.records.posttrade_status import post_trade_status
from replicated_exchange.exchange.terminal import streams
from replicated_exchange.exchange.terminal.output import (
    counted,
    first_lines,
    joined,
    report,
    say,
    wants_json,
    warn,
)
from replicated_exchange.gateway.all_partitions.nodes import AWAY
from replicated_exchange.oms.operators.confirmations import CONFIRMING
from replicated_exchange.oms.queries import catalog

if TYPE_CHECKING:
    from replicated_exchange.exchange.lost_events.copies import Places
    from replicated_exchange.exchange.lost_events.items import Item
    from replicated_exchange.exchange.lost_events.listing import UndoneFacts
    from replicated_exchange.posttrade.status import LaterEventsFacts, PartStatus

_ALL: Final = "all"
_LOOK_EVERY_S: Final = 0.2
_PATIENCE_S: Final = 20.0
_WATCHED_S: Final = 2.0
"""For so long a destination must have stood still."""
_OUTSIDE: Final = ("store", "clearing", "kafka", "archive", "notifications")
"""The parts of the post-trade process that may write outside the data folder."""

_UNREAD: Final = "unread-logs"
_SILENT: Final = "post-trade"
_UNBOOKED: Final = "unbooked-payments"
_CHECKS: Final = _UNREAD, _SILENT, _UNBOOKED

Parts: TypeAlias = "dict[str, PartStatus]"


class _Waivers:
    """The checks that the operator has waived, and those of them that have failed."""

    def __init__(self, allowed: Collection[str]) -> None:
        self._allowed = allowed
        self.used: list[str] = []

    def fail(self, check: str, finding: str, remedy: str) -> None:
        """Raise Failed, or warn if the check is waived."""
        if check not in self._allowed:
            raise Failed(f"the loss is not confirmed: {finding}. {remedy} --waive {check}")
        warn(f"WAIVED ({check}): {finding}")
        if check not in self.used:
            self.used.append(check)


def _events_or_all(_: click.Context, __: click.Parameter, said: Sequence[str]) -> list[str]:
    words = [word.strip() for each in said for word in each.split(",")]
    if wrong := [each for each in words if not re.fullmatch(f"{_ALL}|[0-9]{{1,19}}", each)]:
        raise click.BadParameter(f"{wrong[0]!r} is neither the number of an event nor `{_ALL}`")
    return words


@acting_verb(cli, "recovery confirm-restore", "exchange recovery confirm-restore")
@click.option("--list", "only_lists", is_flag=True, help="Only show what was undone.")
@click.option(
    "--copy",
    "named",
    type=EXISTING,
    multiple=True,
    metavar="PATH",
    help="Also read this copy: a later backup, an archive, or a folder with old data; repeatable.",
)
@click.option(
    "--include",
    type=PATH,
    multiple=True,
    metavar="DATA",
    envvar="EXCHANGE_BACKUP_INCLUDE",
    show_envvar=True,
    help="Another data folder of this exchange, which may have copies; repeatable.",
)
@key_option
@click.option(
    "--leave-out",
    multiple=True,
    metavar="EVENT",
    callback=_events_or_all,
    help="Never repeat this event of the list, or `all` of them; repeatable.",
)
@click.option(
    "--repeat",
    multiple=True,
    metavar="EVENT",
    callback=_events_or_all,
    help="Book this payment of a confirmed loss, or `all`, although the account has had other "
    "bookings since; repeatable.",
)
@click.option(
    "--waive",
    multiple=True,
    type=click.Choice([*_CHECKS]),
    help="Confirm although the folder of an old node cannot be read, the post-trade process does "
    "not answer, or a payment cannot be booked; repeatable.",
)
@click.option("--force", is_flag=True, help="Waive all three checks, with a warning for each.")
@yes_option
def confirm_restore(
    config: Config,
    only_lists: bool,
    named: tuple[Path, ...],
    include: tuple[Path, ...],
    key: Path | None,
    leave_out: list[str],
    repeat: list[str],
    waive: tuple[str, ...],
    force: bool,
    yes: bool,
) -> None:
    """Book again what a restore has undone, and confirm the loss.

    Run it after a restore, a rescue, a promotion with a loss, or the release of a partition. It
    lists the lost accounts, payments, buy-ins, sell-outs, fills at venues, kill switches, halts,
    revocations, replaced passwords and KYC findings that any copy shows, asks, and repeats each of
    them once. Then the market reopens, and payouts, routers and the destinations of the post-trade
    process continue. For a loss that is confirmed already, --yes repeats nothing without --copy or
    --repeat. See docs/operate/restore.md.
    """
    from replicated_exchange.exchange.commands.recovery import unreachable_orders

    _check_site(config)
    waivers = _Waivers(_CHECKS if force else waive)
    with reraised(ClientRefused, Failed):
        turns = _turns(config, named, include, key, repeat)
        left_out = _chosen(turns, "--leave-out", leave_out)
        _chosen(turns, "--repeat", repeat)
        for turn in sorted(turns, key=lambda each: (each.is_confirmed, each.config.partition)):
            turn.show(left_out, in_detail=only_lists)
        halted = unreachable_orders.halted_partitions([each.config for each in turns if each.gaps])
        locked_out = unreachable_orders.locked_out(halted, turns[-1].items(left_out))
        _warn_of_orders(locked_out, unreachable_orders.missing_gateways(halted, patience_s=0))
        if only_lists:
            report(_facts(config, turns))
            return
        is_requested = (bool(named or repeat) or not yes) and all(
            each.is_confirmed for each in turns
        )
        for turn in turns:
            turn.choose_to_book(left_out, is_requested=is_requested)
            turn.look_at_destinations(waivers)
        due = [each for each in turns if each.gaps or each.has_work(left_out)]
        if _ALL not in leave_out:
            _check_read(due, waivers)
        if due:
            _ask(due, left_out, yes=yes)
        waiting = [number for turn in due for number in turn.add_accounts(left_out)]
        warns = not waiting
        waiting += [number for turn in due for number in turn.book_again(left_out, warns=warns)]
        # An operator may have issued a key while the question was open.
        locked_out = unreachable_orders.locked_out(halted, turns[-1].items(left_out))
        waiting += unreachable_orders.cancel_orders(halted, locked_out)
    then = ". Then repeat this command" + ", to confirm the loss" * any(each.gaps for each in due)
    end_if_waiting(waiting, then, **({} if config.partitions else _facts(config, turns)))
    _check_booked(due, waivers)
    missing = unreachable_orders.missing_gateways(halted)
    halt = unreachable_orders.keep_halted(halted, missing) if missing else ""
    own_reason = reason()
    lines = [each.config.labelled(each.confirm(own_reason)) for each in turns]
    lines += (f"canceled the orders of {name}" for name in locked_out)
    orders = {"canceled_sessions": [*locked_out], "missing_gateways": missing}
    report({**_facts(config, turns), **orders, "waived": waivers.used}, *lines)
    if halt:
        warn(halt)
    if left := [each.config.full_name(name) for each in turns for name in each.still_waiting]:
        say(f"{joined(left)} still waited after {_PATIENCE_S:.0f} s: see `exchange status`")
        raise click.exceptions.Exit(1)


def end_replaced_credentials(config: Config) -> None:
    """Call when a restored or rescued exchange has started. Members can log in long before the
    confirmation, and so could the holder of a replaced password or a revoked key."""
    from replicated_exchange.exchange.lost_events.copies import Places

    click.get_current_context().meta.setdefault("reason", "replaced before the restore")
    try:
        rebooking = _Turn(config.of_partition(0), Places()).rebooking
        ended, waiting = rebooking.end_credentials() if rebooking else ([], [])
    except (*AWAY, ClientRefused, ConfigError, ExitWith) as error:
        warn(f"replaced passwords and revoked keys work until the confirmation: {error}")
        return
    for line in first_lines([plain(f"repeated: {each.text}") for each in ended]):
        say(line)
    if waiting:
        warn(
            f"{counted(len(waiting), 'change')} of these must still be approved by a second "
            "operator: see `exchange compliance approvals list`"
        )


def _turns(
    config: Config,
    named: Sequence[Path],
    data_folders: Sequence[Path],
    key: Path | None,
    repeat: Sequence[str],
) -> list[_Turn]:
    """Read all copies. A path that has none is a mistake, which must not pass for an empty list."""
    from replicated_exchange.exchange.backups.containers import as_folder
    from replicated_exchange.exchange.backups.manifest import BackupError
    from replicated_exchange.exchange.lost_events.copies import SINGLE_FILES, Places

    if key and named:
        check_encrypted(config, temporary_folders())
    with reraised(BackupError, Failed), ExitStack() as stack:
        paths = (each.parent if each.name in SINGLE_FILES else each for each in named)
        folders = [stack.enter_context(as_folder(each, keys_in(key), None)) for each in paths]
        places, (*others, home) = Places(folders, data_folders, key), home_last(config)
        last = _Turn(home, places, repeat)
        turns = [*(_Turn(each, places, repeat, last) for each in others), last]
    lists = [each.rebooking.undone for each in turns if each.rebooking]
    for path, folder in zip(named, folders, strict=True) if lists else ():
        copies = [each for undone in lists for each in undone.copies if each.is_in(folder)]
        if not any(each.spans or not each.problem for each in copies):
            found = copies[0].problem if copies else "no data of this exchange's history is there"
            raise Failed(f"--copy {path}: {found}. Name another copy. Nothing was confirmed")
    return turns


def _chosen(turns: Sequence[_Turn], option: str, words: Sequence[str]) -> set[int]:
    lists = (each.rebooking.undone for each in turns if each.rebooking)
    listed = {item.event_seq for undone in lists for item in undone.items}
    numbers = {int(each) for each in words if each != _ALL}
    if unknown := sorted(numbers - listed):
        raise click.UsageError(
            f"{option}: event {joined(unknown)} is not in the list, which --list shows"
        )
    return listed if _ALL in words else numbers


def _check_read(turns: Sequence[_Turn], waivers: _Waivers) -> None:
    """A passing error must not let a script confirm a list that lacks payments."""
    lists = (each.booking.undone for each in turns if each.gaps and each.booking)
    if unread := [place for undone in lists for place in undone.unread_logs()]:
        finding = f"{joined(unread)} cannot be read, and may have further payments"
        waivers.fail(_UNREAD, finding, "Remove the cause, or compare with the bank and add")


def _check_booked(turns: Sequence[_Turn], waivers: _Waivers) -> None:
    """Payouts must not start from balances that are known to be wrong."""
    lists = [each.booking.undone for each in turns if each.gaps and each.booking]
    if count := sum(item.is_unbooked for each in lists for item in each.diverged):
        waivers.fail(
            _UNBOOKED,
            f"the balances lack {counted(count, 'payment')} of a diverged log",
            "Book each that was made with `exchange recovery record-payment`, and repeat this "
            "command. To confirm without the others, add",
        )
    if events := [item.event_seq for each in lists for item in each.items if item.is_unbooked]:
        waivers.fail(
            _UNBOOKED,
            f"{counted(len(events), 'payment')} could not be booked, from event {events[0]} on",
            "Follow the warnings, and repeat this command. For a payment that you have booked by "
            "hand, add --leave-out EVENT. To confirm first, add",
        )


def _warn_of_orders(locked_out: Mapping[str, int], gateways: Sequence[str]) -> None:
    for session, event_seq in locked_out.items():
        warn(
            f"the confirmation CANCELS the orders of {session}, because a trader has lost the "
            f"access of event {event_seq}. To keep them, first give that command again"
        )
    for name in gateways:
        warn(
            f"{name} is not connected to the leader, and its members have open orders. Start it "
            "before the confirmation, or the market stays halted"
        )


def _ask(turns: Sequence[_Turn], left_out: set[int], *, yes: bool) -> None:
    if any(each.destinations or each.unknown for each in turns):
        streams.echo(
            "The store keeps the rows of these events in tables aside_*, and the archive keeps its "
            "segments. Consumers of Kafka, webhooks and mail are told that the events are void, "
            "which cannot be taken back.",
            err=wants_json(),
        )
    plans = (each.booking.plan(left_out) for each in turns if each.booking)
    count = sum(item.is_open for plan in plans for item in plan.items)
    what = f"should it repeat {counted(count, 'event')}" if count else "are these events lost"
    confirm(yes, f"Is this the real exchange, and {what}?", "nothing was confirmed")


def _facts(config: Config, turns: Sequence[_Turn]) -> Mapping[str, object]:
    return facts_of_each(config, {each.config.partition: each.facts() for each in turns})


class _Turn:
    """The steps for one partition. The list is that of its unconfirmed losses, or else of its
    latest one, of which a copy may turn up later."""

    def __init__(
        self, config: Config, places: Places, repeat: Sequence[str] = (), home: _Turn | None = None
    ) -> None:
        from replicated_exchange.exchange.commands.recovery.book_again import Rebooking

        self.config = config
        status = ask_one(config, catalog.STATUS)
        held = status.get("lost_history", {})
        losses = system.run(event_reader(config, None).gaps())
        self._latest = [gap for gap in losses if gap.kept or not config.partition][-1:]
        self.gaps: set[Gap] = {Gap(*each) for each in held.get("unconfirmed", ())}
        if unheld := on_nodes(config, admin.unheld_loss):
            self.gaps.add(unheld)
        listed = sorted(self.gaps) or self._latest
        cause = held.get("cause", "")
        of_home = home.rebooking if home and home.gaps else None
        is_late = not self.gaps and _ALL not in repeat
        insisted = {int(each) for each in repeat if each != _ALL}

        def is_doubted(event_seq: int) -> bool:
            return is_late and event_seq not in insisted

        self.rebooking: Rebooking | None = (
            Rebooking(config, listed, places, cause, of_home, is_doubted) if listed else None
        )
        self.booking = self.rebooking
        """None if this run only shows the list."""
        self.is_confirmed = not self.gaps
        self.destinations: dict[str, LaterEventsFacts] = {}
        self.unknown: list[str] = []
        self.still_waiting: list[str] = []
        self._confirmed: list[Gap] = []
        self._repeated: list[int] = []

    def _echo(self, line: str) -> None:
        streams.echo(self.config.labelled(line), err=wants_json())

    def items(self, left_out: set[int]) -> Sequence[Item]:
        """Those of an unconfirmed loss."""
        if self.rebooking is None or self.is_confirmed:
            return ()
        return self.rebooking.plan(left_out).items

    def show(self, left_out: set[int], *, in_detail: bool) -> None:
        if self.rebooking is None:
            self._echo("no events were lost")
            return
        zone = self.config.trading_day.time_zone
        for line in self.rebooking.plan(left_out).lines(zone, is_whole=True, in_detail=in_detail):
            self._echo(line)

    def choose_to_book(self, left_out: set[int], *, is_requested: bool) -> None:
        """An operator may have made up for a confirmed loss in ways that no comparison finds."""
        if not self.is_confirmed:
            return
        text = "the nodes do not wait for this loss, so its events may have been repeated by hand"
        if not is_requested:
            text += (
                ". Nothing of this list is repeated or left out: for that, run the command again "
                "without --yes, or with --copy"
            )
        if self.has_work(left_out):
            warn(self.config.labelled(text))
        self.booking = self.rebooking if is_requested else None

    def has_work(self, left_out: set[int]) -> bool:
        return self.booking is not None and self.booking.has_work(left_out)

    def look_at_destinations(self, waivers: _Waivers) -> None:
        """Print what they would lose, and add the gaps for which they wait."""
        latest = self._latest
        resumed = latest[0].resumed if latest else 1
        parts, self.unknown = _parts_at_rest(self.config, resumed, waivers)
        waiting = {
            name: one["later_events"] for name, one in parts.items() if "later_events" in one
        }
        self.destinations = waiting
        for name in self.unknown:
            why = parts[name]["problem"] or "it has not reached its destination yet"
            warn(f"it is not known what {name} would lose, and a confirmation covers it too: {why}")
        self.gaps.update(Gap(*each["gap"]) for each in waiting.values())
        if self.unknown or any(not each["is_of_copy"] for each in waiting.values()):
            self.gaps.update(latest)  # a consumer would wait for this one next
        for name, each in waiting.items():
            self._echo(f"{name}: {each['text']}")
        if advancing := [name for name, each in waiting.items() if each.get("is_advancing")]:
            raise Failed(
                f"nothing was confirmed: another exchange still writes to the destination of "
                f"{joined(advancing)}. If this is a rehearsal, stop it, and restore with "
                "--as-copy. Otherwise stop the other exchange, and repeat this command after 20 s"
            )

    def add_accounts(self, left_out: set[int]) -> list[int]:
        """Return the changes that wait for a second operator."""
        if self.booking is None:
            return []
        self._repeated, waiting = self.booking.add_accounts(left_out)
        return waiting

    def book_again(self, left_out: set[int], *, warns: bool) -> list[int]:
        """The same for the rest of the list."""
        if self.booking is None:
            return []
        repeated, waiting = self.booking.carry_out(left_out)
        self._repeated += repeated
        for each in self.booking.undone.items:
            if each.has_obstacle and warns:
                text = f"NOT REPEATED: event {each.event_seq}, {each.text}: {each.standing}"
                warn(self.config.labelled(text))
        return waiting

    def confirm(self, own_reason: str) -> str:
        """Return the sentence of the result."""
        repeated = [f"{counted(len(self._repeated), 'event')} repeated"] * bool(self._repeated)
        if not self.gaps:
            return "; ".join([*repeated, "nothing waits for a confirmation"])
        for gap in sorted(self.gaps):
            click.get_current_context().meta["reason"] = confirming_reason(gap, own_reason)
            act_or_fail(self.config, CONFIRMING, only=gap.resumed // SHARD_NUMBERS)
            self._confirmed.append(gap)
        self.still_waiting = _still_waiting(self.config)
        continuing = joined(name for name in self.destinations if name not in self.still_waiting)
        return "; ".join(
            [*repeated, "confirmed", *[f"continuing: {continuing}"] * bool(continuing)]
        )

    def facts(self) -> Mapping[str, object]:
        none: UndoneFacts = {"lost": [], "diverged": [], "copies": [], "unknown_after": []}
        return {
            **(self.rebooking.undone.facts() if self.rebooking else none),
            **{"repeated": self._repeated, "confirmed": self._confirmed},
            **{"destinations": self.destinations, "unknown": self.unknown},
            "still_waiting": self.still_waiting,
        }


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
        away: PartStatus = {
            "event_seq": 0,
            "problem": "the post-trade process of partition 0 does not answer",
        }
        parts[name] = of_home["parts"].get(name, away)
    return parts


def _parts_at_rest(config: Config, resumed: int, waivers: _Waivers) -> tuple[Parts, list[str]]:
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
            waivers.fail(
                _SILENT,
                f"the post-trade process does not answer at {config.addresses.posttrade}, and only "
                "it knows what each destination would lose",
                "Start it, and repeat the command. If it cannot start, and this is the real "
                "exchange, add",
            )
            return {POST_TRADE.name: {"problem": "it does not answer"}}, [POST_TRADE.name]
        system.sleep(_LOOK_EVERY_S)


def _still_waiting(config: Config) -> list[str]:
    deadline_s = system.monotonic() + _PATIENCE_S
    while True:
        left = [name for name, part in (_parts(config) or {}).items() if "later_events" in part]
        if not left or system.monotonic() > deadline_s:
            return left
        system.sleep(_LOOK_EVERY_S)
