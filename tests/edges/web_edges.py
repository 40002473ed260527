"""Sends each parameter and each field of each REST and stream request with values from its edges.

The gateway's OpenAPI files and the classes of the stream requests give the fields. The rest of a
request has usual values. Values are JSON texts, since Python would not write some of them.
"""

import asyncio
import json
from collections import Counter
from itertools import count
from urllib.parse import quote

import msgspec
from yarl import URL

from replicated_exchange.gateway.http.errors import Code
from replicated_exchange.gateway.web.alpaca.streams import _DataRequest, _Request
from replicated_exchange.gateway.web.v1.stream import Subscription
from replicated_exchange.gateway.web.v1.stream_orders import OrderMessage

_WHOLE = [*map(str, (0, -1, 1, 2**31, 2**32, 2**63 - 1, 2**63, 2**64, -(2**63) - 1)), "9" * 4_400]
_DECIMAL = [*_WHOLE, "0.0001", "0.00001", "199999.99", "1e400", "1e-400", "-0.0", '"NaN"', '"1e99"']
_DATES = "0001-01-01", "1677-09-21", "1969-12-31", "2262-04-12", "9999-12-31"
_TIMES = [f'"{d}{t}"' for d in _DATES for t in ("", "T00:00:00+23:59", "T23:59:59.999999999-23:59")]
_TIMES += ['"0001-01"', '"9999-12"', '"9999"', '"999999999999D"', '"0Min"', '"99999999999Min"']
_TEXTS = (
    "",
    " ",
    "\x00",
    "\x01",
    "\r\n",
    "²",
    "\U0001f4c8",
    "\ud800",
    "%s{0}'\"<",
    "../..",
    ",",
    "*",
)
_TEXT = [*map(json.dumps, (*_TEXTS, "x" * 65, "x" * 4_400, "-1", "9" * 19, "9" * 4_400))]
_TEXT += ['"ffffffff-ffff-ffff-ffff-ffffffffffff"', '"a@[.test"', '"https://["']
_ANY = ["null", "true", "[]", "{}", "[" * 2_000 + "]" * 2_000]
_OF_TIME = "time", "date", "day", "start", "end", "after", "until", "from", "to", "period", "asof"
_HOLE = "<the value>"
_LIMIT = {"quantity": 10, "price": "99.00"}
_V2_LIMIT = {"type": "limit", "qty": 10, "limit_price": "99.00"}
_EXAMPLES = {
    "/v1/orders": [
        _LIMIT,
        _LIMIT | {"timeInForce": "GTD", "expireTime": "2099-01-01T00:00:00Z"},
        _LIMIT | {"displayQuantity": 5, "displayRange": 1},
        _LIMIT | {"type": "STOP_LIMIT", "stopPrice": "101.00"},
        _LIMIT | {"type": "PEGGED", "peg": "PRIMARY", "pegOffset": "0.01"},
        _LIMIT
        | {"orderClass": "BRACKET", "takeProfit": {"price": 105}, "stopLoss": {"stopPrice": 95}},
        {"type": "TRAILING_STOP", "quantity": 10, "trailAmount": "0.50"},
        {"type": "TRAILING_STOP", "quantity": 10, "trailPercent": "1"},
        {"type": "MARKET", "notional": "500"},
    ],
    "/v2/orders": [
        _V2_LIMIT,
        _V2_LIMIT | {"type": "stop_limit", "stop_price": "101.00"},
        _V2_LIMIT | {"order_class": "oto", "take_profit": {"limit_price": 105}},
        _V2_LIMIT | {"order_class": "oto", "stop_loss": {"stop_price": 95}},
        {"type": "trailing_stop", "qty": 10, "trail_price": "0.50"},
        {"type": "trailing_stop", "qty": 10, "trail_percent": "1"},
        {"type": "market", "notional": "500"},
    ],
    "/v1/notifications/alerts": [{"direction": "ABOVE", "price": "150.00"}],
    "/v1/firm/kill-switch": [{"scope": "account", "name": "ACC5", "reason": "a trial"}],
}
"""What a body has besides its required fields. A field uses the first example that has it."""
_MAKERS = {
    "orderId": "/v1/orders",
    "order_id": "/v2/orders",
    "watchlist_id": "/v2/watchlists",
    "destinationId": "/v1/notifications/destinations",
    "alertId": "/v1/notifications/alerts",
}
"""The route that makes the thing which a parameter names."""
_OF_A_LOGIN = (
    "/v1/password",
    "/v1/second-factor",
    "/v1/passkeys",
    "/v1/login/",
    "/v1/keys",
    "/v1/customer",
)
_HEADERS = "Exchange-Sequence", "Authorization", "Cookie", "Origin", "Range", "Content-Type"
_WITHOUT_BODY = msgspec.defstruct(
    "Cancel",
    [
        (each.name, each.type, each.default)
        for each in msgspec.structs.fields(OrderMessage)
        if each.name != "order"
    ],
)
_STREAMS = {
    "/v1/stream": (Subscription, _WITHOUT_BODY),
    "/stream": (_Request,),
    "/v2/iex": (_DataRequest,),
}


