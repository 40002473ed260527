"""accounts close: the end of an empty account or of a paper account."""

from __future__ import annotations

from typing import Final

import click

from replicated_exchange.cluster.machine import system
from replicated_exchange.exchange.commands.accounts.accounts import accounts
from replicated_exchange.exchange.commands.nodes import act_or_fail, ask
from replicated_exchange.exchange.commands.options import Failed, acting_verb, confirm, yes_option
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.terminal.output import report
from replicated_exchange.oms.commands import CloseAccount, CommandKind
from replicated_exchange.oms.queries import catalog

_ATTEMPTS: Final = 10
_PAUSE_S: Final = 0.2


@acting_verb(accounts, "close", "exchange accounts close C7K2M9XQ4P --yes")
@click.argument("account")
@yes_option
def close(config: Config, account: str, yes: bool) -> None:
    """Close a paper ACCOUNT, or an empty one.

    This cancels its orders, revokes its API keys, and writes off its play money and shares. Earlier
    trades still settle. Its users can log in and read their statements until
    `exchange compliance erase-person` erases them.
    """
    confirm(yes, f"Close {account}, and write off any play money?", "nothing was changed")
    for _ in range(_ATTEMPTS):  # the nodes book only once the last order is canceled
        act_or_fail(config, CloseAccount(CommandKind.CLOSE_ACCOUNT, account))
        left = None if config.partitions else ask(config, catalog.BALANCES, account)
        if not (left and (left.get("cash") or left.get("positions"))):
            stays = "; with partitions, its play money stays in it" * bool(config.partitions)
            report({"closed": account}, f"{account} is closed{stays}")
            return
        system.sleep(_PAUSE_S)
    raise Failed(f"{account} is closed, but still has orders or play money: repeat this command")
