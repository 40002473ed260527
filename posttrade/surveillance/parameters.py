"""The parameters of the rules. All are whole numbers, and amounts are in units of the currency.

docs/reference/surveillance-rules.md explains each of them. Checkpoints hold these tuples, so a new
field goes to the end of its class.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

SECOND_NS: Final = 1_000_000_000
MILLISECOND_NS: Final = 1_000_000
DAY_NS: Final = 86_400 * SECOND_NS
UNIT: Final = 10_000
"""One unit of the currency, in the unit of prices."""


class Layering(NamedTuple):
    window_s: int = 20
    cancel_ms: int = 5_000
    paired_ms: int = 500
    paired_cancel_ms: int = 12_000
    before_ms: int = 200
    orders: int = 3
    imbalance: int = 5
    canceled_percent: int = 80
    depth_percent: int = 200
    routine_s: int = 10
    near_bps: int = 50
    requote_ms: int = 300
    requote_percent: int = 30
    quiet_s: int = 60
    near_tick_count: int = 10
    slow_s: int = 600
    hint_count: int = 3
    habit_percent: int = 80
    days: int = 30


class Spoofing(NamedTuple):
    cancel_ms: int = 2_000
    depth_percent: int = 250
    bait_ms: int = 2_000
    bait_multiple: int = 3
    baits: int = 2
    quiet_s: int = 60
    hint_count: int = 6
    flip_depth_percent: int = 100
    heavy_depth_percent: int = 400


class WashTrades(NamedTuple):
    trades: int = 3
    value: int = 10_000
    volume_percent: int = 5
    return_s: int = 300
    return_bps: int = 1
    matched_percent: int = 50
    flat_percent: int = 80
    loss_total: int = 500
    many_trades: int = 20
    days: int = 30
    arranged_s: int = 60
    usual_percent: int = 200


class FrontRunning(NamedTuple):
    block_shares: int = 10_000
    before_s: int = 60
    after_s: int = 300
    size_percent: int = 3
    one_way_percent: int = 50
    pace_percent: int = 200
    closed_percent: int = 50
    slices_s: int = 600
    gain_bps: int = 10
    hint_count: int = 3
    days: int = 30


class MarkingTheClose(NamedTuple):
    window_s: int = 120
    orders: int = 3
    volume_percent: int = 20
    move_bps: int = 3
    day_bps: int = 25
    pace_percent: int = 200
    stake_percent: int = 200
    last_s: int = 1_800
    jump_bps: int = 25
    jump_volume_percent: int = 50
    auction_bps: int = 100
    hint_count: int = 3
    days: int = 30
    late_s: int = 30
    bounce_percent: int = 200


class QuoteStuffing(NamedTuple):
    messages: int = 100
    deviations: int = 20
    fleeting_ms: int = 20
    fleeting_percent: int = 80
    fleeting_multiple: int = 2
    days: int = 20
    baseline_s: int = 60
    executed_percent: int = 1
    quiet_s: int = 60


class Structuring(NamedTuple):
    threshold: int = 10_000
    near_percent: int = 70
    deposits: int = 3
    days: int = 5


class PassThrough(NamedTuple):
    amount: int = 5_000
    days: int = 5
    withdrawn_percent: int = 80
    traded_percent: int = 10


class OneSidedLosses(NamedTuple):
    amount: int = 5_000
    days: int = 5
    round_trips: int = 3
    share_percent: int = 50


class Ramping(NamedTuple):
    window_s: int = 1_800
    orders: int = 3
    move_bps: int = 20
    volume_percent: int = 25
    unloaded_percent: int = 150
    quiet_s: int = 60
    pump_bps: int = 500
    pump_party_count: int = 3
    pump_percent: int = 80


class AuctionSpoofing(NamedTuple):
    move_bps: int = 10
    size_percent: int = 50
    imbalance: int = 5
    after_s: int = 60
    hint_count: int = 3
    days: int = 30


class KycFinding(NamedTuple):
    """No parameter can switch this rule off."""


class Parameters(NamedTuple):
    spoofing: Spoofing = Spoofing()
    layering: Layering = Layering()
    wash_trades: WashTrades = WashTrades()
    front_running: FrontRunning = FrontRunning()
    marking_the_close: MarkingTheClose = MarkingTheClose()
    quote_stuffing: QuoteStuffing = QuoteStuffing()
    structuring: Structuring = Structuring()
    pass_through: PassThrough = PassThrough()
    one_sided_losses: OneSidedLosses = OneSidedLosses()
    ramping: Ramping = Ramping()
    auction_spoofing: AuctionSpoofing = AuctionSpoofing()
    kyc_finding: KycFinding = KycFinding()

    def of(self, rule: str) -> dict[str, int]:
        """All values on which an alert of the rule depends."""
        own: dict[str, int] = getattr(self, rule)._asdict()
        if rule == "spoofing":
            return self.layering._asdict() | own
        return own

    def named(self) -> Iterator[tuple[str, int]]:
        """Yield RULE.NAME and the value of each parameter."""
        for rule in RULES:
            for name, value in getattr(self, rule)._asdict().items():
                yield f"{rule}.{name}", value

    def changed(self, name: str, text: str) -> Parameters:
        """Return the parameters with a new value for RULE.NAME. Raises ValueError."""
        rule, _, key = name.partition(".")
        if rule not in RULES:
            raise ValueError(f"there is no rule {rule!r}: the rules are {', '.join(RULES)}")
        values = getattr(self, rule)
        if key not in values._fields:
            known = ", ".join(values._fields) or "none"
            raise ValueError(f"{rule} has no parameter {key!r}: it has {known}")
        lowest, highest = _range_of(key)
        is_number = text.isascii() and text.isdigit() and len(text) < 20
        if not (is_number and lowest <= int(text) <= highest):
            raise ValueError(
                f"{name} cannot be {text!r}: give a whole number from {lowest} to {highest}"
            )
        return self._replace(**{rule: values._replace(**{key: int(text)})})


RULES: Final = Parameters._fields

_RANGES: Final = {
    "depth_percent": (0, 10_000),
    "return_bps": (0, 10_000),
    "day_bps": (0, 10_000),
    "pace_percent": (0, 10_000),
    "stake_percent": (0, 10_000),
    "flip_depth_percent": (0, 10_000),
    "heavy_depth_percent": (0, 10_000),
    "bounce_percent": (0, 10_000),
    "usual_percent": (1, 10_000),
    "unloaded_percent": (1, 10_000),
    "near_tick_count": (0, 10_000),
    "hint_count": (2, 12),
    "routine_s": (0, 3_600),
    "quiet_s": (0, 86_400),
    "messages": (10, 10**9),
    "days": (1, 60),
    "orders": (1, 30),
    "deposits": (2, 30),
    "baits": (1, 10),
}
_RANGES_OF_UNITS: Final = {"percent": (1, 100), "s": (1, 3_600), "ms": (0, 600_000)}


def _range_of(key: str) -> tuple[int, int]:
    return _RANGES.get(key) or _RANGES_OF_UNITS.get(key.rpartition("_")[2], (1, 10**9))
