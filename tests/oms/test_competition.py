"""Teams, their ranking and the change of rounds. The lab checks the invariants, and compares the
state with that of its snapshot, after each piece of work."""

from __future__ import annotations

import pytest
from firm_lab import BUY, SELL, Firms, refusal
from support.driver import SECOND_NS, of_kind

from replicated_exchange.oms.accounts.limits import Scope, Status
from replicated_exchange.oms.accounts.statement import Statement
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.events.users import TO_WEB_GATEWAYS
from replicated_exchange.oms.operators.competition import due_end
from replicated_exchange.oms.queries.competition import (
    competition_facts,
    ranked,
    round_facts,
    round_for_teams,
)
from replicated_exchange.oms.state import competition, work
from replicated_exchange.oms.state_machine import ExchangeStateMachine

UNIT, CASH, MARGIN = 10_000, 1, 2
START = 50_000 * UNIT, (("AAPL", 100),)


def teams_command(*names, start=START, kind=CASH):
    rows = tuple((f"Team {name}", name, name, name.lower()) for name in names)
    keys = tuple(f"K{name}" for name in names)
    return (
        Kind.ADD_TEAMS,
        *start,
        kind,
        rows,
        ("hash",) * len(names),
        keys,
        (bytes(32),) * len(names),
    )


class Contest(Firms):
    """T1, T2 and T3 have 50,000.00 and 100 AAPL at 100.00."""

    def __init__(self, kind=CASH):
        super().__init__()
        self.do(*teams_command("T1", "T2", "T3", kind=kind))

    def ranking(self, number=0):
        rows = ranked(round_facts(self.state, number)["standings"])
        return [(row.rank, row.account, row.result / UNIT) for row in rows]

    def reset(self, start=START):
        return self.do(Kind.CHANGE_ROUND, self.state.competition.round, True, *start)

    def holds(self, name):
        """The balances of an account, to which its statement must sum."""
        account, statement = self.state.ledger.accounts[name], Statement(name)
        for seq, event in enumerate(self.log, 1):
            list(statement.take(seq, seq, event))
        shares = {
            symbol: each.quantity for symbol, each in account.positions.items() if each.quantity
        }
        assert (statement.cash, statement.positions) == (account.cash, shares)
        return account.cash, tuple(sorted(shares.items()))


@pytest.fixture
def contest():
    return Contest()


def test_teams_start_equal_and_nobody_else_is_ranked(contest):
    assert {contest.holds(name) for name in ("T1", "T2", "T3")} == {START}
    assert contest.ranking() == [(1, "T1", 0), (1, "T2", 0), (1, "T3", 0)]
    assert round_for_teams(Firms().state, TO_WEB_GATEWAYS, 0) == {
        "round": 0,
        "rounds": [],
        "standings": [],
        "accounts": [],
        "resets": (),
    }
    with pytest.raises(ValueError, match="only a web gateway"):
        round_for_teams(contest.state, "A1", 0)


def test_the_result_follows_the_marks_and_ties_share_a_rank(contest):
    contest.trade("web-T2", "M1", 50)
    contest.market_moves("110.00")
    assert contest.ranking() == [(1, "T2", 1_500), (2, "T1", 1_000), (2, "T3", 1_000)]


def test_results_that_are_equal_to_the_cent_leave_the_next_rank_out():
    rows = ranked([("A", "a", 1_049, 0), ("B", "b", 950, 0), ("C", "c", 949, 0), ("D", "d", 3, 4)])
    assert [(row.rank, row.return_bps) for row in rows] == [
        (1, None),
        (1, None),
        (3, None),
        (4, -2_500),
    ]


