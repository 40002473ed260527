"""An account has margin rates of its own. The exchange has those of Regulation T and FINRA."""

from __future__ import annotations

from random import Random

import pytest
from agreement import first_difference
from firm_lab import BUY, SELL
from margin_lab import SHORT, Broker
from naive_links import NaiveLinks
from random_accounts import account_commands
from random_commands import timed_commands
from support.driver import of_kind
from support.seeds import seeds
from support.twins import Twins, in_a_log, python_only

from replicated_exchange import native
from replicated_exchange.oms.accounts.limits import Scope
from replicated_exchange.oms.accounts.margin import PORTFOLIO_MARGIN, US_RULES, OwnMargin, Rates
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.commands import SetAccountMargin
from replicated_exchange.oms.events.codes import DELISTING_REASON
from replicated_exchange.oms.state import sessions, work
from replicated_exchange.oms.state_machine import ExchangeStateMachine


def own(account="A", **values):
    return SetAccountMargin(Kind.SET_ACCOUNT_MARGIN, account, **values)


def with_portfolio_margin(cash: str) -> Broker:
    broker = Broker(cash)
    assert of_kind(broker.do(*own(**PORTFOLIO_MARGIN._asdict())), "ACCOUNT_MARGIN_SET")
    return broker


def buy(broker, quantity: int) -> None:
    broker.order("X1", SELL, quantity, "100.00")
    assert of_kind(broker.order("A1", BUY, quantity, "100.00"), "ORDER_EXECUTED")


@pytest.mark.parametrize(
    ("values", "instrument", "expected"),
    [
        (PORTFOLIO_MARGIN, (2_500, 0, 0), (1_500, 1_500, 1_500, 1_500)),
        (PORTFOLIO_MARGIN, (1_000, 0, 0), (1_500, 1_500, 1_500, 1_500)),
        (PORTFOLIO_MARGIN, (4_000, 0, 0), (4_000, 4_000, 4_000, 4_000)),
        (PORTFOLIO_MARGIN, (2_500, 2_000, 7_000), (1_500, 7_000, 2_000, 7_000)),
        (OwnMargin(maintenance_bps=1_500), (2_500, 0, 0), (1_500, 3_000, 5_000, 5_000)),
        (OwnMargin(7_000, 4_000), (3_000, 6_000, 0), (4_000, 4_000, 7_000, 7_000)),
        (OwnMargin(short_bps=20_000), (2_500, 0, 0), (2_500, 20_000, 5_000, 20_000)),
    ],
)
def test_own_rates_replace_those_of_the_exchange_and_not_of_an_instrument(
    values, instrument, expected
):
    assert Rates.of(US_RULES, *instrument).with_own(values).values[:4] == expected


def test_a_share_sold_short_keeps_its_minimum():
    rates = Rates.of(US_RULES, 2_500, 0, 0).with_own(PORTFOLIO_MARGIN)
    assert [rates.maintenance(-1_000, price) for price in (80_0000, 20_0000)] == [
        12_000_0000,
        5_000_0000,
    ]


