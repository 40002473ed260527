"""The exceptions of a trader (docs/use/bot.md)."""

from __future__ import annotations


class ExchangeError(Exception):
    """The base of all errors that come from the exchange or from the connection to it."""


class Rejected(ExchangeError):
    """The exchange has refused a request, which has changed nothing. The text is its sentence.

    `code` is the error code of docs/connect/rest.md. A rejected order also has a `reason`, such as
    "PRICE_OFF_GRID", and an `order_id`.
    """

    def __init__(self, text: str, code: int = 0, reason: str = "", order_id: str = "") -> None:
        super().__init__(text)
        self.code, self.reason, self.order_id = code, reason, order_id


class Unavailable(ExchangeError):
    """No gateway has served the request in time. The request has changed nothing."""


class OutcomeUnknown(ExchangeError):
    """The request has no result yet, and may still take effect. It is safe to repeat it with
    `client_order_id`: on the same trading day, and for an order also later. A restarted program
    that has chosen the ID itself must then give `first_sent`, too.
    After a long outage the copy may raise Rejected with EXCHANGE_WAS_AWAY."""

    def __init__(self, text: str, client_order_id: str = "") -> None:
        super().__init__(text)
        self.client_order_id = client_order_id


class UpdatesLost(ExchangeError):
    """The gateway no longer keeps the next updates, or a restore from a backup has undone some. The
    trader has reloaded its open orders. The updates continue after `sequence`."""

    def __init__(self, text: str, sequence: int | str = 0) -> None:
        super().__init__(text)
        self.sequence = sequence
