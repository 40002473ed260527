"""What a firm's risk user can and cannot do (docs/rules/risk-limits.md)."""

from __future__ import annotations

import pytest
from firm_lab import BUY, SELL, Firms, refusal
from support.driver import of_kind

from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.oms.accounts.limits import BreachAction, Limits, Scope, Setter, Status
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events.firms import FirmRefusal
from replicated_exchange.oms.events.users import TO_OPERATIONS_PAGES, TO_WEB_GATEWAYS, UserRole
from replicated_exchange.oms.operators.limits import limits_change
from replicated_exchange.oms.operators.outcomes import result_of
from replicated_exchange.oms.operators.table import command_text
from replicated_exchange.oms.queries import firms as facts_module
from replicated_exchange.oms.queries.approvals import one_proposal
from replicated_exchange.oms.queries.firms import firm_facts
from replicated_exchange.oms.state import firm_actions
from replicated_exchange.oms.state_machine import ExchangeStateMachine

FIRM, ACCOUNT, SESSION = Scope.FIRM, Scope.ACCOUNT, Scope.SESSION
NO_KEY = ("", "", b"")


class Desk(Firms):
    """rita is a risk user of firm F, and gus of G."""

    def __init__(self, is_counted: bool = True) -> None:
        super().__init__(is_counted)
        for name, firm in (("rita", "F"), ("gus", "G")):
            self.do(CommandKind.ADD_USER, name, "", UserRole.RISK, NO_KEY, firm)

    def ask(self, kind, *fields, user="rita", generation=1):
        """The answer. A refusal must be the only event."""
        self.events = self.do(kind, TO_WEB_GATEWAYS, "R", user, generation, "why", *fields)
        (answer,) = of_kind(self.events, "FIRM_REQUEST_ANSWERED")
        assert not answer.refusal or len(self.events) == 1
        return answer

    def kill(self, scope, name, status=Status.HALTED, symbol="", **who):
        return self.ask(CommandKind.USE_KILL_SWITCH, scope, name, symbol, status, **who)

    def limit(self, scope, name, **limits):
        values = tuple(limits.get(each) for each in Limits._fields)
        return self.ask(CommandKind.CHANGE_FIRM_LIMITS, scope, name, values)

    def view(self, *values, user="rita"):
        return firm_facts(self.state, TO_WEB_GATEWAYS, user, 1, *values)

    def stopped(self):
        return {name for name in self.state.sessions if not self.may_trade(name)}


@pytest.mark.parametrize("is_counted", [True, False])
@pytest.mark.parametrize(
    ("scope", "name", "stopped"),
    [(FIRM, "F", {"A1", "A2", "B1"}), (ACCOUNT, "A", {"A1", "A2"}), (SESSION, "A2", {"A2"})],
)
def test_the_kill_switch_stops_the_party_until_the_firm_lifts_it(scope, name, stopped, is_counted):
    desk = Desk(is_counted)
    for session in ("A1", "A2", "B1", "X1"):
        desk.order(session, BUY, 10, "90.00", tif=1)
    assert desk.kill(scope, name).orders == len(stopped)
    assert {each.owner for each in of_kind(desk.events, "ORDER_CANCELED")} == stopped
    assert all(each.by_firm for each in of_kind(desk.events, "STATUS_SET"))
    desk.restart()
    desk.next_day()
    assert desk.stopped() == stopped
    assert not desk.kill(scope, name, Status.ACTIVE).refusal
    assert desk.stopped() == set()


@pytest.mark.parametrize(
    ("scope", "name"),
    [(FIRM, "G"), (ACCOUNT, "X"), (SESSION, "X1"), (ACCOUNT, "NONE"), (SESSION, "A"), (FIRM, "")],
)
def test_other_firms_and_unknown_names_are_out_of_reach(scope, name):
    desk = Desk()
    for answer in (desk.kill(scope, name), desk.limit(scope, name, max_orders=1)):
        assert answer.refusal == FirmRefusal.UNKNOWN_NAME
    assert desk.kill(Scope.EVERYBODY, "").refusal == FirmRefusal.NOT_PERMITTED
    assert (desk.stopped(), desk.state.ledger.limits) == (set(), {})


