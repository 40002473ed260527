"""Questions about what a customer may do without an operator."""

from __future__ import annotations

from typing import TYPE_CHECKING

from replicated_exchange.oms.events.users import TO_WEB_GATEWAYS
from replicated_exchange.oms.handlers import paper_accounts as paper
from replicated_exchange.oms.handlers.self_service import refusal_of_address, refusal_of_key
from replicated_exchange.oms.state.exchange_state import ExchangeState

if TYPE_CHECKING:
    from replicated_exchange.oms import answers


def customer_facts(state: ExchangeState, owner: str, name: str) -> answers.SelfService | None:
    """None for an unknown user. `owner` is as for the query "signup"."""
    if owner != TO_WEB_GATEWAYS:
        raise ValueError(f"this query is for web gateways: its first value is {TO_WEB_GATEWAYS}")
    if (user := state.users.get(name)) is None or user.owner != owner:
        return None
    account, of_owner = user.account, paper.refusal_of_owner(state, user)
    return {
        "is_paper": paper.is_paper(state, account),
        "is_closed": paper.is_closed(state, account),
        "awaits_write_off": paper.awaits_write_off(state, account),
        "cash": state.signups.rules.cash,
        "resets_ns": state.paper_accounts.of(account).resets_ns,
        "max_resets": state.paper_accounts.max_resets,
        "of_key": refusal_of_key(state, user),
        "of_address": refusal_of_address(state, user),
        "of_reset": of_owner or paper.refusal_of_reset(state, account),
        "of_closing": of_owner or paper.refusal_of_closing(state, account),
    }


def address_of(state: ExchangeState, owner: str, name: str) -> str:
    """The digest of a user's mail address as hexadecimal text, or ""."""
    if owner != "*":
        raise ValueError("this query is for readers of all sessions: its first value is *")
    return state.signups.address_digest(name).hex()
