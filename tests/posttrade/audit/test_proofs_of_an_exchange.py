"""Orders of three protocols on an exchange with roles: their sources, and the proofs of them.

The nodes and their signers are real processes."""

import asyncio
import json
import os
import signal
from base64 import b64decode
from contextlib import AsyncExitStack
from pathlib import Path

import msgpack
import pymerkle
import pytest
from click.testing import CliRunner
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey
from support.web_lab import web_lab

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.clients.ouch_client import OuchClient
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.cli import cli
from replicated_exchange.exchange.commands.options import ExitWith
from replicated_exchange.exchange.config.settings import client_tls, node_addresses
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import wait_for
from replicated_exchange.harness.report import settle
from replicated_exchange.harness.trading.ledger import Ledger
from replicated_exchange.protocols.ouch50_messages import EnterOrder

CHANGES = {"audit.checkpoint_s": "3600", "web.trusted_proxies": '["127.0.0.1"]'}
ORDER = {"symbol": "AAPL", "side": "BUY", "type": "LIMIT", "quantity": 10, "price": "95.00"}
V2_ORDER = {"symbol": "AAPL", "side": "buy", "type": "market", "qty": "5", "time_in_force": "day"}


async def verb(*words):
    """The output of a verb; raises ExitWith for a refusal."""
    invoke = CliRunner().invoke
    done = await asyncio.to_thread(invoke, cli, [*map(str, words)], catch_exceptions=False)
    assert done.exit_code == 0, done.output
    return done.stdout


def verify_without_our_code(proof, keys):
    """As docs/reference/archive-formats.md describes it, with pymerkle. Returns the event."""
    head, body, signatures = proof.split("\n\n")
    _, extra, index, *path = head.split("\n")
    _, size, root = body.split("\n")
    for key, line in zip(keys, signatures.splitlines(), strict=True):
        name, key_id, public = key.split("+", 2)
        signature = b64decode(line.removeprefix(f"\N{EM DASH} {name} "))
        assert signature[:4].hex() == key_id
        checker = Ed25519PublicKey.from_public_bytes(b64decode(public)[1:])
        checker.verify(signature[4:], f"{body}\n".encode())
    leaf, place = b64decode(extra.removeprefix("extra ")), int(index.removeprefix("index ")) + 1
    # pymerkle's proofs also state the side of each hash, which depends only on place and size.
    same_shape = pymerkle.InmemoryTree()
    for _ in range(int(size)):
        same_shape.append_entry(leaf)
    theirs, base = same_shape.prove_inclusion(place), same_shape.get_leaf(place)
    theirs.path = [base, *map(b64decode, path)]
    pymerkle.verify_inclusion(base, b64decode(root), theirs, index=place, size=int(size))
    return msgpack.unpackb(leaf[32:])


async def trade(lab, stack):
    """CLIENT1 sells over FIX. OUCH2 buys from it, and then ann at /v2."""
    addresses, ledger, answers = lab.exchange.config.addresses, Ledger("CLIENT1"), []
    fix = FixClient(addresses.fix[0], "CLIENT1", ledger.receive)
    ledger.attach(fix)
    ouch = OuchClient(addresses.ouch, "OUCH2", lambda _, data: answers.append(data[:1]))
    for client in fix, ouch:
        await client.start()
        stack.push_async_callback(client.stop)
    ledger.enter("sale", "AAPL", "5", 100, "100.05")
    await settle([ledger], 20)
    ouch.send(EnterOrder(1, "B", 40, "AAPL", 100_0500, "0", "Y", "P", "N", "N", "a"))
    await wait_for(lambda: b"E" in answers, "OUCH2 has traded", 20)
    ann, proxied = await lab.add_user("ann", "ACC4"), {"X-Forwarded-For": "203.0.113.7"}
    assert (await lab.ask(ann, "POST", "/v2/orders", V2_ORDER)).status == 200
    for _ in range(2):  # the second request takes the short way
        assert (await lab.ask(ann, "POST", "/v1/orders", ORDER, headers=proxied)).status == 201
    assert (await lab.ask(ann, "DELETE", "/v2/positions/AAPL")).status == 200