@pytest.mark.parametrize("operator_is_first", [True, False])
@pytest.mark.parametrize("status", ["SUSPENDED", "HALTED"])
def test_a_status_of_an_operator_outlasts_that_of_the_firm(operator_is_first, status):
    desk = Desk()
    steps = [lambda: desk.say(f"status of firm F: {status}"), lambda: desk.kill(FIRM, "F")]
    for step in steps if operator_is_first else reversed(steps):
        step()
    assert f"the exchange keeps it {status.lower()}" in desk.kill(FIRM, "F", Status.ACTIVE).text
    assert {each.status for each in of_kind(desk.events, "STATUS_SET")} == {Status[status]}
    assert desk.kill(FIRM, "F", Status.ACTIVE).refusal == FirmRefusal.NOT_PERMITTED
    desk.kill(ACCOUNT, "A", Status.ACTIVE)
    assert desk.stopped() == {"A1", "A2", "B1"}


def test_a_breach_under_the_kill_switch_outlasts_it():
    desk = Desk()
    desk.say("limits of account A: max_day_loss 1000.00, breach_action BLOCK")
    desk.trade("A1", "X1", 100)
    desk.kill(ACCOUNT, "A")
    desk.market_moves("80.00")
    desk.kill(ACCOUNT, "A", Status.ACTIVE)
    assert desk.stopped() == {"A1", "A2"}


def test_an_operator_lifts_the_status_of_a_firm_only_by_saying_so():
    desk = Desk()
    desk.kill(SESSION, "B1", symbol="MSFT")
    desk.say("status of session B1 in MSFT: ACTIVE")
    assert (desk.may_trade("B1"), desk.may_trade("B1", "MSFT")) == (True, False)
    desk.do(CommandKind.SET_STATUS_AS_FIRM, SESSION, "B1", "MSFT", Status.ACTIVE)
    assert desk.may_trade("B1", "MSFT")


@pytest.mark.parametrize("by", ["", " by the clearing firm"])
@pytest.mark.parametrize(("scope", "name"), [(FIRM, "F"), (ACCOUNT, "A")])
def test_the_firm_sets_its_limits_below_those_of_the_others(by, scope, name):
    desk = Desk()
    whose = f"{scope.name.lower()} {name}{by}"
    desk.say(f"limits of {whose}: max_gross_value 1000.00, breach_action BLOCK")
    answer = desk.limit(scope, name, max_gross_value=1_000_0100, max_orders=5)
    assert answer.refusal == FirmRefusal.NOT_PERMITTED
    assert "1,000.01 allows more than 1,000.00" in answer.text
    weaker = desk.limit(scope, name, breach_action=BreachAction.WARN)
    assert weaker.refusal == FirmRefusal.NOT_PERMITTED
    assert not desk.limit(scope, name, max_gross_value=50_0000).refusal
    assert not desk.limit(scope, name, max_orders=9).refusal
    assert not desk.may_trade("A1"), "a limit that the request does not name stays"
    desk.limit(scope, name, max_gross_value=0)
    assert desk.may_trade("A1")
    assert of_kind(desk.order("A1", BUY, 11), "ORDER_REJECTED")


@pytest.mark.parametrize(
    ("scope", "name", "limits", "cause"),
    [
        (FIRM, "F", {"max_long": 5}, "a limit of accounts"),
        (ACCOUNT, "A", {"max_day_loss": -1}, "max_day_loss -1"),
        (ACCOUNT, "A", {"breach_action": 7}, "breach_action 7"),
        (ACCOUNT, "A", {}, "names no known limit"),
        (SESSION, "A1", {"max_orders": 1}, "or for an account"),
    ],
)
def test_wrong_limits_are_refused_with_the_cause(scope, name, limits, cause):
    answer = Desk().limit(scope, name, **limits)
    assert (answer.refusal, cause in answer.text) == (FirmRefusal.INVALID_VALUE, True)


def test_wrong_statuses_are_refused_with_the_cause():
    desk = Desk(is_counted=False)
    assert "no status 9" in desk.kill(FIRM, "F", 9).text
    assert "no instrument NONE" in desk.kill(FIRM, "F", symbol="NONE").text
    assert "does not count" in desk.kill(FIRM, "F", Status.REDUCING).text
    assert "does not count" in desk.limit(FIRM, "F", max_orders=1).text


def test_only_a_present_risk_user_acts():
    desk = Desk()
    desk.do(CommandKind.ADD_USER, "ann", "A", UserRole.TRADER, NO_KEY)
    desk.do(CommandKind.REVOKE_USER, "rita")
    for user, generation in (("ann", 1), ("nobody", 1), ("rita", 1), ("rita", 2), ("gus", 2)):
        answer = desk.kill(FIRM, "F", user=user, generation=generation)
        assert answer.refusal == FirmRefusal.NO_RISK_USER
    assert desk.view("firm") is None
    desk.do(CommandKind.ADD_USER, "rita", "", UserRole.RISK, NO_KEY, "G")
    assert desk.kill(FIRM, "G").refusal == FirmRefusal.NO_RISK_USER, "a login of the earlier rita"
    for sender in ("A1", "", TO_OPERATIONS_PAGES):
        assert desk.do(CommandKind.USE_KILL_SWITCH, sender, "R", "gus", 1, "", 1, "G", "", 3) == []
    assert desk.stopped() == set()


