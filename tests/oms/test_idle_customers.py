"""An idle customer costs no work and no event, and behaves as if it had stayed awake."""

from __future__ import annotations

from random import Random
from unittest.mock import patch

import pytest
from support.driver import SECOND_NS, Check, Driver, of_kind
from support.seeds import seeds

from replicated_exchange.cluster.codec import pack, unpack
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.harness.bench.many_customers import (
    RULES,
    account_of,
    copy_first_customer,
    sign_up,
)
from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionKind as Action
from replicated_exchange.oms.accounts.limits import Limits, Scope, Setter, Status
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.commands import SetClearingRules
from replicated_exchange.oms.credentials import is_stand_in
from replicated_exchange.oms.events import EventKind, TradingState
from replicated_exchange.oms.events.users import TO_WEB_GATEWAYS, UserRole
from replicated_exchange.oms.handlers import signup
from replicated_exchange.oms.queries.accounts import (
    account_facts,
    accounts_page,
    found_accounts,
    risk_facts,
)
from replicated_exchange.oms.queries.competition import round_facts
from replicated_exchange.oms.queries.fees import fee_accounts_page
from replicated_exchange.oms.queries.firms import firm_facts
from replicated_exchange.oms.queries.orders import selected_sessions, session_facts
from replicated_exchange.oms.state import big_dict, work
from replicated_exchange.oms.state.big_dict import BigDict
from replicated_exchange.oms.state.signups import SignupRules
from replicated_exchange.oms.state.snapshots import snapshot
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.oms.trading import market_change_stages
from replicated_exchange.oms.trading.restore_renumbering import renumber

BUY, SELL, SELL_SHORT = 1, 2, 5
PRICE = 100_0000
DAY_NS = 86_400 * SECOND_NS
MONDAY_NS = 1_767_623_400 * SECOND_NS
ANN, BOB = account_of(0), account_of(1)
_OPEN = Kind.SET_TRADING_STATE, "", int(TradingState.TRADING), ""
INSTRUMENTS = tuple((name, n, 100, 1, PRICE, 5_000, 10**6) for n, name in enumerate("AB", 1))


class Broker(Driver):
    """A house account, and customers with cash accounts."""

    def __init__(self, customers, check=Check.NOTHING, twins=True, **template):
        super().__init__(twins=twins, now_ns=MONDAY_NS, check=check, continues=True)
        self.load(INSTRUMENTS, [("HOUSE", "FIRM", 10**6, 10**15)])
        self.do(Kind.START_LEDGER, SECOND_NS, ())
        self.do(Kind.SET_TIME_ZONE, "Pacific/Auckland")
        self.do(*self.urgent_command())
        self.do(RULES[0], *SignupRules(*RULES[1:])._replace(**template))
        self.open()
        for number in range(customers):
            self.do(*sign_up(number, "hash"))

    def trade(self, account, side, quantity=10, price=PRICE, symbol="A"):
        self.do(*self.new_order("HOUSE", SELL if side == BUY else BUY, quantity, price, symbol))
        return self.do(*self.new_order(f"web-{account}", side, quantity, price, symbol, tif=3))

    def days(self, count):
        for _ in range(count):
            self.now_ns += DAY_NS
            self.close()
            self.do(Kind.SETTLE, 0)
            self.open()

    def midnight(self):
        """Do what the leader does a day later. The trading day goes on."""
        self.now_ns += DAY_NS
        return self.run(self.urgent_command())

    def urgent_command(self):
        return ExchangeService(ExchangeStateMachine(self.state)).urgent_command(self.now_ns)

    def act(self, action, new=0, old=1, cash=0):
        self.do(Kind.SET_TRADING_STATE, "A", int(TradingState.CLOSED), "")
        events = self.do(Kind.APPLY_CORPORATE_ACTION, "A", action, "", new, old, cash, True)
        self.do(Kind.SET_TRADING_STATE, "A", int(TradingState.TRADING), "")
        self.open()
        return events

    @property
    def state_hash(self):
        return snapshot.hash_state(self.state)

    @property
    def awake(self):
        return [each.name for each in self.state.ledger.roster if each.name != "HOUSE"]


