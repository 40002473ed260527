"""An instrument has one name, whoever sets it and whoever shows it."""

import asyncio

import aiohttp
import pytest
from support.embedded import embedded_exchange
from support.web_lab import WebLab

from replicated_exchange.cluster.machine import system
from replicated_exchange.exchange.config import settings
from replicated_exchange.protocols.fix import FixDecoder, encode, format_utc_timestamp

pytestmark = pytest.mark.embedded

IN_FILE = '[[instruments]]\nsymbol = "OLD"\nname = "Old & Co"\n'


class Lists:
    """A FIX session that stays logged on."""

    def __init__(self, name, target, reader, writer):
        self.name, self.target, self.reader, self.writer = name, target, reader, writer
        self.seq, self.parser = 0, FixDecoder()

    @classmethod
    async def of(cls, config, name, address):
        one = cls(
            name,
            config.fix.comp_id,
            *await asyncio.open_connection(*address),
        )
        await one.ask("A", [(98, 0), (108, 600)], "A")
        return one

    async def ask(self, msg_type, fields, answer):
        self.seq += 1
        head = {"begin_string": "FIX.4.4", "sender": self.name, "target": self.target}
        now = format_utc_timestamp(system.time_ns())
        self.writer.write(encode(msg_type, fields, **head, seq=self.seq, sending_time=now))
        while data := await self.reader.read(1 << 16):
            for message in self.parser.feed(data):
                if message.msg_type == answer:
                    return message
        pytest.fail(f"{self.name} is disconnected")

    async def name_of(self, symbol):
        fields = [(320, f"R{self.seq}"), (559, 0), (55, symbol)]
        return (await self.ask("x", fields, "y")).get(107) or ""


async def shown(lab, user, symbol):
    """The names in REST, in the Alpaca API and on the command line."""
    await asyncio.sleep(3)
    rest = (await lab.ask(user, "GET", "/v1/instruments")).body["instruments"]
    rows = [*rest, *await lab.exchange.verb("instruments", "list")]
    asset = (await lab.ask(user, "GET", f"/v2/assets/{symbol}")).body["name"]
    return {row["name"] for row in rows if row["symbol"] == symbol} | {asset}


async def test_the_file_and_the_commands_set_the_name_that_all_interfaces_show(tmp_path):
    async with (
        embedded_exchange(tmp_path, more=IN_FILE, with_pages=True) as exchange,
        aiohttp.ClientSession() as http,
    ):
        lab, config = WebLab(exchange, http), exchange.config
        user = await lab.add_user("ann", "ACC1")
        sessions = [
            await Lists.of(config, "CLIENT1", config.addresses.fix[0]),
            await Lists.of(config, "MD1", config.addresses.fix_market_data[0]),
        ]

        async def check(symbol, name, in_fix):
            assert await shown(lab, user, symbol) == {name}
            assert [await each.name_of(symbol) for each in sessions] == [in_fix] * 2
            held = (await exchange.verb("compliance", "reference", "list"))["instrument"]
            assert [row["name"] for row in held if row["instrument"] == symbol] == [name]

        await check("OLD", "Old & Co", "Old & Co")
        await exchange.verb("instruments", "add", "ACME", "--reference-price", 5, "--name", "Äcme")
        await check("ACME", "Äcme", "Acme")
        await exchange.verb("compliance", "reference", "instrument", "OLD", "--name", "Newer")
        assert "other names for OLD" in await exchange.output("config", "apply")
        await check("OLD", "Newer", "Newer")
        await exchange.verb("config", "apply", "--changes")
        await check("OLD", "Old & Co", "Old & Co")
        with config.source.open("a") as file:
            file.write('\n[[instruments]]\nsymbol = "TIDE"\nname = "Tide Energy"\n')
        assert await exchange.output("config", "apply") == "new instruments: TIDE\n"
        for each in sessions:
            each.writer.close()


async def test_an_old_exchange_shows_the_names_of_its_file(tmp_path, monkeypatch):
    monkeypatch.setattr(settings, "first_name_commands", lambda config: ())
    async with (
        embedded_exchange(tmp_path, more=IN_FILE, with_pages=True) as exchange,
        aiohttp.ClientSession() as http,
    ):
        lab = WebLab(exchange, http)
        user = await lab.add_user("ann", "ACC1")
        assert await shown(lab, user, "OLD") == {"Old & Co"}
        assert "ZVZZT, OLD" in await exchange.output("config", "apply")
        await exchange.verb("instruments", "change", "OLD", "--name", "")
        assert await shown(lab, user, "OLD") == {"", "OLD"}  # Alpaca's is the symbol
