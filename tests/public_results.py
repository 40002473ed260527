"""Prints the shapes of the public results as JSON (docs/internals/compatibility-tests.md).

    RELEASE/.venv/bin/python -P tests/public_results.py > COMMIT-results.json

records a release for tests/exchange/releases. With names of parts as arguments, it runs only those.
Each part uses the program as the manual describes it, in virtual time, and names each result.

A shape has the types at each path into a result: `.name` is an attribute, `[name]` a key, and `[]`
any item of a list. A record counts as the type of Python from which it is derived.
"""

from __future__ import annotations

import inspect
import json
import re
import subprocess
import sys
from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import chdir, redirect_stdout
from datetime import datetime
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import ClassVar

import aiohttp

import replicated_exchange
from replicated_exchange import CommandFailed, Exchange, Rejected
from replicated_exchange.backtest import Settings, Strategy, backtest

NONE = "None"
Shape = dict[str, str]
"""The types at each path, such as {".fills[].price": "float", ".flow": "None dict"}."""
_NAME = re.compile(r"[A-Za-z_][\w-]*")
"""Other keys are data, such as dates, numbers of nodes and sentences. They share the path [*]."""


def _is_ours(kind: type) -> bool:
    return kind.__module__.partition(".")[0] == "replicated_exchange"


def _type_of(value) -> str:
    if isinstance(value, datetime):
        return "datetime" if value.tzinfo else "naive-datetime"
    kind = next(each for each in type(value).__mro__ if not _is_ours(each))
    return NONE if value is None else kind.__name__


def _parts_of(value) -> Iterator[tuple[str, object]]:
    if _type_of(value) == "DataFrame":
        yield ".index", value.index.to_list()
        yield from ((f"[{name}]", column.to_list()) for name, column in value.items())
    elif isinstance(value, Mapping):
        for key, each in value.items():
            yield f"[{key if _NAME.fullmatch(str(key)) else '*'}]", each
    elif isinstance(value, list | tuple) and not hasattr(value, "_fields"):
        yield from (("[]", each) for each in value)
    if _is_ours(type(value)):
        # A dict of columns serves its attributes without listing them.
        for name in {*dir(value), *inspect.get_annotations(type(value))}:
            if name[0] != "_" and hasattr(value, name) and not callable(getattr(value, name)):
                yield f".{name}", getattr(value, name)


def _walk(value, path: str = "", outer: tuple[int, ...] = ()) -> Iterator[tuple[str, str]]:
    yield path, _type_of(value)
    if id(value) not in outer:
        for step, part in _parts_of(value):
            yield from _walk(part, path + step, (*outer, id(value)))


def _collected(found: Iterator[tuple[str, str]]) -> Shape:
    types = defaultdict(set)
    for path, name in found:
        types[path].add(name)
    return {path: " ".join(sorted(types[path])) for path in sorted(types)}


def shape_of(value) -> Shape:
    return _collected(_walk(value))


def _declared(schema: dict, schemas: dict, path: str = "") -> Iterator[tuple[str, str]]:
    """The paths and types of a schema of OpenAPI. `schemas` lacks those that are being read."""
    if name := schema.get("$ref", "").rpartition("/")[2]:
        others = {key: each for key, each in schemas.items() if key != name}
        yield from _declared(schemas.get(name, {}), others, path)
    for each in (*schema.get("anyOf", ()), *schema.get("oneOf", ())):
        yield from _declared(each, schemas, path)
    names = schema.get("type", [])
    for name in [names] if isinstance(names, str) else names:
        yield path, NONE if name == "null" else name
    for value in schema.get("enum", ()):
        yield path, {str: "string", int: "integer", type(None): NONE}[type(value)]
    parts = {f"[{key}]": each for key, each in schema.get("properties", {}).items()}
    parts |= {"[]": schema.get("items"), "[*]": schema.get("additionalProperties")}
    for step, each in parts.items():
        if isinstance(each, dict):
            yield from _declared(each, schemas, path + step)


def declared_shapes(document: dict) -> Iterator[tuple[str, Shape]]:
    """The answers that an OpenAPI file promises for the success of each route."""
    schemas = document["components"]["schemas"]
    for route, operations in document["paths"].items():
        for method, operation in operations.items():
            for status, answer in operation["responses"].items():
                if status[0] == "2" and (body := answer.get("content", {}).get("application/json")):
                    shape = _collected(_declared(body["schema"], schemas))
                    yield f"OpenAPI: {method.upper()} {route} {status}", shape


