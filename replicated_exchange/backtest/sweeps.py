"""Runs a backtest for each combination of parameters, on all cores (docs/use/strategies.md)."""

from __future__ import annotations

import multiprocessing
import os
import random
import sys
import warnings
from collections import Counter, deque
from collections.abc import Callable, Generator, Iterable, Mapping
from concurrent.futures import ProcessPoolExecutor
from concurrent.futures.process import BrokenProcessPool
from contextlib import closing
from copy import deepcopy
from dataclasses import fields, replace
from importlib import import_module
from inspect import signature
from itertools import islice, product
from math import prod
from typing import Any, Final, NamedTuple

from replicated_exchange.backtest.desk import StrategyError
from replicated_exchange.backtest.habits import OF_SWEEPS
from replicated_exchange.backtest.indicators import pandas_module
from replicated_exchange.backtest.parameters import no_such_parameter, parameter_names
from replicated_exchange.backtest.run import Settings, bars_of, result_of
from replicated_exchange.backtest.strategy import Strategy, warn_of_unknown_events
from replicated_exchange.bars.caveats import Caveat
from replicated_exchange.play.display import progress

MOST_RUNS: Final = 100_000
_SETTINGS: Final = frozenset(each.name for each in fields(Settings))
_OF_THE_FILE: Final = frozenset({"bars", "symbols", "start", "end", "time_zone", "dates", "splits"})
_TRADE_FIGURES: Final = ("round_trips", "win_rate", "profit_factor", "exposure")
_QUEUED_PER_PROCESS: Final = 4


class _Job(NamedTuple):
    strategy: type[Strategy]
    settings: Settings
    of_settings: frozenset[str]
    """The swept names that are fields of Settings, and no parameters of the strategy."""


class _Outcome(NamedTuple):
    figures: dict[str, object]
    warnings: list[Caveat]


_jobs: Final[list[_Job]] = []
"""The one job of a worker. A fork inherits it, so the strategy may be a class of a notebook."""


def sweep(
    strategy: type[Strategy],
    settings: Settings | None = None,
    /,
    *,
    where: Callable[..., object] | None = None,
    processes: int | None = None,
    **values: Iterable[object],
) -> Any:
    """Backtest each combination of `values`, and return a pandas.DataFrame with a row for each.

    A name is a parameter of the strategy, or else a field of Settings. `where` gets the values of
    a combination by name, and returns whether to run it. Raises what `backtest` raises.
    """
    pandas, settings = pandas_module(), settings or Settings()
    job = _job_of(strategy, settings, values)
    combinations = _combinations(values)
    if where is not None:
        combinations = _selected(combinations, where, strategy)
    warn_of_unknown_events(strategy, settings.has_bars)
    if processes is not None and processes < 1:
        raise ValueError(f"processes is {processes}: give at least 1, or leave it out")
    processes = min(processes or os.process_cpu_count() or 1, len(combinations))
    rows, found, runs = [], dict[str, Caveat](), Counter[str]()
    with (
        progress(f"sweep of {strategy.__name__}", len(combinations)) as show,
        closing(_outcomes(job, combinations, processes)) as outcomes,
    ):
        for combination, outcome in zip(combinations, outcomes, strict=True):
            kinds = {each.kind: each for each in outcome.warnings}
            found = kinds | found
            runs.update(kinds.keys())
            figures = {name: x for name, x in outcome.figures.items() if name not in combination}
            rows.append({**combination, **figures, "warnings": " ".join(kinds)})
            show(len(rows), f"{len(rows):,} of {len(combinations):,} runs")
    for kind, count in runs.items():
        text = f"{count:,} of the {len(rows):,} runs have the warning {kind}. The first says: "
        warnings.warn(text + found[kind].text, stacklevel=2)
    return pandas.DataFrame(rows)


def _job_of(strategy: type[Strategy], settings: Settings, values: Mapping[str, object]) -> _Job:
    if not (isinstance(strategy, type) and issubclass(strategy, Strategy)):
        raise ValueError("a sweep needs the class of a strategy: write MyStrategy, without ()")
    if not isinstance(settings, Settings):
        raise ValueError('the second argument must be Settings, such as Settings(bars="AAPL.csv")')
    own = {*parameter_names(strategy), *signature(strategy).parameters}
    for name in values.keys() - own - _SETTINGS:
        raise ValueError(OF_SWEEPS.get(name) or no_such_parameter(strategy, name))
    of_settings = frozenset(values.keys() - own)
    if settings.bars is not None and not of_settings & _OF_THE_FILE:
        settings = replace(settings, bars=bars_of(settings))
    return _Job(strategy, settings, of_settings)


