"""What an operator learns about a FIX client: its Logons in the log, and its messages."""

from __future__ import annotations

import asyncio
import shutil
from pathlib import Path

import pytest
from support.embedded import new_embedded_exchange, started

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.harness.local import wait_for
from replicated_exchange.harness.trading.ledger import Ledger

pytestmark = pytest.mark.embedded
PROCESSES = ("node-1", "node-2", "node-3", "gateway-fix")


async def enter_an_order(exchange, name: str = "first") -> FixClient:
    ledger = Ledger("CLIENT1")
    client = FixClient(exchange.config.fix_address("CLIENT1"), "CLIENT1", ledger.receive)
    ledger.attach(client)
    await client.start()
    ledger.enter(name, "AAPL", "1", 100, "99.00")
    await wait_for(lambda: ledger.reports, "the order rests", 20)
    return client


async def test_the_messages_of_a_session_that_is_logged_on(tmp_path: Path) -> None:
    async with started(new_embedded_exchange(tmp_path), *PROCESSES) as exchange:
        client = await enter_an_order(exchange)
        logon, report = (await exchange.output("sessions", "--messages", "CLIENT1")).splitlines()
        assert logon.startswith("8=FIX.4.4|")
        assert "|35=A|" in logon
        assert "|35=8|" in report
        assert "|11=first|" in report
        (last,) = await exchange.verb("sessions", "--messages", "CLIENT1", "--last", "1")
        assert last == {"seq": 2, "message": report.replace("|", "\x01")}
        assert await exchange.verb("sessions", "--messages", "CLIENT2") == []
        for words, said in (
            (["--messages", "NOBODY"], "`exchange sessions` lists the sessions"),
            (["--messages", "OUCH1"], "is not a FIX session"),
            (["--messages", "../gateway-fix/CLIENT1"], "is not a FIX session"),
            (["--last", "3"], "--last needs --messages"),
            (["--messages", "CLIENT1", "--reset", "CLIENT1"], "--messages excludes"),
        ):
            outcome = await exchange.command("sessions", *words)
            assert (outcome.returncode, said in outcome.stderr) == (2, True), outcome
        await client.stop()


async def test_messages_and_logs_are_found_in_the_volumes_of_other_containers(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with started(new_embedded_exchange(tmp_path / "x"), *PROCESSES) as exchange:
        await (await enter_an_order(exchange)).stop()
        await exchange.kill("gateway-fix")
        data, volume = exchange.config.data_dir, tmp_path / "volume"
        (volume / "log").mkdir(parents=True)
        for name in ("gateway-fix", "log/gateway-fix.log"):
            shutil.move(data / name, volume / name)
        outcome = await exchange.command("sessions", "--messages", "CLIENT1")
        assert outcome.returncode == 1
        assert "run the command on the machine of gateway-fix" in outcome.stderr
        monkeypatch.setenv("EXCHANGE_BACKUP_INCLUDE", f"{tmp_path / 'absent'}:{volume}")
        assert "|11=first|" in await exchange.output("sessions", "--messages", "CLIENT1")
        assert "CLIENT1 logged on from" in await exchange.output("logs", "gateway-fix")


async def test_the_log_has_each_logon_and_the_remedy_for_a_wrong_comp_id(tmp_path: Path) -> None:
    async with started(new_embedded_exchange(tmp_path), *PROCESSES) as exchange:
        await (await enter_an_order(exchange)).stop()
        for sender, target in (("CLIENT2", "ISLD"), ("BANZAI", "EXCH")):
            address = exchange.config.fix_address("CLIENT1")
            client = FixClient(address, sender, lambda *_: None, target_comp_id=target)
            with pytest.raises(TimeoutError):
                await client.start(timeout_s=0.5)
            await client.stop()
            await asyncio.sleep(10)  # its retries have used up the lines for refused connections
    log = (exchange.config.data_dir / "log" / "gateway-fix.log").read_text()
    (logon,) = [line for line in log.splitlines() if "logged on" in line]
    assert "CLIENT1 logged on from 127.0.0.1:" in logon
    assert logon.endswith("with FIX.4.4; the next MsgSeqNums are 2 in and 2 out")
    assert "'CLIENT2' has TargetCompID(56) 'ISLD', and this exchange is EXCH: set Target" in log
    assert "SenderCompID(49) 'BANZAI' is not a session of this gateway: use one that" in log
