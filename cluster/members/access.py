"""Authorization on the client port: one role for each name in a certificate. Pure.

Grants are replicated: exchange.toml provides the first set, and `exchange cluster access` changes
it while the exchange runs. A name without a grant is denied. Grants apply only with TLS and
tls.roles, because without a certificate a name is only a claim.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from enum import StrEnum
from typing import Any, Final, NamedTuple

from replicated_exchange import native
from replicated_exchange.cluster.codec import TOOL_PREFIX, safe_repr
from replicated_exchange.cluster.service import Event, Service, ServiceAccess

Names = frozenset[str]
"""The DNS names in a certificate."""
CLIENT_PREFIX: Final = "client-"
"""Prefix of a client's name in a certificate."""
OPERATOR: Final = "operator"
"""The name under which the verbs of `exchange` connect."""
EVERYBODY: Final = "*"
"""Stands for all trading sessions in a grant."""
ARCHIVE_QUERY: Final = "archive"
"""The queries of cluster/retention/. They are for operators, and for a recorder of all sessions."""
HOLD_QUERY: Final = "hold"
"""A reader's report of its position, or its request after a gap. It is for the same roles."""
ORDERS_QUERY: Final = "open_orders"
"""The service's list of open orders, which a store needs after a gap. It is for the same roles."""
WITHHELD_QUERY: Final = "withheld"
"""What the service withholds for fails, which a ledger needs after a gap. For the same roles."""
TREE_QUERY: Final = "tree"
"""The queries for checkpoints and proofs. They are for the same roles."""
EDGE_QUERY: Final = "tree_edge"
"""Asks for a few hashes of many events each, which a node needs to continue the Merkle tree."""
UNGRANTED_QUERY: Final = "ungranted"
"""Asks which of some sessions the caller's own grant lacks. A refusal would tell it the same."""
_FOR_ALL: Final = ("ping", "exchange", "status")
"""Queries that need no role: the HTTP port shows the same facts. This and the next constant are
tuples, because a request may be unhashable."""
_FOR_ROLES: Final = (
    *("commits", "cpu", "mark", "operators", "recorders", "nodes", "losses", "age", EDGE_QUERY),
    *("holders", "elections", "log_tail"),
)
"""Queries for nodes and for every role, like those of the service. All others change something or
reveal operators' actions, and need the operator role."""
_FOR_THE_PAGE: Final = ("audit", "timings")
"""Queries that the operations page may ask, too, like the service's queries for operators."""


class Role(StrEnum):
    """The purpose of a name."""

    GATEWAY = "gateway"
    """Enters orders for its sessions and receives their events."""
    READER = "reader"
    """Receives the events of its sessions and reads market data."""
    RECORDER = "recorder"
    """A reader that also receives the record of operators' commands, may copy the log without its
    secrets, and states its findings to the service: the post-trade process."""
    WEB = "web"
    """A web gateway. It checks the logins of users with an account, enters orders for their web
    sessions, and receives the events of their accounts."""
    PAGE = "page"
    """An operations page. It checks the logins of users without an account, reads the events of
    orders and trades, and gives a few kinds of commands in the users' names."""
    OPERATOR = "operator"
    """Runs the market and the cluster, and receives all events except credentials."""
    NOBODY = "nobody"
    """The role was revoked."""


class Grant(NamedTuple):
    """A role and the sessions to which it applies."""

    role: str
    sessions: tuple[str, ...] = ()


Grants = Mapping[str, Grant]
_NOTHING: Final = Grant(Role.NOBODY)
_OF_OPERATORS: Final = (Role.OPERATOR, Role.PAGE)
_SEE_OPERATORS: Final = (None, *_OF_OPERATORS, Role.RECORDER)


class Denied(ValueError):
    """The grant does not allow a request; the text says what it allows."""


def names_in(certificate: Names) -> list[str]:
    """The names of clients that a certificate carries."""
    return sorted(
        name.removeprefix(CLIENT_PREFIX) for name in certificate if name.startswith(CLIENT_PREFIX)
    )


def operators_among(grants: Grants) -> list[str]:
    """The names that may see the orders and the accounts of all members."""
    return [name for name, grant in grants.items() if grant.role in _OF_OPERATORS]


def recorders_among(grants: Grants) -> list[str]:
    """The post-trade processes that may read the events of all sessions."""
    return [name for name, grant in grants.items() if _records_all(grant)]


def narrowed(grant: Grant, needed: Grant | None) -> Grant:
    """Return the grant that applies to a name whose process needs the grant `needed`. Logs and
    scripts may give a web gateway or an operations page all sessions; that means its own role."""
    if needed is None or EVERYBODY not in grant.sessions:
        return grant
    is_wide = (grant.role, needed.role) in ((Role.GATEWAY, Role.WEB), (Role.OPERATOR, Role.PAGE))
    return needed if is_wide else grant


