"""Buy or sell a quantity in slices over REST, with the standard library only.

    export APCA_API_KEY_ID=... APCA_API_SECRET_KEY=...    # from `exchange users add`
    python examples/rest_bot.py buy 300 AAPL --limit 100.50

Each slice first waits at the best price of its own side, which saves the spread if somebody trades
with it. Then the bot cancels it and takes the rest from the other side, up to the limit.
Ctrl-C cancels the waiting order. The exit code is 0 if the whole quantity has traded.
"""

import argparse
import json
import os
import signal
import sys
import time
import uuid
from decimal import Decimal
from http.client import HTTPException
from typing import Any
from urllib.error import HTTPError
from urllib.request import Request, urlopen

RETRY_FOR_S = 60


class Failed(Exception):
    """The exchange has refused a request, or cannot be reached."""


class Api:
    """Requests to /v1. Each is sent again until it has a final answer. That is safe, because
    every order has a clientOrderId: the exchange answers a copy with the first result."""

    def __init__(self, url: str, key_id: str, secret: str) -> None:
        self.url = url
        self.headers = {"APCA-API-KEY-ID": key_id, "APCA-API-SECRET-KEY": secret}
        self.headers["Content-Type"] = "application/json"

    def ask(self, method: str, path: str, body: Any = None) -> Any:
        data = None if body is None else json.dumps(body).encode()
        request = Request(f"{self.url}/v1/{path}", data, self.headers, method=method)
        deadline_s = time.monotonic() + RETRY_FOR_S
        while True:
            try:
                with urlopen(request, timeout=15) as answer:
                    if answer.status != 202:
                        return json.load(answer)
                problem = "the exchange has not answered yet"
            except HTTPError as error:
                is_problem = "json" in error.headers.get_content_type()
                problem = json.load(error)["detail"] if is_problem else str(error)
                if error.status not in (429, 503):
                    raise Failed(problem) from None
            except (OSError, HTTPException) as error:
                problem = str(error)
            if time.monotonic() > deadline_s:
                raise Failed(f"{method} {path} has no result; check your open orders: {problem}")
            print(f"trying again: {problem}", file=sys.stderr, flush=True)
            time.sleep(1)

    def enter(self, **order: Any) -> Any:
        return self.ask("POST", "orders", order | {"clientOrderId": uuid.uuid4().hex})

    def cancel(self, order: Any) -> Any:
        """The order in its final state, which may include a fill just before the cancel."""
        path = f"orders/{order['orderId']}"
        try:
            return self.ask("DELETE", path)
        except Failed:
            order = self.ask("GET", path)
            if order["status"] in ("OPEN", "PARTIALLY_FILLED"):
                raise
            return order


class Bot:
    def __init__(self, api: Api, options: argparse.Namespace) -> None:
        self.api, self.options = api, options
        self.filled, self.value = 0, Decimal(0)
        self.is_stopping = False

    def run(self) -> None:
        options = self.options
        for number in range(1, options.slices + 1):
            due = options.quantity * number // options.slices
            if due > self.filled and not self.is_stopping:
                self.wait_in_the_book(due - self.filled)
            if due > self.filled and not self.is_stopping:
                self.count("took", self.enter(due - self.filled, options.limit, "IOC"))

    def wait_in_the_book(self, quantity: int) -> None:
        quote = self.api.ask("GET", f"quotes/{self.options.symbol}")
        best, choose = (quote["bid"], min) if self.options.side == "buy" else (quote["ask"], max)
        price = choose(Decimal(best or self.options.limit), self.options.limit)
        order = self.enter(quantity, price, "DAY")
        print(f"waiting with {quantity} at {price}", flush=True)
        deadline_s = time.monotonic() + self.options.interval
        while time.monotonic() < deadline_s and not self.is_stopping:
            time.sleep(0.05)
        self.count("got", self.api.cancel(order))

    def enter(self, quantity: int, price: Decimal, time_in_force: str) -> Any:
        return self.api.enter(
            symbol=self.options.symbol,
            side=self.options.side.upper(),
            quantity=quantity,
            price=str(price),
            timeInForce=time_in_force,
        )

    def count(self, verb: str, order: Any) -> None:
        if quantity := order["filledQty"]:
            self.filled += quantity
            self.value += quantity * Decimal(order["avgPrice"])
            print(f"{verb} {quantity} at {order['avgPrice']}", flush=True)

    def stop(self, *_: object) -> None:
        self.is_stopping = True


def positive(text: str) -> Decimal:
    try:
        if Decimal(text) > 0:
            return Decimal(text)
    except ArithmeticError:
        pass
    raise ValueError(text)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("side", choices=["buy", "sell"])
    parser.add_argument("quantity", type=int)
    parser.add_argument("symbol")
    parser.add_argument("--limit", type=positive, required=True, help="limit price")
    parser.add_argument("--slices", type=int, default=3)
    parser.add_argument("--interval", type=float, default=10, help="seconds that a slice rests")
    parser.add_argument("--url", default="http://127.0.0.1:8080")
    options = parser.parse_args()
    key_id, secret = os.getenv("APCA_API_KEY_ID"), os.getenv("APCA_API_SECRET_KEY")
    if not key_id or not secret:
        parser.error("set APCA_API_KEY_ID and APCA_API_SECRET_KEY: see `exchange users add`")

    bot = Bot(Api(options.url, key_id, secret), options)
    signal.signal(signal.SIGINT, bot.stop)
    signal.signal(signal.SIGTERM, bot.stop)
    try:
        bot.run()
    except Failed as error:
        print(error, file=sys.stderr)
    average = f" at an average of {bot.value / bot.filled:.4f}" if bot.filled else ""
    print(f"traded {bot.filled} of {options.quantity} {options.symbol}{average}")
    return 0 if bot.filled == options.quantity else 1


if __name__ == "__main__":
    sys.exit(main())
