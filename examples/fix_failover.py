"""Trade steadily over FIX, and check that each order is accepted once and filled once.

    python examples/fix_failover.py ZVZZT 10.00

One session sells a share, and another one buys it, 50 times a second. Kill the leader meanwhile:
the sessions stay, and one answer is late. The exit code is 1 if an order is rejected, or if a
report is missing or repeated. The book must have no order at this price or a better one.

It does not check that a failover has happened. `exchange cluster drill` does.
"""

import argparse
import sys
import time
import uuid
from collections import Counter

from fix_client import ANSWER_S, Session, add_session_options, after, timestamp

NEW, TRADE, REJECTED = "0", "F", "8"
PAUSE_S = 0.02

Reports = Counter[tuple[str, str]]
"""The number of reports by ClOrdID(11) and ExecType(150)."""


def read_until(session: Session, reports: Reports, order_id: str, exec_type: str) -> None:
    is_late = after(ANSWER_S)
    while not reports[order_id, exec_type]:
        if (message := session.receive(is_late)) is None:
            raise ConnectionError(f"order {order_id} has no report after {ANSWER_S:g} s")
        if message[35] == "8":
            reports[message[11], message[150]] += 1
        if message[35] in {"3", "5", "j"} or message.get(150) == REJECTED:
            raise ConnectionError(f"the exchange refuses: {message.get(58)}")


def trade(options: argparse.Namespace) -> int:
    seller = Session(options)
    buyer = Session(argparse.Namespace(**vars(options) | {"sender": options.buyer}))
    for session in (seller, buyer):
        session.log_on({8013: "Y"})
    run, reports, longest_s = uuid.uuid4().hex[:8], Reports(), 0.0
    order = {55: options.symbol, 38: "1", 40: "2", 44: options.price}
    sent = []
    for number in range(options.trades):
        begun_s = time.monotonic()
        pair = ((seller, "2", f"{run}-s{number}"), (buyer, "1", f"{run}-b{number}"))
        for session, side, order_id in pair:
            session.send("D", {11: order_id, 54: side, **order, 60: timestamp()})
            sent.append(order_id)
        for session, _, order_id in pair:
            read_until(session, reports, order_id, TRADE)
        longest_s = max(longest_s, time.monotonic() - begun_s)
        time.sleep(PAUSE_S)
    for session in (seller, buyer):
        session.log_out()
    counts = [reports[order_id, exec_type] for order_id in sent for exec_type in (NEW, TRADE)]
    missing, repeated = counts.count(0), sum(count > 1 for count in counts)
    print(f"{len(sent)} orders: {sum(counts[::2])} accepted, {sum(counts[1::2])} filled")
    print(f"{missing} reports missing, {repeated} repeated")
    print(f"the slowest trade took {1000 * longest_s:.0f} ms")
    return 1 if missing or repeated else 0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("symbol")
    parser.add_argument("price")
    parser.add_argument("--trades", type=int, default=200)
    parser.add_argument("--buyer", default="CLIENT9", help="SenderCompID(49) of the other session")
    add_session_options(parser, sender="CLIENT8", port=9001)
    try:
        return trade(parser.parse_args())
    except OSError as error:
        print(error, file=sys.stderr)
        return 1


if __name__ == "__main__":
    sys.exit(main())
