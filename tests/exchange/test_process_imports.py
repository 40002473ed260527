"""A process does not import the components of other processes."""

import subprocess
import sys

import pytest

OF_A_NODE = {"pysyncobj", "cluster.core", "oms.state_machine"}
STATE, COMMANDS = "oms.state.exchange_state", "oms.commands.all_names"


@pytest.mark.parametrize(
    ("modules", "unwanted"),
    [
        ("exchange.supervision.supervisor, marketdata.server", {*OF_A_NODE, STATE, COMMANDS}),
        ("gateway.fix.server, gateway.ouch.server, marketdata.fix.follower", {*OF_A_NODE, STATE}),
        ("exchange.wiring.posttrade_parts, gateway.web.server", OF_A_NODE),
        ("cluster.node.node, exchange.service.replicated", {"aiohttp", "urllib.request", "rich"}),
    ],
)
def test_a_process_imports_only_its_components(modules, unwanted):
    of_all = "exchange.cli, exchange.commands.run, exchange.wiring.running"
    names = [f"replicated_exchange.{name}" for name in f"{of_all}, {modules}".split(", ")]
    program = f"import sys, {', '.join(names)}; print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    assert not unwanted.intersection(name.removeprefix("replicated_exchange.") for name in loaded)
