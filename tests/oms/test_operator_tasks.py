"""Commands of operators that wait, or continue in later entries: the result of one piece, and the
right balances between the pieces."""

from collections import Counter
from operator import attrgetter
from random import Random
from typing import Union

import msgspec
import pytest
from operator_lab import Operators
from support.driver import Driver, of_kind

from replicated_exchange.cluster.replication import replica
from replicated_exchange.gateway.operations.described import described
from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionKind as Action
from replicated_exchange.oms.accounts.limits import Scope, Setter, Status
from replicated_exchange.oms.accounts.margin import US_RULES
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.commands import ExecutedSide
from replicated_exchange.oms.events import BookingReason, ChangeEnding, EventKind
from replicated_exchange.oms.events.codes import DELISTING_REASON
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.operators import turns
from replicated_exchange.oms.operators.limits import limits_change
from replicated_exchange.oms.operators.outcomes import TaskWatch, answer_to, result_of
from replicated_exchange.oms.state import work
from replicated_exchange.oms.submissions import SUBMITTED_COMMANDS
from replicated_exchange.oms.trading.corporate_action_checks import action_effect
from replicated_exchange.oms.version import Rules

NAMES = [f"A{number}" for number in range(24)]
SYMBOLS = ("AAPL", "MSFT", "INTC")
OPEN, TICK, END_DAY = (Kind.SET_TRADING_STATE, "", 2, ""), (Kind.CLOCK_TICK,), (Kind.END_DAY,)
CLOSE_AAPL = Kind.SET_TRADING_STATE, "AAPL", 0, ""
TINY = 40


def action(kind, into="", new=0, old=1, cash=0, symbol="AAPL"):
    return Kind.APPLY_CORPORATE_ACTION, symbol, int(kind), into, new, old, cash * 10**8, True


ACTIONS = {
    "split": action(Action.SPLIT, "", 3, 2),
    "reverse split": action(Action.SPLIT, "", 1, 7),
    "dividend": action(Action.DIVIDEND, cash=9),
    "spin-off": action(Action.SPIN_OFF, "MSFT", 1, 7),
    "merger": action(Action.MERGER, "MSFT", 6, 7, 10),
    "takeover": action(Action.EXPIRY, cash=60),
}
CHANGES = {
    "rules": [(Kind.SET_MARGIN_RULES, *US_RULES._replace(short_bps=9_000, liquidates=0))],
    "rates": [(Kind.SET_MARGIN_RATES, (("AAPL", 9_000, 9_500), ("MSFT", 0, 6_000)))],
    "terms": [(Kind.SET_SECURITIES, (("AAPL", "chips", 9_000, 0, False),))],
    "delisting": [
        (Kind.SET_STATUS, int(Scope.EVERYBODY), "", "AAPL", 3),
        (Kind.SET_TRADING_STATE, "AAPL", 1, DELISTING_REASON),
    ],
    "corrected close": [END_DAY, (Kind.BUST_TRADE, 3, "")],
    "fees": [
        (Kind.SET_FEES, (), (("standard", 1, False, 0, per_value),), (), True)
        for per_value in (1_000, 50_000)
    ],
    "assignment": [
        (Kind.ADD_REFERENCE_DATA, (("AAPLR", 100, 1, 4_0000, 5_000, 10**6),), (), ()),
        action(Action.RIGHTS, "AAPLR", 1, 4, 80),
        (Kind.EXERCISE_RIGHTS, "X", "AAPLR", 200),
    ],
}