async def check_sources(config):
    events = [
        json.loads(line)["event"] for line in (await verb("events", "read", *config)).splitlines()
    ]
    logons = {each["owner"]: each for each in events if each["type"] == "SessionOpened"}
    for session, gateway in ("CLIENT1", "fix-1"), ("OUCH2", "ouch-1"):
        host, port = logons[session]["address"].split(":")
        assert (logons[session]["gateway_id"], host, port.isdigit()) == (gateway, "127.0.0.1", True)
    sources = [each["source"] for each in events if "source" in each]
    assert {(each["gateway"], each["user"]) for each in sources} == {("web-1", "ann")}
    hosts = [each["address"].partition(":")[0] for each in sources]
    assert hosts == ["127.0.0.1", "203.0.113.7", "203.0.113.7", "127.0.0.1"]


def signer_of(local, node):
    pid = local.pid(f"node-{node}")
    children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
    return next(int(n) for n in children if b"signer" in Path(f"/proc/{n}/cmdline").read_bytes())


@pytest.mark.processes
async def test_a_trade_is_proved_and_checked_offline(tmp_path, monkeypatch):
    keys, proof, later = (tmp_path / name for name in ("keys", "proof", "later"))
    async with web_lab(tmp_path, CHANGES, tls=True) as lab, AsyncExitStack() as stack:
        local = lab.exchange
        config = "--config", local.config.source
        assert all(signer_of(local, node) for node in (1, 2, 3)), "they start before trading"
        await trade(lab, stack)
        await check_sources(config)
        await local.wait_until_level()
        keys.write_text(await verb("audit", "keys", *config))
        await verb("audit", "prove", "--trade", 1, "--side", "buy", "-o", proof, *config)
        order = json.loads(await verb("audit", "prove", "--order", 1, "--json", *config))["event"]
        assert (order["type"], order["cl_ord_id"]) == ("OrderAccepted", "sale")
        with pytest.raises(ExitWith, match="the last event is"):
            await verb("audit", "prove", "--event", 10**9, *config)

        monkeypatch.setattr(
            "replicated_exchange.exchange.commands.audit.proofs._event_on_exchange", lambda *_: 1
        )
        with pytest.raises(ExitWith, match="does not match the log of the nodes"):
            await verb("audit", "prove", "--order", 1, *config)

        address, tls = node_addresses(local.config)[1], client_tls(local.config, "gateway-fix")
        with pytest.raises(ValueError, match="that is for operators"):
            await admin.query(
                address, "node", ("tree", "trees"), node_id=1, tls=tls, timeout_s=scaled(30)
            )

        os.kill(signer_of(local, 2), signal.SIGKILL)
        await verb("market", "end-day", *config)

        async def the_day_is_signed():
            statuses = (await local.wait_until_level()).values()
            return all(each["signed_event_seq"] == each["event_seq"] for each in statuses)

        await wait_for(the_day_is_signed, "all nodes have signed the end of the day", 30)
        await verb("audit", "checkpoint", "--since", proof, "-o", later, *config)

    event = verify_without_our_code(proof.read_text(), keys.read_text().split())
    assert event[:2] == [2, "OUCH2"]
    assert not {"CLIENT1", "ACC1", "sale"} & {each for each in event if isinstance(each, str)}
    shown = " ".join((await verb("audit", "verify", proof, "--key", keys)).split())
    for words in "valid: event", "OrderExecuted", "side buy", "last_qty 40", "last_price 100.05":
        assert words in shown
    assert "consistent" in await verb("audit", "consistency", proof, later, "--key", keys)
    with pytest.raises(ExitWith, match=r"NOT CONSISTENT.*Name the older file first"):
        await verb("audit", "consistency", later, proof, "--key", keys)
    proof.write_text(proof.read_text().replace("\nindex ", "\nindex 1"))
    with pytest.raises(ExitWith, match="NOT VALID"):
        await verb("audit", "verify", proof, "--key", keys)
