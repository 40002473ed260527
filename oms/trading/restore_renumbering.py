"""After a restore or a rescue, every counter continues beyond all that clients may have seen.

Each continues at its rate times the time since 2025. cluster/gaps.py gives the reason, and does the
same for the numbers of events. In a partition, orders and trades count from its base.
"""

from __future__ import annotations

from typing import Final

from replicated_exchange.oms.events import Event, EventKind
from replicated_exchange.oms.state.exchange_state import PARTITION_NUMBERS, ExchangeState
from replicated_exchange.oms.state.users import STEP_S, STEPS_OF_DRIFT
from replicated_exchange.oms.trading.settlement_receivables import note_restore

ORDERS_PER_MS: Final = 200
"""The compiled core has 48 bits for an order's offset from the base, which last until 2069."""
HIGHEST_ORDER_JUMP: Final = 2**48 - 2**42
"""A clock that is decades ahead must leave numbers for new orders."""
MATCHES_PER_MS: Final = 1_000
BOOKINGS_PER_MS: Final = 100
OTHERS_PER_MS: Final = 1
"""Proposals and watchlists."""
_ORIGIN_S: Final = 1_735_689_600
"""The start of 2025."""


def count_from(state: ExchangeState, base: int) -> None:
    """Let the orders and the trades of a new partition follow `base`."""
    assert base % PARTITION_NUMBERS == 0, f"no partition starts at {base}"
    assert state.last_order_reference_number == 0, "the exchange has had orders"
    state.continue_orders_at(base)
    state.match_numbers.last = base
    state.trades.last_numbers = base, base, base


def renumber(
    state: ExchangeState, clock_ms: int, gap: tuple[int, int], *, is_rescue: bool
) -> list[Event]:
    """Advance all counters to `clock_ms`, and report the loss. `gap` has the numbers of the last
    event that was kept and of the first one returned. O(sessions + users)."""
    last_order_id, last_match_number = state.last_order_reference_number, state.match_numbers.last
    base = state.number_base
    order_id = base + min(clock_ms * ORDERS_PER_MS, HIGHEST_ORDER_JUMP)
    state.last_order_reference_number = max(last_order_id, order_id)
    state.match_numbers.last = max(last_match_number, base + clock_ms * MATCHES_PER_MS)
    bookings, watchlists = state.bookings, state.watchlists
    bookings.last_number = max(bookings.last_number, clock_ms * BOOKINGS_PER_MS)
    watchlists.last_number = max(watchlists.last_number, clock_ms * OTHERS_PER_MS)
    state.proposals.skip_numbers(clock_ms * OTHERS_PER_MS)
    previous_s = state.restores.restored_s
    state.restores.restored_s = restored_s = max(previous_s + 1, clock_ms // 1_000)
    _use_up_codes(state, _ORIGIN_S + restored_s)
    note_restore(state, gap)
    if (partitions := state.partitions).peers:
        partitions.since_ns = max(partitions.since_ns + 1, (_ORIGIN_S * 1_000 + clock_ms) * 10**6)
        partitions.version += 1  # the relays wake with the next command
        state.start_comparing()
    of_all, of_session = int(EventKind.EXCHANGE_RESTORED), int(EventKind.SESSION_RESTORED)
    return [
        (of_all, "", is_rescue, gap[0], last_order_id, last_match_number),
        *((of_session, name, is_rescue, *gap, restored_s, previous_s) for name in state.sessions),
    ]


def _use_up_codes(state: ExchangeState, now_s: int) -> None:
    """The lost part may have used any recovery code, and any code or challenge that a gateway
    accepts now. It may also have removed any passkey."""
    step = now_s // STEP_S + STEPS_OF_DRIFT
    for user in [each for each in state.users if each.has_factor]:
        used_up = user._replace(last_step=max(user.last_step, step), recovery=())
        state.users.put(used_up.with_passkeys_in_doubt(now_s * 1_000_000_000))