class Holders(Driver):
    """Cash, margin and house accounts with seeded positions, orders and limits. AAPL is closed at
    another price than its mark, and the other instruments trade. After each command the state must
    equal that of its snapshot, which then goes on beside it."""

    def __init__(self, seed: int = 0) -> None:
        random = Random(seed)
        super().__init__()
        self._successor = None
        self.events = []
        everybody = [*NAMES, "X", "Y"]
        listed = [(name, n, 100, 1, 100_0000, 5_000, 10**6) for n, name in enumerate(SYMBOLS, 1)]
        members = [(name, f"F{name}", 10**6, 10**15) for name in everybody]
        self.load(listed, members)
        funds = [(name, 1 + n % 3, 9_000_0000) for n, name in enumerate(NAMES)]
        self.in_turn((Kind.START_LEDGER, 10**9, funds))
        self.in_turn((Kind.SET_MARGIN_RULES, *US_RULES._replace(liquidates=0)))
        self.in_turn((Kind.SET_SECURITIES, (("AAPL", "tech", 2_500, 9_999, False),)))
        rows = [
            (name, symbol, random.randint(-150 if kind > 1 else 1, 150), 5_000_0000)
            for name, kind, _ in funds
            for symbol in SYMBOLS[:2]
            if random.random() < 0.8
        ]
        self.in_turn((Kind.ADJUST_POSITIONS, rows))
        for name in NAMES[::5]:
            limits = {"max_long": 500, "max_day_loss": 900_0000, "max_sector_bps": 90_000}
            self.in_turn(limits_change(Setter.EXCHANGE, Scope.ACCOUNT, name, limits))
        self.in_turn(OPEN)
        for name, symbol, quantity, _ in rows:
            self.apply(self.order(name, 2 if quantity > 0 else 1, abs(quantity), symbol=symbol))
        for name in NAMES[::3] * 5:  # purchases for all the cash
            self.apply(self.order(name, 1, 30, 60, "INTC"))
        self.trade("AAPL", 103)
        self.trade("MSFT", 98)
        self.trade("AAPL", 97)
        self.in_turn(CLOSE_AAPL)
        self.events, self._successor = [], self.restored()

    @property
    def accounts(self):
        return self.state.ledger.accounts

    def entry(self, *commands) -> list:
        first_event_seq = len(self.log) + 1
        self.events += (events := super().entry(*commands))
        if successor := self._successor:
            again = successor.apply_all(commands, self.now_ns, first_event_seq)
            assert [*map(decode, again)] == events
            assert list(successor.snapshot_parts()) == list(self.machine.snapshot_parts())
            self._successor = self.restored()
        return events

    def in_turn(self, *commands) -> int:
        """Return the number of entries that their waiting work has taken."""
        before = self.pieces
        for command in commands:
            self.run(command)
        return self.pieces - before

    def order(self, session, side, quantity, price=0, symbol="AAPL") -> tuple:
        """A GTC order, by default far from the market."""
        limit = (price or (60 if side == 1 else 140)) * 10_000
        return self.new_order(session, side, quantity, limit, symbol, tif=1)

    def trade(self, symbol: str, price: int) -> None:
        self.apply(self.order("X", 1, 100, price, symbol))
        self.apply(self.order("Y", 2, 100, price, symbol))

    def until_half_done(self) -> None:
        while (sweep := self.state.ledger.sweep) is None or sweep.next_account < len(NAMES) // 2:
            self.piece()

    def of_kind(self, name: str) -> list:
        return of_kind(self.events, name)

    def outcome(self) -> tuple:
        """Everything that does not depend on the times of the entries."""
        calls = sorted(event[2:7] for event in self.of_kind("ACCOUNT_CALLED"))
        canceled = sorted(event.order_id for event in self.of_kind("ORDER_CANCELED"))
        of_account = attrgetter("cash", "equity", "equity_before", "need", "maintenance")
        balances = [
            (of_account(each), each.split_limits, +Counter(each.sectors), each.has_loss_limit)
            for each in self.accounts.values()
        ]
        of_position = attrgetter("quantity", "cost", "paid", "mark", "close", "rates", "history")
        positions = list(map(of_position, self.state.ledger.positions()))
        records = [each.holdings for each in self.state.recent_actions.applied]
        reported = self.of_kind("ACCOUNT_BOOKED") + self.of_kind("CORPORATE_ACTION_APPLIED")
        days = [(each.day.values(), each.last_price) for each in self.state.listings.values()]
        return (
            reported,
            days,
            calls,
            canceled,
            balances,
            positions,
            records,
            self.state.closes.shares,
        )


@pytest.fixture
def tiny(monkeypatch):
    return lambda: monkeypatch.setattr(work, "UNITS_TOGETHER", TINY)


