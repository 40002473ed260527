"""Generates docs/reference/python-api.md: `python -m replicated_exchange.api_reference`.

It reads the source, because the docstring of an attribute does not exist at run time.
"""

from __future__ import annotations

import ast
import inspect
import re
import sys
import textwrap
from collections.abc import Iterator
from itertools import pairwise
from pkgutil import resolve_name
from typing import Any, Final

_HEAD: Final = """\
# Python API

This page has the classes and functions of the [embedded exchange](../use/python-tests.md), the
[client](../use/bot.md) and [backtests](../use/backtest.md). `make reference` generates it from
their signatures and docstrings. [Public Python names](public-names.md) has the compatibility rules
and the modules for protocols and events.

Import from `replicated_exchange`, and the records of a backtest from
`replicated_exchange.backtest`. A `Price` is a `Decimal`, a string, an integer or a float. A
`Moment` is a number of seconds since midnight, or a `datetime` in the result of a run on bars."""

SECTIONS: Final = {
    "The embedded exchange": {
        "embedded.exchange": "Exchange Credentials CommandFailed",
        "embedded.services": "EmbeddedError",
    },
    "The client": {
        "live.trader": "connect Trader",
        "clients.async_trader": "AsyncTrader",
        "clients.order_fields": "OrderOptions ChangeOptions",
        "clients.orders": "Order Update",
        "clients.values": "Fill Portfolio Position Instrument Quote Book Level Trade Candle",
        "clients.errors": "ExchangeError Rejected Unavailable OutcomeUnknown UpdatesLost",
    },
    "Strategies": {
        "backtest.strategy": "Strategy",
        "backtest.orders": "Order",
        "backtest.views": "Bar Quote Trade Fill",
        "backtest.indicators": "Indicator crossover",
    },
    "Backtests": {
        "backtest.run": "backtest Settings StrategyError",
        "backtest.sweeps": "sweep",
        "bars.reading": "read_bars",
        "bars.series": "BarsError",
    },
    "Results": {
        "backtest.result": "Result",
        "backtest.figures": "Performance Holding Curves InstrumentCurves",
        "backtest.round_trips": "RoundTrip TradeStatistics",
        "bars.caveats": "Caveat",
    },
}
"""By heading, the names of each module."""
_BUILT_BY_USERS: Final = {"Exchange", "AsyncTrader", "Settings", "Strategy"}
"""The other classes are results, whose constructors and defaults do not concern a reader."""
_WIDTH: Final = 100

type _Function = ast.FunctionDef | ast.AsyncFunctionDef


def _default(node: ast.expr, owner: Any) -> str:
    """A named constant is shown by its value."""
    constants = vars(sys.modules[owner.__module__])
    return repr(constants[node.id]) if isinstance(node, ast.Name) else ast.unparse(node)


def _signature(function: _Function, name: str, owner: Any) -> str:
    """Parameters are shown without their types, except for a list of options."""
    arguments = function.args
    for each in ast.walk(arguments):
        if isinstance(each, ast.arg) and "Unpack[" not in ast.unparse(each):
            each.annotation = None
    for group in (arguments.posonlyargs, arguments.args):
        group[:] = [each for each in group if each.arg != "self"]
    if arguments.kwarg and arguments.kwarg.arg == "unknown":  # it only refuses wrong names
        arguments.kwarg = None
    arguments.defaults = [ast.Name(_default(each, owner)) for each in arguments.defaults]
    arguments.kw_defaults = [x and ast.Name(_default(x, owner)) for x in arguments.kw_defaults]
    prefix = "async " if isinstance(function, ast.AsyncFunctionDef) else ""
    returns = ast.unparse(function.returns) if function.returns else "None"
    suffix = "" if returns == "None" else f" -> {returns}"
    return f"{prefix}{name}({ast.unparse(arguments)}){suffix}"


