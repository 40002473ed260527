"""KYC states: their effect on orders and payouts, who sets them, and what a member can learn."""

from __future__ import annotations

import pytest
from operator_lab import ACCOUNTS, INSTRUMENTS, MILLION, SESSIONS, Operators
from support.twins import Twins

from replicated_exchange import native
from replicated_exchange.cluster.replication.replica import Action
from replicated_exchange.exchange.service.user_access import UserAccess
from replicated_exchange.gateway.operations.described import described
from replicated_exchange.oms.accounts.limits import Scope, Status
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import EventKind, OrderRejected, RejectReason, TradingState
from replicated_exchange.oms.events.kyc import ADVERSE_STATES, DataChange, KycRefusal, KycState
from replicated_exchange.oms.events.users import TO_WEB_GATEWAYS, UserRole
from replicated_exchange.oms.handlers.kyc import DELIVERIES_AT_ONE_TIME_MAX
from replicated_exchange.oms.operators.kyc import kyc_facts
from replicated_exchange.oms.queries.firms import firm_facts
from replicated_exchange.oms.trading.entry_status import entry_status
from replicated_exchange.posttrade.archive.actions import Actions

BUY, SELL = 1, 2
OPEN = Kind.SET_TRADING_STATE, "", int(TradingState.TRADING), ""
UNVERIFIED = [each for each in KycState if each not in (KycState.ACTIVE, KycState.AML_REVIEW)]


def kyc(state, name="LONG"):
    return Kind.SET_KYC_STATES, ((name, int(state)),)


def status(value):
    return Kind.SET_STATUS, int(Scope.ACCOUNT), "LONG", "", int(value)


def entry(name, side, session="L", price=99_0000):
    return Kind.ENTER_ORDER, session, 0, "", name, "AAPL", side, 2, 0, 10, price


class KycOperators(Operators):
    """LONG has bought 100 AAPL."""

    def __init__(self, approvals=1, **more):
        super().__init__(1, **more)
        self.do(*OPEN)
        self.trade()
        self.do(Kind.SET_KYC_RULES, False, True)
        self.do(Kind.SET_APPROVALS, approvals)

    def refusal(self, side, session="L"):
        price = 99_0000 if side == BUY else 101_0000
        event = self.do(*entry(f"K{self.now_ns}", side, session, price))[0]
        if event[0] != EventKind.ORDER_REJECTED:
            return None
        rejected = OrderRejected(*event)
        return rejected.reason, rejected.found, rejected.limit

    def report(self, delivery, state, time_ns, name="LONG"):
        fields = TO_WEB_GATEWAYS, "R", delivery, name, int(state), time_ns
        events = self.do(Kind.REPORT_KYC, *fields)
        return next(each[3] for each in events if each[0] == EventKind.KYC_REPORT_ANSWERED)

    def kyc_state(self, name="LONG"):
        return self.state.kyc.of(name).state

    def pays_out(self):
        return self.act("ann", Kind.ADJUST_CASH, "LONG", -1_0000).has_effect


@pytest.mark.parametrize("state", UNVERIFIED)
def test_an_account_that_is_not_active_loses_its_orders_and_enters_none(state):
    market = KycOperators()
    assert market.refusal(BUY) is None
    market.act("ann", *kyc(state))
    assert not market.state.sessions["L"].open_orders
    refusal = RejectReason.ACCOUNT_NOT_ACTIVE, "LONG", state.name
    assert market.refusal(BUY) == market.refusal(SELL) == refusal
    assert market.refusal(BUY, "S") is None
    assert market.pays_out() is (state == KycState.ACCOUNT_CLOSED)
    assert market.act("ann", Kind.ADJUST_CASH, "LONG", 1_0000).has_effect
    facts = entry_status(market.state, "L", "AAPL")
    assert (facts["verification"], facts["restrictions"]) == (state.name, [])
    market.act("ann", *kyc(KycState.ACTIVE))
    assert market.refusal(BUY) is None
    assert market.pays_out()


def test_neither_the_status_nor_the_kyc_state_lifts_the_other():
    market = KycOperators()
    market.act("ann", *kyc(KycState.SUBMITTED))
    market.act("ann", *status(Status.HALTED))
    market.act("ann", *status(Status.ACTIVE))
    assert market.refusal(BUY)[0] == RejectReason.ACCOUNT_NOT_ACTIVE
    market.act("ann", *status(Status.HALTED))
    market.act("ann", *kyc(KycState.ACTIVE))
    assert market.refusal(BUY)[0] == RejectReason.STATUS_SUSPENDED


