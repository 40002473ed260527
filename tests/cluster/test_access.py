"""Which role may do what."""

from types import SimpleNamespace

import pytest

from replicated_exchange.cluster.members.access import (
    EVERYBODY,
    Denied,
    EventFilter,
    Grant,
    Role,
    check_introduction,
    check_operator,
    check_query,
    check_submission,
    grant_of,
    narrowed,
)
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.oms.events import EventKind

OF_SERVICE = ExchangeService()
ACCESS = OF_SERVICE.access
GRANTS = {
    "fix-1": Grant(Role.GATEWAY, ("CLIENT1", "CLIENT2")),
    "risk": Grant(Role.READER, ("CLIENT1",)),
    "recorder": Grant(Role.READER, ("*",)),
    "alice": Grant(Role.OPERATOR),
    "bob": Grant(Role.NOBODY),
}


def of(session: str) -> SimpleNamespace:
    """A command of a session, as it is read from a submission."""
    return SimpleNamespace(session=session)


HALT = SimpleNamespace(symbol="AAPL")


def certificate(*names: str) -> frozenset[str]:
    return frozenset(f"client-{name}" for name in names)


@pytest.mark.parametrize(
    ("name", "commands", "why_not"),
    [
        ("fix-1", [of("CLIENT1"), of("CLIENT2")], None),
        ("fix-1", [of("CLIENT1"), of("CLIENT9")], "commands of session CLIENT9"),
        ("fix-1", [HALT], "commands of operators"),
        ("risk", [of("CLIENT1")], "commands of session CLIENT1"),
        ("alice", [HALT], None),
        ("alice", [of("CLIENT1")], "commands of session CLIENT1"),
        ("alice", [HALT, of("CLIENT1")], "may not submit"),
        ("bob", [HALT], "commands of operators"),
    ],
)
def test_who_submits_what(name, commands, why_not):
    sessions = {getattr(command, "session", "") for command in commands}
    if why_not is None:
        check_submission(name, GRANTS[name], sessions, ACCESS)
        return
    with pytest.raises(Denied, match=why_not):
        check_submission(name, GRANTS[name], sessions, ACCESS)


@pytest.mark.parametrize(
    ("name", "owners", "why_not"),
    [
        ("fix-1", ["CLIENT2"], None),
        ("fix-1", None, r"session \*"),
        ("risk", ["CLIENT1", "CLIENT2"], "session CLIENT2"),
        ("risk", [], None),
        ("recorder", None, None),
        ("alice", None, None),
        ("bob", [], "exchange cluster access grant bob"),
        ("stranger", [], "exchange cluster access grant stranger"),
        ("admin-77", [], "tls.operator in exchange.toml"),
    ],
)
def test_who_hears_of_whom(name, owners, why_not):
    grant = grant_of(GRANTS, certificate(name), name)
    if why_not is None:
        check_introduction(name, grant, owners, ACCESS)
        return
    with pytest.raises(Denied, match=why_not):
        check_introduction(name, grant, owners, ACCESS)


def test_a_tool_may_do_what_the_operator_may_whose_certificate_it_shows():
    assert grant_of(GRANTS, certificate("alice"), "admin-77").role == Role.OPERATOR
    for name in ("fix-1", "recorder", "bob", "stranger"):
        assert grant_of(GRANTS, certificate(name), "admin-77").role == Role.NOBODY


def test_who_has_a_role_may_ask_and_operators_may_have_something_done():
    for name in ("alice", "fix-1", "risk"):
        check_query(GRANTS, certificate(name), "node", ("market",), OF_SERVICE)
        check_query(GRANTS, certificate(name), "itch", ("transfer", 2), OF_SERVICE)
    check_query(GRANTS, certificate("alice"), "node", ("transfer", 2), OF_SERVICE)
    for request in (("transfer", 2), ("snapshot",), ("audit",)):
        with pytest.raises(Denied, match="that is for operators"):
            check_query(GRANTS, certificate("fix-1"), "node", request, OF_SERVICE)


