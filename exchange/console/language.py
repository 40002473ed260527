"""The words of an order, turned into the body of a request. Pure.

Nothing is guessed: a word that is not understood refuses the whole line, and an order without a
price needs the word `market`.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from typing import Final

from replicated_exchange.exchange.console.answers import Body
from replicated_exchange.exchange.terminal.typed_numbers import ungrouped

SIDES: Final = {"buy": "BUY", "sell": "SELL", "short": "SELL_SHORT"}
_TIMES: Final = {
    **{word: word.upper() for word in ("day", "gtc", "ioc", "fok")},
    **{"opg": "AT_THE_OPEN", "cls": "AT_THE_CLOSE"},
}
_FLAGS: Final = {"hidden": "hidden", "post-only": "postOnly", "aon": "allOrNone"}
_PRICES: Final = {"stop": "stopPrice", "trail": "trailAmount"}
_TRAILS: Final = {"trailAmount", "trailPercent"}
_QUANTITIES: Final = {"show": "displayQuantity", "min": "minQuantity"}
ORDER_WORDS: Final = ("market", *_TIMES, *_FLAGS, *_PRICES, *_QUANTITIES, "midpoint")
CHANGE_WORDS: Final = ("qty", "price", *_PRICES, "day", "gtc")
_ORDER_EXAMPLE: Final = "example: buy 100 AAPL 100.05"
_CHANGE_EXAMPLE: Final = "example: replace 17 qty 50 price 100.10"


class Mistake(Exception):
    """A line cannot be carried out as it is. Nothing was sent."""


def quantity(word: str) -> int:
    digits = ungrouped(word)
    if not re.fullmatch("[0-9]{1,12}", digits) or not int(digits):
        raise Mistake(f"{word!r} is not a quantity: write a whole number above 0, such as 100")
    return int(digits)


def _price(word: str) -> str:
    try:
        digits = ungrouped(word, has_fractions=True)
    except ValueError as error:
        raise Mistake(str(error)) from None
    if not re.fullmatch(r"[0-9]{1,12}(\.[0-9]{1,8})?", digits) or not digits.strip("0."):
        raise Mistake(f"{word!r} is not a price: write a number above 0, such as 100.05")
    return digits


def _set_price(body: Body, word: str, value: str) -> None:
    """Set the price that `word` names. A trail may be a percentage."""
    field = _PRICES.get(word, word)
    if word == "trail" and body.keys() & _TRAILS:
        raise Mistake("'trail' contradicts or repeats an earlier word of the line")
    if word == "trail" and value.endswith("%"):
        field, value = "trailPercent", value[:-1]
    _set(body, field, _price(value), word)


def symbol(word: str, spelled: Callable[[str], str]) -> str:
    if not re.fullmatch("[!-~]{1,8}", word):
        raise Mistake(f"{word!r} is not a symbol: symbols have 1 to 8 characters, such as AAPL")
    return spelled(word)


def order_id(word: str) -> str:
    if not re.fullmatch("R?[0-9]{1,19}", word):
        raise Mistake(f"{word!r} is not the number of an order: `orders` lists them")
    return word


def new_order(side: str, words: Sequence[str], spelled: Callable[[str], str] = str.upper) -> Body:
    """The body of POST /v1/orders for the words behind `buy`, `sell` or `short`."""
    if len(words) < 3:
        raise Mistake(f"give a quantity, a symbol, and a price or `market`; {_ORDER_EXAMPLE}")
    shares, name = quantity(words[0]), symbol(words[1], spelled)
    body: Body = {"side": SIDES[side], "quantity": shares, "symbol": name}
    rest = (part for word in words[2:] if (part := word.lower().removeprefix("@")))
    for word in rest:
        if word in _TIMES:
            _set(body, "timeInForce", _TIMES[word], word)
        elif word == "midpoint":
            _set(body, "book", "MIDPOINT", word)
        elif word in _FLAGS:
            _set(body, _FLAGS[word], True, word)
        elif word in _PRICES:
            _set_price(body, word, _value(word, rest))
        elif word in _QUANTITIES:
            _set(body, _QUANTITIES[word], quantity(_value(word, rest)), word)
        elif word == "market" or not word[0].isalpha():
            _set(body, "price", None if word == "market" else _price(word), word)
        else:
            raise Mistake(f"{word!r} is unknown; an order takes {', '.join(ORDER_WORDS)}")
    if "price" not in body and not body.keys() & {"stopPrice", *_TRAILS}:
        raise Mistake(f"give a price or `market`; {_ORDER_EXAMPLE}")
    if is_market := body.get("price") is None:
        body.pop("price", None)
    kind = "MARKET" if is_market else "LIMIT"
    if "stopPrice" in body:
        kind = "STOP" if is_market else "STOP_LIMIT"
    return body | {"type": "TRAILING_STOP" if body.keys() & _TRAILS else kind}


def change(words: Sequence[str]) -> tuple[str, Body]:
    """The order and the body of PATCH /v1/orders/ID for the words behind `replace`."""
    if len(words) < 2:
        raise Mistake(f"give the order's number and the new values; {_CHANGE_EXAMPLE}")
    body: Body = {}
    rest = (word.lower() for word in words[1:])
    for word in rest:
        if word == "qty":
            _set(body, "quantity", quantity(_value(word, rest)), word)
        elif word == "price" or word in _PRICES:
            _set_price(body, word, _value(word, rest))
        elif word in ("day", "gtc"):
            _set(body, "timeInForce", word.upper(), word)
        else:
            known = ", ".join(CHANGE_WORDS)
            raise Mistake(f"{word!r} is unknown; replace takes {known}; {_CHANGE_EXAMPLE}")
    return order_id(words[0]), body


def _value(word: str, rest: Iterator[str]) -> str:
    if (value := next(rest, None)) is None:
        raise Mistake(f"`{word}` must be followed by a number")
    return value


def _set(body: Body, field: str, value: str | int | None, word: str) -> None:
    if field in body:
        raise Mistake(f"{word!r} contradicts or repeats an earlier word of the line")
    body[field] = value
