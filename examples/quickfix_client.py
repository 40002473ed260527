"""Enter one immediate-or-cancel order with QuickFIX, and print its reports.

    python examples/quickfix_client.py examples/quickfix.cfg sell 100 AAPL 100.00

QuickFIX sends heartbeats, reconnects and recovers messages. The order never rests, so there is
nothing to cancel at the exit. The exit code is 1 after a rejection or without an answer.
"""

import argparse
import os
import queue
import sys
import uuid
from typing import Any

import quickfix

EXEC_TYPES = {"0": "new", "F": "trade", "4": "canceled", "8": "rejected"}
ANSWER_S = 15


class Client(quickfix.Application):  # type: ignore[misc]
    """QuickFIX calls these methods in its own thread."""

    def __init__(self) -> None:
        super().__init__()
        self.logons: queue.Queue[Any] = queue.Queue()
        self.messages: queue.Queue[dict[str, str]] = queue.Queue()

    def onLogon(self, session: Any) -> None:
        self.logons.put(session)

    def fromApp(self, message: Any, session: Any) -> None:
        fields = message.toString().rstrip("\x01").split("\x01")
        self.messages.put(dict(field.split("=", 1) for field in fields))

    fromAdmin = fromApp

    def ignore(self, *_: Any) -> None:
        pass

    onCreate = onLogout = toAdmin = toApp = ignore


def trade(client: Client, options: argparse.Namespace) -> int:
    session = client.logons.get(timeout=ANSWER_S)
    order_id = uuid.uuid4().hex[:12]
    order = quickfix.Message()
    order.getHeader().setField(quickfix.MsgType("D"))
    order.setField(quickfix.TransactTime())
    fields = {11: order_id, 55: options.symbol, 54: "1" if options.side == "buy" else "2"}
    fields |= {38: str(options.quantity), 40: "2", 44: options.price, 59: "3"}
    for tag, value in fields.items():
        order.setField(tag, value)
    quickfix.Session.sendToTarget(order, session)
    while True:
        message = client.messages.get(timeout=ANSWER_S)
        if message["35"] in ("3", "j"):
            print(f"the exchange has refused a message: {message.get('58')}", file=sys.stderr)
            return 1
        if message["35"] == "8" and message["11"] == order_id:
            what = EXEC_TYPES.get(message["150"], f"ExecType {message['150']}")
            what += f" {message['32']} at {message['31']}" if message["150"] == "F" else ""
            print(f"{what}: {message.get('58') or message['14'] + ' filled'}")
            if message["151"] == "0":
                return int(message["150"] == "8")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("configuration")
    parser.add_argument("side", choices=["buy", "sell"])
    parser.add_argument("quantity", type=int)
    parser.add_argument("symbol")
    parser.add_argument("price")
    options = parser.parse_args()
    settings, client = quickfix.SessionSettings(options.configuration), Client()
    store = quickfix.FileStoreFactory(settings)
    initiator = quickfix.SocketInitiator(client, store, settings)
    initiator.start()
    try:
        return trade(client, options)
    except queue.Empty:
        print(f"the exchange has not answered for {ANSWER_S} s", file=sys.stderr)
        return 1
    finally:
        initiator.stop()


if __name__ == "__main__":
    exit_code = main()
    # On Python 3.15, a C++ destructor of quickfix 1.16 aborts a process that exits normally.
    sys.stdout.flush()
    os._exit(exit_code)
