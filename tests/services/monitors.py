"""Prometheus and Alertmanager on the files of `exchange cluster monitoring`, and their tools."""

from __future__ import annotations

import json
import subprocess
import urllib.parse
from pathlib import Path
from typing import Any

from services import installation
from services.servers import _WITHOUT_PROXY, HOST, Server

from replicated_exchange.harness.deadlines import scaled


def program(name: str) -> Path:
    return installation.installed(installation.PROMETHEUS) / "usr" / "bin" / name


def check(name: str, *words: object) -> str:
    """The output of promtool or amtool, which must succeed."""
    line = [str(word) for word in (program(name), *words)]
    done = subprocess.run(line, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


class _Monitor(Server):
    def __init__(self, file: Path) -> None:
        super().__init__()
        self.file, self.address = file, f"{HOST}:{self.port}"

    def _options(self) -> list[str]:
        return [f"--config.file={self.file}", f"--web.listen-address={self.address}"]

    def get(self, path: str) -> bytes:
        with _WITHOUT_PROXY.open(f"http://{self.address}{path}", timeout=scaled(10)) as answer:
            return answer.read()

    def is_ready(self) -> bool:
        return bool(self.get("/-/ready"))


class Prometheus(_Monitor):
    def command_line(self) -> list[object]:
        return [program("prometheus"), *self._options(), "--storage.tsdb.path=data"]

    def api(self, path: str, **parameters: str) -> Any:
        return json.loads(self.get(f"/api/v1/{path}?{urllib.parse.urlencode(parameters)}"))["data"]

    def query(self, query: str) -> list[tuple[dict[str, str], float]]:
        """The labels and the value of each series."""
        found = self.api("query", query=query)["result"]
        return [(each["metric"], float(each["value"][1])) for each in found]


class Alertmanager(_Monitor):
    def command_line(self) -> list[object]:
        if not (templates := self.folder / "usr").exists():
            templates.symlink_to(installation.PROMETHEUS / "usr")
        alone = "--cluster.listen-address="
        return [program("prometheus-alertmanager"), *self._options(), "--storage.path=data", alone]
