"""What `exchange up` tells the operator beside its events."""

from __future__ import annotations

import errno
import json
import signal
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest
from click.testing import CliRunner
from support.edited_files import set_key

from replicated_exchange.embedded.ports import free_base_port
from replicated_exchange.exchange.cli import cli
from replicated_exchange.exchange.config.differences import DIFFERS
from replicated_exchange.exchange.exit_codes import _explain
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder
from replicated_exchange.harness.deadlines import scaled


def up(path: Path) -> subprocess.Popen[str]:
    line = [sys.executable, "-m", "replicated_exchange", "up", "--config", str(path)]
    return subprocess.Popen(line, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)


@pytest.mark.processes
def test_a_folder_that_cannot_be_written_is_said_once(tmp_path: Path) -> None:
    path = write_exchange_folder(tmp_path, base_port=free_base_port())
    (tmp_path / "data").rmdir()
    (tmp_path / "data").write_text("not a folder")
    stdout, stderr = up(path).communicate(timeout=scaled(30))
    assert stdout == ""
    assert len(stderr.splitlines()) == 1
    assert f"data_dir: {tmp_path / 'data' / 'log'} cannot be written" in stderr


def test_a_full_disk_is_no_mistake_of_the_configuration(tmp_path, monkeypatch, capsys) -> None:
    path, full = write_exchange_folder(tmp_path), OSError(errno.ENOSPC, "No space left")
    monkeypatch.setattr(
        "replicated_exchange.exchange.machine.processes.tempfile",
        Mock(TemporaryFile=Mock(side_effect=full)),
    )
    done = CliRunner().invoke(cli, ["up", "--config", str(path)])
    assert _explain(done.exception) == 2
    assert (said := capsys.readouterr().err).startswith("exchange: data_dir: ")
    assert said.endswith('see "A disk is full" in docs/operate/runbooks-nodes.md\n')


@pytest.mark.long
@pytest.mark.processes
def test_what_is_unwise_or_has_no_effect_is_said_and_the_end(tmp_path: Path) -> None:
    zone = {"trading_day.enabled": "true", "trading_day.time_zone": '"EST"'}
    path = write_exchange_folder(tmp_path, base_port=free_base_port(), changes=zone)
    child = up(path)
    assert child.stdout is not None
    assert json.loads(child.stdout.readline())["event"] == "ready"
    child.send_signal(signal.SIGTERM)
    stdout, stderr = child.communicate(timeout=scaled(60))
    assert json.loads(stdout.splitlines()[-1])["event"] == "stopped"
    assert child.returncode == 0
    plain = "the nodes use no TLS: any user of this machine can enter orders"
    unwise = 'trading_day.time_zone = "EST" has no daylight saving time'
    log = (tmp_path / "data" / "log" / "node-1.log").read_text()
    for sentence, word, level in ((plain, "note", "INFO"), (unwise, "warning", "WARNING")):
        assert f"{word}: {sentence}" in stderr
        assert f"{level} exchange.wiring.running: {sentence}" in log
    assert DIFFERS not in stderr
    set_key(path, "instruments.AAPL.max_quantity", "40")
    child = up(path)
    assert child.stdout is not None
    assert json.loads(child.stdout.readline())["event"] == "ready"
    child.send_signal(signal.SIGTERM)
    _, stderr = child.communicate(timeout=scaled(60))
    assert f"{DIFFERS}: instruments.max_quantity: AAPL 40 in the file, 999999 on" in stderr


def test_a_shift_onto_the_ports_of_another_exchange_is_pointed_out(tmp_path: Path) -> None:
    made = CliRunner().invoke(cli, ["init", str(tmp_path / "x"), "--base-port", "2000"])
    assert made.exit_code == 0
    assert "cannot run beside one with base_port = 0" in made.stderr
    assert "node_raft (127.0.0.1:9001) with its fix" in made.stderr
    fine = CliRunner().invoke(cli, ["init", str(tmp_path / "y"), "--base-port", "10000"])
    assert fine.stderr == ""
