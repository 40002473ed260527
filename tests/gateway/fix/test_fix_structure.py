"""The variants of the FIX gateway are composed of parts, which meet at public methods only."""

import importlib
import inspect
import pkgutil

import pytest

from replicated_exchange.gateway import fix


def own_ancestors(kind: type) -> list[type]:
    """Those of this project or this file."""
    packages = "replicated_exchange.", __name__
    return [each for each in kind.__mro__[1:] if each.__module__.startswith(packages)]


def is_diamond(kind: type) -> bool:
    """Whether two of its parents lead to the same ancestor."""
    ways = (sum(each in base.__mro__ for base in kind.__bases__) for each in own_ancestors(kind))
    return max(ways, default=0) > 1


def private_overrides(kind: type) -> list[str]:
    return [
        f"{kind.__name__}.{name}"
        for ancestor in own_ancestors(kind)
        for name, value in vars(ancestor).items()
        if name in vars(kind) and name.startswith("_") and not name.endswith("_")
        if callable(value) or hasattr(value, "__get__")
    ]


@pytest.fixture(scope="module")
def classes() -> set[type]:
    found = set()
    for module in pkgutil.walk_packages(fix.__path__, f"{fix.__name__}."):
        for _, kind in inspect.getmembers(importlib.import_module(module.name), inspect.isclass):
            if kind.__module__ == module.name:
                found |= {kind, *own_ancestors(kind)}
    assert {"OrderEntry", "WithSpare", "SessionGateway"} <= {kind.__name__ for kind in found}
    return found


def test_no_classes_form_a_diamond(classes):
    assert [*filter(is_diamond, classes)] == []


def test_no_class_overrides_a_private_method(classes):
    assert [name for kind in classes for name in private_overrides(kind)] == []


def test_both_faults_are_found():
    class Base:
        def step(self): ...
        def _step(self): ...

    class Public(Base):
        def step(self): ...

    class Private(Base):
        def _step(self): ...

    class Both(Public, Private): ...

    assert [*map(private_overrides, (Public, Private))] == [[], ["Private._step"]]
    assert [*map(is_diamond, (Public, Both))] == [False, True]
