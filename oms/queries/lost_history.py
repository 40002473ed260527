"""What operators and the router read about a loss of history."""

from __future__ import annotations

from typing import TYPE_CHECKING

from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.price_protection_rules import SECOND_NS

if TYPE_CHECKING:
    from replicated_exchange.oms import answers


def loss_facts(state: ExchangeState) -> answers.LostHistory:
    lost = state.lost_history
    return {
        "unconfirmed": [(kept, resumed) for resumed, kept in lost.gaps.items()],
        "cause": lost.cause if lost.gaps else "",
        "halted": len(lost.halted),
        "elsewhere": list(lost.elsewhere),
        "uncompared": list(lost.uncompared),
        "call_s": state.protection.call_ns // SECOND_NS,
        "text": ". ".join(loss_warnings(state)),
    }


def loss_warnings(state: ExchangeState) -> list[str]:
    """One text that says what waits, and which command ends that."""
    lost = state.lost_history
    if not lost.waits:
        return []
    sentences = [lost.refusal()]
    if lost.gaps and state.routing.venues:
        sentences.append("The router logs on only then")
    if (lost.gaps or lost.elsewhere) and (count := len(lost.halted)):
        stay = "1 instrument stays" if count == 1 else f"{count:,} instruments stay"
        sentences.append(f"{stay} halted until then, or until `exchange market resume`")
    if lost.uncompared and not state.partitions.comparing:
        sentences.append(
            "Cash and margin accounts can only close positions here, until all partitions are back"
        )
    return [". ".join(sentences)]
