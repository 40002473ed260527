"""With two operators, only commands that lower the risk pass alone. A proposal holds and shows what
it changes, and its approval carries out exactly that or is refused."""

from __future__ import annotations

import pytest
from operator_lab import DAY_NS, MILLION, Operators

from replicated_exchange.cluster.codec import GRANT
from replicated_exchange.gateway.records.trade_history import TradeHistory
from replicated_exchange.oms.accounts.limits import Limits, Scope, Setter, Status
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import EventKind, RejectReason, TradingState
from replicated_exchange.oms.events.users import UserRole
from replicated_exchange.oms.operators.limits import limits_change
from replicated_exchange.oms.operators.market import state_change
from replicated_exchange.oms.queries.approvals import proposal_facts
from replicated_exchange.oms.state.price_protection_rules import NO_PROTECTION

OPEN = state_change("", TradingState.TRADING)
SPLIT = (Kind.SPLIT_SHARES, "AAPL", 1, 25)
DIVIDEND = (Kind.CONVERT_SHARES, "AAPL", "", 0, 1, 1_0000, True)
NO_KEY = ("hash", "", b"")


@pytest.fixture
def exchange():
    return Operators()


def deposit(amount):
    return Kind.ADJUST_CASH, "LONG", amount


def status(value):
    return Kind.SET_STATUS, int(Scope.FIRM), "FIRM1", "", int(value)


def limits(**values):
    return limits_change(Setter.EXCHANGE, Scope.ACCOUNT, "LONG", values)


def terms(sector=None, margin_bps=None, volume=None, is_hard=None):
    return Kind.SET_SECURITIES, (("AAPL", sector, margin_bps, volume, is_hard),)


def rules(tick_size=None, lot_size=None, band_bps=None, max_quantity=None):
    return Kind.CHANGE_INSTRUMENTS, (("AAPL", tick_size, lot_size, band_bps, max_quantity),)


def cash(exchange):
    return exchange.state.ledger.accounts["LONG"].cash


def limits_of(exchange):
    return exchange.state.ledger.accounts["LONG"].limits


def states(exchange):
    return [TradingState(each.trading_state).name for each in exchange.state.listings.values()]


@pytest.fixture
def with_history(exchange):
    """Something of each kind exists, so that it can be raised, lowered or revoked."""
    exchange.agree(*OPEN)
    exchange.trade()
    exchange.act("ann", *state_change("AAPL", TradingState.CLOSED))
    exchange.act("ann", *limits(max_long=1_000, breach_action=2))
    exchange.act("ann", *status(Status.SUSPENDED))
    exchange.act("ann", *terms(volume=1_000_000))
    exchange.agree(Kind.LOCATE_SHARES, "LONG", "AAPL", 500)
    exchange.agree(Kind.ADD_USER, "tom", "LONG", int(UserRole.TRADER), ("hash", "K1", bytes(32)))
    exchange.state.users.put(exchange.state.users.get("tom")._replace(secret="sealed"))
    exchange.agree(Kind.ADD_USER, "olga", "", int(UserRole.OPERATOR), NO_KEY)
    exchange.agree(Kind.ADD_USER, "cleo", "", int(UserRole.COMPLIANCE), NO_KEY)
    assert exchange.waiting() == []
    return exchange


# --- what waits -----------------------------------------------------------------------------------

