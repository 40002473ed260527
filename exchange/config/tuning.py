"""The declaration of [tuning] in exchange.toml, and the lists of cores that Linux uses."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass
from itertools import groupby
from typing import Annotated, Any, Final

from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.keys import Kind, list_of, matching
from replicated_exchange.exchange.config.process_table import NODE, Process

HIGHEST_CORE: Final = 8_191
_RANGE: Final = "[0-9]{1,5}(-[0-9]{1,5})?"
_LIST: Final = f"{_RANGE}(,{_RANGE})*"


def read_ranges(text: str) -> frozenset[int]:
    """The numbers of a list such as "0-2,5". Raises ValueError."""
    numbers: set[int] = set()
    for part in filter(None, text.strip().split(",")):
        first, _, last = part.partition("-")
        if int(first) > int(last or first):
            raise ValueError(f"{part} is not an ascending range")
        numbers.update(range(int(first), int(last or first) + 1))
    return frozenset(numbers)


def ranges_text(numbers: Iterable[int]) -> str:
    """The inverse of `read_ranges`."""
    groups = groupby(enumerate(sorted(numbers)), lambda pair: pair[1] - pair[0])
    runs = ([number for _, number in run] for _, run in groups)
    return ",".join(f"{run[0]}-{run[-1]}" if len(run) > 1 else str(run[0]) for run in runs)


def _checked(text: str) -> str:
    if max(read_ranges(text.rpartition("=")[2]), default=0) > HIGHEST_CORE:
        raise ValueError
    return text


def _read_cores(value: Any) -> str:
    cores: str = matching(f"({_LIST})?", _checked)(str(value) if type(value) is int else value)
    return cores


_CORES: Final = Kind(_read_cores, f'a list of cores 0..{HIGHEST_CORE}, or ""', '"0-1,4"')
_PINS: Final = Kind(
    list_of(matching(f"[a-z0-9-]+={_LIST}", _checked)),
    "PROCESS=CORES, in a list",
    '["node=2", "gateway-fix=3-4"]',
)
_NAMES: Final = Kind(list_of(matching("[a-z0-9-]+")), "a process, in a list", '["marketdata"]')


@dataclass(frozen=True, slots=True)
class Tuning:
    """[Cores and huge pages](../operate/capacity.md#tune-a-machine). A process has the name of its
    log, such as node-1 or gateway-ouch-2. Without the number, the name means all processes of that
    kind."""

    cores: Annotated[tuple[str, ...], _PINS] = ()
    """The cores to which each process pins itself, such as "node=2" or "gateway-fix=3-4,7". The
    entry of a process takes precedence over that of its kind."""
    other_cores: Annotated[str, _CORES] = ""
    """The cores of the processes without an entry, and of all helper processes, such as those that
    write a node's snapshots; "": the cores with which the process was started, without those in
    `cores` if any remain."""
    huge_pages: Annotated[tuple[str, ...], _NAMES] = ()
    """The processes whose heap uses transparent huge pages, however they are started. `exchange up`
    and `exchange run process` give them to the nodes in any case."""

    @property
    def pins(self) -> dict[str, frozenset[int]]:
        """The entries of `cores` by name."""
        entries = (entry.partition("=") for entry in self.cores)
        return {name: read_ranges(cores) for name, _, cores in entries}

    def own_cores(self, process: Process) -> frozenset[int]:
        """The cores in the entry of a process; none if it has no entry."""
        pins = self.pins
        return pins.get(process.name) or pins.get(process.kind.name, frozenset())

    def shared_cores(self, usable: Collection[int]) -> frozenset[int]:
        """The cores of helpers and of processes without an entry, if the start allowed `usable`."""
        left = frozenset(usable).difference(*self.pins.values())
        return read_ranges(self.other_cores) or left or frozenset(usable)

    def names_for_huge_pages(self, process: Process) -> bool:
        """Whether `huge_pages` lists a process or its kind."""
        return not {process.name, process.kind.name}.isdisjoint(self.huge_pages)

    def wants_huge_pages(self, process: Process) -> bool:
        """A node always does, because a fork pauses it for a time that grows with its pages."""
        return process.kind is NODE or self.names_for_huge_pages(process)


def check_tuning(tuning: Tuning, processes: Collection[Process]) -> None:
    """Raise ConfigError for a name that no process has, or that has two entries."""
    known = dict.fromkeys(name for each in processes for name in (each.kind.name, each.name))
    pinned = [entry.partition("=")[0] for entry in tuning.cores]
    for key, names, kind in (("cores", pinned, _PINS), ("huge_pages", tuning.huge_pages, _NAMES)):
        for name in names:
            if name not in known:
                problem = f"{name!r} is not one of {', '.join(known)}"
                raise ConfigError(f"tuning.{key}", problem, kind.example)
            if names.count(name) > 1:
                raise ConfigError(f"tuning.{key}", f"{name!r} appears twice", kind.example)