class EdgeClient:
    """`risk` is the key for the routes of a firm. A field gets `draws` of its edges."""

    def __init__(self, lab, trader, risk, chance, draws):
        self.statuses, self.failures = Counter(), []
        self._lab, self._trader, self._risk = lab, trader, risk
        self._chance, self._draws = chance, draws
        self._names = (f"n{number}" for number in count())
        self._schemas, self._paths = {}, {}
        self._values = {"symbol": "AAPL", "symbols": "AAPL", "account": "ACC3", "price": "99.00"}
        self._values |= {"address": "ann@example.test", "email": "bob@example.test"}
        self._values |= {"activity_type": "FILL", "period": "2027-03", "channel": "MAIL"}

    # --- schemas ---

    def _forms(self, schema):
        """The alternatives of a schema, without references."""
        if "$ref" in schema:
            return self._forms(self._schemas[schema["$ref"].rpartition("/")[2]])
        others = schema.get("anyOf") or schema.get("oneOf")
        return [form for each in others for form in self._forms(each)] if others else [schema]

    def _usual(self, name, schema):
        form = next(each for each in self._forms(schema) if each.get("type") != "null")
        if "properties" in form:
            return {key: self._usual(key, form["properties"][key]) for key in form["required"]}
        if "items" in form:
            return [self._usual(name, form["items"])]
        given = form.get("enum") or form.get("examples")
        plain = 1 if form.get("type") == "integer" else next(self._names)
        return self._values.get(name, given[0] if given else plain)

    def _edges(self, name, form):
        kinds = str(form.get("type", "number string"))
        bounds = [
            form[key] + step for key in ("minimum", "maximum") if key in form for step in (0, 1)
        ]
        longest = ["x" * form["maxLength"]] if "maxLength" in form else []
        edges = [*_ANY, *map(json.dumps, (*form.get("enum", ()), *bounds, *longest))]
        if "number" in kinds or "integer" in kinds:
            edges += _DECIMAL if "number" in kinds else _WHOLE
        if "string" in kinds and "enum" not in form:
            edges += _TEXT + _TIMES * any(word in name.lower() for word in _OF_TIME)
        return edges

    def _drawn(self, name, schema):
        edges = [*dict.fromkeys(e for form in self._forms(schema) for e in self._edges(name, form))]
        return self._chance.sample(edges, min(self._draws, len(edges)))

    def _variants(self, name, schema, examples=({},)):
        """Texts of a value in which one field at a time, at any depth, is at an edge."""
        yield from self._drawn(name, schema)
        for form in self._forms(schema):
            if "items" in form:
                yield from (f"[{each}]" for each in self._variants(name, form["items"]))
            for key, inner in form.get("properties", {}).items():
                example = next((each for each in examples if key in each), examples[0])
                for text in self._variants(key, inner):
                    whole = self._usual(name, form) | example | {key: _HOLE}
                    yield json.dumps(whole).replace(json.dumps(_HOLE), text)

    async def _read_definition(self, version):
        definition = (await self._lab.ask(None, "GET", f"/{version}/openapi.json")).body
        self._schemas, self._paths = definition["components"]["schemas"], definition["paths"]

    # --- REST ---

    async def send_requests(self, version):
        await self._read_definition(version)
        for path, operations in self._paths.items():
            for method, operation in operations.items():
                await self._vary(method, path, operation)
        for name in _HEADERS:
            for value in self._drawn(name, {}):
                await self._request("get", f"/{version}/orders", {}, None, {name: value.strip('"')})

    async def _vary(self, method, path, operation):
        parameters = {each["name"]: each for each in operation.get("parameters", ())}
        usual = {
            name: self._usual(name, e["schema"])
            for name, e in parameters.items()
            if e.get("required")
        }
        for name in parameters.keys() & _MAKERS.keys():
            usual[name] = await self._make(name)
        await self._request(method, path, usual, self._body(path, operation))
        for name, parameter in parameters.items():
            for text in self._drawn(name, parameter["schema"]):
                value = json.loads(text) if text.startswith('"') else text
                await self._request(
                    method, path, usual | {name: value}, self._body(path, operation)
                )
        for kind, content in operation.get("requestBody", {}).get("content", {}).items():
            for text in self._variants("", content["schema"], _EXAMPLES.get(path, ({},))):
                if "order_id" in usual:  # a replace gives the order another one
                    usual["order_id"] = await self._make("order_id")
                body = text if "json" in kind else _as_form(text)
                await self._request(method, path, usual, body, {"Content-Type": kind})

    def _body(self, path, operation):
        for content in operation.get("requestBody", {}).get("content", {}).values():
            return json.dumps(self._usual("", content["schema"]) | _EXAMPLES.get(path, [{}])[0])
        return None

    async def _make(self, name):
        """The ID of a new thing; where their number has a limit, that of an earlier one."""
        path = _MAKERS[name]
        await self._request("post", path, {}, self._body(path, self._paths[path]["post"]))
        return self._values[name]

    async def _request(self, method, path, values, body, headers=None):
        texts = {name: _quoted(value) for name, value in values.items()}
        query = "&".join(
            f"{name}={text}" for name, text in texts.items() if f"{{{name}}}" not in path
        )
        url = URL(self._lab.url(f"{path.format(**texts)}?{query}".rstrip("?")), encoded=True)
        key = self._risk if path.startswith("/v1/firm") else self._trader
        own = self._lab.login if path.startswith(_OF_A_LOGIN) else key.headers
        headers = own | {"Content-Type": "application/json"} | (headers or {})
        async with self._lab.http.request(method, url, data=body, headers=headers) as response:
            answer = await response.read()
        self.statuses[response.status] += 1
        if response.status == 500 or str(int(Code.FAILED)).encode() in answer[:100]:
            self.failures.append(f"{method} {url!s:.200} {body!s:.200}")
        for name in _MAKERS if method == "post" and response.ok else ():
            if _MAKERS[name] == path:
                self._values[name] = (made := json.loads(answer)).get(name) or made["id"]

    # --- streams ---

    async def send_messages(self):
        await self._read_definition("v1")
        new_order, change = (
            self._paths[path][method]["requestBody"]["content"]["application/json"]["schema"]
            for path, method in (("/v1/orders", "post"), ("/v1/orders/{orderId}", "patch"))
        )
        order_id = await self._make("orderId")
        enter = '"action": "enter"', self._variants("", new_order, _EXAMPLES["/v1/orders"])
        replace = f'"action": "replace", "orderId": "{order_id}"', self._variants("", change)
        for head, orders in (enter, replace):
            await self._stream("/v1/stream", (f'{{{head}, "id": 1, "order": {e}}}' for e in orders))
        self._values["action"] = "subscribe"
        for path, classes in _STREAMS.items():
            schemas, self._schemas = msgspec.json.schema_components(classes)
            for schema in schemas:
                await self._stream(path, self._variants("", schema, self._stream_examples(schema)))

    def _stream_examples(self, schema):
        (form,) = self._forms(schema)
        if "data" in form["properties"]:  # its class does not name the fields
            fields = dict.fromkeys(("streams", "key_id", "secret_key"), {"items": {}})  # noqa: RUF024
            form["properties"]["data"] = {"properties": fields, "required": []}
            return [{"action": "listen"}]
        return [{"action": "cancel"} if "orderId" in form["properties"] else {}]

    async def _stream(self, path, texts):
        """Each message has a connection of its own, since it may end it. A stream that expects the
        key in a message gets the text before and after that."""
        login = {"action": "auth", "key": self._trader.key_id, "secret": self._trader.secret}
        headers = self._trader.headers if path == "/v1/stream" else {}
        for text in texts:
            for messages in [[text]] if headers else [[text], [json.dumps(login), text]]:
                async with self._lab.http.ws_connect(
                    self._lab.url(path), headers=headers
                ) as socket:
                    for message in messages:
                        await socket.send_str(message)
                    await asyncio.sleep(0.02)  # virtual time passes only when the gateway is idle


def _quoted(value):
    text = ",".join(value) if isinstance(value, list) else str(value)
    return quote(text, safe="[]", errors="surrogatepass")


def _as_form(text):
    """The fields of a flat JSON object in a form. Its escapes stay as they are."""
    pairs = (each.partition(": ") for each in text.strip("{}").replace('"', "").split(", "))
    return "&".join(f"{name}={_quoted(value)}" for name, _, value in pairs)