@pytest.mark.parametrize("firm", ["", "RETAIL"])
def test_a_day_costs_the_same_with_many_idle_customers(firm, monkeypatch):
    monkeypatch.setattr(market_change_stages, "SMALL_MARKET", 0)
    costs = []
    for customers in (2, 150):
        broker, units = Broker(customers, twins=False, firm=firm), []
        before = len(broker.log), broker.pieces
        with patch.object(work.Work, "spend", autospec=True, side_effect=work.Work.spend) as spend:
            broker.trade(ANN, BUY)
            broker.trade(ANN, BUY, price=PRICE + 1_0000)
            broker.apply((Kind.CLOCK_TICK,), after_ns=2 * SECOND_NS)
            broker.do(Kind.SET_SHORT_DISKS, (1,))
            broker.do(Kind.SET_SHORT_DISKS, ())
            for whose in ((Scope.FIRM, firm or ANN), (Scope.EVERYBODY, "")):
                broker.do(Kind.SET_STATUS, *whose, "", Status.HALTED)
                broker.do(Kind.SET_STATUS, *whose, "", Status.ACTIVE)
            broker.put(TradingState.EMERGENCY_CLOSED)
            assert of_kind(broker.act(1, 2), "ACCOUNT_BOOKED")
            broker.days(1)
            units = sum(call.args[2] for call in spend.call_args_list)
        costs.append((len(broker.log) - before[0], broker.pieces - before[1], units))
        assert broker.awake == [ANN]
        assert list(broker.state.sessions) == ["HOUSE"]
        assert set(broker.state.ledger.firms) == {"FIRM", firm or ANN}
    assert costs[0] == costs[1]


def test_a_customer_is_awake_while_something_is_left_of_its_trades():
    broker = Broker(2, Check.RESTART)
    assert broker.awake == []
    broker.trade(BOB, BUY)
    broker.days(3)
    assert (broker.awake, list(broker.state.sessions)) == ([BOB], ["HOUSE"])
    broker.trade(BOB, SELL, price=PRICE + 2_0000)
    stated = of_kind(broker.close(), "BALANCES_STATED")
    assert [each.account for each in stated] == ["HOUSE", BOB]
    broker.open()
    assert broker.awake == [BOB], "a bust can reach the sale"
    broker.days(1)
    assert broker.awake == []
    facts = account_facts(broker.state, BOB)
    assert (facts["cash"], facts["realized"], facts["day_result"]) == (100_020_0000, 20_0000, 0)


def test_midnight_makes_only_those_idle_who_have_no_order_in_the_running_day():
    broker = Broker(3, Check.RESTART)
    broker.do(Kind.ADJUST_CASH, ANN, 5_0000)
    broker.do(Kind.QUERY_ACCOUNT, f"web-{ANN}", 0, "R")
    order = broker.new_order(f"web-{BOB}", BUY, 1, PRICE, "A", tif=3)
    broker.do(*order)
    stated = of_kind(broker.midnight(), "BALANCES_STATED")
    assert [(each.account, each.cash) for each in stated[1:]] == [
        *((ANN, 100_005_0000), (BOB, 100_000_0000))
    ]
    assert (broker.awake, list(broker.state.sessions)) == ([BOB], ["HOUSE", f"web-{BOB}"])
    assert not of_kind(broker.do(*order), "ORDER_ACCEPTED"), "its client order ID is still used"
    assert of_kind(broker.trade(ANN, BUY), "ORDER_EXECUTED", f"web-{ANN}")
    assert account_facts(broker.state, ANN)["cash"] == 99_005_0000


