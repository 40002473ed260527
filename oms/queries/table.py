"""The function that answers each query of catalog.py, by the name under which clients ask."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from replicated_exchange.oms.operators import lost_payments, recorded_payments, routing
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
from replicated_exchange.oms.queries import catalog, instrument_names, orders, used_ids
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
    freezes_page,
    takes_receivables,
    withheld_page,
)
from replicated_exchange.oms.queries.cohorts import code_ranking, customers_page, ranked_code
from replicated_exchange.oms.queries.competition import (
    competition_facts,
    round_facts,
    round_for_teams,
)
from replicated_exchange.oms.queries.dividends import dividends_page
from replicated_exchange.oms.queries.fees import fee_accounts_page, fee_facts
from replicated_exchange.oms.queries.firms import firm_facts
from replicated_exchange.oms.queries.indices import composition_answer, levels_answer
from replicated_exchange.oms.queries.lost_history import loss_facts
from replicated_exchange.oms.queries.margin import calls_page, margin_rules
from replicated_exchange.oms.queries.market_status import day_and_sessions, market_status
from replicated_exchange.oms.queries.public_facts import (
    adjustments_of,
    hours,
    listings_page,
    named_listings,
    settlement_days,
    stock_locates,
    trade_date_facts,
)
from replicated_exchange.oms.queries.self_service import address_of, customer_facts
from replicated_exchange.oms.queries.signup import (
    has_customers,
    invitations_page,
    signup_facts,
    signup_summary,
    user_at_address,
)
from replicated_exchange.oms.queries.standing import (
    active_users,
    has_mandate,
    live_instruments,
    officers,
    session_accounts,
    web_gateways,
)
from replicated_exchange.oms.queries.users import (
    credential_digests,
    credentials_page,
    linked_users,
    named_users,
    shown_sessions,
    users_page,
)
from replicated_exchange.oms.state.replicated_configuration import (
    configuration_of_rules_5,
    named_accounts,
    outline_to_send,
)
from replicated_exchange.oms.trading.corporate_action_checks import action_effect
from replicated_exchange.oms.trading.entry_status import entry_status
from replicated_exchange.oms.trading.marks import mark_facts
from replicated_exchange.oms.trading.payments import payment_facts

QUERIES: Final[dict[str, Callable[..., Any]]] = dict(
    [
        catalog.MARKET.answered_by(market_status),
        catalog.HOURS.answered_by(partial(hours, None)),
        catalog.SETTLEMENT_DAYS.answered_by(settlement_days),
        catalog.CALENDAR.answered_by(trade_date_facts),
        catalog.TAKES_RECEIVABLES.answered_by(takes_receivables),
        catalog.LISTINGS.answered_by(listings_page),
        catalog.NAMED_LISTINGS.answered_by(named_listings),
        catalog.INDICES.answered_by(levels_answer),
        catalog.INDEX.answered_by(composition_answer),
        catalog.STOCK_LOCATES.answered_by(stock_locates),
        catalog.ADJUSTMENTS.answered_by(adjustments_of),
        catalog.ENTRY_STATUS.answered_by(entry_status),
        catalog.FIRM.answered_by(firm_facts),
        catalog.ACTIVE_USERS.answered_by(active_users),
        catalog.OFFICERS.answered_by(officers),
        catalog.SIGNUP.answered_by(signup_facts),
        catalog.CUSTOMER.answered_by(customer_facts),
        catalog.ADDRESS_OF.answered_by(address_of),
        catalog.HAS_CUSTOMERS.answered_by(has_customers),
        catalog.WEB_GATEWAYS.answered_by(web_gateways),
        catalog.SESSION_ACCOUNTS.answered_by(session_accounts),
        catalog.HAS_MANDATE.answered_by(has_mandate),
        catalog.LIVE_INSTRUMENTS.answered_by(live_instruments),
        catalog.RANKING.answered_by(round_for_teams),
        catalog.RANKED_CODE.answered_by(ranked_code),
        catalog.CODE_RANKING.answered_by(code_ranking),
        catalog.TRADING_DAY.answered_by(day_and_sessions),
        catalog.RESTORED_S.answered_by(lambda state: state.restores.restored_s),
        catalog.LOST_HISTORY.answered_by(loss_facts),
        catalog.CURRENCY.answered_by(currency_on),
        catalog.INSTRUMENT_NAMES.answered_by(instrument_names.names_page),
        catalog.INSTRUMENT_ISINS.answered_by(instrument_names.isins_page),
        catalog.CONFIGURATION.answered_by(configuration_of_rules_5),
        catalog.OUTLINE.answered_by(outline_to_send),
        catalog.NAMED_ACCOUNTS.answered_by(named_accounts),
        catalog.CREDENTIALS.answered_by(credentials_page),
        catalog.SHOWN_SESSIONS.answered_by(shown_sessions),
        catalog.CHILDREN.answered_by(routing.children_page),
        catalog.VENUE_FILLS.answered_by(routing.fills_page),
        catalog.PARTITION.answered_by(partition_facts),
        catalog.PLACED.answered_by(placed_page),
        catalog.USED_IDS.answered_by(used_ids.ids_page),
        catalog.USE_OF_IDS.answered_by(used_ids.use_of_ids),
        catalog.MESSAGES.answered_by(messages_page),
        catalog.MESSAGES_READ.answered_by(cursor_in),
    ]
)
"""The queries of gateways and readers. Each takes the state, and then the client's arguments."""

