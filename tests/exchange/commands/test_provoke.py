"""`exchange sim provoke` on a running exchange."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest
from support.embedded import embedded_exchange, new_embedded_exchange
from support.spare_lab import Member
from support.typing_operator import Operator, refused

from replicated_exchange.clients.fix_client import FixClient, new_order_single
from replicated_exchange.cluster.server.admission.tls import ListenerTls
from replicated_exchange.exchange.config.process_table import FIX
from replicated_exchange.exchange.config.settings import session_gateway_settings
from replicated_exchange.exchange.connections.http_client import get_json, is_ready, send_news
from replicated_exchange.gateway.fix.faults.enabling import members_problem
from replicated_exchange.harness.local import wait_for


@pytest.mark.quick
@pytest.mark.embedded
async def test_an_operator_provokes_faults_and_every_view_agrees(tmp_path: Path) -> None:
    async with embedded_exchange(tmp_path, {"fix.test_exchange": "true"}) as exchange:
        config, reports = exchange.config, []
        verb = Operator(config.source)

        async def gets(count: int, *tags: int):
            await wait_for(lambda: len(reports) >= count, f"report {count}", 20.0)
            return [reports[count - 1].get(tag) for tag in tags]

        with refused("CLIENT1 is not logged on"):
            verb("provoke gap CLIENT1")
        with refused("'OUCH1' is not a FIX session", code=2):
            verb("provoke gap OUCH1")
        client = FixClient(config.addresses.fix[0], "CLIENT1", lambda each, _: reports.append(each))
        await client.start()

        pending = verb("provoke reject CLIENT1 --code 3 --text Limit --reason case-4")
        assert (pending["state"], pending["left"]) == ("pending", 1)
        client.send("D", new_order_single("a", "AAPL", "1", 100, "100.00"))
        assert await gets(1, 39, 103, 58) == ["8", "3", "Limit"]

        verb("provoke disconnect CLIENT1 --after-order")
        client.send("D", new_order_single("b", "AAPL", "1", 100, "100.00"))
        assert await gets(2, 11, 39, 43) == ["b", "0", "Y"]
        assert client.disconnects == 1

        verb("provoke garble CLIENT1")
        await exchange.kill(f"node-{await exchange.leader()}")
        await exchange.leader()
        filled = verb("provoke fill CLIENT1 --quantity 40")
        assert filled["result"] == "40 shares of order b are filled at 100.00"
        await wait_for(lambda: reports[-1].get(32), "the fill", 20.0)
        assert [reports[-1].get(tag) for tag in (32, 151, 43)] == ["40", "60", "Y"]
        with refused("order b has only 60 open shares"):
            verb("provoke fill CLIENT1 --quantity 61")

        await exchange.settle()
        book = await get_json(config.addresses.marketdata_http[0], "/book/AAPL")
        assert (book["last_price"], [each["quantity"] for each in book["bids"]]) == ("100.00", [60])
        for account, shares in (("ACC1", 40), ("TESTPARTY", -40)):
            (position,) = verb(f"accounts show {account}")["positions"]
            assert (position["symbol"], position["quantity"]) == ("AAPL", shares)
        states = [row["state"] for row in verb("provoke list")]
        assert states == ["refused", "done", "done", "done", "done"]
        audit = [(row["action"], row["reason"], row["outcome"]) for row in verb("audit list")]
        action = "provoke reject CLIENT1 --of order --code 3 --text Limit"
        assert (action, "case-4", "carried out") in audit
        assert audit[-1] == ("provoke fill CLIENT1 --quantity 61", "", "refused")
        await client.stop()

        text = config.source.read_text()
        config.source.write_text(text.replace("test_exchange = true", "test_exchange = false"))
        await exchange.terminate("gateway-fix")
        await exchange.restart("gateway-fix")
        config.source.write_text(text)  # the running gateway decides, not the operator's file
        await wait_for(lambda: is_ready(config.addresses.fix_http[0]), "the gateway", 30.0)
        for line in ("provoke cancel CLIENT1", "provoke list"):
            with refused("this is not a test exchange"):
                verb(line)
        assert len(verb("audit list")) == len(audit)


@pytest.mark.embedded
async def test_enable_switches_faults_on_for_a_connected_client_until_a_restart(
    tmp_path: Path,
) -> None:
    async with embedded_exchange(tmp_path, tls=True) as exchange:
        verb, member = Operator(exchange.config.source), Member(exchange.config, "CLIENT1")
        await member.client.start()
        bid = member.order("1")
        await exchange.until(lambda: member.answers(bid), "the bid rests")
        with refused("run `exchange sim provoke enable`"):
            verb("sim provoke reject CLIENT1")

        for _ in range(2):
            assert verb("sim provoke enable") == {"enabled": ["gateway-fix"], "unreached": []}
        verb("sim provoke garble CLIENT1")
        verb("sim provoke cancel CLIENT1")
        await exchange.until(lambda: len(member.answers(bid)) == 2, "the cancel is resent")
        assert [member.answers(bid)[1].get(tag) for tag in (150, 43)] == ["4", "Y"]
        verb("sim provoke reject CLIENT1")
        orders = member.order("1"), member.order("1")
        await exchange.until(lambda: all(map(member.answers, orders)), "both are answered")
        assert [member.answers(order)[0].get(150) for order in orders] == ["8", "0"]
        assert member.client.disconnects == 0
        await member.client.stop()

        await exchange.terminate("gateway-fix")
        with refused("no FIX gateway answers this user", code=3):
            verb("sim provoke enable")
        await exchange.start_only("gateway-fix")
        with refused("run `exchange sim provoke enable`"):
            verb("sim provoke reject CLIENT1")


@pytest.mark.embedded
async def test_enable_is_refused_where_sessions_have_passwords(tmp_path: Path) -> None:
    async with embedded_exchange(tmp_path) as exchange:
        source, client = exchange.config.source, 'comp_id = "CLIENT2"'
        verb, text = Operator(source), source.read_text()
        with_password = text.replace(client, f'password = "secret"\n{client}')
        source.write_text(with_password)
        with refused("log on with passwords, so this exchange may have real members"):
            verb("sim provoke enable")
        verb("config apply")
        source.write_text(text)
        with refused("gateway-fix: FIX sessions log on with passwords"):
            verb("sim provoke enable")

        source.write_text(with_password.replace("\n[fix]\n", "\n[fix]\ntest_exchange = true\n"))
        exchange.config = exchange.config.reloaded()
        await exchange.terminate("gateway-fix")
        await exchange.start_only("gateway-fix")
        assert verb("sim provoke enable")["enabled"] == ["gateway-fix"]


@pytest.mark.embedded
async def test_client_certificates_may_be_those_of_real_members(tmp_path: Path) -> None:
    config = new_embedded_exchange(tmp_path).config
    plain = session_gateway_settings(config, config.process(FIX))
    encrypted = ListenerTls(tmp_path / "fix.pem", tmp_path / "fix.key")
    assert members_problem(replace(plain, tls=encrypted)) == ""
    with_authority = ListenerTls(tmp_path / "fix.pem", tmp_path / "fix.key", tmp_path / "ca.pem")
    assert "log on with certificates" in members_problem(replace(plain, tls=with_authority))


@pytest.mark.embedded
async def test_a_news_on_command_needs_enabled_faults_and_plain_text(tmp_path: Path) -> None:
    async with embedded_exchange(tmp_path) as exchange:
        config, heard = exchange.config, []
        folder = config.data_dir / "gateway-fix"
        client = FixClient(config.addresses.fix[0], "CLIENT1", lambda each, _: heard.append(each))
        await client.start()
        assert "not a test exchange" in await send_news(folder, "CLIENT1", "head", "text")
        await exchange.verb("sim", "provoke", "enable")
        for text in ("", "a\x0158=b", "a" * 501):
            assert "printable ASCII" in await send_news(folder, "CLIENT1", "head", text)
        assert "not logged on" in await send_news(folder, "CLIENT2", "head", "text")
        assert await send_news(folder, "CLIENT1", "head", "text") is None
        await exchange.until(lambda: heard, "the News arrives")
        assert [(each.get(148), each.get(58)) for each in heard] == [("head", "text")]
        await client.stop()