def test_a_command_of_an_operator_names_the_person_of_the_certificate():
    alice = Grant(Role.OPERATOR)
    by_alice = SimpleNamespace(operator="alice", reason="", command=())
    check_operator(certificate("alice"), alice, [by_alice], ACCESS)
    check_operator(certificate("alice"), alice, [SimpleNamespace(mark_id="of status")], ACCESS)
    for command in (SimpleNamespace(operator="bob"), HALT):
        with pytest.raises(Denied, match="the certificate belongs to alice"):
            check_operator(certificate("alice"), alice, [command], ACCESS)


@pytest.mark.parametrize(
    ("stored", "needed", "applies"),
    [
        (Grant(Role.GATEWAY, (EVERYBODY,)), Grant(Role.WEB), Role.WEB),
        (Grant(Role.OPERATOR, (EVERYBODY,)), Grant(Role.PAGE), Role.PAGE),
        (Grant(Role.GATEWAY, (EVERYBODY,)), Grant(Role.GATEWAY, ("CLIENT1",)), None),
        (Grant(Role.OPERATOR, (EVERYBODY,)), None, None),
        (Grant(Role.READER, (EVERYBODY,)), Grant(Role.WEB), None),
        (Grant(Role.NOBODY), Grant(Role.PAGE), None),
    ],
)
def test_all_sessions_mean_its_own_role_for_a_web_gateway_or_a_page(stored, needed, applies):
    assert narrowed(stored, needed) == (stored if applies is None else Grant(applies))


def test_stored_events_of_rules_4_give_a_web_gateway_no_hash_of_an_operator():
    ann, olga = ("ann", "ACC1", 2, 1, "hash", ()), ("olga", "", 3, 1, "hash", ())
    event = (90, "web=users", "", 0, (ann, olga))
    of_web = EventFilter(ACCESS, Role.WEB, ["web=users"])
    assert list(of_web.passed([event], 7, 1)) == [(7, (*event[:4], (ann,)))]
    for role in (Role.OPERATOR, Role.READER, None):
        assert list(EventFilter(ACCESS, role, None).passed([event], 7, 1)) == []


def test_a_recorder_gets_the_commands_of_operators_but_no_credentials():
    acted = (EventKind.OPERATOR_ACTED, "", "alice", "", (1,))
    events = [acted, (EventKind.USERS_REPORTED, "web=users", "", 0, ())]
    assert list(EventFilter(ACCESS, Role.RECORDER, None).passed(events, 7, 1)) == [(7, acted)]
    assert list(EventFilter(ACCESS, Role.READER, None).passed(events, 7, 1)) == []


def test_only_operators_and_recorders_of_all_sessions_copy_the_log():
    grants = GRANTS | {"all": Grant(Role.RECORDER, ("*",)), "one": Grant(Role.RECORDER, ("A",))}
    question = "node", ("archive", "commands", 1), OF_SERVICE
    for name in ("all", "alice"):
        check_query(grants, certificate(name), *question)
    for name in ("one", "recorder", "fix-1"):
        with pytest.raises(Denied, match="for operators"):
            check_query(grants, certificate(name), *question)
    with pytest.raises(Denied, match="for operators"):
        check_query(grants, certificate("all"), "node", ("snapshot",), OF_SERVICE)


@pytest.mark.parametrize("name", ["bob", "stranger"])
def test_who_has_no_role_reads_nothing_but_what_http_shows(name: str):
    for question in ("ping", "exchange", "status"):
        check_query(GRANTS, certificate(name), "node", (question,), OF_SERVICE)
    for sink, question in (("node", "configuration"), ("node", "market"), ("itch", "messages")):
        with pytest.raises(Denied, match=f"{name} has no role"):
            check_query(GRANTS, certificate(name), sink, (question,), OF_SERVICE)


def test_a_node_may_ask_another_one():
    check_query(GRANTS, frozenset({"node-2"}), "itch", ("messages", 1), OF_SERVICE)


def test_a_request_that_makes_no_sense_changes_nothing():
    """The node answers it with a sentence."""
    for request in (({},), ((), 1), (), {}, None):
        check_query(GRANTS, certificate("fix-1"), "node", request, OF_SERVICE)