def test_lower_rates_give_more_credit_and_higher_ones_less():
    broker = Broker("15000.00")
    for values, power in (({}, 30_000), ({"initial_bps": 10_000}, 15_000)):
        broker.do(*own(**values))
        assert broker.sums("buying_power") == (power,)
        broker.most(BUY, power // 100)
    broker.do(*own(**PORTFOLIO_MARGIN._replace(min_equity=0)._asdict()))
    broker.restart()
    assert broker.report().own_margin == (1_500, 1_500, 1_500, 0)
    broker.most(BUY, 1_000), broker.most(SHORT, 1_000)
    broker.do(*own(**OwnMargin()._asdict()))
    assert (broker.report().own_margin, broker.sums("buying_power")) == ((), (30_000,))


def test_below_its_minimum_an_account_borrows_no_more_and_keeps_its_rates():
    broker = with_portfolio_margin("100500.00")
    buy(broker, 2_000)
    assert not broker.withdraws("500.01")
    assert not of_kind(broker.stays_at("99.00"), "ACCOUNT_CALLED")
    assert broker.sums("maintenance", "buying_power", "withdrawable") == (29_700, 0, 0)
    broker.most(BUY, 0, "99.00"), broker.most(SHORT, 0, symbol="MSFT")
    assert broker.refusal_of(SELL, 2_000, "99.00") is None
    with_portfolio_margin("5000.00").most(BUY, 50)


def test_a_change_starts_and_ends_a_call_and_the_liquidation_counts_with_it():
    broker = Broker("10000.00", liquidates=1)
    buy(broker, 200)
    assert (
        of_kind(broker.do(*own(maintenance_bps=6_000)), "ACCOUNT_CALLED")[0].maintenance
        == 12_000_0000
    )
    assert of_kind(broker.do(*own(maintenance_bps=-1)), "CALL_ENDED")
    broker.order("X1", BUY, 200, "100.00")
    broker.do(*own(maintenance_bps=8_000))
    broker.wait(3_601)
    assert broker.shares() == 113


def test_a_rate_of_an_instrument_reaches_the_account_also_if_it_changes_no_other(monkeypatch):
    broker = with_portfolio_margin("100000.00")
    buy(broker, 100)
    monkeypatch.setattr(work, "UNITS_TOGETHER", 1)
    machine = first = ExchangeStateMachine.restore(broker.machine.snapshot_parts())
    machine.apply((Kind.SET_MARGIN_RATES, (("AAPL", 5_000, 0),)), broker.now_ns)
    while command := machine.continuation():
        machine = ExchangeStateMachine.restore(machine.snapshot_parts())
        machine.check_invariants()
        machine.apply(command, machine.last_time_ns + 1)
    assert machine is not first
    assert machine.state.ledger.accounts["A"].need == 5_000_0000


def test_shares_that_have_ended_need_their_whole_value():
    broker = with_portfolio_margin("100000.00")
    buy(broker, 100)
    broker.do(Kind.SET_STATUS, int(Scope.EVERYBODY), "", "AAPL", 3)
    broker.do(Kind.SET_TRADING_STATE, "AAPL", 1, DELISTING_REASON)
    assert broker.sums("maintenance") == (10_000,)


@pytest.mark.parametrize(
    ("command", "cause"),
    [
        (own(initial_bps=0), "initial_bps 0 is not in 1..1000000"),
        (own(min_equity=-2), "min_equity"),
        (own("NOBODY", short_bps=1), "NOBODY"),
        (own("X", short_bps=1), "exchange accounts type X margin"),
    ],
)
def test_a_wrong_command_is_refused(command, cause):
    assert cause in of_kind(Broker("1.00").do(*command), "COMMAND_REFUSED")[0].problem


def script_with_own_rates(seed: int, length: int):
    random = Random(seed)
    with python_only():
        script = list(timed_commands(account_commands(seed), length))
    for number, (now_ns, command) in enumerate(script):
        if command[0] != Kind.BUST_TRADE:  # the model cannot bust a trade from before the ledger
            yield now_ns, command
        if number % 25 == 24:
            rates = (random.choice((None, -1, 1_500, 4_000, 30_000)) for _ in range(3))
            least = random.choice((-1, 0, 10_000_0000, 10**6 * 10_000))
            yield now_ns, (int(Kind.SET_ACCOUNT_MARGIN), random.choice(("A2", "B2")), *rates, least)


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds([1, 2, 3, 4], in_ci=2))
def test_the_independent_model_agrees(seed):
    assert (
        first_difference(
            ExchangeStateMachine(),
            NaiveLinks(sessions.CLOSED_ORDERS_KEPT),
            script_with_own_rates(seed, 700),
            20,
        )
        == ""
    )


@pytest.mark.skipif(not native.IS_COMPILED, reason="the compiled core is not in use")
@pytest.mark.parametrize("seed", seeds([1, 2, 3]))
def test_the_compiled_core_agrees(seed):
    twins = Twins()
    for now_ns, command in script_with_own_rates(seed, 700):
        twins.apply_all([in_a_log(command)], now_ns)
    twins.check_invariants()
    assert twins.reference.state.ledger.with_own_margin