def breaks(old: Mapping[str, Shape], new: Mapping[str, Shape]) -> Iterator[str]:
    """The differences that can stop a program. Results and paths may be added, a value may cease
    to be None, and one that was only seen as None may have any type."""
    for name, shape in old.items():
        for path, types in shape.items():
            now = new.get(name, {}).get(path, "missing")
            is_filled = types == NONE and now != "missing"
            if not (is_filled or now in (types, " ".join(sorted({*types.split()} - {NONE})))):
                yield f"{name}{path} was {types}, and is {now}"


# --- backtests ------------------------------------------------------------------------------------

FLOW = (
    "34200.0,1,1,100,499900,1\n34200.0,1,2,500,500100,-1\n34202.0,1,3,200,499900,1\n"
    "34204.0,4,1,100,499900,1\n34206.0,4,3,60,499900,1\n34208.0,3,2,500,500100,-1\n"
)
BARS = "Date,Open,High,Low,Close,Volume\n" + "".join(
    f"2024-{month:02}-{day},{price},{price + 2},{price - 2},{price + 1},100000\n"
    for month, day, price in [(1, 10, 50), (1, 11, 51), (1, 12, 49), (3, 12, 53), (6, 12, 52)]
)


class Observer(Strategy):
    """Causes each event, and keeps the arguments of the handlers and the answers to its calls."""

    depth = 2
    options: ClassVar = {}

    def __init__(self) -> None:
        self.seen = defaultdict(list)
        self.has_traded = False

    def trade(self) -> None:
        if not self.has_traded:
            self.has_traded = True
            self.seen["buy"].append(self.buy("DEMO", 10, "market", **self.options))
            self.buy("DEMO", 1, 48).cancel()
            self.buy("DEMO", 900_000, 48)

    def on_start(self) -> None:
        self.after(1, self.trade)

    def on_quote(self, quote) -> None:
        self.seen["on_quote"].append(quote)

    def on_trade(self, trade) -> None:
        self.seen["on_trade"].append(trade)

    def on_cancel(self, order) -> None:
        self.seen["on_cancel"].append(order)

    def on_reject(self, order, reason) -> None:
        self.seen["on_reject"].append({"order": order, "reason": reason})

    def on_fill(self, order, fill) -> None:
        self.seen["on_fill"].append({"order": order, "fill": fill})
        for name in ("symbols", "cash", "equity", "time", "now", "seconds_left"):
            if hasattr(self, name):
                self.seen[name].append(getattr(self, name))
        for name in ("orders", "quote", "tick_size", "position"):
            self.seen[name].append(getattr(self, name)("DEMO"))


class BarObserver(Observer):
    """Adds the handler and the options that are new in release 0.5."""

    options: ClassVar = {"stop_loss": 40, "time_in_force": "gtc", "client_order_id": "entry"}

    def on_bar(self, bar) -> None:
        self.seen["on_bar"].append(bar)
        self.seen["bars"].append(self.bars("DEMO", 2))


def _of_a_run(name: str, result, strategy: Observer) -> Iterator[tuple[str, Shape]]:
    yield f"{name}: Result", shape_of(result)
    for call, values in sorted(strategy.seen.items()):
        yield f"{name}: Strategy.{call}", shape_of(values)


def flow() -> Iterator[tuple[str, Shape]]:
    Path("DEMO.csv").write_text(FLOW)
    result = backtest(strategy := Observer(), Settings(flow="DEMO.csv", symbols=["DEMO"]))
    yield from _of_a_run("backtest on flow", result, strategy)


def bars() -> Iterator[tuple[str, Shape]]:
    Path("DEMO.csv").write_text(BARS)
    series = replicated_exchange.read_bars("DEMO.csv")
    documented = [{"symbol": each.symbol, "notes": each.notes} for each in series.values()]
    yield "read_bars", shape_of(documented)
    result = backtest(strategy := BarObserver(), Settings(bars=series))
    yield from _of_a_run("backtest on bars", result, strategy)


# --- the embedded exchange ------------------------------------------------------------------------


def _traded_exchange() -> Exchange:
    """ACC2 has bought 40 AAPL of ACC1, and both have open orders."""
    exchange = Exchange(start="2027-03-01T10:00", seed=1, positions={"ACC1": {"AAPL": 500}})
    exchange.run("accounts type ACC2 margin")
    exchange.trader("ACC1").sell("AAPL", 100, "100.00", time_in_force="gtc")
    exchange.trader("ACC2").buy("AAPL", 40, "100.00")
    exchange.trader("ACC2").buy("AAPL", 10, "99.00", take_profit="105.00", stop_loss="95.00")
    exchange.advance(seconds=2)
    exchange.settle()
    return exchange


