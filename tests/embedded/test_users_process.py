"""The library neither changes nor depends on the state of its user's process."""

import copy
import inspect
import json
import logging
import pickle
import re
import subprocess
import sys
import typing
from pathlib import Path
from pkgutil import resolve_name
from unittest import mock

import pytest
from public_names import PUBLIC, defined_in
from support.layout import ROOT

import replicated_exchange
from replicated_exchange import CommandFailed, Exchange, Trader
from replicated_exchange.cluster.machine import system
from replicated_exchange.embedded.commands import Outcome
from replicated_exchange.exchange.command_line.command_tree import all_commands
from replicated_exchange.exchange.terminal import streams
from replicated_exchange.harness.deadlines import scaled

pytestmark = pytest.mark.slow


def python(*words):
    done = subprocess.run(
        [sys.executable, *words], capture_output=True, text=True, timeout=scaled(100), check=False
    )
    assert done.returncode == 0, done.stderr


@pytest.mark.parametrize("clock", ["freezegun", "time-machine"])
def test_patches_that_are_active_at_the_first_import_change_nothing(clock):
    python(Path(__file__).with_name("patched_process.py"), clock)


def test_the_example_of_the_readme_runs_in_jupyter_with_simulated_traders(tmp_path, monkeypatch):
    for name in ("IPYTHONDIR", "JUPYTER_DATA_DIR"):
        monkeypatch.setenv(name, str(tmp_path))
    from jupyter_client.manager import run_kernel  # noqa: PLC0415  it takes long to load

    example = re.search(r"```python\n(.*?)```", (ROOT / "README.md").read_text(), re.S)[1]
    head, body = example.split("with Exchange() as exchange:\n")
    cells = [
        head + "import sys; before = sys.stdout",
        "exchange = Exchange(traders='--symbols MSFT')",  # the example needs the book of AAPL
        "import nest_asyncio; nest_asyncio.apply()",
        *map(str.strip, body.splitlines()),
        "print(sys.stdout is before, len(exchange.run('status')['nodes']))",
        "exchange.close()",
    ]
    messages = []
    with run_kernel(cwd=tmp_path, startup_timeout=scaled(60)) as kernel:
        for cell in cells:
            reply = kernel.execute_interactive(
                cell, output_hook=messages.append, timeout=scaled(100)
            )
            assert reply["content"]["status"] == "ok", (cell, reply["content"])
    assert "".join(each["content"].get("text", "") for each in messages) == "True 3\n"


def test_commands_and_services_use_no_stream_logger_or_resolver_of_the_user(caplog, monkeypatch):
    caplog.set_level(logging.DEBUG, "replicated_exchange")
    users = mock.Mock()
    monkeypatch.setattr("aiohttp.connector.DefaultResolver", users.resolver)  # may be aiodns
    with (
        mock.patch.multiple(sys, stdin=users.stdin, stdout=users.stdout, stderr=users.stderr),
        Exchange(start="2027-03-01T10:00", traders="--symbols AAPL") as exchange,
    ):
        assert (sys.stdin, sys.stdout, sys.stderr) == (users.stdin, users.stdout, users.stderr)
        package = logging.getLogger("replicated_exchange")
        assert (package.level, package.handlers) == (logging.DEBUG, [])
        assert exchange.trader().quote("AAPL").symbol == "AAPL"
        for words in ("--help", "market --help", "market halt --help"):
            assert exchange.run(words).startswith("Usage: exchange")
        assert "node-1" in json.dumps(exchange.run("logs"))
        with pytest.raises(CommandFailed, match="No such option"):
            exchange.run("status --colour")
    assert (users.mock_calls, caplog.records) == ([], [])
    system.logger("replicated_exchange.clients").debug("a line of the user's own client")
    assert [each.pathname for each in caplog.records] == [__file__]


def test_each_command_prints_its_help_on_its_own_stream():
    assert not [n for n, each in all_commands().items() if not isinstance(each, streams.Command)]


def test_each_public_exception_survives_pickling():
    arguments = {
        "CommandFailed": (["status"], Outcome(3, "out", "err")),
        "StrategyError": (10**18, "KeyError: 1"),
        "Rejected": ("text", 7, "HALTED", "12"),
        "OutcomeUnknown": ("text", "mine"),
        "UpdatesLost": ("text", 5),
        "ClientRefused": ("text", 2),
        "UnknownTag": (99,),
    }
    raised = (
        "market.scenario:ScenarioError",
        "play.files:FlowError",
        "protocols.ouch50_fields:UnknownTag",
    )
    modules = [each for each in PUBLIC if not each.startswith(("harness", "replicated_exchange"))]
    found = [getattr(replicated_exchange, name) for name in replicated_exchange.__all__]
    found += [resolve_name(f"replicated_exchange.{name}") for name in raised]
    for name in modules:
        module = resolve_name(f"replicated_exchange.{name}")
        found += [getattr(module, each) for each in PUBLIC[name].split() or defined_in(module)]
    kinds = {each for each in found if isinstance(each, type) and issubclass(each, Exception)}
    assert {each.__name__ for each in kinds} > arguments.keys()
    for kind in kinds:
        error = kind(*arguments.get(kind.__name__, ["text"]))
        error.add_note("a note")
        copy = pickle.loads(pickle.dumps(error))  # noqa: S301
        assert (type(copy), str(copy), vars(copy)) == (kind, str(error), vars(error))


def test_each_public_name_can_be_sent_to_a_pool_of_processes():
    assert sorted(replicated_exchange.__all__) == sorted(replicated_exchange._MODULES)
    for name in replicated_exchange.__all__:
        value = getattr(replicated_exchange, name)
        assert pickle.loads(pickle.dumps(value)) is value  # noqa: S301


def test_tools_see_the_methods_of_a_trader_as_plain_ones_with_their_types():
    """From Python 3.12 on, a mock unwraps each method of its spec."""
    methods = [inspect.unwrap(each) for each in vars(Trader).values() if callable(each)]
    assert not [each for each in methods if inspect.iscoroutinefunction(each)]
    assert typing.get_type_hints(Trader.buy)["return"] is replicated_exchange.Order
    assert "symbol" in inspect.signature(Trader.buy).parameters


def test_a_pickled_order_has_its_values_and_a_copy_also_its_trader():
    with Exchange(start="2027-03-01T10:00") as exchange:
        trader = exchange.trader("ACC1")
        exchange.trader("ACC2").sell("AAPL", 4, "100.00")
        order = trader.buy("AAPL", 10, "100.00")
        sent = pickle.loads(pickle.dumps(order))  # noqa: S301
        assert (sent.id, sent.remaining, sent.fills) == (order.id, 6, order.fills)
        with pytest.raises(TypeError, match=r"trader.cancel\(order.id\)"):
            sent.cancel()
        assert trader.cancel(sent.id).status == "canceled"
        assert copy.copy(trader.buy("AAPL", 1, "99.00")).cancel().status == "canceled"
