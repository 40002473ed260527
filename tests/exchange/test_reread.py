"""A running gateway takes nothing from a file that is wrong or unsafe."""

from __future__ import annotations

from pathlib import Path

import pytest

from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.config.process_table import FIX
from replicated_exchange.exchange.config.settings import fix_gateway_settings
from replicated_exchange.exchange.wiring.services import reread_settings
from replicated_exchange.gateway.control import Refused

LOCAL = "base_port = 0\n"
ON_A_NETWORK = '[addresses]\nfix = ["192.0.2.1:9001"]\n'
SESSION = '[[fix_sessions]]\ncomp_id = "NEW"\naccount = "{}"\n'


def reread(folder: Path, started_with: str, now: str) -> list[str]:
    path = folder / "exchange.toml"
    path.write_text(started_with)
    started = load(path)
    path.write_text(now)
    return list(reread_settings(started, started.process(FIX), fix_gateway_settings).sessions)


def test_a_good_file_is_read(tmp_path: Path) -> None:
    assert reread(tmp_path, LOCAL, SESSION.format("ACC1")) == ["NEW"]


@pytest.mark.parametrize(
    ("started_with", "now", "reason"),
    [
        (LOCAL, "[[fix_sessions", "exchange.toml"),
        (LOCAL, SESSION.format("NOBODY"), "NOBODY"),
        (LOCAL, ON_A_NETWORK + SESSION.format("ACC1"), "unsafe.* can log on as NEW"),
        (ON_A_NETWORK, SESSION.format("ACC1"), "unsafe.* can log on as NEW"),
    ],
    ids=["no TOML", "wrong", "unsafe", "unsafe on the port that is open"],
)
def test_a_bad_file_is_refused(tmp_path: Path, started_with: str, now: str, reason: str) -> None:
    with pytest.raises(Refused, match=reason):
        reread(tmp_path, started_with, now)
