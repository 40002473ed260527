"""strategy run: a user's strategy on a running exchange."""

from __future__ import annotations

import contextlib
import random
import signal
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

import click

from replicated_exchange.commands import strategy_files as files
from replicated_exchange.exchange.commands.gateway_options import (
    api_key,
    cacert_option,
    gateways_of,
    url_option,
    warn_without_tls,
)
from replicated_exchange.exchange.commands.options import (
    EXIT_NO_QUORUM,
    EXIT_UNREACHABLE,
    ExitWith,
    Failed,
    config_verb,
)
from replicated_exchange.exchange.commands.parameters import Command
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.terminal.output import say

_OF_A_BACKTEST: Final = {
    "--runs": "a live market cannot be repeated",
    "--pace --scenario": "start simulated traders with `exchange sim traders`",
    "--bars --to": "play bars with `exchange sim traders --bars`, and add --interval 1m here",
    "--flow --from": "play recorded flow with `exchange sim play`",
    "--cash --margin --no-margin": "the account of the API key has its own cash and type",
    "--delay-ms": "the network sets the delay",
    "--add-fee --remove-fee": "the account pays the fees of its tier",
}
"""Why a running exchange cannot take these options."""


class _LiveCommand(Command):
    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        try:
            return super().parse_args(ctx, args)
        except click.NoSuchOption as error:
            for options, why in _OF_A_BACKTEST.items():
                if error.option_name in options.split():
                    problem = f"{error.option_name} is for `exchange backtest`. Leave it out here"
                    raise click.UsageError(f"{problem}: {why}", ctx) from None
            raise


def register(cli: click.Group) -> None:
    """Add the commands of this file."""

    @cli.group("sim strategy", epilog="Example: exchange sim strategy run quoter.py --symbols AAPL")
    def group() -> None:
        """Run the strategy of a backtest on a running exchange."""

    group.command_class = _LiveCommand

    @config_verb(group, "run", "exchange sim strategy run quoter.py --symbols AAPL --set size=200")
    @files.strategy_options
    @click.option(
        "--symbols",
        multiple=True,
        metavar="A,B",
        callback=files.symbols_of,
        help="The instruments.  [default: all]",
    )
    @click.option("--minutes", type=float, help="Stop after this time.  [default: at Ctrl-C]")
    @click.option(
        "--seed",
        type=int,
        default=1,
        show_default=True,
        help="Seed of the strategy's random numbers.",
    )
    @click.option(
        "--keep-orders", is_flag=True, help="Leave the open orders in the book at the end."
    )
    @url_option
    @cacert_option
    @files.output_options
    def run(
        *,
        config: Config,
        file: Path,
        values: dict[str, str],
        class_name: str,
        symbols: Sequence[str],
        minutes: float | None,
        interval: str | None,
        seed: int,
        keep_orders: bool,
        urls: Sequence[str],
        cacert: Path | None,
        fills: Path | None,
        plot: Path | None,
    ) -> None:
        """Trade with a strategy on a running exchange.

        STRATEGY.py is the same file as for `exchange backtest`. It trades through a web gateway,
        with the API key in APCA_API_KEY_ID and APCA_API_SECRET_KEY. At the end, at Ctrl-C and after
        an exception, the command cancels the strategy's open orders and prints the result.

        Exit 1 if the strategy raises an exception, and 4 if its orders may still be open. A second
        Ctrl-C stops the cancels, with exit code 130.
        """
        from replicated_exchange.live.strategy_run import StrategyRun
        from replicated_exchange.live.trader import connect

        addresses, tls = gateways_of(config, urls, cacert)
        if (key := api_key()) is None:
            raise click.UsageError(
                "set APCA_API_KEY_ID and APCA_API_SECRET_KEY to an API key; `exchange users add "
                "NAME --account ACCOUNT` creates one"
            )
        warn_without_tls(addresses)
        files.check_outputs({"--fills": fills, "--plot": plot}, [file, config.source])
        is_secure = cacert is not None or any(each.scheme == "https" for each in addresses)
        with files.as_sentences(), _exchange_errors():
            strategy = files.load(file, class_name, values, plot, interval is not None)
            random.seed(seed)  # for a strategy that uses the module's functions
            instance = files.instance_of(strategy)
            key_id, secret = key.values()
            texts = [each.geturl() for each in addresses]
            with connect(texts, key_id, secret, tls=tls if is_secure else None) as trader:
                live = StrategyRun(
                    trader._core, trader._call, instance, symbols, minutes, seed, interval
                )
                heading = f"{strategy.__name__} for account {trader.account} at {trader.url}"
                for number in (signal.SIGTERM, getattr(signal, "SIGHUP", signal.SIGTERM)):
                    if signal.getsignal(number) is not signal.SIG_IGN:  # as by nohup
                        signal.signal(number, signal.default_int_handler)
                say(f"{heading}; Ctrl-C stops it")
                try:
                    with files.prints_beside_json():
                        live.run(keep_orders)
                except KeyboardInterrupt as interrupt:
                    for warning in interrupt.args:
                        say(f"exchange: {warning}")
                    raise
                finally:
                    if live.result is not None:
                        files.report_run(strategy, [heading], live.result, fills, plot)


@contextlib.contextmanager
def _exchange_errors() -> Iterator[None]:
    from replicated_exchange.clients.errors import ExchangeError, OutcomeUnknown, Unavailable

    try:
        yield
    except OutcomeUnknown as error:
        raise ExitWith(EXIT_NO_QUORUM, str(error)) from error
    except Unavailable as error:
        raise ExitWith(EXIT_UNREACHABLE, str(error).replace("as `tls`", "with --cacert")) from error
    except ExchangeError as error:
        raise Failed(str(error)) from error
