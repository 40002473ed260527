"""sim certify: lead a FIX client through the faults of a test exchange, and give a verdict."""

from __future__ import annotations

import signal
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

import click

from replicated_exchange.cluster.machine import system
from replicated_exchange.exchange.commands.options import EXIT_OK, EXIT_PROBLEM, acting_verb
from replicated_exchange.exchange.commands.users.message_reader import MessageReader
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.terminal.output import report, say, warn
from replicated_exchange.harness.certify.checks import CHECKS
from replicated_exchange.harness.certify.dialogue import Interrupted, Run
from replicated_exchange.harness.certify.run import certify as run_checks
from replicated_exchange.harness.certify.stage import Stage
from replicated_exchange.harness.certify.transcript import Transcript
from replicated_exchange.harness.commands.drill import EXIT_INTERRUPTED, OUTPUT, can_write

_NAMES: Final = click.Choice([check.name for check in CHECKS])


def register(cli: click.Group) -> None:
    """Add the verb of this file."""

    @acting_verb(cli, "sim certify", "exchange sim certify CLIENT1 --report report.txt")
    @click.argument("session")
    @click.option(
        "--check",
        "chosen",
        type=_NAMES,
        metavar="NAME",
        multiple=True,
        help=f"Run only this check: {', '.join(_NAMES.choices)}. Repeatable.  [default: all]",
    )
    @click.option(
        "--symbol",
        default="ZVZZT",
        show_default=True,
        help="An instrument that nobody else trades.",
    )
    @click.option(
        "--timeout",
        "timeout_s",
        type=click.IntRange(1, 3_600),
        metavar="SECONDS",
        default=120,
        show_default=True,
        help="The time to follow an instruction, or to log on again.",
    )
    @click.option(
        "--manual-kill", is_flag=True, help="Ask you to kill the leader, as on a container's host."
    )
    @click.option("--report", "path", type=OUTPUT, help="Write the report to this file.")
    def certify(
        config: Config,
        session: str,
        chosen: tuple[str, ...],
        symbol: str,
        timeout_s: int,
        manual_kill: bool,
        path: Path | None,
    ) -> int:
        """Lead a FIX client through faults and a failover, and judge its messages.

        SESSION is the CompID of the client. It gets instructions, such as to send an order, in this
        terminal and as News(B). The report has the verdict and the messages of each check. The
        trades are real. No fault and no order is left, also after Ctrl-C.

        Run it on the gateway's machine, as its user, or in the container cli. It enables faults as
        `exchange sim provoke enable` does, and refuses the same exchanges. It kills the leader of a
        local `exchange up` and starts it again. Any other leader is cut off from its peers instead.

        Exit 0 if each check has passed, else 1.
        """
        if path and not can_write(path):
            raise click.UsageError(f"--report: {path} cannot be written: choose another file")
        stage = Stage(config, session, symbol)
        stage.enable_faults()
        transcript = Transcript(MessageReader(config, session).poll)
        run = Run(stage, transcript, _say, timeout_s, is_kill_manual=manual_kill)
        try:
            with _stopped_by_signals(run):
                result = run_checks(run, [x for x in CHECKS if x.name in chosen or not chosen])
        except Interrupted:
            raise click.Abort from None
        lines = [*result.evidence(), *result.summary()]
        try:
            if path:
                path.write_text("\n".join([*lines, ""]), encoding="utf-8")
                lines = result.summary()
        finally:  # a full disk must not cost the result
            for sentence in result.leftovers:
                warn(sentence)
            report(result.facts(), *lines)
        if result.is_interrupted:
            return EXIT_INTERRUPTED
        return EXIT_OK if result.has_passed else EXIT_PROBLEM


def _say(line: str) -> None:
    """A closed terminal must not keep the certification from cleaning up."""
    with suppress(OSError):
        say(line)


@contextmanager
def _stopped_by_signals(run: Run) -> Iterator[None]:
    """A signal only ends the next wait, so it cannot tear a fault or a repair."""

    def stop(*_: object) -> None:
        run.is_stopping = True

    numbers = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP) if system.owns_process() else ()
    before = {number: signal.signal(number, stop) for number in numbers}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
