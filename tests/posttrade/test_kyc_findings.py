"""Deliveries of the KYC provider and decisions of operators, in every order and with duplicates."""

from itertools import permutations
from zoneinfo import ZoneInfo

import pytest

from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events.kyc import ADVERSE_STATES, KycState
from replicated_exchange.oms.events.users import TO_WEB_GATEWAYS
from replicated_exchange.oms.state.kyc_findings import KYC_FINDINGS_MAX
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.oms.trading.payouts import are_payouts_blocked
from replicated_exchange.posttrade.surveillance.alerts import shown_metrics
from replicated_exchange.posttrade.surveillance.monitor import Monitor

ACCOUNT = "ACC9", "FIRM1", 100, 10**12
ADD = Kind.ADD_REFERENCE_DATA, (), (ACCOUNT,), ()
START_NS = 10**18


def result(name, state, time_s):
    fields = name, "ACC9", int(KycState[state]), START_NS + time_s * 10**9
    return Kind.REPORT_KYC, TO_WEB_GATEWAYS, "R", *fields


def decision(state):
    return Kind.SET_KYC_STATES, (("ACC9", int(KycState[state])),)


REVIEW, REJECTION = result("review", "AML_REVIEW", 0), result("rejection", "REJECTED", 5)
APPROVAL, PENDING = result("approval", "ACTIVE", 10), result("pending", "APPROVAL_PENDING", -10)


class Exchange:
    """All commands arrive a minute after the provider's results."""

    def __init__(self, commands):
        self.machine, self.monitor, self._seq = ExchangeStateMachine(), Monitor(), 0
        self.state = self.machine.state
        self.do((Kind.LOAD_REFERENCE_DATA, (), (("ACC1", *ACCOUNT[1:]),), ()))
        self.do((Kind.SET_KYC_RULES, False, True))
        for command in commands:
            self.do(command)

    def do(self, command):
        now_ns = START_NS + 60 * 10**9 + self._seq
        self.state.operator = "ann" if command[0] == Kind.SET_KYC_STATES else ""
        events = self.machine.apply(command, now_ns)
        self.monitor.take(now_ns, enumerate(events, self._seq + 1))
        self._seq += len(events)

    def states(self):
        record = self.state.kyc.of("ACC9")
        return KycState(record.state).name, KycState(record.shown).name

    def alerted(self):
        return [each.details["metrics"]["delivery"] for each in self.monitor.alerts]


def is_finding(command):
    return command[0] == Kind.REPORT_KYC and command[5] in ADVERSE_STATES


def findings(commands):
    return list(dict.fromkeys(each[3] for each in commands if is_finding(each)))


@pytest.mark.parametrize(
    ("first", "deliveries", "states"),
    [
        ([ADD], [REVIEW, APPROVAL] * 2, ("AML_REVIEW", "ACTIVE")),
        ([ADD], [REJECTION, APPROVAL, PENDING, REJECTION], ("REJECTED", "REJECTED")),
        ([ADD], [REVIEW, REJECTION, APPROVAL, PENDING, REVIEW], ("AML_REVIEW", "REJECTED")),
        ([ADD], [REVIEW, PENDING, APPROVAL, PENDING], ("AML_REVIEW", "ACTIVE")),
        ([ADD], [REVIEW, result("ahead", "ACTIVE", 300), PENDING], ("AML_REVIEW", "ACTIVE")),
        ([ADD], [PENDING, APPROVAL] * 2, ("ACTIVE", "ACTIVE")),
        ([ADD, decision("ACCOUNT_CLOSED")], [REVIEW, APPROVAL], ("AML_REVIEW", "ACCOUNT_CLOSED")),
        ([ADD, decision("ACCOUNT_CLOSED")], [REVIEW, REJECTION], ("AML_REVIEW", "REJECTED")),
        ([], [REVIEW, REJECTION, ADD, REVIEW, APPROVAL], ("AML_REVIEW", "REJECTED")),
    ],
)
def test_the_order_of_arrival_changes_neither_the_state_nor_the_alerts(first, deliveries, states):
    for order in set(permutations(deliveries)):
        exchange = Exchange([*first, *order])
        assert (exchange.states(), exchange.alerted()) == (states, findings(order)), order


@pytest.mark.parametrize(
    "commands",
    [
        [REVIEW, REVIEW, APPROVAL, decision("ACTIVE"), result("second", "AML_REVIEW", 1)],
        [REVIEW, REJECTION, REJECTION, decision("ACCOUNT_CLOSED"), APPROVAL],
        [REVIEW, APPROVAL, decision("AML_REVIEW"), decision("ACTIVE"), decision("ACCOUNT_CLOSED")],
    ],
)
def test_only_a_decision_after_its_arrival_ends_a_finding(commands):
    for order in set(permutations(commands)):
        exchange, is_blocked = Exchange([ADD]), False
        for place, command in enumerate(order):
            exchange.do(command)
            if command[0] == Kind.SET_KYC_STATES:
                is_blocked = command == decision("AML_REVIEW")
            elif is_finding(command) and command not in order[:place]:
                is_blocked = True
            assert are_payouts_blocked(exchange.state, "ACC9") == is_blocked, order
        assert exchange.alerted() == findings(order)


def test_an_alert_says_what_the_finding_has_met():
    exchange = Exchange([REVIEW, ADD, decision("ACTIVE"), REJECTION])
    assert [(each.rule, each.accounts, each.summary) for each in exchange.monitor.alerts] == [
        ("kyc_finding", ["ACC9"], f"the KYC provider reports {words}")
        for words in (
            "AML_REVIEW for an account that does not exist",
            "REJECTED for an account that was ACTIVE; the result is older than an operator's last "
            "decision",
        )
    ]


def test_the_time_of_a_result_is_shown_in_the_zone_of_the_exchange():
    (alert,) = Exchange([ADD, REVIEW]).monitor.alerts
    shown = shown_metrics(alert.details, ZoneInfo("America/New_York"))
    assert shown["result_time"] == "2001-09-08T21:46:40-04:00"


def test_the_replay_of_a_forgotten_finding_counts_as_new():
    others = [result(f"m{number}", "REJECTED", 0) for number in range(KYC_FINDINGS_MAX)]
    exchange = Exchange([ADD, REVIEW, *others, decision("ACTIVE"), others[0]])
    assert (exchange.states()[0], len([*exchange.state.kyc_findings])) == ("ACTIVE", len(others))
    exchange.do(REVIEW)
    assert exchange.states()[0] == "AML_REVIEW"