@pytest.mark.parametrize(
    ("account", "role", "firm", "cause"),
    [
        ("", UserRole.RISK, "NONE", "there is no firm NONE"),
        ("", UserRole.RISK, "", "needs a firm"),
        ("A", UserRole.RISK, "F", "has no account to trade for"),
        ("A", UserRole.TRADER, "F", "only a risk user belongs to a firm"),
    ],
)
def test_a_risk_user_has_a_firm_and_no_account(account, role, firm, cause):
    assert cause in refusal(Firms().do(CommandKind.ADD_USER, "x", account, role, NO_KEY, firm))


def test_the_audit_list_names_the_user_and_no_firm_crowds_out_another(monkeypatch):
    monkeypatch.setattr(firm_actions, "FIRM_ACTIONS_MAX", 3)
    desk = Desk()
    desk.kill(ACCOUNT, "X", user="gus")
    assert of_kind(desk.events, "OPERATOR_ACTED")[0].operator == "gus"
    for orders in range(1, 6):
        desk.limit(FIRM, "F", max_orders=orders)
    desk.kill(FIRM, "G")
    desk.restart()
    actions = ExchangeService(ExchangeStateMachine(desk.state)).other_actions()
    assert [(user, command_text(command), by) for _, user, _, command, by, _ in actions] == [
        ("gus", "kill-switch --account X --status halted --as firm", "risk user of G"),
        ("rita", "risk set F --firm --as firm --max-orders 4", "risk user of F"),
        ("rita", "risk set F --firm --as firm --max-orders 5", "risk user of F"),
    ]
    assert [user for _, user, *_ in desk.view("actions", user="gus")] == ["gus"]


def test_a_moved_account_changes_its_risk_users_at_once():
    desk = Desk()
    desk.do(CommandKind.MOVE_ACCOUNT, "B", "G", False)
    for user, names in (("rita", ["A"]), ("gus", ["B", "X", "Y"])):
        rows = desk.view("accounts", "", "", 9, user=user)["accounts"]
        assert [row["account"] for row in rows] == names
    assert desk.kill(SESSION, "B1").refusal == FirmRefusal.UNKNOWN_NAME
    assert not desk.kill(SESSION, "B1", user="gus").refusal


def test_the_views_come_in_pages(monkeypatch):
    monkeypatch.setattr(facts_module, "ACCOUNTS_ADDED_UP", 2)
    desk = Desk()
    desk.do(CommandKind.ADD_REFERENCE_DATA, (), (("AB", "F", 1, 1), ("AA", "G", 1, 1)), ())
    desk.order("X1", SELL, 10, "101.00")
    desk.order("B1", BUY, 10, "101.00")
    first, second = desk.view("totals", ""), desk.view("totals", "AB")
    assert (first["next"], first["cash"]) == ("AB", 0)
    assert [*second.values()] == [-1_010_0000, -10_0000, -10_0000, 0, ""]
    for start, after, names, total, following in (
        ("", "", ["A"], 3, "A"),
        ("A", "A", ["AB"], 2, ""),
        ("X", "", [], 0, ""),
    ):
        page = desk.view("accounts", start, after, 1)
        assert [row["account"] for row in page["accounts"]] == names
        assert (page["total"], page["next"]) == (total, following)


def test_the_firm_sees_a_call_and_cannot_lift_it():
    desk = Desk()
    for line in ("deposit 5000.00 to B", "B becomes a margin account"):
        desk.say(line)
    desk.trade("B1", "X1", 100)
    desk.market_moves("60.00")
    desk.do(CommandKind.CLOCK_TICK)
    desk.kill(ACCOUNT, "B", Status.ACTIVE)
    (row,) = desk.view("accounts", "", "", 9, True)["accounts"]
    assert (row["account"], row["status"], row["call"][1]) == ("B", "REDUCING", 1_000_0000)
    assert desk.view("totals", "")["calls"] == 1
    assert desk.view("accounts", "", "", 9, True, user="gus")["total"] == 0
    desk.do(CommandKind.MOVE_ACCOUNT, "B", "G", False)
    assert desk.stopped() == {"B1"}


