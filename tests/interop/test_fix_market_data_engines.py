"""QuickFIX and QuickFIX/J, with their dictionaries and every check on, build books from W and X in
all three versions. The leader is killed meanwhile, and the books must equal those of the feed."""

from __future__ import annotations

import asyncio
from collections import Counter, defaultdict
from contextlib import asynccontextmanager
from importlib.util import find_spec

import pytest
from fix_quickfix import LONGEST_S, VERSIONS, QuickFix

from bench.peers.jvm import java_line
from bench.peers.replicator import NotInstalled
from replicated_exchange.exchange.config.settings import line_settings
from replicated_exchange.exchange.connections.http_client import get_json
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.fix_subscriber import Replicas
from replicated_exchange.harness.local import WITH_FIX_MARKET_DATA, local_exchange, wait_for
from replicated_exchange.harness.trading.traders import Trader
from replicated_exchange.marketdata.glimpse_client import BooksFromSnapshot
from replicated_exchange.oms.price import format_price

pytestmark = pytest.mark.interop

SYMBOLS = ("AAPL", "MSFT")
DEPTHS = (0, 3)
NAMES = {f"MD{number}": version for number, version in enumerate(VERSIONS, 1)}
JAVA_SETTINGS = """
[DEFAULT]
ConnectionType=initiator
NonStopSession=Y
TargetCompID=EXCH
HeartBtInt=10
ReconnectInterval=1
ResetOnLogon=Y
UseDataDictionary=Y
ValidateIncomingMessage=Y
ValidateFieldsOutOfOrder=Y
ValidateFieldsHaveValues=Y
ValidateUserDefinedFields=Y
ValidateUnorderedGroupFields=Y
AllowUnknownMsgFields=N
RejectInvalidMessage=Y
SocketConnectHost={address.host}
SocketConnectPort={address.port}
FileLogPath={folder}
[SESSION]
SenderCompID=MD1
BeginString=FIX.4.2
DataDictionary=FIX42.xml
[SESSION]
SenderCompID=MD2
BeginString=FIX.4.4
DataDictionary=FIX44.xml
[SESSION]
SenderCompID=MD3
BeginString=FIXT.1.1
DefaultApplVerID=FIX.5.0SP2
TransportDataDictionary=FIXT11.xml
AppDataDictionary=FIX50SP2.xml
"""


@asynccontextmanager
async def an_exchange(folder, keys=""):
    sessions = "".join(
        f'\n[[market_data_sessions]]\ncomp_id = "{name}"\n{keys}\n' for name in NAMES
    )
    async with local_exchange(folder, WITH_FIX_MARKET_DATA, more=sessions) as local:
        yield local


async def operate(local, *words):
    line = [*local._command(), *words, "--config", str(local.config.source)]
    child = await asyncio.create_subprocess_exec(*line, stdout=asyncio.subprocess.DEVNULL)
    assert await child.wait() == 0, words


async def trade_and_compare(local, books_of_engine):
    """`books_of_engine()` has (session, depth, symbol) -> bids, offers, shares traded."""
    addresses = local.config.addresses
    feed = BooksFromSnapshot(
        line_settings(local.config),
        addresses.glimpse[0],
        "GLIMPS",
        "password",
        rerequest=addresses.rerequest[0],
    )
    await feed.start()
    traders = [Trader(f"CLIENT{n}", addresses.fix[0], n, SYMBOLS, rate_per_s=150) for n in (1, 2)]
    await asyncio.gather(*(trader.start() for trader in traders))
    book = feed.depth.book("AAPL")

    async def trades_go_on():
        volume = book.volume + 3_000
        await wait_for(lambda: book.volume > volume, "further trades happen", 60)

    await trades_go_on()
    await local.kill(f"node-{await local.leader()}")
    await local.leader()
    await trades_go_on()
    await operate(local, "market", "auction", "AAPL")
    await asyncio.sleep(1.5)  # an imbalance is published each second
    await operate(local, "market", "resume", "AAPL")
    await trades_go_on()
    await asyncio.gather(*(trader.stop_trading() for trader in traders))
    await asyncio.gather(*(trader.stop() for trader in traders))
    busted = book.trades(1)[0]
    await operate(local, "bust", str(busted.match_number))
    await wait_for(lambda: busted not in book.trades(), "the feed has the bust", 30)

    def wanted():
        books = {}
        for symbol in SYMBOLS:
            one = feed.depth.book(symbol)
            shares = one.volume + (busted.shares if one is book else 0)
            for depth in DEPTHS:
                sides = [one.levels(side, depth or None) for side in "BS"]
                bids, offers = ([(format_price(p), *rest) for p, *rest in s] for s in sides)
                books |= {(name, depth, symbol): (bids, offers, shares) for name in NAMES}
        return books

    async def agrees():
        return await books_of_engine() == wanted()

    try:
        await wait_for(agrees, "the books are equal", 30, poll_s=0.2)
    finally:
        assert await books_of_engine() == wanted()
        await feed.close()
    assert feed.failure is None
    assert len(book.bids()) + len(book.asks()) > 6
    rows = await get_json(addresses.fix_market_data_http[0], "/sessions", scaled(2))
    assert {row["comp_id"]: row["version"] for row in rows} == NAMES
    assert "rejected" not in (local.config.data_dir / "log/gateway-market-data.log").read_text()


