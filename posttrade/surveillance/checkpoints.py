"""The memory of surveillance as bytes, with a checksum.

Its objects refer to each other, so the format is pickle. The reader builds only the classes that
are listed here. A checkpoint of other classes or fields is refused, and the events are read again.
"""

from __future__ import annotations

import array
import hashlib
import io
import pickle
import zlib
from typing import Any, Final

from posttrade.surveillance import facts, parameters
from posttrade.surveillance.alerts import VERSION, Step
from posttrade.surveillance.books import Book
from posttrade.surveillance.memory import Memory
from posttrade.surveillance.notes import Settings
from posttrade.surveillance.rules import cash, false_orders, front_running, pairs

_CLASSES: Final[tuple[Any, ...]] = (
    *(Memory, Settings, Book, Step, facts.Placed, facts.Fill, facts.Activity, facts.Instrument),
    *(cash.Move, cash.Purse, false_orders.Case, false_orders.Bait, front_running.Lead),
    *(pairs.Trade, pairs.Washes, pairs.Pair),
    *(parameters.Parameters, *map(type, parameters.Parameters())),
)
_ALLOWED: Final[dict[tuple[str, str], Any]] = {
    **{(each.__module__, each.__name__): each for each in _CLASSES},
    **{("array", name): getattr(array, name) for name in ("array", "_array_reconstructor")},
}
_LAYOUT: Final = repr(
    [VERSION, *((each.__name__, getattr(each, "_fields", each.__slots__)) for each in _CLASSES)]
).encode()
_DIGEST_BYTES: Final = 32


class _Reader(pickle.Unpickler):
    def find_class(self, module: str, name: str) -> Any:
        if (module, name) not in _ALLOWED:
            raise pickle.UnpicklingError(f"{module}.{name} is no part of a checkpoint")
        return _ALLOWED[module, name]


def encode(memory: Memory) -> bytes:
    body = zlib.compress(pickle.dumps(memory, protocol=5), 1)
    return hashlib.sha256(_LAYOUT + body).digest() + body


def decode(data: bytes) -> Memory | None:
    """None for a checkpoint that is damaged, or that another release has written."""
    digest, body = data[:_DIGEST_BYTES], data[_DIGEST_BYTES:]
    if hashlib.sha256(_LAYOUT + body).digest() != digest:
        return None
    try:
        memory = _Reader(io.BytesIO(zlib.decompress(body))).load()
    except (pickle.UnpicklingError, zlib.error):
        return None
    return memory if isinstance(memory, Memory) else None
