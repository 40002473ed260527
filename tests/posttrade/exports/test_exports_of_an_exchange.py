"""Reference data and exports on a running exchange with certificates."""

import ssl

import click
import pytest
from export_lab import CLIENT_LEI, ISIN, LEI, OTHER_ISIN, read_rts24, run
from support.embedded import embedded_exchange
from support.web_lab import WebLab

from replicated_exchange.cluster.server.http_library import aiohttp
from replicated_exchange.exchange.commands.options import ExitWith
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.harness.local import WITH_POST_TRADE, WITH_WEB, wait_for


@pytest.mark.quick
@pytest.mark.embedded
async def test_from_reference_data_to_the_file_of_a_regulator(tmp_path):
    async with embedded_exchange(tmp_path / "x", WITH_WEB | WITH_POST_TRADE, tls=True) as exchange:
        config, listing = exchange.config, tmp_path / "instruments.csv"

        def verb(line, *more, of=config.source):
            return run(of, *line.split(), *more)

        with pytest.raises(click.UsageError, match="wrong check digit"):
            verb(f"instruments add NEWCO --reference-price 5 --isin {ISIN[:-1]}1")
        verb(f"instruments add NEWCO --reference-price 5 --isin {OTHER_ISIN} --kind etf")
        listing.write_text(f"Ticker;Company;ISIN\nAAPL;Äpfel & Co;{ISIN}\nMSFT;;{ISIN[:-1]}1\n")
        with pytest.raises(ConfigError, match=r"line 3.*wrong check digit"):
            verb("reference import", listing)
        listing.write_text(f"Ticker;Company;ISIN\nAAPL;Äpfel & Co;{ISIN}\n")
        since = "--from 2020-01-01"
        for new_values in (2, 0):
            assert verb(f"reference import {since}", listing)["new_values"] == new_values
        verb(f"reference exchange --mic XMPL --currency EUR {since}")
        verb(f"reference firm FIRM1 --lei {LEI} {since}")
        verb(f"short-codes add FIRM1 4711 lei {CLIENT_LEI} {since}")
        with pytest.raises(ExitWith, match="there is no firm 'FIRM'"):
            verb(f"reference firm FIRM --lei {LEI}")
        of_file = {"instrument": "MSFT", "name": config.instruments[1].name, "kind": "", "isin": ""}
        assert of_file in (instruments := verb("reference list")["instrument"])
        assert [each for each in instruments if each["isin"]] == [
            {"instrument": "AAPL", "name": "Äpfel & Co", "kind": "", "isin": ISIN},
            {"instrument": "NEWCO", "name": "", "kind": "etf", "isin": OTHER_ISIN},
        ]

        for line, warning in (
            (f"reference instrument MSFT --isin {ISIN}", f"AAPL, MSFT have the same ISIN {ISIN}"),
            ("short-codes add FIRM01 77 algorithm VWAP", "the firm FIRM01"),
        ):
            done = await exchange.command(*line.split())
            assert (done.returncode, warning in done.stderr) == (0, True), done
        with pytest.raises(click.UsageError, match="reserved for another role"):
            verb("reference session CLIENT1 --client 3")

        trust = ssl.create_default_context(cafile=config.tls.authority)
        async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=trust)) as http:
            lab = WebLab(exchange, http)
            order = {"symbol": "AAPL", "side": "BUY", "quantity": 7, "price": "100.00"}
            user = await lab.add_user("ann", "ACC1")
            assert (await lab.ask(user, "POST", "/v1/orders", order)).status == 201
            assert (await lab.ask(user, "GET", "/v2/account")).body["currency"] == "EUR"
            for code, status in (("EUR", 200), ("USD", 422)):
                path = f"/v2/stocks/AAPL/snapshot?currency={code}"
                assert (await lab.ask(user, "GET", path)).status == status

        verb(f"reference session web-ACC1 --capacity agency --client 4711 {since}")

        def is_stored():
            return verb(f"report orders {since}")["orders"] or None

        await wait_for(is_stored, "the order in the store", 30)

        def exported(*more, of=config.source):
            verb(f"export rts24 {since} --output", tmp_path / "o.xml", *more, of=of)
            text = (tmp_path / "o.xml").read_text()
            assert '<Amt Ccy="EUR">100.00</Amt>' in text
            return [each for each in read_rts24(text)[0] if "OrdrId" in each]

        (record,) = exported()
        keys = "TradVn", "FinInstrm/Id", "SubmitgNtty", "ClntId/LEI", "TradgCpcty", "TradgPhs"
        assert [record[key] for key in keys] == ["XMPL", ISIN, LEI, CLIENT_LEI, "AOTC", "TRADING"]

        # Another machine asks the post-trade process, and has the register from a backup.
        verb("backup", tmp_path / "backup")
        elsewhere = config.source.with_name("elsewhere.toml")
        text = config.source.read_text()
        assert text.count('data_dir = "data"') == 1
        elsewhere.write_text(text.replace('data_dir = "data"', 'data_dir = "none"'))
        register = tmp_path / "backup" / "short-codes" / "short-codes.db"
        assert exported("--short-codes", register, of=elsewhere) == [record]