def test_a_member_cannot_tell_a_review_from_the_status_reducing():
    seen = []
    for command in (kyc(KycState.AML_REVIEW), status(Status.REDUCING)):
        market = KycOperators()
        start = len(market.stream)
        market.act("ann", *command)
        assert market.refusal(BUY)[0] == RejectReason.STATUS_REDUCING
        assert market.refusal(SELL) is None
        market.do(Kind.QUERY_ACCOUNT, "L", 0, "Q")
        own = [event for event in market.stream[start:] if event[1] == "L"]
        seen.append((own, entry_status(market.state, "L", "AAPL")))
    assert seen[0] == seen[1]
    assert EventKind.KYC_STATE_SET in UserAccess.operator_kinds


@pytest.mark.parametrize("has_order", [True, False])
def test_sessions_and_risk_users_see_a_review_as_a_kill_switch_and_a_status(has_order):
    harmless = [status(Status.HALTED)] * has_order + [status(Status.REDUCING)]
    seen = []
    for commands in ([kyc(KycState.AML_REVIEW)], harmless):
        market = KycOperators()
        market.do(Kind.ADD_USER, "rita", "", int(UserRole.RISK), ("hash", "", b""), "FIRM1")
        rita = TO_WEB_GATEWAYS, "rita", market.state.users.get("rita").generation
        if has_order:
            market.do(*entry("resting", BUY))
        start, views = len(market.stream), []
        for command in commands:
            market.act("ann", *command)
        for value in Status.ACTIVE, Status.SUSPENDED, Status.ACTIVE:
            views.append(firm_facts(market.state, *rita, "accounts", "LONG", "", 1))
            head = Kind.USE_KILL_SWITCH, TO_WEB_GATEWAYS, "R", *rita[1:], "why"
            market.do(*head, *status(value)[1:])
        assert views[0]["accounts"][0]["status"] == "REDUCING"
        assert not market.state.sessions["L"].open_orders
        own = [event for event in market.stream[start:] if event[1] in ("L", TO_WEB_GATEWAYS)]
        assert Status.SUSPENDED in [each[5] for each in own if each[0] == EventKind.STATUS_SET]
        seen.append((own, views))
    assert seen[0] == seen[1]


def test_a_review_blocks_payouts_and_transfers_without_naming_itself():
    market = KycOperators()
    market.act("ann", *kyc(KycState.AML_REVIEW))
    for command in (
        (Kind.ADJUST_CASH, "LONG", -1_0000),
        (Kind.TRANSFER_ASSETS, "LONG", "SHORT", 1_0000, "", 0, ""),
        (Kind.TRANSFER_ASSETS, "LONG", "SHORT", 0, "AAPL", 1, ""),
        (Kind.ADJUST_POSITIONS, (("LONG", "AAPL", -1, 0),)),
    ):
        problem = market.act("ann", *command).problem
        assert "payouts of LONG are blocked" in problem
        assert "review" not in problem.lower()


def test_the_review_of_an_unverified_account_changes_nothing_that_it_sees():
    market = KycOperators()
    market.act("ann", *kyc(KycState.ACTION_REQUIRED))
    before = market.refusal(SELL), entry_status(market.state, "L", "")
    market.act("ann", *kyc(KycState.AML_REVIEW))
    assert not [event for event in market.events if event[1] == "L"]
    assert (market.refusal(SELL), entry_status(market.state, "L", "")) == before


def test_only_accounts_that_are_added_later_start_as_submitted():
    market = KycOperators()
    market.act("ann", Kind.SET_KYC_RULES, True, None)
    accounts = (("NEW", "FIRM1", 100, 10**12), ACCOUNTS[0])
    market.act("ann", Kind.ADD_REFERENCE_DATA, (), accounts, (("N", "NEW"),))
    assert market.refusal(BUY, "N") == (RejectReason.ACCOUNT_NOT_ACTIVE, "NEW", "SUBMITTED")
    assert market.refusal(BUY) is None
    assert market.report("m1", KycState.ACTIVE, 1, "NEW") == 0
    assert market.kyc_state("NEW") == KycState.ACTIVE


