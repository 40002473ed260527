"""Types the commands of the guides of release 21407493, and lists its commands and options.

    python tests/exchange/released_commands.py RELEASE/.venv/bin/python [PART...]

records what that release gives. The guides' commands run in three parts, with free ports and with
--json. `exchange up` starts the single processes of the guide to three machines. The commands of
the guide to two sites are not typed here: tests/cluster/sites uses their old names.

    python tests/exchange/released_commands.py RELEASE/.venv/bin/python --list COMMIT

records only the commands and options of a later release.
"""

from __future__ import annotations

import json
import shlex
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

from replicated_exchange.embedded.ports import free_base_port
from replicated_exchange.harness.deadlines import scaled

RECORD = Path(__file__).with_name("releases") / "21407493-commands.json"
FIX_CLIENT = Path(__file__).parents[2] / "examples" / "fix_client.py"
FILES = {
    "symbols.csv": "symbol,reference_price,tick_size,lot_size\nWIND,20.00,0.01,1\n",
    "shares.csv": "account,symbol,quantity,price\nACC1,AAPL,60,100.00\n",
    "DEMO.csv": "34200.0,1,1,100,499900,1\n34200.0,1,2,100,500100,-1\n34202.0,1,3,200,499900,1\n"
    "34204.0,4,1,100,499900,1\n34206.0,4,3,60,499900,1\n34208.0,3,2,100,500100,-1\n",
    "joiner.py": """from harness.backtest import Strategy

class Joiner(Strategy):
    wait = 1.0

    def on_start(self):
        self.after(self.wait, self.join)

    def join(self):
        self.buy("DEMO", 100, self.quote("DEMO").bid)
""",
}
_LIST_COMMANDS = """
import click, json
from exchange.cli import cli

def below(group, words):
    for name in group.list_commands(click.Context(group)):
        command = group.get_command(click.Context(group), name)
        yield words + name, [
            [each.opts + each.secondary_opts if each.param_type_name == "option" else [],
             0 if getattr(each, "is_flag", False) else each.nargs, each.required,
             [str(one) for one in getattr(each.type, "choices", ())]]
            for each in command.params
        ]
        if isinstance(command, click.Group):
            yield from below(command, f"{words}{name} ")

print(json.dumps(dict(below(cli, ""))))
"""


def keys_in(value, path=""):
    """The path of each key, such as nodes[].role."""
    if isinstance(value, list):
        return {key for each in value for key in keys_in(each, f"{path}[]")}
    if not isinstance(value, dict):
        return set()
    if path.endswith(".peer_lag_entries") and value:  # its keys depend on which node leads
        return {f"{path}.NODE"}
    paths = {f"{path}.{name}".lstrip("."): each for name, each in value.items()}
    return {*paths, *(key for name, each in paths.items() for key in keys_in(each, name))}


class Terminal:
    """`results` has the command, the exit code and the JSON keys of each step."""

    def __init__(self, python, folder, stack):
        self.line = [str(Path(python).with_name("exchange"))]
        self.folder, self.stack, self.results = folder, stack, []

    def type(self, command, *more):
        line = [*self.line, *shlex.split(command), *map(str, more), "--json"]
        done = subprocess.run(
            line, cwd=self.folder, capture_output=True, text=True, timeout=scaled(120), check=False
        )
        facts = json.loads(done.stdout or "null")
        self.results.append([command, done.returncode, sorted(keys_in(facts))])
        return facts

    def start(self, line, wanted):
        """Start a program that keeps running, and return it with its first line with `wanted`."""
        child = subprocess.Popen(line, cwd=self.folder, stdout=subprocess.PIPE, text=True)
        self.stack.enter_context(child)
        self.stack.callback(child.terminate)
        return child, next(said for said in child.stdout if wanted in said)

    def up(self, folder):
        child, ready = self.start([*self.line, "up", "--dir", folder], '"ready"')
        facts = json.loads(ready)
        for _ in facts["not_ready"]:
            next(said for said in child.stdout if '"process_ready"' in said)
        return child, facts

    def stop(self, command, child, facts):
        child.terminate()
        child.communicate(timeout=scaled(60))
        self.results.append([command, child.returncode, sorted(keys_in(facts))])

    def order(self, port, words, wanted):
        line = [sys.executable, "-u", FIX_CLIENT, *words.split(), "--port", str(port)]
        return self.start([*line, "--wait", "600"], wanted)[0]


