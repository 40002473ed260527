"""Questions about sign-up, for web gateways and for operators. Digests are hexadecimal texts."""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING, Final

from replicated_exchange.oms.events.users import TO_WEB_GATEWAYS
from replicated_exchange.oms.handlers.signup import refusal_of_entry, refusal_of_person
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.signups import SignupMode

if TYPE_CHECKING:
    from replicated_exchange.oms import answers

INVITATIONS_PER_PAGE: Final = 500


def signup_facts(
    state: ExchangeState,
    owner: str,
    invitation: str,
    key_id: str,
    address: str,
    mailbox: str,
    name: str,
) -> answers.Signup:
    """What a SignUp with these values would meet. `owner` is TO_WEB_GATEWAYS: the nodes answer only
    a role that may read the users. Each other value may be ""."""
    if owner != TO_WEB_GATEWAYS:
        raise ValueError(f"this query is for web gateways: its first value is {TO_WEB_GATEWAYS}")
    signups, code, exact = state.signups, bytes.fromhex(invitation), bytes.fromhex(address)
    found = signups.invitation(code)
    team = state.competition.teams.get(found.team) if found else None
    of_person = refusal_of_person(state, name, key_id, exact, bytes.fromhex(mailbox))
    return {
        "mode": signups.rules.mode,
        "cash": signups.rules.cash,
        "needs_kyc": state.kyc.is_required,
        "team": team.name if team else "",
        "of_entry": str(refusal_of_entry(state, code) or ""),
        "of_person": str(of_person or ""),
        "user": signups.user_at(exact),
        "key_id": signups.key_id,
    }


def has_customers(state: ExchangeState) -> bool:
    """Whether a close may leave accounts out."""
    return bool(state.customers.accounts)


def signup_summary(state: ExchangeState) -> answers.Signups:
    """The rules, and the counts. `key_id` is "" while any key would do."""
    signups = state.signups
    return {
        "mode": SignupMode(signups.rules.mode).name.lower(),
        "rules": tuple(signups.rules),
        "accounts": signups.accounts,
        "addresses": signups.addresses,
        "max_resets": state.paper_accounts.max_resets,
        "key_id": signups.key_id if signups.addresses else "",
    }


def invitations_page(state: ExchangeState, first: int) -> answers.Invitations:
    """A page of the codes, the oldest first."""
    invitations, teams = state.signups.invitations, state.competition.teams
    rows: list[answers.Invitation] = [
        {
            "id": key,
            "is_usable": each.is_usable(state.last_time_ns)
            and (not each.team or each.team in teams),
            "uses": each.uses,
            "used": each.used,
            "end_s": each.end_s,
            "account": each.team,
            "team": teams[each.team].name if each.team in teams else "",
            "note": each.note,
            "has_ranking": each.has_ranking,
        }
        for key, each in islice(invitations.items(), first, first + INVITATIONS_PER_PAGE)
    ]
    return {"total": len(invitations), "invitations": rows}


def user_at_address(state: ExchangeState, address: str) -> tuple[str, str] | None:
    """The name and the account of the user with this address."""
    user = state.users.get(state.signups.user_at(bytes.fromhex(address)))
    return None if user is None else (user.name, user.account)


def signup_metrics(state: ExchangeState) -> list[tuple[str, str, str, int]]:
    """(name, help, type, value) of each metric."""
    opened, most = state.signups.accounts, state.signups.rules.max_accounts
    return [
        ("signup_accounts_total", "Accounts that sign-ups have opened", "counter", opened),
        ("signup_accounts_max", "Accounts that sign-ups may open in all", "gauge", most),
    ]
