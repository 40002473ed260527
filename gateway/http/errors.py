"""Reasons to refuse a request: one table of codes, one body for all errors (RFC 9457)."""

from __future__ import annotations

import re
from enum import IntEnum
from typing import Final

import msgspec


class Code(IntEnum):
    """`code` of an error. Its first three digits are the HTTP status. INVALID_FIELD has status 422
    and the number that clients of Alpaca's interface know."""

    NOT_JSON = 40010000
    INVALID_FIELD = 40010001
    INVALID_HTTP = 40010002
    NOT_AUTHENTICATED = 40110000
    WRONG_PASSWORD = 40110001
    WRONG_SIGNATURE = 40110010
    WRONG_PASSKEY = 40110020
    PASSKEY_NOT_ENOUGH = 40110021
    BUYING_POWER = 40310000
    LIMIT = 40310001
    NOT_ALLOWED = 40320000
    FOREIGN_PAGE = 40320001
    NOT_THE_PASSWORD = 40320002
    WRONG_CODE = 40320003
    LOGIN_PENDING = 40320004
    SIGNUP_REFUSED = 40320020
    NOT_FOUND = 40410000
    WRONG_METHOD = 40510000
    TOO_SLOW = 40810000
    DELIVERY_REFUSED = 40910010
    CUSTOMER_REFUSED = 40910020
    CURSOR_GONE = 41010000
    LINK_ENDED = 41010001
    TOO_LARGE = 41310000
    WRONG_TYPE = 41510000
    COMPRESSED = 41510001
    BEYOND_THE_FILE = 41610000
    NOT_CANCELABLE = 42210000
    NAME_USED = 42210002
    ORDER_REJECTED = 42210003
    COMMAND_REFUSED = 42210004
    ALLOCATION_REFUSED = 42210005
    TOO_MANY_REQUESTS = 42910000
    TOO_MANY_LOGINS = 42910001
    EXCHANGE_AWAY = 50310000
    NO_MARKET_DATA = 50310001
    BEHIND = 50310002
    CUT_OFF = 50310003
    OUTCOME_UNKNOWN = 50310004
    NO_POST_TRADE = 50310005
    NOT_CONFIRMED = 50310008
    FAILED = 50310009


