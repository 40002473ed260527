"""A locate under rules 4 leaves the same shares after the upgrade."""

import pytest

from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.matching.types import BUY, OrderType, Side, TimeInForce
from replicated_exchange.oms.accounts.limits import AccountType
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events import EventKind, TradingState


def accepts(service, name, side, quantity, lasts=TimeInForce.IOC) -> bool:
    number = service.state.last_time_ns + 1
    order = "ACME", side, OrderType.LIMIT, lasts, quantity, 10_0000
    events = service.apply([(Kind.ENTER_ORDER, name, number, name, f"N{number}", *order)], number)
    return events[0][0] == EventKind.ORDER_ACCEPTED


@pytest.mark.parametrize("from_snapshot", [False, True])
@pytest.mark.parametrize(
    ("position", "sold_before_the_opening", "rest"),
    [(-60, 0, 40), (-60, 25, 15), (-130, 0, 0), (20, 0, 120)],
)
def test_the_short_position_stays_used(position, sold_before_the_opening, rest, from_snapshot):
    service = ExchangeService()
    service.follow_rules(4)
    accounts = tuple((name, name, 10**7, 10**15) for name in "AB")
    instruments = (("ACME", 1, 1, 1, 10_0000, 5_000, 10**7),)
    setup = [
        (Kind.LOAD_REFERENCE_DATA, instruments, accounts, (("A", "A"), ("B", "B"))),
        (Kind.START_LEDGER, 10**9, (("A", AccountType.MARGIN, 10**9),)),
        (Kind.SET_TRADING_STATE, "", TradingState.TRADING, ""),
        (Kind.ADJUST_POSITIONS, (("A", "ACME", position, position * 10_0000),)),
        (Kind.SET_SECURITIES, (("ACME", "", 2_500, 0, True),)),
        (Kind.LOCATE_SHARES, "A", "ACME", 100),
        (Kind.SET_APPROVALS, 2),
    ]
    service.apply(setup, 1)
    if from_snapshot:
        service = ExchangeService.restore(service.snapshot_parts())
    service.follow_rules(5)
    if sold_before_the_opening:
        assert accepts(service, "B", BUY, sold_before_the_opening, TimeInForce.DAY)
        assert accepts(service, "A", Side.SELL_SHORT, sold_before_the_opening)
    due = service.due_commands(service.state.last_time_ns)
    for _ in range(2):  # a leader may submit them twice
        service.apply(due, service.state.last_time_ns)
        assert not accepts(service, "A", Side.SELL_SHORT, rest + 1)
        assert not rest or accepts(service, "A", Side.SELL_SHORT, rest)
    assert len(service.restating_commands()) == 1