def test_replayed_and_outdated_reports_are_refused():
    market = KycOperators()
    assert market.report("m1", KycState.ACTIVE, 5) == 0
    assert market.report("m2", KycState.ACTION_REQUIRED, 5) == 0
    assert market.report("m1", KycState.ACTIVE, 5) == KycRefusal.REPLAYED
    assert market.report("m0", KycState.ACTIVE, 4) == KycRefusal.OUTDATED
    assert market.report("m3", KycState.APPROVAL_PENDING, 6) == 0
    assert market.report("m1", KycState.ACTIVE, 5) == KycRefusal.OUTDATED
    market.act("ann", *kyc(KycState.SUBMITTED))
    assert market.report("m4", KycState.ACTIVE, market.now_ns) == KycRefusal.OUTDATED
    assert market.kyc_state() == KycState.SUBMITTED
    later = market.now_ns + 1_000
    answers = [market.report(f"n{n}", 0, later) for n in range(DELIVERIES_AT_ONE_TIME_MAX + 1)]
    assert answers == [0] * DELIVERIES_AT_ONE_TIME_MAX + [KycRefusal.OUTDATED]


@pytest.mark.parametrize("state", [KycState.REJECTED, KycState.AML_REVIEW])
def test_under_rules_5_a_result_that_is_dated_ahead_blocks_no_rejection_and_no_review(state):
    market, minute_ns = KycOperators(rules=5), 60 * 10**9
    before_ns = market.now_ns
    assert market.report("m1", KycState.ACTIVE, 4 * minute_ns) == 0
    assert market.report("m0", state, before_ns) == KycRefusal.OUTDATED
    assert market.report("m2", KycState.SUBMITTED, minute_ns) == KycRefusal.OUTDATED
    assert market.report("m3", state, minute_ns) == 0
    assert market.kyc_state() == state
    market.act("ann", *kyc(KycState.SUBMITTED))
    assert market.report("m1", KycState.ACTIVE, 4 * minute_ns) == KycRefusal.REPLAYED
    assert market.report("m4", KycState.ACTIVE, 5 * minute_ns) == 0
    assert market.report("m3", state, minute_ns) == KycRefusal.REPLAYED


@pytest.mark.parametrize("state", [KycState.REJECTED, KycState.AML_REVIEW, KycState.ACCOUNT_CLOSED])
def test_a_provider_ends_no_final_state(state):
    market = KycOperators()
    market.act("ann", *kyc(state))
    refusal = market.report("m1", KycState.ACTIVE, market.now_ns + 1)
    assert refusal == (0 if state == KycState.AML_REVIEW else KycRefusal.RESERVED)
    assert market.kyc_state() == state


@pytest.mark.parametrize("result", [KycState.ACTIVE, KycState.REJECTED])
def test_the_event_of_a_review_that_continues_has_the_result_of_the_provider(result):
    market = KycOperators()
    market.report("m1", KycState.AML_REVIEW, 1)
    market.report("m2", result, 2)
    changes = [each[3:] for each in market.stream if each[0] == EventKind.KYC_STATE_SET]
    assert changes == [(KycState.AML_REVIEW, "m1", 0), (KycState.AML_REVIEW, "m2", 0, result)]


def test_wrong_reports_and_commands_change_nothing():
    market = KycOperators()
    assert market.report("m", KycState.ACCOUNT_CLOSED, 1) == KycRefusal.INVALID
    assert market.report("m", KycState.SUBMITTED, 10**12) == KycRefusal.INVALID
    assert market.report("", KycState.REJECTED, 1) == KycRefusal.INVALID
    assert market.report("m", KycState.REJECTED, 1, "X" * 65) == KycRefusal.INVALID
    assert market.report("m", KycState.SUBMITTED, 1, "NOBODY") == KycRefusal.UNKNOWN_ACCOUNT
    assert market.do(Kind.REPORT_KYC, "L", "R", "m", "LONG", 4, 1) == []
    assert "no KYC state 9" in market.act("ann", *kyc(9)).problem
    assert "NOBODY" in market.act("ann", Kind.SET_KYC_STATES, (("LONG", 4), ("NOBODY", 4))).problem
    market.act("ann", Kind.SET_KYC_RULES, None, False)
    assert market.report("m", KycState.REJECTED, 1) == KycRefusal.NO_PROVIDER
    assert not market.state.kyc.records


