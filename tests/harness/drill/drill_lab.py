"""An exchange as a user starts it, and the drill's command on it."""

from __future__ import annotations

import json
import os
import subprocess
from contextlib import contextmanager

from replicated_exchange.cluster.machine.build import run_module
from replicated_exchange.embedded.ports import free_base_port
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.config.partitions import ports_of_partitions
from replicated_exchange.harness.deadlines import scaled

PROGRAM = run_module("replicated_exchange")


def typed(config, *words, **options):
    line = [*PROGRAM, *map(str, words), "--config", str(config.source)]
    options = {"input": "", "timeout": scaled(300)} | options
    return subprocess.run(line, capture_output=True, text=True, check=False, **options)


def facts_of(config, *words):
    done = typed(config, *words, "--json")
    assert done.returncode == 0, done.stdout + done.stderr
    return json.loads(done.stdout)


def new_exchange(folder, *options):
    ports = ports_of_partitions(2 if "--partitions" in options else 1)
    line = [*PROGRAM, "init", folder, "--base-port", str(free_base_port(ports)), *options]
    subprocess.run(line, check=True, capture_output=True)
    return load(folder / "exchange.toml")


@contextmanager
def running(config, *options, python_path=None):
    environment = os.environ | ({"PYTHONPATH": str(python_path)} if python_path else {})
    try:
        done = typed(config, "up", "--detach", *options, env=environment)
        assert done.returncode == 0, done.stderr
        yield config
    finally:
        typed(config, "down")