OPERATOR_QUERIES: Final[dict[str, Callable[..., Any]]] = dict(
    [
        catalog.ACCOUNTS.answered_by(accounts_page),
        catalog.ACCOUNT.answered_by(account_facts),
        catalog.ACCOUNT_ROWS.answered_by(account_rows),
        catalog.USERS.answered_by(users_page),
        catalog.CREDENTIAL_DIGESTS.answered_by(credential_digests),
        catalog.NAMED_USERS.answered_by(named_users),
        catalog.LINKED_USERS.answered_by(linked_users),
        catalog.FOUND_ACCOUNTS.answered_by(found_accounts),
        catalog.BALANCES.answered_by(balances_of),
        catalog.DELIVERIES.answered_by(deliveries_page),
        catalog.DIVIDENDS.answered_by(dividends_page),
        catalog.PAYMENT.answered_by(payment_facts),
        catalog.PAYMENT_LIMIT.answered_by(lambda state: state.payments.limit),
        catalog.LOST_PAYMENTS.answered_by(lost_payments.standings),
        catalog.LOST_CANCELS.answered_by(lost_payments.cancel_standings),
        catalog.CLOSE_OUT_WARNING.answered_by(recorded_payments.close_out_warning),
        catalog.LEFT_OUT.answered_by(lost_payments.left_out_among),
        catalog.INSTRUMENTS.answered_by(instruments_page),
        catalog.IDENTIFIERS.answered_by(identifiers_page),
        catalog.POSITIONS.answered_by(positions_page),
        catalog.LIMITS.answered_by(risk_facts),
        catalog.FEES.answered_by(fee_facts),
        catalog.FEE_ACCOUNTS.answered_by(fee_accounts_page),
        catalog.STATUSES.answered_by(status_rows),
        catalog.PROPOSALS.answered_by(proposal_facts),
        catalog.PROPOSAL.answered_by(one_proposal),
        catalog.NEAR_LIMITS.answered_by(near_limits),
        catalog.ACTION_EFFECT.answered_by(action_effect),
        catalog.CALLS.answered_by(calls_page),
        catalog.MARGIN_RULES.answered_by(margin_rules),
        catalog.MARKS.answered_by(mark_facts),
        catalog.FAIR_ACCESS.answered_by(access_facts),
        catalog.ROUTING.answered_by(routing.routing_facts),
        catalog.CLEARING.answered_by(clearing_facts),
        catalog.FREEZES.answered_by(freezes_page),
        catalog.WITHHELD.answered_by(withheld_page),
        catalog.KYC.answered_by(kyc_page),
        catalog.KYC_OF.answered_by(kyc_facts),
        catalog.SIGNUPS.answered_by(signup_summary),
        catalog.INVITATIONS.answered_by(invitations_page),
        catalog.CUSTOMERS.answered_by(customers_page),
        catalog.USER_AT_ADDRESS.answered_by(user_at_address),
        catalog.COMPETITION.answered_by(competition_facts),
        catalog.ROUND.answered_by(round_facts),
        catalog.OPEN_ORDERS.answered_by(orders.open_orders_page),
        catalog.KNOWN_ORDERS.answered_by(orders.known_orders),
        catalog.SELECTED_SESSIONS.answered_by(orders.selected_sessions),
        catalog.BUSTS.answered_by(orders.busts_among),
        catalog.SESSION.answered_by(orders.session_facts),
        catalog.ACCOUNT_SESSIONS.answered_by(orders.sessions_of_account),
        catalog.COMMON.answered_by(common_page),
        catalog.MOVED.answered_by(moved_page),
        catalog.PART.answered_by(sub_account_facts),
        catalog.LIMIT_SHARES.answered_by(share_facts),
    ]
)
"""The queries that only operators may ask."""
