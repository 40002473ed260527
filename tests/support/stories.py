"""Stories: each describes one rule by commands and the output that they must give.

A text file holds the stories of one subject, the simplest first:

    === cancel_twice
    # The second cancel of an order is rejected and does not change the price level.
    enter 1 BUY 10.00 100
    cancel 1
    cancel 1
    ----
    added 1 BUY 10.00 100
    ...

Further lines with `#` among the commands are comments. The player of the folder, such as
oms/exchange_script.py, defines the commands. `pytest -k cancel_twice` runs this story, `pytest -k
cancels` those of the file cancels.txt. `pytest --rewrite` replaces the expected output by that of
the program: read the difference before you commit it.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import Path

TESTS = Path(__file__).parents[1]
TITLE = re.compile(r"=== ([a-z0-9_]+)")
SEPARATOR = "----"


@dataclass(frozen=True)
class Story:
    """One story of a file; `line` is that of its title."""

    path: Path
    line: int
    name: str
    sentence: str
    given: list[str]
    expected: list[str]

    def __str__(self) -> str:
        """The id of its test: subject and name."""
        return f"{self.path.stem}-{self.name}"

    @property
    def place(self) -> str:
        return f"{self.path.relative_to(TESTS.parent)}:{self.line}"


def read_stories(folder: str, files: str = "*.txt") -> list[Story]:
    """The stories of a folder below tests/, by file. Their names are unique in the folder."""
    stories: list[Story] = []
    for path in sorted((TESTS / folder).glob(files)):
        lines = path.read_text(encoding="utf-8").splitlines()
        starts = _starts(lines)
        assert starts[:1] == [0], f"{path}:1: a file starts with a title; example: === cancel_twice"
        for start, end in zip(starts, [*starts[1:], len(lines)], strict=True):
            stories.append(_story(path, start, lines[start:end]))
    places: dict[str, str] = {}
    for story in stories:
        other = places.setdefault(story.name, story.place)
        assert other == story.place, f"{story.place}: {other} has the name {story.name}, too"
    return stories


def rewrite_story(story: Story, output: list[str]) -> None:
    """Replace the expected output of one story in its file, and nothing else."""
    lines = story.path.read_text(encoding="utf-8").splitlines()
    start = lines.index(f"=== {story.name}")  # an earlier story may have moved it
    end = next((at for at in _starts(lines) if at > start), len(lines))
    head = lines[start:end]
    head = _without_blank_end(head[: head.index(SEPARATOR)] if SEPARATOR in head else head)
    rest = ["", *lines[end:]] if lines[end:] else []
    text = "\n".join([*lines[:start], *head, SEPARATOR, *output, *rest]) + "\n"
    story.path.write_text(text, encoding="utf-8")


def _starts(lines: list[str]) -> list[int]:
    return [at for at, line in enumerate(lines) if line.startswith("===")]


def _story(path: Path, start: int, lines: list[str]) -> Story:
    place = f"{path}:{start + 1}"
    title = TITLE.fullmatch(lines[0])
    assert title, f"{place}: {lines[0]!r} is not a title; example: === cancel_twice"
    assert lines.count(SEPARATOR) <= 1, f"{place}: more than one line {SEPARATOR}"
    end = lines.index(SEPARATOR) if SEPARATOR in lines else len(lines)
    body = lines[1:end]
    length = next((at for at, line in enumerate(body) if not line.startswith("#")), len(body))
    sentence = " ".join(line.removeprefix("#").strip() for line in body[:length])
    assert re.fullmatch(r"\S.*\.", sentence), f"{place}: a sentence follows the title: # Text."
    given = [line for line in body[length:] if line.strip() and not line.startswith("#")]
    return Story(path, start + 1, title[1], sentence, given, _without_blank_end(lines[end + 1 :]))


def _without_blank_end(lines: list[str]) -> list[str]:
    length = len(lines)
    while length and not lines[length - 1].strip():
        length -= 1
    return lines[:length]