def test_an_order_in_the_entry_that_makes_its_session_idle_wakes_it_again():
    broker = Broker(2, Check.RESTART)
    broker.trade(ANN, BUY)
    broker.do(*broker.new_order(f"web-{BOB}", BUY, 1, PRICE, "A", tif=1))
    broker.close()
    order = broker.new_order(f"web-{ANN}", BUY, 1, PRICE, "A")
    events = broker.run(_OPEN, order)
    assert of_kind(events, "ORDER_ACCEPTED", f"web-{ANN}")
    assert list(broker.state.sessions) == ["HOUSE", f"web-{BOB}", f"web-{ANN}"]


def test_a_corrected_dividend_reaches_a_holder_that_has_become_idle():
    broker = Broker(1, Check.RESTART)
    broker.trade(ANN, BUY)
    broker.act(2, cash=10**8)
    broker.trade(ANN, SELL)
    broker.days(3)
    assert broker.awake == []
    broker.do(Kind.CORRECT_DIVIDEND, "A", 1, 3 * 10**8, 0, 0, True)
    assert account_facts(broker.state, ANN)["cash"] == 100_030_0000


def test_queries_show_idle_customers_and_wake_nobody():
    broker = Broker(3, firm="RETAIL")
    broker.trade(BOB, BUY)
    broker.do(Kind.ADD_USER, "rita", "", UserRole.RISK, ("hash", "", b""), "RETAIL")
    state, before = broker.state, broker.state_hash
    assert [row["cash"] for row in accounts_page(state, 1)["accounts"]] == [
        *(100_000_0000, 99_000_0000, 100_000_0000)
    ]
    assert found_accounts(state, "retail", 0)["found"] == 3
    assert len(fee_accounts_page(state, 0)["fee_accounts"]) == 4
    assert firm_facts(state, TO_WEB_GATEWAYS, "rita", 1, "totals", "")["cash"] == 299_000_0000
    assert len(selected_sessions(state, "RETAIL", "", "", "")) == 3
    assert session_facts(state, f"web-{ANN}")["account"] == ANN
    assert session_facts(state, "web-C000000009") is None
    assert broker.state_hash == before


@pytest.mark.parametrize("awake", [0, 30], ids=["from the accounts", "from the calls"])
def test_a_firm_finds_its_calls_among_customers(awake):
    broker = Broker(35, twins=False, firm="RETAIL")
    broker.do(Kind.ADD_USER, "rita", "", UserRole.RISK, ("hash", "", b""), "RETAIL")
    for number in range(awake):
        broker.do(Kind.ADJUST_CASH, account_of(number), 1)
    other = account_of(34)
    broker.do(Kind.MOVE_ACCOUNT, other, "FIRM", False)
    for name in (BOB, other):  # the bust takes shares that the account has sold
        broker.trade(name, BUY)
        broker.trade(name, SELL)
        broker.do(Kind.BUST_TRADE, broker.state.match_numbers.last - 1, "error")
    assert {*broker.state.ledger.calls.open} == {BOB, other}
    page = firm_facts(broker.state, TO_WEB_GATEWAYS, "rita", 1, "accounts", "", "", 9, 1)
    assert [row["account"] for row in page["accounts"]] == [BOB]


def test_the_opening_balances_have_all_customers_and_wake_nobody():
    broker = Broker(3)
    events = broker.do(Kind.STATE_OPENING, False)
    assert [each.cash for each in of_kind(events, "BALANCES_STATED")] == [0, *[100_000_0000] * 3]
    assert len(of_kind(events, "SESSIONS_DEFINED")[0].sessions) == 4
    assert [each.owner for each in of_kind(events, "BALANCES_REPORTED")] == ["HOUSE"]
    assert broker.awake == []


def test_no_customer_gets_the_warnings_about_its_firm():
    broker = Broker(2, Check.RESTART, firm="RETAIL")
    broker.do(Kind.SET_LIMITS, Setter.EXCHANGE, Scope.FIRM, "RETAIL", tuple(Limits(max_orders=2)))
    assert [each.owner for each in of_kind(broker.trade(ANN, BUY), "LIMIT_NEARED")] == [""]


