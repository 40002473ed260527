"""What --partition means for each verb, and how a verb ends that has not reached all partitions.
None of it applies to an exchange with one partition. See docs/operate/partitions.md."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Final

import click

from replicated_exchange.exchange.terminal.output import say, warn
from replicated_exchange.exchange.terminal.partition_remedies import with_partition

_KEY: Final = "partition_scope"
_NEEDS_ONE: Final = {
    **dict.fromkeys(
        (f"cluster nodes {name}" for name in ("add", "remove", "replace", "cancel")),
        "each partition has its own nodes",
    ),
    **dict.fromkeys(
        (f"compliance approvals {name}" for name in ("approve", "reject", "withdraw")),
        "each partition numbers its own changes, as `exchange compliance approvals list` shows",
    ),
    "accounts reverse": "each partition numbers its own bookings, and payments are in partition 0",
    "clearing accept-gap": "each partition has its own ledger",
    **dict.fromkeys(("records store rebuild", "clearing rebuild"), "each has its own store"),
    **dict.fromkeys(("recovery quarantine", "recovery end-quarantine"), "each has its own log"),
    "partitions keep": "the cash is kept in one partition",
    "partitions release": "one partition is released",
}
"""The verbs that need --partition, each with the reason."""
_OF_ONE: Final = (
    *("cluster nodes list", "cluster snapshot", "cluster hash", "cluster bootstrap"),
    *("cluster transfer-leader", "cluster kill-leader", "market tape"),
    *("recovery rescue", "recovery set-aside", "recovery take-over"),
    *("audit keys", "audit checkpoint", "records events read", "records events range"),
    "compliance alerts run",
    *(f"records history {name}" for name in ("list", "download", "replay")),
)
"""The verbs that concern one partition. Without --partition they say that it is home."""
_OF_ALL: Final = (
    *("accounts list", "accounts show", "risk show", "risk calls", "risk marks", "fees show"),
    *("instruments list", "market status", "market protect", "market routes show", "orders"),
    *("trades", "sessions list", "compliance approvals list", "clearing rules"),
    *("market fair-access report", "market routes fills", "instruments dividends"),
    *("backup", "restore", "reset", "recovery confirm-restore", "cluster roll", "cluster upgrade"),
    *("clearing collect", "cluster accept-clock", "cluster fairness", "cluster elections"),
    *("accounts statement", "audit list"),
    *(f"report {name}" for name in ("orders", "trades", "executions", "routes", "volume")),
    *("report fill-rate", "report quality", "records store status", "records store prune"),
    *(f"records archive {name}" for name in ("list", "verify", "flush")),
    *(f"clearing {name}" for name in ("status", "check", "obligations", "fails", "debts", "risk")),
    *(f"clearing {name}" for name in ("balances", "transfers", "confirmations")),
    *(f"compliance alerts {name}" for name in ("list", "export", "settings")),
    *("compliance export rts24", "compliance export cat", "users notifications skip"),
)
"""The verbs that --partition narrows."""
_HELP: Final = {
    **dict.fromkeys(_NEEDS_ONE, "The partition.  [required]"),
    **dict.fromkeys(_OF_ONE, "The partition.  [default: 0]"),
    **dict.fromkeys(_OF_ALL, "Only this partition."),
    "instruments add": "Its partition for good.  [default: by the ranges in exchange.toml]",
}


def _verb_of(context: click.Context) -> str:
    return context.command_path.removeprefix(context.find_root().command_path).strip()


def help_of(context: click.Context) -> str:
    """The help of --partition; "" for a verb to which it is of no use."""
    return _HELP.get(_verb_of(context), "")


@dataclass
class Scope:
    """What the current verb has not reached."""

    only: int | None = None
    """The partition that it concerns, if it concerns one."""
    lacking: dict[int, str] = field(default_factory=dict)
    """The partitions that an answer lacks, each with the error."""
    unreached: dict[int, str] = field(default_factory=dict)
    """The partitions that a command has not reached, each with a sentence."""
    has_acted: bool = False
    known: dict[int | None, Any] = field(default_factory=dict)
    """The `Partitions` of nodes.py, by their `only`."""

    def run(self, verb: Callable[[], Any]) -> Any:
        """Return the verb's exit code, which is 1 if its result is incomplete. A command that all
        have taken keeps 0, because a script would otherwise repeat a payment."""
        try:
            code = verb()
        except Exception as error:
            if self.only is not None and hasattr(error, "code"):  # an ExitWith
                error.args = (with_partition(self.only, str(error)),)
            if self._report() and getattr(error, "code", None) == 0:  # a change waits
                say(f"exchange: {error}")
                return 1
            raise
        return 1 if self._report() and not code else code

    def _report(self) -> bool:
        for sentence in dict.fromkeys(self.unreached.values()):
            say(f"exchange: {sentence}")
        for number in sorted(self.lacking.keys() - self.unreached.keys()):
            sentence = f"the answer lacks {self.lacking[number]}"
            warn(sentence) if self.has_acted else say(f"exchange: {sentence}")
        return bool(self.unreached or (self.lacking and not self.has_acted))


def current_scope() -> Scope:
    """That of the current verb. Outside of one, nothing keeps it."""
    context = click.get_current_context(silent=True)
    scope: Scope = Scope() if context is None else context.meta.get(_KEY, Scope())
    return scope


def begin(context: click.Context, named: int | None) -> None:
    """Raise UsageError if the verb needs --partition."""
    verb = _verb_of(context)
    if named is None and verb in _NEEDS_ONE:
        raise click.UsageError(f"give --partition: {_NEEDS_ONE[verb]}", context)
    if named is None and verb in _OF_ONE:
        say("this concerns only partition 0; --partition selects another")
        named = 0
    context.meta[_KEY] = scope = Scope(named)
    context.meta["runs_verb"] = scope.run
    context.meta["missing_partitions"] = lambda: sorted({*scope.lacking, *scope.unreached})
