"""Prints the signatures of the public Python names (docs/reference/public-names.md) as JSON.

    RELEASE/.venv/bin/python -P tests/public_names.py > tests/exchange/releases/COMMIT-names.json

records a release. With such a file as its argument, it describes the names of that file instead,
wherever they are defined now. A description has no annotations and nothing that a class inherits
from Python, so all versions of Python give the same one.
"""

from __future__ import annotations

import ast
import dis
import inspect
import json
import os
import re
import sys
from collections.abc import Iterator
from enum import Enum
from importlib import import_module
from itertools import pairwise
from pathlib import Path
from pkgutil import resolve_name

ALL = ""
PUBLIC = {
    "replicated_exchange": ALL,
    "replicated_exchange.backtest": ALL,
    "harness.backtest": ALL,
    "harness.market.offline": "OfflineMarket",
    "protocols.itch50": ALL,
    "protocols.itch50_messages": ALL,
    "protocols.moldudp64": ALL,
    "protocols.ouch50": ALL,
    "protocols.ouch50_messages": ALL,
    "protocols.ouch50_codes": ALL,
    "protocols.ouch50_appendage": "Appendage",
    "protocols.soupbintcp": ALL,
    "protocols.fix": ALL,
    "protocols.fix_dictionary": ALL,
    "marketdata.glimpse_client": ALL,
    "marketdata.stream_client": "read_stream StreamError",
    "marketdata.depth": "MarketDepth",
    "marketdata.settings": "LineSettings",
    "matching.order_book": "OrderBook MatchNumbers",
    "matching.types": """
        BookOrder Executed ReserveExecuted Prevented OrderType PegType SelfTradeAction Side
        TimeInForce
    """,
    "oms.state_machine": "ExchangeStateMachine",
    "oms.state.reference_data": "Account Instrument",
    "oms.commands": ALL,
    "oms.events": ALL,
    "oms.events.table": "decode Category RECORDED",
    "oms.events.schema": "as_json json_schema",
    "cluster.reader": "EventReader Position ReadBatch Extent",
    "cluster.client": "ClusterClient ConnectionState EventBatch QueueFull ClientRefused",
    "cluster.codec": "FROM_OLDEST_EVENT THE_OLDEST Refusal",
    "cluster.errors": "ClientRefused Unreachable NoQuorum",
    "cluster.settings": "Address TlsSettings",
    "cluster.tls": "client_context",
}
RETURNED = {
    "replicated_exchange.backtest.result": "Holding Curves Performance",
    "replicated_exchange.bars.series": "Series",
    "replicated_exchange.clients.orders": "Update",
    "replicated_exchange.clients.values": """
        Fill Position Portfolio Instrument Quote Level Book Trade Candle
    """,
    "replicated_exchange.embedded.exchange": "Credentials",
}
"""Records that users get without importing them."""
ONLY_MEMBERS = {
    "marketdata.depth:MarketDepth": {"()", "apply", "book"},
    "replicated_exchange.bars.series:Series": {"__len__", "caveats", "notes", "symbol"},
}
VALUE = "value"
"""The description of a constant, an attribute or a property."""
_PROTOCOLS = re.compile("__(a?enter|a?exit|a?iter|len|getitem|contains|call)__")


def defined_in(module) -> list[str]:
    """The names of a module, without those that it imports. A package has its modules' classes."""
    if "__all__" in vars(module):
        return module.__all__
    if hasattr(module, "__path__"):
        classes = inspect.getmembers(import_module(f"{module.__name__}.all_names"), inspect.isclass)
        return [name for name, each in classes if each.__module__.startswith(module.__name__)]
    nodes = ast.walk(ast.parse(inspect.getsource(module)))
    aliases = [each for each in nodes if isinstance(each, ast.alias) and each.asname != each.name]
    imported = {each.asname or each.name for each in aliases}
    return [name for name in vars(module) if name[0] != "_" and name not in imported]


def public_names() -> Iterator[str]:
    for module, names in (PUBLIC | RETURNED).items():
        yield from (f"{module}:{one}" for one in names.split() or defined_in(import_module(module)))


