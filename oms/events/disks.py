"""The event about nodes whose disks are nearly full."""

from __future__ import annotations

from typing import NamedTuple


class ShortDisksSet(NamedTuple):
    """The disks of `nodes` are nearly full. While there is such a node, orders and replaces are
    rejected with DISK_NEARLY_FULL, unless they only lower a quantity."""

    kind: int
    owner: str
    nodes: tuple[int, ...]