@pytest.mark.parametrize(
    ("old", "new", "passes_alone"),
    [
        ("ACTIVE", "AML_REVIEW", True),
        ("ACTIVE", "ACTION_REQUIRED", True),
        ("ACTIVE", "ACCOUNT_CLOSED", False),
        ("ACTIVE", "REJECTED", False),
        ("SUBMITTED", "REJECTED", False),
        ("SUBMITTED", "ACTIVE", False),
        ("SUBMITTED", "ACCOUNT_CLOSED", False),
        ("AML_REVIEW", "ACTIVE", False),
        ("AML_REVIEW", "ACCOUNT_CLOSED", False),
        ("AML_REVIEW", "SUBMITTED", False),
        ("REJECTED", "SUBMITTED", False),
    ],
)
def test_one_of_two_operators_can_only_restrict(old, new, passes_alone):
    market = KycOperators()
    assert market.act("ann", *kyc(KycState[old])).has_effect
    market.do(Kind.SET_APPROVALS, 2)
    result = market.act("ann", *kyc(KycState[new]))
    assert result.has_effect is passes_alone
    assert passes_alone or market.approve("bob", result.change).has_effect
    assert market.kyc_state() == KycState[new]


def test_an_erasure_is_refused_until_two_operators_have_ended_the_account():
    def note(change, account):
        return market.act("ann", Kind.NOTE_PERSONAL_DATA, account, int(change))

    market = KycOperators(approvals=2)
    assert note(DataChange.REPLACE, "LONG").has_effect
    assert "no change 4" in note(4, "LONG").problem
    change = market.act("ann", *kyc(KycState.ACCOUNT_CLOSED)).change
    assert "must stay known" in note(DataChange.ERASE, "LONG").problem
    market.approve("bob", change)
    assert note(DataChange.ERASE, "LONG").has_effect
    assert note(DataChange.ERASE, "OF-BEFORE-A-RESET").has_effect


@pytest.mark.parametrize("state", [KycState.SUBMITTED, KycState.AML_REVIEW])
def test_an_approval_that_waits_does_not_end_a_later_finding(state):
    market = KycOperators(approvals=2)
    market.act("ann", *kyc(state))
    change = market.act("ann", *kyc(KycState.ACTIVE)).change
    assert market.report("m1", KycState.AML_REVIEW, 1) == 0
    assert f"no change {change} waits" in market.approve("bob", change).problem
    assert market.kyc_state() == KycState.AML_REVIEW


@pytest.mark.parametrize("approvals", [1, 2])
@pytest.mark.parametrize("finding", ADVERSE_STATES)
def test_a_decision_is_refused_after_a_finding_that_its_sender_has_not_read(finding, approvals):
    def read():
        return (kyc_facts(market.state, "LONG")["last_finding"],)

    market = KycOperators(approvals)
    market.act("ann", *kyc(KycState.AML_REVIEW))
    for delivery in "m1", "m2":
        seen = read()
        market.report(delivery, finding, 1)
        problem = market.act("ann", *kyc(KycState.ACTIVE), seen).problem
        assert f"new finding about LONG ({finding.name}, delivery {delivery})" in problem
        assert not market.pays_out()
        assert market.kyc_state() == KycState.AML_REVIEW
    assert market.act("ann", *kyc(KycState.AML_REVIEW), seen).has_effect
    assert "of each account" in market.act("ann", *kyc(KycState.ACTIVE), seen * 2).problem
    seen = read()
    market.report("m2", finding, 1)
    market.report("m3", finding, 1, "SHORT")
    result = market.act("ann", *kyc(KycState.ACTIVE), seen)
    assert result.has_effect or market.approve("bob", result.change).has_effect
    assert market.kyc_state() == KycState.ACTIVE
    assert "kyc set LONG active" in [
        described(Action(*row))["action"] for row in market.replica.audit()
    ]


