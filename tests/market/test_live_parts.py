"""The parts of the live traders that need no process."""

from __future__ import annotations

import time
from contextlib import closing
from dataclasses import replace

import pytest

from replicated_exchange.exchange.config import simulated_traders
from replicated_exchange.exchange.config.differences import differences
from replicated_exchange.exchange.config.file import Config, load, reference_data
from replicated_exchange.exchange.config.members import AccountSection
from replicated_exchange.exchange.config.settings import ouch_gateway_settings
from replicated_exchange.exchange.config.simulated_traders import PASSWORD_FILE, SESSIONS
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder
from replicated_exchange.exchange.status.traders_status import guard_of
from replicated_exchange.market.floor import Agent, Floor
from replicated_exchange.market.live.blotter import WINDOW, Blotter, CannotTrade
from replicated_exchange.market.live.desk import Character, Desk, Listing, Tick
from replicated_exchange.market.live.past import write_past
from replicated_exchange.market.live.set_up import name_problem
from replicated_exchange.market.messages import SECOND_NS, Enter
from replicated_exchange.market.scenario import Episode, Kind
from replicated_exchange.marketdata.candles.store import CandleStore, file_name
from replicated_exchange.marketdata.trades import Trade, packed
from replicated_exchange.matching.types import BUY
from replicated_exchange.oms.events import TradingState
from replicated_exchange.oms.state.price_protection_rules import NO_PROTECTION, InstrumentProtection
from replicated_exchange.oms.state.reference_data import Account, Instrument, SessionDefinition
from replicated_exchange.oms.state.replicated_configuration import ReplicatedConfiguration
from replicated_exchange.protocols import ouch50_messages as ouch

AAPL = Instrument("AAPL", 1, 100, 1, 1_000_000, 1_000, 999_999)

# --- the blotter ----------------------------------------------------------------------------------


class User:
    """An agent behind a blotter."""

    def __init__(self):
        self.floor, self.blotter = Floor([AAPL], 0, has_delays=False), Blotter("SIMMM")
        self.agent = Agent(self.floor, "SIM-MAKER", ["AAPL"])

    def sent(self, *received):
        for message in received:
            self.blotter.receive(0, message)
        for request in self.floor.run(0):
            self.blotter.send(self.floor, request)
        sent, self.blotter.outbox = self.blotter.outbox, []
        return sent

    def log_in(self, session, unused, *missed):
        """Returns the UserRefNum of the Mass Cancel."""
        self.blotter.logged_in(session)
        assert self.sent(*missed) == [ouch.AccountQuery()]
        [sweep] = self.sent(ouch.AccountQueryResponse(0, unused))
        assert (type(sweep), sweep.symbol, self.blotter.is_ready) == (ouch.MassCancel, "", False)
        self.sent(ouch.MassCancelResponse(0, sweep.user_ref_num, "", ""))
        assert self.blotter.is_ready
        return sweep.user_ref_num

    def buy(self):
        order = self.agent.enter("AAPL", BUY, 100, 1_000_000)
        [message] = self.sent()
        return order, message.user_ref_num


@pytest.mark.parametrize("unused", [1, 750_000])
def test_a_start_skips_the_numbers_that_a_killed_process_may_have_in_transit(unused):
    assert User().log_in("DAY1", unused) > unused + WINDOW


@pytest.mark.parametrize("session", ["DAY1", "DAY2"])
def test_a_login_books_missed_fills_and_ends_all_orders(session):
    user = User()
    first = user.log_in("DAY1", 1)
    _, filled = user.buy()
    _, dropped = user.buy()
    fill = ouch.OrderExecuted(0, filled, 40, 1_000_000, "A", 1)
    sweep = user.log_in(session, filled + 1 if session == "DAY1" else 1, fill)
    assert sweep == (dropped + 1 if session == "DAY1" else first)
    assert (user.agent.orders, user.agent.holding("AAPL").position) == ({}, 40)
    assert not user.blotter.unanswered


@pytest.mark.parametrize(
    "ending",
    [
        lambda number: ouch.OrderExecuted(0, number, 100, 1_000_000, "A", 1),
        lambda number: ouch.OrderCanceled(0, number, 100, "S"),
        lambda number: ouch.Rejected(0, number, 6, ""),
    ],
)
def test_an_order_that_has_ended_is_forgotten(ending):
    user = User()
    user.log_in("DAY1", 1)
    (ended, number), (_, other) = user.buy(), user.buy()
    user.sent(ending(number))
    user.blotter.cancel_orders_of(user.floor)
    assert (ended.leaves, user.sent()) == (0, [ouch.CancelOrder(other, 0)])


def test_a_second_program_with_the_same_user_is_noticed():
    user = User()
    sweep = user.log_in("DAY1", 1)
    with pytest.raises(CannotTrade, match="another program has sent orders as SIMMM"):
        user.log_in("DAY1", sweep + 2)


# --- a desk ---------------------------------------------------------------------------------------


def prices_of(desk, first_s, end_s):
    turns = (desk.floor.run(each * SECOND_NS) for each in range(first_s, end_s))
    return [each.price for turn in turns for each in turn if isinstance(each, Enter)]