def _combinations(values: Mapping[str, object]) -> list[dict[str, Any]]:
    """A single value stands for a list of one."""
    lists = [
        list(islice(each, MOST_RUNS + 1))
        if isinstance(each, Iterable) and not isinstance(each, str)
        else [each]
        for each in values.values()
    ]
    if prod(map(len, lists)) > MOST_RUNS:
        raise ValueError(f"the values give more than {MOST_RUNS:,} combinations: give fewer")
    combinations = [dict(zip(values, each, strict=True)) for each in product(*lists)]
    if not (values and combinations):
        raise ValueError("there is no combination to run: give values, such as days=[10, 20, 50]")
    return combinations


def _selected(
    combinations: list[dict[str, Any]], where: Callable[..., object], strategy: type[Strategy]
) -> list[dict[str, Any]]:
    """`where` may also ask for a parameter that is not swept."""
    usual = {name: getattr(strategy, name) for name in parameter_names(strategy)}
    known, asked = usual | combinations[0], signature(where).parameters.values()
    for each in asked:
        if each.name not in known and each.default is each.empty and each.kind != each.VAR_KEYWORD:
            raise ValueError(
                f"the function `where` asks for {each.name!r}, which is no parameter: name its "
                "arguments as the parameters, as in where=lambda fast, slow: fast < slow"
            )
    names = {each.name for each in asked} & known.keys()
    if any(each.kind == each.VAR_KEYWORD for each in asked):
        names |= combinations[0].keys()
    chosen = [x for x in combinations if where(**{name: (usual | x)[name] for name in names})]
    if not chosen:
        raise ValueError("`where` is false for every combination: change it, or give other values")
    return chosen


def _outcomes(job: _Job, combinations: list[dict[str, Any]], processes: int) -> Generator[_Outcome]:
    if processes == 1:
        yield from (_run(job, each) for each in combinations)
        return
    # Windows cannot fork, and the system libraries of macOS do not survive it.
    context = multiprocessing.get_context("fork" if sys.platform == "linux" else "spawn")
    pool = ProcessPoolExecutor(processes, context, _take_job, (job,))
    try:
        with warnings.catch_warnings():  # numpy's threads are prepared for a fork
            warnings.filterwarnings("ignore", ".*multi-threaded", DeprecationWarning)
            outcomes = pool.map(_work, combinations, buffersize=_QUEUED_PER_PROCESS * processes)
        yield from outcomes
    except BrokenProcessPool as error:
        raise RuntimeError(
            "a process of the sweep has ended without a result. On macOS and Windows, import the "
            'strategy from a file, and call sweep below `if __name__ == "__main__":`. To run it '
            "in this process, give processes=1"
        ) from error
    finally:
        pool.kill_workers()


def _take_job(job: _Job) -> None:
    _jobs[:] = [job]


def _work(combination: dict[str, Any]) -> _Outcome:
    return _run(_jobs[0], combination)


def _run(job: _Job, combination: dict[str, Any]) -> _Outcome:
    """A row must not depend on the runs that its process has made before."""
    parameters = deepcopy(combination)
    settings = replace(job.settings, **{name: parameters.pop(name) for name in job.of_settings})
    random.seed(settings.seed)
    import_module("numpy.random").seed(settings.seed % 2**32)
    strategy = job.strategy
    attributes = ((name, getattr(strategy, name)) for name in parameter_names(strategy))
    copies = {
        name: deepcopy(x) for name, x in attributes if isinstance(x, list | dict | set | deque)
    }
    try:
        result = result_of(
            type(strategy.__name__, (strategy,), copies)(**parameters), settings, None
        )
    except (StrategyError, ValueError) as error:
        error.add_note(f"The run has {', '.join(f'{x}={y!r}' for x, y in combination.items())}.")
        raise
    figures: dict[str, object] = {"profit": result.profit}
    figures |= result.performance._asdict() if result.performance else {"drawdown": result.drawdown}
    figures |= {name: getattr(result.trade_statistics, name) for name in _TRADE_FIGURES}
    figures |= {"fees": result.fees, "orders": result.orders}
    return _Outcome(figures, [each for each in result.caveats if each.is_warning])
