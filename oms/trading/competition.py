"""The end of a round and the start of the next, as a job. See docs/use/competition.md.

The job passes over all teams up to three times: it stops them, books each one back to the start,
and lets them trade again. The final ranking is taken before, and no team trades again until the
last one is booked, so orders that arrive meanwhile gain nothing. The task of the command holds back
revaluations, so all teams get their shares at the same marks.
"""

from __future__ import annotations

from enum import IntEnum
from itertools import islice
from typing import Final

from replicated_exchange.oms.accounts.ledger import AccountState, Ledger
from replicated_exchange.oms.accounts.limits import Scope, Status, clamped
from replicated_exchange.oms.accounts.paper_notes import with_mark
from replicated_exchange.oms.accounts.statuses import Party
from replicated_exchange.oms.events import BookingReason, Event
from replicated_exchange.oms.state.competition import Standing
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.work import Cursor, JobKind
from replicated_exchange.oms.trading.account_descriptions import report_positions
from replicated_exchange.oms.trading.bookings import book
from replicated_exchange.oms.trading.kill_switch import put_status
from replicated_exchange.oms.trading.work import Piece, begin_job, room_left, spend, step_of

START_NOTE: Final = "start of round "
_UNTIL_THE_NEXT_ROUND: Final = 2**63 - 1
_STATUS_UNITS: Final = 40
_BOOKING_UNITS: Final = 30


class _Stage(IntEnum):
    """The numbers are part of the snapshot format."""

    STOP = 1
    BOOK = 2
    RELEASE = 3


def change_round(state: ExchangeState, starts_next: bool) -> list[Event]:
    """Start the job. The final ranking is kept already."""
    return begin_job(state, JobKind.CHANGE_ROUND, "", (int(_Stage.STOP), 0, starts_next))


@step_of(JobKind.CHANGE_ROUND)
def _change_some(state: ExchangeState, subject: str, cursor: Cursor, room: int) -> Piece:
    """The cursor is the stage, the place of the next team, and whether a round follows."""
    stage, place, starts_next = cursor
    competition, ledger = state.competition, state.ledger
    assert ledger is not None, "a competition needs a ledger"
    events: list[Event] = []
    floor = room_left(state) - room
    while True:
        for name in islice(competition.teams, place, None):
            if stage == _Stage.RELEASE:
                events += _release(state, ledger, name)
            else:
                events += stop_team(state, ledger, name)
            if stage == _Stage.BOOK:
                if state.open_orders_of(name):
                    return events, (stage, place, starts_next)
                most = max(room_left(state) - floor, 0) // _BOOKING_UNITS + 1
                booked, is_done = book_start(state, ledger, name, competition.round + 1, most)
                events += booked
                if not is_done:
                    return events, (stage, place, starts_next)
            place += 1
            spend(state, _STATUS_UNITS)
            if room_left(state) <= floor:
                return events, (stage, place, starts_next)
        if stage == _Stage.RELEASE or not starts_next:
            return events, None
        stage, place = stage + 1, 0
        if stage == _Stage.RELEASE:
            competition.round += 1
            competition.started_ns = state.last_time_ns
            competition.set_timer(state.last_time_ns, competition.next_duration_s)
            competition.next_duration_s = 0


def stop_team(state: ExchangeState, ledger: Ledger, name: str) -> list[Event]:
    """Halt an account until the next round. The halt is a pause like that of a market maker, so a
    status that an operator sets before or during it outlasts it."""
    party = Party(int(Scope.ACCOUNT), name, "")
    before = state.statuses.of(party)
    events = []
    if before != Status.HALTED:
        events = put_status(state, party, int(Status.HALTED))
    elif (name, "") in ledger.frozen:
        _, before = ledger.frozen[name, ""]
    else:
        return []
    ledger.frozen[name, ""] = _UNTIL_THE_NEXT_ROUND, before
    return events


def _release(state: ExchangeState, ledger: Ledger, name: str) -> list[Event]:
    if (pause := ledger.frozen.get((name, ""))) is None:
        return []
    return put_status(state, Party(int(Scope.ACCOUNT), name, ""), pause[1])


def book_start(
    state: ExchangeState, ledger: Ledger, name: str, number: int, most: int
) -> tuple[list[Event], bool]:
    """Give a team without open orders the cash and the shares of the start of round `number`,
    changing at most `most` positions. Return the events, and whether all are done."""
    account, competition = ledger.accounts[name], state.competition
    note, start = f"{START_NOTE}{number}", dict(competition.shares)
    events, is_done = book_balances(state, account, competition.cash, start, note, most)
    if is_done:
        competition.teams[name].capital = clamped(account.equity)
    return events, is_done


def book_balances(
    state: ExchangeState,
    account: AccountState,
    cash: int,
    start: dict[str, int],
    note: str,
    most: int,
    *,
    states_marks: bool = False,
) -> tuple[list[Event], bool]:
    """The same for any account, with `cash` and the shares of `start`. Its results become 0."""
    ledger, amount = state.ledger, cash - account.cash
    assert ledger is not None, "an account's balances need a ledger"
    reason = BookingReason.DEPOSIT if amount > 0 else BookingReason.WITHDRAWAL
    events = book(state, account, reason, amount, note=note)
    symbols = _positions_to_change(ledger, account, start)
    for symbol in symbols[:most]:
        security = ledger.securities[symbol]
        position, wanted = account.position_in(security), start.get(symbol, 0)
        shares, cost = wanted - position.quantity, wanted * security.mark - position.cost
        reason = BookingReason.SHARES_OUT if shares < 0 else BookingReason.SHARES_IN
        undone = position.paid - position.cost  # minus the realized result
        text = with_mark(note, security.mark) if states_marks and shares else note
        events += book(
            state, account, reason, 0, security, shares, cost, realized=undone, note=text
        )
        if position.history is not None:
            position.history.clear()
    events += report_positions(state, (account.positions[each] for each in symbols[:most]))
    spend(state, _BOOKING_UNITS * len(symbols[:most]) + len(symbols) // 4)
    if len(symbols) > most:
        return events, False
    account.equity_before = account.equity  # a loss of the last round must not reach a limit
    del state.closes.results[account.name]
    account.margin_of_moves = 0
    account.count_result()
    account.review()
    return events, True


def _positions_to_change(ledger: Ledger, account: AccountState, start: dict[str, int]) -> list[str]:
    found = [symbol for symbol in start if symbol not in account.positions]
    for symbol, each in account.positions.items():
        wanted = start.get(symbol, 0)
        cost = wanted * ledger.securities[symbol].mark
        if (each.quantity, each.cost, each.paid) != (wanted, cost, cost):
            found.append(symbol)
    return sorted(found)


def standings_now(state: ExchangeState) -> list[Standing]:
    """The value and the capital of each team. O(teams)."""
    assert state.ledger is not None, "a competition needs a ledger"
    accounts = state.ledger.accounts
    return [
        Standing(name, team.name, clamped(accounts[name].equity), team.capital)
        for name, team in state.competition.teams.items()
    ]
