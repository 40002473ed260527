"""traders: simulated traders on a running exchange."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.settings import Address
from replicated_exchange.commands.bars_options import BarFiles, bars_options
from replicated_exchange.commands.play import symbols_in
from replicated_exchange.exchange.commands.nodes import (
    ask,
    by_partition,
    operator_name,
    partition_with,
)
from replicated_exchange.exchange.commands.options import (
    FILE,
    Failed,
    acting_verb,
    check_symbol,
    reraised,
)
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import Process
from replicated_exchange.exchange.machine import log, processes
from replicated_exchange.exchange.status.traders_status import NAME, TradersResult, read_status
from replicated_exchange.exchange.terminal.output import Table, listed, report, say
from replicated_exchange.oms.queries import catalog

if TYPE_CHECKING:
    from replicated_exchange.market.scenario import Scenario

MOST_SYMBOLS: Final = 200
_PACES: Final = (0.01, 10.0)
_BAR_LENGTHS: Final = ("1m", "5m", "15m", "1h", "1d")

logger = system.logger(__name__)


def _between(low: float, high: float) -> Callable[[Any, Any, float | None], float | None]:
    """Unlike click.FloatRange, it refuses nan."""

    def check(ctx: click.Context, param: click.Parameter, value: float | None) -> float | None:
        if value is not None and not low <= value <= high:
            raise click.BadParameter(f"{value:g} is not a number from {low:g} to {high:,.0f}")
        return value

    return check


def register(cli: click.Group) -> None:
    """Add the verb of this file."""

    @acting_verb(cli, "sim traders", "exchange sim traders --symbols AAPL,MSFT --scenario crash")
    @click.option("--seed", type=int, help="Seed of their decisions.  [default: a random one]")
    @click.option(
        "--symbols",
        multiple=True,
        metavar="A,B",
        callback=symbols_in,
        help=f"Trade these instruments, at most {MOST_SYMBOLS}.  [default: the first 20]",
    )
    @click.option(
        "--scenario", metavar="FILE", help="News, crashes, halts: a file, or the name of a sample."
    )
    @click.option(
        "--pace",
        type=float,
        callback=_between(*_PACES),
        help="Rate of orders; 1 is that of an actively traded stock.  [default: 1]",
    )
    @bars_options
    @click.option(
        "--first-bar",
        "start",
        metavar="DATE[THH:MM]",
        help="The first of --bars to play; earlier ones become the exchange's history.  "
        "[default: after half of them, at most 250]",
    )
    @click.option(
        "--bar-length",
        type=click.Choice(_BAR_LENGTHS),
        help="The time in which each of --bars is played.  [default: 1m]",
    )
    @click.option(
        "--seconds",
        type=float,
        callback=_between(0.1, 10**8),
        help="Stop after this time.  [default: at Ctrl-C]",
    )
    @click.option("--keep-orders", is_flag=True, help="Leave the last orders in the books.")
    @click.option(
        "--add-accounts",
        is_flag=True,
        help="Add the accounts even if the exchange has TLS, network addresses or four-eyes "
        "approval.",
    )
    @click.option("--remove", is_flag=True, help="Remove the traders' users and orders, and exit.")
    @click.option("--certificate", type=FILE, help="Client certificate and key (PEM), if required.")
    @click.option(
        "--wait",
        "wait_s",
        type=click.IntRange(0, 86_400),
        default=0,
        metavar="SECONDS",
        help="Wait this long for an exchange that is starting.",
    )
    @click.option("--supervised", type=int, default=None, hidden=True)
    def traders(
        config: Config,
        seed: int | None,
        symbols: list[str],
        scenario: str | None,
        pace: float | None,
        bars: BarFiles | None,
        start: str | None,
        bar_length: str | None,
        seconds: float | None,
        keep_orders: bool,
        add_accounts: bool,
        remove: bool,
        certificate: Path | None,
        wait_s: int,
        supervised: int | None,
    ) -> None:
        """Run simulated traders.

        Market makers and value, momentum and noise traders, and one that slices large orders, trade
        over OUCH on a running exchange. The first start adds their five house accounts, with
        simulated money: use the command only on a test exchange. Run it on the machine of an OUCH
        gateway.

        With --bars the market follows the candles of a file instead, one in each minute, and
        missing instruments are added. The same command continues where it has stopped.

        The traders wait through outages, halts and nights. Ctrl-C cancels their orders and prints
        their counts. Exit 1 if something prevents them from trading.
        """
        from replicated_exchange.market.live import bar_set_up, run, set_up
        from replicated_exchange.market.live.blotter import CannotTrade
        from replicated_exchange.market.live.driver import Access, Plan
        from replicated_exchange.market.population import REALISTIC_PACE
        from replicated_exchange.marketdata.candles.aggregation import INTERVALS
        from replicated_exchange.play.entries import Obstacle
        from replicated_exchange.play.members import gateway_tls

        def note(sentence: str) -> None:
            logger.info("%s", sentence)
            say(sentence if supervised is None else f"{NAME}: {sentence}")

        if supervised is not None:
            processes.end_with_parent(supervised)
        play, choice = bar_set_up.EMBEDDED_PLAY.get(), None
        if bars is not None:
            if scenario or pace:
                raise click.UsageError("--bars sets all prices: leave out --scenario and --pace")
            series = bars.read(symbols, is_live=True)
            with reraised(ValueError, click.UsageError):
                choice = bar_set_up.Choice.of(series, start, INTERVALS[bar_length or "1m"])
            for sentence in (f"{e.symbol}: {one}" for e in series.values() for one in e.notes):
                note(sentence)
        elif start or bar_length:
            raise click.UsageError("--first-bar and --bar-length describe bars: add --bars FILE")
        if followed := choice or play:
            symbols = list(followed.series)
        if len(symbols) > MOST_SYMBOLS:
            raise click.UsageError(
                f"--{'bars' if followed else 'symbols'} names {len(symbols):,} instruments, "
                f"but the maximum is {MOST_SYMBOLS}"
            )
        if running := read_status(config):
            raise Failed(
                f"the traders are running already, as pid {running['pid']}: stop them first"
            )
        set_up.wait_for_exchange(config, wait_s)
        deadline_s = system.monotonic() + wait_s
        held = set_up.patiently(lambda: set_up.held_by(config), deadline_s)
        if remove:
            removed = set_up.remove_traders(config, held)
            done = f"removed {listed(removed)} and their orders; the accounts stay"
            report({"removed": removed}, done if removed else "the exchange has no traders")
            return
        known = [each.symbol for each in held.instruments]
        for symbol in () if followed else symbols:
            check_symbol(symbol, known)
        episodes = () if scenario is None else _scenario(config, scenario, symbols, known)
        seed = system.chance().randrange(10**6) if seed is None else seed
        plan = Plan(seed, pace or REALISTIC_PACE, symbols, episodes)
        with reraised(CannotTrade, Failed), reraised(Obstacle, Failed):
            tls = gateway_tls(config, "ouch", certificate)
            places = _places(config, set_up.local_gateways(config), symbols, note)
            with processes.pid_file(config, NAME):
                with processes.writing_to(path := config.data_dir / "log" / f"{NAME}.log"):
                    as_json = config.log_format == "json"
                    if system.owns_process():
                        log.set_up(path, config.log_level, to_stderr=False, as_json=as_json)
                cash = set_up.CASH_FOR_BARS if followed else set_up.CASH
                password = set_up.patiently(
                    lambda: set_up.add_traders(
                        config, set_up.held_by(config), add_accounts, note, cash
                    ),
                    deadline_s,
                )
                if choice is not None:
                    play = set_up.patiently(
                        lambda: bar_set_up.prepare(config, choice, note), deadline_s
                    )
                note(f"seed {plan.seed}" if play else f"seed {plan.seed}, pace {plan.pace:g}")
                work = [
                    run.Place(
                        each,
                        Access(gateways, password, tls, each.addresses.marketdata_http),
                        plan._replace(symbols=own),
                    )
                    for each, gateways, own in places
                ]
                trading = run.trade(
                    config,
                    work,
                    operator=operator_name(config),
                    seconds=seconds,
                    keeps_orders=keep_orders,
                    say=note,
                    play=play,
                )
                facts = system.run(trading, is_busy=True)
        logger.info("stopped: %s", facts)
        if supervised is None:  # the stdout of `exchange up` has only its events
            report(facts, _table(facts))


def _places(
    config: Config,
    gateways: list[tuple[Config, Process]],
    symbols: list[str],
    note: Callable[[str], None],
) -> list[tuple[Config, list[Address], list[str]]]:
    """The partitions to trade in, each with its gateways on this machine and its part of `symbols`.
    Raises ExitWith if one of these symbols has no gateway."""
    groups = by_partition(config, symbols, str) if symbols else []
    named = {partition_with(config, own[0]).partition: own for own in groups}
    places = []
    for each in config.all_partitions():
        own = named.get(each.partition, [])
        addresses = [
            one.addresses["ouch"] for at, one in gateways if at.partition == each.partition
        ]
        absent = f"partition {each.partition} has no OUCH gateway on this machine"
        if own and not addresses:
            raise Failed(f"{absent}: run the traders of {listed(own)} on the machine of one")
        if addresses and (own or not symbols):
            places.append((each, addresses, own))
        elif not symbols:
            note(f"{absent}, so its instruments are not traded")
    return places


def _scenario(config: Config, name: str, named: list[str], known: list[str]) -> Scenario:
    """Raises UsageError, also for an episode that could not happen."""
    from replicated_exchange.market.live.driver import USUAL_SYMBOLS
    from replicated_exchange.market.scenario import Kind, ScenarioError, load_scenario

    with reraised(ScenarioError, click.UsageError):
        scenario = load_scenario(name, named or known[:USUAL_SYMBOLS])
    has_halts = any(each.kind is Kind.HALT for each in scenario)
    if has_halts and ask(config, catalog.PROPOSALS)["approvals"] > 1:
        raise click.UsageError(
            f"{name} has a halt, and resuming needs four-eyes approval on this exchange: choose a "
            "scenario without halts"
        )
    return scenario


def _table(facts: TradersResult) -> Table:
    rejected = ", ".join(f"{count:,} {why}" for why, count in facts["rejected"].items())
    values = {
        "instruments": listed(facts["symbols"]),
        **{name: f"{facts[name]:,}" for name in ("orders", "cancels", "fills", "shares")},
        "rejected": rejected or "none",
        "time": f"{facts['seconds']} s, with {facts['cpu_percent']} % of one core",
    }
    return Table.of_values(f"traders with seed {facts['seed']}", values)
