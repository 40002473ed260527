"""Real containers: new members, and edits of deploy/exchange.toml.

They run from a copy of the Compose files that publishes no port, so the edits change no file of the
checkout.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from containers import ROOT, Containers, engine_is_there, run

from replicated_exchange.cluster.machine import system
from replicated_exchange.harness.local import wait_for

pytestmark = [
    pytest.mark.docker,
    pytest.mark.skipif(not engine_is_there(), reason="no Docker engine answers"),
]

SERVICES = "node1", "node2", "node3", "gateway-fix", "gateway-ouch", "cli"
OVERRIDE = """
services:
  gateway-ouch:
    volumes: ["./notes.txt:/etc/exchange/notes.txt:ro"]
"""
"""Users mount their own files beside exchange.toml."""
CERTIFICATION = """
import asyncio, sys
sys.path.append("/examples")
from certify_follower import Follower
from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.cluster.settings import Address

async def main():
    def take(message, _):
        if request := follower.take(dict(message.fields)):
            client.send(*request)

    follower, client = Follower(), FixClient(Address("gateway-fix", 9001), "CLIENT6", take)
    await client.start()
    words = "sim certify CLIENT6 --check duplicate --check leader".split()
    code = await (await asyncio.create_subprocess_exec("exchange", *words)).wait()
    await client.stop()
    return code

