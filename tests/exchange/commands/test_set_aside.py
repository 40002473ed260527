"""No advice destroys data: `exchange recovery set-aside`, what reset, restore and rescue say that
they lose, and the rule for all messages and pages."""

from __future__ import annotations

import ast
import asyncio
import re
import shutil
from pathlib import Path

import pytest
from support.embedded import new_embedded_exchange, started

from replicated_exchange.gateway.fix.session_layer.store import ProgressFile

ROOT = Path(__file__).parents[3]
NODES = ("node-1", "node-2", "node-3")
_PACKAGES = ("cluster", "exchange", "gateway", "marketdata", "posttrade")
_DATA = r"(folders?|files?|topics?|database|store|journal|snapshot|disk|volume|\{\}|`DATA[^`]*`)"
_BY_HAND = re.compile(
    rf"\bmove (it|them|this one|(\S+ ){{0,4}}?{_DATA}(, .*?,)?) (away|out of|to `?DATA/aside)"
    rf"|\b(remove|delete|empty|wipe) ((the|its|that|this|all|five) ){{1,2}}{_DATA}(?!\w|'s)"
    r"|\{\}.*\b(remove|delete) it\b|\b(?-i:remove|delete) \{\}|\brm -r",
    re.IGNORECASE,
)
_SAYS_WHAT_IS_LOST = re.compile("loses nothing")
_NOT_ABOUT_DATA = (
    "exchange/config/",
    "exchange/doctor/",
    "exchange/commands/cluster/monitoring.py",
    "exchange/command_line/command_list.py",
)
"""These speak of lines of the configuration, of other programs and of generated files. The last is
generated from docstrings."""


def messages(path):
    """The texts in a module but its docstrings, with {} for each value."""
    nodes = list(ast.walk(ast.parse(path.read_text())))
    inner = {id(node.value) for node in nodes if isinstance(node, ast.Expr)}
    inner |= {id(one) for node in nodes if isinstance(node, ast.JoinedStr) for one in node.values}
    for node in (node for node in nodes if id(node) not in inner):
        if isinstance(node, ast.JoinedStr):
            parts = (one.value if isinstance(one, ast.Constant) else "{}" for one in node.values)
            yield node.lineno, "".join(parts)
        elif isinstance(node, ast.Constant) and isinstance(node.value, str):
            yield node.lineno, node.value


def is_harmful(text):
    text = " ".join(text.split())
    if "rebuild --force`" in text and "aside" not in text:
        return True
    return bool(_BY_HAND.search(text)) and not _SAYS_WHAT_IS_LOST.search(text)


@pytest.mark.parametrize(
    "advice",
    [
        "{}: exists already. Move it away",
        "Move this observer's folder away, and start it with an empty one",
        "damaged; remove the folder {} and start the node again",
        "set another kafka.topic_prefix, or delete all five topics",
        "update the program, or run `exchange records store rebuild --force`",
        "To continue without those parts, delete {}",
        "Otherwise move `DATA/node-2`\n   away",
    ],
)
def test_the_rule_finds_advice_to_move_or_delete_by_hand(advice):
    assert is_harmful(advice)


@pytest.mark.slow
def test_no_message_and_no_runbook_moves_or_deletes_data_by_hand():
    found = [
        f"{name}:{line}: {text}"
        for package in _PACKAGES
        for path in (ROOT / package).rglob("*.py")
        if not (name := path.relative_to(ROOT).as_posix()).startswith(_NOT_ABOUT_DATA)
        for line, text in messages(path)
        if is_harmful(text) and not text.startswith("trap ")  # it removes its own scratch folder
    ]
    guides = ["backup", "restore", "disaster-recovery", "second-site", "upgrade", "resize"]
    guides += [path.stem for path in ROOT.glob("docs/operate/runbooks*.md")]
    for page in (*(f"operate/{name}" for name in guides), "reference/recovery", "connect/events"):
        steps = re.split(r"\n(?:\n|(?=\||\d+\. |\* ))", (ROOT / f"docs/{page}.md").read_text())
        found += [f"{page}.md: {step}" for step in steps if is_harmful(step)]
    assert found == [], "name `exchange recovery set-aside`, or say that it loses nothing"


