"""Metrics that end the /metrics page of every process: its build, the expiry of the certificates
that it has loaded, its internal errors, and a jump of its clock."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from replicated_exchange.cluster.clocks.guarded_clock import current_guard
from replicated_exchange.cluster.server import bugs

_EXPIRY: Final = "exchange_certificate_expiry_timestamp_seconds"
_JUMP: Final = "exchange_clock_jump_seconds"
_lines: list[str] = []


def describe(build: Mapping[str, str], expiries_s: Mapping[str, float]) -> None:
    """Set the labels of exchange_build_info, and the end of each certificate by its file's name."""
    _lines[:] = [
        "# HELP exchange_build_info The program that this process runs\n",
        "# TYPE exchange_build_info gauge\n",
        f"exchange_build_info{_labels(build)} 1\n",
    ]
    if expiries_s:
        _lines.append(f"# HELP {_EXPIRY} End of a certificate that this process has loaded\n")
        _lines.append(f"# TYPE {_EXPIRY} gauge\n")
    for name, end_s in expiries_s.items():
        _lines.append(f"{_EXPIRY}{_labels({'file': name})} {end_s:.0f}\n")


def is_described() -> bool:
    return bool(_lines)


def page() -> bytes:
    """The metrics in the text format of Prometheus."""
    text = "".join((*_lines, bugs.metrics()))
    if (guard := current_guard()) is not None:
        text += f"# HELP {_JUMP} Jump of the machine's clock that this process has not followed\n"
        text += f"# TYPE {_JUMP} gauge\n{_JUMP} {guard.state.jump_ns / 1e9:.3f}\n"
    return text.encode(errors="replace")


def _labels(values: Mapping[str, str]) -> str:
    escapes = str.maketrans({"\\": r"\\", '"': r"\"", "\n": r"\n"})
    pairs = (f'{name}="{value.translate(escapes)}"' for name, value in values.items())
    return f"{{{','.join(pairs)}}}"