def test_many_users_are_in_parts_of_their_own_and_lose_their_secrets(monkeypatch):
    monkeypatch.setattr(snapshot, "ROWS_PER_PART", 2)
    monkeypatch.setattr(big_dict, "KEYS_PER_DICT", 2)
    broker = Broker(5, Check.RESTART)
    parts = list(broker.machine.snapshot_parts())
    assert b"c000000004" not in pack(parts[0])
    hidden = ExchangeStateMachine.restore(unpack(pack([*snapshot.without_secrets(iter(parts))])))
    assert [is_stand_in(user.password) for user in hidden.state.users] == [True] * 5
    assert hidden.state_hash() == broker.state_hash


def test_the_users_of_an_account_are_found_without_the_other_customers():
    broker = Broker(3, Check.RESTART)
    broker.do(Kind.ADD_USER, "zoe", ANN, UserRole.VIEWER, ("hash", "", b""))
    broker.do(Kind.SET_USER_ROLE, BOB.lower(), UserRole.VIEWER, ANN, "")
    assert [user.name for user in broker.state.users.of(ANN)] == [ANN.lower(), BOB.lower(), "zoe"]
    assert broker.state.users.of(BOB) == []


def test_the_copies_of_the_benchmark_equal_sign_ups():
    signed_up, copied = Broker(4, twins=False), Broker(1, twins=False)
    copy_first_customer(copied.state, 4)
    copied.state.last_time_ns = signed_up.state.last_time_ns
    assert copied.state_hash == signed_up.state_hash


def test_a_big_dict_behaves_like_a_dict(monkeypatch):
    monkeypatch.setattr(big_dict, "KEYS_PER_DICT", 3)
    chance, model = Random(1), dict.fromkeys(range(7), 0)
    big = BigDict(model.items())
    for step in range(300):
        key = chance.randrange(20)
        if chance.random() < 0.7:
            big[key] = model[key] = step
        else:
            assert big.pop(key, None) == model.pop(key, None)
        assert (list(big.items()), len(big)) == (list(model.items()), len(model))
        assert list(big.values_from(key)) == list(model.values())[key:]
    assert max(map(len, big.dicts)) <= 3


# --- against an exchange whose customers never become idle ----------------------------------------

_ONLY_WHILE_AWAKE = {
    *(EventKind.TRADING_DAY_STARTED, EventKind.TRADING_DAY_ENDED, EventKind.STATUS_SET),
    *(EventKind.BALANCES_STATED, EventKind.STATEMENT_ENDED, EventKind.TASK_PROGRESSED),
}


_TEAM = (("Owls", "OWLS", "OWLS", "owl"),), ("hash",), ("K" * 20,), (bytes(32),)


