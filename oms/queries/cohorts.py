"""The ranking of the customers of one invitation code, and the list of customers."""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING, Final

from replicated_exchange.oms.accounts.limits import clamped
from replicated_exchange.oms.events.users import TO_WEB_GATEWAYS
from replicated_exchange.oms.handlers.paper_accounts import is_closed
from replicated_exchange.oms.state.competition import Standing
from replicated_exchange.oms.state.customers_idle import ledger_of_customers
from replicated_exchange.oms.state.exchange_state import ExchangeState

if TYPE_CHECKING:
    from replicated_exchange.oms import answers

CUSTOMERS_PER_PAGE: Final = 200


def _value(state: ExchangeState, account: str) -> int:
    idle = state.customers.idle(account)
    return clamped(idle.cash if idle else ledger_of_customers(state).accounts[account].equity)


def _check_owner(owner: str) -> None:
    if owner != TO_WEB_GATEWAYS:
        raise ValueError("only a web gateway asks for the ranking")


def _is_ranked(state: ExchangeState, code_id: str) -> bool:
    """One of several partitions has only a part of each account."""
    cohort = state.cohorts.by_code.get(code_id)
    return cohort is not None and cohort.has_ranking and not state.partitions.peers


def ranked_code(state: ExchangeState, owner: str, account: str) -> str:
    """The id of the code in whose ranking an account is, or ""."""
    _check_owner(owner)
    member = state.cohorts.of_account(account)
    return member.code_id if member and _is_ranked(state, member.code_id) else ""


def code_ranking(state: ExchangeState, owner: str, code_id: str) -> answers.Ranking:
    """The ranking as the only round of a competition. O(TEAMS_MAX)."""
    _check_owner(owner)
    if not _is_ranked(state, code_id):
        return {"round": 0, "rounds": [], "standings": [], "accounts": []}
    members = [*state.cohorts.by_code[code_id].members.values()]
    return {
        "round": 1,
        "rounds": [1],
        "started_ns": members[0].joined_s * 10**9,
        "ended_ns": None,
        "standings": [
            tuple(Standing(each.account, each.alias, _value(state, each.account), each.capital))
            for each in members
            if not is_closed(state, each.account)
        ],
        "accounts": [each.account for each in members],
        "resets": [state.paper_accounts.resets_of(each.account) for each in members],
    }


def customers_page(
    state: ExchangeState, code_id: str, address: str, first: int
) -> answers.Customers:
    """A page of the users who have a mail address, the newest first. Either the id of a code or
    the hexadecimal digest of an address may select them."""
    if address:
        names = [*filter(None, [state.signups.user_at(bytes.fromhex(address))])]
        total = len(names)
    else:
        cohort = state.cohorts.by_code.get(code_id)
        users = cohort.members if cohort else None if code_id else state.signups.digests
        total = len(users or ())
        names = [*islice(users.keys_from_last(first), CUSTOMERS_PER_PAGE)] if users else []
    rows = [_customer(state, name) for name in names]
    return {"total": total, "key_id": state.signups.key_id, "customers": rows}


def _customer(state: ExchangeState, name: str) -> answers.Customer:
    user, member = state.users.get(name), state.cohorts.by_user.get(name)
    account = user.account if user else ""
    is_whole = account and state.ledger is not None and not state.partitions.peers
    value = _value(state, account) if is_whole else None
    own = member if member and member.account == account else None
    return {
        "user": name,
        "account": account,
        "digest": state.signups.address_digest(name).hex(),
        "code_id": member.code_id if member else "",
        "note": state.cohorts.by_code[member.code_id].note if member else "",
        "joined_s": member.joined_s if member else None,
        "alias": own.alias if own and _is_ranked(state, own.code_id) else "",
        "keys": len(user.keys) if user else 0,
        "value": value,
        "result": clamped(value - own.capital) if own and value is not None else None,
    }
