"""The counters of the state machine after a restore or a rescue."""

import pytest
from support.twins import Twins, in_a_log
from twin_runs import script_of

import native
from oms.commands import AddUser, CommandKind
from oms.events import EventKind
from oms.events.table import decode
from oms.events.users import UserRole
from oms.state.proposals import Proposal
from oms.state_machine import ExchangeStateMachine
from oms.trading.renumbering import renumber

CLOCK_MS = 63_072_000_000
"""The start of 2027."""
GAP = 9, CLOCK_MS * 1_000 + 1


@pytest.mark.skipif(not native.IS_COMPILED, reason="compares the core with Python")
@pytest.mark.parametrize("clock_ms", [CLOCK_MS, 100 * CLOCK_MS])
def test_the_core_and_snapshots_hold_orders_from_both_sides_of_the_gap(clock_ms):
    twins, script, matches = Twins(), script_of(4, 400), set()
    for place, (now_ns, command) in enumerate(script):
        if place == len(script) // 2:
            for machine in (twins.reference, twins.compiled):
                renumber(machine.state, clock_ms, GAP, is_rescue=False)
        events = map(decode, twins.apply(in_a_log(command), now_ns))
        matches |= {each.match_number for each in events if each.kind == EventKind.ORDER_EXECUTED}
    Twins.restore(twins.snapshot_parts()).check_invariants()
    assert min(matches) < 400 < clock_ms * 1_000 < max(matches)


def test_bookings_proposals_and_watchlists_continue_at_the_clock():
    machine = ExchangeStateMachine()
    renumber(machine.state, CLOCK_MS, GAP, is_rescue=True)
    state = ExchangeStateMachine.restore(machine.snapshot_parts()).state
    assert state.last_order_reference_number == 12_614_400_000_000
    assert (state.bookings.last_number, state.watchlists.last_number) == (100 * CLOCK_MS, CLOCK_MS)
    assert state.proposals.add(Proposal("olga", 1, (1,))) == CLOCK_MS + 1


def test_a_user_never_gets_the_generation_of_a_lost_login():
    def generations(clock_ms):
        """Of a user who is added, revoked and added again."""
        machine, found = ExchangeStateMachine(), set()
        if clock_ms:
            renumber(machine.state, clock_ms, GAP, is_rescue=False)
        add = AddUser(CommandKind.ADD_USER, "olga", "", int(UserRole.OPERATOR), ("hash", "", b""))
        for command in (add, (CommandKind.REVOKE_USER, "olga"), add):
            machine.apply(command, 1)
            found.add(machine.state.users.get("olga").generation)
        return found

    assert len(generations(0) | generations(CLOCK_MS) | generations(CLOCK_MS + 5_000)) == 9
