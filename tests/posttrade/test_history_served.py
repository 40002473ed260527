"""The history of a running exchange: over REST, in Alpaca's form, and with `exchange records
history`."""

from __future__ import annotations

import asyncio
import gzip
import hashlib
import signal
from datetime import UTC, datetime
from pathlib import Path

import pytest
from support.history_lab import LOAD, ZONE, History, Market
from support.web_lab import Site, web_lab

from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.cluster.server.http_server import HttpServer
from replicated_exchange.cluster.settings import Address
from replicated_exchange.exchange.records.history_client import (
    BeingWritten,
    HistoryError,
    download,
    error_in,
    list_days,
)
from replicated_exchange.gateway.web.downloads import DOWNLOADS_PER_KEY
from replicated_exchange.harness.local import WITH_POST_TRADE, wait_for
from replicated_exchange.oms.calendar import Calendar
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import TradingState
from replicated_exchange.posttrade.gateway_port import Refusal, answer_refusals
from replicated_exchange.posttrade.history import service
from replicated_exchange.protocols.binaryfile import unframe

PRICES = ("100.00", "100.02", "99.99")


@pytest.fixture(scope="module")
def site(tmp_path_factory, processes):
    """ann has bought 10, 20 and 30 shares from bob."""

    async def trade(lab, ann, bob):
        for place, price in enumerate(PRICES, 1):
            for user, side in ((bob, "SELL"), (ann, "BUY")):
                order = {"symbol": "AAPL", "side": side, "type": "LIMIT", "price": price}
                reply = await lab.ask(user, "POST", "/v1/orders", order | {"quantity": 10 * place})
                assert reply.status < 300, reply.body

        async def has_all():
            found = await lab.ask(ann, "GET", "/v2/stocks/AAPL/trades")
            return found.status == 200 and len(found.body["trades"]) == len(PRICES)

        await wait_for(has_all, "the history has the trades", 30, poll_s=0.1)

    changes = WITH_POST_TRADE | {
        "web.burst": "10000",
        "web.download_bytes_per_s": "100000",
        "trading_day.time_zone": f'"{zone_at_noon()}"',
    }
    with asyncio.Runner() as runner:
        context = web_lab(tmp_path_factory.mktemp("history"), changes)
        lab = runner.run(context.__aenter__())
        try:
            keys = [runner.run(lab.add_user(*who)) for who in (("ann", "ACC1"), ("bob", "ACC2"))]
            runner.run(trade(lab, *keys))
            yield Site(runner, lab, [*keys, None])
        finally:
            runner.run(context.__aexit__(None, None, None))


def zone_at_noon():
    """A zone whose date does not change during the tests."""
    return f"Etc/GMT{datetime.now(UTC).hour - 12:+d}"


def get(site, path):
    return site.run(site.lab.ask(site.ann, "GET", path))


def fetch(site, name, method="GET", **headers):
    async def work():
        sent = site.ann.headers | {key.replace("_", "-"): each for key, each in headers.items()}
        url = site.lab.url(f"/v1/days/files/{name}")
        async with site.lab.http.request(method, url, headers=sent) as response:
            return response.status, await response.read(), response.headers

    return site.run(work())


def today(site):
    [day] = get(site, "/v1/days").body["days"]
    return day


def test_a_file_has_its_checksum_and_comes_in_ranges(site):
    name = f"{today(site)['date']}-trades.csv"
    status, whole, headers = fetch(site, name)
    sha256, size = hashlib.sha256(whole).hexdigest(), len(whole)
    assert (status, headers["ETag"], headers["Exchange-Day"]) == (200, f'"{sha256}"', "running")
    assert 0 < int(headers["Exchange-Revision"]) <= today(site)["revision"]
    assert tuple(line.split(",")[2] for line in whole.decode().splitlines()[1:]) == PRICES
    listed = {each["name"]: (each["bytes"], each["sha256"]) for each in today(site)["files"]}
    assert listed[name] == (size, sha256)
    status, part, headers = fetch(site, name, Range="bytes=10-19", If_Range=f'"{sha256}"')
    assert (status, part, headers["Content-Range"]) == (206, whole[10:20], f"bytes 10-19/{size}")
    assert fetch(site, name, Range="bytes=-5")[:2] == (206, whole[-5:])
    assert fetch(site, name, Range="bytes=5-", If_Range='"other"')[:2] == (200, whole)
    assert fetch(site, name, Range="lines=1-2")[:2] == (200, whole)
    status, _, headers = fetch(site, name, Range=f"bytes={size}-")
    assert (status, headers["Content-Range"]) == (416, f"bytes */{size}")
    assert fetch(site, name, If_None_Match=f'"{sha256}"')[:2] == (304, b"")
    assert fetch(site, name, "HEAD")[2]["Content-Length"] == str(size)


