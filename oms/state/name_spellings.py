"""The check that keeps a new name apart from the names that exist."""

from __future__ import annotations

from collections.abc import Container, Iterable

from replicated_exchange.oms.state.big_dict import BigDict


def _usual(key: str) -> tuple[str, ...]:
    """The spellings of customers' users, accounts and web sessions, which take no memory here."""
    return key, key.upper(), key[:4] + key[4:].upper()


def _folded(name: str) -> str:
    return name.strip().casefold()


class Spellings:
    """The names of one kind, by their spelling without case and outer blanks."""

    __slots__ = ("_names",)

    def __init__(self, names: Iterable[str] = ()) -> None:
        self._names: BigDict[str, tuple[str, ...]] = BigDict()
        for name in names:
            self.add(name)

    def add(self, name: str) -> None:
        key = _folded(name)
        if (
            name != key
            and name not in _usual(key)
            and name not in (alike := self._names.get(key, ()))
        ):
            self._names[key] = (*alike, name)

    def problem(self, what: str, names: Iterable[str], existing: Container[str]) -> str:
        """Why one of `names` could be mistaken for another name, or "". A name that is in
        `existing` always passes, and one that has left it no longer counts. O(names)."""
        new: dict[str, str] = {}
        for name in names:
            if name in existing:
                continue
            if name != name.strip() or not name.isprintable():
                return (
                    f"{what} {name!r} has a blank at an end or an invisible character: "
                    "type the name without it"
                )
            key = _folded(name)
            known = *self._names.get(key, ()), *_usual(key)
            alike = (each for each in known if each in existing and _folded(each) == key)
            other = min(alike, default=new.setdefault(key, name))
            if other != name:
                return (
                    f"{what} {name!r} differs from {other!r} only by case or blanks: "
                    f"type {other!r}, or choose another name"
                )
        return ""
