"""The command about nodes whose disks are nearly full."""

from __future__ import annotations

from typing import (
    NamedTuple,
)


class SetShortDisks(NamedTuple):
    """The leader's command: the disks of these nodes are nearly full. While there is such a node,
    no session takes new orders. A change is answered by ShortDisksSet."""

    kind: int
    nodes: tuple[int, ...]
