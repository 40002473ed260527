"""Payments from the command line: references, questions, the limit, and corrected dividends."""

from __future__ import annotations

import csv
import io

import pytest
from support.embedded import embedded_exchange

from replicated_exchange.exchange.commands import payments
from replicated_exchange.exchange.commands.accounts import accounts

pytestmark = pytest.mark.embedded


class Terminal:
    """In place of the module `streams`."""

    class stdin:
        isatty = staticmethod(lambda: True)


async def cash(exchange, account="ACC1"):
    return (await exchange.verb("accounts", "show", account))["cash"]


async def test_a_script_can_repeat_a_payment_and_a_person_is_asked(tmp_path, monkeypatch):
    async with embedded_exchange(tmp_path / "x", {"risk.payment_limit": "50000"}) as exchange:
        start = await cash(exchange)
        wire = "accounts", "deposit", "ACC1", "500", "--reference", "=0077"
        assert (await exchange.verb(*wire))["is_repeated"] is False
        await exchange.kill(f"node-{await exchange.leader()}")
        again = await exchange.command(*wire, as_json=True)
        assert (again.returncode, again.json()["is_repeated"]) == (0, True)
        assert "nothing new was booked" in again.stderr
        assert "other values" in await exchange.refusal(*wire[:3], "501", *wire[4:])
        assert "it is empty" in await exchange.refusal(*wire[:5], "", code=2)
        assert "1 to 80" in await exchange.refusal(*wire[:5], "x" * 81, code=2)
        assert "--reference '=0077'" in await exchange.output("audit", "list")
        lines = (await exchange.verb("accounts", "statement", "ACC1"))["lines"]
        assert [line["note"] for line in lines if line["reason"] == "deposit"] == ["=0077"]
        text = await exchange.output("accounts", "statement", "ACC1", "--csv")
        assert list(csv.DictReader(io.StringIO(text)))[-1]["note"] == "'=0077"

        refusal = await exchange.refusal(*wire[:4])
        assert "is an equal payment" in refusal
        assert "give it a --reference, or add --yes" in refusal
        assert await cash(exchange) == start + 500_0000
        script = await exchange.command(*wire[:4], "--yes")
        assert (script.returncode, "is an equal payment" in script.stderr) == (0, True)
        with monkeypatch.context() as patch:
            patch.setattr(payments, "streams", Terminal)
            assert (await exchange.command(*wire[:4], stdin="n\n")).returncode == 1
            assert await cash(exchange) == start + 1_000_0000
            assert (await exchange.command(*wire[:4], stdin="y\n")).returncode == 0

        large = "accounts", "transfer", "ACC1", "ACC2", "--cash", "50000.01", "--reference", "T"
        assert "limit of 50,000.00" in await exchange.refusal(*large)
        assert len((await exchange.verb(*large, "--force"))["bookings"]) == 2
        assert (await exchange.verb(*large))["is_repeated"]
        assert await cash(exchange) == start + 1_500_0000 - 50_000_0100

        monkeypatch.setattr(accounts, "_TOGETHER", 1)
        file = tmp_path / "positions.csv"
        file.write_text("account,symbol,quantity,price\nACC1,AAPL,5,1\nACC2,AAPL,5,1\n")
        words = "accounts", "import-positions", file, "--reference", "ACATS 9"
        assert [(await exchange.verb(*words))["positions"] for _ in range(2)] == [2, 0]
        file.write_text(file.read_text() + "ACC3,AAPL,5,1\n")
        assert "other values" in await exchange.refusal(*words)

        await exchange.verb("approvals", "require", "2")
        (change,) = (await exchange.verb(*wire[:4], "--yes"))["waits_for_approval"]
        assert "is an equal payment" in await exchange.refusal("approvals", "approve", change)


async def test_a_dividend_and_its_dates_are_corrected_by_one_command(tmp_path):
    async with embedded_exchange(tmp_path / "x", with_pages=True) as exchange:

        async def shown(*words):
            await exchange.settle()
            return await exchange.output(*words)

        (file := tmp_path / "p.csv").write_text("account,symbol,quantity,price\nACC1,AAPL,100,1\n")
        await exchange.verb("accounts", "import-positions", file)
        await exchange.verb("market", "close", "AAPL")
        start = await cash(exchange)
        announce = "clearing", "announce", "AAPL"
        dates = "--record-date", "2027-03-02", "--payment-date", "2028-03-05"
        assert "369 days after the record date" in await exchange.refusal(*announce, *dates)
        await exchange.verb(*announce, *dates, "--force")
        for verb in ("rules", "status"):
            assert "2028-03-05" in await shown("clearing", verb)
        await exchange.verb(*announce, "--withdraw")
        for verb in ("rules", "status"):
            assert "2028-03-05" not in await shown("clearing", verb)

        await exchange.verb(*announce, *dates, "--force")
        await exchange.verb("instruments", "dividend", "AAPL", "2.50")
        correct = "instruments", "correct-dividend", "AAPL", "0.25", "--payment-date", "2027-03-05"
        assert (await exchange.output(*correct)).splitlines() == [
            "dividend 1 of AAPL is 0.25 per share instead of 2.50",
            "1 position; -225.00 paid, net of short positions",
            "the price of AAPL goes from 97.50 to 99.75",
            "dividend 1 is paid on 2027-03-05",
        ]
        assert "nothing has changed" in await exchange.refusal(*correct)
        assert await cash(exchange) == start + 25_0000
        assert "is paid on 2027-03-05" in await shown("clearing", "status")
        assert "2027-03-05" in await shown("instruments", "dividends")
        assert "0.25 instead of 2.50" in await shown("accounts", "statement", "ACC1")
        await exchange.verb("accounts", "deposit", "ACC1", "5", "--reference", "[b]007")
        for form in ((), ("--csv",), ("--json",), ("--html",)):
            assert "[b]007" in await shown("accounts", "statement", "ACC1", "--day", "today", *form)
        assert (await exchange.verb("clearing", "check"))["is_ok"]


async def test_a_script_books_no_payment_twice_without_saying_so(tmp_path):
    async with embedded_exchange(tmp_path / "x") as exchange:
        start = await cash(exchange)
        for line in ("withdraw ACC1 {}", "transfer ACC1 ACC2 --cash {}"):
            first, other = (("accounts", *line.format(each).split()) for each in (70, 71))
            await exchange.verb(*first)
            assert "nothing was booked" in await exchange.refusal(*first)
            await exchange.verb(*other)
            await exchange.verb(*first, "--reference", line)
        assert await cash(exchange) == start - 2 * 211_0000