sys.exit(asyncio.run(main()))
"""


class Project(Containers):
    """The services that these tests need."""

    def __init__(self, folder: Path) -> None:
        self.image = f"exchange-members-{os.getpid()}"
        super().__init__(self.image)
        self.file = folder / "deploy/exchange.toml"
        shutil.copytree(ROOT / "deploy", folder / "deploy")
        shutil.copytree(ROOT / "examples", folder / "examples")
        text = re.sub(r"(?m)^    ports: .*\n", "", (ROOT / "docker-compose.yml").read_text())
        (folder / "docker-compose.yml").write_text(text.replace("context: .", f"context: {ROOT}"))
        (folder / "docker-compose.override.yml").write_text(OVERRIDE)
        (folder / "notes.txt").touch()
        common = folder / "deploy/compose/common.yml"
        common.write_text(common.read_text().replace(": replicated-exchange", f": {self.image}"))
        for name in ("docker-compose.yml", "docker-compose.override.yml"):
            self.compose += ["-f", str(folder / name)]

    def start(self, *options: str) -> None:
        run(*self.compose, "up", "-d", *options, *SERVICES, timeout_s=1_200.0)
        for service in ("gateway-fix", "gateway-ouch"):
            until(lambda own=service: not self.check(own).returncode, f"{service} is healthy")

    def inside(self, service: str, *line: str) -> subprocess.CompletedProcess[str]:
        whole = ["docker", "exec", self.container(service), *line]
        return subprocess.run(whole, capture_output=True, text=True, timeout=120, check=False)

    def check(self, service: str) -> subprocess.CompletedProcess[str]:
        """The image's health check, without Docker's interval."""
        return self.inside(service, "healthcheck")

    def cli(self, line: str) -> str:
        """Both streams of a command that must succeed."""
        done = self.inside("cli", "exchange", *line.split())
        assert done.returncode == 0, done
        return done.stdout + done.stderr

    def order(self, sender: str, symbol: str = "AAPL", price: str = "100.00") -> str:
        options = "--host", "gateway-fix", "--sender", sender, "--wait", "0"
        line = "python", "/examples/fix_client.py", "buy", "1", symbol, price, *options
        return self.inside("cli", *line).stdout

    def edit(self, old: str, new: str) -> None:
        """Save by renaming, as `sed -i` does."""
        assert old in self.file.read_text()
        saved = self.file.with_name("saved")
        saved.write_text(self.file.read_text().replace(old, new, 1))
        saved.replace(self.file)


def until(fact: Callable[[], object], what: str) -> None:
    system.run(wait_for(fact, what, 120, poll_s=0.5))


@pytest.fixture(scope="module")
def project(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Project]:
    running = Project(tmp_path_factory.mktemp("project"))
    try:
        running.start("--build")
        yield running
    finally:
        running.down()
        subprocess.run(["docker", "rmi", running.image], capture_output=True, check=False)


def session(comp_id: str) -> tuple[str, str]:
    table = "[[fix_sessions]]\n"
    return table, f'{table}comp_id = "{comp_id}"\naccount = "ACC5"\n{table}'


def test_an_engine_is_certified_from_the_container_cli(project: Project) -> None:
    done = project.inside("cli", "python", "-c", CERTIFICATION)
    assert done.returncode == 0, done
    assert "|43=Y|" in done.stdout
    assert "was cut off" in done.stdout
    assert "PASSED: 2 selected checks" in done.stdout


def test_the_container_cli_shows_messages_and_prints_a_configuration(project: Project) -> None:
    project.order("CLIENT7")
    project.order("STRANGER")
    for words, said in (("--messages CLIENT7", "ExecutionReport(8)"), ("--refused", "STRANGER")):
        until(lambda w=words, s=said: s in project.cli(f"sessions {w}"), f"{said} is shown")
    assert "SenderCompID=CLIENT7" in project.cli("sessions quickfix CLIENT7")


def test_an_edit_counts_and_locks_nobody_out_until_it_is_applied(project: Project) -> None:
    project.edit(*session("FIRST"))
    applied = project.cli("config apply")
    assert applied == "new sessions: FIRST\ngateway-fix has added FIRST\n"
    assert "new: 0 filled" in project.order("FIRST")

    project.edit(*session("SECOND"))
    run(*project.compose, "restart", "--no-deps", "gateway-fix")
    until(lambda: "new: 0 filled" in project.order("CLIENT1"), "a known session trades")
    assert "no grant for SECOND" in project.cli("logs gateway-fix")
    assert "new: 0 filled" not in project.order("SECOND")
    project.cli("config apply")
    assert "new: 0 filled" in project.order("SECOND")
    assert "gateway-fix" in project.cli("sim provoke enable")
    assert "pending" in project.cli("sim provoke reject SECOND")
    assert "rejected" in project.order("SECOND")


def test_a_gateway_that_cannot_serve_is_unhealthy(project: Project) -> None:
    role = project.exchange("cli", "cluster", "access", "list")["ouch-1"]
    project.cli("cluster access revoke ouch-1")
    until(lambda: "accepts no clients" in project.check("gateway-ouch").stderr, "it is unhealthy")
    sessions = " ".join(f"--session {name}" for name in role["sessions"])
    project.cli(f"cluster access grant ouch-1 --role gateway {sessions}")
    until(lambda: not project.check("gateway-ouch").returncode, "it is healthy again")


def test_added_members_and_changed_settings_outlast_down_and_up(project: Project) -> None:
    assert "BANZAI trades for" in project.cli("sessions add BANZAI")
    project.cli("instruments add NEWCO --reference-price 25.00 --open")
    assert "new: 0 filled" in project.order("BANZAI", "NEWCO", "25.00")
    assert not project.may_write("gateway-fix", "/etc/exchange/added")
    project.edit("kept_days = 30", "kept_days = 31")
    warning = "other values of fix.kept_days than these processes run with: node-1"
    assert warning in project.cli("status")
    assert warning in project.cli("config apply")

    project.cli("backup /backups/monday --include /volumes/node1")
    project.inside("cli", "rm", "/etc/exchange/added/sessions")
    assert "back: BANZAI" in project.cli("restore /backups/monday --process added-sessions")
    run(*project.compose, "down", "--timeout", "5", timeout_s=120.0)
    project.start()
    assert "new: 0 filled" in project.order("BANZAI", "NEWCO", "25.00")
    assert "other values" not in project.cli("status")
