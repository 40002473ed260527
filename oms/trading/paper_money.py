"""Which accounts have only play money. See docs/use/signup.md."""

from __future__ import annotations

from collections.abc import Iterable

from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.signups import BLOCK_NOTE


def paper_among(state: ExchangeState, names: Iterable[str]) -> list[str]:
    """The accounts that have all their capital from a sign-up, and that nothing can leave. Payments
    under rules 6 are known only as bookings that can be reversed. O(those)."""
    found = [
        name
        for name in dict.fromkeys(names)
        if name in state.customers.accounts
        and state.bookings.blocks.get(name) == BLOCK_NOTE
        and not state.paper_accounts.of(name).funding
    ]
    bookings = state.bookings.reversible.values() if found else ()
    funded = {each.account for each in bookings if not each.reversed_by}
    return [name for name in found if name not in funded]


def warnings_of_funding(state: ExchangeState, names: Iterable[str]) -> list[str]:
    """About the accounts that a payment would reach."""
    return [
        f"{name} is a paper account, and a payment counts as real money: the account cannot be "
        "reset or closed afterwards, unless the booking is reversed"
        for name in (paper_among(state, names) if state.rules.notes_funded_accounts else ())
    ]