TITLES: Final[dict[Code, tuple[str, str]]] = {
    Code.NOT_JSON: ("The body is not valid JSON", "Send a JSON object, with UTF-8 text."),
    Code.INVALID_FIELD: (
        "A field or parameter is invalid",
        "`detail` names it and what is allowed. Nothing was done.",
    ),
    Code.INVALID_HTTP: (
        "A header is invalid or not supported",
        "`detail` names it. Nothing was done.",
    ),
    Code.NOT_AUTHENTICATED: (
        "The request has no valid credentials",
        "Send `APCA-API-KEY-ID` and `APCA-API-SECRET-KEY`, or `Authorization: Bearer TOKEN`. An "
        "unknown or expired key, a wrong secret, a revoked user and a key that the exchange does "
        "not allow for its role all get this answer.",
    ),
    Code.WRONG_PASSWORD: (
        "User name, password or code is wrong",
        "Passwords are case-sensitive. A code works once, and after five wrong codes you must wait "
        "before the next. An operator can replace a lost password or second factor.",
    ),
    Code.WRONG_SIGNATURE: (
        "The delivery has no valid signature",
        "Sign it as Standard Webhooks specifies, with the agreed secret and the current time. "
        "Every cause gets this answer.",
    ),
    Code.WRONG_PASSKEY: (
        "The passkey is not accepted",
        "It may have been removed, or belong to another page. Try again, or log in with your "
        "password and a code or recovery code.",
    ),
    Code.PASSKEY_NOT_ENOUGH: (
        "This passkey needs your password once",
        "Your password has changed, or the exchange was restored. Enter user and password, and "
        "use the passkey with them.",
    ),
    Code.BUYING_POWER: (
        "The account does not have enough buying power or shares",
        "Lower quantity or price, cancel other orders, or deposit cash.",
    ),
    Code.LIMIT: ("A limit of the account forbids the order", "`detail` has the limit."),
    Code.NOT_ALLOWED: (
        "The user's role does not permit this",
        "A viewer sees orders and positions, a trader also enters and cancels orders. A risk user "
        "has `/v1/firm`, and cannot overrule the exchange or the clearing firm.",
    ),
    Code.FOREIGN_PAGE: (
        "The request comes from a page of another site",
        "Behind a proxy, set web.public_url or operations.public_url. Programs use an API key.",
    ),
    Code.NOT_THE_PASSWORD: (
        "The current password or the code is wrong",
        "Send the password that is valid now, and a new code if you have a second factor. Nothing "
        "was changed.",
    ),
    Code.WRONG_CODE: (
        "The 2FA code is wrong, already used or expired",
        "Send the next code of the authenticator. After five wrong codes you must wait before the "
        "next. An enrolment expires after ten minutes.",
    ),
    Code.LOGIN_PENDING: (
        "The login needs a second factor (2FA)",
        "`pending` of `GET /v1/me` says whether to set one up or to send a code.",
    ),
    Code.SIGNUP_REFUSED: (
        "The exchange does not take this sign-up",
        "`reason` is CLOSED, NEEDS_CODE, WRONG_CODE or FULL. It does not depend on the address.",
    ),
    Code.NOT_FOUND: ("Not found", "`detail` names the path, order or symbol."),
    Code.WRONG_METHOD: (
        "The path does not support this method",
        "The header `Allow` lists the supported methods.",
    ),
    Code.TOO_SLOW: ("The body took too long", "Send the whole body within five seconds."),
    Code.DELIVERY_REFUSED: (
        "The KYC finding is not taken yet",
        "The exchange is being upgraded from release 0.3. Send the same delivery again.",
    ),
    Code.CUSTOMER_REFUSED: (
        "The customer cannot make this change",
        "`detail` has the reason. Nothing was changed.",
    ),
    Code.CURSOR_GONE: (
        "The cursor is no longer valid",
        "The exchange does not have the row that the cursor points to, usually because it was "
        "restored or rescued. Discard the rows that you have read, and start with the first page.",
    ),
    Code.LINK_ENDED: (
        "The link of a mail is not valid",
        "It is incomplete, has expired or has been used. Log in, or ask for a new one.",
    ),
    Code.TOO_LARGE: ("The body is too large", "No request needs more than 64 KiB."),
    Code.WRONG_TYPE: (
        "The body is not of type JSON",
        "The operations page takes requests with `Content-Type: application/json` only.",
    ),
    Code.COMPRESSED: ("The body is compressed", "Send it without `Content-Encoding`."),
    Code.BEYOND_THE_FILE: (
        "The range is beyond the end of the file",
        "The header `Content-Range` has the size. A download that you resume may be complete.",
    ),
    Code.NOT_CANCELABLE: (
        "The order is closed",
        "It is filled, canceled, expired or rejected, so it can be neither canceled nor changed.",
    ),
    Code.NAME_USED: (
        "The client order ID belongs to another order",
        "A client order ID must be unique within the trading day. If you send the same order "
        "again, the answer is the original order.",
    ),
    Code.ORDER_REJECTED: (
        "The exchange has rejected the order",
        "`detail` names the rule, `reason` is its short name. The order did not enter the book.",
    ),
    Code.COMMAND_REFUSED: (
        "The exchange has refused the command of an operator",
        "`detail` has the reason. Nothing was changed.",
    ),
    Code.ALLOCATION_REFUSED: (
        "The exchange has refused the allocation",
        "`detail` names the rule, `reason` is its short name. Nothing was booked.",
    ),
    Code.TOO_MANY_REQUESTS: (
        "Too many requests",
        "Wait for as many seconds as the header `Retry-After` says. Nothing was done.",
    ),
    Code.TOO_MANY_LOGINS: ("Too many login attempts", "Wait a minute and log in again."),
    Code.EXCHANGE_AWAY: (
        "The exchange is unavailable or busy",
        "This request has changed nothing. Send it again.",
    ),
    Code.NO_MARKET_DATA: (
        "Market data cannot be reached",
        "Orders are not affected. Send the request again.",
    ),
    Code.BEHIND: (
        "This gateway has not seen the requested event yet",
        "Send the request again, here or to another gateway.",
    ),
    Code.CUT_OFF: (
        "This process is cut off from the exchange and accepts no credentials",
        "Nothing was done. Use another gateway, or try again later.",
    ),
    Code.OUTCOME_UNKNOWN: (
        "The outcome is not known yet",
        "The request, or a copy of it, may have taken effect or may still do so. `detail` says "
        "how to find out. Never send an order again under another client order ID.",
    ),
    Code.NO_POST_TRADE: (
        "The post-trade process cannot answer",
        "Orders are not affected. Try again later. If the request changes something, it may have "
        "taken effect.",
    ),
    Code.NOT_CONFIRMED: (
        "The exchange has not confirmed a logout, a code, new credentials or a KYC result",
        "The change takes effect when the exchange answers, unless this process stops first.",
    ),
    Code.FAILED: (
        "This process could not answer the request",
        "Its log has the reason. Check the outcome before you send the request again.",
    ),
}
"""Title, and what to do: docs/reference/reject-reasons.md is generated from this table."""


_OAUTH_ERRORS: Final = {
    401: "invalid_client",
    429: "temporarily_unavailable",
    503: "temporarily_unavailable",
}
_NOT_IN_OAUTH_TEXT: Final = re.compile(r'[^ -~]|["\\]')


def status_of(code: Code) -> int:
    """The HTTP status of an error."""
    return 422 if code is Code.INVALID_FIELD else int(code) // 100_000


class Problem(msgspec.Struct, omit_defaults=True):
    """The body of every error. `message` repeats `detail` for clients of Alpaca's interface.
    `error` and `error_description` are those of OAuth 2.0, at `/oauth2/token`."""

    type: str
    title: str
    status: int
    detail: str
    code: int
    message: str
    reason: str = ""
    orderId: str = ""
    error: str = ""
    error_description: str = ""


class ApiError(Exception):
    """A request is refused; `detail` is a sentence that says what to do."""

    def __init__(
        self,
        code: Code,
        detail: str = "",
        *,
        reason: str = "",
        order_id: str = "",
        headers: dict[str, str] | None = None,
    ) -> None:
        title, advice = TITLES[code]
        self.code = code
        self.status = status_of(code)
        # A detail may quote bytes of the request that are not UTF-8.
        self.detail = detail.encode(errors="backslashreplace").decode() or f"{title}. {advice}"
        self.headers = headers or {}
        super().__init__(self.detail)
        self.problem = Problem(
            type=f"/errors#{int(code)}",
            title=title,
            status=self.status,
            detail=self.detail,
            code=int(code),
            message=self.detail,
            reason=reason,
            orderId=order_id,
        )

    def for_oauth(self, error: str = "") -> ApiError:
        """Add the fields of RFC 6749, 5.2, unless they are there, and use its status 400."""
        problem = self.problem
        if self.code is Code.INVALID_FIELD:
            self.status = problem.status = 400
        problem.error = problem.error or error or _OAUTH_ERRORS.get(self.status, "invalid_request")
        problem.error_description = _NOT_IN_OAUTH_TEXT.sub("?", self.detail)
        return self
