"""`exchange events`, and the consumer in docs/events.md."""

from __future__ import annotations

import asyncio
import json
import re
import sqlite3
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import jsonschema
import pytest
from click.testing import CliRunner
from test_old_exchange import run, trade
from test_roles import verb

from cluster.reader import EventReader
from exchange.cli import cli
from exchange.config.settings import node_addresses
from harness.deadlines import scaled
from harness.local import SeparateExchange, local_exchange

DOCS = Path(__file__).parents[2] / "docs"


def printed(*words):
    result = CliRunner().invoke(cli, ["events", *words])
    assert result.exit_code == 0, result.output
    return result.output


def test_the_reference_is_that_of_the_table():
    page = (DOCS / "event-reference.md").read_text()
    assert page == printed("reference"), "run: exchange events reference > docs/event-reference.md"


@pytest.mark.parametrize("first", ["0", "-1", "x", "1.5", "9" * 30, "٣"])
def test_a_wrong_first_event_is_a_usage_error(first):
    result = CliRunner().invoke(cli, ["events", "read", "--from", first])
    assert (result.exit_code, "neither an event number" in result.output) == (2, True)


async def lines(local, *words):
    return [json.loads(line) for line in (await run(local, "events", "read", *words)).splitlines()]


@pytest.mark.long
@pytest.mark.processes
async def test_events_as_lines_with_roles(tmp_path):
    async with local_exchange(tmp_path, tls=True) as local:
        config = ("--config", str(local.config.source))
        await trade(local, "OUCH1", "CLIENT1", 1)
        await run(local, "users", "add", "ann", "--account", "ACC1")
        everything = await lines(local)
        validator = jsonschema.Draft202012Validator(json.loads(printed("schema")))
        for line in everything:
            validator.validate(line["event"])
        last = json.loads(await run(local, "events", "range", "--json"))["last"]
        numbers = [line["event_seq"] for line in everything]
        assert numbers == [*range(1, last - 1), last], "one event has the new user's hashes"
        assert "scrypt" not in json.dumps(everything)
        assert await lines(local, "--from", "7") == everything[6:]
        assert await lines(local, "--from", "end") == []
        beyond = await verb("events", "read", "--from", str(last + 2), *config)
        assert (beyond.returncode, f"the last event is {last}" in beyond.stderr) == (1, True)

        grant = ("access", "grant", "audit", "--role", "reader", "--session", "CLIENT1")
        await run(local, *grant, "--certificate")
        own = await lines(local, "--as", "audit", "--session", "CLIENT1")
        assert own == [line for line in everything if line["event"]["owner"] == "CLIENT1"] != []
        refused = await verb("events", "read", "--as", "audit", *config)
        assert (refused.returncode, "may not receive" in refused.stderr) == (1, True)
        unknown = await verb("events", "range", "--as", "nobody", *config)
        assert (unknown.returncode, "client-nobody" in unknown.stderr) == (2, True)

        words = ("events", "read", "--follow", "--category", "market", "--as", "audit", *config)
        child = await asyncio.create_subprocess_exec(
            sys.executable, "-m", "exchange", *words, stdout=asyncio.subprocess.PIPE
        )
        try:
            async with asyncio.timeout(scaled(60)):
                await child.stdout.readline()
                await local.kill(f"node-{await local.leader()}")
                await run(local, "market", "halt", "MSFT", "--reason", "T1")
                while b'"reason":"T1"' not in (line := await child.stdout.readline()):
                    assert line
                await run(local, "access", "revoke", "audit")
                assert await child.wait() == 1
        finally:
            if child.returncode is None:
                child.kill()
                await child.wait()


@pytest.mark.long
@pytest.mark.processes
async def test_the_consumer_of_the_guide_continues_and_notices_a_restore(tmp_path):
    (program,) = re.findall(r"```python\n(.*?)```", (DOCS / "events.md").read_text(), re.DOTALL)

    async def consume():
        child = await asyncio.create_subprocess_exec(
            sys.executable, "-c", program, cwd=tmp_path, stdout=-1, stderr=-2
        )
        return (await asyncio.wait_for(child.communicate(), scaled(60)))[0].decode()

    async with local_exchange(tmp_path / "exchange") as local:
        for node_id, address in node_addresses(local.config).items():
            program = program.replace(f", 710{node_id})", f", {address.port})")
        await trade(local, "OUCH1", "CLIENT1", 1)
        assert await consume() == "2 executions\n"
        await run(local, "backup", str(tmp_path / "backup"))
        await trade(local, "OUCH2", "CLIENT2", 1)
        assert [await consume(), await consume()] == ["4 executions\n"] * 2
    with closing(sqlite3.connect(tmp_path / "executions.db")) as db:
        assert db.execute("SELECT count(DISTINCT event_seq) FROM executions").fetchone() == (4,)

    local.config.data_dir.rename(tmp_path / "lost")
    local.config.data_dir.mkdir()
    await run(local, "restore", str(tmp_path / "backup"), "--yes")
    restored = SeparateExchange(local.config)
    try:
        await restored.start()
        _, restored_s = await EventReader("test", node_addresses(local.config)).ask("restored_s")
        await trade(restored, "OUCH2", "CLIENT2", 1, restored_s)
        await run(restored, "market", "halt")
        assert "the exchange was restored or rescued" in await consume()
    finally:
        await restored.stop()


@pytest.mark.parametrize("name", ["schema", "reference"])
def test_output_to_a_full_disk_ends_with_a_sentence(name):
    with Path("/dev/full").open("w") as full:
        words = [sys.executable, "-m", "exchange", "events", name]
        done = subprocess.run(words, stdout=full, stderr=subprocess.PIPE, text=True, check=False)
    assert done.returncode == 1
    (line,) = done.stderr.splitlines()
    assert "No space left on device. Make room on the disk" in line
