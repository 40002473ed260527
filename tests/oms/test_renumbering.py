"""The counters of the state machine after a restore or a rescue."""

import re

import pytest
from support.twins import Twins, in_a_log
from twin_runs import script_of

from replicated_exchange import native
from replicated_exchange.cluster.gaps import SHARD_NUMBERS
from replicated_exchange.oms.commands import AddUser, CommandKind
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.events.users import UserRole
from replicated_exchange.oms.state.approvals import Proposal
from replicated_exchange.oms.state.exchange_state import PARTITION_NUMBERS
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.oms.trading.restore_renumbering import count_from, renumber
from replicated_exchange.protocols.event_positions import start_of

CLOCK_MS = 63_072_000_000
"""The start of 2027."""
BASE = 3 * PARTITION_NUMBERS
GAP = 9, CLOCK_MS * 1_000 + 1


@pytest.mark.skipif(not native.IS_COMPILED, reason="compares the core with Python")
@pytest.mark.parametrize(
    ("clock_ms", "base"), [(CLOCK_MS, 0), (100 * CLOCK_MS, 0), (CLOCK_MS, BASE)]
)
def test_the_core_and_snapshots_hold_orders_from_both_sides_of_the_gap(clock_ms, base):
    twins, script, matches = Twins(), script_of(4, 400), set()
    twins.count_from(base)
    for place, (now_ns, command) in enumerate(script):
        if place == len(script) // 2:
            for machine in (twins.reference, twins.compiled):
                renumber(machine.state, clock_ms, GAP, is_rescue=False)
        events = map(decode, twins.apply(in_a_log(command), now_ns))
        matches |= {each.match_number for each in events if each.kind == EventKind.ORDER_EXECUTED}
    Twins.restore(twins.snapshot_parts()).check_invariants()
    assert 0 < min(matches) - base < 400 < clock_ms * 1_000 < max(matches) - base


def without_base(value):
    if isinstance(value, tuple | list):
        return [*map(without_base, value)]
    if isinstance(value, str):
        return re.sub("[0-9]{16}", lambda found: str(without_base(int(found[0]))), value)
    return value - BASE if type(value) is int and 0 <= value - BASE < 10**6 else value


@pytest.mark.parametrize("seed", [2, 4, 5])
def test_a_partition_differs_from_an_undivided_exchange_only_in_its_numbers(seed):
    whole, part, last_id = ExchangeStateMachine(), ExchangeStateMachine(), 0
    count_from(part.state, BASE)
    for now_ns, command in script_of(seed, 600):
        expected, found = (each.apply(command, now_ns) for each in (whole, part))
        assert without_base(found) == without_base(expected), command
        last_id = max(
            [last_id, *(each[3] for each in found if each[0] == EventKind.ORDER_ACCEPTED)]
        )
    assert last_id > BASE + 100
    assert PARTITION_NUMBERS == SHARD_NUMBERS == start_of(1)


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
