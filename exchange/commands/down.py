"""down: stops the processes of an exchange on this machine."""

from __future__ import annotations

import click

from cluster.server.tls import is_node_name
from exchange import lifecycle
from exchange.commands import options
from exchange.commands.options import Failed, cli, config_verb
from exchange.config.file import Config
from exchange.output import config_words, joined, program, report
from exchange.processes import embedding_pid


@config_verb(cli, "down", "exchange down my-exchange")
@options.folder_argument
@click.option(
    "--timeout",
    "timeout_s",
    type=click.IntRange(1),
    default=60,
    show_default=True,
    metavar="SECONDS",
    help="How long to wait for a process to end.",
)
def down(config: Config, timeout_s: int) -> None:
    """Stop the exchange on this machine. Its data is kept.

    Stops `exchange up`, whether it runs in the background or in another terminal, and then the
    processes that were started one by one. The nodes stop last, so that clients are logged out in
    order. Processes on other machines and in containers are not affected.

    Exits with 0 also if nothing runs. To stop only the trading, use `exchange market close`.
    """
    for each in config.processes():
        if (pid := embedding_pid(config, each.name)) is not None:
            raise Failed(f"this exchange runs inside another program (pid {pid}); stop it there")
    if (pid := lifecycle.supervisor_pid(config)) == 0:
        raise Failed("this exchange runs in a container; stop that, as with `docker compose down`")
    stopped = lifecycle.own_pids(config)

    def stop(pids: dict[str, int]) -> None:
        stopped.update(pids)
        if left := lifecycle.stop(pids, timeout_s):
            names = joined(f"{name} (pid {pid})" for name, pid in left.items())
            logs = f"{program()} logs{config_words(config)}"
            raise Failed(f"still running {timeout_s} s after SIGTERM: {names}; see `{logs}`")

    stop({} if pid is None else {"up": pid})
    stop({name: pid for name, pid in lifecycle.own_pids(config).items() if not is_node_name(name)})
    stop(lifecycle.own_pids(config))
    sentence = "The exchange has stopped. Its data is kept."
    if not stopped:
        sentence = f"Nothing to stop: no process on this machine uses {config.data_dir}."
    report({"stopped": stopped, "data_dir": str(config.data_dir)}, sentence)
