"""The drill of docs/operate/disaster-recovery.md, with the containers of deploy/two-sites."""

from __future__ import annotations

import os
from contextlib import closing

import pytest
from containers import compose_command, engine_is_there, run
from support.guide_reader import GUIDES, ROOT, Reader

pytestmark = [
    pytest.mark.docker,
    pytest.mark.skipif(not engine_is_there(), reason="no Docker engine answers"),
]


def test_the_guide(request: pytest.FixtureRequest) -> None:
    reader = Reader(ROOT, rewrites=request.config.getoption("--rewrite"), timeout_s=600.0)
    words = [*compose_command(), "-p", f"two-sites-{os.getpid()}"]
    reader.replacements = {"docker compose": " ".join(words)}
    try:
        with closing(reader):
            reader.follow(GUIDES / "operate/disaster-recovery.md")
    finally:
        run(*words, "-f", "deploy/two-sites/docker-compose.yml", "down", "-v", timeout_s=120.0)
