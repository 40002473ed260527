"""Answers to a session's account queries, and news about its limits and statuses.

    AN RequestForPositions  -> AO RequestForPositionsAck, then a PositionReport(AP) of each position
    BB CollateralInquiry    -> BA CollateralReport, or BG
    limits and statuses     -> B  News

FIX 4.2 has none of the requests.
"""

from __future__ import annotations

from typing import Final

from replicated_exchange.gateway.fix.application.texts import Message, foreign_account_text, news
from replicated_exchange.oms.accounts.limit_sums import ORDERS
from replicated_exchange.oms.accounts.limits import AccountType, Scope, Status
from replicated_exchange.oms.accounts.statuses import Party
from replicated_exchange.oms.events import (
    AccountReported,
    LimitNeared,
    PositionListed,
    StatusSet,
)
from replicated_exchange.oms.price import format_amount, format_price

POSITIONS_ACK: Final = "AO"
POSITION_REPORT: Final = "AP"
COLLATERAL_REPORT: Final = "BA"
COLLATERAL_ACK: Final = "BG"

_NOT_AUTHORIZED: Final = 3  # PosReqResult(728)
NOT_SUPPORTED: Final = 4
_VALID, _NONE_FOUND = 0, 2
_COMPLETED, _WITH_WARNINGS, _REJECTED = 0, 1, 2  # PosReqStatus(729)
_THEORETICAL: Final = 2  # SettlPriceType(731)
_ASSIGNED: Final = 3  # CollStatus(910)
_INQUIRY_REJECTED, _OTHER = 4, 99  # CollInquiryStatus(945), CollInquiryResult(946)
_CUSTOMER, _HOUSE = 1, 3  # AccountType(581)
NOT_COUNTED: Final = "This exchange does not track cash and positions"

_STATUS_LINES: Final = {
    int(Status.ACTIVE): "Orders are accepted again",
    int(Status.REDUCING): "Only orders that reduce a position are accepted",
    int(Status.SUSPENDED): "No new orders are accepted; open orders remain",
    int(Status.HALTED): "No new orders are accepted, and open orders are canceled",
}


def positions_refused(
    report_id: str, request_id: str, account: str, account_type: str, reason: int, text: str
) -> str:
    """RequestForPositionsAck(AO) for a request that the gateway rejects."""
    return (
        f"721={report_id}\x01710={request_id}\x01727=0\x01728={reason}\x01729={_REJECTED}\x01"
        f"1={account}\x01581={account_type}\x0158={text}\x01"
    )


def collateral_refused(inquiry_id: str, text: str) -> str:
    """CollateralInquiryAck(BG)."""
    return f"909={inquiry_id or 'NONE'}\x01945={_INQUIRY_REJECTED}\x01946={_OTHER}\x0158={text}\x01"


def _whose(account: str, firm: str, account_type: int) -> str:
    """Parties, Account(1) and AccountType(581)."""
    kind = _HOUSE if account_type == AccountType.HOUSE else _CUSTOMER
    return f"453=1\x01448={firm}\x01447=D\x01452=1\x011={account}\x01581={kind}\x01"


def positions(
    listed: PositionListed, event_seq: int, transact_time: str, lacking: str = ""
) -> Message:
    """The message of a PositionListed. The first event of an answer gives the count, and warns with
    the text `lacking` if there is one."""
    head = f"721={event_seq}\x01710={listed.request_id}\x01"
    whose = _whose(listed.account, listed.firm, listed.account_type)
    if listed.symbol == "":
        if not listed.firm:
            names = str(event_seq), listed.request_id, listed.account, str(_CUSTOMER)
            text = foreign_account_text(listed.account)
            return POSITIONS_ACK, positions_refused(*names, _NOT_AUTHORIZED, text)
        if listed.total < 0:
            refused = f"727=0\x01728={NOT_SUPPORTED}\x01729={_REJECTED}\x01"
            return POSITIONS_ACK, f"{head}{refused}{whose}58={NOT_COUNTED}\x01"
        result = _VALID if listed.total else _NONE_FOUND
        warnings = [lacking] if lacking else []
        if listed.omitted:
            warnings.append(
                f"The first {listed.total} of {listed.total + listed.omitted} positions follow; "
                "request the others by Symbol(55)"
            )
        status = _WITH_WARNINGS if warnings else _COMPLETED
        warning = f"58={'. '.join(warnings)}\x01" if warnings else ""
        found = f"727={listed.total}\x01728={result}\x01729={status}\x01"
        return POSITIONS_ACK, f"{head}{found}{whose}{warning}"
    long, short = max(listed.quantity, 0), max(-listed.quantity, 0)
    value = format_amount(listed.quantity * listed.mark).replace(",", "")
    return POSITION_REPORT, (
        f"{head}724=0\x01727={listed.total}\x01728={_VALID}\x01715={transact_time[:8]}\x01{whose}"
        f"55={listed.symbol}\x01730={format_price(listed.mark)}\x01731={_THEORETICAL}\x01"
        f"734={format_price(listed.previous_close)}\x01"
        f"702=1\x01703=TOT\x01704={long}\x01705={short}\x01753=1\x01707=FMTM\x01708={value}\x01"
    )


def collateral(account: AccountReported, event_seq: int) -> Message:
    """The message of an AccountReported."""
    if not account.is_counted:
        text = NOT_COUNTED if account.firm else foreign_account_text(account.account)
        return COLLATERAL_ACK, collateral_refused(account.request_id, text)
    inquiry = f"909={account.request_id}\x01" if account.request_id else ""
    is_last = "N" if account.remaining else "Y"
    free = account.equity - account.margin
    if account.account_type == AccountType.MARGIN:
        free = min(free, account.available)  # which leaves out the gains of the day
    amounts = (free, account.equity, account.cash)
    excess, total, cash = (format_amount(each).replace(",", "") for each in amounts)
    return COLLATERAL_REPORT, (
        f"908={event_seq}\x01{inquiry}910={_ASSIGNED}\x01912={is_last}\x01"
        f"{_whose(account.account, account.firm, account.account_type)}"
        f"899={excess}\x01900={total}\x01901={cash}\x01"
    )


def status_news(status: StatusSet) -> Message:
    """News(B) of a StatusSet."""
    who = Party(status.scope, status.name, status.symbol).describe()
    name = Status(status.status).name.lower()
    setter = "Your firm" if status.by_firm else "The exchange"
    return news(f"{setter} has set {who} to {name}", _STATUS_LINES[status.status])


def limit_news(near: LimitNeared) -> Message:
    """News(B) of a LimitNeared."""
    is_money = near.control != ORDERS
    used, most = (format_amount(n) if is_money else f"{n:,}" for n in (near.used, near.limit))
    who = f"{Scope(near.scope).name.lower()} {near.name}"
    headline = f"{near.percent} % of the {near.control} limit of {who} is used"
    return news(headline, f"{used} of {most}")