def test_with_two_operators_the_firm_still_acts_at_once():
    desk = Desk()
    desk.do(CommandKind.SET_APPROVALS, 2)
    for status, stopped in ((Status.HALTED, {"B1"}), (Status.ACTIVE, set())):
        desk.kill(ACCOUNT, "B", status)
        assert desk.stopped() == stopped
    desk.kill(ACCOUNT, "B")
    lift = CommandKind.SET_STATUS_AS_FIRM, ACCOUNT, "B", "", Status.ACTIVE
    add = CommandKind.ADD_USER, "rob", "", UserRole.RISK, NO_KEY, "F"
    for command in (lift, add):
        assert of_kind(desk.act("olga", *command), "CHANGE_PROPOSED")
    desk.act("olga", CommandKind.REVOKE_USER, "rita")
    assert desk.kill(ACCOUNT, "B", Status.ACTIVE).refusal == FirmRefusal.NO_RISK_USER


def test_a_waiting_change_of_an_operator_does_not_undo_what_the_firm_does_later():
    desk = Desk()
    desk.kill(ACCOUNT, "B", Status.SUSPENDED)
    desk.limit(FIRM, "F", max_orders=100)
    desk.do(CommandKind.SET_APPROVALS, 2)
    desk.act("olga", CommandKind.SET_STATUS_AS_FIRM, ACCOUNT, "B", "", Status.ACTIVE)
    desk.act("olga", CommandKind.SET_LIMITS, 3, FIRM, "F", tuple(Limits(max_orders=200)))
    assert len(desk.state.proposals.waiting) == 2
    desk.kill(ACCOUNT, "B")
    desk.limit(FIRM, "F", max_orders=50)
    assert not desk.state.proposals.waiting


# --- limits that are reached already ---

BREACHES = [
    (FIRM, "F", {"max_day_loss": 100_0000, "breach_action": BreachAction.KILL}, "halted", 3),
    (ACCOUNT, "A", {"max_net_value": 100_0000, "breach_action": BreachAction.KILL}, "halted", 2),
    (ACCOUNT, "A", {"max_day_loss": 100_0000, "breach_action": BreachAction.BLOCK}, "reducing", 0),
]


def losing_desk():
    """A has lost 1,000.00, and each session of firms F and G has an open order."""
    desk = Desk()
    desk.trade("A1", "X1", 100, "110.00")
    for session in ("A1", "A2", "B1", "X1"):
        desk.order(session, BUY, 10, "90.00", tif=1)
    return desk


def breach_text(scope, name, status):
    return (
        f"{scope.name.lower()} {name} has reached a limit, so the exchange has set it to {status} "
        "until an operator lifts that"
    )


@pytest.mark.parametrize(("scope", "name", "limits", "status", "orders"), BREACHES)
def test_the_answer_to_new_limits_has_their_breach_action(scope, name, limits, status, orders):
    desk = losing_desk()
    answer = desk.limit(scope, name, **limits)
    assert answer.text.endswith(f"are set; {breach_text(scope, name, status)}")
    assert (answer.breach_status, answer.orders) == (Status[status.upper()], orders)
    assert len(of_kind(desk.events, "ORDER_CANCELED")) == orders
    again = desk.limit(scope, name, max_orders=500)
    assert (again.text.endswith("are set"), again.breach_status, again.orders) == (True, 0, 0)


@pytest.mark.parametrize("limit", ["max_day_loss", "max_net_value"])
def test_a_limit_blocks_if_nobody_has_chosen_an_action(limit):
    assert losing_desk().limit(FIRM, "F", **{limit: 100_0000}).breach_status == Status.REDUCING


def test_the_answer_tells_a_breach_action_from_the_firms_own_status():
    desk = losing_desk()
    warns = {"max_day_loss": 100_0000, "breach_action": BreachAction.WARN}
    assert desk.limit(FIRM, "F", **warns).breach_status == 0
    assert desk.limit(FIRM, "F", max_day_loss=90_0000).breach_status == 0, "the choice stays"
    desk.kill(FIRM, "F", Status.SUSPENDED)
    assert desk.limit(FIRM, "F", breach_action=BreachAction.BLOCK).breach_status == Status.REDUCING