async def test_quickfix_builds_the_books_of_the_feed(tmp_path):
    if find_spec("quickfix") is None:
        pytest.skip("QuickFIX is missing: pip install 'quickfix>=1.16'")
    async with an_exchange(tmp_path / "exchange") as local:
        address = local.config.addresses.fix_market_data[0]
        engines = {
            name: QuickFix(VERSIONS[version], name, address, tmp_path / name, "ResetOnLogon=Y")
            for name, version in NAMES.items()
        }

        async def books():
            found = {}
            for name, engine in engines.items():
                replicas = Replicas()
                for message in engine.heard:
                    replicas.take(message.fields)
                for depth in DEPTHS:
                    for symbol in SYMBOLS:
                        one = replicas[str(depth), symbol]
                        shares = sum(shares for _, shares in one.trades)
                        found[name, depth, symbol] = one.levels("0"), one.levels("1"), shares
            return found

        try:
            for name, engine in engines.items():
                await engine.start()
                is_42 = NAMES[name] == "FIX.4.2"
                types = [[(269, each)] for each in "01245789" + ("" if is_42 else "AB")]
                for request, depth, update_type in ((0, 0, 1), (3, 3, 1), ("full", 2, 0)):
                    head = [(262, request), (263, 1), (264, depth), (265, update_type)]
                    engine.send("V", [*head, (267, types), (146, [[(55, s)] for s in SYMBOLS])])
                engine.send("V", [(262, "y"), *head[1:], (267, types), (146, [[(55, "NONE")]])])
                engine.send("c", [(320, "d"), (321, 3)])
                if not is_42:
                    engine.send("x", [(320, "l"), (559, 4), (263, 1)])
                engine.send("g", [(335, "m"), (263, 0)])
                engine.send("e", [(324, "s"), (55, "AAPL"), (263, 1)])
                await engine.answer("f")
            await trade_and_compare(local, books)
        finally:
            await asyncio.gather(*(engine.stop() for engine in engines.values()))
    for name, engine in engines.items():
        assert engine.complaints([r"Logon contains ResetSeqNumFlag=Y.*"]) == []
        assert engine.logons == 1
        counts = Counter(message.msg_type for message in engine.heard)
        assert (counts["Y"], counts["d"], counts["f"], counts["h"]) == (1, 8, 3, 1)
        assert counts["y"] == (NAMES[name] != "FIX.4.2")
        has_imbalance = any((269, "A") in message.fields for message in engine.heard)
        assert has_imbalance == (NAMES[name] != "FIX.4.2")


async def test_quickfixj_builds_the_books_of_the_feed(tmp_path):
    try:
        line = java_line("BookSubscriber")
    except NotInstalled as missing:
        pytest.skip(str(missing))
    async with an_exchange(tmp_path / "exchange", "extension_packs = false") as local:
        address, settings = local.config.addresses.fix_market_data[0], tmp_path / "quickfixj.cfg"
        settings.write_text(JAVA_SETTINGS.format(address=address, folder=tmp_path / "log"))
        pipes = dict.fromkeys(("stdin", "stdout"), asyncio.subprocess.PIPE)
        java = await asyncio.create_subprocess_exec(*line, str(settings), **pipes)
        counts = Counter()

        async def books():
            java.stdin.write(b"\n")
            sides = defaultdict(list)
            while (words := (await java.stdout.readuntil()).decode().split()) != ["end"]:
                if words[0] == "count":
                    counts[" ".join(words[1:-1])] = int(words[-1])
                else:
                    sides[" ".join(words[1:5])].append((words[5], *map(int, words[6:])))
            keys = (
                (name, depth, symbol) for name in NAMES for depth in DEPTHS for symbol in SYMBOLS
            )
            texts = {key: " ".join(map(str, key)) for key in keys}
            return {
                key: (sides[f"{text} 0"][::-1], sides[f"{text} 1"], counts[f"{text} shares"])
                for key, text in texts.items()
            }

        async def has_subscribed():
            await books()
            return all(counts[f"{name} d"] == 8 for name in NAMES)

        try:
            await wait_for(has_subscribed, "QuickFIX/J has subscribed", LONGEST_S, poll_s=0.2)
            await trade_and_compare(local, books)
        finally:
            java.stdin.close()
            assert await asyncio.wait_for(java.wait(), LONGEST_S) == 0
    assert counts["misfits"] == 0
    for name, version in NAMES.items():
        assert (counts[f"{name} W"], counts[f"{name} f"]) == (16, 10)
        assert counts[f"{name} y"] == (version != "FIX.4.2")
    logs = "".join(path.read_text() for path in (tmp_path / "log").glob("*.log"))
    assert "\x0135=X\x01" in logs
    assert "\x0135=3\x01" not in logs
    assert "\x0135=j\x01" not in logs
