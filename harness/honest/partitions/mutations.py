"""Rules of partitions and restores that are taken out on purpose: a seed must find each."""

from __future__ import annotations

from typing import Final

from replicated_exchange.cluster.replication.outages import Outages
from replicated_exchange.harness.honest.partitions.members import Promise
from replicated_exchange.harness.honest.partitions.run import compare, with_outages
from replicated_exchange.harness.simulation.mutations import Mutation, always, in_its_code, search
from replicated_exchange.oms.partitions import halts
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.trading import (
    lost_history,
    margin_liquidation,
    partition_cash,
    partition_cash_shortfall,
    settlement_late_cash,
)

_DIFFERENT: Final = (
    Mutation(
        "cash: proceeds keep their date",
        "proceeds that settle T+1 pay for a T+0 purchase in another partition",
        *in_its_code(
            settlement_late_cash._late_in_a_partition, "if not (others or is_open):", "if True:"
        ),
        noticed_by="rejections of CASH",
    ),
    Mutation(
        "settlement: fetch the cash",
        "a funded house account fails to pay in a further partition",
        *in_its_code(
            partition_cash_shortfall.ask_for_lack,
            "lack = max(-free_cash(state, account), 0)",
            "lack = 0",
        ),
        noticed_by="of HOUSE",
    ),
    Mutation(
        "liquidation: the whole account",
        "the deficit of one sub-account does not count against the others",
        *in_its_code(margin_liquidation._attempts, "state.rest_of(account.name)", "Figures()"),
        noticed_by="cash and positions of MARGIN",
    ),
)
_HARMFUL: Final = (
    Mutation(
        "cash: proceeds stay unsettled",
        "cash that nobody has paid is withdrawn in another partition",
        *in_its_code(
            ExchangeState.rest_of,
            "self.partitions.rest_of(account) if",
            "self.partitions.rest_of(account)._replace(unsettled=0) if",
        ),
        noticed_by=Promise.PAYOUT,
    ),
    Mutation(
        "halts: one that has ended",
        "an order survives a kill switch that its partition has missed",
        halts,
        "_cancel_for_ended_halt",
        always([]),
        noticed_by=Promise.STOPPED,
    ),
    Mutation(
        "halts: read them before matching",
        "nodes that return before their relay fill a stopped order",
        Outages,
        "is_first_entry",
        always(False),
        noticed_by=Promise.STOPPED,
    ),
    Mutation(
        "silence: wait for all answers",
        "a dead relay liquidates a rich account",
        *in_its_code(
            partition_cash.end_request,
            "may_decide(state, purpose, name)",
            "purpose in (Purpose.CALL, Purpose.LIQUIDATION) or may_decide(state, purpose, name)",
        ),
        noticed_by=Promise.SOLVENT,
    ),
    Mutation(
        "restores: halt the market",
        "a canceled order trades before its owner can reach it",
        *in_its_code(lost_history.hold, "if halts:", "if halts := False:"),
        noticed_by=Promise.STOPPED,
    ),
)
MISTAKES: Final = _DIFFERENT + _HARMFUL
FOUND_AT: Final[dict[str, int]] = {
    "cash: proceeds keep their date": 7,
    "settlement: fetch the cash": 7,
    "liquidation: the whole account": 5,
    "cash: proceeds stay unsettled": 2,
    "halts: one that has ended": 6,
    "halts: read them before matching": 2,
    "silence: wait for all answers": 2,
    "restores: halt the market": 3,
}
"""The seed that is tried first. A change of the stories may move it."""


def find(number: int, seeds: range) -> tuple[int | None, int, str]:
    """As `find` of harness.whole.mutations."""
    mistake = MISTAKES[number]
    play = compare if mistake in _DIFFERENT else with_outages
    return search(mistake, (FOUND_AT[mistake.rule], *seeds), play)