def test_what_operators_put_in_or_take_out_is_no_result(contest):
    deposit = contest.say("deposit 9000.00 to T1")
    contest.say("withdraw 700.00 from T2")
    contest.say("transfer 10 MSFT at 1.00 to T3")
    contest.do(Kind.TRANSFER_ASSETS, "T2", "T1", 0, "AAPL", 40, "")
    contest.do(Kind.REVERSE_BOOKING, of_kind(deposit, "ACCOUNT_BOOKED")[0].number, False)
    assert [result for *_, result in contest.ranking()] == [0, 0, 0]
    contest.market_moves("101.00")
    assert contest.ranking() == [(1, "T1", 140), (2, "T3", 100), (3, "T2", 60)]


def test_a_dividend_is_a_result_and_a_split_is_none(contest):
    contest.market_moves("110.00")
    contest.do(Kind.END_DAY)
    contest.say("split AAPL 2 for 1")
    contest.do(Kind.CONVERT_SHARES, "AAPL", "", 0, 1, 1 * UNIT, True)
    assert contest.holds("T1") == (50_200 * UNIT, (("AAPL", 200),))
    assert contest.state.competition.teams["T1"].capital == 60_000 * UNIT


def test_one_share_traded_with_a_friend_moves_no_mark(contest):
    contest.trade("web-T1", "web-T2", 1, "140.00")
    contest.now_ns += SECOND_NS
    contest.do(Kind.CLOCK_TICK)
    assert contest.ranking() == [(1, "T2", 40), (2, "T3", 0), (3, "T1", -40)]


@pytest.mark.parametrize("units", [3_000, 1])
def test_a_reset_books_everybody_back_and_keeps_the_final_ranking(monkeypatch, units):
    contest = Contest(MARGIN)
    contest.trade("web-T1", "M1", 300, symbol="MSFT")
    contest.order("M1", BUY, 150)
    contest.order("web-T2", 5, 150)  # a short sale
    contest.order("web-T3", BUY, 10, "90.00")
    contest.order("A1", BUY, 10, "80.00")
    contest.market_moves("104.00")
    before, keys = contest.ranking(), contest.state.users.rows()
    assert before == [(1, "T1", 400), (1, "T3", 400), (3, "T2", -200)]
    monkeypatch.setattr(work, "UNITS_TOGETHER", units)
    canceled = of_kind(contest.reset(), "ORDER_CANCELED")
    assert [event.owner for event in canceled] == ["web-T3"]
    assert (contest.ranking(1), contest.state.users.rows()) == (before, keys)
    assert contest.ranking() == [(1, "T1", 0), (1, "T2", 0), (1, "T3", 0)]
    for name in ("T1", "T2", "T3"):
        account = contest.state.ledger.accounts[name]
        assert contest.holds(name) == START
        assert account.equity == account.equity_before == 60_400 * UNIT
        assert all(
            each.cost == each.paid == each.quantity * each.mark
            for each in account.positions.values()
        )
        assert contest.may_trade(f"web-{name}")


def test_a_team_that_sends_orders_throughout_the_reset_gains_nothing(monkeypatch):
    contest = Contest()
    contest.order("M1", SELL, 10_000, "95.00")
    monkeypatch.setattr(work, "UNITS_TOGETHER", 1)
    command, number, kinds = (Kind.CHANGE_ROUND, 1, True, *START), 0, set()
    while contest.state.competition.round == 1:
        contest.now_ns += 1
        number += 1
        order = Kind.ENTER_ORDER, "web-T3", 1, "", f"Z{number}", "AAPL", BUY, 2, 0, 1, 95_0000
        for each in (command, order):
            if contest.state.competition.round == 1:
                events = [*map(decode, contest.machine.apply_all([each], contest.now_ns))]
                contest.log += events
                kinds |= {event.kind for event in events}
        command = ExchangeStateMachine(contest.state).continuation()
    contest.do(*command)
    assert {EventKind.ORDER_EXECUTED, EventKind.ORDER_REJECTED} <= kinds
    assert contest.holds("T3") == START
    assert [result for number in (1, 2) for *_, result in contest.ranking(number)] == [0] * 6