def test_a_late_finding_stops_the_withdrawal_and_has_its_audit_row():
    market = KycOperators()
    assert market.report("routine", KycState.ACTIVE, 10 * 10**9) == 0
    start = len(market.stream)
    assert market.report("late", KycState.AML_REVIEW, 1) == 0
    archived = Actions()
    archived.add(market.now_ns, list(enumerate(market.stream[start:])))
    for action in (Action(*market.replica.audit()[-1]), archived.found[0].action):
        row = described(action)
        seen = [row[name] for name in ("operator", "action", "reason", "outcome")]
        assert seen == ["KYC provider", "kyc set LONG aml-review", "delivery late", "carried out"]
    assert not market.pays_out()


@pytest.mark.parametrize("finding", ADVERSE_STATES)
def test_a_finding_stops_the_payouts_of_a_closed_and_erased_account(finding):
    market = KycOperators()
    market.act("ann", *kyc(KycState.ACCOUNT_CLOSED))
    assert market.act("ann", Kind.NOTE_PERSONAL_DATA, "LONG", int(DataChange.ERASE)).has_effect
    assert market.pays_out()
    assert market.report("m1", finding, 1) == 0
    assert not market.pays_out()
    assert market.refusal(SELL)[0] == RejectReason.ACCOUNT_NOT_ACTIVE
    assert entry_status(market.state, "L", "")["verification"] != "AML_REVIEW"


def test_a_finding_that_rules_5_have_taken_is_a_replay_and_one_that_they_dropped_is_new():
    market = KycOperators(rules=5)
    assert market.report("taken", KycState.AML_REVIEW, 50) == 0
    market.act("ann", *kyc(KycState.ACTIVE))
    assert market.report("dropped", KycState.REJECTED, 5) == KycRefusal.OUTDATED
    market.rules = 6
    assert market.report("taken", KycState.AML_REVIEW, 50) == KycRefusal.REPLAYED
    assert market.report("dropped", KycState.REJECTED, 5) == 0
    assert market.kyc_state() == KycState.REJECTED


def test_a_compliance_officer_counts_as_the_operator_who_added_the_user():
    market = KycOperators(approvals=2)
    market.agree(Kind.ADD_USER, "cleo", "", int(UserRole.COMPLIANCE), ("hash", "", b""))
    access = UserAccess(market.state)
    assert access.may_give("cleo", Kind.SET_KYC_STATES)
    assert not access.may_give("cleo", Kind.APPROVE_CHANGE)
    market.act("ann", *kyc(KycState.AML_REVIEW))
    change = market.act("cleo", *kyc(KycState.ACTIVE), certificate="operations").change
    assert "ann can act both as cleo and as ann" in market.approve("ann", change).problem
    assert market.approve("bob", change).has_effect


@pytest.mark.parametrize(
    "command",
    [(Kind.REVOKE_USER, "cleo"), (Kind.SET_USER_ROLE, "cleo", int(UserRole.VIEWER), "", "")],
)
def test_readers_learn_that_a_user_is_no_longer_an_officer(command):
    market = KycOperators()
    market.act("ann", Kind.ADD_USER, "cleo", "", int(UserRole.COMPLIANCE), ("hash", "", b""))
    market.act("ann", *command)
    assert (EventKind.USER_REVOKED, "", "cleo", "") in market.events


@pytest.mark.skipif(not native.IS_COMPILED, reason="needs the compiled core")
@pytest.mark.parametrize("state", [KycState.SUBMITTED, KycState.AML_REVIEW])
def test_the_compiled_core_obeys_the_state_and_keeps_the_orders_of_active_accounts(state):
    twins = Twins()
    twins.apply((Kind.LOAD_REFERENCE_DATA, INSTRUMENTS, ACCOUNTS, SESSIONS), 1)
    twins.apply((Kind.START_LEDGER, 0, (("LONG", 3, MILLION), ("SHORT", 3, MILLION))), 1)
    twins.apply_all([OPEN, entry("A", BUY), entry("A", BUY, "S"), kyc(state)], 2)
    for machine in (twins, Twins.restore(twins.snapshot_parts())):
        assert machine.apply(entry("B", BUY), 3)[0][0] == EventKind.ORDER_REJECTED
        machine.apply(kyc(KycState.ACTIVE), 4)
        machine.apply(kyc(state, "SHORT"), 4)
        machine.apply(entry("C", BUY), 5)
        in_python = machine.compiled.python_commands
        assert machine.apply(entry("D", BUY), 5)[0][0] == EventKind.ORDER_ACCEPTED
        assert machine.compiled.python_commands == in_python
        machine.check_invariants()