def _raised(kind: type[Exception], action, *arguments) -> Exception:
    try:
        action(*arguments)
    except kind as error:
        return error
    raise AssertionError(f"{arguments} has not raised {kind.__name__}")


def client() -> Iterator[tuple[str, Shape]]:
    with _traded_exchange() as exchange:
        trader = exchange.trader("ACC2")
        order = trader.buy("AAPL", 5, "98.00")
        yield "Trader.buy", shape_of([order, trader.buy("AAPL", 5, "market")])
        yield "Trader.replace", shape_of(trader.replace(order, 6, "98.50"))
        yield "Trader.cancel", shape_of(trader.cancel(order))
        yield "Trader.wait", shape_of(trader.wait(order))
        yield "Trader.order", shape_of(trader.order(order.id))
        yield "Trader.updates", shape_of([*trader.updates(after=0, timeout=1)])
        yield "Rejected", shape_of(_raised(Rejected, trader.buy, "AAPL", 1, "99.001"))
        for name in ("account", "url", "is_connected", "sequence"):
            yield f"Trader.{name}", shape_of(getattr(trader, name))
        for name in ("open_orders", "orders", "fills", "portfolio", "positions", "cash"):
            yield f"Trader.{name}", shape_of(getattr(trader, name)())
        yield "Trader.instruments", shape_of(trader.instruments())
        for name in ("position", "quote", "book", "trades", "candles"):
            yield f"Trader.{name}", shape_of(getattr(trader, name)("AAPL"))
        for name in ("watch_quotes", "watch_books"):
            yield f"Trader.{name}", shape_of([*getattr(trader, name)("AAPL", timeout=1)])
        yield "Trader.cancel_all", shape_of(trader.cancel_all())


def embedded() -> Iterator[tuple[str, Shape]]:
    with _traded_exchange() as exchange:
        for name in ("now", "services", "running", "leader", "fix_addresses", "operations_url"):
            yield f"Exchange.{name}", shape_of(getattr(exchange, name))
        for name in ("folder", "config_path"):
            yield f"Exchange.{name}", shape_of(getattr(exchange, name))
        yield "Exchange.address", shape_of(exchange.address("itch"))
        yield "Exchange.credentials", shape_of(exchange.credentials("ACC1"))
        yield "Exchange.partition_of", shape_of(exchange.partition_of("AAPL"))
        events = exchange.events(1_000)
        for kind in sorted({each["event"]["type"] for each in events}):
            of_the_kind = [each for each in events if each["event"]["type"] == kind]
            yield f"Exchange.events: {kind}", shape_of(of_the_kind)
        yield "Exchange.provoke", shape_of(exchange.provoke("fill", "ACC1", quantity=10))
        yield "CommandFailed", shape_of(_raised(CommandFailed, exchange.run, "market halt NONE"))
        yield "Exchange.kill_leader", shape_of(exchange.kill_leader())


# --- JSON -----------------------------------------------------------------------------------------

COMMANDS = """
    status; sessions; book AAPL; orders --all; trades; config check; cluster hash;
    cluster nodes list; cluster upgrade; cluster snapshot; cluster access list;
    accounts list; accounts show ACC2; accounts margin ACC2; accounts payment-limit;
    accounts deposit ACC2 100; accounts withdraw ACC2 10; accounts transfer ACC2 ACC3 --cash 5;
    accounts add NEW --firm F --cash 1000; accounts block-payouts NEW; accounts allow-payouts NEW;
    instruments add WIND --reference-price 20; instruments list; users add olga --role operator;
    users list; users signup show; fees show; risk show ACC2; risk marks; risk calls;
    risk kill-switch --account ACC3; risk kill-switch --list; risk reinstate --account ACC3;
    market halt MSFT; market status; market resume MSFT; market fair-access show;
    report orders; report trades; report executions; report volume; report fill-rate;
    report quality; compliance alerts settings; compliance kyc list; compliance approvals list;
    records store status; records events range; audit keys; audit list --all;
    clearing obligations; market end-day; accounts statement ACC2; clearing settle;
    clearing status; clearing rules; clearing balances ACC2; clearing transfers ACC2;
    clearing confirmations ACC2; clearing fails; clearing debts; clearing check;
    backup saved; recovery verify saved; cluster transfer-leader
"""
BUYER = """from replicated_exchange import Strategy

class Buyer(Strategy):
    def on_start(self):
        self.after(3, lambda: self.buy("DEMO", 10, "market"))
"""
ROUTES = """
    /v1/orders /v1/portfolio /v1/portfolio/history /v1/statement /v1/fees
    /v1/closes?symbols=AAPL /v2/account /v2/assets /v2/clock /v2/positions
    /v2/orders?status=all&nested=true /v2/account/activities /v1/orders/1
"""
MARKET_DATA_ROUTES = "/book/AAPL /trades/AAPL /v1/history/AAPL?interval=1m"


