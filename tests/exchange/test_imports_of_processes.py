"""A process loads its own service, and no other."""

import subprocess
import sys

import pytest

from replicated_exchange.exchange.cli import cli

PROGRAM = """
import pathlib, sys, replicated_exchange.exchange.cli, replicated_exchange.exchange.commands.run
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.wiring.running import factory_of
config = load(pathlib.Path(sys.argv[1]))
factory_of(config, next(each for each in config.processes() if each.name == sys.argv[2]))
print(*sys.modules)
"""
SERVICES = {
    "node-1": "replicated_exchange.cluster.node.node",
    "gateway-fix": "replicated_exchange.gateway.fix.server",
    "gateway-ouch-1": "replicated_exchange.gateway.ouch.server",
    "gateway-web-1": "replicated_exchange.gateway.web.server",
    "gateway-market-data": "replicated_exchange.marketdata.fix.follower",
    "marketdata": "replicated_exchange.marketdata.server",
    "posttrade": "replicated_exchange.posttrade.server",
    "operations": "replicated_exchange.gateway.operations.server",
}
UNUSED = {
    "replicated_exchange.harness",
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