def grant_of(grants: Grants, certificate: Names, client_id: str) -> Grant:
    """Return the grant of a client that introduces itself as `client_id`. A tool uses a random name
    for each command and gets the grant of the operator or page whose certificate it shows."""
    if not client_id.startswith(TOOL_PREFIX):
        return grants.get(client_id, _NOTHING)
    found = (grants.get(name, _NOTHING) for name in names_in(certificate))
    return next((grant for grant in found if grant.role in _OF_OPERATORS), _NOTHING)


# --- events ---------------------------------------------------------------------------------------


def check_introduction(
    client_id: str, grant: Grant, owners: Iterable[str] | None, access: ServiceAccess
) -> None:
    """Raise Denied unless this grant allows the events of the named sessions; None means all
    events. An EventFilter then withholds those that are not for the role."""
    if grant.role == Role.NOBODY and client_id.startswith(TOOL_PREFIX):
        raise Denied(
            "the certificate is not an operator's: choose another one with tls.operator in "
            "exchange.toml, or give it that role with exchange cluster access grant NAME --role "
            "operator"
        )
    if grant.role == Role.NOBODY:
        raise _without_role(client_id)
    named = frozenset(grant.sessions)
    for owner in (EVERYBODY,) if owners is None else sorted(owners):
        is_own = _is_own(client_id, grant, owner, access)
        if is_own or _may_receive(grant.role, named, owner, access):
            continue
        refusal = f"{client_id} ({grant.role}) may not receive"
        for role, of_logins in access.login_owners.items():
            if owner == of_logins:
                raise Denied(f"{refusal} credentials of users: these are for the role {role}")
        if grant.role not in (Role.GATEWAY, Role.READER, Role.RECORDER):
            raise Denied(f"{refusal} events of session {owner}: its users have no such session")
        raise Denied(
            f"{refusal} events of session {owner}: to allow it, run exchange config apply, or "
            f"exchange cluster access grant {client_id} --role {grant.role}, with --session for "
            "each of its sessions"
        )


def ungranted_among(
    grants: Grants, certificate: Names, sessions: Iterable[str], access: ServiceAccess
) -> list[str]:
    """The sessions whose events the owner of a certificate may not receive. There are none for a
    name without a role, because leaving sessions out would not help it."""
    grant = next((grants[name] for name in names_in(certificate) if name in grants), _NOTHING)
    if grant.role == Role.NOBODY:
        return []
    named = frozenset(grant.sessions)
    return [each for each in sessions if not _may_receive(grant.role, named, each, access)]


def is_search_of_page(grant: Grant, kinds: Iterable[int] | None, access: ServiceAccess) -> bool:
    """Whether a reader is an operations page that names only the kinds which it may read of all
    sessions."""
    return grant.role == Role.PAGE and kinds is not None and access.page_kinds.issuperset(kinds)


def _is_own(client_id: str, grant: Grant, session: str, access: ServiceAccess) -> bool:
    is_named = access.own_prefix is not None and session == access.own_prefix + client_id
    return is_named and grant.role in (Role.GATEWAY, Role.READER)


def _may_receive(role: str, named: frozenset[str], owner: str, access: ServiceAccess) -> bool:
    if owner in access.login_owners.values():
        return owner == access.login_owners.get(role)
    if role == Role.WEB:
        return owner == access.all_web_sessions or access.is_shown_on_web(owner)
    if role == Role.PAGE:
        return not owner
    return role == Role.OPERATOR or owner in named or EVERYBODY in named


class EventFilter:
    """Selects the events of a client's owners; None means all. It withholds credentials unless the
    client has named their owner, and the events about operators from other roles. `role` is None
    where roles are not enforced."""

    __slots__ = native.slots_of("EventFilter")

    def __init__(
        self, access: ServiceAccess, role: str | None, owners: Iterable[str] | None
    ) -> None:
        self.access = access
        self._owners = None if owners is None else frozenset(owners)
        self.has_web_sessions = access.all_web_sessions in (self._owners or ())
        self.login_owners = frozenset(access.login_owners.values())
        self.hidden_kinds: frozenset[int] = frozenset()
        if role not in _SEE_OPERATORS and (self._owners is None or "" in self._owners):
            self.hidden_kinds = access.operator_kinds

    def passed(
        self, events: Iterable[Event], first_event_seq: int, from_event_seq: int
    ) -> Iterator[tuple[int, Event]]:
        """Number the events of a log entry, and yield those from `from_event_seq` on that the
        client gets."""
        wanted = self._owners
        for event_seq, event in enumerate(events, first_event_seq):
            owner = event[1]
            is_named = wanted is None or owner in wanted
            if event_seq < from_event_seq or not (
                is_named or (self.has_web_sessions and self.access.is_web_session(owner))
            ):
                continue
            if owner not in self.login_owners:
                if owner or event[0] not in self.hidden_kinds:
                    yield event_seq, event
            elif wanted is not None:
                yield event_seq, self.access.for_its_owner(event)


# --- commands -------------------------------------------------------------------------------------


