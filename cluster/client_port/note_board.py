"""The notes that processes leave at a node for their successors. Pure.

A successor has the same client ID: the process after the loss of its folder, or its twin at the
other site. Notes stay in memory and reach neither the log nor a disk, so they may hold secrets, and
their writers repeat them (cluster/client_port/notes.py). With TLS, only the certificate of that
client ID writes and reads them. Every role may list them, which shows only the numbers of their
labels, and read those of the subject DIGESTS.
"""

from __future__ import annotations

from typing import Any, Final, NamedTuple

from replicated_exchange.cluster.members.access import Denied, Names, names_in

SINK: Final = "notes"
DIGESTS: Final = "digests of the configuration"
"""The subject of notes that hold no secret."""
PIECE_BYTES: Final = 256 << 10
PIECES_MAX: Final = 128
_NOTES_MAX: Final = 256
_BYTES_MAX: Final = 128 << 20
_TEXT_MAX: Final = 128
_LABEL_MAX: Final = 8


class Heading(NamedTuple):
    """`stamp` rises with each note of a subject and a site."""

    subject: str
    site: str
    stamp: int
    label: tuple[int, ...]
    piece_count: int


class _Note(NamedTuple):
    heading: Heading
    pieces: list[bytes]


class NoteBoard:
    """The latest whole note of each client ID, subject and site."""

    def __init__(self) -> None:
        self._whole: dict[tuple[str, str, str], _Note] = {}
        self._arriving: dict[tuple[str, str, str], _Note] = {}

    def answer(self, request: Any, certificate: Names | None, cluster_id: str) -> Any:
        """Raises ValueError."""
        match request:
            case (str(exchange), *_) if not exchange or exchange != cluster_id:
                raise ValueError(f"it does not serve exchange {exchange[:_TEXT_MAX]!r}")
            case (_, str(owner), "list"):
                return [tuple(note.heading) for key, note in self._whole.items() if key[0] == owner]
            case (_, str(owner), "get" | "put" as action, heading, int(index), bytes(piece)):
                heading = heading_of(heading)
                is_open = action == "get" and heading.subject == DIGESTS
                if not (is_open or certificate is None or owner in names_in(certificate)):
                    raise Denied(f"the notes of {owner[:_TEXT_MAX]} need its certificate")
                if not 0 <= index < heading.piece_count or len(owner) > _TEXT_MAX:
                    raise ValueError("the note has no such piece")
                key = owner, heading.subject, heading.site
                if action == "put":
                    return self._put(key, heading, index, piece)
                if key not in self._whole or self._whole[key].heading != heading:
                    raise ValueError("the note has been replaced")
                return self._whole[key].pieces[index]
        raise ValueError("the request about notes is malformed")

    def _put(self, key: tuple[str, str, str], heading: Heading, index: int, piece: bytes) -> bool:
        note = self._arriving.pop(key, None)
        if index == 0:
            note = _Note(heading, [])
        if note is None or note.heading != heading or len(note.pieces) != index:
            raise ValueError("the earlier pieces of the note are missing")
        note.pieces.append(piece)
        others = [*self._arriving.values(), *(v for k, v in self._whole.items() if k != key)]
        size = sum(len(each) for one in (note, *others) for each in one.pieces)
        if len(piece) > PIECE_BYTES or len(others) >= _NOTES_MAX or size > _BYTES_MAX:
            raise ValueError("the node has no room for this note")
        (self._whole if index + 1 == heading.piece_count else self._arriving)[key] = note
        return True


def heading_of(value: Any) -> Heading:
    """Raises ValueError."""
    match value:
        case (str(subject), str(site), int(stamp), tuple(label), int(count)) if (
            len(subject) + len(site) <= _TEXT_MAX
            and 0 < count <= PIECES_MAX
            and len(label) <= _LABEL_MAX
            and all(type(each) is int for each in label)
        ):
            return Heading(subject, site, stamp, label, count)
    raise ValueError("the heading of a note is malformed")