@pytest.mark.slow
@pytest.mark.parametrize(("seed", "name"), list(enumerate([*ACTIONS, *CHANGES])))
def test_pieces_give_the_bookings_calls_and_balances_of_one_piece(seed, name, tiny):
    commands = CHANGES.get(name) or [ACTIONS[name], (Kind.BUST_TRADE, 1, "")]
    whole, in_pieces = Holders(seed), Holders(seed)
    assert whole.in_turn(*commands) == 0
    tiny()
    assert in_pieces.in_turn(*commands) > 3
    assert in_pieces.outcome() == whole.outcome()
    assert not in_pieces.of_kind("COMMAND_REFUSED") + in_pieces.of_kind("BUST_REFUSED")
    assert not in_pieces.state.tasks.open
    if name == "fees":
        assert len(whole.of_kind("ORDER_CANCELED")) == len(NAMES[::3])
    if name == "assignment":
        reasons = Counter(each.reason for each in whole.of_kind("ACCOUNT_BOOKED"))
        assert reasons[BookingReason.RIGHTS_ASSIGNMENT] > 4


@pytest.mark.slow
@pytest.mark.parametrize("name", ["split", "reverse split", "dividend", "spin-off"])
def test_an_account_has_its_equity_and_no_call_between_the_pieces(name, tiny):
    holders = Holders()
    holders.apply(TICK, after_ns=10**9)
    before = [account.equity for account in holders.accounts.values()]
    tiny()
    holders.apply(ACTIONS[name])
    while holders.has_work:
        holders.piece()
        holders.apply(TICK, after_ns=10**9)
        now = [account.equity for account in holders.accounts.values()]
        assert now == pytest.approx(before, abs=2_0000)  # prices are rounded to the tick
    assert not holders.of_kind("ACCOUNT_CALLED")


@pytest.mark.slow
def test_other_instruments_trade_meanwhile_and_both_of_a_merger_are_busy(tiny):
    holders = Holders()
    tiny()
    holders.apply(ACTIONS["merger"])
    holders.until_half_done()
    assert [each.is_busy for each in holders.state.listings.values()] == [True, True, False]
    for name in (NAMES[2], NAMES[-1]):
        holders.apply(holders.order("X", 2, 10, 100, "INTC"))
        holders.apply(holders.order(name, 1, 10, 100, "INTC"))
    holders.finish()
    assert len(holders.of_kind("ORDER_EXECUTED")) == 4
    assert not any(each.is_busy for each in holders.state.listings.values())