def test_an_ended_round_stops_all_teams_and_a_kill_switch_outlasts_the_reset(contest):
    contest.say("status of account T1: SUSPENDED")
    contest.do(Kind.CHANGE_ROUND, 1, False, 0, ())
    contest.do(*teams_command("T4"))
    contest.say("status of account T2: HALTED")
    contest.next_day()
    contest.market_moves("120.00")
    assert [result for *_, result in contest.ranking()] == [0, 0, 0]
    assert not any(contest.may_trade(f"web-T{n}") for n in (3, 4))
    assert "has ended already" in refusal(contest.do(Kind.CHANGE_ROUND, 1, False, 0, ()))
    contest.reset((7_000 * UNIT, ()))
    assert [contest.may_trade(f"web-T{n}") for n in (1, 2, 3, 4)] == [False, False, True, True]
    assert contest.holds("T4") == (7_000 * UNIT, ())
    assert "in round 2, not 1" in refusal(contest.do(Kind.CHANGE_ROUND, 1, True, *START))


@pytest.mark.parametrize("status", [Status.ACTIVE, Status.REDUCING])
def test_no_operator_lets_a_team_trade_between_two_rounds(contest, status):
    command = Kind.SET_STATUS, int(Scope.ACCOUNT), "T1", "", int(status)
    contest.do(Kind.CHANGE_ROUND, 1, False, *START)
    assert "T1 stays halted" in refusal(contest.do(*command))
    contest.reset()
    assert not of_kind(contest.do(*command), "COMMAND_REFUSED")


def test_only_the_last_rounds_are_kept(contest, monkeypatch):
    monkeypatch.setattr(competition, "ROUNDS_KEPT", 2)
    for _ in range(3):
        contest.reset()
    assert round_facts(contest.state, 1) == {"round": 0, "rounds": [2, 3, 4], "standings": []}


@pytest.mark.parametrize(
    ("command", "said"),
    [
        (teams_command("T4", "T1"), "there is a team Team T1 already"),
        (teams_command("T4", "A"), "there is an account A already"),
        (teams_command("T4", "a"), "differs"),
        (
            teams_command("T4", start=(1, ())),
            "the other teams start with 50,000.00 in cash, 100 AAPL",
        ),
        (teams_command("T4", start=(1, (("NONE", 1),))), "there is no instrument NONE"),
        (teams_command("T4", kind=3), "a cash account or a margin account"),
        ((*teams_command("T4")[:-2], ("KT1",), (bytes(32),)), "key KT1 exists already"),
        ((*teams_command("T4")[:-1], ()), "each with its credentials"),
    ],
)
def test_a_wrong_command_adds_no_team(contest, command, said):
    assert said in refusal(contest.do(*command))
    assert "T4" not in contest.state.accounts


def test_teams_and_resets_wait_for_the_second_operator(contest):
    contest.act("ann", Kind.SET_APPROVALS, 2)
    contest.act("ann", *teams_command("T4"))
    facts = competition_facts(contest.state)
    assert (facts["proposed"], facts["proposals"]) == ([("Team T4", "T4", "t4", ["KT4"])], [1])
    contest.act("ann", Kind.CHANGE_ROUND, 1, True, *START)
    assert (contest.state.competition.round, len(contest.ranking())) == (1, 3)
    for number in (1, 2):
        contest.act("bob", Kind.APPROVE_CHANGE, number, True)
    assert (contest.state.competition.round, len(contest.ranking())) == (2, 4)


def test_a_new_password_ends_the_logins_and_keeps_the_keys(contest):
    before = contest.state.users.get("t1")
    contest.do(Kind.SET_PASSWORD, "t1", ("another",))
    after = contest.state.users.get("t1")
    assert after == before._replace(password="another", generation=before.generation + 1)
    assert "there is no user t9" in refusal(contest.do(Kind.SET_PASSWORD, "t9", ("x",)))


