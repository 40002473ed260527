"""Unexpected exceptions that cost one message, one session or one part, and not the process.

Input comes back after a restart, and reaches the spare too. A process that ended for one message
would therefore end for good. Code that catches such an exception discards whatever it may have left
half changed, informs the client, and reports it here. cluster/server/failures.py has the rule for
all other exceptions.
"""

from __future__ import annotations

import logging
from collections import deque
from dataclasses import dataclass, field
from typing import Final, NamedTuple
from weakref import WeakKeyDictionary

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.limited_log import LimitedLog

MARK: Final = "internal error ("
"""The start of each sentence about a bug, in a log or in a status."""
RUNBOOK: Final = "docs/operate/runbooks-gateways.md, A process reports an internal error"
COUNT_METRIC: Final = "exchange_internal_errors_total"
TIME_METRIC: Final = "exchange_internal_error_timestamp_seconds"

logger = system.logger(__name__)


class Bug(NamedTuple):
    service: system.System
    sentence: str


@dataclass(slots=True)
class _Tally:
    count: int = 0
    last_s: float = 0.0
    log: LimitedLog = field(default_factory=lambda: LimitedLog(logger, logging.ERROR))


caught: deque[Bug] = deque(maxlen=100)
"""The latest ones of all services in this process. Tests and simulations fail for each."""
_tallies: Final = WeakKeyDictionary[system.System, _Tally]()


def sentence(error: BaseException, cost: str) -> str:
    """It lacks the exception's own text, which may quote a secret or a member's data."""
    return f"{MARK}{type(error).__name__}): {cost}"


def report(error: BaseException, cost: str) -> None:
    """Log an exception with its effect, such as "message 7 of CLIENT1 is rejected", and count it
    for the alert and for `exchange status`."""
    service, text = system.current(), sentence(error, cost)
    tally = _tallies.setdefault(service, _Tally())
    tally.count, tally.last_s = tally.count + 1, system.time()
    tally.log.warning("%s", text, exc_info=error)
    caught.append(Bug(service, text))


def contain(error: Exception, cost: str) -> None:
    """As `report`, around code that writes files. Raises an OSError again, because a write may be
    incomplete, and no input has caused that."""
    if isinstance(error, OSError):
        raise error
    report(error, cost)


def metrics() -> str:
    """Those of this service, in the text format of Prometheus."""
    tally = _tallies.get(system.current()) or _Tally()
    return (
        f"# HELP {COUNT_METRIC} Bugs that have cost a message, a session or a part of the process\n"
        f"# TYPE {COUNT_METRIC} counter\n{COUNT_METRIC} {tally.count}\n"
        f"# HELP {TIME_METRIC} Time of the latest internal error; 0 if there was none\n"
        f"# TYPE {TIME_METRIC} gauge\n{TIME_METRIC} {tally.last_s:.0f}\n"
    )
