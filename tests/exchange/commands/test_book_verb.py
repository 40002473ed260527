"""`exchange book` beside a market-data process that has just started."""

import pytest
from support.embedded import embedded_exchange

from replicated_exchange.cluster.server.readiness import readiness_in
from replicated_exchange.exchange.commands import book

pytestmark = pytest.mark.embedded


async def test_books_that_are_not_ready_do_not_make_the_symbol_wrong(tmp_path, monkeypatch):
    async def not_ready(_):
        return readiness_in("it reads the feed")

    async def no_symbols(*_):
        return {"symbols": []}

    async with embedded_exchange(tmp_path) as exchange:
        await exchange.settle()
        monkeypatch.setattr(book, "readiness", not_ready)
        assert (await exchange.verb("book", "AAPL"))["symbol"] == "AAPL"
        monkeypatch.setattr(book, "get_json", no_symbols)
        assert "the books are not ready" in await exchange.refusal("book", "AAPL", code=3)
