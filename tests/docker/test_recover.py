"""deploy/recover restores and rescues real containers. They run from a copy of the Compose files
that publishes no port."""

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest
from containers import ROOT, Containers, engine_is_there, run

from replicated_exchange.harness.deadlines import scaled

pytestmark = [
    pytest.mark.docker,
    pytest.mark.skipif(not engine_is_there(), reason="no Docker engine answers"),
]


class Project(Containers):
    def __init__(self, folder):
        self.name, self.folder = f"exchange-recover-{os.getpid()}", folder
        super().__init__(self.name)
        shutil.copytree(ROOT / "deploy", folder / "deploy")
        text = re.sub(r"(?m)^    ports: .*\n", "", (ROOT / "docker-compose.yml").read_text())
        (folder / "docker-compose.yml").write_text(text.replace("context: .", f"context: {ROOT}"))
        self.compose += ["-f", str(folder / "docker-compose.yml")]

    def recover(self, *words, answer="", code=0):
        path = f"{Path(self.compose[0]).parent}{os.pathsep}{os.environ['PATH']}"
        done = subprocess.run(
            [ROOT / "deploy/recover", *words],
            cwd=self.folder,
            env=self.environment | {"PATH": path},
            input=answer,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=scaled(600),
            check=False,
        )
        print(done.stdout)
        assert done.returncode == code
        return done.stdout

    def started_at(self):
        return run("docker", "inspect", "-f", "{{.State.StartedAt}}", self.container("node1"))

    def destroy(self, *services):
        run(*self.compose, "rm", "--stop", "--force", *services, "cli", timeout_s=120.0)
        run("docker", "volume", "rm", *(f"{self.name}_{each}" for each in services))

    def confirm(self):
        return self.exchange("cli", "recovery", "confirm-restore", "--yes")["lost"]


@pytest.fixture
def project(tmp_path):
    project = Project(tmp_path)
    try:
        project.up()
        yield project
    finally:
        project.down()


def test_a_restore_and_a_rescue_are_one_command_each(project):
    project.exchange("cli", "backup", "/backups/monday")
    project.exchange("cli", "accounts", "withdraw", "ACC1", "4321")
    started_at = project.started_at()
    project.recover("restore", "/backups/tuesday", code=2)
    assert "add --replace" in project.recover("restore", "/backups/monday", "--yes", code=1)
    assert "needs no rescue" in project.recover("rescue", "--yes", code=1)
    assert "4,321.00" in project.recover("restore", "/backups/monday", answer="n\n", code=1)
    assert project.started_at() == started_at

    said = project.recover("restore", "/backups/monday", answer="y\n")
    assert said.count("LOST, even if acknowledged") == 1
    assert "4,321.00" in str(project.confirm())

    project.destroy("node1", "node2")
    assert "created node-1, node-2" in project.recover("rescue", "--yes")
    project.confirm()
    assert project.exchange("cli", "cluster", "hash")["equal"]

    project.destroy("node1", "node2", "node3", "gateway-fix", "gateway-web", "posttrade")
    project.recover("restore", "/backups/monday", "--replace", "--take-over", "--yes")
    assert "store" in project.names("posttrade", "/data")
    assert project.exchange("cli", "cluster", "hash")["equal"]
