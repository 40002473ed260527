"""accept-clock: follow a jump of the machine's clock at once."""

from __future__ import annotations

from replicated_exchange.cluster.clocks.guarded_clock import jump_text
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.commands.nodes import concerned, on_nodes
from replicated_exchange.exchange.commands.options import (
    Failed,
    changing_verb,
    cli,
    confirm,
    yes_option,
)
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.terminal.output import report, say

_ASK_S = 4.0


@changing_verb(cli, "cluster accept-clock", "exchange cluster accept-clock")
@yes_option
def accept_clock(config: Config, yes: bool) -> None:
    """Follow a jump of the machine's clock at once.

    After a jump, the exchange keeps its own time for some minutes. After a jump of more than a
    week, it does so until this command. Check the clock with `date` first: orders expire and days
    end by the new time, and that cannot be undone.
    """
    jumps: dict[str, int] = {}
    for each in concerned(config):
        statuses = on_nodes(each, admin.ask_each, "status", _ASK_S)
        if not any(type(status) is dict for status in statuses.values()):
            raise admin.Unreachable("; ".join(map(str, statuses.values())))
        for node, status in statuses.items():
            if type(status) is dict and status.get("clock_jump_ns"):
                jumps[each.full_name(f"node-{node}")] = status["clock_jump_ns"]
    if not jumps:
        raise Failed("each node has the time of its machine already, so there is nothing to do")
    for name, jump_ns in jumps.items():
        say(f"{name}: the machine's clock has jumped {jump_text(jump_ns)}")
    confirm(yes, "Is the machine's clock right? This cannot be undone", "nothing was changed")
    for each in concerned(config):
        for node, answer in on_nodes(each, admin.ask_each, "accept_clock", _ASK_S).items():
            if (name := each.full_name(f"node-{node}")) in jumps and type(answer) is not int:
                raise Failed(f"{name} keeps its time: {answer}. Run this command again")
    report({"jumps_ns": jumps}, "the exchange follows the machine's clock")