def _random_commands(broker, chance, customers):
    """One step. A customer often sells all that it has, so that it can become idle."""
    symbols = [each for each in "AB" if each not in broker.state.ended]
    name, symbol = account_of(chance.randrange(customers)), chance.choice(symbols)
    price = broker.state.listings[symbol].auction_reference // 100 * 100 + chance.choice((0, 100))
    with_shares = [each for each in broker.state.ledger.positions() if each.quantity > 0]
    draw, firm = chance.random(), broker.state.accounts[name].firm
    if draw < 0.15:
        yield broker.new_order("HOUSE", SELL, 10, price, symbol)
        yield broker.new_order(f"web-{chance.choice((name, name, 'OWLS'))}", BUY, 10, price, symbol)
    elif draw < 0.35:
        for each in (one for one in with_shares if one.account.name != "HOUSE"):
            terms = each.quantity, each.mark // 100 * 100, each.security.symbol
            yield broker.new_order("HOUSE", BUY, *terms)
            yield broker.new_order(f"web-{each.account.name}", SELL, *terms)
    elif draw < 0.52:
        yield from ((Kind.END_DAY,), (Kind.SETTLE, 0), _OPEN)
    elif draw < 0.6:
        broker.now_ns += DAY_NS
        yield broker.urgent_command()
    elif draw < 0.65:
        yield Kind.SET_TRADING_STATE, symbol, int(TradingState.CLOSED), ""
        merger = [(int(Action.MERGER), "A", 2, 3, 10**8)] * (symbol == "B")
        terms = chance.choice(((1, "", 2, 1, 0), (1, "", 1, 2, 0), (2, "", 0, 1, 10**7), *merger))
        yield Kind.APPLY_CORPORATE_ACTION, symbol, *terms, True
        yield Kind.SET_TRADING_STATE, symbol, int(TradingState.TRADING), ""
    else:
        whose = chance.choice(((Scope.ACCOUNT, name), (Scope.FIRM, firm)))
        limits = chance.choice((Limits(), Limits(max_long=50), Limits(max_day_loss=10**9)))
        other = account_of(chance.randrange(customers))
        yield chance.choice(
            (
                (Kind.ADJUST_CASH, name, chance.randrange(1, 10**6)),
                (Kind.SET_LIMITS, chance.choice((1, 2)), *whose, tuple(limits)),
                (Kind.SET_STATUS, *whose, "", chance.choice((0, 0, 0, 2))),
                (Kind.SET_ACCOUNT_TYPES, ((name, chance.choice((1, 2))),)),
                (Kind.SET_KYC_STATES, ((name, chance.choice((0, 0, 1))),)),
                (
                    Kind.SET_FEES,
                    (),
                    (("standard", 2, False, chance.choice((0, 900)), 0),),
                    (),
                    True,
                ),
                (Kind.MOVE_ACCOUNT, name, broker.state.accounts[other].firm, False),
                (Kind.BUST_TRADE, broker.state.match_numbers.last, "error"),
                (Kind.QUERY_ACCOUNT, f"web-{name}", 0, "R"),
                (Kind.ADD_REFERENCE_DATA, (), (), ((f"FIX{customers}", ANN),)),
                SetClearingRules(Kind.SET_CLEARING_RULES, settled_cash=chance.random() < 0.5),
                sign_up(customers, "hash"),
                (Kind.REVOKE_USER, name.lower()),
                (Kind.CHANGE_ROUND, broker.state.competition.round, True, 10**9, ()),
            )
        )


def _told(events):
    """Accounts are swept in another order, so the numbers of bookings and of events differ."""
    kept = (each for each in events if each[0] not in _ONLY_WHILE_AWAKE)
    return sorted(
        repr(each._asdict() | {"number": 0, "execution_seq": 0}) for each in kept if each.owner
    )


def _play(seed, steps):
    chance = Random(seed)
    template = {"firm": chance.choice(("", "RETAIL")), "limits": tuple(Limits(max_long=700))}
    ours, restarted = Broker(5, **template), Broker(5, Check.RESTART, twins=False, **template)
    never_idle = patch.object(signup, "add_customer")
    with never_idle:
        model = Broker(5, twins=False, **template)
    returns, awake = 0, set()
    for each in (ours, restarted, model):
        each.do(Kind.ADD_TEAMS, 10**9, (), 1, *_TEAM)
    for step in range(steps):
        if step == steps // 2:
            for state in (*ours.states, restarted.state, model.state):
                renumber(state, 10**6, (1, 2), is_rescue=False)
        customers = len(ours.state.customers.accounts)
        for command in list(_random_commands(ours, chance, customers)):
            pause_ns = DAY_NS if command[0] == Kind.END_DAY else SECOND_NS
            for each in (ours, restarted, model):
                each.now_ns = ours.now_ns if each is not ours else ours.now_ns + pause_ns
            events = ours.do(*command)
            assert restarted.do(*command) == events
            with never_idle:
                assert _told(model.do(*command)) == _told(events), command
        assert ours.state_hash == restarted.state_hash
        for name in ours.state.accounts:
            for facts in (
                account_facts,
                lambda state, name: risk_facts(state, Scope.ACCOUNT, name),
            ):
                assert facts(ours.state, name) == facts(model.state, name)
        assert round_facts(ours.state, 0)["standings"] == round_facts(model.state, 0)["standings"]
        returns, awake = returns + len(awake - set(ours.awake)), set(ours.awake)
    ours.machine.check_invariants()
    assert returns, "no customer has become idle again"


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds(range(8), in_ci=2))
def test_idle_customers_behave_like_those_that_stay_awake(seed, monkeypatch):
    if seed % 2:
        monkeypatch.setattr(market_change_stages, "SMALL_MARKET", 0)
        monkeypatch.setattr(work, "UNITS_TOGETHER", 60)
    _play(seed, 30 if seed < 2 else 120)


