"""A user's program that patches its process before the first import (test_users_process.py)."""

import asyncio
import decimal
import logging
import logging.config
import sys
import time
from contextlib import ExitStack
from decimal import Decimal
from unittest import mock

import freezegun
import nest_asyncio
import time_machine

started_s, patches = time.time(), ExitStack()
nest_asyncio.apply(asyncio.new_event_loop())
sleeps = [patches.enter_context(mock.patch(name)) for name in ("asyncio.sleep", "time.sleep")]
if sys.argv[1] == "freezegun":
    patches.enter_context(freezegun.freeze_time("2024-01-02"))
else:
    patches.enter_context(time_machine.travel(started_s + 2 * 86_400, tick=False))
    for name in ("monotonic", "monotonic_ns", "clock_gettime", "clock_gettime_ns"):
        patches.enter_context(mock.patch(f"time.{name}", return_value=1))
for context in (decimal.DefaultContext, decimal.getcontext()):
    context.prec, context.rounding = 2, decimal.ROUND_UP
    context.traps = dict.fromkeys(context.traps, True)
logging.disable()
sys.stdin = sys.stdout = None

from replicated_exchange import Exchange, Strategy, connect  # noqa: E402


class Buyer(Strategy):
    def on_start(self):
        self.buy("AAPL", 1, self.quote("AAPL").ask)


with Exchange(accounts={"ANN": "12345.67", "HOUSE": {}}) as exchange:
    logging.config.dictConfig({"version": 1})  # disables all loggers that exist
    with connect(exchange.web_url, *exchange.credentials("ANN")[2:]) as ann:
        assert ann.cash() == Decimal("12345.67")
        assert ann.buy("AAPL", 1, 100.26).price == Decimal("100.26")
        exchange.trader("HOUSE").sell("AAPL", 5, 100.29)
        exchange.settle()
        assert ann.quote("AAPL").middle == Decimal("100.275")
        ann.run(Buyer(), symbols=["AAPL"], minutes=0.001)  # only a timer ends it
        assert ann.orders()[-1].price == Decimal("100.29")

        leader = exchange.kill_leader()
        log = exchange.folder / f"data/log/{leader}.log"
        size = log.stat().st_size
        exchange.restart(leader)
        assert log.stat().st_size > size > 0

        times = [exchange.now]
        assert not any(each.called for each in sleeps), [each.mock_calls for each in sleeps]
        patches.close()
        ann.buy("AAPL", 1, 100.29)
        times += [exchange.now, *(fill.time for fill in ann.fills())]
        assert [started_s < each.timestamp() < started_s + 3_600 for each in times] == [True] * 4
assert decimal.getcontext().prec == 2
assert not any(decimal.getcontext().flags.values())
