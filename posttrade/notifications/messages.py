"""The content of notifications. Pure: the same event always gives the same text.

Names and formats of fields are those of /v1.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from enum import StrEnum
from typing import Final, NamedTuple, TypeAlias, TypedDict

from replicated_exchange.cluster.gaps import Gap
from replicated_exchange.cluster.server.plain_text import plain
from replicated_exchange.matching.types import Side
from replicated_exchange.oms.accounts.margin_call_texts import call_text
from replicated_exchange.oms.accounts.margin_calls import CallReason
from replicated_exchange.oms.events import (
    AccountCalled,
    CallEnded,
    ExchangeRestored,
    ExecutionBusted,
    Liquidity,
    OrderExecuted,
    OrderExecutedAway,
)
from replicated_exchange.oms.local_time import time_text
from replicated_exchange.oms.price import format_price, money_text

CODE_MINUTES: Final = 30
_IDS_LISTED: Final = 100


class Topic(StrEnum):
    """What a destination subscribes to."""

    FILLS = "FILLS"
    MARGIN_CALLS = "MARGIN_CALLS"
    PRICE_ALERTS = "PRICE_ALERTS"


class Type(StrEnum):
    """`type` of a notification."""

    FILL = "fill.executed"
    BUST = "fill.busted"
    CALL = "margin_call.started"
    CALL_ENDED = "margin_call.ended"
    ALERT = "price_alert.triggered"
    ALERT_ENDED = "price_alert.ended"
    SUSPICION = "surveillance.alert"
    SUSPICIONS = "surveillance.alerts"
    RESTORED = "exchange.restored"
    OVERFLOW = "queue.overflowed"
    TEST = "test"
    CODE = "code"

    @property
    def is_urgent(self) -> bool:
        """Whether it overtakes the fills that wait."""
        return self not in (Type.FILL, Type.BUST, Type.OVERFLOW)


_SUBJECTS: Final = {
    Type.FILL: "Fill",
    Type.BUST: "Busted fill",
    Type.CALL: "Margin call",
    Type.CALL_ENDED: "Margin call ended",
    Type.ALERT: "Price alert",
    Type.ALERT_ENDED: "Price alert ended",
    Type.SUSPICION: "Surveillance alert",
    Type.SUSPICIONS: "Surveillance alerts",
    Type.RESTORED: "Exchange restored",
    Type.OVERFLOW: "Notifications left out",
    Type.TEST: "Test notification",
    Type.CODE: "Confirm your address",
}


class Alert(NamedTuple):
    """A price alert that is active."""

    id: str
    user: str
    symbol: str
    direction: str
    price: int
    note: str


Data: TypeAlias = dict[str, str | int | list[str] | list[dict[str, int]] | None]
"""The facts of a notification. docs/connect/notifications.md lists those of each type."""


class Notice(TypedDict):
    """The JSON of a webhook, in which a notification also waits in its queue."""

    id: str
    type: Type
    timestamp: str
    sequence: int | None
    message: str
    data: Data


class Message(NamedTuple):
    """`key` is unique among the notifications of one destination. `event_seq` is 0 if no event has
    caused it."""

    type: Type
    key: str
    event_seq: int
    time_ns: int
    text: str
    data: Data

    def body(self, notice_id: str) -> str:
        notice = Notice(
            id=notice_id,
            type=self.type,
            timestamp=time_text(self.time_ns),
            sequence=self.event_seq or None,
            message=plain(self.text),
            data=self.data,
        )
        return json.dumps(notice, separators=(",", ":"))


def subject_of(notices: Sequence[Notice]) -> str:
    """The subject of a mail, or the title of a push message, that has these bodies."""
    subject = ", ".join(dict.fromkeys(_SUBJECTS[each["type"]] for each in notices))
    if len(notices) > 1:
        return f"{subject} ({len(notices)} notifications)"
    about = notices[0]["data"].get("symbol") or notices[0]["data"].get("account")
    return f"{subject}: {plain(str(about))}" if about else subject


def _trade(
    event: OrderExecuted | OrderExecutedAway | ExecutionBusted,
) -> tuple[str, Data]:
    verb = "bought" if event.side == Side.BUY else "sold"
    price = format_price(event.last_price)
    text = f"{event.account} {verb} {event.last_qty:,} {event.symbol} at {price}"
    venue = "" if isinstance(event, OrderExecuted) else event.venue
    where = f"venue {venue}" if venue else f"trade {event.match_number}"
    return f"{text} (order {event.order_id}, {where})", {
        "account": event.account,
        "tradeId": str(event.match_number or ""),
        "orderId": str(event.order_id),
        "clientOrderId": event.cl_ord_id,
        "symbol": event.symbol,
        "side": Side(event.side).name,
        "quantity": event.last_qty,
        "price": price,
        "fee": money_text(event.fee),
        "filledQty": event.cum_qty,
        "leavesQty": event.leaves_qty,
        **({"venue": venue} if venue else {}),
    }


def fill(seq: int, time_ns: int, event: OrderExecuted | OrderExecutedAway) -> Message:
    text, data = _trade(event)
    kind = Liquidity(event.liquidity).name.partition("_")[0]
    data["liquidity"] = kind if kind in ("ADDED", "REMOVED") else "AUCTION"
    return Message(Type.FILL, str(seq), seq, time_ns, f"{text}.", data)


def bust(seq: int, time_ns: int, event: ExecutionBusted) -> Message:
    text, data = _trade(event)
    data["fillSequence"] = event.execution_seq
    return Message(Type.BUST, str(seq), seq, time_ns, f"This fill is void: {text}.", data)


def call(seq: int, time_ns: int, event: AccountCalled) -> Message:
    data: Data = {
        "account": event.account,
        "reason": CallReason(event.reason).name,
        "equity": money_text(event.equity),
        "maintenanceMargin": money_text(event.maintenance),
        "amount": money_text(event.amount),
        "since": time_text(event.since_ns),
        "deadline": time_text(event.deadline_ns) if event.deadline_ns else None,
    }
    text = f"{event.account} has a margin call. {call_text(event)}"
    return Message(Type.CALL, str(seq), seq, time_ns, text, data)


def call_ended(seq: int, time_ns: int, event: CallEnded) -> Message:
    text = f"The margin call of {event.account} has ended."
    return Message(Type.CALL_ENDED, str(seq), seq, time_ns, text, {"account": event.account})


def _of_alert(alert: Alert) -> tuple[str, Data]:
    price = format_price(alert.price)
    text = f"alert for {alert.symbol} at or {alert.direction.lower()} {price}"
    data: Data = {"alertId": alert.id, "symbol": alert.symbol, "direction": alert.direction}
    text += f' ("{alert.note}")' if alert.note else ""
    return text, data | {"price": price, "note": alert.note}


def alert_triggered(seq: int, time_ns: int, alert: Alert, trade_price: int) -> Message:
    text, data = _of_alert(alert)
    data["tradePrice"] = price = format_price(trade_price)
    text = f"A trade at {price} has triggered your {text}."
    return Message(Type.ALERT, f"{seq}_{alert.id}", seq, time_ns, text, data)


def alert_ended(seq: int, time_ns: int, alert: Alert) -> Message:
    text, data = _of_alert(alert)
    text = f"Your {text} has ended, because the instrument is no longer listed."
    return Message(Type.ALERT_ENDED, f"end_{alert.id}", seq, time_ns, text, data)


def suspicion(seq: int, time_ns: int, alert_id: str, rule: str, page_url: str) -> Message:
    """Mail servers and receivers are outside of compliance, so it names no account."""
    url = f"{page_url}/#/compliance/{alert_id}" if page_url else None
    text = f"Surveillance has raised the alert {alert_id}. Review it {_place(url)}"
    data: Data = {"alertId": alert_id, "rule": rule, "url": url}
    return Message(Type.SUSPICION, alert_id, seq, time_ns, text, data)


def many_suspicions(seq: int, time_ns: int, alert_ids: list[str], page_url: str) -> Message:
    url = f"{page_url}/#/compliance" if page_url else None
    text = f"Surveillance has raised {len(alert_ids):,} alerts. Review them {_place(url)}"
    data: Data = {"count": len(alert_ids), "alertIds": alert_ids[-_IDS_LISTED:], "url": url}
    return Message(Type.SUSPICIONS, f"up-to-{alert_ids[-1]}", seq, time_ns, text, data)


def _place(url: str | None) -> str:
    return f"at {url}" if url else "under Compliance on the operations page."


def restored(seq: int, time_ns: int, event: ExchangeRestored, gaps: Iterable[Gap] = ()) -> Message:
    """`gaps` are those of the exchange. A restore can bring back what an earlier one had lost, so
    each message lists all that is void."""
    last = event.last_event_seq
    void = [*(gap for gap in gaps if gap.resumed <= last), Gap(last, seq)]
    text = (
        f"The exchange was restored to an earlier state. Notifications with a sequence above {last}"
        f" and below {seq} are void. Those up to {last} count"
        f"{_exceptions(void[:-1])}, even if an earlier notice has declared them void. Check your "
        "orders and positions."
    )
    ranges = [{"above": kept, "below": resumed} for kept, resumed in void]
    data: Data = {"lastKeptSequence": last, "voidRanges": ranges}
    return Message(Type.RESTORED, str(seq), seq, time_ns, text, data)


def _exceptions(gaps: list[Gap]) -> str:
    ranges = " or ".join(f"between {kept} and {resumed}" for kept, resumed in gaps)
    return ranges and f", except {ranges}"


def overflow(
    time_ns: int, count: int, first_seq: int, last_seq: int, is_for_officer: bool = False
) -> Message:
    rest = "The trading page and /v1/portfolio/history have all fills."
    if is_for_officer:
        rest = "The operations page has all alerts."
    text = (
        f"Too many notifications were waiting, or the destination was paused, so {count:,} with a "
        f"sequence from {first_seq} to {last_seq} were not sent. {rest}"
    )
    data: Data = {"count": count, "firstSequence": first_seq, "lastSequence": last_seq}
    return Message(Type.OVERFLOW, f"{first_seq}_{last_seq}_{count}", 0, time_ns, text, data)


def test(time_ns: int, key: str, user: str) -> Message:
    text = f"This is a test that user {user} has asked for."
    return Message(Type.TEST, f"test_{key}", 0, time_ns, text, {"user": user})


def code(time_ns: int, key: str, user: str, digits: str) -> Message:
    text = (
        f"Your code is {digits}. User {user} wants the exchange to send notifications to this "
        f"address. Enter the code within {CODE_MINUTES} minutes to confirm that. If you are not "
        "this user, ignore this mail: without the code, the address gets no notifications."
    )
    return Message(Type.CODE, f"code_{key}", 0, time_ns, text, {})
