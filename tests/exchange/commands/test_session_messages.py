"""What an operator learns about a FIX client: its Logons in the log, and its messages."""

from __future__ import annotations

import asyncio
import re
import shutil
from pathlib import Path

import pytest
from support.drop_copy_reader import READER
from support.embedded import embedded_exchange, new_embedded_exchange, started
from support.resetting_client import ResettingClient
from support.spare_lab import GATEWAYS, spare_lab

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.harness.local import WITH_FIX_MARKET_DATA, wait_for
from replicated_exchange.harness.trading.ledger import Ledger
from replicated_exchange.protocols.fix import FixDecoder, FixEncoder

pytestmark = pytest.mark.embedded
PROCESSES = ("node-1", "node-2", "node-3", "gateway-fix")
SUBSCRIBER = '[[market_data_sessions]]\ncomp_id = "MD1"\n'


async def enter_an_order(exchange, name: str = "first") -> FixClient:
    ledger = Ledger("CLIENT1")
    client = FixClient(exchange.config.fix_address("CLIENT1"), "CLIENT1", ledger.receive)
    ledger.attach(client)
    await client.start()
    ledger.enter(name, "AAPL", "1", 100, "99.00")
    await wait_for(lambda: ledger.reports, "the order rests", 20)
    return client


async def shown(exchange, *words: str) -> list[str]:
    """The lines of `sessions` without their times, once the gateway has written its log."""
    await asyncio.sleep(0.5)
    lines = (await exchange.output("sessions", *words)).splitlines()
    assert all(re.match(r"\d{4}-\d\d-\d\dT[0-9:]{8}\.\d{3}Z ", line) for line in lines), lines
    return [line.partition(" ")[2] for line in lines]


async def test_the_messages_of_a_session_that_is_logged_on(tmp_path: Path) -> None:
    async with started(new_embedded_exchange(tmp_path), *PROCESSES) as exchange:
        client = await enter_an_order(exchange)
        connected, logon, answer, order, report = await shown(exchange, "--messages", "CLIENT1")
        assert connected.startswith("note connected from 127.0.0.1:")
        assert logon.startswith("in   1 Logon(A) | BeginString(8)=FIX.4.4 | ")
        assert answer.startswith("out  1 Logon(A) | ")
        assert order.startswith("in   2 NewOrderSingle(D) | ClOrdID(11)=first | ")
        assert "| Side(54)=1 (Buy) |" in order
        assert "| ExecType(150)=0 (New) |" in report
        (raw,) = await shown(exchange, "--messages", "CLIENT1", "--last", "1", "--raw")
        (last,) = await exchange.verb("sessions", "--messages", "CLIENT1", "--last", "1")
        assert raw == "out  " + last["message"].replace("\x01", "|")
        assert (last["direction"], last["seq"], last["type"]) == ("out", 2, "ExecutionReport")
        assert {"tag": 54, "name": "Side", "value": "1", "meaning": "Buy"} in last["fields"]
        assert await exchange.verb("sessions", "--messages", "CLIENT2") == []
        assert await exchange.verb("sessions", "--refused") == []
        for words, said in (
            (["--messages", "NOBODY"], "`exchange sessions` lists the sessions"),
            (["--messages", "OUCH1"], "is not a FIX session"),
            (["--messages", "../gateway-fix/CLIENT1"], "is not a FIX session"),
            (["--last", "3"], "need --messages NAME or --refused"),
            (["--follow"], "need --messages NAME or --refused"),
            (["--messages", "CLIENT1", "--refused"], "exclude each other"),
            (["--messages", "CLIENT1", "--reset", "CLIENT1"], "exclude --disconnect"),
        ):
            outcome = await exchange.command("sessions", *words)
            assert (outcome.returncode, said in outcome.stderr) == (2, True), outcome
        await client.stop()


async def test_refused_logons_stand_among_the_messages_as_plain_text(tmp_path: Path) -> None:
    async with started(new_embedded_exchange(tmp_path), *PROCESSES) as exchange:
        address = exchange.config.fix_address("CLIENT1")
        for sender, target in (("CLIENT1", "\x1b[2J\n\x9b"), ("BANZAI", "EXCH")):
            reader, writer = await asyncio.open_connection(*address)
            time = "now | Price(44)=1"
            logon = FixEncoder("FIX.4.4", sender, target).encode("A", "554=secret\x01", 1, time)
            writer.write(logon)
            assert await reader.read() == b""
            writer.close()
        await (await enter_an_order(exchange)).stop()
        _, logon, refusal, connected, *_ = await shown(exchange, "--messages", "CLIENT1")
        assert r"TargetCompID(56)=\x1b[2J\n\x9b | " in logon
        assert "| Password(554)=****** |" in logon
        assert refusal.endswith("set TargetCompID=EXCH in the client")
        assert connected.startswith("note connected")
        of_stranger = await shown(exchange, "--messages", "BANZAI")
        assert ' | SendingTime(52)="now | Price(44)=1" | ' in logon
        assert "'BANZAI' is not a session" in of_stranger[-1]
        assert (await shown(exchange, "--refused"))[2:] == [refusal, *of_stranger]