def offline(at):
    at.type("init venue --symbols symbols.csv")
    at.type("init secure --tls --operator olga")
    at.type("backtest joiner.py --flow DEMO.csv --symbols DEMO --set wait=3")
    at.type("backtest joiner.py --symbols DEMO --minutes 0.1 --runs 2")


def faults(at):
    at.type("init fixtest", "--base-port", base := free_base_port())
    file = at.folder / "fixtest" / "exchange.toml"
    file.write_text(file.read_text().replace("\n[fix]\n", "\n[fix]\ntest_exchange = true\n"))
    at.up("fixtest")
    at.folder = file.parent
    at.order(base + 9001, "buy 200 AAPL 99.50 --sender CLIENT3", "new")
    at.type("provoke gap CLIENT3 --reports")
    at.type("provoke fill CLIENT3 --quantity 40")


def trading(at):
    at.type("init day1", "--base-port", base := free_base_port())
    running = at.up("day1")
    at.type("sessions --config day1/exchange.toml")
    at.folder /= "day1"
    at.type("check-config")
    at.type("status")
    at.type("users add ann --account ACC2")
    at.type("users add olga --role operator")
    at.type("accounts import-positions ../shares.csv")
    at.order(base + 9001, "buy 100 AAPL 100.00 --sender CLIENT2", "new")
    at.order(base + 9001, "sell 100 AAPL 100.00", "filled").wait(scaled(60))
    for command in (
        "play ../DEMO.csv --symbols DEMO --add-instruments --speed max --keep-orders",
        *("accounts list", "accounts show ACC2", "clearing obligations"),
        *("accounts withdraw ACC1 1010000.00", "market opening-auction", "market open"),
        *("market status", "market end-day", "accounts statement ACC1", "clearing settle"),
        *("clearing fails", "clearing buy-in ACC1 AAPL 40 --price 101.00", "clearing collect"),
        *("clearing transfers ACC2", "clearing check", "hash", "backup backup1"),
    ):
        at.type(command)
    at.type("init ../copy", "--base-port", free_base_port())
    at.type("restore backup1 --as-copy --yes --config ../copy/exchange.toml")
    at.type("traders --seconds 1 --symbols TSLA")
    at.type("kill leader")
    at.stop("up --dir day1", *running)


PARTS = {"offline": offline, "faults": faults, "trading": trading}


def follow_the_guides(part, python, home):
    """The results of the steps, with the `exchange` that lies beside this Python."""
    for name, text in FILES.items():
        (home / name).write_text(text)
    with ExitStack() as stack:
        PARTS[part](at := Terminal(python, home, stack))
        return at.results


def commands_of(python):
    return list(json.loads(subprocess.check_output([python, "-Pc", _LIST_COMMANDS])).items())


def write(record, path=RECORD):
    rows = {name: ",\n".join(map(json.dumps, each)) for name, each in record.items()}
    lists = ",\n".join(f'"{name}": [\n{text}\n]' for name, text in rows.items())
    path.write_text(f"{{{lists}}}\n")


if __name__ == "__main__":
    _, python, *parts = sys.argv
    if parts[:1] == ["--list"]:
        write({"commands": commands_of(python)}, RECORD.with_name(f"{parts[1]}-commands.json"))
        sys.exit()
    record = json.loads(RECORD.read_text()) if parts else {"commands": commands_of(python)}
    for part in parts or PARTS:
        with tempfile.TemporaryDirectory() as scratch:
            record[part] = follow_the_guides(part, python, Path(scratch))
    write(record)
