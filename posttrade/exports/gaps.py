"""Counts what a file lacks, so that the file can say it."""

from __future__ import annotations

from collections import Counter, defaultdict
from typing import Final, NamedTuple, NotRequired, TypedDict

_EXAMPLES: Final = 10


class Gap(NamedTuple):
    """`field` is "record" where whole records are left out."""

    field: str
    reason: str


class GapRow(TypedDict):
    """Only a counted gap has `records` and `examples`."""

    field: str
    reason: str
    records: NotRequired[int]
    examples: NotRequired[list[str]]


class Gaps:
    """`always` are the gaps of every file of a format. They have no count."""

    def __init__(self, always: tuple[Gap, ...]) -> None:
        self._always = always
        self._counts: Counter[Gap] = Counter()
        self._examples: defaultdict[Gap, set[str]] = defaultdict(set)

    def add(self, gap: Gap, example: str = "") -> None:
        self._counts[gap] += 1
        if example and len(examples := self._examples[gap]) < _EXAMPLES:
            examples.add(example)

    def examples(self, gap: Gap) -> list[str]:
        return sorted(self._examples.get(gap, ()))

    def rows(self) -> list[GapRow]:
        counted = [
            GapRow(field=gap.field, reason=gap.reason, records=count, examples=self.examples(gap))
            for gap, count in sorted(self._counts.items())
        ]
        return counted + [GapRow(field=gap.field, reason=gap.reason) for gap in self._always]