@pytest.mark.parametrize("is_approved", [False, True])
@pytest.mark.parametrize(("scope", "name", "limits", "status", "orders"), BREACHES)
def test_an_operator_learns_of_the_breach_action(scope, name, limits, status, orders, is_approved):
    desk = losing_desk()
    if is_approved:  # the higher number of orders makes the change wait
        desk.say(f"limits of {scope.name.lower()} {name}: max_orders 50")
        desk.do(CommandKind.SET_APPROVALS, 2)
    change = limits_change(Setter.EXCHANGE, scope, name, limits | {"max_orders": 60})
    events = desk.act("olga", *change)
    if is_approved:
        events = desk.act("otto", CommandKind.APPROVE_CHANGE, events[0].number, True)
    canceled = f"; open orders canceled: {orders}" if orders else ""
    assert result_of(events).notes == (breach_text(scope, name, status) + canceled,)


# --- the end of a firm, and what the approver of a move sees ---


def move(desk, account, firm):
    return desk.do(CommandKind.MOVE_ACCOUNT, account, firm, True)


@pytest.mark.parametrize("is_counted", [True, False])
@pytest.mark.parametrize(
    "start_again",
    [
        (CommandKind.MOVE_ACCOUNT, "M", "F", True),
        (CommandKind.ADD_REFERENCE_DATA, (), (("N", "F", 10**6, 10**15),), (("N1", "N"),)),
    ],
)
def test_a_risk_user_has_no_power_over_a_later_firm_of_the_name(start_again, is_counted):
    desk = Desk(is_counted)
    desk.limit(FIRM, "F", max_gross_value=1_0000)
    desk.kill(FIRM, "F")
    assert move(desk, "A", "G")[0].revoked == ()
    assert desk.view("firm")["accounts"] == 1
    assert move(desk, "B", "G")[0].revoked == ("rita",)
    desk.do(*start_again)
    for generation in (1, 2):
        assert desk.kill(FIRM, "F", generation=generation).refusal == FirmRefusal.NO_RISK_USER
    assert (desk.view("firm"), desk.view("firm", user="gus")["accounts"]) == (None, 4)
    assert desk.stopped() == {"A1", "A2", "B1"}, "the halt stays with the accounts that had it"


def test_no_waiting_risk_user_gets_a_later_firm_of_the_name():
    desk = Desk()
    desk.do(CommandKind.SET_APPROVALS, 2)
    add = CommandKind.ADD_USER, "hal", "", UserRole.RISK, NO_KEY
    _, other = (desk.act("olga", *add, firm)[0].number for firm in "HG")
    (proposed,) = desk.act("olga", CommandKind.MOVE_ACCOUNT, "M", "G", False)
    desk.act("otto", CommandKind.APPROVE_CHANGE, proposed.number, True)
    assert list(desk.state.proposals.waiting) == [other]
    assert "there is no firm H" in refusal(desk.act("olga", *add, "H"))


def test_the_approver_of_a_move_sees_its_statuses_and_revocations():
    desk = Desk()
    move(desk, "B", "H")
    desk.say("status of firm F: HALTED")
    desk.say("status of firm G in MSFT: HALTED")
    desk.kill(SESSION, "A2", Status.SUSPENDED, "AAPL")
    desk.do(CommandKind.SET_APPROVALS, 2)
    (proposed,) = desk.act("olga", CommandKind.MOVE_ACCOUNT, "A", "G", False)
    assert one_proposal(desk.state, proposed.number)["details"] == [
        "account A: firm F -> G",
        "account A: stays halted as in F, until an operator lifts that",
        "session A2 in AAPL: stays suspended as in F, until an operator lifts that",
        "account A in MSFT: halted while firm G is; its open orders are canceled",
        "firm F: is removed, with the limits and statuses that it has set for itself",
        "user rita: revoked, because firm F is removed",
    ]
    events = desk.act("otto", CommandKind.APPROVE_CHANGE, proposed.number, True)
    assert [note.split(";")[0] for note in result_of(events).notes] == [
        "firm F has no account left, so its risk users are revoked: rita",
        "account A stays halted, as it was in F",
        "session A2 in AAPL stays suspended, as it was in F",
    ]


def test_a_first_limit_on_the_concentration_is_refused_with_many_orders(monkeypatch):
    monkeypatch.setattr("replicated_exchange.oms.handlers.accounts.ORDERS_VISITED", 1)
    desk = Desk()
    desk.order("A1", BUY, 10, "90.00")
    desk.order("B1", BUY, 10, "90.00")
    desk.order("A2", BUY, 10, "90.00")
    assert desk.limit(ACCOUNT, "A", max_concentration_bps=5_000).refusal
    assert not desk.limit(ACCOUNT, "B", max_concentration_bps=5_000).refusal
