"""The ranking of the customers of one invitation code, and the list of customers."""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING, Final

from replicated_exchange.oms.accounts.limits import clamped
from replicated_exchange.oms.events.users import TO_WEB_GATEWAYS
from replicated_exchange.oms.handlers.paper_accounts import is_closed
from replicated_exchange.oms.queries.competition import ranked
from replicated_exchange.oms.state.cohorts import Cohort
from replicated_exchange.oms.state.competition import TEAMS_MAX, Standing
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


def _has_values(state: ExchangeState) -> bool:
    return state.ledger is not None and not state.partitions.peers


def _standings(state: ExchangeState, cohort: Cohort) -> list[Standing]:
    return [
        Standing(each.account, each.alias, _value(state, each.account), each.capital)
        for each in cohort.members.values()
        if each.account and not is_closed(state, each.account)
    ]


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
        "standings": [*map(tuple, _standings(state, state.cohorts.by_code[code_id]))],
        "accounts": [each.account for each in members],
        "resets": [state.paper_accounts.resets_of(each.account) for each in members],
    }


def customers_page(
    state: ExchangeState, code_id: str, address: str, first: int, order: str = "newest"
) -> answers.Customers:
    """A page of the users who have a mail address, the newest first. Either the id of a code or
    the hexadecimal digest of an address may select them. If the answer has `can_rank`, then
    the order "result" is that of a ranking, with those who have no rank last. O(TEAMS_MAX)."""
    cohort = state.cohorts.by_code.get(code_id)
    can_rank = cohort is not None and len(cohort.members) <= TEAMS_MAX and _has_values(state)
    ranks: dict[str, int] = {}
    if address:
        names = [*filter(None, [state.signups.user_at(bytes.fromhex(address))])]
        total = len(names)
    elif cohort and can_rank and order == "result":
        ranks = {each.account.lower(): each.rank for each in ranked(_standings(state, cohort))}
        names = [*ranks, *(each for each in cohort.members if each not in ranks)]
        total, names = len(names), names[first : first + CUSTOMERS_PER_PAGE]
    else:
        users = cohort.members if cohort else None if code_id else state.signups.digests
        total = len(users or ())
        names = [*islice(users.keys_from_last(first), CUSTOMERS_PER_PAGE)] if users else []
    rows = [_customer(state, name, ranks.get(name)) for name in names]
    return {"total": total, "can_rank": can_rank, "key_id": state.signups.key_id, "customers": rows}


def _customer(state: ExchangeState, name: str, rank: int | None) -> answers.Customer:
    """A closed account has no result, because its write-off would look like a loss."""
    user, member = state.users.get(name), state.cohorts.by_user.get(name)
    account = user.account if user else ""
    closed = is_closed(state, account)
    value = _value(state, account) if account and _has_values(state) else None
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
        "result": clamped(value - own.capital)
        if own and value is not None and not closed
        else None,
        "rank": rank,
        "resets": state.paper_accounts.resets_of(account),
        "is_closed": closed,
    }
