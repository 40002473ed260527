"""fair-access: delays and random batches for orders that take liquidity."""

from __future__ import annotations

from typing import Any, Final

import click

from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.cluster.gaps import SHARD_NUMBERS
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.reader import EventReader, Position
from replicated_exchange.exchange.commands.dates import (
    local_calendar,
    time_range,
    time_range_options,
)
from replicated_exchange.exchange.commands.nodes import act_or_fail, ask, concerned, partition_with
from replicated_exchange.exchange.commands.options import (
    Failed,
    acting_verb,
    cli,
    config_verb,
    reraised,
)
from replicated_exchange.exchange.commands.records.events import event_reader
from replicated_exchange.exchange.config.fair_access import rule_text
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.terminal.output import Cells, Table, report
from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import CommandKind, SetAccessRules
from replicated_exchange.oms.events import EventKind, HaltLocked, OrderReleased
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.state.fair_access import LONGEST_WAIT_MS, AccessRule
from replicated_exchange.posttrade.reports.races import Races

_TIME: Final = click.IntRange(1, LONGEST_WAIT_MS)
_SYMBOLS_MAX: Final = 200


@cli.group(
    "market fair-access", epilog="Example: exchange market fair-access set AAPL --delay-ms 3"
)
def fair_access() -> None:
    """Delay or batch the orders that take liquidity."""


@acting_verb(fair_access, "set", "exchange market fair-access set AAPL MSFT --delay-ms 3")
@click.argument("symbols", nargs=-1, required=True)
@click.option("--delay-ms", type=_TIME, help="Delay each marketable order by this time.")
@click.option("--batch-ms", type=_TIME, help="Collect marketable orders in batches of this length.")
@click.option("--off", is_flag=True, help="Turn the delay or the batches off.")
def set_rule(
    config: Config, symbols: tuple[str, ...], delay_ms: int | None, batch_ms: int | None, off: bool
) -> None:
    """Set the rule of instruments, also while they trade.

    Cancels and orders that only add liquidity do not wait. In a batch the firms take turns in a
    random sequence. Orders that wait already keep their release times.
    """
    if sum(map(bool, (delay_ms, batch_ms, off))) != 1:
        raise click.UsageError("give exactly one of --delay-ms, --batch-ms and --off")
    if len(symbols) > _SYMBOLS_MAX:
        raise click.UsageError(
            f"name at most {_SYMBOLS_MAX} instruments, or set the rules in exchange.toml and use "
            "`exchange config apply --changes`"
        )
    rules = tuple(AccessRule(each, delay_ms or 0, batch_ms or 0) for each in dict.fromkeys(symbols))
    act_or_fail(config, SetAccessRules(CommandKind.SET_ACCESS_RULES, rules))
    lines = (f"{rule.symbol} has {rule_text(rule)}" for rule in rules)
    report({"instruments": [rule._asdict() for rule in rules]}, *lines)


@config_verb(fair_access, "show", "exchange market fair-access show")
def show(config: Config) -> None:
    """List the instruments with a delay or batches, and the orders that wait now."""
    rows = ask(config, catalog.FAIR_ACCESS)
    shown = Table("fair access", rows) if rows else "no instrument has a delay or batches"
    report({"instruments": rows}, shown)


@config_verb(fair_access, "report", "exchange market fair-access report --from 1h --symbol AAPL")
@click.option("--symbol", default="", help="Only this instrument.")
@time_range_options
@click.option("--minutes", type=click.IntRange(1, 10**9), hidden=True)
def show_report(
    config: Config, symbol: str, start: str | None, end: str | None, minutes: int | None
) -> None:
    """Show the measured delay, and the latency and the won races of each firm.

    Orders of several firms race if they are on one side and wait at the same time. A firm's lag is
    the time by which it reached the log later than the first firm of a race. `halts` counts how
    often a firm's own kill switch or risk controls acted while its orders waited. A follower sends
    the events, so the report does not slow trading. --from also takes the number of an event.
    """
    kinds = int(EventKind.ORDER_RELEASED), int(EventKind.HALT_LOCKED)
    places, races = [partition_with(config, symbol)] if symbol else concerned(config), Races()
    first = None
    if start and start.isascii() and start.isdigit():
        first, start = click.IntRange(1, 2**63 - 1)(start), None
        places = [config.of_partition(first // SHARD_NUMBERS)] if config.partitions else places
    since_ns, end_ns = time_range(start, end, local_calendar(config))
    since_ns = max(since_ns, system.time_ns() - minutes * 60 * 10**9 if minutes else 0)

    async def read(reader: EventReader) -> None:
        last = (await reader.extent()).end
        if first and first > last.number:
            raise Failed(f"--from {first}: the last event is {last.number}")
        async for batch in reader.batches(Position(number=first - 1) if first else None, last):
            for _, event in batch.events if since_ns <= batch.time_ns < end_ns else ():
                if event[0] == EventKind.HALT_LOCKED:
                    if symbol in ("", (halt := wire.read(HaltLocked, event)).symbol):
                        races.take_halt(halt)
                elif symbol in ("", (order := wire.read(OrderReleased, event)).symbol):
                    races.take(batch.time_ns, order)

    with reraised(ClientRefused, Failed):
        for each in places:
            system.run(read(event_reader(each, None, kinds=kinds)))
    facts = races.facts()
    if not facts["instruments"]:
        report(
            facts,
            "no order has been delayed or batched: `exchange market fair-access show` lists "
            "the rules",
        )
        return
    report(
        facts,
        Table("instruments; times in ms", map(_shown, facts["instruments"])),
        Table("firms; times in ms", map(_shown, facts["firms"])),
    )


def _shown(row: Cells) -> Cells:
    def text(name: str, value: Any) -> Any:
        if value is None:
            return ""
        if name.endswith("_us"):
            return f"{value / 1_000:,.2f}"
        return f"{value:.1%}" if name == "won_share" else value

    return {name.removesuffix("_us"): text(name, value) for name, value in row.items()}
