"""The clock against UTC: by the kernel's record of its time service, and by a time server."""

from __future__ import annotations

import ctypes
import os
import socket
import time
from collections.abc import Iterator
from typing import Final, NamedTuple

from replicated_exchange.exchange.doctor.check import Check, judged, skipped
from replicated_exchange.exchange.doctor.machine import Machine

ERROR_S_MAX: Final = 0.001
SET_THE_CLOCK: Final = (
    "Run chrony or ptp4l with a nearby time source, and wait until `chronyc tracking` shows an "
    "offset below 1 ms."
)
_FAST_SOURCES: Final = ("tsc", "arch_sys_counter")
_SOURCES: Final = "sys/devices/system/clocksource/clocksource0"
_STA_UNSYNC: Final = 0x40
_STA_NANO: Final = 0x2000
_NTP_EPOCH_S: Final = 2_208_988_800
_NTP_BYTES: Final = 48
_NTP_REQUESTS: Final = 4
_NTP_TIMEOUT_S: Final = 2.0
_NTP_SERVER_MODE: Final = 4
_NTP_ALARM: Final = 3


class Timex(ctypes.Structure):
    """The start of `struct timex`, and room for the rest."""

    _fields_ = (
        ("modes", ctypes.c_uint),
        ("offset", ctypes.c_long),
        ("freq", ctypes.c_long),
        ("maxerror", ctypes.c_long),
        ("esterror", ctypes.c_long),
        ("status", ctypes.c_int),
        ("rest", ctypes.c_long * 64),
    )


def read_timex() -> Timex:
    """The kernel's clock discipline. With `modes` 0 the call changes nothing. Raises OSError."""
    timex = Timex()
    if ctypes.CDLL(None, use_errno=True).adjtimex(ctypes.byref(timex)) < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return timex


def checks(machine: Machine) -> Iterator[Check]:
    """All checks of the group."""
    yield _synchronized()
    yield _against_server(machine.time_server)
    yield _source(machine)


def _synchronized() -> Check:
    name = "clock.synchronized"
    try:
        timex = read_timex()
    except OSError as error:
        return skipped(name, f"adjtimex is not permitted: {error.strerror}")
    if timex.status & _STA_UNSYNC:
        remedy = f"{SET_THE_CLOCK} chrony needs `rtcsync` to report that to the kernel."
        return Check(name, False, "no time service keeps the clock on UTC", remedy)
    offset_s = abs(timex.offset) / (1e9 if timex.status & _STA_NANO else 1e6)
    error_s = max(offset_s, timex.esterror / 1e6)
    found = f"the time service estimates an error of {1000 * error_s:.3f} ms against UTC"
    return judged(name, found, is_ok=error_s <= ERROR_S_MAX, remedy=SET_THE_CLOCK)


class _Sample(NamedTuple):
    round_trip_s: float
    ahead_s: float


def _against_server(server: tuple[str, int] | None) -> Check:
    name = "clock.utc"
    if server is None:
        return skipped(name, "--time-server names an NTP server to compare with")
    samples: list[_Sample] = []
    try:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as link:
            link.settimeout(_NTP_TIMEOUT_S)
            link.connect(server)
            while len(samples) < _NTP_REQUESTS:
                samples.append(_ask(link))
    except (OSError, ValueError) as error:
        if not samples:  # a server may limit the rate after its first answer
            remedy = "Name a synchronized NTP server, and allow UDP to its port."
            return Check(name, False, f"{server[0]} gave no time: {error}", remedy)
    round_trip_s, ahead_s = min(samples)
    found = (
        f"the clock is {1000 * abs(ahead_s):.3f} ms {'ahead of' if ahead_s > 0 else 'behind'} "
        f"{server[0]}, give or take {500 * round_trip_s:.3f} ms"
    )
    is_ok = abs(ahead_s) - round_trip_s / 2 <= ERROR_S_MAX
    return judged(name, found, is_ok=is_ok, remedy=SET_THE_CLOCK)


def _ask(link: socket.socket) -> _Sample:
    """One exchange of SNTP (RFC 4330). Raises OSError, ValueError."""
    token = os.urandom(8)  # the server repeats it, so no other datagram counts as the answer
    sent_ns = time.time_ns()
    link.send(b"\x23" + bytes(39) + token)
    answer = link.recv(512)
    received_ns = time.time_ns()
    if len(answer) < _NTP_BYTES or answer[0] & 7 != _NTP_SERVER_MODE or answer[24:32] != token:
        raise ValueError("its answer is not NTP")
    if answer[0] >> 6 == _NTP_ALARM or not 1 <= answer[1] <= 15:
        raise ValueError("it is not synchronized, or refuses the request")
    there_s, back_s = _after(answer[32:40], sent_ns), -_after(answer[40:48], received_ns)
    return _Sample(max(0.0, there_s + back_s), (back_s - there_s) / 2)


def _after(stamp: bytes, time_ns: int) -> float:
    """Seconds from a time to an NTP time stamp, in whichever era of 136 years is nearest."""
    ours = ((time_ns + _NTP_EPOCH_S * 10**9) << 32) // 10**9
    return ((int.from_bytes(stamp) - ours + (1 << 63)) % (1 << 64) - (1 << 63)) / (1 << 32)


def _source(machine: Machine) -> Check:
    name, source = "clock.source", machine.text(f"{_SOURCES}/current_clocksource")
    if source is None:
        return skipped(name, "the kernel does not show its clock source")
    remedy = "Use a machine with a stable time stamp counter: other clocks are slower to read."
    available = (machine.text(f"{_SOURCES}/available_clocksource") or "").split()
    if fast := next((each for each in _FAST_SOURCES if each in available), None):
        remedy = f"Add clocksource={fast} to the kernel's command line."
    return judged(
        name, f"the clock source is {source}", is_ok=source in _FAST_SOURCES, remedy=remedy
    )