_RIGHTS = (
    (Kind.ADD_REFERENCE_DATA, (("R", 100, 1, 4_0000, 5_000, 10**6),), (), ()),
    (Kind.APPLY_CORPORATE_ACTION, "A", Action.RIGHTS, "R", 1, 4, 80 * 10**8, True),
)
_LONG_WORK = {
    "split": [(Kind.APPLY_CORPORATE_ACTION, "A", Action.SPLIT, "", 3, 2, 0, True)],
    "dividend": [(Kind.APPLY_CORPORATE_ACTION, "A", Action.DIVIDEND, "", 0, 1, 10**8, True)],
    "merger": [(Kind.APPLY_CORPORATE_ACTION, "A", Action.MERGER, "B", 2, 3, 10**8, True)],
    "assignment": [*_RIGHTS, (Kind.EXERCISE_RIGHTS, "HOUSE", "R", 120)],
    "corrected close": [(Kind.END_DAY,), (Kind.BUST_TRADE, 6, "error")],
    "next day": [(Kind.END_DAY,), (Kind.SETTLE, 0), _OPEN],
}


@pytest.mark.parametrize("name", _LONG_WORK)
def test_customers_who_wake_between_the_pieces_of_long_work_change_no_balance(name, monkeypatch):
    monkeypatch.setattr(market_change_stages, "SMALL_MARKET", 0)
    monkeypatch.setattr(work, "UNITS_TOGETHER", 40)
    results = []
    for wakes in (False, True):
        broker = Broker(30, twins=False, account_type=2, limits=tuple(Limits(max_long=700)))
        broker.do(*SetClearingRules(Kind.SET_CLEARING_RULES, settled_cash=True))
        for number in range(6):
            broker.trade(account_of(number), SELL_SHORT, 32, PRICE + 100 * number)
        broker.do(Kind.SET_TRADING_STATE, "A", int(TradingState.CLOSED), "")
        *before, last = _LONG_WORK[name]
        for command in before:
            broker.do(*command)
        broker.apply(last)
        assert broker.has_work
        for number in range(6, 30):
            if wakes and broker.has_work:
                broker.apply((Kind.QUERY_ACCOUNT, f"web-{account_of(number)}", 0, "R"))
            if broker.has_work:
                broker.piece()
        broker.finish()
        broker.machine.check_invariants()
        state, names = broker.state, list(broker.state.accounts)
        assert not of_kind(broker.log, "COMMAND_REFUSED")
        facts = [
            (account_facts(state, one), risk_facts(state, Scope.ACCOUNT, one)) for one in names
        ]
        limits = [state.ledger.accounts[one].share_limits("A") for one in names]
        results.append((facts, limits, state.clearing.unsettled))
    assert results[0] == results[1]


def test_a_session_for_all_of_a_firm_trades_for_its_idle_and_its_new_customers():
    broker = Broker(1, check=Check.SNAPSHOT, firm="FIRM")
    broker.do(Kind.SET_SESSION_ACCOUNTS, "HOUSE", ("*",))
    broker.do(*sign_up(1, "hash"))
    broker.days(2)
    for account in (ANN, BOB):
        order = broker.new_order("HOUSE", BUY, 1, PRICE, "A", tif=1)
        (accepted,) = of_kind(broker.do(*order[:3], account, *order[4:]), "ORDER_ACCEPTED")
        assert accepted.account == account
    broker.days(2)
    canceled = of_kind(broker.do(Kind.SET_KYC_STATES, ((ANN, 5),)), "ORDER_CANCELED")
    assert [each.account for each in canceled] == [ANN]