WAITS = {
    "deposit": deposit(1_0000),
    "withdrawal": deposit(-MILLION // 2),
    "shares": (Kind.ADJUST_POSITIONS, (("LONG", "INTC", 5, 0),)),
    "bust": (Kind.BUST_TRADE, 1, ""),
    "trader": (Kind.ADD_USER, "eve", "SHORT", int(UserRole.TRADER), NO_KEY),
    "operator of the page": (Kind.ADD_USER, "twin", "", int(UserRole.OPERATOR), NO_KEY),
    "password": (Kind.SET_PASSWORD, "tom", ("hash",)),
    "subject": (Kind.LINK_USER, "tom", "https://id.example.com", "7"),
    "role of an operator of the page": (Kind.SET_USER_ROLE, "olga", int(UserRole.VIEWER), "", ""),
    "viewer of another account": (Kind.SET_USER_ROLE, "tom", int(UserRole.VIEWER), "SHORT", ""),
    "rate class": (Kind.SET_RATE_CLASS, "tom", "fast"),
    "reset of a second factor": (Kind.RESET_FACTOR, "tom"),
    "team": (Kind.ADD_TEAMS, 1, (), 1, (("Team", "T", "T", "t"),), ("",), ("K3",), (bytes(32),)),
    "key": (Kind.ADD_USER_KEY, "tom", ("K2", bytes(32))),
    "revocation of an operator of the page": (Kind.REVOKE_USER, "olga"),
    "revocation of a compliance officer": (Kind.REVOKE_USER, "cleo"),
    "grant": (GRANT, "ann", "operator", ("*",)),
    "third operator": (GRANT, "cyd", "operator", ()),
    "revocation of a role": (GRANT, "bob", "nobody", ()),
    "wider band": rules(band_bps=1_000_000),
    "narrower band": rules(band_bps=1),
    "lot size": rules(lot_size=100),
    "protection": (Kind.SET_PROTECTION, tuple(NO_PROTECTION), (("AAPL", 500, 0, 0),)),
    "end of the day": (Kind.END_DAY,),
    "open": state_change("AAPL", TradingState.TRADING),
    "resume": state_change("AAPL", None),
    "auction": state_change("INTC", TradingState.AUCTION_CALL),
    "higher limit": limits(max_long=1_001),
    "no limit": limits(max_long=0),
    "one limit lower and one higher": limits(max_long=2_000, max_orders=5),
    "weaker breach action": limits(breach_action=1),
    "reinstatement": status(Status.REDUCING),
    "lower margin": terms(margin_bps=2_000),
    "unknown volume": terms(volume=0),
    "sector": terms(sector="tech"),
    "larger orders": (Kind.CHANGE_ACCOUNTS, (("LONG", 10_001, None),)),
    "more located": (Kind.LOCATE_SHARES, "LONG", "AAPL", 501),
    "instrument": (Kind.ADD_REFERENCE_DATA, (("NEW", 100, 1, 5_0000, 1_000, 100),), (), ()),
    "account": (Kind.ADD_REFERENCE_DATA, (), (("P", "F", 1, 10**6),), (), (("P", 1, 0),)),
    "session": (Kind.ADD_REFERENCE_DATA, (), (), (("L2", "LONG"),)),
    "split": (Kind.SPLIT_SHARES, "AAPL", 2, 1),
    "dividend": DIVIDEND,
    "one operator": (Kind.SET_APPROVALS, 1),
}
ALONE = {
    "halt": state_change("", TradingState.HALTED),
    "close": state_change("INTC", TradingState.CLOSED),
    "emergency close": state_change("", TradingState.EMERGENCY_CLOSED),
    "kill switch": status(Status.HALTED),
    "trader who becomes a viewer": (Kind.SET_USER_ROLE, "tom", int(UserRole.VIEWER), "", ""),
    "lower limit": limits(max_long=999),
    "first limit": limits(max_orders=10**6),
    "stricter breach action": limits(breach_action=3),
    "higher margin": terms(margin_bps=10_000),
    "hard to borrow": terms(is_hard=True),
    "cash account": (Kind.SET_ACCOUNT_TYPES, (("LONG", 1),)),
    "smaller orders": (Kind.CHANGE_ACCOUNTS, (("LONG", 10, None),)),
    "smaller orders in an instrument": rules(max_quantity=10),
    "fewer located": (Kind.LOCATE_SHARES, "LONG", "AAPL", 499),
    "revocation of a trader": (Kind.REVOKE_USER, "tom"),
    "revocation of a key": (Kind.REVOKE_USER_KEY, "K1"),
}


def all_but_proposals(exchange):
    state = exchange.state
    kept = state.proposals, state.last_time_ns
    state.proposals, state.last_time_ns = type(kept[0])(kept[0].approvals), 0
    found = exchange.replica.service.state_hash(), exchange.replica.grants
    state.proposals, state.last_time_ns = kept
    return found


@pytest.mark.slow
@pytest.mark.parametrize("name", WAITS)
def test_a_change_takes_effect_only_with_its_approval(with_history, name):
    exchange = with_history
    before = all_but_proposals(exchange)
    proposed = exchange.act("ann", *WAITS[name])
    assert proposed.outcome == "proposed"
    assert "ann has proposed it" in exchange.approve("ann", proposed.change).problem
    assert all_but_proposals(exchange) == before
    assert exchange.approve("bob", proposed.change).outcome == "carried out"
    assert all_but_proposals(exchange) != before
    assert f"no change {proposed.change} waits" in exchange.approve("bob", proposed.change).problem


@pytest.mark.parametrize("name", ALONE)
def test_what_only_lowers_the_risk_passes_alone(with_history, name):
    before = all_but_proposals(with_history)
    assert with_history.act("ann", *ALONE[name]).outcome == "carried out"
    assert all_but_proposals(with_history) != before


@pytest.mark.parametrize(
    "state", [TradingState.HALTED, TradingState.EMERGENCY_CLOSED, TradingState.CLOSING_AUCTION]
)
def test_a_close_waits_if_it_would_end_a_halt_or_make_an_auction_trade(exchange, state):
    if exchange.act("ann", *state_change("AAPL", state)).change:
        exchange.approve("bob", 1)
    assert exchange.act("ann", *state_change("", TradingState.CLOSED)).outcome == "proposed"


@pytest.mark.parametrize(
    ("protection", "waits"),
    [
        ((), True),
        ((1_000, 101, 0, 50), True),
        ((1_000, 0, 7, 50), True),
        ((999, 100, 0, 50), True),
        ((1_000, 100, 0, 49), True),
        ((2_000, 99, 7, 0), False),
    ],
)
def test_only_a_weaker_protection_of_quotes_waits(exchange, protection, waits):
    head = (Kind.PROTECT_QUOTES, "LONG", "")
    assert exchange.act("ann", *head, (1_000, 100, 0, 50)).has_effect
    assert exchange.act("ann", *head, protection).has_effect != waits


def test_smaller_orders_hold_at_once_for_the_sessions_of_the_account(exchange):
    exchange.agree(*OPEN)
    exchange.act("ann", Kind.CHANGE_ACCOUNTS, (("LONG", 10, None),))
    (refused,) = exchange.do(Kind.ENTER_ORDER, "L", 1, "", "A", "AAPL", 1, 2, 0, 11, 100_0000)
    assert refused[16:19] == (RejectReason.QUANTITY_TOO_LARGE, 11, 10)


def schedule(exchange, opens_ns):
    phases = ((opens_ns, int(TradingState.TRADING)), (opens_ns + 1_000, int(TradingState.CLOSED)))
    exchange.do(Kind.SCHEDULE_TRADING_DAY, 20270104, phases, ())


def test_the_schedule_and_the_leader_never_wait(exchange):
    schedule(exchange, 1_000)
    postponement = (Kind.POSTPONE_PHASES, 20270104, ((1, 3_000),), False)
    assert exchange.act("ann", *postponement).outcome == "proposed"
    exchange.do(*postponement)
    for exchange.now_ns, state in ((1_000, "TRADING"), (2_500, "TRADING"), (3_000, "CLOSED")):
        exchange.do(Kind.CLOCK_TICK)
        assert states(exchange) == [state] * 2


@pytest.mark.parametrize("command", [deposit(1_0000), OPEN])
def test_a_command_without_a_name_waits_and_cannot_approve(exchange, command):
    assert exchange.do(*command)[0][0] == EventKind.CHANGE_PROPOSED
    assert "names no operator" in exchange.do(Kind.APPROVE_CHANGE, 1, True)[0][2]


# --- what a proposal holds and shows --------------------------------------------------------------


@pytest.mark.parametrize("order", [(1, 2), (2, 1)])
@pytest.mark.parametrize("are_whole_rows", [False, True])
def test_one_approval_does_not_undo_another(exchange, order, are_whole_rows):
    exchange.act("ann", *terms(margin_bps=10_000, is_hard=True))
    changes = (terms("", 2_500, 0, True), terms("", 10_000, 0, False))
    for change in changes if are_whole_rows else (terms(margin_bps=2_500), terms(is_hard=False)):
        exchange.act("ann", *change)
    assert exchange.shown(2) == [
        "instruments change AAPL --easy-to-borrow",
        "instrument AAPL: hard_to_borrow yes -> no",
    ]
    for number in order:
        assert exchange.approve("bob", number).outcome == "carried out"
    security = exchange.state.ledger.securities["AAPL"]
    assert (security.rate_bps, security.is_hard_to_borrow) == (2_500, False)


def test_an_approval_keeps_a_limit_that_was_lowered_meanwhile(exchange):
    exchange.act("ann", *limits(max_long=100, max_orders=50))
    whole = tuple(Limits(max_long=200, max_orders=50))
    exchange.act("ann", Kind.SET_LIMITS, 1, int(Scope.ACCOUNT), "LONG", whole)
    exchange.act("bob", *limits(max_orders=5))
    exchange.approve("bob", 1)
    assert limits_of(exchange) == Limits(max_long=200, max_orders=5)


@pytest.mark.parametrize(
    ("first", "proposal", "later"),
    [
        (limits(max_long=100), limits(max_long=200), limits(max_long=50)),
        (status(Status.SUSPENDED), status(Status.ACTIVE), status(Status.HALTED)),
        (status(Status.HALTED), status(Status.ACTIVE), status(Status.HALTED)),
        (status(Status.HALTED), state_change("", None), state_change("AAPL", TradingState.HALTED)),
        (status(Status.HALTED), state_change("AAPL", None), state_change("", TradingState.HALTED)),
    ],
)
def test_a_later_stop_drops_the_proposal_that_would_undo_it(exchange, first, proposal, later):
    exchange.act("ann", *first)
    exchange.act("ann", *proposal)
    exchange.act("ann", *deposit(1_0000))
    [note] = exchange.act("bob", *later).notes
    assert note.startswith("change 1 of ann no longer waits")
    assert exchange.waiting() == [2]


@pytest.mark.parametrize("is_kill_switch", [False, True])
def test_an_approval_does_not_undo_what_the_firm_has_done_since(exchange, is_kill_switch):
    exchange.agree(Kind.ADD_USER, "rita", "", int(UserRole.RISK), NO_KEY, "FIRM1")
    user, account = ("web=users", "R1", "rita", 1, ""), (int(Scope.ACCOUNT), "LONG")
    stop = (Kind.CHANGE_FIRM_LIMITS, *user, *account, (100,))
    lift = limits_change(Setter.FIRM, Scope.ACCOUNT, "LONG", {"max_long": 0})
    if is_kill_switch:
        stop = (Kind.USE_KILL_SWITCH, *user, *account, "", int(Status.HALTED))
        lift = (Kind.SET_STATUS_AS_FIRM, *account, "", int(Status.ACTIVE))
    exchange.do(*stop)
    assert exchange.act("ann", *lift).outcome == "proposed"
    exchange.do(*stop)
    assert exchange.waiting() == []


def test_an_approval_does_not_undo_a_stop_by_the_exchange(exchange):
    exchange.agree(*OPEN)
    exchange.act("ann", Kind.PROTECT_QUOTES, "LONG", "", (10**9, 10, 0, 0))
    of_account = (Kind.SET_STATUS, int(Scope.ACCOUNT), "LONG", "")
    exchange.do(Kind.ENTER_ORDER, "L", 0, "", "B", "AAPL", 1, 2, 0, 100, 100_0000)
    exchange.act("ann", *of_account, int(Status.SUSPENDED))
    number = exchange.act("ann", *of_account, int(Status.ACTIVE)).change
    exchange.do(Kind.ENTER_ORDER, "S", 0, "", "A", "AAPL", 2, 2, 0, 100, 100_0000)
    assert "status of account LONG has become halted" in exchange.approve("bob", number).problem


def test_all_rows_are_shown_however_many_there_are(exchange):
    rows = (*(("LONG", "AAPL", 1, 100_0000),) * 599, ("LONG", "INTC", 999_999, 1))
    exchange.act("ann", Kind.ADJUST_POSITIONS, rows[-6:])
    exchange.act("ann", Kind.ADJUST_POSITIONS, rows)
    for number, count in ((1, 6), (2, 600)):
        text, *lines = exchange.shown(number)
        assert (text, len(lines)) == (f"accounts import-positions ({count} rows)", count)
        assert lines[-1] == "LONG 999,999 INTC at a cost of 0.0001"
    short, long = proposal_facts(exchange.state)["waiting"]
    assert (short["details"], long["details"]) == (exchange.shown(1)[1:], None)


@pytest.mark.parametrize(
    ("name", "line"),
    [
        ("no limit", "account LONG, as set by the exchange: max_long 1000 -> none"),
        ("trader", "user eve: trader of account SHORT"),
        ("grant", "certificate ann gets session *"),
        ("revocation of a role", "certificate bob: role operator -> nobody"),
        ("wider band", "instrument AAPL: price_band_bps 1000 -> 1000000"),
        ("protection", "instrument AAPL: luld_bps 0 -> 500"),
        ("bust", "trade 1: LONG bought 100 AAPL at 100.00"),
        ("split", "instrument AAPL: price 100.00 -> 50.00"),
        ("session", "session L2 of account LONG"),
    ],
)
def test_the_second_operator_reads_what_changes(with_history, name, line):
    assert line in with_history.shown(with_history.act("ann", *WAITS[name]).change)


def test_a_proposal_cannot_hide_a_value_behind_a_second_row(exchange):
    rows = (("AAPL", None, 0, None, None), ("AAPL", None, 2_500, None, None))
    assert "named 2 times" in exchange.act("ann", Kind.SET_SECURITIES, rows).problem


def test_a_repeated_setting_waits_once_and_a_repeated_deposit_twice(exchange):
    commands = (OPEN, OPEN, terms(margin_bps=1), terms(margin_bps=1), deposit(1), deposit(1))
    assert [exchange.act("ann", *each).change for each in commands] == [1, 1, 2, 2, 3, 4]


def test_a_change_is_withdrawn_rejected_or_expires(exchange):
    for _ in range(3):
        exchange.act("ann", *deposit(1_0000))
    assert exchange.act("ann", Kind.APPROVE_CHANGE, 1, False).outcome == "withdrawn"
    assert exchange.act("bob", Kind.APPROVE_CHANGE, 2, False).outcome == "rejected"
    exchange.now_ns += DAY_NS
    for number in (1, 2, 3):
        assert f"no change {number} waits" in exchange.approve("bob", number).problem
    assert cash(exchange) == MILLION


# --- refusals -------------------------------------------------------------------------------------


def test_an_approved_withdrawal_that_the_cash_no_longer_covers_is_refused(exchange):
    exchange.act("ann", *deposit(-MILLION))
    exchange.act("ann", *deposit(-1_0000))
    exchange.approve("bob", 2)
    refused = exchange.approve("bob", 1)
    assert refused.outcome == "refused"
    assert refused.problem.startswith("change 1 is refused, and no longer waits: LONG has")
    assert (cash(exchange), exchange.waiting()) == (MILLION - 1_0000, [])


@pytest.mark.parametrize("action", [(Kind.SPLIT_SHARES, "AAPL", 2, 1), DIVIDEND])
def test_an_approved_action_on_an_open_instrument_is_refused(exchange, action):
    exchange.agree(*OPEN)
    result = exchange.act("ann", *action)
    if result.outcome == "proposed":
        result = exchange.approve("bob", result.change)
    assert result.outcome == "refused"
    assert "must be closed" in result.problem


def test_an_approved_bust_of_a_busted_trade_is_refused(exchange):
    exchange.agree(*OPEN)
    match_number = exchange.trade()
    first = exchange.act("ann", Kind.BUST_TRADE, match_number, "wrong price").change
    second = exchange.act("ann", Kind.BUST_TRADE, match_number, "wrong size").change
    assert exchange.approve("bob", first).outcome == "carried out"
    refused = exchange.approve("bob", second)
    assert refused.problem.endswith("no longer waits: trade 1 is already busted")
    assert "is unknown" in exchange.act("ann", Kind.BUST_TRADE, 2, "").problem


@pytest.mark.parametrize("order", [(0, 1), (1, 0)])
def test_an_approved_bust_does_not_bring_back_the_price_of_another(exchange, order):
    exchange.agree(*OPEN)
    for price in (100_0000, 105_0000, 109_0000):
        exchange.trade(price=price)
    numbers = []
    for match_number in (2, 3):
        history = TradeHistory({match_number}, auctions=set())
        for event_seq, event in enumerate(exchange.stream, 1):
            history.take(event_seq, event)
        [command] = history.commands("")
        numbers.append(exchange.act("ann", *command).change)
    assert "AAPL without them: open 100.00, high 105.00, low 100.00, last 105.00" in exchange.shown(
        numbers[1]
    )
    for place in order:
        assert exchange.approve("bob", numbers[place]).outcome == "carried out"
    listing = exchange.state.listings["AAPL"]
    assert (listing.last_price, listing.day.high_price) == (100_0000, 100_0000)


NEW = ("NEW", "FIRM1", 100, 10**9)


@pytest.mark.parametrize("approvals", [1, 2])
@pytest.mark.parametrize(
    ("command", "cause"),
    [
        (state_change("NONE", TradingState.HALTED), "does not list NONE"),
        (state_change("NONE", None), "does not list NONE"),
        ((Kind.SET_TRADING_STATE, "AAPL", 99, ""), "no trading state 99"),
        ((Kind.POSTPONE_PHASES, 20270104, ((1, 5),), False), "is not running"),
        ((Kind.SET_PROTECTION, (1, 2), ()), "protection is not"),
        ((Kind.START_LEDGER, 0, ()), "already"),
        ((Kind.ADJUST_CASH, "NONE", 1), "no account NONE"),
        ((Kind.ADD_REFERENCE_DATA, (("AAPL", 1, 1, 5, 1, 1),), (), ()), "AAPL already"),
        ((Kind.ADD_REFERENCE_DATA, (("NEW", 0, 1, 5, 1, 1),), (), ()), "tick"),
        ((Kind.ADD_REFERENCE_DATA, (), (("LONG", "FIRM9", 1, 1),), ()), "LONG already"),
        ((Kind.ADD_REFERENCE_DATA, (), (NEW, NEW), ()), "named 2 times"),
        ((Kind.ADD_REFERENCE_DATA, (), (NEW,), (), (("LONG", 1, 5),)), "not a new account"),
        ((Kind.ADD_REFERENCE_DATA, (), (NEW,), (), (("NEW", 9, 5),)), "out of range"),
        ((Kind.ADD_REFERENCE_DATA, (), (), (("L", "SHORT"),)), "L already"),
        ((Kind.SET_APPROVALS, 3), "not 1 or 2"),
    ],
)
def test_a_wrong_command_is_refused_at_once_with_its_cause(approvals, command, cause):
    exchange = Operators(approvals)
    before = all_but_proposals(exchange)
    assert cause in exchange.act("ann", *command).problem
    assert (all_but_proposals(exchange), exchange.waiting()) == (before, [])


def test_a_session_is_refused_if_its_account_still_waits(exchange):
    session = (Kind.ADD_REFERENCE_DATA, (), (), (("N", "NEW"),))
    exchange.act("ann", Kind.ADD_REFERENCE_DATA, (), (NEW,), ())
    assert "no account NEW" in exchange.approve("bob", exchange.act("ann", *session).change).problem
    number = exchange.act("ann", *session).change
    assert [exchange.approve("bob", each).has_effect for each in (1, number)] == [True, True]
    assert exchange.state.sessions["N"].account.account == "NEW"


# --- corporate actions ----------------------------------------------------------------------------


def test_an_instrument_does_not_open_before_its_split(exchange):
    exchange.agree(Kind.ADJUST_POSITIONS, (("LONG", "AAPL", 100, 10_000_0000),))
    exchange.agree(Kind.END_DAY)
    number = exchange.act("ann", *SPLIT).change
    [note] = exchange.agree(*OPEN).notes
    assert f"approve or reject change {number}" in note
    assert states(exchange) == ["CLOSED", "TRADING"]
    for state in (TradingState.TRADING, TradingState.PRE_OPEN, None):
        assert exchange.act("ann", *state_change("AAPL", state)).problem == note
    assert exchange.approve("bob", number).outcome == "carried out"
    assert exchange.state.ledger.accounts["LONG"].positions["AAPL"].quantity == 4
    exchange.agree(*state_change("AAPL", None))
    assert states(exchange) == ["TRADING", "TRADING"]


@pytest.mark.parametrize("action", [SPLIT, DIVIDEND])
def test_the_schedule_does_not_open_it_even_after_a_weekend(exchange, action):
    exchange.act("ann", *action)
    schedule(exchange, 3 * DAY_NS)
    exchange.now_ns = 3 * DAY_NS
    assert (EventKind.OPENING_HELD, "", "AAPL", 1) in exchange.do(Kind.CLOCK_TICK)
    assert states(exchange) == ["CLOSED", "TRADING"]
    exchange.act("bob", Kind.APPROVE_CHANGE, 1, False)
    exchange.agree(*state_change("AAPL", None))
    assert states(exchange) == ["TRADING", "TRADING"]


# --- rules 4 --------------------------------------------------------------------------------------


def test_entries_of_rules_4_give_the_events_that_they_gave():
    exchange = Operators(rules=4)

    def kinds(operator, *command):
        exchange.act(operator, *command)
        return [EventKind(event[0]).name for event in exchange.events[1:]]

    assert kinds("ann", *deposit(-1_0000)) == ["CASH_ADJUSTED"]
    assert kinds("ann", GRANT, "cyd", "operator", ()) == []
    assert "cyd" in exchange.replica.grants
    assert kinds("ann", *state_change("NONE", None)) == []
    assert kinds("ann", *SPLIT) == ["CHANGE_PROPOSED"]
    assert kinds("ann", *OPEN).count("TRADING_ACTION") == 2
    assert kinds("bob", Kind.APPROVE_CHANGE, 1, True) == []
    assert kinds("ann", *deposit(1_0000)) == ["CHANGE_PROPOSED"]
    assert kinds("bob", Kind.APPROVE_CHANGE, 2, True) == ["CASH_ADJUSTED"]


def test_proposals_of_rules_4_are_approved_without_undoing_each_other():
    exchange = Operators(rules=4)
    for command in (terms("", 10_000, 0, False), terms("", 2_500, 0, True), SPLIT):
        exchange.act("ann", *command)
    exchange.rules = 5
    schedule(exchange, 1_000)
    exchange.now_ns = 1_000
    exchange.do(Kind.CLOCK_TICK)
    assert states(exchange) == ["CLOSED", "TRADING"]
    assert "ann has proposed it" in exchange.approve("ann", 1).problem
    assert [exchange.approve("bob", number).outcome for number in (1, 2, 3)] == ["carried out"] * 3
    security = exchange.state.ledger.securities["AAPL"]
    assert (security.rate_bps, security.is_hard_to_borrow) == (10_000, True)


@pytest.mark.parametrize(
    "name", ["password", "key", "subject", "rate class", "reset of a second factor"]
)
def test_a_proposal_for_a_user_does_not_reach_the_next_user_of_that_name(with_history, name):
    exchange = with_history
    of_tom = exchange.act("ann", *WAITS[name]).change
    of_olga = exchange.act("ann", Kind.SET_PASSWORD, "olga", ("hash",)).change
    [note] = exchange.act("bob", Kind.REVOKE_USER, "tom").notes
    assert note.startswith(f"change {of_tom} of ann no longer waits")
    assert exchange.waiting() == [of_olga]
    assert "there is no user tom" in exchange.act("ann", *WAITS[name]).problem
    exchange.agree(Kind.ADD_USER, "tom", "SHORT", int(UserRole.TRADER), NO_KEY)
    assert f"no change {of_tom} waits" in exchange.approve("bob", of_tom).problem