def test_wrong_requests_are_refused(site):
    date = today(site)["date"]
    for name in ("2001-01-01.itch.gz", f"{date}-orders.csv", "..%2Fdays.db", f"{date}.itch.gz%00"):
        assert fetch(site, name)[0] == 404
    assert site.run(site.lab.ask(None, "GET", f"/v1/days/files/{date}.itch.gz")).status == 401
    assert get(site, "/v1/days?to=2001-01-01").body["days"] == []
    for query in ("start=soon", "end=2001-01-01", "page_token=x", "limit=0", "feed=otc"):
        assert get(site, f"/v2/stocks/trades?symbols=AAPL&{query}").status == 422
        assert get(site, f"/v2/stocks/AAPL/quotes?{query}").status == 422
    assert get(site, "/v2/stocks/AAPL/trades?currency=EUR").status == 422
    assert get(site, "/v1/days?from=soon").status == 422


def test_a_key_has_only_so_many_downloads_at_once(site):
    url = site.lab.url(f"/v1/days/files/{today(site)['date']}-quotes.csv")

    async def status():
        async with site.lab.http.get(url, headers=site.bob.headers) as response:
            await response.read()
            return response.status

    async def many():
        site.lab.exchange.signal("posttrade", signal.SIGSTOP)
        try:
            tasks = [asyncio.create_task(status()) for _ in range(DOWNLOADS_PER_KEY + 1)]
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            assert (await site.lab.ask(site.bob, "GET", "/v1/orders")).status == 200
        finally:
            site.lab.exchange.signal("posttrade", signal.SIGCONT)
        return sorted(await asyncio.gather(*tasks)), await status()

    assert site.run(many()) == ([200] * DOWNLOADS_PER_KEY + [429], 200)


def test_trades_and_quotes_have_the_form_of_the_latest_ones(site):
    first = get(site, "/v2/stocks/trades?symbols=MSFT,AAPL,no%20such&limit=2&sort=desc").body
    assert [each["s"] for each in first["trades"]["AAPL"]] == [30, 20]
    rest = get(site, f"/v2/stocks/AAPL/trades?sort=desc&page_token={first['next_page_token']}").body
    assert (rest["symbol"], len(rest["trades"]), rest["next_page_token"]) == ("AAPL", 1, None)
    newest = first["trades"]["AAPL"][0]
    assert newest == get(site, "/v2/stocks/AAPL/trades/latest").body["trade"]
    exactly = f"start={newest['t']}&end={newest['t']}"
    assert get(site, f"/v2/stocks/AAPL/trades?{exactly}").body["trades"] == [newest]
    assert get(site, f"/v2/stocks/AAPL/trades?{exactly}&asof=2020-01-02").body["trades"] == [newest]
    quotes = get(site, "/v2/stocks/quotes?symbols=AAPL").body["quotes"]["AAPL"]
    assert [(each["ap"], each["as"]) for each in quotes[:3]] == [(100, 10), (0, 0), (100.02, 20)]
    assert quotes[0].keys() == get(site, "/v2/stocks/AAPL/quotes/latest").body["quote"].keys()
    assert get(site, "/v2/stocks/MSFT/quotes").body["quotes"] == []


