"""The tags and codes that each FIX version uses in reports.

A client's engine drops or rejects fields outside its version's dictionary, so reports contain none.
A reason without a code gets the version's "other" code (99; in FIX 4.2 0 or 2, "broker / exchange
option"), and Text(58) gives the details. Sources: the field dictionaries of FIX 4.2 to 5.0 SP2.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final, NamedTuple

from replicated_exchange.gateway.fix.application.texts import REJECT_CODES
from replicated_exchange.matching.types import OrderType, SelfTradeAction, TimeInForce
from replicated_exchange.protocols.fix_dictionary import FIX42, FIX44, FIX50, FIX50SP1, FIX50SP2
from replicated_exchange.protocols.fix_tolerance import NO_CUSTOM_TAGS, CustomTags
from replicated_exchange.protocols.fix_validation import FixDictionary


class Dialect(NamedTuple):
    """One FIX version."""

    dictionary: FixDictionary
    other_reasons: Mapping[int, int]
    """Tag -> the code that replaces those that the version lacks."""
    order_types: Mapping[str, int]
    """OrdType(40) of a request -> OrderType."""
    types_at_the_close: Mapping[str, int]
    """The same for order types that imply "at the close"."""
    times_in_force: Mapping[str, int]
    """TimeInForce(59) of a request -> TimeInForce."""
    type_and_time: Mapping[tuple[int, int], tuple[str, str]]
    """(OrderType, TimeInForce) -> the encoded OrdType(40) and TimeInForce(59) of a report."""
    exec_trans_type: bool
    """ExecTransType(20) is required, a trade is ExecType(150) 1 or 2, a status has no own 150."""
    replaced_status: int
    """OrdStatus(39) of a replaced order that has not traded; 0 if it stays New."""
    match_number_tag: int
    """The tag of the match number; 0 if there is none."""
    highest_last_liquidity: int
    """The last code of LastLiquidityInd(851), which is left out when it would be higher; 0: the
    version has no such field."""
    triggered: str
    """ExecType(150) of a stop order that a trade has triggered."""
    components: bool
    """DisplayInstruction, PegInstructions and SelfMatchPreventionID(2362) exist."""
    unsolicited_reason: int
    """ExecRestatementReason(378) of an unsolicited change without a code of its own."""
    halt_reason: int
    """The same for an order that a halt has canceled."""
    refresh_reason: int
    """The same for an iceberg that displays its next part."""
    self_trade_reasons: Mapping[int, int]
    """SelfTradeAction -> the same for self-trade prevention."""
    security_status_text: bool
    """SecurityStatus(f) has a Text(58)."""
    snapshot_time: bool = False
    """The extension packs add LastUpdateTime(779) to MarketDataSnapshotFullRefresh(W)."""
    highest_party_codes: tuple[int, int] = 38, 26
    """The last PartyRole(452) and the last PartySubIDType(803) of the standard."""
    custom_tags: CustomTags = NO_CUSTOM_TAGS
    """Those of the session."""
    reads_own_orders: bool = True
    """It is false for a drop copy, whose engine cannot know the groups that members make up."""

    def tolerating(self, custom_tags: Collection[int | str]) -> Dialect:
        """This version for a session with this setting."""
        if not custom_tags:
            return self
        return self._replace(custom_tags=CustomTags.of(custom_tags), times_in_force=_TIMES_IN_FORCE)

    def defines(self, tag: int) -> bool:
        """Whether the version has this field."""
        return tag in self.dictionary.names

    def optional(self, tag: int, value: object) -> str:
        """The encoded field, or "" if the version lacks it."""
        return f"{tag}={value}\x01" if self.defines(tag) else ""

    def code(self, tag: int, code: int) -> int:
        """This version's value of a field in `other_reasons` for a code of the latest version."""
        return code if str(code) in self.dictionary.enumerations[tag] else self.other_reasons[tag]

    def ord_rej_reason(self, reason: int) -> int:
        """OrdRejReason(103) of a RejectReason."""
        return self.code(103, REJECT_CODES[reason].ord_rej_reason)

    def cxl_rej_reason(self, reason: int) -> int:
        """CxlRejReason(102) of a RejectReason."""
        return self.code(102, REJECT_CODES[reason].cxl_rej_reason)


