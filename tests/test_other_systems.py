"""The parts that need no Linux, in a Python without its names (docs/start/install.md)."""

import json
import os
import re
import shutil
import subprocess
import sys

import pytest
from support import other_systems
from support.layout import ROOT

from replicated_exchange import Exchange
from replicated_exchange.harness.deadlines import scaled

pytestmark = pytest.mark.slow

QUOTER = ROOT / "examples" / "backtest_quoter.py"
BOT = """
import json, os, sys
from replicated_exchange import Strategy, backtest, connect
from replicated_exchange.backtest import Settings
assert "aiohttp" not in sys.modules

class Buyer(Strategy):
    def on_start(self):
        self.buy("AAPL", 100, 99.0)

assert backtest(Buyer(), Settings(symbols=["AAPL"], minutes=0.1)).orders == 1
key = os.environ["APCA_API_KEY_ID"], os.environ["APCA_API_SECRET_KEY"]
with connect(sys.argv[1], *key) as trader:
    assert trader.buy("AAPL", 10, "100.00").filled == 10
    assert trader.run(Buyer(), symbols=["AAPL"], minutes=0.01).orders == 1
print(json.dumps([name.removeprefix("replicated_exchange.") for name in sys.modules]))
"""
OF_SERVERS = (
    r"(cluster|exchange|gateway|marketdata|posttrade|harness|embedded"
    r"|pysyncobj|sqlite3|aiohttp\.web)\b"
)
SHARED = (
    r"cluster(\.(machine.*|codec|service|server|server\.plain_text))?",  # clocks, encodings
    r"cluster\.node_status",  # types
    r"exchange(\.(config|config\.(errors|location|text_file)))?",  # texts
    r"exchange\.terminal(\.(output|streams))?",
)
EMBEDDED = """
import pathlib
from replicated_exchange import Exchange

folder = pathlib.Path("a long name " * 10)
with Exchange(folder=folder, traders="--symbols MSFT") as exchange:
    exchange.trader("ACC1").sell("AAPL", 10, "100.00")
    exchange.restart(exchange.kill_leader())
    assert exchange.trader("ACC2").buy("AAPL", 10, "100.00").filled == 10
    for command in ("status", "config apply", "cluster snapshot", "report trades", "backup b"):
        assert exchange.run(*command.split()), command
logs = [each.read_text() for each in folder.glob("data/log/*.log")]
assert len(logs) > 5 and not [text for text in logs if "Traceback" in text], logs
with Exchange(start="2027-01-04 10:00", partitions=2) as exchange:
    assert exchange.trader("ACC1").buy("AAPL", 10, "100.00").is_open
"""


@pytest.fixture
def python_on(tmp_path):
    shutil.copy(other_systems.__file__, tmp_path / "sitecustomize.py")

    def run(system, *words, code=0, **variables):
        variables |= {"IMITATED_SYSTEM": system, "PYTHONPATH": f"{tmp_path}{os.pathsep}{ROOT}"}
        done = subprocess.run(
            [sys.executable, *words],
            cwd=tmp_path,
            env=os.environ | variables,
            capture_output=True,
            text=True,
            timeout=scaled(200),
            check=False,
        )
        assert done.returncode == code, done.stderr
        assert "sitecustomize" not in done.stderr
        return done.stderr if code else done.stdout

    return run


def test_a_bot_needs_no_server_code_and_nothing_that_windows_lacks(python_on):
    with Exchange() as exchange:
        exchange.trader("ACC1").sell("AAPL", 10, "100.00")
        user = exchange.credentials("ACC2")
        key = {"APCA_API_KEY_ID": user.key_id, "APCA_API_SECRET_KEY": user.secret}
        loaded = json.loads(python_on("Windows", "-c", BOT, exchange.web_url, **key))
        live = "sim", "strategy", "run", QUOTER, "--url", exchange.web_url, "--minutes", "0.01"
        assert python_on("Windows", "-m", "replicated_exchange", *live, **key)
    found = [name for name in loaded if re.match(OF_SERVERS, name)]
    assert "cluster.codec" in found
    assert [name for name in found if not re.fullmatch("|".join(SHARED), name)] == []


def test_backtests_give_the_same_results_without_a_fork(python_on):
    words = "-m", "replicated_exchange", "backtest", QUOTER, "--minutes=0.2", "--runs=2", "--json"
    on_linux = subprocess.check_output([sys.executable, *words], text=True)
    assert python_on("Windows", *words) == on_linux


def test_the_embedded_exchange_needs_nothing_that_macos_lacks(python_on):
    python_on("macOS", "-c", EMBEDDED)


@pytest.mark.processes
@pytest.mark.parametrize(("system", "command"), [("macOS", "up"), ("Windows", "down")])
def test_a_command_that_needs_linux_says_so(python_on, system, command):
    assert "needs Linux" in python_on(system, "-m", "replicated_exchange", command, code=2)
