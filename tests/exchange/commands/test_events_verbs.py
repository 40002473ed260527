"""`exchange records events`, and the consumer in docs/connect/events.md."""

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
from support.embedded import (
    EmbeddedExchange,
    embedded_exchange,
    started,
)
from support.lost_history import resumed
from support.ouch_trader import trade

from replicated_exchange.cluster.reader import EventReader
from replicated_exchange.exchange.cli import cli
from replicated_exchange.exchange.config.settings import node_addresses
from replicated_exchange.harness.deadlines import scaled

DOCS = Path(__file__).parents[3] / "docs"


def printed(*words):
    result = CliRunner().invoke(cli, ["events", *words])
    assert result.exit_code == 0, result.output
    return result.output


def test_the_reference_is_that_of_the_table():
    page = (DOCS / "reference/event-types.md").read_text()
    assert page == printed("reference"), (
        "run: exchange records events reference > docs/reference/event-types.md"
    )


@pytest.mark.parametrize("first", ["0", "-1", "x", "1.5", "9" * 30, "٣"])
def test_a_wrong_first_event_is_a_usage_error(first):
    result = CliRunner().invoke(cli, ["events", "read", "--from", first])
    assert (result.exit_code, "neither an event number" in result.output) == (2, True)


async def lines(local, *words):
    return [
        json.loads(line) for line in (await local.output("events", "read", *words)).splitlines()
    ]


@pytest.mark.quick
@pytest.mark.embedded
async def test_events_as_lines_with_roles(tmp_path):
    async with embedded_exchange(tmp_path, tls=True) as local:
        await trade(local, "OUCH1", "CLIENT1", 1)
        await local.output("users", "add", "ann", "--account", "ACC1")
        everything = await lines(local)
        validator = jsonschema.Draft202012Validator(json.loads(printed("schema")))
        for line in everything:
            validator.validate(line["event"])
        last = (await local.verb("events", "range"))["last"]
        numbers = [line["event_seq"] for line in everything]
        # One event has the new user's hashes, and the last describes the account to web gateways.
        assert numbers == [*range(1, last - 2), last - 1]
        assert "scrypt" not in json.dumps(everything)
        assert await lines(local, "--from", "7") == everything[6:]
        assert await lines(local, "--from", "end") == []
        beyond = await local.refusal("events", "read", "--from", last + 2)
        assert f"the last event is {last}" in beyond

        grant = ("access", "grant", "audit", "--role", "reader", "--session", "CLIENT1")
        await local.output(*grant, "--certificate")
        own = await lines(local, "--as", "audit", "--session", "CLIENT1")
        assert own == [line for line in everything if line["event"]["owner"] == "CLIENT1"] != []
        assert "may not receive" in await local.refusal("events", "read", "--as", "audit")
        assert "client-nobody" in await local.refusal("events", "range", "--as", "nobody", code=2)

        words = ("events", "read", "--follow", "--category", "market", "--as", "audit")
        following = await local.start_command(*words)
        await local.until(following.output, "it prints the first event")
        await local.kill(f"node-{await local.leader()}")
        await local.output("market", "halt", "MSFT", "--reason", "T1")
        await local.until(lambda: '"reason":"T1"' in following.output(), "it prints the halt")
        await local.output("access", "revoke", "audit")
        await local.until(lambda: following.has_ended, "it ends")
        assert (await following.outcome()).returncode == 1


@pytest.mark.embedded
async def test_the_consumer_of_the_guide_continues_and_notices_a_restore(tmp_path):
    (program,) = re.findall(
        r"```python\n(.*?)```", (DOCS / "connect/events.md").read_text(), re.DOTALL
    )

    async def consume():
        child = await asyncio.create_subprocess_exec(
            sys.executable, "-c", program, cwd=tmp_path, stdout=-1, stderr=-2
        )
        return (await asyncio.wait_for(child.communicate(), scaled(60)))[0].decode()

    async with embedded_exchange(tmp_path / "exchange") as local:
        for node_id, address in node_addresses(local.config).items():
            program = program.replace(f", 710{node_id})", f", {address.port})")
        await trade(local, "OUCH1", "CLIENT1", 1)
        assert await consume() == "2 executions\n"
        await local.output("backup", str(tmp_path / "backup"))
        await trade(local, "OUCH2", "CLIENT2", 1)
        assert [await consume(), await consume()] == ["4 executions\n"] * 2
    with closing(sqlite3.connect(tmp_path / "executions.db")) as db:
        assert db.execute("SELECT count(DISTINCT event_seq) FROM executions").fetchone() == (4,)

    local.config.data_dir.rename(tmp_path / "lost")
    local.config.data_dir.mkdir()
    await local.output("restore", str(tmp_path / "backup"), "--yes")
    async with started(EmbeddedExchange(local.config)) as restored:
        _, restored_s = await EventReader("test", node_addresses(local.config)).ask("restored_s")
        await resumed(restored)
        await trade(restored, "OUCH2", "CLIENT2", 1, restored_s)
        await restored.output("market", "halt")
        assert "the exchange was restored or rescued" in await consume()


@pytest.mark.slow
@pytest.mark.parametrize("name", ["schema", "reference"])
def test_output_to_a_full_disk_ends_with_a_sentence(name):
    with Path("/dev/full").open("w") as full:
        words = [sys.executable, "-m", "replicated_exchange", "events", name]
        done = subprocess.run(words, stdout=full, stderr=subprocess.PIPE, text=True, check=False)
    assert done.returncode == 1
    (line,) = done.stderr.splitlines()
    assert "No space left on device. Make room on the disk" in line
