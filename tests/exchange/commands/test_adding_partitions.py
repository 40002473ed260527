"""An exchange grows by a partition, also from the folder that a release has written."""

from __future__ import annotations

import json

import pytest
from release_lab import AT_ANY_DATE, SECOND_NS, ExchangeAtDate, on_free_ports, unpacked
from support.embedded import EmbeddedExchange, embedded_exchange, new_embedded_exchange, started

from replicated_exchange.clients.ouch_client import OuchClient
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.config.growth import with_new_partition
from replicated_exchange.exchange.config.settings import client_tls, node_addresses
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.protocols.ouch50_messages import EnterOrder

ADD = "partitions", "add", "--yes"


async def enter(exchange, session, symbol, side, quantity):
    order = Kind.ENTER_ORDER, session, 1, "", "GROWN", symbol, side, 2, 0, quantity, 50_0000
    await admin.submit(node_addresses(exchange.config), order, tls=client_tls(exchange.config))


async def list_instrument(exchange, symbol):
    await exchange.verb("instruments", "add", symbol, "--reference-price", "50.00")
    await exchange.verb("market", "open", symbol)


@AT_ANY_DATE
@pytest.mark.usefixtures("reserved_growth")
async def test_the_cash_of_a_release_pays_for_a_trade_in_a_new_partition(tmp_path):
    folder = unpacked("21407493-killed", tmp_path)
    expected, path = json.loads((folder / "expected.json").read_text()), folder / "exchange.toml"
    start_ns = expected["replay"]["data/node-1"]["time_ns"] + 7_200 * SECOND_NS
    async with started(ExchangeAtDate(on_free_ports(path), start_ns)) as old:
        text = path.read_text()
        assert "`exchange cluster upgrade --finish`" in await old.verb(*ADD, code=1)
        await old.verb("cluster", "upgrade", "--finish", "--yes")
        listed = set((await old.leading_node()).state.listings)
        await old.verb(*ADD)
    assert path.read_text().startswith(text)
    async with started(EmbeddedExchange(load(path))) as exchange:
        home, new = [(await each.leading_node()).state for each in exchange.partitions]
        assert (set(home.listings), new.listings) == (listed, {})
        assert not any(map(exchange.config.partition_of, listed))
        await list_instrument(exchange, "NEWCO")
        (shares := tmp_path / "shares.csv").write_text(
            "account,symbol,quantity,price\nACC3,NEWCO,100,50\n"
        )
        await exchange.verb("accounts", "import-positions", shares, "--yes")
        cash = home.ledger.accounts["ACC2"].cash
        await enter(exchange.partitions[1], "CLIENT3", "NEWCO", 2, 100)
        await enter(exchange.partitions[1], "CLIENT2", "NEWCO", 1, 100)
        await exchange.settle()
        shown = await exchange.verb("accounts", "show", "ACC2")
        assert {e["symbol"]: e["quantity"] for e in shown["positions"]}["NEWCO"] == 100
        assert new.partitions.moved("ACC2") == cash - home.ledger.accounts["ACC2"].cash > 0
        assert 100 * 50_0000 <= cash - shown["cash"] < 101 * 50_0000  # with the fee


@pytest.mark.embedded
@pytest.mark.usefixtures("reserved_growth")
async def test_two_partitions_with_tls_become_three_and_none_can_be_removed(tmp_path):
    async with embedded_exchange(tmp_path, tls=True, partitions=2) as two:
        path = two.config.source
        text = path.read_text()
        await list_instrument(two, "XOLD")
        assert (await two.verb(*ADD, "--symbols", "X-Z"))["excluded"] == 2  # with ZVZZT
        assert "restart all processes" in await two.refusal(*ADD)
    async with started(EmbeddedExchange(load(path))) as three:
        assert [*map(three.config.partition_of, ("AAPL", "XOLD", "XNEW"))] == [0, 1, 2]
        await list_instrument(three, "XNEW")
        client = OuchClient(three.partitions[2].config.addresses.ouch, "OUCH1", lambda *_: None)
        await client.start()
        client.send(EnterOrder(1, "B", 10, "XNEW", 50_0000, "0", "Y", "A", "N", "N", "new"))
        await three.settle()
        await client.stop()
        assert three.partitions[2].leader_now().state.ledger.accounts["ACC1"].held_buys

        path.write_text(text)
        for name in ("node-1", "gateway-fix"):
            await three.terminate(name)
            three.spawn(name)
            assert "cannot be removed" in str(await three.failure_of(name))
            assert three.running[name].exit_code == 2


@pytest.mark.embedded
async def test_an_exchange_that_cannot_grow_keeps_its_file(tmp_path):
    exchange = new_embedded_exchange(tmp_path)
    text = exchange.config.source.read_text()
    assert "start the exchange" in await exchange.refusal(*ADD, code=3)
    async with started(exchange):
        assert "FIRST-LAST" in await exchange.refusal(*ADD, "--symbols", "NVDA", code=2)
        (teams := tmp_path / "teams.csv").write_text("team\nRed\n")
        await exchange.verb(
            "competition", "teams", teams, "--cash", "1000", "--keys", tmp_path / "k.csv"
        )
        assert "has a competition" in await exchange.refusal(*ADD)
    assert exchange.config.source.read_text() == text


def test_a_new_partition_avoids_ports_that_are_in_use(tmp_path):
    config = load(write_exchange_folder(tmp_path, 0))

    def first_port(is_free):
        _, new = with_new_partition(config, config.source.read_text(), "N-Z", (), is_free)
        return new.addresses.node_raft[0].port

    usual = first_port(lambda _: True)
    assert first_port(lambda new: new.addresses.node_raft[0].port != usual) == usual + 800
    with pytest.raises(ConfigError, match="other programs use them"):
        first_port(lambda _: False)