def _docstring_in(statement: ast.stmt) -> str:
    match statement:
        case ast.Expr(ast.Constant(str(text))):
            return inspect.cleandoc(text)
    return ""


def _members(definition: ast.ClassDef, owner: type) -> Iterator[tuple[str, str]]:
    """The declaration and the docstring of each member, private ones included."""
    for statement, following in pairwise([*definition.body, ast.Pass()]):
        text = _docstring_in(following)
        match statement:
            case ast.AnnAssign(ast.Name(name), annotation, value):
                has_default = value and owner.__name__ in _BUILT_BY_USERS
                default = f" = {_default(value, owner)}" if value and has_default else ""
                yield f"{name}: {ast.unparse(annotation)}{default}", text
            case ast.Assign([ast.Name(name)]) if text:
                yield name, text
            case ast.FunctionDef("__init__"):
                yield from _attributes(statement)
            case ast.FunctionDef(name, decorator_list=[ast.Name("property")], returns=returns):
                kind = ast.unparse(returns) if returns else "Any"
                yield f"{name}: {kind}", ast.get_docstring(statement) or ""
            case ast.FunctionDef(name) | ast.AsyncFunctionDef(name) if name[0] != "_":
                yield _signature(statement, name, owner), ast.get_docstring(statement) or ""


def _attributes(constructor: ast.FunctionDef) -> Iterator[tuple[str, str]]:
    """The attributes that a constructor sets and documents."""
    for block in ast.walk(constructor):
        statements = block.body if isinstance(block, ast.FunctionDef | ast.Try) else []
        for statement, following in pairwise(statements):
            match statement:
                case ast.Assign([ast.Attribute(_, name)]) | ast.AnnAssign(ast.Attribute(_, name)):
                    if text := _docstring_in(following):
                        yield name, text


def _definition(value: Any) -> Any:
    return ast.parse(inspect.getsource(value)).body[0]


def _code(signature: str) -> str:
    return f"```text\n{textwrap.fill(signature, _WIDTH, subsequent_indent='    ')}\n```"


def _class_blocks(kind: type) -> Iterator[str]:
    ours = [each for each in kind.__mro__ if each.__module__.startswith("replicated_exchange")]
    members = []
    for each in ours[:1] if issubclass(kind, Exception) else ours:
        definition = _definition(each)
        for statement in definition.body if kind.__name__ in _BUILT_BY_USERS else ():
            if isinstance(statement, ast.FunctionDef) and statement.name == "__init__":
                yield _code(_signature(statement, kind.__name__, each))
        yield ast.get_docstring(definition) or ""
        members += [member for member in _members(definition, each) if member[0][0] != "_"]
    if plain := ", ".join(f"`{name}`".replace(" ", "\0") for name, text in members if not text):
        lines = textwrap.fill(f"Attributes: {plain}.", _WIDTH, break_on_hyphens=False)
        yield lines.replace("\0", " ")  # no line ends within a declaration
    yield "\n".join(
        re.sub(r"\n+", "\n  ", f"* `{name}`:\n{text}") for name, text in members if text
    )


def reference_page() -> str:
    """The page in Markdown."""
    blocks, seen = [_HEAD], set[str]()
    for section, modules in SECTIONS.items():
        blocks.append(f"## {section}")
        for module, names in modules.items():
            for name in names.split():
                value = resolve_name(f"replicated_exchange.{module}:{name}")
                blocks.append(f"### {name} of a strategy" if name in seen else f"### {name}")
                seen.add(name)
                if inspect.isclass(value):
                    blocks += _class_blocks(value)
                else:
                    signature = _signature(_definition(value), name, value)
                    blocks += [_code(signature), inspect.getdoc(value) or ""]
    page = "\n\n".join(filter(None, blocks))
    return re.sub(r"docs/(\w+/[\w-]+\.md)", r"[\1](../\1)", page) + "\n"


if __name__ == "__main__":
    sys.stdout.write(reference_page())
