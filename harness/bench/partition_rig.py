"""The exchanges of `exchange dev bench partitions`, and their cores."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.config import file as configuration
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.partitions import table_text, usual_ports
from replicated_exchange.exchange.config.settings import node_addresses
from replicated_exchange.harness.bench.rig import temporary_folder
from replicated_exchange.harness.bench.usage import children_of
from replicated_exchange.harness.local import LocalExchange, new_local_exchange, wait_for
from replicated_exchange.oms.commands import CommandKind, KeepCash

UNIT: Final = 10_000
"""Of the currency, in the units of prices."""


def prefix_of(number: int) -> str:
    """The start of the symbols of a partition."""
    return f"P{number}"


@asynccontextmanager
async def divided_exchange(
    tied: Sequence[Sequence[str]], more: str
) -> AsyncIterator[LocalExchange]:
    """A running exchange with a partition for each list of tied sessions. `more` is the TOML of its
    members. Raises LocalExchangeError."""
    with temporary_folder() as folder:
        config = new_local_exchange(folder, more=more, partitions=len(tied)).config
        assert config.source is not None, "it has been written"
        text = config.source.read_text().partition("\n[[partitions]]\nnumber = 0")[0]
        for section, sessions in zip(config.partitions, tied, strict=False):
            symbols = "{0}-{0}".format(prefix_of(section.number)) if section.number else ""
            ports = usual_ports(Config().addresses, section.number)
            own = replace(section, symbols=symbols, sessions=tuple(sessions), addresses=ports)
            text += table_text(own)
        config.source.write_text(text)
        exchange = LocalExchange(configuration.load(config.source))
        try:
            await exchange.start()
            yield exchange
        finally:
            await exchange.stop()


async def ask(config: Config, question: str, *values: int | str) -> Any:
    """The answer of a partition's leader."""
    return await admin.ask_leader(node_addresses(config), question, *values)


async def keep_cash(config: Config, amounts: Mapping[str, int]) -> None:
    """Let a partition fetch and keep this cash of each account. Raises LocalExchangeError."""
    commands = (KeepCash(int(CommandKind.KEEP_CASH), *each) for each in amounts.items())
    await admin.submit_operator_command(node_addresses(config), *commands, operator="bench")

    async def has_arrived() -> bool:
        cash = [(await ask(config, "account", name))["cash"] for name in amounts]
        return all(has >= kept for has, kept in zip(cash, amounts.values(), strict=True))

    await wait_for(has_arrived, f"partition {config.partition} has its cash", 30)


async def posted_messages(config: Config) -> int:
    """A number that rises by at least 1 with each message of a partition to the others."""
    peers = (await ask(config, "partition"))["peers"]
    return max((int(each["posted"]) for each in peers), default=0)


def pids_of(config: Config) -> list[int]:
    """The processes of one partition, and their children."""
    view = LocalExchange(config)
    pids = [pid for each in config.processes() if (pid := view.pid(each.name)) is not None]
    return pids + children_of(pids)


def pin(pids: Iterable[int], cores: Iterable[int]) -> None:
    """Keep all threads of these processes, and their later children, on these cores."""
    for pid in pids:
        with suppress(FileNotFoundError, ProcessLookupError):  # a child that has ended
            for thread in Path(f"/proc/{pid}/task").iterdir():
                os.sched_setaffinity(int(thread.name), set(cores))
