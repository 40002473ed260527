"""bootstrap: found an exchange although an observer or the witness does not answer."""

from __future__ import annotations

from replicated_exchange.cluster.members.identity import nodes_text
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.commands.nodes import on_nodes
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


@changing_verb(cli, "cluster bootstrap", "exchange cluster bootstrap")
@yes_option
def bootstrap(config: Config, yes: bool) -> None:
    """Start without observers or a witness that do not answer.

    Voters with empty or copied folders wait for every observer and for the witness, because these
    may have the only log of the exchange. This command ends that wait. It changes nothing if any
    of them, or a folder on a voter's machine, is known to have a log.

    A witness with an empty or old folder waits for the other site, which may have taken over. This
    command ends that wait too. First ensure that the other site has not been promoted.
    """
    statuses = on_nodes(config, admin.ask_each, "status", _ASK_S, only_voters=True)
    silent = [str(each) for each in statuses.values() if type(each) is not dict]
    statuses = {node: each for node, each in statuses.items() if type(each) is dict}
    if silent and not any(each.get("can_bootstrap") for each in statuses.values()):
        raise Failed(f"all voters must answer: {'; '.join(silent)}. Nothing was changed")
    waiting = {node: why for node, each in statuses.items() if (why := each.get("waits_for"))}
    if not waiting:
        raise Failed("no voter waits for an observer or the witness. Nothing was changed")
    for node, why in waiting.items():
        if not statuses[node].get("can_bootstrap"):
            raise Failed(f"node {node}: {why}. Nothing was changed")
    for why in dict.fromkeys(waiting.values()):
        say(why)
    question = "Start without them? ALL orders and trades that only they have are LOST"
    confirm(yes, question, "nothing was changed")
    answers = on_nodes(config, admin.ask_each, "bootstrap", _ASK_S, only_voters=True)
    done = {node: each for node, each in answers.items() if type(each) is str}
    if not done:
        raise Failed(f"{'; '.join(map(str, answers.values()))}. Nothing was changed")
    without = "; ".join(dict.fromkeys(done.values()))
    report({"nodes": sorted(done)}, f"{nodes_text(done)}: no longer waiting for {without}")
