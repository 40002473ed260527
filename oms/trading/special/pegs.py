"""Pegged orders follow the best prices, in rounds."""

from __future__ import annotations

from itertools import islice
from typing import Final

from replicated_exchange.oms.state.compact_books import CompactOrderSet
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.order_state import SpecialOrder
from replicated_exchange.oms.state.trading_state import TRADING, Listing
from replicated_exchange.oms.state.work_progress import BestPrices, PegRound
from replicated_exchange.oms.trading import routing_protection
from replicated_exchange.oms.trading.fair_access_commitments import stands_still
from replicated_exchange.oms.trading.special.turns import Turns
from replicated_exchange.oms.trading.special.units import PEG_UNITS
from replicated_exchange.oms.trading.turn_rules import price_of_peg

_PEGS_TOGETHER: Final = 64
_PEGS_BESIDE_THE_CORE: Final = 4


def due_peg_round(state: ExchangeState, listing: Listing) -> PegRound | None:
    """The round that the best displayed prices call for, if any order has to move. No round may be
    under way. `pegged_to` only saves the search: a snapshot leaves it out."""
    if not listing.pegs:
        return None
    best = routing_protection.best_prices(state, listing)
    if best == listing.pegged_to:
        return None
    if _moving_pegs(state, listing, pegs := PegRound(best), 1):
        return pegs
    listing.pegged_to = best
    return None


def _moving_pegs(
    state: ExchangeState, listing: Listing, pegs: PegRound, most: int
) -> list[SpecialOrder]:
    """The next pegged orders that do not have their price."""
    best = pegs.best
    orders = listing.pegs.may_move(pegs.after, *best)
    moving = (each for each in orders if each.price != price_of_peg(each, listing, *best))
    if listing.delayed:
        moving = (each for each in moving if not stands_still(state, listing, each))
    return list(islice(moving, most))


class Pegs(Turns):
    __slots__ = ()

    def _start_peg_round(self) -> bool:
        """Let the pegged orders follow if the best displayed prices have changed. Return whether
        any order has to move."""
        if (pegs := due_peg_round(self.state, self.listing)) is None:
            return False
        self.listing.pegged_to, self._progress.peg_round = pegs.best, pegs
        return True

    def _continue_pegs(self, pegs: PegRound) -> bool:
        """Move some pegged orders. Return False if there is no room for that. If one of them halts
        the instrument, the others stay without a price."""
        listing, progress = self.listing, self._progress
        most = _PEGS_BESIDE_THE_CORE if self._move_in_core(pegs) else _PEGS_TOGETHER
        orders = _moving_pegs(self.state, listing, pegs, most)
        if not orders:
            progress.peg_round = None if pegs.are_out else PegRound(pegs.best, are_out=True)
        for order in orders:
            if self._room <= 0:
                return False
            if self._free_pegs:
                self._free_pegs -= 1
            else:
                self._room -= PEG_UNITS
            pegs.after = order.order_reference_number
            listing.take_out(order)
            if not pegs.are_out:
                order.price, order.level = 0, listing.pegs
                continue
            self._price_peg(order, pegs.best)
            is_interrupted = progress.turn or progress.price_to_trigger or listing.in_turn
            if is_interrupted or listing.trading_state != TRADING:
                break
        return True

    def _move_in_core(self, pegs: PegRound) -> bool:
        """Let the compiled core take the next steps that concern no other order, for the same
        units. Return whether it may take further ones."""
        orders = self.listing.pegs
        if not isinstance(orders, CompactOrderSet) or self._room <= 0 or self.listing.is_routing:
            return False
        most = self._free_pegs - (-self._room // PEG_UNITS)
        moved, pegs.after = orders.move_some(pegs.after, *pegs.best, pegs.are_out, most)
        if moved:
            free = min(moved, self._free_pegs)
            self._free_pegs -= free
            self._room -= PEG_UNITS * (moved - free)
            self.books.forget_searches()
        return True

    def _price_peg(self, order: SpecialOrder, best: BestPrices) -> None:
        """Price a pegged order and run its turn. If there is no price to follow, it waits."""
        order.price = price_of_peg(order, self.listing, *best)
        if order.price:
            self._trade_and_rest(order)
        else:
            order.level = self.listing.pegs
