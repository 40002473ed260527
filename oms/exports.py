"""Lets a package export the names of all its modules without importing them at once.

The configuration needs a few commands and codes, and imports them from their own modules. Creating
the other 300 classes would cost each short command of the program 50 ms.
"""

from __future__ import annotations

from importlib import import_module


def export_on_first_use(package: dict[str, object]) -> None:
    """Give the package with these globals the names of its module `all_names`, as soon as one is
    asked for. From then on it is a plain module."""

    def load(wanted: str) -> object:
        names = vars(import_module(f"{package['__name__']}.all_names"))
        package.update({name: value for name, value in names.items() if name[0] != "_"})
        package.pop("__getattr__", None)
        if wanted not in package:
            raise AttributeError(f"module {package['__name__']!r} has no attribute {wanted!r}")
        return package[wanted]

    package["__getattr__"] = load
