"""The JSON in which the post-trade process describes its historical data (service.py)."""

from __future__ import annotations

from typing import Final, NotRequired, TypedDict

BEING_WRITTEN: Final = "being_written"
"""The `code` of the refusal for a file that is not complete yet."""


class ListedFile(TypedDict):
    """A file has no size and no checksum until it has been written."""

    name: str
    content: str
    format: str
    bytes: int | None
    sha256: str | None


class DayFacts(TypedDict):
    """`first` and `last` are times."""

    date: str
    complete: bool
    revision: int
    first: str
    last: str
    messages: int
    files: list[ListedFile]


class DayList(TypedDict):
    """`next` is the date with which the following page starts."""

    gaps: NotRequired[list[dict[str, str | None]]]
    timeZone: str
    days: list[DayFacts]
    next: str | None
    note: str | None


class FileFacts(TypedDict):
    bytes: int
    sha256: str
    complete: bool
    revision: int
