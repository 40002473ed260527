"""The problems of a partition's relays, for `exchange status`, `top`, `doctor` and the operations
page. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple, TypedDict

BEHIND_S_MAX: Final = 5.0


class SourceStatus(TypedDict):
    """How well a relay carries the messages of one other partition."""

    partition: int
    behind_s: float
    problem: str


class RelayStatus(TypedDict):
    """The answer of a relay on /status."""

    partition: int
    sources: list[SourceStatus]


class RelayProblem(NamedTuple):
    """Three sentences, without their last full stops."""

    title: str
    effect: str
    remedy: str

    def __str__(self) -> str:
        return ". ".join(self)


def relay_problems(statuses: Mapping[str, RelayStatus | None]) -> Iterator[RelayProblem]:
    """`statuses` has /status of each relay of one partition by its name, or None without an answer.
    One relay that works is enough, so the lag is that of the best one."""
    answers = [each for each in statuses.values() if each is not None]
    for name in (name for name, status in statuses.items() if status is None):
        effect = "The partition gets no cash, common data or stops from the others"
        yield RelayProblem(
            f"{name} does not answer",
            "Nothing would replace the other relay" if answers else effect,
            f"Start it with `exchange run process {name}`, or read its log",
        )
    for rows in zip(*(each["sources"] for each in answers), strict=False):
        best = min(rows, key=lambda row: row["behind_s"])
        if best["behind_s"] > BEHIND_S_MAX:
            source = f"partition {best['partition']}"
            why = best["problem"] or "long work keeps this partition from taking its messages"
            yield RelayProblem(
                f"The relay is {best['behind_s']:,.0f} s behind {source} ({why})",
                "Cash, common data and stops from there do not arrive",
                f"Check the nodes of {source}, and that the relay can reach them",
            )