def check_submission(
    client_id: str, grant: Grant, sessions: set[str], access: ServiceAccess
) -> None:
    """Raise Denied unless this grant allows commands of these sessions. Commands of a session need
    its gateway; all others ("") need an operator, and must pass check_operator, too."""
    denied = [session for session in sessions if not _may_submit(client_id, grant, session, access)]
    if denied or ("" in sessions and len(sessions) > 1):
        first = min(denied or sessions)
        what = f"commands of session {first}" if first else "commands of operators"
        raise Denied(f"{client_id} ({grant.role}) may not submit {what}")


def _may_submit(client_id: str, grant: Grant, session: str, access: ServiceAccess) -> bool:
    if not session:
        return grant.role in _OF_OPERATORS
    if access.own_prefix is not None and session.startswith(access.own_prefix):
        return _is_own(client_id, grant, session, access)
    if session in access.recorder_sessions:
        return _records_all(grant)
    if session in access.login_owners.values():
        return session == access.login_owners.get(grant.role)
    if grant.role == Role.WEB:
        return access.is_web_session(session)
    has_all = EVERYBODY in grant.sessions and session not in access.named_sessions
    return grant.role == Role.GATEWAY and (session in grant.sessions or has_all)


def check_operator(
    certificate: Names, grant: Grant, commands: Iterable[Any], access: ServiceAccess
) -> None:
    """Raise Denied unless each command names a person for whom the certificate may give it.

    An operator acts under the certificate's name; marks and queries change nothing and need none.
    A page may give the page's commands for a user whose role permits them. So may an operator with
    all sessions, unless changes take two operators."""
    names = names_in(certificate)
    is_operator = grant.role == Role.OPERATOR
    serves_page = not is_operator or (
        EVERYBODY in grant.sessions and not access.takes_two_operators()
    )
    for command in commands:
        person = getattr(command, "operator", None)
        if is_operator and (person in names or _changes_nothing(command)):
            continue
        if not serves_page:
            raise _not_its_sender(person, names)
        of_page = f"the certificate of {', '.join(names)} acts for users of the operations page"
        if person is None or command.command.__struct_config__.tag not in access.page_commands:
            raise Denied(f"{of_page}, and may give only the commands of that page")
        if not access.may_give(person, command.command.__struct_config__.tag):
            if access.is_operator(person):
                raise Denied(f"{of_page}, and the role of {person} does not permit this command")
            raise Denied(f"{of_page}, and {person} is not one of its operators")


def check_names(certificate: Names, commands: Iterable[Any]) -> None:
    """Raise Denied unless each operator command names the certificate's owner. This is the check
    where no roles are enforced, so that no certificate is known to be the page's."""
    names = names_in(certificate)
    for command in commands:
        person = getattr(command, "operator", None)
        if not (person in names or _changes_nothing(command) or hasattr(command, "session")):
            raise _not_its_sender(person, names)


def _changes_nothing(command: Any) -> bool:
    return hasattr(command, "mark_id") or hasattr(command, "request_id")


def _not_its_sender(person: str | None, names: list[str]) -> Denied:
    return Denied(
        f"an operator's command must name its sender, and this one names {person}; the "
        f"certificate belongs to {', '.join(names)}"
    )


# --- queries --------------------------------------------------------------------------------------


def check_query(
    grants: Grants, certificate: Names, sink: str, request: Any, service: Service
) -> None:
    """Raise Denied unless the owner of a certificate may send this query. Queries of sinks and
    those in `service.queries` are open to nodes and to every role."""
    asked = request[0] if sink == "node" and type(request) is tuple and request else None
    if asked in _FOR_ALL:
        return
    names = names_in(certificate)
    if names and all(grants.get(name, _NOTHING).role == Role.NOBODY for name in names):
        raise _without_role(names[0])
    if type(asked) is not str:
        return  # the node rejects malformed requests
    if asked in service.access.session_queries and len(request) > 1:
        name = names[0] if names else min(certificate)
        check_introduction(name, grants.get(name, _NOTHING), [str(request[1])], service.access)
    if asked in _FOR_ROLES or asked in service.queries:
        return
    is_for_recorder = asked in (ARCHIVE_QUERY, HOLD_QUERY, ORDERS_QUERY, WITHHELD_QUERY, TREE_QUERY)
    if is_for_recorder and any(_records_all(grants.get(name, _NOTHING)) for name in names):
        return
    role = grant_of(grants, certificate, TOOL_PREFIX).role
    is_for_page = asked in _FOR_THE_PAGE or asked in service.operator_queries
    is_for_page &= asked not in service.access.queries_hidden_from_page
    if not (role == Role.OPERATOR or (role == Role.PAGE and is_for_page)):
        who = ", ".join(sorted(certificate))
        raise Denied(f"{who} may not ask for {safe_repr(asked)}: that is for operators")


def _records_all(grant: Grant) -> bool:
    return grant.role == Role.RECORDER and EVERYBODY in grant.sessions


def _without_role(name: str) -> Denied:
    return Denied(
        f"{name} has no role on this exchange: exchange cluster access grant {name} --role ROLE "
        "gives it one"
    )