def _default_of(value) -> str:
    value = value.value if isinstance(value, Enum) else value
    is_plain = value is None or isinstance(value, int | float | str | bytes) or value == ()
    return repr(value) if is_plain else "..."


def signature_of(function) -> list[str]:
    """The kind, and the parameters as `def` has them. A `*` always ends the positional ones."""
    placed, star, named = [], "*", []
    for each in inspect.signature(function).parameters.values():
        text = each.name + ("" if each.default is each.empty else f"={_default_of(each.default)}")
        if each.kind is each.VAR_POSITIONAL:
            star = "*args"
        elif each.kind is not each.VAR_KEYWORD:
            (named if each.kind is each.KEYWORD_ONLY else placed).append(text)
        elif options := re.fullmatch(r"Unpack\[(\w+)]", str(each.annotation)):
            keys = inspect.unwrap(function).__globals__[options[1]].__optional_keys__
            named += [f"{key}=..." for key in sorted(keys)]
        else:
            named.append("**=...")
    is_async = inspect.iscoroutinefunction(function) or inspect.isasyncgenfunction(function)
    return ["async" if is_async else "def", *placed, star, *named]


def _is_ours(kind: type) -> bool:
    return kind.__module__.partition(".")[0] in {each.partition(".")[0] for each in PUBLIC}


def members_of(kind: type) -> dict:
    """The constructor has the name "()". The fields of a named tuple are its parameters."""
    if issubclass(kind, Enum):
        return {name: repr(each.value) for name, each in kind.__members__.items()}
    names = set()
    for each in filter(_is_ours, kind.__mro__):
        names |= {*vars(each), *inspect.get_annotations(each)}
        if inspect.isfunction(init := vars(each).get("__init__")):
            for owner, step in pairwise(dis.Bytecode(init)):  # self.name = ...
                if step.opname == "STORE_ATTR" and owner.opname != "LOAD_ATTR":
                    names.add(step.argval)
    found = {"()": signature_of(kind)} if names & {"__init__", "__new__"} else {}
    if issubclass(kind, Exception):
        found |= {f"is a {each.__name__}": VALUE for each in kind.__mro__[1:-3]}
    for name in sorted(names - {*getattr(kind, "_fields", ())}):
        if name[0] != "_" or _PROTOCOLS.fullmatch(name):
            found[name] = described(getattr(kind, name, None))
    return found


def described(value):
    if inspect.ismodule(value) and callable(value):
        value = value.__call__
    if inspect.isclass(value) and _is_ours(value):
        return members_of(value)
    is_function = inspect.ismethod(value) or inspect.isfunction(inspect.unwrap(value))
    return signature_of(value) if is_function else VALUE


def keeps_calls(old: list[str], new: list[str]) -> bool:
    """Whether each call of the old signature means the same with the new one."""
    before, now = ({one.partition("=")[0]: one for one in each} for each in (old, new))
    placed = next(place for place, name in enumerate(before) if name[0] == "*")
    placed += "*args" in before
    return (
        [*before][:placed] == [*now][:placed]
        and before.keys() - {"*"} <= now.keys()
        and all(now[name] == text for name, text in before.items() if "=" in text)
        and all("=" in now[name] or name[0] == "*" for name in now.keys() - before.keys())
    )


def breaks(old, new, name: str = "") -> Iterator[str]:
    """The differences between two descriptions that can stop a program."""
    if isinstance(old, dict) and isinstance(new, dict):
        for key, each in old.items():
            yield from breaks(each, new.get(key, "missing"), f"{name} {key}".strip())
    elif not (keeps_calls(old, new) if type(old) is type(new) is list else old == new):
        yield f"{name} was {old}, and is {new}"


if __name__ == "__main__":
    os.environ["EXCHANGE_PYTHON_ONLY"] = "1"  # the functions of the core have no signatures
    lines = []
    for path in json.loads(Path(sys.argv[1]).read_text()) if sys.argv[1:] else public_names():
        description = described(resolve_name(path))
        if path in ONLY_MEMBERS:
            description = {name: description[name] for name in sorted(ONLY_MEMBERS[path])}
        lines.append(f'"{path}": {json.dumps(description)}')
    print("{", ",\n".join(sorted(lines)), "}", sep="\n")
