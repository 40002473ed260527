"""A user's test with a stock QuickFIX initiator and the fixture `exchange`. It uses nothing of this
suite, so it also runs in any folder beside an installed wheel."""

import ctypes
import queue
import sys

import pytest

quickfix = pytest.importorskip("quickfix")
pytestmark = pytest.mark.interop

# On Python 3.15, a C++ destructor of quickfix 1.16 aborts the process at its exit. This handler
# runs after Python has finished, and ends the process with its exit code before that destructor.
LIBC = ctypes.CDLL(None)
LIBC.on_exit(LIBC._exit, None)

SETTINGS = """[DEFAULT]
ConnectionType=initiator
HeartBtInt=30
NonStopSession=Y
DataDictionary={prefix}/share/quickfix/FIX44.xml
[SESSION]
BeginString=FIX.4.4
SenderCompID=CLIENT2
TargetCompID=EXCH
SocketConnectHost={address.host}
SocketConnectPort={address.port}
"""


class Client(quickfix.Application):
    def __init__(self):
        super().__init__()
        self.logons, self.reports = queue.Queue(), queue.Queue()

    def onLogon(self, session):
        self.logons.put(session)

    def fromApp(self, message, session):
        self.reports.put({tag: message.getField(tag) for tag in (150, 14)})

    def ignore(self, *_):
        pass

    onCreate = onLogout = toAdmin = toApp = fromAdmin = ignore


def test_quickfix_buys_after_the_leader_was_killed(exchange, tmp_path):
    file = tmp_path / "initiator.cfg"
    file.write_text(SETTINGS.format(prefix=sys.prefix, address=exchange.fix_address))
    client, settings = Client(), quickfix.SessionSettings(str(file))
    store = quickfix.MemoryStoreFactory()
    initiator = quickfix.SocketInitiator(client, store, settings)
    initiator.start()
    try:
        session = client.logons.get(timeout=30)
        ask = exchange.trader("ACC1").sell("AAPL", 10, "100.00")
        exchange.kill_leader()
        order = quickfix.Message()
        order.getHeader().setField(quickfix.MsgType("D"))
        order.setField(quickfix.TransactTime())
        for tag, value in {11: "one", 55: "AAPL", 54: "1", 38: "10", 40: "2", 44: "100"}.items():
            order.setField(tag, value)
        quickfix.Session.sendToTarget(order, session)
        reports = [client.reports.get(timeout=30) for _ in range(2)]
        assert reports == [{150: "0", 14: "0"}, {150: "F", 14: "10"}]
        assert ask.wait(30).filled == 10
    finally:
        initiator.stop()
