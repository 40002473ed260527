"""Settings of the kernel that delay a node or lose market data."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from replicated_exchange.exchange.doctor.check import Check, judged, size_text, skipped
from replicated_exchange.exchange.doctor.machine import Machine

SWAPPINESS_MAX: Final = 10
RECEIVE_BUFFER_BYTES_MIN: Final = 8 << 20
_HUGE_PAGES: Final = "sys/kernel/mm/transparent_hugepage/enabled"
_STRICT_OVERCOMMIT: Final = 2


def sysctl(key: str, value: object) -> str:
    """The remedy that sets a key of the kernel."""
    return f"Run `sysctl -w {key}={value}`, and keep that setting in /etc/sysctl.d."


def checks(machine: Machine) -> Iterator[Check]:
    """All checks of the group."""
    yield _huge_pages(machine)
    has_no_swap = machine.fields("proc/meminfo").get("SwapTotal") == "0"
    buffer = max(RECEIVE_BUFFER_BYTES_MIN, machine.config.marketdata.receive_buffer_bytes)
    for name, key, allowed, advised, reason in (
        (
            "kernel.swappiness",
            "vm.swappiness",
            range(SWAPPINESS_MAX + 1),
            1,
            "A node that waits for swapped memory misses its heartbeats.",
        ),
        (
            "kernel.overcommit",
            "vm.overcommit_memory",
            range(_STRICT_OVERCOMMIT),
            0,
            "A large node cannot fork for its snapshots.",
        ),
        (
            "kernel.receive_buffer",
            "net.core.rmem_max",
            range(buffer, 1 << 63),
            buffer,
            f"Receivers of the feed lose packets in a burst with less than {size_text(buffer)}.",
        ),
    ):
        value = machine.number(f"proc/sys/{key.replace('.', '/')}")
        if value is None:
            yield skipped(name, f"the kernel does not show {key} here")
        elif key == "vm.swappiness" and has_no_swap:
            yield Check(name, True, "the machine has no swap")
        else:
            remedy = f"{reason} {sysctl(key, advised)}"
            yield judged(name, f"{key} is {value}", is_ok=value in allowed, remedy=remedy)


def _huge_pages(machine: Machine) -> Check:
    name, chosen = "kernel.huge_pages", re.search(r"\[(\w+)\]", machine.text(_HUGE_PAGES) or "")
    if chosen is None:
        return skipped(name, "the kernel has no transparent huge pages")
    is_wanted = any(map(machine.config.tuning.wants_huge_pages, machine.processes))
    reason = (
        "With `always`, any process may stall while the kernel compacts memory."
        if chosen[1] == "always"
        else "Without huge pages, each snapshot pauses a large node for longer."
    )
    return judged(
        name,
        f"transparent huge pages: {chosen[1]}",
        is_ok=chosen[1] == "madvise" or (chosen[1] == "never" and not is_wanted),
        remedy=f"{reason} Run `echo madvise > /{_HUGE_PAGES}`, and add "
        "transparent_hugepage=madvise to the kernel's command line.",
    )
