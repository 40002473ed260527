"""A process loads its own service, and no other."""

import subprocess
import sys

import pytest

from exchange.cli import cli

PROGRAM = """
import pathlib, sys, exchange.cli, exchange.commands.run
from exchange.config.file import load
from exchange.wiring.running import factory_of
config = load(pathlib.Path(sys.argv[1]))
factory_of(config, next(each for each in config.processes() if each.name == sys.argv[2]))
print(*sys.modules)
"""
SERVICES = {
    "node-1": "cluster.node.node",
    "gateway-fix": "gateway.fix.server",
    "gateway-ouch-1": "gateway.ouch.server",
    "gateway-web-1": "gateway.web.server",
    "gateway-market-data": "marketdata.fix.follower",
    "marketdata": "marketdata.server",
    "posttrade": "posttrade.server",
    "operations": "gateway.operations.server",
}
UNUSED = {
    "harness",
    "replicated_exchange.embedded",
    "psycopg",
    "boto3",
    "pyarrow",
    "confluent_kafka",
}


@pytest.mark.slow
@pytest.mark.parametrize("name", SERVICES)
def test_with_the_defaults(tmp_path, name):
    cli.main(["init", str(tmp_path)], standalone_mode=False)
    line = [sys.executable, "-c", PROGRAM, tmp_path / "exchange.toml", name]
    loaded = {*subprocess.check_output(line, text=True).split()}
    assert loaded & {*SERVICES.values(), *UNUSED} == {SERVICES[name]}
    assert ("pysyncobj" in loaded) == ("aiohttp" not in loaded) == (name == "node-1")
