"""The files that outsiders check: an event's proof, and the proof that a tree has only grown. Pure.

The first has the format c2sp.org/tlog-proof@v1 with the leaf as its extra data. The second is the
body of the request add-checkpoint of c2sp.org/tlog-witness.
"""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from replicated_exchange.posttrade.audit.merkle import HASH_BYTES, is_consistent, is_included
from replicated_exchange.posttrade.audit.notes import Checkpoint, Invalid, from_base64, to_base64

FILE_BYTES_MAX: Final = 32 << 20
_FORMAT: Final = "c2sp.org/tlog-proof@v1"
_NUMBER: Final = "(0|[1-9][0-9]{0,17})"
_PATH: Final = r"((?:\S+\n){0,64})\n"
_INCLUSION: Final = re.compile(rf"{re.escape(_FORMAT)}\nextra (\S+)\nindex {_NUMBER}\n{_PATH}")
_CONSISTENCY: Final = re.compile(rf"old {_NUMBER}\n{_PATH}")


class Inclusion(NamedTuple):
    """One event is in the tree of a checkpoint."""

    leaf: bytes
    leaf_index: int
    path: list[bytes]
    checkpoint: Checkpoint

    def __str__(self) -> str:
        head = f"{_FORMAT}\nextra {to_base64(self.leaf)}\nindex {self.leaf_index}\n"
        return head + _path_text(self.path) + str(self.checkpoint)

    def check(self) -> None:
        """Raise Invalid unless the path leads to the root. The signatures are not checked."""
        _, size, root, _ = self.checkpoint
        if not is_included(self.leaf, self.leaf_index, self.path, size, root):
            raise Invalid("the event and its path do not lead to the checkpoint's root")


class Consistency(NamedTuple):
    """The tree of a checkpoint starts with the tree of an older one."""

    old_size: int
    path: list[bytes]
    checkpoint: Checkpoint

    def __str__(self) -> str:
        return f"old {self.old_size}\n" + _path_text(self.path) + str(self.checkpoint)

    def check(self, old: Checkpoint) -> None:
        """Raise Invalid unless the path leads to both roots. The signatures are not checked."""
        origin, size, root, _ = self.checkpoint
        if old.origin != origin:
            raise Invalid(
                f"the checkpoints are of different trees, {old.origin} and {origin}. A restore, a "
                "rescue or a reset starts a new tree, which says nothing about the one before"
            )
        if old.size > size:
            raise Invalid(
                f"the older checkpoint has {old.size:,} events, but the newer one has only {size:,}"
            )
        if old.size != self.old_size:
            raise Invalid(
                f"the newer file has no path from a checkpoint of {old.size:,} events: "
                "`exchange audit checkpoint --since OLD` writes one"
            )
        if not is_consistent(old.size, old.root, self.path, size, root):
            raise Invalid(
                "the path does not lead to both roots: it is damaged, or events that the older "
                "checkpoint covers were changed"
            )


def _path_text(path: list[bytes]) -> str:
    return "".join(f"{to_base64(each)}\n" for each in path) + "\n"


def _path(text: str) -> list[bytes]:
    return [from_base64(line, "a hash of the path", HASH_BYTES) for line in text.splitlines()]


def parse(content: bytes) -> Inclusion | Consistency | Checkpoint:
    """Read a file of any of the three kinds. Raises Invalid."""
    if len(content) > FILE_BYTES_MAX:
        raise Invalid(
            f"it is larger than {FILE_BYTES_MAX >> 20} MiB, which is too large for a proof"
        )
    try:
        text = content.decode()
    except UnicodeDecodeError:
        raise Invalid("it is not UTF-8 text") from None
    if "\r\n" in text:
        raise Invalid("its lines end with CR LF, and must end with LF: copy it in binary mode")
    if found := _INCLUSION.match(text):
        leaf, checkpoint = from_base64(found[1], "the event"), Checkpoint.parse(text[found.end() :])
        return Inclusion(leaf, int(found[2]), _path(found[3]), checkpoint)
    if found := _CONSISTENCY.match(text):
        return Consistency(int(found[1]), _path(found[2]), Checkpoint.parse(text[found.end() :]))
    if text.startswith(_FORMAT):
        raise Invalid(
            "the first line of a proof must be followed by the lines `extra` and `index`, a path "
            "and a checkpoint"
        )
    return Checkpoint.parse(text)


def checkpoint_in(file: Inclusion | Consistency | Checkpoint) -> Checkpoint:
    return file if isinstance(file, Checkpoint) else file.checkpoint
