"""play: recorded order flow into a running exchange."""

from __future__ import annotations

import math
from pathlib import Path
from typing import Final

import click

from replicated_exchange.cluster.machine import system
from replicated_exchange.exchange.commands import payments
from replicated_exchange.exchange.commands.dates import clock_option
from replicated_exchange.exchange.commands.nodes import by_partition, operator_name, partition_with
from replicated_exchange.exchange.commands.options import (
    EXIT_USAGE,
    FILE,
    ExitWith,
    Failed,
    Function,
    changing_verb,
    reraised,
    yes_option,
)
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.terminal.output import report, warn
from replicated_exchange.oms.state.reference_data import is_symbol

_SLOWEST: Final = 0.001


def _speed(ctx: click.Context, param: click.Parameter, text: str) -> float:
    try:
        speed = math.inf if text.lower() == "max" else float(text.lower().removesuffix("x"))
    except ValueError:
        speed = math.nan
    if not speed >= _SLOWEST:
        raise click.BadParameter(
            f"{text!r} is neither max nor a number from {_SLOWEST}, such as 10"
        )
    return speed


def symbols_in(ctx: click.Context, param: click.Parameter, texts: tuple[str, ...]) -> list[str]:
    symbols = [symbol.strip() for text in texts for symbol in text.split(",")]
    for symbol in symbols:
        if not is_symbol(symbol):
            raise click.BadParameter(f"{symbol!r} is not a symbol; write a list as AAPL,MSFT")
    return list(dict.fromkeys(symbols))


def orderbook_options(function: Function) -> Function:
    """--orderbook and --no-orderbook; `chosen_orderbook` takes their values."""
    named = click.option(
        "--orderbook",
        type=FILE,
        help="LOBSTER's orderbook file for the messages.  [default: the one beside them]",
    )
    ignored = click.option(
        "--no-orderbook", is_flag=True, help="Ignore the orderbook file beside the messages."
    )
    return named(ignored(function))


def chosen_orderbook(orderbook: Path | None, no_orderbook: bool) -> Path | bool:
    if orderbook and no_orderbook:
        raise click.UsageError("give either --orderbook or --no-orderbook")
    return orderbook or not no_orderbook


def _partition_of(config: Config, symbols: list[str]) -> Config:
    """Raises ExitWith for symbols of several partitions, whose answers would have no order."""
    first, *others = by_partition(config, symbols, str)
    if others:
        raise Failed(
            f"one play concerns one partition, and {first[0]} and {others[0][0]} are in two: play "
            f"the instruments of each with --symbols, such as --symbols {','.join(first[:5])}"
        )
    return partition_with(config, first[0])


def register(cli: click.Group) -> None:
    """Add the verb of this file."""

    @changing_verb(cli, "sim play", "exchange sim play day.itch.gz --symbols AAPL,MSFT --speed 10")
    @click.argument("file", type=FILE)
    @click.option(
        "--symbols",
        multiple=True,
        metavar="A,B",
        callback=symbols_in,
        help="Play only these symbols. For a file without symbols: the instrument to play it in.  "
        "[default: all; the symbol in the name of a LOBSTER file]",
    )
    @orderbook_options
    @click.option(
        "--entry",
        type=click.Choice(["fix", "ouch"], case_sensitive=False),
        default="fix",
        show_default=True,
        help="Protocol of the orders.",
    )
    @click.option(
        "--speed",
        metavar="N|max",
        default="1",
        show_default=True,
        callback=_speed,
        help="Multiple of the recorded speed.",
    )
    @clock_option("--from", "Play earlier rows at full speed; they build the book.")
    @clock_option("--to", "End at this time of the file.")
    @click.option(
        "--add-instruments", is_flag=True, help="List missing instruments at the file's prices."
    )
    @click.option("--keep-orders", is_flag=True, help="Leave the last orders in the book.")
    @click.option(
        "--maker",
        metavar="NAME",
        default="",
        help="Session of the recorded orders.  [default: the last free one]",
    )
    @click.option(
        "--taker",
        metavar="NAME",
        default="",
        help="Session of the orders that execute them. Using the maker's session is fastest.  "
        "[default: a free one of another firm, else of another account]",
    )
    @click.option(
        "--passwords",
        type=FILE,
        help="CSV file of protocol, name, password.  [default: passwords.csv of `init --tls`]",
    )
    @click.option("--certificate", type=FILE, help="Client certificate and key (PEM), if required.")
    @yes_option
    def play(
        config: Config,
        file: Path,
        symbols: list[str],
        orderbook: Path | None,
        no_orderbook: bool,
        entry: str,
        speed: float,
        from_ns: int | None,
        until_ns: int | None,
        add_instruments: bool,
        keep_orders: bool,
        maker: str,
        taker: str,
        passwords: Path | None,
        certificate: Path | None,
        yes: bool,
    ) -> None:
        """Send recorded order flow to a running exchange.

        FILE is a LOBSTER message file, an ITCH 5.0 file, or Databento's MBO data as CSV; it may be
        compressed. One session enters the recorded orders, and another one trades with them where
        the file has an execution. The command also acts as an operator: it moves price bands to the
        file's prices and repeats recorded halts. Use it only on a test exchange.

        Ctrl-C cancels the open orders and prints the result so far. Exit 0 when the whole file was
        played, even with rejections; 1 if the file cannot be played on this exchange; 2 for a
        damaged file.
        """
        from replicated_exchange.play import display, run
        from replicated_exchange.play.entries import Obstacle
        from replicated_exchange.play.files import FlowFile
        from replicated_exchange.play.market import Market
        from replicated_exchange.play.members import Wishes
        from replicated_exchange.play.player import Pace
        from replicated_exchange.play.rows import FlowError
        from replicated_exchange.play.survey import survey_of

        if from_ns is not None and until_ns is not None and from_ns >= until_ns:
            raise click.UsageError("--from must be earlier than --to")
        flow = FlowFile(file, symbols, until_ns, chosen_orderbook(orderbook, no_orderbook))
        with reraised(FlowError, lambda text: ExitWith(EXIT_USAGE, f"{file}: {text}")):
            survey = survey_of(flow)
        wishes = Wishes(entry, maker, taker, passwords, certificate)
        plan = run.Plan(wishes, Pace(speed, from_ns or 0), add_instruments, keep_orders)
        config = _partition_of(config, list(survey.profiles))
        market = Market(config, operator_name(config), f"play {file.name}")
        with reraised(Obstacle, Failed):
            missing, logins = system.run(run.examine(market, survey, plan))
            doubts = [each.doubt for each in logins if each.doubt]
            payments.ask_about(doubts, "Play anyway?", "nothing was played", yes=yes)
            if doubts and not (yes or payments.is_terminal()):
                raise Failed("nothing was played. Name the sessions, or add --yes")
            playing = run.run(market, flow, survey, plan, missing, logins)
            facts, error, warnings = system.run(playing, is_busy=True)
            report(facts, *display.tables(facts))
            for sentence in warnings:
                warn(sentence)
            if error is not None:
                raise error
        if not facts["is_complete"]:
            raise click.Abort
