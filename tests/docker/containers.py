"""The containers of docker-compose.yml."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from pathlib import Path
from typing import Any

from services.installation import COMPOSE, installed

from replicated_exchange.harness.deadlines import scaled

ROOT = Path(__file__).resolve().parents[2]
NODES = ("node1", "node2", "node3")


def run(*line: str, timeout_s: float = 60.0) -> str:
    """Run a command and return its stdout; an error shows both streams."""
    done = subprocess.run(
        line, cwd=ROOT, capture_output=True, text=True, timeout=scaled(timeout_s), check=False
    )
    assert done.returncode == 0, f"{' '.join(line)}: {done.stdout}\n{done.stderr}"
    return done.stdout


def engine_is_there() -> bool:
    """True when a Docker engine answers."""
    if shutil.which("docker") is None:
        return False
    return subprocess.run(["docker", "info"], capture_output=True, check=False).returncode == 0


def compose_command() -> list[str]:
    """The machine's Compose, else that of `make services`. Debian 12 has one without --wait."""
    v2 = subprocess.run(["docker", "compose", "version"], capture_output=True, check=False)
    if v2.returncode == 0:
        return ["docker", "compose"]
    return [str(installed(COMPOSE) / "bin" / "docker-compose")]


class Containers:
    """One run of docker-compose.yml under a project name of its own."""

    def __init__(self, project: str) -> None:
        self.compose = [*compose_command(), "-p", project]
        self._project = project

    def up(self) -> None:
        """Build the image and start every service, as the README does."""
        run(*self.compose, "up", "-d", "--build", "--wait", timeout_s=1_200.0)

    def start_traders(self) -> None:
        """Add the profile `traders`. All later commands include it."""
        self.compose += ["--profile", "traders"]
        run(*self.compose, "up", "-d", "--wait", timeout_s=240.0)

    def of_machine(self, machine: str) -> list[str]:
        """Ids of the running containers of one of the three machines."""
        labels = f"com.docker.compose.project={self._project}", f"exchange.machine={machine}"
        return run("docker", "ps", "--quiet", *(f"--filter=label={one}" for one in labels)).split()

    def down(self) -> None:
        """Remove containers, network and volumes."""
        run(
            *self.compose, "--profile", "traders", "down", "-v", "--remove-orphans", timeout_s=120.0
        )

    def logs(self) -> str:
        """What every container wrote."""
        return run(*self.compose, "logs", "--no-color", "--tail", "30")

    def container(self, service: str) -> str:
        """Id of a service's container, running or not."""
        labels = f"project={self._project}", f"service={service}"
        filters = [f"--filter=label=com.docker.compose.{label}" for label in labels]
        return run("docker", "ps", "--all", "--quiet", *filters).split()[0]

    @property
    def network(self) -> str:
        """Name of the network that the services are on."""
        return f"{self._project}_exchange"

    def exchange(self, service: str, *words: str) -> Any:
        """Run `exchange WORDS --json` in a container."""
        line = ("docker", "exec", self.container(service), "exchange", *words, "--json")
        return json.loads(run(*line))

    def health(self, service: str) -> dict[str, Any]:
        """The Status (healthy, unhealthy or starting), and the Log of the last checks."""
        template = "{{json .State.Health}}"
        return json.loads(run("docker", "inspect", "-f", template, self.container(service)))

    def read(self, service: str, *paths: str) -> str:
        """The first of these files that the service's container has."""
        line = 'for path; do if [ -e "$path" ]; then exec cat "$path"; fi; done; exit 1'
        return run("docker", "exec", self.container(service), "sh", "-c", line, "sh", *paths)

    def address(self, service: str) -> str:
        """Address of the service on its network."""
        template = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}"
        return run("docker", "inspect", "-f", template, self.container(service)).strip()

    def names(self, service: str, folder: str) -> set[str]:
        """What is in a folder of the service's container."""
        return set(run("docker", "exec", self.container(service), "ls", folder).split())

    def may_write(self, service: str, folder: str) -> bool:
        """Whether the service's user can make a file there. No file remains."""
        script = 'path=$(mktemp -p "$0") && rm "$path"'
        line = ("docker", "exec", self.container(service), "sh", "-c", script, folder)
        return subprocess.run(line, capture_output=True, check=False).returncode == 0

    @property
    def environment(self) -> dict[str, str]:
        """That of a shell in which deploy/drill finds these containers."""
        return os.environ | {"COMPOSE_PROJECT_NAME": self._project}

    def kill(self, service: str) -> None:
        run("docker", "kill", self.container(service))

    def start_again(self, service: str) -> None:
        run("docker", "start", self.container(service))

    def stop(self, *services: str) -> None:
        """SIGTERM, and wait."""
        run(*self.compose, "stop", *services, timeout_s=120.0)

    def copy_data(self, service: str, target: Path) -> None:
        """Copy what is below /data in a (stopped) container."""
        run("docker", "cp", f"{self.container(service)}:/data/.", str(target))
