"""skip-gap: lets the parts of the post-trade process pass events that are gone, or meet a bug."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import click

from replicated_exchange.exchange.commands.dates import local_calendar
from replicated_exchange.exchange.commands.options import (
    Failed,
    cli,
    config_verb,
    confirm,
    reraised,
)
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.terminal.output import report, say

if TYPE_CHECKING:
    from replicated_exchange.posttrade.skip_gap import PartGap

_SILENCE_S: Final = 60.0
_EFFECTS: Final = {
    "store": "Reports, statements and exports of that period will say that they are incomplete",
    "clearing": (
        "The ledger keeps its open items, and counts the trades of that period as settled. It "
        "lacks their fails, loans and penalties, so the nodes release nothing that they withhold "
        "until `exchange clearing accept-gap`"
    ),
    "surveillance": "That period gets no alerts",
    "history": "The historical data resumes at the start of the next trading day",
    "kafka": "Set kafka.first_event = {next} in exchange.toml, and restart the post-trade process",
    "notifications": "Run `exchange users notifications skip`",
}


@config_verb(cli, "recovery skip-gap", "exchange recovery skip-gap")
@click.option("--yes", is_flag=True, help="Do not ask for confirmation.")
def skip_gap(config: Config, yes: bool) -> None:
    """Let the post-trade process skip events that it cannot read.

    These are events that have been deleted or are damaged on all nodes, or the rest of a log entry
    in which a consumer has an internal error.

    It first lists the events and the period that each consumer of the post-trade process misses.
    The store, the ledger, surveillance and the historical data keep all their rows, and mark the
    period as incomplete. If an archive has the events, configure it instead. The post-trade process
    must run.
    """
    from replicated_exchange.cluster.members.access import OPERATOR
    from replicated_exchange.exchange.records.store_reader import operators_port
    from replicated_exchange.posttrade.consumer import Unavailable
    from replicated_exchange.posttrade.reports import remote

    if (port := operators_port(config, OPERATOR)) is None:
        problem = (
            "the command asks the post-trade process at this address. Without TLS it also needs "
            "DATA/web-logins.key of that machine"
        )
        raise ConfigError("addresses.posttrade_web", problem, '"127.0.0.1:8096"')
    with reraised(Unavailable, Failed):
        gaps: list[PartGap] = list(remote.ask(port, "list", {}, _SILENCE_S, remote.GAPS_PATH))
        for gap in gaps:
            say(_described(config, gap))
        if agreed := {gap["part"]: gap["event_seq"] for gap in gaps if gap["can_skip"]}:
            confirm(yes, f"Let {', '.join(agreed)} skip these events?", "nothing was changed")
            list(remote.ask(port, "skip", agreed, _SILENCE_S, remote.GAPS_PATH))
    sentence = "no consumer waits for deleted events" if not gaps else "nothing was skipped"
    if agreed:
        sentence = f"skipped by {', '.join(agreed)}; `exchange status` shows how far each is behind"
    report({"gaps": gaps, "skipped": list(agreed)}, sentence)


def _described(config: Config, gap: PartGap) -> str:
    from replicated_exchange.posttrade.missed_events import Missed

    missed = Missed(
        event_seq=gap["event_seq"],
        first_event_seq=gap["first_event_seq"],
        from_ns=gap["from_ns"],
        to_ns=gap["to_ns"],
    )
    first, last = missed.first_event_seq, missed.event_seq
    period = f", {missed.period(local_calendar(config).zone)}" if missed.from_ns else ""
    effect = _EFFECTS[gap["part"]].format(next=last + 1)
    if not gap.get("is_deleted", True):
        loss = f"would miss the events {first} to {last}"
        return f"{gap['part']} has an internal error at event {first}, and {loss}. {effect}"
    return f"{gap['part']} misses the events {first} to {last}{period}. {effect}"