_ORDER_TYPES: Final[dict[str, int]] = {
    "1": int(OrderType.MARKET),
    "2": int(OrderType.LIMIT),
    "3": int(OrderType.STOP),
    "4": int(OrderType.STOP_LIMIT),
    "K": int(OrderType.MARKET_TO_LIMIT),
    "P": int(OrderType.PEGGED),
}
_TIMES_IN_FORCE: Final[dict[str, int]] = {str(int(time)): int(time) for time in TimeInForce}
_ORDER_TYPES_42: Final = {text: kind for text, kind in _ORDER_TYPES.items() if text != "K"}
_AT_THE_CLOSE_42: Final = {"5": int(OrderType.MARKET), "B": int(OrderType.LIMIT)}
"""4.2 has no market-to-limit order and no TimeInForce for the close."""
_TIMES_IN_FORCE_42: Final = {text: time for text, time in _TIMES_IN_FORCE.items() if text != "7"}


def _type_and_time(
    types: Mapping[str, int], at_the_close: Mapping[str, int], times: Mapping[str, int]
) -> dict[tuple[int, int], tuple[str, str]]:
    """The type and time fields of reports. `at_the_close` are the types that imply the time. A
    version without market-to-limit orders reports them as limit orders."""
    texts = {order_type: text for text, order_type in _ORDER_TYPES.items() if text in types}
    texts.setdefault(int(OrderType.MARKET_TO_LIMIT), "2")
    known = {
        (order_type, time): (f"40={text}\x01", f"59={time_text}\x01")
        for order_type, text in texts.items()
        for time_text, time in times.items()
    }
    for text, order_type in at_the_close.items():
        known[order_type, int(TimeInForce.AT_THE_CLOSE)] = f"40={text}\x01", ""
    return known


_FIX42: Final = Dialect(
    FIX42,
    other_reasons={103: 0, 102: 2, 326: 20},
    order_types=_ORDER_TYPES_42,
    types_at_the_close=_AT_THE_CLOSE_42,
    times_in_force=_TIMES_IN_FORCE_42,
    type_and_time=_type_and_time(_ORDER_TYPES_42, _AT_THE_CLOSE_42, _TIMES_IN_FORCE_42),
    exec_trans_type=True,
    replaced_status=5,
    match_number_tag=0,
    highest_last_liquidity=0,
    triggered="D",
    components=False,
    unsolicited_reason=4,
    halt_reason=4,
    refresh_reason=4,
    self_trade_reasons={int(action): 4 for action in SelfTradeAction},
    security_status_text=False,
)
_FIX44: Final = Dialect(
    FIX44,
    other_reasons={103: 99, 102: 99},
    order_types=_ORDER_TYPES,
    types_at_the_close={},
    times_in_force=_TIMES_IN_FORCE,
    type_and_time=_type_and_time(_ORDER_TYPES, {}, _TIMES_IN_FORCE),
    exec_trans_type=False,
    replaced_status=0,
    match_number_tag=527,
    highest_last_liquidity=3,
    triggered="D",
    components=False,
    unsolicited_reason=8,
    halt_reason=6,
    refresh_reason=8,
    self_trade_reasons={int(action): 8 for action in SelfTradeAction},
    security_status_text=True,
)
_FIX50: Final = _FIX44._replace(dictionary=FIX50, triggered="L", highest_party_codes=(78, 32))
"""Its components lack hidden orders and self-trade prevention, so its reports are those of 4.4."""
_FIX50SP1: Final = _FIX50._replace(
    dictionary=FIX50SP1,
    match_number_tag=880,
    highest_last_liquidity=4,
    highest_party_codes=(81, 33),
)
_FIX50SP2: Final = _FIX44._replace(
    dictionary=FIX50SP2,
    match_number_tag=880,
    highest_last_liquidity=11,
    triggered="L",
    components=True,
    highest_party_codes=(85, 33),
    snapshot_time=True,
    refresh_reason=14,
    self_trade_reasons={
        int(SelfTradeAction.CANCEL_NEWEST): 18,
        int(SelfTradeAction.CANCEL_OLDEST): 19,
        int(SelfTradeAction.CANCEL_BOTH): 20,
        int(SelfTradeAction.DECREMENT): 17,
    },
)

DIALECTS: Final = {
    dialect.dictionary.name: dialect for dialect in (_FIX42, _FIX44, _FIX50, _FIX50SP1, _FIX50SP2)
}
