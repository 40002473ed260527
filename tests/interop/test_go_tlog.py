"""The packages tlog and note of Go's checksum database check the proof of a trade."""

import asyncio
import json
import shutil
import subprocess
import sys
from functools import partial
from pathlib import Path

import pytest

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import local_exchange
from replicated_exchange.harness.report import settle
from replicated_exchange.harness.trading.ledger import Ledger

pytestmark = [
    pytest.mark.interop,
    pytest.mark.skipif(
        shutil.which("go") is None, reason="Go is not installed (Debian: apt-get install golang)"
    ),
]

run = partial(subprocess.run, capture_output=True, text=True, timeout=scaled(300))


async def audit(local, *words):
    line = [
        sys.executable,
        "-m",
        "replicated_exchange",
        "audit",
        *words,
        "--config",
        local.config.source,
    ]
    return (await asyncio.to_thread(run, line, check=True)).stdout


async def enter(local, session, side):
    ledger = Ledger(session)
    client = FixClient(local.config.addresses.fix[0], session, ledger.receive)
    ledger.attach(client)
    await client.start()
    for number in range(200):
        ledger.enter(f"n{number}", "AAPL", side, 1, "100.00")
    await settle([ledger], 30)
    await client.stop()
    await local.wait_until_level()


async def test_go_accepts_a_proof_and_a_later_checkpoint_and_no_other_event(tmp_path):
    keys, proof, later, judge = (tmp_path / name for name in ("keys", "proof", "later", "judge"))
    async with local_exchange(tmp_path / "x", {"audit.checkpoint_s": "1"}) as local:
        await enter(local, "CLIENT1", "5")
        await enter(local, "CLIENT2", "1")
        keys.write_text(await audit(local, "keys"))
        proved = await audit(
            local, "prove", "--trade", "77", "--side", "sell", "-o", proof, "--json"
        )
        await enter(local, "CLIENT3", "5")
        end = await audit(local, "checkpoint", "--since", proof, "-o", later, "--json")
    run(["go", "build", "-o", judge], cwd=Path(__file__).with_name("tlog_judge"), check=True)
    facts = json.loads(proved)
    expected = facts["event_seq"] - 1, facts["last_event"], json.loads(end)["last_event"]
    assert tuple(map(int, run([judge, keys, proof, later], check=True).stdout.split())) == expected
    proof.write_text(proof.read_text().replace("\nextra ", "\nextra AAAA"))
    assert "invalid transparency proof" in run([judge, keys, proof, later], check=False).stderr