def commands() -> Iterator[tuple[str, Shape]]:
    with _traded_exchange() as exchange:
        for command in map(str.strip, COMMANDS.split(";")):
            yield f"exchange {command}", shape_of(exchange.run(command))
    Path("DEMO.csv").write_text(BARS)
    Path("buyer.py").write_text(BUYER)
    for options in ("--bars DEMO.csv", "--symbols DEMO --minutes 0.1"):
        line = [sys.executable, "-Pm", "replicated_exchange", "backtest", "buyer.py", "--json"]
        printed = subprocess.check_output([*line, *options.split()])
        yield f"exchange backtest {options}", shape_of(json.loads(printed))


async def _stream_messages(http: aiohttp.ClientSession, url: str) -> dict[str, list]:
    """By their type, until the first heartbeat."""
    order = {"symbol": "AAPL", "side": "BUY", "quantity": 1, "price": "100.00"}
    wanted = {"symbols": ["AAPL", "NONE"], "books": ["AAPL"], "orders": {"after": 0}}
    messages = defaultdict(list)
    async with http.ws_connect(f"{url}/v1/stream") as stream:
        await stream.send_json({"action": "subscribe", **wanted})
        await stream.send_json({"action": "enter", "id": 1, "order": order})
        while "HEARTBEAT" not in messages:
            message = await stream.receive_json()
            messages[message["type"]].append(message)
    return messages


async def _of_the_web(exchange: Exchange, key) -> dict[str, Shape]:
    headers = {"APCA-API-KEY-ID": key.key_id, "APCA-API-SECRET-KEY": key.secret}
    market_data = "http://{}:{}".format(*exchange.address("marketdata_http"))
    shapes = {}
    async with aiohttp.ClientSession(headers=headers) as http:
        for url, routes in ((exchange.web_url, ROUTES), (market_data, MARKET_DATA_ROUTES)):
            for route in routes.split():
                async with http.get(url + route) as answer:
                    shapes[f"GET {route} {answer.status}"] = shape_of(await answer.json())
        for version in ("v1", "v2"):
            async with http.get(f"{exchange.web_url}/{version}/openapi.json") as answer:
                shapes |= declared_shapes(await answer.json())
        for kind, messages in sorted((await _stream_messages(http, exchange.web_url)).items()):
            shapes[f"/v1/stream {kind}"] = shape_of(messages)
    return shapes


def web() -> Iterator[tuple[str, Shape]]:
    with _traded_exchange() as exchange:
        # In virtual time, only a client on the exchange's own loop gets answers.
        yield from exchange._driver.run(_of_the_web(exchange, exchange.credentials("ACC2"))).items()


async def _of_the_metrics(exchange: Exchange) -> dict[str, Shape]:
    """The type of each metric, and its labels. The processes of one kind share a shape."""
    shapes = defaultdict(dict)
    async with aiohttp.ClientSession() as http:
        for process in exchange._config.processes():
            async with http.get(f"http://{process.http}/metrics") as answer:
                text = await answer.text()
            shape = shapes[f"metrics of {process.kind.name}"]
            for name, kind in re.findall(r"^# TYPE (\w+) (\w+)", text, re.MULTILINE):
                shape[f"[{name}]"] = kind
            for name, labels in re.findall(r"^(\w+)\{(.*)}", text, re.MULTILINE):
                shape |= {f"[{name}][{each}]": "label" for each in re.findall(r'(\w+)="', labels)}
    return shapes


def metrics() -> Iterator[tuple[str, Shape]]:
    with _traded_exchange() as exchange:
        yield from exchange._driver.run(_of_the_metrics(exchange)).items()


PARTS = {each.__name__: each for each in (flow, bars, client, embedded, commands, web, metrics)}


if __name__ == "__main__":
    texts = []
    for part in sys.argv[1:] or PARTS:
        with TemporaryDirectory() as folder, chdir(folder), redirect_stdout(sys.stderr):
            rows = [f"{json.dumps(name)}: {json.dumps(shape)}" for name, shape in PARTS[part]()]
        texts.append(f'"{part}": {{\n' + ",\n".join(rows) + "\n}")
    print("{", ",\n".join(texts), "}", sep="\n")