LATER = {
    "withdrawal": (Kind.ADJUST_CASH, NAMES[-1], -8_000_0000),
    "transfer": (Kind.TRANSFER_ASSETS, "X", NAMES[-1], 0, "AAPL", 1, ""),
    "delivery": (Kind.ADJUST_POSITIONS, ((NAMES[-1], "AAPL", 10, 0),)),
    "second action": ACTIONS["dividend"],
    "bust": (Kind.BUST_TRADE, 1, ""),
    "margin": CHANGES["rates"][0],
    "end of the day": END_DAY,
    "new account": (Kind.ADD_REFERENCE_DATA, (), (("Z", "FZ", 10, 10**9),), (), (("Z", 1, 5),)),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", LATER)
def test_a_command_in_the_middle_of_an_action_has_the_result_of_one_after_it(name, tiny):
    whole, in_pieces = Holders(), Holders()
    for each in (whole, in_pieces):  # X has bought on credit, and could give no share away
        each.in_turn((Kind.ADJUST_CASH, "X", 10_000_0000))
    whole.in_turn(ACTIONS["split"], LATER[name])
    tiny()
    in_pieces.apply(ACTIONS["split"])
    in_pieces.until_half_done()
    in_pieces.in_turn(LATER[name])
    assert in_pieces.outcome() == whole.outcome()
    assert not in_pieces.of_kind("COMMAND_REFUSED")


@pytest.mark.slow
def test_a_kill_switch_a_lower_limit_and_a_deposit_do_not_wait(tiny):
    holders = Holders()
    tiny()
    holders.apply(ACTIONS["dividend"])
    holders.until_half_done()
    for command, answer in (
        ((Kind.SET_STATUS, int(Scope.ACCOUNT), NAMES[-1], "", 3), "STATUS_SET"),
        (limits_change(Setter.EXCHANGE, Scope.ACCOUNT, "X", {"max_long": 5}), "LIMITS_SET"),
        ((Kind.ADJUST_CASH, NAMES[-1], 1), "CASH_ADJUSTED"),
    ):
        assert holders.apply(command)[0].kind == EventKind[answer]
    holders.finish()
    assert holders.of_kind("CORPORATE_ACTION_APPLIED")[0].paid == sum(
        each.amount for each in holders.of_kind("ACCOUNT_BOOKED") if each.symbol
    )


@pytest.mark.slow
@pytest.mark.parametrize("is_lifted", [False, True])
def test_a_firms_limit_on_the_loss_acts_when_all_its_accounts_count(is_lifted, monkeypatch):
    holders = Holders()
    holders.in_turn(*((Kind.MOVE_ACCOUNT, name, "FX", False) for name in NAMES))
    holders.trade("MSFT", 60)
    holders.apply(TICK, after_ns=10**9)
    result = sum(each.equity - each.equity_before for each in holders.state.ledger.roster[:-1])
    assert result < 0
    monkeypatch.setattr(work, "UNITS_TOGETHER", 4)
    holders.events = []
    for limit in (-result, 0) if is_lifted else (-result,):
        holders.apply(limits_change(Setter.EXCHANGE, Scope.FIRM, "FX", {"max_day_loss": limit}))
        holders.piece()
    assert not holders.of_kind("LIMIT_NEARED")
    holders.finish()
    first = holders.accounts[NAMES[1]].firm.session
    warnings = [(e.used, e.percent) for e in holders.of_kind("LIMIT_NEARED") if e.owner == first]
    assert warnings == ([] if is_lifted else [(-result, 100)])
    assert holders.accounts[NAMES[1]].has_loss_limit is not is_lifted


@pytest.mark.parametrize(
    ("command", "is_refused"),
    [
        ((Kind.MOVE_ACCOUNT, "X", "FY", False), True),
        # The releases have these two commands, and take them with any number of orders.
        ((Kind.SET_ACCOUNT_TYPES, (("X", 2),)), False),
        (limits_change(Setter.EXCHANGE, Scope.ACCOUNT, "X", {"max_concentration_bps": 50}), False),
    ],
)
def test_only_a_move_is_refused_for_an_account_with_many_orders(command, is_refused, monkeypatch):
    holders = Holders()
    monkeypatch.setattr("replicated_exchange.oms.handlers.accounts.ORDERS_VISITED", 1)
    for _ in range(2):
        holders.apply(holders.order("X", 1, 1, symbol="INTC"))
    answer = holders.apply(command)[0]
    assert ("X has 2 open orders" in getattr(answer, "problem", "")) is is_refused
    monkeypatch.setattr("replicated_exchange.oms.handlers.accounts.ORDERS_VISITED", 2)
    assert holders.apply(command)[0].kind != EventKind.COMMAND_REFUSED


@pytest.mark.parametrize("has_fees", [False, True])
def test_the_bust_of_release_d73f73d_names_no_fees(has_fees):
    holders = Holders()
    holders.in_turn(*CHANGES["fees"][:has_fees])
    holders.trade("MSFT", 99)
    number = holders.state.match_numbers.last
    values = [each._asdict() for each in holders.of_kind("ORDER_EXECUTED")]
    values = [each | {"event_seq": 1, "last_match_number": number} for each in values]
    sides = tuple(tuple(each[name] for name in ExecutedSide._fields[:-1]) for each in values)
    command = int(Kind.BUST_TRADES), sides, (), ""
    msgspec.convert(command, Union[SUBMITTED_COMMANDS])  # noqa: UP007
    answer = holders.apply(command)[0]
    assert "too old" in answer.problem if has_fees else answer.kind == EventKind.TRADE_BUSTED


def test_the_queue_of_commands_has_a_bound(tiny, monkeypatch):
    holders = Holders()
    tiny()
    monkeypatch.setattr("replicated_exchange.oms.operators.turns.TASKS_MAX", 2)
    holders.apply(ACTIONS["dividend"])
    assert holders.apply(LATER["withdrawal"])[0].kind == EventKind.TASK_PROGRESSED
    assert "2 commands of operators wait" in holders.apply(LATER["withdrawal"])[0].problem


@pytest.mark.parametrize("name", ["split", "merger"])
def test_the_effect_in_pages_is_that_of_one_answer(name, tiny):
    state, terms = Holders().state, ACTIONS[name][1:-1]
    whole = action_effect(state, *terms)
    tiny()
    pages = [action_effect(state, *terms)]
    while "continue_with" in pages[-1]:
        pages.append(action_effect(state, *terms, pages[-1]["continue_with"]))
    assert (len(pages) > 2, pages[-1]) == (True, whole)
    for wrong in ("", "1 2", "x", " ".join(["-1"] * 19)):
        with pytest.raises((ValueError, TypeError)):
            action_effect(state, *terms, wrong)


class Watched(Operators):
    """LONG and SHORT are margin accounts with 1,000 AAPL each, and every piece is one account."""

    def __init__(self, monkeypatch, approvals):
        super().__init__(approvals=1)
        self.do(Kind.SET_ACCOUNT_TYPES, (("LONG", 2), ("SHORT", 2)))
        self.do(Kind.ADJUST_POSITIONS, (("LONG", "AAPL", 1_000, 0), ("SHORT", "AAPL", -1_000, 0)))
        self.do(Kind.SET_MARGIN_RULES, *US_RULES)
        self.do(Kind.SET_APPROVALS, approvals)
        monkeypatch.setattr(work, "UNITS_TOGETHER", 1)

    def follow(self, operator, *command):
        """Give a command, and return its result as a verb finds it."""
        watch, first = TaskWatch([command], operator, ""), len(self.stream)
        self.act(operator, *command)
        while watch.is_under_way(self.stream[first:]):
            assert self.audit()[-1]["outcome"] == "under way"
            self.do(Kind.CONTINUE_WORK)
        return result_of(answer_to(command, operator, "", self.stream[first:]))

    def audit(self):
        return [described(replica.Action(*row)) for row in self.replica.audit()]


def test_the_sender_and_the_audit_list_get_the_outcome_of_a_command_that_waited(monkeypatch):
    exchange = Watched(monkeypatch, approvals=1)
    exchange.act("ann", *ACTIONS["dividend"])
    result = exchange.follow("bob", Kind.ADJUST_CASH, "SHORT", -(10**15))
    assert "cannot be withdrawn" in result.problem
    dividend, withdrawal = exchange.audit()[-2:]
    assert (dividend["outcome"], withdrawal["outcome"]) == ("carried out", "refused")
    assert withdrawal["problem"] == result.problem


def test_the_refusal_of_another_command_is_not_the_senders(monkeypatch):
    exchange = Watched(monkeypatch, approvals=1)
    exchange.act("ann", *ACTIONS["dividend"])
    exchange.act("ann", Kind.ADJUST_CASH, "SHORT", -(10**15))
    assert exchange.follow("bob", Kind.ADJUST_CASH, "SHORT", -1).outcome == "carried out"
    assert [row["outcome"] for row in exchange.audit()[-2:]] == ["refused", "carried out"]


@pytest.mark.parametrize("name", ["action", "margin"])
def test_a_large_change_takes_one_proposal_and_one_approval(monkeypatch, name):
    exchange = Watched(monkeypatch, approvals=2)
    monkeypatch.setattr("replicated_exchange.oms.operators.margin_effects.UNITS_OF_A_LOOK", 1)
    margin = Kind.SET_SECURITIES, (("AAPL", None, 400_000, None, None),)
    proposed = exchange.follow("ann", *(ACTIONS["split"] if name == "action" else margin))
    assert (proposed.outcome, exchange.audit()[-1]["change"]) == ("proposed", proposed.change)
    if name == "margin":
        assert "when proposed, LONG is liquidated at once" in exchange.shown(proposed.change)[2]
    assert exchange.follow("bob", Kind.APPROVE_CHANGE, proposed.change, True).has_effect
    assert exchange.audit()[-1]["approved_by"] == "bob"
    short = exchange.state.ledger.accounts["SHORT"]
    assert short.is_called if name == "margin" else short.positions["AAPL"].quantity == -1_500


@pytest.mark.parametrize(("rules", "words"), [(5, "kill-switch"), (6, "risk kill-switch")])
def test_the_state_keeps_the_notes_of_a_task_in_the_words_of_its_rules(rules, words):
    """Otherwise a node of release 0.3 would have another state hash."""
    events = [
        (EventKind.ACCOUNT_MOVED, "", "A", "F", "G", 0, ((Scope.ACCOUNT, "A", "", Status.HALTED),)),
        (EventKind.CHANGE_ENDED, "", 1, "ann", ChangeEnding.APPROVED),
        (EventKind.CHANGE_ENDED, "", 2, "bob", ChangeEnding.OVERTAKEN),
    ]
    assert turns.kept_result(Rules(rules), events)[-1] == (
        f"account A stays halted, as it was in F; `exchange {words} --status active` lifts that",
        "change 2 of bob no longer waits, because this command has overtaken it",
    )
