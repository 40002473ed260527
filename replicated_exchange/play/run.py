"""`exchange sim play` from the file to the result: the steps, their progress, and Ctrl-C."""

from __future__ import annotations

import asyncio
import contextlib
import signal
from typing import Final, NamedTuple

from replicated_exchange.cluster.tools.admin import NoQuorum, Unreachable
from replicated_exchange.exchange.terminal.output import first_lines, listed, say, warn
from replicated_exchange.oms.price import format_price
from replicated_exchange.play.display import progress
from replicated_exchange.play.entries import Login, Obstacle
from replicated_exchange.play.facts import PlayFacts
from replicated_exchange.play.fidelity import Rejection, file_facts, file_warnings
from replicated_exchange.play.files import FlowFile
from replicated_exchange.play.market import Market
from replicated_exchange.play.members import Wishes, choose
from replicated_exchange.play.player import Pace, Player
from replicated_exchange.play.rows import FlowError, clock_text
from replicated_exchange.play.survey import Survey

_SHOWN_EVERY_S: Final = 0.2
_SIGNALS: Final = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


class Plan(NamedTuple):
    """The options of a play."""

    wishes: Wishes
    pace: Pace
    adds_instruments: bool = False
    keeps_orders: bool = False


class Outcome(NamedTuple):
    """The facts of --json, the error that ended the play early, and the warnings still to print."""

    facts: PlayFacts
    error: Exception | None
    warnings: list[str]


async def examine(market: Market, survey: Survey, plan: Plan) -> tuple[list[str], list[Login]]:
    """The symbols to add and the sessions to use. It changes nothing, and raises as `run` does."""
    missing = await market.check(survey.profiles, plan.adds_instruments)
    return missing, await choose(market, plan.wishes, survey.profiles.keys(), avoids_used=True)


async def run(
    market: Market,
    file: FlowFile,
    survey: Survey,
    plan: Plan,
    missing: list[str],
    logins: list[Login],
) -> Outcome:
    """Play a file. Raises Obstacle, ConfigError, Unreachable and NoQuorum if it cannot start."""
    profiles, entry = survey.profiles, plan.wishes.entry
    player = Player(market, entry, logins, plan.pace)
    repriced: list[str] = []
    warnings = file_warnings(file, survey.translator, plan.pace.from_ns)

    async def steps() -> None:
        if missing:
            await market.add({symbol: profiles[symbol] for symbol in missing})
            say(f"added {listed(missing)}")
        repriced[:] = await _prepare(market, player, survey, logins)
        if file.orderbook:
            say(f"the price levels follow {file.orderbook}")
        for warning in warnings:  # before a play that may take hours
            warn(warning)
        span = f"{clock_text(survey.first_ns)} to {file.clock_text(survey.last_ns)}"
        say(f"playing {span} of {listed(list(profiles))} over {entry.upper()} {_names(logins)}")
        try:
            await _play(player, file, survey)
        except FlowError as error:  # it has changed since the survey
            raise Obstacle(f"{file.path}: {error}") from error
        if not plan.keeps_orders:
            await player.cancel_open_orders()
        await player.resume_trading()

    try:
        await player.log_on()
        error = await _until_interrupted(asyncio.create_task(steps()), player)
    finally:
        await player.log_out()
    if market.interrupted:
        resume = market.command(f"market resume {next(iter(market.interrupted))}")
        say(
            f"the replay has left {listed(list(market.interrupted))} without trading: type {resume}"
        )
    if error is not None and not player.has_started:
        raise error
    counts = player.facts()
    rejection = Rejection()
    if rejections := player.sequencer.rejections.values():
        most = max(rejections, key=lambda each: each.count)
        rejection = Rejection(most.reason, most.is_of_band)
    facts: PlayFacts = {
        "file": str(file.path),
        "format": file.format_name,
        "symbols": list(profiles),
        "entry": entry,
        "maker": logins[0].name,
        "taker": logins[-1].name,
        "added": missing,
        "repriced": repriced,
        **counts,
        **file_facts(file, survey.translator, counts, rejection, plan.pace.from_ns),
        "is_complete": error is None and not player.is_stopping,
    }
    return Outcome(facts, error, [each for each in facts["warnings"] if each not in warnings])


def _names(logins: list[Login]) -> str:
    maker, taker = (
        f"{each.name} ({each.account}, {each.firm})" for each in (logins[0], logins[-1])
    )
    return f"as {maker}" if maker == taker else f"with the maker {maker} and the taker {taker}"


async def _prepare(
    market: Market, player: Player, survey: Survey, logins: list[Login]
) -> list[str]:
    """Move the price bands that are elsewhere, and print what will limit the play. Returns the
    symbols whose bands have moved."""
    moved, warnings = await market.compare(survey.profiles)
    account = logins[0].account
    if occupied := sorted(await market.symbols_with_orders(account) & survey.profiles.keys()):
        say(
            f"{account} has open orders in {listed(occupied)}, which will trade with the "
            f"replayed orders. {market.command(f'risk kill-switch --account {account}')} "
            "cancels them, and the same command with `--status active` reinstates the account"
        )
    if moved:
        await player.move_bands(moved, survey.profiles)
        stuck, _ = await market.compare(survey.profiles)
        if stuck := {symbol: lots for symbol, lots in stuck.items() if symbol in moved}:
            raise Obstacle(
                f"an auction could not move the price band of {listed(list(stuck))} to the file's "
                "prices. Cancel the open orders there, and check the tick size and the limits of "
                f"{account}"
            )
    prices = [f"{each} to {format_price(survey.profiles[each].opening_price)}" for each in moved]
    notes = [f"an auction of one lot has moved {listed(prices)}"] if moved else []
    for login in logins:
        if login.per_s:
            warnings.append(f"{login.name} may send {login.per_s:,} requests a second")
        if login.warning:
            warnings.append(login.warning)
    for sentence in (*notes, *first_lines(warnings)):
        say(sentence)
    return list(moved)


async def _play(player: Player, file: FlowFile, survey: Survey) -> None:
    sequencer = player.sequencer

    async def keep_showing() -> None:
        with progress("playing", survey.rows) as show:
            while True:
                translator = sequencer.translator
                hits = f"{sequencer.reproduced:,} of {translator.executions:,} executions"
                time = clock_text(player.time_ns or survey.first_ns)
                show(translator.rows, f"{time}, {translator.rows:,} rows, {hits}")
                await asyncio.tasks.sleep(_SHOWN_EVERY_S)

    showing = asyncio.create_task(keep_showing())
    try:
        await player.play(file.pieces(), survey.profiles.keys())
    finally:
        showing.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await showing


async def _until_interrupted(task: asyncio.Task[None], player: Player) -> Exception | None:
    """Wait for a play; return its error. A first signal ends it in order, a second at once."""

    def interrupt() -> None:
        if player.is_stopping:
            task.cancel()
        player.is_stopping = True

    loop = asyncio.get_running_loop()
    for number in _SIGNALS:
        if signal.getsignal(number) is not signal.SIG_IGN:  # as under nohup
            loop.add_signal_handler(number, interrupt)
    try:
        await task
    except asyncio.CancelledError:
        return None
    except (Obstacle, Unreachable, NoQuorum) as error:
        return error
    return None
