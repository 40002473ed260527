"""What the roles of the web gateways and of the operations page permit on this exchange."""

from __future__ import annotations

from replicated_exchange.cluster.members.access import Role
from replicated_exchange.cluster.service import Event, ServiceAccess
from replicated_exchange.gateway.records import trade_history
from replicated_exchange.gateway.records.rows import STEPS
from replicated_exchange.oms import wire
from replicated_exchange.oms.events import EventKind, UsersReported
from replicated_exchange.oms.events.clearing import OF_THE_LEDGER
from replicated_exchange.oms.events.partitions import OF_THE_RELAY
from replicated_exchange.oms.events.routing import OF_THE_ROUTER
from replicated_exchange.oms.events.sessions import RECORDS_PREFIX
from replicated_exchange.oms.events.users import (
    ALL_WEB_SESSIONS,
    TO_OPERATIONS_PAGES,
    TO_WEB_GATEWAYS,
    UserRole,
)
from replicated_exchange.oms.operators.declaration import Sender
from replicated_exchange.oms.operators.table import DECLARED
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.users import User, web_session


class UserAccess(ServiceAccess):
    """Reads the users and sessions of a state. A session never leaves the state and never changes
    its account, so whatever a web gateway may do once, it may do from then on."""

    login_owners = {Role.WEB: TO_WEB_GATEWAYS, Role.PAGE: TO_OPERATIONS_PAGES}
    all_web_sessions = ALL_WEB_SESSIONS
    recorder_sessions = frozenset({OF_THE_LEDGER})
    named_sessions = frozenset({OF_THE_ROUTER, OF_THE_RELAY})
    own_prefix = RECORDS_PREFIX
    operator_kinds = frozenset(
        {
            EventKind.OPERATOR_ACTED,
            EventKind.TASK_PROGRESSED,
            EventKind.COMMAND_REFUSED,
            EventKind.CHANGE_PROPOSED,
            EventKind.CHANGE_ENDED,
            EventKind.ROLE_GRANTED,
            EventKind.NODES_CHANGE_STARTED,
            EventKind.OPENING_HELD,
            EventKind.APPROVALS_SET,
            EventKind.USERS_REPORTED,
            EventKind.CLEARING_NOTED,
            EventKind.PAYOUTS_BLOCKED,
            EventKind.KYC_STATE_SET,
            EventKind.KYC_RULES_SET,
            EventKind.KYC_FINDING_REPORTED,
            EventKind.ROUTING_SET,
            EventKind.SURVEILLANCE_NOTED,
            EventKind.CASE_WORKED,
        }
    )
    page_kinds = frozenset({*STEPS, *trade_history.KINDS})
    session_queries = frozenset(
        {"entry_status", "firm", "ranking", "active_users", "web_gateways", "session_accounts"}
        | {"children", "venue_fills", "officers", "signup", "used_ids", "use_of_ids"}
        | {
            "credentials",
            "has_mandate",
            "shown_sessions",
            "messages",
            "customer",
            "address_of",
            "ranked_code",
            "code_ranking",
        }
    )
    queries_hidden_from_page = frozenset(
        {"users", "named_users", "credential_digests", "linked_users"}
    )
    page_commands = frozenset(
        kind for kind, each in DECLARED.items() if each.senders & (Sender.PAGE | Sender.COMPLIANCE)
    )

    def __init__(self, state: ExchangeState) -> None:
        self._state = state

    def is_session(self, name: str) -> bool:
        return name in self._state.sessions

    def is_web_session(self, session: str) -> bool:
        found = self._state.sessions.get(session)
        return found is not None and session == web_session(found.account.account)

    def is_shown_on_web(self, session: str) -> bool:
        found = self._state.sessions.get(session)
        return found is not None and self.is_web_session(web_session(found.account.account))

    def is_operator(self, person: str) -> bool:
        user = self._state.users.get(person)
        return user is not None and user.role == UserRole.OPERATOR

    def may_give(self, person: str, kind: int) -> bool:
        user = self._state.users.get(person)
        if user is not None and user.role == UserRole.COMPLIANCE:
            return Sender.COMPLIANCE in DECLARED[kind].senders
        return self.is_operator(person) and Sender.PAGE in DECLARED[kind].senders

    def takes_two_operators(self) -> bool:
        return self._state.proposals.approvals > 1

    def for_its_owner(self, event: Event) -> Event:
        if event[0] != EventKind.USERS_REPORTED:
            return event
        report = wire.read(UsersReported, event)  # under rules 4 it has the operators, too
        own = tuple(row for row in report.users if User(*row).owner == report.owner)
        return tuple(report._replace(users=own))
