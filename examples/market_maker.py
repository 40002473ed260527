"""Quote a bid and an offer around the last price, over WebSocket and REST.

    export APCA_API_KEY_ID=... APCA_API_SECRET_KEY=...    # from `exchange users add`
    python examples/market_maker.py AAPL

The stream only wakes the program. Each round reads the position and the open orders from the
exchange and corrects the quotes, so a lost answer or a lost connection needs no other recovery.

The program treats all web orders of its account in this symbol as its own, and cancels them at its
exit. REST has no cancel on disconnect: the quotes stay if the program is killed or cut off.
"""

import argparse
import asyncio
import contextlib
import os
import signal
import sys
from decimal import Decimal
from typing import Any, NamedTuple

import aiohttp

ROUND_S = 0.5
"""A round has at most six requests, and a key may send 1,000 a minute."""
UNREACHABLE = (aiohttp.ClientError, OSError)


class Refused(Exception):
    """The exchange has refused a request; the text says why."""


class Quote(NamedTuple):
    quantity: int
    price: Decimal


def wanted_quotes(
    last: Decimal, tick: Decimal, position: int, options: argparse.Namespace
) -> dict[str, Quote]:
    """The strategy. A long position lowers both quotes, so that it is more likely to be sold."""
    middle = round(last / tick - Decimal(options.ticks * position) / options.max_position)
    room = {"BUY": options.max_position - position, "SELL": options.max_position + position}
    prices = {"BUY": (middle - options.ticks) * tick, "SELL": (middle + options.ticks) * tick}
    return {
        side: Quote(min(options.size, room[side]), price)
        for side, price in prices.items()
        if room[side] > 0 and price > 0
    }


class MarketMaker:
    def __init__(self, http: aiohttp.ClientSession, options: argparse.Namespace) -> None:
        self.http, self.options, self.symbol = http, options, options.symbol
        self.has_news = asyncio.Event()
        self.is_stopping = False
        self.last: Decimal | None = None
        """The last price; None while the stream is down or the instrument does not trade."""
        self.last_line = ""

    async def ask(self, method: str, path: str, body: Any = None) -> Any:
        async with self.http.request(method, f"/v1/{path}", json=body) as answer:
            content = await answer.json(content_type=None)
            if answer.status in (202, 429, 503):
                raise ConnectionError(content.get("detail", "the exchange has not answered yet"))
            if not answer.ok:
                raise Refused(content["detail"])
            return content

    async def run(self) -> None:
        listed = (await self.ask("GET", "instruments"))["instruments"]
        instrument = next((each for each in listed if each["symbol"] == self.symbol), None)
        if instrument is None:
            raise Refused(f"the exchange does not list {self.symbol}")
        reader = asyncio.create_task(self.read_stream(instrument["referencePrice"]))
        try:
            while await self.has_news.wait() and not self.is_stopping:
                self.has_news.clear()
                try:
                    await self.correct_quotes(Decimal(instrument["tickSize"]))
                except (Refused, *UNREACHABLE) as error:
                    self.report(f"trying again: {error}")
                    self.has_news.set()
                await asyncio.sleep(ROUND_S)
        finally:
            reader.cancel()
            await self.cancel_quotes()

    async def read_stream(self, reference_price: str) -> None:
        """Reconnects by itself. aiohttp answers the gateway's pings while this task reads."""
        subscription = {"action": "subscribe", "symbols": [self.symbol], "orders": {}}
        while True:
            with contextlib.suppress(*UNREACHABLE):
                async with self.http.ws_connect("/v1/stream", heartbeat=10) as stream:
                    await stream.send_json(subscription)
                    async for frame in stream:
                        message = frame.json() if frame.type is aiohttp.WSMsgType.TEXT else {}
                        if message.get("type") == "TICK":
                            last = Decimal(message["price"] or reference_price)
                            self.last = last if message["tradingState"] == "TRADING" else None
                        if self.last or message.get("type") == "TICK":
                            self.has_news.set()
            self.last = None
            self.has_news.set()
            await asyncio.sleep(1)

    async def correct_quotes(self, tick: Decimal) -> None:
        # The orders are read first, so the position includes every fill that they show.
        orders = (await self.ask("GET", f"orders?status=OPEN&symbol={self.symbol}"))["orders"]
        holdings = (await self.ask("GET", "portfolio"))["holdings"]
        position = sum(each["quantity"] for each in holdings if each["symbol"] == self.symbol)
        wanted = wanted_quotes(self.last, tick, position, self.options) if self.last else {}
        missing = dict(wanted)
        for order in orders:
            if "session" in order:  # an order of FIX or OUCH
                continue
            quote = Quote(order["quantity"] - order["filledQty"], Decimal(order["price"] or 0))
            if missing.get(order["side"]) == quote:
                del missing[order["side"]]
                continue
            canceled = await self.ask("DELETE", f"orders/{order['orderId']}")
            if canceled["filledQty"] != order["filledQty"]:
                return  # The position has changed, and the stream starts another round.
        refusals = []
        for side, (quantity, price) in missing.items():
            order = {"symbol": self.symbol, "side": side, "quantity": quantity, "price": str(price)}
            try:
                await self.ask("POST", "orders", order | {"postOnly": True})
            except Refused as error:  # The other side may still be possible.
                refusals.append(f"rejected: {error}")
        quotes = [f"{side} {quote.quantity} at {quote.price}" for side, quote in wanted.items()]
        self.report(f"position {position}: {', '.join(quotes + refusals) or 'no quotes'}")

    async def cancel_quotes(self) -> None:
        for _ in range(30):
            with contextlib.suppress(*UNREACHABLE):
                count = (await self.ask("DELETE", f"orders?symbol={self.symbol}"))["canceled"]
                self.report(f"canceled {count} order{'s' * (count != 1)}")
                return
            await asyncio.sleep(1)
        raise Refused("the exchange cannot be reached, and the quotes may still be open")

    def report(self, line: str) -> None:
        if line != self.last_line:
            print(line, flush=True)
        self.last_line = line

    def stop(self) -> None:
        self.is_stopping = True
        self.has_news.set()


async def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("symbol")
    parser.add_argument("--size", type=int, default=100, help="size of each quote, in shares")
    parser.add_argument("--ticks", type=int, default=5, help="half of the spread, in ticks")
    parser.add_argument(
        "--max-position", type=int, default=500, help="largest position, long or short"
    )
    parser.add_argument("--url", default="http://127.0.0.1:8080")
    options = parser.parse_args()
    if min(options.size, options.ticks, options.max_position) < 1:
        parser.error("--size, --ticks and --max-position must be at least 1")
    key_id, secret = os.getenv("APCA_API_KEY_ID"), os.getenv("APCA_API_SECRET_KEY")
    if not key_id or not secret:
        parser.error("set APCA_API_KEY_ID and APCA_API_SECRET_KEY: see `exchange users add`")

    headers = {"APCA-API-KEY-ID": key_id, "APCA-API-SECRET-KEY": secret}
    timeout = aiohttp.ClientTimeout(total=15)
    async with aiohttp.ClientSession(options.url, headers=headers, timeout=timeout) as http:
        maker = MarketMaker(http, options)
        for number in (signal.SIGINT, signal.SIGTERM):
            asyncio.get_running_loop().add_signal_handler(number, maker.stop)
        try:
            await maker.run()
        except (Refused, *UNREACHABLE) as error:
            print(error, file=sys.stderr)
            return 1
    return 0


if __name__ == "__main__":
    sys.exit(asyncio.run(main()))
