"""The reads that a node answers from its own state, by the name under which clients ask."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from operator import attrgetter
from typing import Any, Final

from replicated_exchange.oms.operators import routing
from replicated_exchange.oms.operators.fair_access import access_facts
from replicated_exchange.oms.operators.identifiers import currency_on, identifiers_page
from replicated_exchange.oms.operators.kyc import kyc_facts, kyc_page
from replicated_exchange.oms.partitions.messages import cursor_in, messages_page
from replicated_exchange.oms.partitions.queries import (
    common_page,
    moved_page,
    partition_facts,
    placed_page,
    sub_account_facts,
)
from replicated_exchange.oms.partitions.summaries import share_facts
from replicated_exchange.oms.queries import instrument_names, orders
from replicated_exchange.oms.queries.accounts import (
    account_facts,
    account_rows,
    accounts_page,
    balances_of,
    deliveries_page,
    found_accounts,
    instruments_page,
    near_limits,
    positions_page,
    risk_facts,
    status_rows,
)
from replicated_exchange.oms.queries.approvals import one_proposal, proposal_facts
from replicated_exchange.oms.queries.clearing import (
    clearing_facts,
    takes_receivables,
    withheld_page,
)
from replicated_exchange.oms.queries.competition import (
    competition_facts,
    round_facts,
    round_for_teams,
)
from replicated_exchange.oms.queries.dividends import dividends_page
from replicated_exchange.oms.queries.fees import fee_accounts_page, fee_facts
from replicated_exchange.oms.queries.firms import firm_facts
from replicated_exchange.oms.queries.indices import composition_answer, levels_answer
from replicated_exchange.oms.queries.margin import calls_page, margin_rules
from replicated_exchange.oms.queries.market_status import day_and_sessions, market_status
from replicated_exchange.oms.queries.public_facts import (
    adjustments_of,
    hours,
    listings_page,
    named_listings,
    stock_locates,
    trade_date_facts,
)
from replicated_exchange.oms.queries.signup import (
    has_customers,
    invitations_page,
    signup_facts,
    signup_summary,
    user_at_address,
)
from replicated_exchange.oms.queries.standing import (
    active_users,
    live_instruments,
    officers,
    session_accounts,
    web_gateways,
)
from replicated_exchange.oms.queries.users import (
    credentials_page,
    linked_users,
    named_users,
    shown_sessions,
    users_page,
)
from replicated_exchange.oms.state.replicated_configuration import (
    configuration_of_rules_5,
    named_accounts,
    outline,
)
from replicated_exchange.oms.trading.corporate_action_checks import action_effect
from replicated_exchange.oms.trading.entry_status import entry_status
from replicated_exchange.oms.trading.marks import mark_facts
from replicated_exchange.oms.trading.payments import payment_facts

QUERIES: Final[dict[str, Callable[..., Any]]] = {
    "market": market_status,
    "hours": partial(hours, None),
    "calendar": trade_date_facts,
    "takes_receivables": takes_receivables,
    "listings": listings_page,
    "named_listings": named_listings,
    "indices": levels_answer,
    "index": composition_answer,
    "stock_locates": stock_locates,
    "adjustments": adjustments_of,
    "entry_status": entry_status,
    "firm": firm_facts,
    "active_users": active_users,
    "officers": officers,
    "signup": signup_facts,
    "has_customers": has_customers,
    "web_gateways": web_gateways,
    "session_accounts": session_accounts,
    "live_instruments": live_instruments,
    "ranking": round_for_teams,
    "trading_day": day_and_sessions,
    "restored_s": attrgetter("restores.restored_s"),
    "currency": currency_on,
    instrument_names.QUERY: instrument_names.names_page,
    "configuration": configuration_of_rules_5,
    "outline": outline,
    "named_accounts": named_accounts,
    "credentials": credentials_page,
    "shown_sessions": shown_sessions,
    "children": routing.children_page,
    "venue_fills": routing.fills_page,
    "partition": partition_facts,
    "placed": placed_page,
    "messages": messages_page,
    "messages_read": cursor_in,
}
"""The queries of gateways and readers. Each takes the state, and then the client's arguments."""

OPERATOR_QUERIES: Final[dict[str, Callable[..., Any]]] = {
    "accounts": accounts_page,
    "account": account_facts,
    "account_rows": account_rows,
    "users": users_page,
    "named_users": named_users,
    "linked_users": linked_users,
    "found_accounts": found_accounts,
    "balances": balances_of,
    "deliveries": deliveries_page,
    "dividends": dividends_page,
    "payment": payment_facts,
    "payment_limit": attrgetter("payments.limit"),
    "instruments": instruments_page,
    "identifiers": identifiers_page,
    "positions": positions_page,
    "limits": risk_facts,
    "fees": fee_facts,
    "fee_accounts": fee_accounts_page,
    "statuses": status_rows,
    "proposals": proposal_facts,
    "proposal": one_proposal,
    "near_limits": near_limits,
    "action_effect": action_effect,
    "calls": calls_page,
    "margin_rules": margin_rules,
    "marks": mark_facts,
    "fair_access": access_facts,
    "routing": routing.routing_facts,
    "clearing": clearing_facts,
    "withheld": withheld_page,
    "kyc": kyc_page,
    "kyc_of": kyc_facts,
    "signups": signup_summary,
    "invitations": invitations_page,
    "user_at_address": user_at_address,
    "competition": competition_facts,
    "round": round_facts,
    "open_orders": orders.open_orders_page,
    "known_orders": orders.known_orders,
    "selected_sessions": orders.selected_sessions,
    "busts": orders.busts_among,
    "session": orders.session_facts,
    "account_sessions": orders.sessions_of_account,
    "common": common_page,
    "moved": moved_page,
    "part": sub_account_facts,
    "limit_shares": share_facts,
}
"""The queries that only operators may ask."""
