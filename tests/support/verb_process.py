"""Runs a command of `exchange` as a process of its own."""

from __future__ import annotations

import asyncio
import json
import subprocess
from pathlib import Path
from typing import Any

from replicated_exchange.cluster.machine.build import run_module
from replicated_exchange.harness.deadlines import scaled


async def verb(*words: str) -> subprocess.CompletedProcess[str]:
    line = [*run_module("replicated_exchange"), *words]
    return await asyncio.to_thread(
        subprocess.run, line, capture_output=True, text=True, timeout=scaled(60), check=False
    )


async def verb_of(source: Path, *words: str) -> Any:
    """The JSON of a command that must succeed."""
    done = await verb(*words, "--config", str(source), "--json")
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)
