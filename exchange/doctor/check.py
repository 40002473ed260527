"""The result of one check."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple


class Check(NamedTuple):
    """The fields are the keys in the JSON of `exchange doctor`."""

    name: str
    ok: bool
    found: str
    remedy: str = ""
    """Empty exactly if the check is ok."""
    skipped: bool = False
    """The check does not apply here, or its facts cannot be read; `found` says why."""
    warns: bool = False
    """The machine is ok, but `found` names a task for the operator."""


class Fault(NamedTuple):
    """One thing that is wrong, and its remedy."""

    found: str
    remedy: str


def judged(name: str, found: str, *, is_ok: bool, remedy: str) -> Check:
    """A check of one value."""
    return Check(name, is_ok, found, "" if is_ok else remedy)


def of_faults(name: str, faults: Iterable[Fault], otherwise: str) -> Check:
    """A check that reports all of its faults, or `otherwise` if there is none."""
    if not (faults := list(faults)):
        return Check(name, True, otherwise)
    texts, remedies = (dict.fromkeys(column) for column in zip(*faults, strict=True))
    return Check(name, False, "; ".join(texts), " ".join(remedies))


def skipped(name: str, why: str) -> Check:
    """A check without a verdict. It does not change the exit code."""
    return Check(name, True, why, skipped=True)


def size_text(size_bytes: int) -> str:
    """A size for a sentence."""
    if size_bytes >= 1 << 30:
        return f"{size_bytes / (1 << 30):,.1f} GiB"
    return f"{size_bytes >> 20} MiB" if size_bytes >= 1 << 20 else f"{size_bytes >> 10} KiB"
