"""Which accounts have only play money. See docs/use/signup.md."""

from __future__ import annotations

from collections.abc import Iterable

from replicated_exchange.oms.state.bookings import Reversible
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


def keep_funding(state: ExchangeState, forgotten: Iterable[Reversible]) -> None:
    """A forgotten booking of rules 6 was the only sign that its account has real money."""
    for each in forgotten if state.rules.guards_real_money else ():
        is_blocked = state.bookings.blocks.get(each.account) == BLOCK_NOTE
        is_noted = state.paper_accounts.of(each.account).funding
        if is_blocked and not (is_noted or each.reversed_by):
            state.paper_accounts.note_funds(each.account, each.number, 0)


def warnings_of_funding(state: ExchangeState, names: Iterable[str]) -> list[str]:
    """About the accounts that a payment would reach."""
    return [
        f"{name} is a paper account, and a payment counts as real money: the account cannot be "
        "reset or closed afterwards, unless the booking is reversed"
        for name in (paper_among(state, names) if state.rules.notes_funded_accounts else ())
    ]


def warnings_of_payout(state: ExchangeState, name: str) -> list[str]:
    """All accounts trade in the same books, so any of them may have won play money."""
    rules = state.signups.rules
    if not (state.signups.accounts and rules.cash) or rules.allows_payouts:
        return []
    return [
        f"this exchange gives customers play money, which {name} may have won from them: check "
        f"its trades with `exchange accounts statement {name}` before you pay real money"
    ]