def test_the_verbs_download_and_replay_a_day(site, tmp_path):
    day = today(site)
    words = ("history", "download", day["date"], "--only", "itch", "--to", str(tmp_path))
    [file] = site.run(site.lab.verb(*words))["files"]
    content = gzip.decompress(Path(file["path"]).read_bytes())
    assert len(unframe(content)) == day["messages"]
    assert not any(name in content for name in (b"ACC1", b"FIRM", b"ann"))
    port = site.lab.exchange.config.addresses.posttrade.port  # unused for UDP
    words = ("--speed", "max", "--wait", "0", "--rerequest", f"127.0.0.1:{port}")
    replayed = site.run(site.lab.verb("history", "replay", day["date"], *words))
    assert (replayed["messages"], replayed["is_complete"]) == (day["messages"], True)


@pytest.mark.parametrize(
    ("refusal", "error_class"),
    [
        ({"error": "wait", "code": "being_written"}, BeingWritten),
        ({"error": "a.csv is being written: ask again"}, BeingWritten),  # an earlier release
        ({"error": "a.csv cannot be written at present: try again later"}, HistoryError),
    ],
)
def test_only_a_file_that_is_being_written_is_asked_for_again(refusal, error_class):
    error = error_in(refusal)
    assert (type(error), str(error)) == (error_class, refusal["error"])


async def test_a_refusal_sends_its_code_beside_its_sentence():
    async def route(request):
        raise Refusal(503, "wait", "being_written")

    answer = await answer_refusals(None, route)
    assert (answer.status, answer.text) == (503, '{"error": "wait", "code": "being_written"}')


@pytest.mark.usefixtures("processes")
async def test_a_day_that_is_over_gets_its_files_and_new_ones_after_a_bust(tmp_path, monkeypatch):
    monkeypatch.setattr(service, "INTERVAL_S", 0.02)
    monkeypatch.setattr(service, "offered_types", lambda: list(service.FILE_TYPES[:2]))
    market, history, name = Market(), History(tmp_path / "history"), "2026-01-05-trades.csv"
    market.apply(LOAD, "2026-01-05 09:00")
    market.state(TradingState.TRADING)
    match_number = market.trade(10, 100)
    history.follow(market.batches)
    is_level = asyncio.Event()
    part = service.HistoryService(history.folder, lambda: Calendar(ZONE), is_level.wait)
    application = web.Application(middlewares=[answer_refusals])
    application.add_routes(part.routes())
    server, running = HttpServer(application), asyncio.create_task(part.run())
    await server.start(Address("127.0.0.1", 0))

    async def monday():
        return (await list_days(server.address, {"to": "2026-01-05"}))["days"][0]

    async def has_files():
        return all(each["sha256"] for each in (await monday())["files"])

    try:
        assert not (await monday())["complete"], "the date has passed, but events may be missing"
        with monkeypatch.context() as patch:  # the process refuses until the file is complete
            patch.setattr(service, "PATIENCE_S", 0)
            first = await download(server.address, name, tmp_path)
        market.state(TradingState.HALTED)
        history.follow(market.batches)
        second = await download(server.address, name, tmp_path)  # within the time of reuse
        assert first["revision"] < second["revision"] == (await monday())["revision"]
        (tmp_path / name).unlink()
        is_level.set()
        await wait_for(has_files, "the files are written", 30)
        listed = (await monday())["files"][1]
        (tmp_path / f"{name}.{listed['sha256'][:12]}.part").write_text("damaged")
        with pytest.raises(HistoryError, match="has a wrong checksum"):
            await download(server.address, name, tmp_path)
        (tmp_path / f"{name}.{listed['sha256'][:12]}.part").write_text("symbol,")
        assert (await download(server.address, name, tmp_path))["complete"]
        assert (tmp_path / name).read_text().count("AAPL") == 1
        market.apply((CommandKind.BUST_TRADE, match_number, ""), "2026-01-05 12:00")
        history.follow(market.batches)
        await download(server.address, name, tmp_path)
        assert (tmp_path / name).read_text().count("AAPL") == 0
        with pytest.raises(HistoryError, match=r"lacks the extra \[parquet\]"):
            await download(server.address, "2026-01-05-trades.parquet", tmp_path)
    finally:
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)
        await part.close()
        await server.close()
