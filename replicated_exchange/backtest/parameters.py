"""The class attributes of a strategy as the keyword arguments of its constructor."""

from __future__ import annotations

from collections.abc import Callable
from functools import wraps
from inspect import getattr_static, signature
from typing import Any


def parameter_names(strategy: type) -> list[str]:
    """The public class attributes, except methods and properties."""
    names = (name for base in reversed(strategy.__mro__) for name in vars(base))
    return [
        name
        for name in dict.fromkeys(names)
        if not name.startswith("_") and not hasattr(getattr_static(strategy, name), "__get__")
    ]


def no_such_parameter(strategy: type, name: str) -> str:
    return (
        f"{strategy.__name__} has no parameter {name!r}: its parameters are "
        f"{', '.join(parameter_names(strategy))}. To add one, give the class an attribute, such "
        f"as {name} = 20"
    )


def set_parameters(strategy: object, arguments: dict[str, Any]) -> dict[str, Any]:
    """Set the arguments that are parameters, and return the others."""
    known = parameter_names(type(strategy)) if arguments else ()
    for name in arguments.keys() & known:
        setattr(strategy, name, arguments[name])
    return {name: value for name, value in arguments.items() if name not in known}


def taking_parameters(constructor: Callable[..., None]) -> Callable[..., None]:
    """A user's `__init__` that also accepts the parameters for which it has no argument. They are
    set before it runs."""
    own = signature(constructor).parameters
    if any(each.kind == each.VAR_KEYWORD for each in own.values()):
        return constructor

    @wraps(constructor)
    def __init__(self: object, *arguments: Any, **named: Any) -> None:
        left = set_parameters(self, {name: named[name] for name in named.keys() - own.keys()})
        constructor(self, *arguments, **left, **{x: named[x] for x in named.keys() & own.keys()})

    return __init__
