"""The declaration of [protection] in exchange.toml, and the command that it becomes."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Annotated, Final

from msgspec import Meta

from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.members import InstrumentSection
from replicated_exchange.oms.commands.kinds import CommandKind
from replicated_exchange.oms.commands.market import SetProtection
from replicated_exchange.oms.state.price_protection_rules import (
    NO_PROTECTION,
    SECOND_NS,
    InstrumentProtection,
    ProtectionRules,
    protection_problems,
)

_DAY_S = 86_400
_TIME = Meta(ge=0, le=_DAY_S, examples=[900])
_LENGTH = Meta(ge=1, le=_DAY_S, examples=[300])
_DECLINE = Meta(ge=0, le=9_999, examples=[700])

KEY_OF_RULE: Final = {
    rule: (f"{rule.removesuffix('_ns')}_s", SECOND_NS) if "_ns" in rule else (f"{rule}_bps", 1)
    for rule in ProtectionRules._fields
}
"""The key of each field of ProtectionRules, and the factor from the key's unit to the field's."""


@dataclass(frozen=True, slots=True)
class Protection:
    """Price protection of instruments with `luld_bps`, `volatility_bps` or `index_weight`. Changes
    take effect with `exchange market protect`, not by a restart."""

    window_s: Annotated[int, _LENGTH] = NO_PROTECTION.window_ns // SECOND_NS
    """Length of the period whose trades give the reference price, and in which a price move is
    measured."""
    limit_state_s: Annotated[int, _TIME] = NO_PROTECTION.limit_state_ns // SECOND_NS
    """An instrument pauses when its best price has been at the edge of the band for this long,
    or when the band has kept a stop-loss from an order for this long."""
    pause_s: Annotated[int, _LENGTH] = NO_PROTECTION.pause_ns // SECOND_NS
    """How long an instrument is halted after it paused or moved too far."""
    call_s: Annotated[int, _LENGTH] = NO_PROTECTION.call_ns // SECOND_NS
    """How long orders are then collected for the reopening auction."""
    wide_until_s: Annotated[int, _TIME] = 0
    """Bands are twice as wide for this long after trading_day.continuous; without a schedule, after
    the first instrument starts to trade."""
    wide_from_s: Annotated[int, _TIME] = 0
    """Bands are twice as wide again from this time on, counted from the same moment; earlier on a
    day that ends early. 0: never."""
    breaker_level_1_bps: Annotated[int, _DECLINE] = 0
    """Decline of the index since the previous close that halts the market, in 1/100 percent; 0: no
    circuit breakers. Usual values are 700, 1300 and 2000."""
    breaker_level_2_bps: Annotated[int, _DECLINE] = 0
    """Decline for level 2."""
    breaker_level_3_bps: Annotated[int, _DECLINE] = 0
    """Decline for level 3, which ends trading for the day."""
    breaker_halt_s: Annotated[int, _LENGTH] = NO_PROTECTION.breaker_halt_ns // SECOND_NS
    """How long levels 1 and 2 halt the market."""
    breaker_until_s: Annotated[int, _TIME] = NO_PROTECTION.breaker_until_ns // SECOND_NS
    """Levels 1 and 2 halt the market only in the first part of market hours, which is this long:
    from 9:30 to 15:25, and to 12:25 on a day that ends at 13:00 instead of 16:00."""
    short_sale_decline_bps: Annotated[int, _DECLINE] = 0
    """Decline of an instrument since its previous close, in 1/100 percent, after which short sales
    do not trade at the best bid on that day and the next; 0: never. The usual value is 1000."""


def protection_command(
    section: Protection, instruments: Sequence[InstrumentSection | InstrumentProtection]
) -> SetProtection:
    """The command that applies the section to a running cluster."""
    rules = ProtectionRules(*(getattr(section, key) * unit for key, unit in KEY_OF_RULE.values()))
    rows = tuple(
        InstrumentProtection(item.symbol, item.luld_bps, item.volatility_bps, item.index_weight)
        for item in instruments
        if item.luld_bps or item.volatility_bps or item.index_weight
    )
    problems = protection_problems(rules, rows)
    assert not problems, f"a protection that was checked is wrong: {'; '.join(problems)}"
    return SetProtection(CommandKind.SET_PROTECTION, rules, rows)


def check_protection(section: Protection, instruments: Sequence[InstrumentSection]) -> None:
    """Refuse circuit breakers whose levels do not rise or that have no index."""
    levels = section.breaker_level_1_bps, section.breaker_level_2_bps, section.breaker_level_3_bps
    name, example = "protection.breaker_level_1_bps", "700, then 1300 and 2000 for levels 2 and 3"
    if not any(levels):
        return
    if not 0 < levels[0] < levels[1] < levels[2]:
        words = ", ".join(map(str, levels))
        raise ConfigError(name, f"the levels {words} must be above 0 and increasing", example)
    if not any(item.index_weight for item in instruments):
        problem = "no instrument has an index_weight, so the circuit breakers have no index"
        raise ConfigError(name, problem, "index_weight = 1 in each of [[instruments]]")
