"""What the events of a lost history list, and how the state machine books it again."""

import pytest
from operator_lab import MILLION, Operators
from support.driver import of_kind

from replicated_exchange.cluster.gaps import Gap
from replicated_exchange.cluster.replication.upgrades import Upgrades
from replicated_exchange.exchange.lost_events.booking_reasons import TREATMENTS, Treatment
from replicated_exchange.exchange.lost_events.copies import Copy, Loss, Span, merged, open_ends
from replicated_exchange.exchange.lost_events.effects import (
    KINDS,
    items_in,
    matters,
)
from replicated_exchange.exchange.lost_events.items import Found
from replicated_exchange.exchange.lost_events.payments import with_repetitions
from replicated_exchange.oms.accounts.limits import Scope, Status
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import BookingReason, EventKind, TradingState
from replicated_exchange.oms.events.kyc import KycState
from replicated_exchange.oms.events.table import EVENT_TYPES
from replicated_exchange.oms.events.users import TO_WEB_GATEWAYS
from replicated_exchange.oms.operators.lost_payments import REASONS, LostPayment, standing_of
from replicated_exchange.oms.state.signups import BLOCK_NOTE
from replicated_exchange.oms.trading.payments import NOTHING_NEW, payment_facts

APART = 10_000


class History(Operators):
    """Continues the same backup. Its events and bookings count from `number` * APART."""

    def __init__(self, number, approvals=1, **options):
        self.found, self.last = [], 0
        super().__init__(approvals, **options)
        self.last = self.state.bookings.last_number = number * APART
        self.found = []
        self.state.restores.restored_s = number
        self.note(event("EXCHANGE_RESTORED", last_order_id=2))

    def note(self, *events):
        for each in events:
            self.last += 1
            if each[0] in KINDS and matters(each):
                self.found.append(Found(self.last, self.now_ns, each))

    def do(self, *command):
        self.note(*(events := super().do(*command)))
        return events

    def give(self, *commands):
        for each in commands:
            result = self.act("ann", *each)
            assert result.has_effect, result
        return self

    def items(self, *lost):
        events = sorted(each for one in (*lost, self) for each in one.found)
        items = items_in(events, lambda number: number // APART != self.last // APART)
        return list(with_repetitions(items, self.found))

    def command_for(self, *lost):
        rows = tuple(
            tuple(each.payment) for each in self.items(*lost) if each.is_open and each.payment
        )
        return Kind.BOOK_AGAIN, rows, ()

    def book_again(self, *lost):
        self.act("ann", *self.command_for(*lost))
        return self

    def balances(self):
        return [
            (one.cash, {s: (p.quantity, p.cost) for s, p in one.positions.items() if p.quantity})
            for one in self.state.ledger.roster
        ]


def event(name, **fields):
    names = EVENT_TYPES[EventKind[name]].tuple_class._fields
    return int(EventKind[name]), *map(fields.get, names[1:])


def cash(amount, *reference):
    return Kind.ADJUST_CASH, "LONG", amount, *reference


def shares(quantity, *reference):
    return Kind.ADJUST_POSITIONS, (("LONG", "AAPL", quantity, quantity * 90_0000),), *reference


def transfer(amount, symbol, quantity, *reference):
    return Kind.TRANSFER_ASSETS, "LONG", "SHORT", amount, symbol, quantity, "rent: May", *reference


def reversal(number):
    return Kind.REVERSE_BOOKING, APART + number, False


NAMED = [cash(-7, "W"), shares(50, "D"), transfer(3, "", 0, "T: 1"), transfer(0, "AAPL", 5, "T: 2")]
STORIES = {
    "with references": NAMED,
    "equal ones without": [cash(-7), cash(-7), shares(9), shares(-4), transfer(3, "", 0)],
    "reversals": [*NAMED, reversal(1), reversal(6), reversal(3)],
    "a correction": [(Kind.NOTE_CLEARING, "a break", ("{}",), "LONG", "", -9, "0f" * 20)],
}


@pytest.mark.parametrize("story", STORIES.values(), ids=STORIES)
def test_each_payment_is_booked_once_however_many_histories_have_it(story):
    first = History(1).give(*story)
    second = History(2)
    assert len(second.items(first)) == len(story)
    assert second.balances() != first.balances()
    for _ in range(2):
        assert second.book_again(first).balances() == first.balances()
    for lost in ([first, second], [second]):
        third = History(3)
        assert len(third.items(*lost)) == len(story)
        assert third.book_again(*lost).balances() == first.balances()
        assert third.book_again(first).balances() == first.balances()  # its copy turns up later
    assert first.book_again(second).balances() == second.balances()  # a later backup has them


@pytest.mark.parametrize("rules", [5, 6, 7])
def test_a_backup_of_a_release_remembers_what_is_booked_again(rules):
    lost = History(1).give(cash(-7), shares(3))
    assert History(2, rules=rules).book_again(lost).book_again(lost).balances() == lost.balances()


def test_earlier_rules_admit_the_command_only_while_a_loss_is_unconfirmed():
    now, commands = History(2, rules=6), [(Kind.BOOK_AGAIN, (), (5,))]
    rules = Upgrades(now.replica, None, None)
    rules.proposed = lambda term: 6
    assert rules.known_among(commands, 1) == []
    now.state.lost_history.gaps[APART] = 1
    assert rules.known_among(commands, 1) == commands


def test_a_replaced_leader_gives_way_and_only_a_majority_shows_the_end():
    def log(node, term, last, *found):
        own = {"log_end": (term, last), "nodes": {node}, "voters": (1, 2, 3)}
        return Copy("", [Found(n, 0, (node,), False) for n in found], [Span(11, last, 0)], **own)

    copies, loss = [log(1, 4, 13, 12, 13), log(2, 5, 20, 13)], Loss("x", [Gap(10, 99)])
    assert merged(copies) == copies[1].found
    assert [each.last for each in open_ends(copies, loss)] == [20]
    assert open_ends([*copies, log(3, 5, 18)], loss) == []


def test_a_back_office_that_repeats_its_payments_pays_nothing():
    lost = History(1).give(*NAMED, cash(-8))
    now = History(2).book_again(lost)
    problems = [now.act("ann", *each).problem for each in NAMED]
    assert [each.endswith(NOTHING_NEW) for each in problems] == [True, False, True, True]
    assert "were lost and are booked again" in problems[1]
    assert now.balances() == lost.balances()
    assert payment_facts(now.state, int(Kind.ADJUST_CASH), "LONG", -8, "")["warnings"]
    now.give(cash(-7, "W2"), shares(50, "D2"))


def test_payments_that_an_operator_has_repeated_are_not_booked_again():
    lost = History(1).give(*NAMED, cash(5), cash(5), cash(6, "X"))
    by_hand = History(2).give(*NAMED)
    assert History(3).book_again(lost, by_hand).balances() == lost.balances()
    by_hand.give(cash(5), cash(6))
    assert [each.has_obstacle for each in by_hand.items(lost)[4:]] == [True, False, True]
    assert by_hand.book_again(lost).book_again(lost).balances() == lost.balances()


def test_an_equal_payment_with_another_reference_is_another_payment():
    now = History(2).give(cash(5, "B")).book_again(History(1).give(cash(5, "A")))
    assert now.balances()[0][0] == MILLION + 10


def test_what_has_left_is_booked_although_the_account_lacks_it():
    lost = History(1).give(cash(9), shares(5), cash(-MILLION - 9), shares(-5))
    now = History(2).give((Kind.SET_ACCOUNT_TYPES, (("LONG", 1),)))
    now.give((Kind.BLOCK_PAYOUTS, "LONG", True, ""), (Kind.SET_PAYMENT_LIMIT, 1))
    kind, rows, _ = now.command_for(lost)
    now.give((kind, rows, (rows[0][0], rows[1][0])))
    assert of_kind(now.events, "ACCOUNT_CALLED")
    assert now.book_again(lost).balances()[0] == (-9, {"AAPL": (-5, -450_0000)})


@pytest.mark.parametrize("payment", [cash(-7), shares(5), transfer(3, "", 0, "T")])
def test_two_operators_book_it_and_its_proposal_in_the_backup_ends(payment):
    lost, now = History(1).give(payment), History(2, approvals=2)
    _, other = (now.act("ann", *each).change for each in (payment, cash(-7, "another")))
    change = now.act("ann", *now.command_for(lost)).change
    assert now.items(lost)[0].text in now.shown(change)[1]
    assert now.balances() != lost.balances()
    now.approve("bob", change)
    assert (now.balances(), now.waiting()) == (lost.balances(), [other])


@pytest.mark.parametrize(
    ("change", "problem"),
    [
        ({"account": "NEW"}, "no account NEW"),
        ({"reason": 4, "amount": 0, "symbol": "NEW", "quantity": 1}, "no instrument NEW"),
        ({"amount": 2**63 - 1}, "cannot count"),
        ({"reference": "W"}, "has other values"),
        ({"reason": 7, "reverses": 77}, "cannot reverse booking 77"),
        ({"reason": 9}, "not those of a payment"),
        ({"target": "SHORT"}, "not those of a payment"),
    ],
)
def test_a_row_that_cannot_be_booked_is_named_and_keeps_no_other_back(change, problem):
    now, good = History(2).give(cash(1, "W")), LostPayment(5, 5, 2, "LONG", 20)
    bad = good._replace(event_seq=4, number=4, **change)
    assert problem in standing_of(now.state, bad)
    now.give((Kind.BOOK_AGAIN, (tuple(bad), tuple(good)), ()))
    assert now.balances() == [(MILLION + 21, {}), (MILLION, {})]


def test_shares_from_the_other_side_of_a_split_are_only_named():
    split = event("CORPORATE_ACTION_APPLIED", symbol="AAPL", action=1)
    lost, now = History(1).give(shares(1)), History(2)
    lost.note(split)
    lost.give(shares(2), cash(3))
    *payments, action = now.items(lost)
    assert [each.is_open for each in payments] == [True, False, True]
    assert (action.text, action.has_obstacle, action.is_unbooked) == ("split of AAPL", True, False)
    now.note(split)
    *payments, action = now.items(lost)
    assert ([each.is_open for each in payments], action.standing) == ([False, False, True], "done")


def test_each_reason_of_a_booking_is_declared():
    assert TREATMENTS.keys() == set(BookingReason)
    repeated = {reason for reason, each in TREATMENTS.items() if each is Treatment.REPEATED}
    assert repeated == {*REASONS, BookingReason.OPENING_CASH}


def test_each_lost_action_of_an_issuer_is_listed_once_until_it_is_given_again():
    dividend = event("CORPORATE_ACTION_APPLIED", symbol="AAPL", action=2)
    first, second, now = History(1), History(2), History(3)
    first.note(dividend, dividend, event("RIGHTS_EXERCISED", account="L", symbol="R", quantity=5))
    second.note(dividend)
    now.note(dividend)
    assert [(each.text, each.has_obstacle) for each in now.items(first, second)] == [
        ("dividend of AAPL", False),
        ("exercise of 5 R by L", True),
        ("dividend of AAPL", True),
    ]


def record(reason, size, reference="W", symbol="", price=0, account="LONG"):
    return Kind.RECORD_PAYMENT, int(BookingReason[reason]), account, size, symbol, price, reference


RECORDS = {
    "withdrawal": (cash(-7, "W"), record("WITHDRAWAL", 7)),
    "deposit": (cash(7, "W"), record("DEPOSIT", 7)),
    "delivery": (shares(-5, "W"), record("SHARES_OUT", 5, "W", "AAPL", 90_0000)),
    "buy-in": ((Kind.BUY_IN, "LONG", "AAPL", 5, 9, "W"), record("BUY_IN", 5, "W", "AAPL", 9)),
    "sell-out": ((Kind.SELL_OUT, "LONG", "AAPL", 5, 9, "W"), record("SELL_OUT", 5, "W", "AAPL", 9)),
}


@pytest.mark.parametrize(("usual", "recorded"), RECORDS.values(), ids=RECORDS)
def test_a_recorded_payment_is_booked_once_whichever_command_comes_first(usual, recorded):
    def history(number):
        own = History(number).give(shares(50))
        own.found = own.found[:1]  # the backup has these shares
        return own

    lost, now = history(1).give(usual), history(2)
    now.state.lost_history.gaps[2 * APART] = 1
    if usual != cash(7, "W"):
        assert "record-payment" in now.act("ann", *usual).problem
    assert now.give(recorded).balances() == lost.balances()
    assert now.act("ann", *recorded).is_repetition
    assert [each.standing for each in now.items(lost)] == ["done"]
    now.state.lost_history.gaps.clear()
    assert not now.act("ann", *usual).has_effect

    confirmed = history(2).book_again(lost)
    assert not confirmed.act("ann", *recorded).has_effect
    assert confirmed.balances() == now.balances() == lost.balances()
    for copies in ([now], [lost, now], [lost, confirmed]):
        assert history(3).book_again(*copies).balances() == lost.balances()


def test_a_record_needs_no_funds_but_two_operators_and_ends_the_proposal_of_the_backup():
    now = History(2, approvals=2)
    now.give((Kind.SET_ACCOUNT_TYPES, (("LONG", 1),)))
    now.act("ann", *cash(-MILLION, "W"))
    now.agree(*record("WITHDRAWAL", 5, "V"))
    now.give((Kind.BLOCK_PAYOUTS, "LONG", True, ""))
    now.agree(*record("WITHDRAWAL", MILLION, "W"))
    assert (now.balances()[0][0], now.waiting()) == (-5, [])


@pytest.mark.parametrize(
    ("command", "problem"),
    [
        (record("WITHDRAWAL", 7, ""), "a reference has 1 to"),
        (record("WITHDRAWAL", -7), "above 0"),
        (record("WITHDRAWAL", 8, "USED"), "has other values"),
        (record("WITHDRAWAL", 7, account="NOBODY"), "no account NOBODY"),
        (record("WITHDRAWAL", 7, "W", "AAPL"), "no instrument"),
        (record("DEPOSIT", 2**63 - 1), "cannot count"),
        (record("WRITE_OFF", 7), "one of these"),
        (record("BUY_IN", 7, "W", "AAPL"), "a price above 0"),
        (record("BUY_IN", 2**62, "W", "AAPL", 9), "cannot count"),
        (record("SHARES_OUT", 7, "W", "NONE", 1), "no instrument NONE"),
    ],
)
def test_a_wrong_record_is_refused(command, problem):
    assert problem in History(2).give(cash(-7, "USED")).act("ann", *command).problem


def test_a_buy_in_waits_for_the_rules_that_can_repeat_it():
    lost = History(1).give((Kind.BUY_IN, "LONG", "AAPL", 5, 9, ""))
    (item,) = History(2).items(lost)
    assert "upgrade --finish" in standing_of(History(2, rules=7).state, item.payment)
    assert History(2).book_again(lost).book_again(lost).balances() == lost.balances()


def test_a_fill_at_a_venue_is_booked_unless_it_was_busted_or_the_router_asks_for_it():
    def fill(child_id, side, last_qty):
        terms = {"account": "LONG", "symbol": "AAPL", "last_price": 100, "fee": 1, "venue": "ARCA"}
        return event(
            "ORDER_EXECUTED_AWAY", child_id=child_id, side=side, last_qty=last_qty, **terms
        )

    lost = History(1)
    lost.note(fill(1, 1, 500), *(event("ORDER_ROUTED", child_id=each) for each in (2, 3)))
    lost.note(fill(2, 1, 10), fill(3, 2, 4), fill(3, 2, 70))
    lost.note(event("EXECUTION_BUSTED", venue="ARCA", execution_seq=lost.last))
    second = History(2).book_again(lost).book_again(lost)
    assert [each.has_obstacle for each in second.items(lost)] == [True, False, False]
    for now in (second, History(3).book_again(lost, second), History(3).book_again(second)):
        money, positions = now.balances()[0]
        assert (money, positions["AAPL"][0]) == (MILLION - 602, 6)


def status(name, to):
    return Kind.SET_STATUS, int(Scope.ACCOUNT), name, "", int(to)


def test_only_restrictions_that_held_at_the_end_are_listed_and_later_decisions_stand():
    lost, now = History(1, approvals=2), History(2)
    lost.give(*(status(each, Status.HALTED) for each in ("LONG", "SHORT")))
    lost.agree(*status("SHORT", Status.ACTIVE))
    assert lost.act("ann", *status("LONG", Status.ACTIVE)).outcome == "proposed"
    assert lost.act("ann", *status("NOBODY", Status.HALTED)).outcome == "refused"
    lost.give((Kind.SET_TRADING_STATE, "INTC", int(TradingState.HALTED), "T1"))
    lost.agree(Kind.RESUME_TRADING, "", "")
    lost.give((Kind.SET_TRADING_STATE, "AAPL", int(TradingState.HALTED), "T1"))
    assert [(each.text, each.is_open) for each in now.items(lost)] == [
        ("kill-switch --account LONG --status halted", True),
        ("cancel of the orders of account SHORT, by a halt that was lifted again", True),
        ("market halt AAPL", True),
    ]
    now.give(status("LONG", Status.ACTIVE))
    assert [each.is_open for each in now.items(lost) if each.command] == [False, True]


def test_only_an_operator_ends_a_lost_finding_of_the_kyc_provider():
    lost, now = History(1), History(2)
    for each, result in ((lost, KycState.AML_REVIEW), (now, KycState.ACTIVE)):
        each.give((Kind.SET_KYC_RULES, False, True))
        events = each.do(Kind.REPORT_KYC, TO_WEB_GATEWAYS, "r", "d", "LONG", int(result), 5)
        assert of_kind(events, "KYC_STATE_SET")
    (item,) = now.items(lost)
    assert (item.text, item.is_open) == ("kyc set LONG aml-review", True)
    assert not now.give(item.command).items(lost)[0].is_open


@pytest.mark.parametrize("kind", [Kind.REVOKE_USER, Kind.REVOKE_USER_KEY])
def test_a_lost_revocation_is_done_if_its_repetition_finds_nothing_to_revoke(kind):
    lost, now = History(1), History(2)
    lost.note(event("OPERATOR_ACTED", command=(int(kind), "gone")))
    (item,) = now.items(lost)
    assert item.is_open
    assert not now.act("ann", *item.command).has_effect
    assert [each.standing for each in now.items(lost)] == ["done"]


def test_an_exchange_that_has_lost_nothing_books_nothing_again():
    command = History(2).command_for(History(1).give(cash(-7)))
    for each in (command, record("WITHDRAWAL", 7)):
        assert "no events were ever lost" in Operators(1).act("ann", *each).problem
    assert History(2).give(command).balances()[0][0] == MILLION - 7


def account(amount, name="NEW"):
    return Kind.ADD_REFERENCE_DATA, (), ((name, "F", 5, 10**9),), (), ((name, 2, amount),)


@pytest.mark.parametrize("by_hand", [0, 900])
def test_a_first_deposit_is_booked_once(by_hand):
    lost = History(1).give(account(900), (Kind.ADJUST_CASH, "NEW", 900))
    assert History(2).items(lost)[0].command == account(0)
    second = History(2).give(account(by_hand)).book_again(lost).book_again(lost)
    assert second.balances() == lost.balances()
    for copies in ([lost, second], [second]):
        for amount in (0, 900):
            assert (
                History(3).give(account(amount)).book_again(*copies).balances() == lost.balances()
            )


def test_an_account_that_was_added_again_with_other_cash_needs_a_decision():
    lost, second = History(1).give(account(900)), History(2).give(account(500))
    assert second.items(lost)[1].is_unbooked
    assert [each.is_unbooked for each in History(3).items(lost, second)] == [False, True, False]


def test_the_account_of_a_sign_up_returns_only_for_a_payment_and_with_its_block():
    lost, name = History(1), "C123456789"
    lost.do(*account(900, name))
    lost.do(Kind.BLOCK_PAYOUTS, name, True, BLOCK_NOTE)
    assert History(2).items(lost) == []
    *others, block = History(2).items(lost.give((Kind.ADJUST_CASH, name, 5)))
    assert (len(others), block.command[:3]) == (3, (Kind.BLOCK_PAYOUTS, name, True))
    assert len(History(2).items(History(1).give(account(900, name)))) == 2


@pytest.mark.parametrize("rules", [5, 6, 7])
@pytest.mark.parametrize(
    "switch",
    [
        (Kind.SET_STATUS, int(Scope.ACCOUNT), "LONG", ""),
        (Kind.SET_STATUS_AS_FIRM, int(Scope.FIRM), "FIRM1", "AAPL"),
    ],
)
def test_a_lifted_kill_switch_cancels_only_its_orders_of_the_backup(switch, rules):
    lost = History(1).give((*switch, int(Status.HALTED)), (*switch, int(Status.ACTIVE)))
    now = History(2, rules=rules).give((Kind.SET_TRADING_STATE, "", int(TradingState.TRADING), ""))
    for number, session in enumerate("LSL"):
        now.do(Kind.ENTER_ORDER, session, 0, "", f"O{number}", "AAPL", 1, 2, 0, 1, 100_0000)
    (item,) = now.items(lost)
    wrong = [
        item.cancel._replace(**each) for each in ({"symbol": "X"}, {"through": -1}, {"name": "X"})
    ]
    now.give((Kind.BOOK_AGAIN, (), (), tuple(map(tuple, [*wrong, item.cancel]))))
    assert [list(now.state.sessions[each].open_orders) for each in "LS"] == [[3], [2]]
    assert now.act("ann", Kind.BOOK_AGAIN, (), (), ((1, 99, "", "", 2),)).outcome == "refused"