async def test_a_text_is_shown_in_its_character_set(tmp_path: Path) -> None:
    async with started(new_embedded_exchange(tmp_path), *PROCESSES) as exchange:
        client = await enter_an_order(exchange)
        sent = "Größe 5 €\u202e".encode(), "Größe".encode("latin-1")
        for text in sent:
            client.send("B", [(148, text.decode("latin-1"))])
        for form, words in (("Headline(148)={}", ()), ("|148={}|", ("--raw",))):
            lines = "\n".join(await shown(exchange, "--messages", "CLIENT1", *words)) + "\n"
            assert form.format(r"Größe 5 €\u202e") in lines
            assert form.format("Größe" if words else "Größe\n") in lines
        entries = await exchange.verb("sessions", "--messages", "CLIENT1")
        assert any(sent[0] in each["message"].encode("latin-1") for each in entries)
        await client.stop()


async def test_a_provoked_fault_is_shown_as_it_crossed_the_wire(tmp_path: Path) -> None:
    exchange = new_embedded_exchange(tmp_path, {"fix.test_exchange": "true"})
    async with started(exchange, *PROCESSES):
        await exchange.output("sim", "provoke", "garble", "CLIENT1")
        client = await enter_an_order(exchange)
        await asyncio.sleep(0.5)
        entries = await exchange.verb("sessions", "--messages", "CLIENT1")
        first, again = (each["message"] for each in entries if each["type"] == "ExecutionReport")
        assert FixDecoder().feed(first.encode("latin-1")) == []
        assert FixDecoder().feed(again.encode("latin-1"))[0].get(43) == "Y"
        await client.stop()


async def test_the_messages_of_market_data_and_drop_copy_sessions(tmp_path: Path) -> None:
    async with embedded_exchange(
        tmp_path, WITH_FIX_MARKET_DATA, more=READER + SUBSCRIBER
    ) as exchange:
        addresses = exchange.config.addresses
        desk = await ResettingClient("RISK1").log_on(addresses.drop_copy)
        prices = await ResettingClient("MD1").log_on(addresses.fix_market_data[0])
        prices.send("g", (335, "hours"), (263, 0))
        await (await enter_an_order(exchange)).stop()
        await prices.until(lambda: len(prices.messages) > 1)
        await desk.until(lambda: desk.reports)
        await asyncio.gather(desk.drop(), prices.drop())
        *_, request, status, end = await shown(exchange, "--messages", "MD1")
        assert request.startswith("in   2 TradingSessionStatusRequest(g)")
        assert status.startswith("out  2 TradingSessionStatus(h)")
        assert end.startswith("note disconnected 127.0.0.1:")
        assert "CopyMsgIndicator(797)=Y" in (await shown(exchange, "--messages", "RISK1"))[-2]


async def test_the_messages_of_a_gateway_and_its_spare_are_merged(tmp_path: Path) -> None:
    async with spare_lab(tmp_path, {}, *GATEWAYS) as lab:
        await lab.member("CLIENT1")
        await asyncio.sleep(0.5)
        await lab.exchange.kill(lab.serving())
        await asyncio.sleep(15)
        entries = await lab.exchange.verb("sessions", "--messages", "CLIENT1", "--last", "99")
        logons = [each["direction"] for each in entries if each["type"] == "Logon"]
        assert logons == ["in", "out"] * 2


async def test_messages_and_logs_are_found_in_the_volumes_of_other_containers(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with started(new_embedded_exchange(tmp_path / "x"), *PROCESSES) as exchange:
        await (await enter_an_order(exchange)).stop()
        await asyncio.sleep(0.5)
        await exchange.kill("gateway-fix")
        data, volume = exchange.config.data_dir, tmp_path / "volume"
        (volume / "log").mkdir(parents=True)
        for name in ("gateway-fix", "log/gateway-fix.log"):
            shutil.move(data / name, volume / name)
        outcome = await exchange.command("sessions", "--messages", "CLIENT1")
        assert outcome.returncode == 1
        assert "run the command on the machine of gateway-fix" in outcome.stderr
        monkeypatch.setenv("EXCHANGE_BACKUP_INCLUDE", f"{tmp_path / 'absent'}:{volume}")
        assert "(11)=first |" in await exchange.output("sessions", "--messages", "CLIENT1")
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
