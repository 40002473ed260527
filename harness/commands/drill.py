"""cluster drill: break the running cluster while clients trade, and give a verdict."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.extras import IN_IMAGE
from replicated_exchange.exchange.commands.nodes import partition_with
from replicated_exchange.exchange.commands.options import (
    EXIT_OK,
    EXIT_PROBLEM,
    FILE,
    Failed,
    Unanswered,
    changing_verb,
    confirm,
    reraised,
    yes_option,
)
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.terminal.output import (
    Table,
    joined,
    report,
    say,
    tell,
    wants_json,
)

if TYPE_CHECKING:
    from replicated_exchange.harness.drill.control import Control, HostControl
    from replicated_exchange.harness.drill.result import Result
    from replicated_exchange.harness.drill.run import Setup

FAULTS: Final = ("kill", "freeze", "cut", "one-way", "two-nodes", "gateway")
_WATCH_S, _WATCH_S_MAX = 300, 1_800
EXIT_INTERRUPTED: Final = 130
OUTPUT: Final = click.Path(path_type=Path, dir_okay=False)


def register(cli: click.Group) -> None:
    """Add the verb of this file."""

    @changing_verb(cli, "cluster drill", "exchange cluster drill --page drill.html")
    @click.option(
        "--fault",
        "faults",
        type=click.Choice(FAULTS),
        multiple=True,
        help="Cause only this fault. Repeatable.  [default: all, in this order]",
    )
    @click.option("--watch", is_flag=True, help="Break nothing, and watch while you cause faults.")
    @click.option(
        "--seconds",
        type=click.IntRange(1, _WATCH_S_MAX),
        metavar="N",
        help=f"How long --watch lasts, unless Ctrl-C ends it.  [default: {_WATCH_S}]",
    )
    @click.option("--page", type=OUTPUT, help="Write an HTML page with a chart of the drill.")
    @click.option("--history", type=OUTPUT, help="Write all requests and answers as JSON lines.")
    @click.option("--symbol", default="ZVZZT", show_default=True, help="The instrument to trade.")
    @click.option(
        "--maker",
        metavar="NAME",
        default="CLIENT9",
        show_default=True,
        help="FIX session of the drill's resting orders.",
    )
    @click.option(
        "--taker",
        metavar="NAME",
        default="CLIENT8",
        show_default=True,
        help="FIX session of the orders that execute them.",
    )
    @click.option(
        "--passwords",
        type=FILE,
        help="CSV file of protocol, name, password.  [default: passwords.csv of `init --tls`]",
    )
    @click.option("--certificate", type=FILE, help="Client certificate and key (PEM), if required.")
    @click.option("--with-host", is_flag=True, hidden=True)
    @yes_option
    def drill(
        config: Config,
        faults: tuple[str, ...],
        watch: bool,
        seconds: int | None,
        page: Path | None,
        history: Path | None,
        symbol: str,
        maker: str,
        taker: str,
        passwords: Path | None,
        certificate: Path | None,
        with_host: bool,
        yes: bool,
    ) -> int:
        """Break the running cluster while clients trade, and give a verdict.

        Two FIX clients trade while the drill kills, freezes and cuts off the leader, cuts it off
        one way only, kills two nodes, and kills the FIX gateway. It repairs each fault,
        also after Ctrl-C. It then reconciles the clients' requests and answers with the feed, the
        store and the state hashes of the nodes. The trades are real, and the sequence numbers of
        both sessions are reset.

        For the containers, run deploy/drill on their host, with the same options.

        Exit 0 if each fault has happened and nothing was lost or doubled, else 1.
        """
        from replicated_exchange.harness.drill.control import HostControl, LocalControl
        from replicated_exchange.harness.drill.history import history_lines
        from replicated_exchange.harness.drill.page import page_of
        from replicated_exchange.harness.drill.run import examine
        from replicated_exchange.play.entries import Obstacle
        from replicated_exchange.play.members import Wishes

        if watch and faults:
            raise click.UsageError("--watch causes no fault: leave out --fault or --watch")
        if seconds and not watch:
            raise click.UsageError("--seconds is the time of --watch: add --watch")
        if page and page == history:
            raise click.UsageError("--page and --history name the same file: choose two")
        for option, path in (("--page", page), ("--history", history)):
            if path and not with_host and not can_write(path):
                raise click.UsageError(f"{option}: {path} cannot be written: choose another file")
        faults = () if watch else faults or FAULTS
        config = partition_with(config, symbol)
        host = HostControl(config) if with_host else None
        with reraised(Obstacle, Failed):
            wishes = Wishes("fix", maker, taker, passwords, certificate)
            setup = system.run(examine(config, symbol, wishes))
            if faults:
                _check_faults(config, faults, host)
                _ask(setup, faults, host, yes=yes)
            control = host or LocalControl(config)
            result = system.run(_run(setup, faults, control, seconds or _WATCH_S))
        _report(result)
        if page:
            _save("page", page, [page_of(result)], host)
        if history:
            _save("history", history, history_lines(result), host)
        if any(each.problems for each in result.checks):
            return EXIT_PROBLEM
        return EXIT_INTERRUPTED if result.is_interrupted else EXIT_OK


def can_write(path: Path) -> bool:
    return os.access(path if path.exists() else path.parent, os.W_OK)


def _check_faults(config: Config, faults: Sequence[str], host: HostControl | None) -> None:
    """Raise ExitWith unless this process can cause the faults, and the cluster can survive them."""
    from replicated_exchange.exchange.machine.processes import running_pid
    from replicated_exchange.exchange.supervision.lifecycle import supervisor_pid

    if len(config.voter_ids) < 3 and set(faults) != {"gateway"}:
        raise Failed("a failover needs three nodes: add nodes, or choose --fault gateway")
    if host is not None:
        return
    is_here = all(running_pid(config, f"node-{node}") for node in config.voter_ids)
    if os.environ.get(IN_IMAGE) and supervisor_pid(config) is None:
        raise Failed("a container cannot break the others: run deploy/drill on their host")
    if supervisor_pid(config) is None or not is_here:
        raise Failed(
            "not all nodes run under an `exchange up` on this machine, so the drill could not "
            "start them again. If one has ended, start it with `exchange up`. Otherwise add "
            "--watch, and cause the faults yourself"
        )


def _ask(setup: Setup, faults: Sequence[str], host: HostControl | None, *, yes: bool) -> None:
    question = (
        f"The drill interrupts trading for all members ({joined(faults)}). {setup.maker.name} and "
        f"{setup.taker.name} trade {setup.instrument.symbol} for the accounts "
        f"{setup.maker.account} and {setup.taker.account}, with new sequence numbers. Start?"
    )
    if host is None or yes:
        confirm(yes, question, "nothing was broken")
    elif (answer := host.answer_to("ask", question)) == "no":
        raise Failed("nothing was broken")
    elif answer != "ok":  # the script has said why there is no answer
        raise Unanswered


async def _run(setup: Setup, faults: Sequence[str], control: Control, watch_s: int) -> Result:
    import asyncio
    import signal

    from replicated_exchange.harness.drill.run import ClusterDrill

    drill = ClusterDrill(setup, _tell if not wants_json() else say)
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT):
        asyncio.get_running_loop().add_signal_handler(number, drill.stop.set)
    return await (drill.cause(faults, control) if faults else drill.watch(watch_s))


def _tell(line: str) -> None:
    """A closed terminal must not keep the drill from cancelling its orders."""
    try:
        tell(line)
    except OSError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), 1)


def _report(result: Result) -> None:
    facts = result.facts()
    lines = [line for each in result.checks for line in each.lines()]
    tables = [Table("other sessions today", facts["sessions"])] if facts["sessions"] else []
    report(facts, *lines, *tables, result.verdict())


def _save(name: str, path: Path, texts: Iterable[str], host: HostControl | None) -> None:
    """With `host`, the path is one of the host, which fetches the file from this container."""
    from replicated_exchange.harness.drill.control import ControlError

    with (
        reraised(ControlError, Failed),
        tempfile.NamedTemporaryFile("w", encoding="utf-8")
        if host
        else path.open("w", encoding="utf-8") as file,
    ):
        file.writelines(texts)
        file.flush()
        if host:
            host.request("save", name, file.name)
