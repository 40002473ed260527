"""The offline market of a backtest."""

from __future__ import annotations

from oms.events import RejectReason
from oms.handlers.replaces import refusal_of_replace
from replicated_exchange.backtest.desk import ACCOUNT
from replicated_exchange.market.messages import Cancel, Reduce, Replace
from replicated_exchange.market.offline import OfflineMarket


class BacktestMarket(OfflineMarket):
    """A rejected replace leaves the strategy's order as it was, as on a running exchange.

    OUCH cancels an order whose replace has an invalid price or quantity. A replace that will fail
    therefore goes to the state machine as the command of the web gateway.
    """

    def _change(self, request: Cancel | Reduce | Replace) -> None:
        if request.account == ACCOUNT and isinstance(request, Replace) and self._fails(request):
            self._change_by_id(request, self._by_order[request.order])
        else:
            super()._change(request)

    def _fails(self, request: Replace) -> bool:
        """A post-only order that would trade is canceled, which is no failure of its replace."""
        state, known = self.machine.state, self._by_order.get(request.order)
        if known is None or known.replacing:
            return False
        order = state.sessions[ACCOUNT].known_order(known.order_id)
        if order is None or request.quantity <= order.cum_qty:
            return False
        refusal = refusal_of_replace(state, order, request.quantity, request.price, None)
        return refusal is not None and refusal[0] != RejectReason.POST_ONLY_WOULD_TRADE