@pytest.mark.parametrize(("last", "price"), [(0, 1_000_000), (250_000, 250_000)])
def test_a_desk_starts_at_the_last_price_and_resumes_after_a_confirmation(last, price):
    tick = Tick((0, 0, 0, 0), last, 0, TradingState.TRADING)
    desk = Desk(Listing(AAPL, 0, True), tick, Character(1, 1.0, (), 0), 0)
    quoted = sorted(prices_of(desk, 0, 5))
    assert quoted[len(quoted) // 2] == pytest.approx(price, rel=0.01)
    desk.take(5 * SECOND_NS, tick._replace(state=TradingState.HALTED))
    desk.take(6 * SECOND_NS, tick)
    desk.confirm(7 * SECOND_NS, asked_ns=5 * SECOND_NS)
    assert prices_of(desk, 7, 40) == []
    desk.confirm(40 * SECOND_NS, asked_ns=39 * SECOND_NS)
    assert prices_of(desk, 40, 50)


def test_a_late_desk_gets_the_episodes_that_are_still_to_come():
    scenario = (Episode(Kind.HALT, 5), Episode(Kind.NEWS, 30, ("MSFT",)), Episode(Kind.THIN, 40))
    character = Character(1, 1.0, scenario, start_ns=100)
    assert character.scenario_of("AAPL", 110) == (Episode(Kind.THIN, 30, ("AAPL",)),)
    assert [each.at_ns for each in character.scenario_of("MSFT", 100)] == [5, 30, 40]


# --- accounts and password ------------------------------------------------------------------------


def held(*, accounts=(), sessions=()):
    instruments, usual_accounts, usual_sessions = reference_data(Config())
    return ReplicatedConfiguration(
        instruments,
        (*usual_accounts, *(Account(*each, 1, 1) for each in accounts)),
        (*usual_sessions, *map(SessionDefinition._make, sessions)),
        NO_PROTECTION,
        tuple(InstrumentProtection(each.symbol, 0, 0, 0) for each in instruments),
    )


def test_the_traders_are_no_difference_between_file_and_exchange():
    own = held(accounts=[(each.account,) * 2 for each in SESSIONS], sessions=SESSIONS)
    assert differences(Config(), own) == differences(Config(), held())
    assert name_problem(Config(), own) == ""
    assert "SIMMM" in differences(Config(), held(sessions=[("SIMMM", "ACC1")]))[0]


@pytest.mark.parametrize(
    ("config", "exchange", "name"),
    [
        (Config(accounts=(AccountSection(account="SIM-VALUE"),)), held(), "SIM-VALUE"),
        (Config(), held(sessions=[("simmm", "ACC1")]), "simmm"),
        (Config(), held(sessions=[("BROKER", "SIM-MAKER")]), "BROKER"),
        (Config(), held(accounts=[("SIM-NOISE", "FIRM1")]), "SIM-NOISE"),
        (Config(), held(accounts=[("ANN", "SIM-NOISE")]), "ANN"),
    ],
)
def test_the_traders_take_no_name_of_a_member(config, exchange, name):
    assert f"collide with {name}:" in name_problem(config, exchange)


def test_only_a_plain_local_exchange_gets_the_accounts_unasked():
    assert guard_of(Config(), takes_two_operators=False) == ""
    assert "four-eyes approval" in guard_of(Config(), takes_two_operators=True)
    networked = Config(allow_plaintext_on_network=True)
    assert "network" in guard_of(networked, takes_two_operators=False)


@pytest.mark.parametrize("damage", [b"", b"traders 1 secret 00000000\n", b"\xff" * 100])
def test_a_gateway_serves_the_traders_only_with_an_intact_password(tmp_path, damage):
    config, folder = replace(Config(), data_dir=tmp_path), tmp_path / "gateway-ouch-1"
    folder.mkdir()
    simulated_traders.write_password(folder, "secret")
    assert ouch_gateway_settings(config, 1).users["SIMMM"].password == "secret"
    assert (folder / PASSWORD_FILE).stat().st_mode & 0o777 == 0o600
    (folder / PASSWORD_FILE).write_bytes(damage)
    assert "SIMMM" not in ouch_gateway_settings(config, 1).users


# --- the past of the demo -------------------------------------------------------------------------


def test_the_past_ends_at_the_reference_price_and_precedes_real_trades(tmp_path):
    config = load(write_exchange_folder(tmp_path, with_prices=True))
    config = replace(config, instruments=config.instruments[:2])
    write_past(config, seed=1, seconds=1_800)
    with pytest.raises(ValueError, match="only be generated for a new exchange"):
        write_past(config, seed=1, seconds=60)
    path = config.data_dir / "marketdata" / file_name(config.marketdata.feed_session)
    with closing(CandleStore(path, config.trading_day.time_zone)) as store:
        for instrument in config.instruments:
            minutes, _ = store.candles(instrument.symbol, "1m", None, None, 100)
            assert len(minutes) > 15
            assert minutes[-1][0] + 60 <= time.time()
            assert minutes[-1][1].close == instrument.reference_price
        last_s = store.candles("AAPL", "1m", None, None, 1)[0][0][0]
        store.add({"AAPL": packed([Trade(1, last_s * SECOND_NS, 777, 1, 1)])}, [], 2)
        [(_, day)], _ = store.candles("AAPL", "1d", None, None, 1)
        assert (day.close, day.open == 777) == (777, False)
        with pytest.raises(ValueError, match="only be added to an empty candle file"):
            store.add_past({})