@pytest.mark.parametrize(("away_s", "seconds"), [(0, 0), (0, 1), (0, 15), (20, 1)])
def test_a_team_that_overpays_loses_and_sets_no_price_for_the_next_round(contest, away_s, seconds):
    def wait(count):
        for _ in range(count):
            contest.now_ns += SECOND_NS
            contest.do(Kind.CLOCK_TICK)

    contest.order("M1", BUY, 100, "100.00")
    contest.order("M1", SELL, 400, "100.01")
    wait(2)
    contest.order("web-T1", BUY, 420, "109.00")
    wait(away_s)
    contest.order("M1", SELL, 400, "100.01")
    wait(seconds)
    contest.reset()
    *_, (rank, team, result) = contest.ranking(1)
    assert (rank, team) == (3, "T1")
    assert -184 <= result <= -178.8
    assert contest.state.ledger.accounts["T2"].positions["AAPL"].cost <= 10_001 * UNIT


def test_a_removed_team_cannot_trade_or_log_in_and_stays_in_final_rankings(contest):
    contest.do(Kind.ADD_USER, "second", "T2", 2, ("hash", "K9", bytes(32)))
    contest.reset()
    contest.order("web-T2", BUY, 10, "90.00")
    assert of_kind(contest.do(Kind.REMOVE_TEAM, "T2"), "ORDER_CANCELED")
    assert [contest.state.users.get(name).keys for name in ("t2", "second")] == [(), ()]
    contest.do(Kind.CHANGE_ROUND, 2, False, 0, ())
    contest.do(Kind.REMOVE_TEAM, "T3")  # while the end of the round halts it
    contest.reset()
    assert [contest.may_trade(f"web-T{n}") for n in (1, 2, 3)] == [True, False, False]
    assert [len(contest.ranking(number)) for number in (1, 2, 3)] == [3, 2, 1]
    assert "no team has the account T2" in refusal(contest.do(Kind.REMOVE_TEAM, "T2"))


def test_a_timer_counts_from_its_approval_and_ends_the_round_without_another(contest):
    contest.act("ann", Kind.SET_APPROVALS, 2)
    contest.act("ann", Kind.SET_ROUND_TIMER, 1, 60)
    contest.now_ns += 100 * SECOND_NS
    assert due_end(contest.state, contest.now_ns) is None
    contest.act("bob", Kind.APPROVE_CHANGE, 1, True)
    ends_ns = contest.state.last_time_ns + 60 * SECOND_NS
    assert due_end(contest.state, ends_ns - 1) is None
    end = due_end(contest.state, ends_ns)
    for command in (end, (Kind.SET_ROUND_TIMER, 1, 0), (Kind.REMOVE_TEAM, "T1")):
        assert of_kind(contest.act("ann", *command), "CHANGE_PROPOSED")
    contest.now_ns = ends_ns
    assert of_kind(contest.act("ann", Kind.CHANGE_ROUND, 1, True, *START), "CHANGE_PROPOSED")
    contest.do(*end)
    assert contest.state.competition.has_ended
    assert due_end(contest.state, contest.now_ns) is None


def test_a_timer_belongs_to_one_round(contest):
    contest.do(Kind.CHANGE_ROUND, 1, True, *START, 90)
    state = contest.state
    assert state.competition.ends_ns == state.competition.started_ns + 90 * SECOND_NS
    contest.do(Kind.SET_ROUND_TIMER, 2, 0)
    assert contest.state.competition.ends_ns == 0
    contest.do(Kind.SET_ROUND_TIMER, 2, 90)
    contest.reset()
    assert contest.state.competition.ends_ns == 0
    assert "in round 3, not 2" in refusal(contest.do(Kind.SET_ROUND_TIMER, 2, 90))
    for wrong in (-1, 2**62):
        assert "at most 366d" in refusal(contest.do(Kind.SET_ROUND_TIMER, 3, wrong))
        assert "at most 366d" in refusal(contest.do(Kind.CHANGE_ROUND, 3, True, *START, wrong))
    contest.do(Kind.CHANGE_ROUND, 3, False, 0, ())
    assert "round 3 is over" in refusal(contest.do(Kind.SET_ROUND_TIMER, 3, 90))
