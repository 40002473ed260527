"""Finds the strategy in a user's file, and sets its parameters."""

from __future__ import annotations

import math
import sys
from collections.abc import Mapping
from importlib.machinery import ModuleSpec, SourceFileLoader
from importlib.util import module_from_spec
from pathlib import Path
from types import ModuleType
from typing import Final, TypeAlias

from replicated_exchange.backtest.strategy import Strategy

_MODULE: Final = "__strategy__"
_TRUTH: Final = {"true": True, "yes": True, "1": True, "false": False, "no": False, "0": False}
_KINDS: Final = {bool: "true or false", int: "a number", float: "a number", str: "a text"}


def run_file(path: Path) -> ModuleType:
    """Run the file as a new module. Raises whatever its code raises.

    The file's folder comes last on the path, so a `gateway.py` beside it hides no package.
    """
    if (folder := str(path.resolve().parent)) not in sys.path:
        sys.path.append(folder)
    loader = SourceFileLoader(_MODULE, str(path))
    module = sys.modules[_MODULE] = module_from_spec(ModuleSpec(_MODULE, loader))
    module.__file__ = str(path)
    loader.exec_module(module)
    return module


def strategy_class(module: ModuleType, name: str = "") -> type[Strategy]:
    """The strategy `name`, or the only one that no other extends. Raises ValueError."""
    found = {
        key: each
        for key, each in vars(module).items()
        if isinstance(each, type) and issubclass(each, Strategy) and each.__module__ == _MODULE
    }
    if not found:
        raise ValueError(
            f"{module.__file__} has no strategy: define a class that extends Strategy, after "
            "`from replicated_exchange import Strategy`"
        )
    bases = {base for each in found.values() for base in each.__mro__[1:]}
    chosen = [key for key, each in found.items() if (key == name if name else each not in bases)]
    if len(chosen) != 1:
        raise ValueError(f"{module.__file__} has {', '.join(found)}: select one with --class")
    return found[chosen[0]]


Parameter: TypeAlias = bool | int | float | str


def parameters_of(strategy: type[Strategy]) -> dict[str, Parameter]:
    """The class attributes that `--set` may change, with their values."""
    return {
        name: value
        for base in reversed(strategy.__mro__)
        for name, value in vars(base).items()
        if not name.startswith("_") and type(value) in _KINDS
    }


def with_parameters(strategy: type[Strategy], texts: Mapping[str, str]) -> type[Strategy]:
    """A subclass with other values, so that its constructor sees them too. Raises ValueError."""
    known, values = parameters_of(strategy), {}
    for name, text in texts.items():
        if name not in known:
            raise ValueError(
                f"{strategy.__name__} has no parameter {name!r}: its parameters are "
                f"{', '.join(known)}"
            )
        kind = type(known[name])
        values[name] = (
            text
            if kind is str
            else _TRUTH.get(text.lower())
            if kind is bool
            else _number(text, kind)
        )
        if values[name] is None:
            raise ValueError(f"{name}={text}: give {_KINDS[kind]}, such as {name}={known[name]}")
    return type(strategy.__name__, (strategy,), values)


def _number(text: str, kind: type) -> float | None:
    """A default such as `seconds = 1` also takes 0.5."""
    try:
        number = float(text)
    except ValueError:
        return None
    if not math.isfinite(number):
        return None
    return int(number) if kind is int and number.is_integer() else number
