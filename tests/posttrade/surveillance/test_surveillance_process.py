"""Surveillance of a running exchange with TLS and roles: the verbs, a kill, and a restore."""

import json
import shutil
from dataclasses import replace
from itertools import count

import pytest
from archive_lab import archive_lab

from replicated_exchange.cluster.client import ClusterClient
from replicated_exchange.exchange.config.settings import client_tls, node_addresses
from replicated_exchange.exchange.data_files import unknown_files
from replicated_exchange.exchange.records.alert_reader import AlertReader
from replicated_exchange.harness.local import wait_for
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.posttrade.consumer import Unavailable

pytestmark = pytest.mark.embedded
NUMBERS = count(2)


async def submit(lab, *commands):
    tls = client_tls(lab.config, "gateway-fix")
    client = ClusterClient("fix-1", node_addresses(lab.config), on_batch=len, tls=tls)
    await client.start()
    for command in commands:
        client.submit(command)
    await wait_for(lambda: not client.pending, "the commands are answered", 30, 0.001)
    await client.close()


def enter(session, side, quantity, price):
    number = next(NUMBERS)
    return Kind.ENTER_ORDER, session, number, "", f"o{number}", "AAPL", side, 2, 0, quantity, price


@pytest.mark.quick
async def test_alerts_outlive_a_kill_a_rebuild_and_a_restore(tmp_path):
    changes = {"surveillance.enabled": "true", "archive.folder": '"archive"'}
    changes |= {"store.enabled": "false", "risk.enabled": "true", "audit.checkpoint_s": "0"}
    async with archive_lab(tmp_path / "exchange", changes, tls=True) as lab:
        data = lab.config.data_dir
        await lab.start()

        async def listed(*rules):
            async def has_them():
                code, facts = await lab.attempt("alerts", "list", "--all")
                found = facts["alerts"][::-1] if code == 0 else []
                return tuple(each["rule"] for each in found) == rules and found

            return await wait_for(has_them, f"the alerts are {rules}", 30, 0.2)

        # The process is killed between the trade and the mass cancel.
        await lab.verb("alerts", "set", "layering.cancel_ms=600000")
        await submit(
            lab,
            *((Kind.OPEN_SESSION, name, "fix-1", False, True) for name in ("CLIENT1", "CLIENT2")),
            enter("CLIENT1", 1, 10, 100_0000),
            *(enter("CLIENT1", 1, 200, price) for price in (99_9700, 99_9800, 99_9900)),
        )
        await lab.verb("accounts", "deposit", "ACC1", "9500")
        await lab.verb("alerts", "relate", "FAMILY", "ACC1", "ACC3")
        assert (await lab.verb("alerts", "settings"))["related"] == {"FAMILY": ["ACC1", "ACC3"]}
        await submit(
            lab,
            *(enter("CLIENT2", 2, 200, price) for price in (100_0200, 100_0300, 100_0400)),
            enter("CLIENT2", 1, 10, 100_0100),
            enter("CLIENT1", 2, 10, 100_0100),
        )
        await lab.verb("alerts", "list")
        await lab.local.kill("posttrade")
        await submit(lab, (Kind.CANCEL_ORDERS, "CLIENT2", next(NUMBERS), "all", "", 0))
        await lab.start("posttrade")
        for account in "ACC1", "ACC3", "ACC1":
            await lab.verb("accounts", "deposit", account, "9900", "--yes")
        layering, structuring = await listed("layering", "structuring")
        assert (layering["accounts"], structuring["accounts"]) == (["ACC2"], ["ACC1", "ACC3"])

        assert (await lab.attempt("alerts", "close", layering["id"]))[0] == 2
        assert "no alert" in (await lab.attempt("alerts", "close", "x", "--reason", "y"))[1]
        await lab.verb("alerts", "close", layering["id"], "--reason", "[red]a drill")
        assert (
            "a drill" in (await lab.attempt("alerts", "close", layering["id"], "--reason", "y"))[1]
        )
        shown = await lab.verb("alerts", "show", layering["id"])
        assert shown["closed"]["by"] == lab.config.tls.operator
        text = await lab.local.output("alerts", "show", layering["id"])
        assert all(each in text for each in ("[red]a drill", "mass cancel", "book after", "99.97"))

        # From another machine, only operators get the alerts.
        elsewhere = replace(lab.config, data_dir=tmp_path / "elsewhere")
        remote = await AlertReader(elsewhere).ask("show", {"id": layering["id"]})
        assert remote["alert"] | {"kyc": {"ACC2": "ACTIVE"}} == shown
        with pytest.raises(Unavailable, match="not an operator"):
            await AlertReader(elsewhere, "gateway-fix").ask("list", {})

        # A restore loses the closing of the second alert. The archive then rebuilds the file.
        await lab.verb("backup", tmp_path / "backup")
        await lab.verb("alerts", "close", structuring["id"], "--reason", "lost")
        await lab.verb("accounts", "withdraw", "ACC1", "29000")
        await listed("layering", "structuring", "pass_through")
        assert list(unknown_files(data)) == []
        await lab.stop()
        await lab.verb("reset", "--for-restore", "--yes")
        await lab.verb("restore", tmp_path / "backup", "--yes")
        await lab.start()
        restored = await listed("layering", "structuring")
        assert [each["status"] for each in restored] == ["closed", "open"]
        await lab.flush()
        await lab.local.terminate("posttrade")
        shutil.rmtree(data / "surveillance")
        await lab.start("posttrade")
        await listed("layering", "structuring")
        assert await lab.verb("alerts", "show", layering["id"]) == shown

        days = [each["day"] for each in (await lab.verb("archive", "list"))["days"]]
        run = "alerts", "run", "--from", days[0], "--to", days[-1]
        found = await lab.verb(*run, "--set", "structuring.deposits=9", "-o", tmp_path / "run")
        assert found["by_rule"] == {"layering": 1}
        assert json.loads((tmp_path / "run").read_text())["evidence"] == shown["evidence"]
