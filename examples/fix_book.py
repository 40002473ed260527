"""Subscribe to the book of a symbol over FIX 4.4, and print it after each change.

    python examples/fix_book.py AAPL

The session layer is that of fix_client.py, which must be in the same folder. The program does not
reconnect. After a new Logon, a client subscribes again and gets the whole book.
"""

import argparse
import signal
import sys
from decimal import Decimal

from fix_client import Message, Session, add_session_options

Book = dict[str, dict[Decimal, str]]
"""Shares by price, for the MDEntryType(269) 0 (bids) and 1 (offers)."""


def apply(book: Book, msg_type: str, fields: list[tuple[int, str]]) -> None:
    """A full refresh (W) replaces the book, also later in the session. X changes single prices."""
    entries: list[Message] = []
    for tag, value in fields:
        if tag == (269 if msg_type == "W" else 279):
            entries.append({})
        if entries:
            entries[-1][tag] = value
    if msg_type == "W":
        book.update({"0": {}, "1": {}})
    for entry in entries:
        if entry.get(279) == "2":
            del book[entry[269]][Decimal(entry[270])]
        elif entry[269] in book:
            book[entry[269]][Decimal(entry[270])] = entry[271]


def levels(side: dict[Decimal, str], *, highest_first: bool) -> str:
    prices = sorted(side, reverse=highest_first)
    return ", ".join(f"{side[price]} at {price}" for price in prices) or "none"


def watch(options: argparse.Namespace) -> int:
    session = Session(options)
    session.log_on({})
    signals: list[int] = []
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda received, _: signals.append(received))
    request = {262: "book", 263: "1", 264: str(options.depth), 265: "1"}
    groups = [(267, "2"), (269, "0"), (269, "1"), (146, "1"), (55, options.symbol)]
    session.send("V", request, groups)
    book: Book = {}
    while message := session.receive(lambda: bool(signals)):
        if message[35] in ("W", "X"):
            apply(book, message[35], session.fields)
            bids = levels(book["0"], highest_first=True)
            print(f"bids: {bids}; offers: {levels(book['1'], highest_first=False)}", flush=True)
        elif message[35] in ("Y", "3", "j", "5"):
            session.send("5", {})
            raise ConnectionError(message.get(58, "the exchange has ended the session"))
    session.log_out()
    return 0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("symbol")
    parser.add_argument("--depth", type=int, default=3, help="prices of each side; 0: all")
    add_session_options(parser, sender="MD1", port=9003)
    try:
        return watch(parser.parse_args())
    except OSError as error:
        print(error, file=sys.stderr)
        return 1


if __name__ == "__main__":
    sys.exit(main())