def contents(folder):
    return {path.relative_to(folder): path.read_bytes() for path in folder.rglob("*.*")}


async def halts(exchange, times):
    for _ in range(times):
        await exchange.verb("market", "halt", "AAPL")
    await asyncio.sleep(1)
    return (await exchange.verb("events", "range"))["last"]


async def stop(exchange, *names):
    for name in names:
        await exchange.terminate(name)
    await asyncio.sleep(2)  # for an election


@pytest.mark.embedded
async def test_a_folder_is_described_and_kept_and_a_later_one_needs_force(tmp_path):
    async with started(new_embedded_exchange(tmp_path), *NODES) as exchange:
        data = exchange.config.data_dir
        last = await halts(exchange, 2)
        assert "still running" in await exchange.refusal("set-aside", "node-3", "--yes")
        await stop(exchange, "node-3")
        (data / "personal-keys").mkdir()
        for wrong in ("", ".", "..", "../exchange.toml", "node-9", "node-3/wal", "personal-keys"):
            await exchange.refusal("set-aside", wrong, "--yes", code=2)
        before = contents(data / "node-3")
        shown = await exchange.output("set-aside", data / "node-3", "--dry-run")
        assert f"events up to {last} of 2027-03-01T10:00:" in shown
        assert "It is not later than node" in shown
        assert (await exchange.command("set-aside", "node-3", stdin="n\n")).returncode == 1
        moved = await exchange.verb("set-aside", "node-3", "node-3/events", "--yes")
        assert contents(Path(moved["to"]) / "node-3") == before != {}

        (data / "gateway-fix").mkdir()
        progress = ProgressFile(data / "gateway-fix" / "progress")
        progress.write(last + 50)
        progress.close()
        refused = await exchange.command("set-aside", "gateway-fix", "--yes")
        assert (refused.returncode, "--force" in refused.stderr) == (1, True)
        assert "The NODES may be the wrong ones" in refused.stdout
        moved = await exchange.verb("set-aside", "gateway-fix/progress", "--yes", "--force")
        assert (Path(moved["to"]) / "gateway-fix" / "progress").exists()

        await stop(exchange, "node-2")
        for segment in (data / "node-2" / "wal").glob("*.seg"):
            segment.write_bytes(b"x" * 5_000)
        damaged = await exchange.command("set-aside", "node-2", "--yes")
        assert (damaged.returncode, "not all of it can be read" in damaged.stdout) == (0, True)
        assert "these voters do not answer: 3" in damaged.stderr


@pytest.mark.embedded
async def test_reset_restore_and_rescue_say_how_much_they_lose(tmp_path):
    async with started(new_embedded_exchange(tmp_path / "x"), *NODES) as exchange:
        data = exchange.config.data_dir
        kept = await halts(exchange, 1)
        await exchange.verb("backup", tmp_path / "backup")
        await stop(exchange, "node-3")
        last = await halts(exchange, 3)
        later = f"has {last - kept} later events"
        rescue = "rescue", str(data / "node-3"), "--as", "2", "--to", str(tmp_path / "new"), "--yes"

        for better, stopping in (("Node 1 answers, and", ("node-1", "node-2")), (data, ())):
            refused = await exchange.command(*rescue)
            assert (refused.returncode, "--force" in refused.stderr) == (1, True)
            assert re.search(f"{better}.* {later}", refused.stdout)
            assert not (tmp_path / "new").exists()
            await stop(exchange, *stopping)
        await exchange.verb(*rescue, "--force")
        shutil.rmtree(tmp_path / "new")
        await exchange.verb("rescue", data / "node-1", *rescue[2:])  # the best one needs none

        assert f"{last} events, up to event {last} of" in await exchange.output("reset", "--yes")
        assert later in await exchange.output("restore", tmp_path / "backup", "--yes")
