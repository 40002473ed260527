"""Which build runs is said, and another process is of the same one."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

from replicated_exchange import native
from replicated_exchange.cluster.machine.build import run_module

ROOT = Path(__file__).resolve().parents[3]


def version(line: list[str], **environment: str) -> str:
    done = subprocess.run(
        [*line, "--version"],
        cwd=ROOT,
        env=os.environ | environment,
        capture_output=True,
        text=True,
        check=True,
    )
    return done.stdout.strip()


def test_another_process_is_of_the_same_build_also_beside_the_source():
    assert version(run_module("replicated_exchange")).endswith(", compiled") == native.IS_COMPILED


def test_the_core_can_be_switched_off():
    said = version(run_module("replicated_exchange"), EXCHANGE_PYTHON_ONLY="1")
    assert said.endswith("The core is not compiled: EXCHANGE_PYTHON_ONLY is set")


def test_without_the_core_the_program_says_how_to_get_it():
    program = (
        "import sys; sys.modules['replicated_exchange.native.core'] = None; "
        "from replicated_exchange.exchange.cli import main; main()"
    )
    said = version([sys.executable, "-c", program], EXCHANGE_PYTHON_ONLY="")
    assert "it was installed without a C compiler; install gcc" in said
