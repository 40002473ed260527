"""The command that carries an operator's confirmation of a loss
(cluster/replication/confirmed_losses.py)."""

from __future__ import annotations

from typing import Final

from replicated_exchange.oms.commands import ChangeAccounts, CommandKind

CONFIRMING: Final = ChangeAccounts(CommandKind.CHANGE_ACCOUNTS, ())
"""It changes nothing under any rules, and the operations page may not give it."""
