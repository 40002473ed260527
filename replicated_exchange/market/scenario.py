"""Scenarios: what happens to the market, and when (docs/use/simulated-market.md,
"Scenarios")."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable
from difflib import get_close_matches
from enum import StrEnum
from pathlib import Path
from typing import Any, Final, NamedTuple, TypeAlias

from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.text_file import parse_toml, read_text_file
from replicated_exchange.market.messages import SECOND_NS

MOST_EVENTS: Final = 1_000
LONGEST_S: Final = 30 * 86_400

_FOLDER: Final = Path(__file__).with_name("scenarios")
_PROBLEMS_SHOWN: Final = 20
_EXAMPLE: Final = '[[event]] with the lines kind = "news", at = "1m" and percent = -3'
_DURATION: Final = re.compile(r"(?:(\d{1,7})h)? *(?:(\d{1,7})m(?:in)?)? *(?:(\d{1,7})s)?", re.ASCII)


class Kind(StrEnum):
    """The values of `kind` in a file."""

    NEWS = "news"
    CRASH = "crash"
    HALT = "halt"
    THIN = "thin"
    SPOOFING = "spoofing"


_KEYS: Final = {
    Kind.NEWS: (("percent",), ("lasts",)),
    Kind.CRASH: (("percent", "lasts"), ("recovery",)),
    Kind.HALT: (("lasts",), ()),
    Kind.THIN: (("percent", "lasts"), ()),
    Kind.SPOOFING: (("lasts", "side"), ()),
}
"""The required and the optional keys of each kind, besides `kind`, `at` and `symbols`."""
_PERCENTS: Final = {
    Kind.NEWS: (-90, 900, "the change of the value"),
    Kind.CRASH: (0.01, 90, "the fall of the value"),
    Kind.THIN: (1, 100, "the share of the usual liquidity that remains"),
}


class Episode(NamedTuple):
    """One event of a scenario. `at_ns` counts from the start. No `symbols` means all."""

    kind: Kind
    at_ns: int
    symbols: tuple[str, ...] = ()
    lasts_ns: int = 0
    percent: float = 0.0
    recovery_ns: int = 0
    is_buy: bool = True

    def concerns(self, symbol: str) -> bool:
        return not self.symbols or symbol in self.symbols


Scenario: TypeAlias = tuple[Episode, ...]


class ScenarioError(Exception):
    """A scenario cannot be used. The text has one line for each problem."""


class _WrongValueError(Exception):
    """The text continues "KEY = VALUE"."""


def shipped() -> list[str]:
    """The names of the scenarios that come with the exchange."""
    return sorted(path.stem for path in _FOLDER.glob("*.toml"))


def load_scenario(name_or_path: str | Path, symbols: Collection[str]) -> Scenario:
    """Read a shipped scenario or a file, for a market with `symbols`. Raises ScenarioError."""
    name = str(name_or_path)
    path = _FOLDER / f"{name}.toml" if name in shipped() else Path(name)
    try:
        text = read_text_file(path, _EXAMPLE)
    except ConfigError as error:
        if isinstance(error.__cause__, FileNotFoundError):
            built_in = f"the built-in scenarios are {_words(shipped())}"
            raise ScenarioError(f"{name}: there is no such file, and {built_in}") from error
        raise ScenarioError(str(error)) from error
    return parse_scenario(text, symbols, name)


def parse_scenario(text: str, symbols: Collection[str], source: str = "scenario") -> Scenario:
    """The events of a TOML text, by time. Raises ScenarioError, whose lines start with `source`."""
    try:
        document = parse_toml(text)
    except ValueError as error:
        raise ScenarioError(f"{source}: {error}") from error
    tables = document.pop("event", [])
    problems = [f"{key[:40]!r} is unknown: a file has only [[event]] tables" for key in document]
    if not isinstance(tables, list) or not all(isinstance(each, dict) for each in tables):
        problems.append("each event needs the heading [[event]], with two pairs of brackets")
        tables = []
    elif not tables:
        problems.append(f"it has no event: add one, such as {_EXAMPLE}")
    elif len(tables) > MOST_EVENTS:
        problems.append(f"it has {len(tables):,} events; at most {MOST_EVENTS:,} are allowed")
        tables = []
    episodes = {}
    for number, table in enumerate(tables, 1):
        found: list[str] = []
        if episode := _episode(table, symbols, found):
            episodes[number] = episode
        problems += [f"event {number}: {each}" for each in found]
    problems += _overlapping_halts(episodes)
    if problems:
        if (more := len(problems) - _PROBLEMS_SHOWN) > 0:
            problems[_PROBLEMS_SHOWN:] = [f"and {more:,} more"]
        raise ScenarioError("\n".join(f"{source}: {each}" for each in problems))
    return tuple(sorted(episodes.values(), key=lambda each: each.at_ns))


def _episode(table: dict[str, Any], known: Collection[str], problems: list[str]) -> Episode | None:
    name = table.get("kind")
    if name not in list(Kind):
        found = "kind is missing" if name is None else f"kind = {_shown(name)} is unknown"
        problems.append(f"{found}: the kinds are {_words(Kind)}")
        return None
    kind = Kind(str(name))
    readers: dict[str, tuple[str, Callable[[Any], Any], str]] = {
        "at": ("at_ns", _duration_ns, '"1m"'),
        "symbols": ("symbols", lambda value: _symbols(value, known), ""),
        "lasts": ("lasts_ns", lambda value: _duration_ns(value, least_s=1), '"30s"'),
        "recovery": ("recovery_ns", lambda value: _duration_ns(value, least_s=1), ""),
        "percent": ("percent", lambda value: _percent(value, kind), "5"),
        "side": ("is_buy", _is_buy, '"buy"'),
    }
    required, optional = ("at", *_KEYS[kind][0]), (*_KEYS[kind][1], "symbols")
    values = {}
    for key, value in table.items():
        if key in (*required, *optional):
            field, read, _ = readers[key]
            try:
                values[field] = read(value)
            except _WrongValueError as error:
                problems.append(f"{key} = {_shown(value)} {error}")
        elif key != "kind":
            allowed = _words((*required, *optional))
            problems.append(f'"{kind}" has no key {_shown(key)}: its keys are {allowed}')
    problems += [
        f'"{kind}" needs the key {key}, such as {key} = {readers[key][2]}'
        for key in required
        if key not in table
    ]
    return None if problems else Episode(kind, **values)


def _duration_ns(value: Any, least_s: int = 0) -> int:
    found = _DURATION.fullmatch(value) if isinstance(value, str) else None
    if not found or not any(found.groups()):
        raise _WrongValueError('is not a duration: give it a unit, as in "90s", "5m" or "1h30m"')
    hours, minutes, seconds = map(int, found.groups("0"))
    seconds += 3_600 * hours + 60 * minutes
    if not least_s <= seconds <= LONGEST_S:
        raise _WrongValueError(f'is not between "{least_s}s" and "{LONGEST_S // 3_600}h"')
    return seconds * SECOND_NS


def _percent(value: Any, kind: Kind) -> float:
    lowest, highest, meaning = _PERCENTS[kind]
    if type(value) not in (int, float) or not lowest <= value <= highest:
        raise _WrongValueError(f"is not a number from {lowest} to {highest}: it is {meaning}")
    return float(value)


def _is_buy(value: Any) -> bool:
    if value not in ("buy", "sell"):
        raise _WrongValueError('is not "buy" or "sell": it is the side of the spoof orders')
    return bool(value == "buy")


def _symbols(value: Any, known: Collection[str]) -> tuple[str, ...]:
    if not (isinstance(value, list) and value and all(isinstance(each, str) for each in value)):
        raise _WrongValueError('is not a list such as ["AAPL"]; leave it out for all instruments')
    if unknown := [each for each in value if each not in known]:
        like = get_close_matches(unknown[0][:16].upper(), known, 1)
        hint = f"did you mean {like[0]}?" if like else f"it has {_words(known)}"
        raise _WrongValueError(f"names {_words(unknown)}, which this market lacks: {hint}")
    return tuple(dict.fromkeys(value))


def _overlapping_halts(episodes: dict[int, Episode]) -> list[str]:
    """The end of one halt would also end the other."""
    halts = sorted((each.at_ns, at, each) for at, each in episodes.items() if each.kind == "halt")
    problems = []
    for place, (at_ns, number, halt) in enumerate(halts):
        for _, earlier, other in halts[:place]:
            is_shared = not halt.symbols or any(map(other.concerns, halt.symbols))
            if at_ns <= other.at_ns + other.lasts_ns and is_shared:
                found = f"the halt starts before that of event {earlier} has ended"
                problems.append(f"event {number}: {found}: merge the two halts")
                break
    return problems


def _shown(value: Any) -> str:
    text = str(value).lower() if isinstance(value, bool) else str(value)
    text = repr(value).replace("'", '"') if isinstance(value, str | list) else text
    return text if len(text) <= 60 else f"{text[:57]}..."


def _words(names: Iterable[str]) -> str:
    shown = [name[:16] if name.isprintable() else repr(name[:16]) for name in names]
    if len(shown) > 10:
        shown[8:] = [f"{len(shown) - 8:,} more"]
    return " and ".join(filter(None, [", ".join(shown[:-1]), *shown[-1:]]))
