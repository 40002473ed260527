"""Guards against slips: a percentage typed as basis points, and a payment that is booked twice."""

import click
import pytest
from support.embedded import embedded_exchange

from replicated_exchange import CommandFailed, Exchange
from replicated_exchange.exchange.commands import options, payments
from replicated_exchange.exchange.commands.accounts import accounts
from replicated_exchange.exchange.commands.rates import BasisPoints
from replicated_exchange.exchange.config.clearing import read_penalty


def options_in(group):
    for name in group.list_commands(click.Context(group)):
        command = group.commands[name]
        yield from options_in(command) if isinstance(command, click.Group) else command.params


def test_every_option_in_basis_points_takes_a_percentage():
    found = [each for each in options_in(options.cli) if each.name.endswith("_bps")]
    assert found
    for option in found:
        value = option.process_value(click.Context(options.cli), "12.5%")
        assert value == 1_250, option.name
    assert read_penalty("0.005%") == read_penalty("0.5") == 50


@pytest.mark.parametrize("said", ["0.125%", "12,5%", "-5%", "%", "0.7", "101%", "1e2%"])
def test_other_percentages_are_refused(said):
    with pytest.raises(click.BadParameter):
        BasisPoints(0, 10_000)(said)


@pytest.mark.embedded
async def test_a_margin_rate_that_looks_like_a_percentage_is_doubted(tmp_path, monkeypatch):
    async with embedded_exchange(tmp_path / "x") as exchange:
        await exchange.verb("accounts", "type", "ACC1", "margin")
        own = "accounts", "margin", "ACC1"
        for option in ("--initial-bps", "--maintenance-bps", "--short-bps"):
            assert "write 70%" in await exchange.refusal(*own, option, "70")
        assert (await exchange.verb(*own))["own_rates"] == []
        assert (await exchange.verb(*own, "--initial-bps", "70%"))["initial_bps"] == 7_000
        forced = "--initial-bps", "70", "--maintenance-bps", "40%", "--force"
        rows = [" ".join(x.split()) for x in (await exchange.output(*own, *forced)).splitlines()]
        assert "initial_bps 4,000 maintenance_bps; the account has 70" in rows
        assert "maintenance_bps 4,000 account" in rows
        assert any(row.startswith("short_bps 4,000 maintenance_bps; the exchange") for row in rows)

        (file := tmp_path / "risk.csv").write_text("symbol,short_bps\nAAPL,150\n")
        for words in (
            ("risk", "margin", "--initial-bps", "50"),
            ("instruments", "change", "AAPL", "--margin-bps", "40"),
            ("instruments", "add", "NEW", "--reference-price", "5", "--margin-bps", "100"),
            ("instruments", "import-risk", str(file)),
        ):
            with monkeypatch.context() as patch:
                patch.setattr(payments, "is_terminal", lambda: True)
                assert (await exchange.command(*words, stdin="n\n")).returncode == 1
            script = await exchange.command(*words)
            assert (script.returncode, "is only" in script.stderr) == (0, True), words


@pytest.mark.embedded
async def test_imports_obey_the_limit_and_a_second_booking_is_doubted(tmp_path, monkeypatch):
    async with embedded_exchange(tmp_path / "x", {"risk.payment_limit": "50000"}) as exchange:

        async def warnings(*words):
            done = await exchange.command("accounts", *map(str, words))
            assert done.returncode == 0, done.stderr
            return done.stderr

        file, head = tmp_path / "positions.csv", "account,symbol,quantity,price\n"
        file.write_text(head + "ACC1,AAPL,1,1\n" * accounts._TOGETHER + "ACC2,AAPL,501,0.01\n")
        refusal = await exchange.refusal("accounts", "import-positions", file)
        assert "50,100.00 (501 AAPL for ACC2)" in refusal
        assert (await exchange.verb("accounts", "show", "ACC1"))["positions"] == []
        with monkeypatch.context() as patch:  # the nodes refuse it, too
            patch.setattr(accounts, "_check_guards", lambda *_, **__: None)
            file.write_text(head + "ACC2,AAPL,501,0.01\n")
            assert "limit of" in await exchange.refusal("accounts", "import-positions", file)
        assert await warnings("import-positions", file, "--force") == ""
        assert "--force" in await exchange.output("audit", "list")

        assert await warnings("deposit", "ACC1", "500", "--reference", "Wire a") == ""
        assert "only by case" in await warnings("deposit", "ACC1", "500", "--reference", "wire A")
        assert "by case" not in await warnings("deposit", "ACC1", "500", "--reference", "Wire a")


@pytest.mark.slow
def test_a_payment_that_equals_a_correction_is_doubted(tmp_path):
    with Exchange(instruments=["XYZ"], start="2027-03-01T12:00:00Z") as exchange:
        run, file = exchange.run, tmp_path / "f.csv"
        cash = run("accounts show ACC1")["cash"] // 10_000
        file.write_text(f"asset,quantity\nCASH,{cash + 1_000}\nXYZ,7\n")
        with pytest.raises(Exception, match="2 breaks are open"):
            run(f"clearing reconcile {file} --account ACC1 --date 2027-03-01")
        for asset in ("cash", "XYZ"):
            run(f"clearing correct ACC1 {asset} --note missing")
        file.write_text("account,symbol,quantity,price\nACC1,XYZ,7,3\n")
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(payments, "warn", (said := []).append)
            run("accounts deposit ACC1 999 --reference OTHER")
            run("accounts deposit ACC2 1000 --reference ELSEWHERE")
            assert said == []
            run("accounts deposit ACC1 1000 --reference LATE")
            run(f"accounts import-positions {file}")
        assert ["has closed a break of ACC1" in each for each in said] == [True, True]


@pytest.mark.slow
def test_a_dividend_does_not_lose_its_announced_dates_silently():
    with Exchange(instruments=["XYZ"], start="2027-03-01T12:00:00Z") as exchange:
        run = exchange.run
        announce = "clearing announce XYZ --record-date 2027-03-03 --payment-date 2027-03-05"
        for words in ("market close XYZ", announce, "instruments dividend XYZ 5"):
            run(words)
        run("instruments correct-dividend XYZ 0")
        for verb in ("dividend", "correct-dividend"):
            with pytest.raises(Exception, match="paid at once"):
                run(f"instruments {verb} XYZ 0.5")
        run(announce)
        run("instruments dividend XYZ 0.5")
        assert run("instruments dividends")["dividends"][-1]["payment_date"] == 2027_03_05


@pytest.mark.slow
def test_a_running_statement_has_the_value_at_the_end_of_its_last_date(tmp_path):
    with Exchange(instruments=["XYZ"], start="2027-03-01T12:00:00Z") as exchange:
        buyer, seller = exchange.trader("ACC1"), exchange.trader("ACC2")
        start = exchange.run("accounts show ACC1")["cash"] // 10_000
        (file := tmp_path / "p.csv").write_text("account,symbol,quantity,price\nACC2,XYZ,300,1\n")
        exchange.run(f"accounts import-positions {file}")
        for price in ("100.00", "104.00", "107.00"):
            seller.sell("XYZ", 100, price)
            buyer.buy("XYZ", 100, price)
            exchange.advance(seconds=15 if price == "107.00" else 86_400)
        exchange.settle()
        for day, gain in (("2027-03-01", 0), ("2027-03-02", 400), ("2027-03-03", 1_000)):
            found = exchange.run(f"accounts statement ACC1 --to {day}")["total_value"]
            assert found == (start + gain) * 10_000
            assert buyer.get("/v1/statement", to=day)["totalValue"] == f"{start + gain}.00"
        assert buyer.get("/v1/statement")["totalValue"] == f"{start + 1_000}.00"
        for unknown in ("2027-02-01", "2027-03-02T13:00:00Z"):
            assert buyer.get("/v1/statement", to=unknown)["totalValue"] is None


@pytest.mark.slow
def test_the_first_positions_of_an_embedded_exchange_pass_the_limit():
    large = {"ACC1": {"XYZ": 1_000_000}}
    with Exchange(instruments=["XYZ"], positions=large, start="2027-03-01T12:00:00Z") as exchange:
        assert exchange.run("accounts payment-limit")["payment_limit"] < 100_000_000_0000
        assert exchange.run("accounts show ACC1")["positions"][0]["quantity"] == 1_000_000


@pytest.mark.slow
def test_a_correction_into_debt_or_above_the_limit_needs_force(tmp_path):
    accounts = {name: {"type": "margin", "cash": 1_000} for name in ("ANN", "BOB", "CY")}
    options = {"accounts": accounts, "positions": {"BOB": {"XYZ": 100}}}
    with Exchange(instruments=["XYZ"], start="2027-03-01T12:00:00Z", **options) as exchange:
        run, file = exchange.run, tmp_path / "f.csv"
        rows = (
            "ANN,CASH,-71324 ANN,XYZ,-5 BOB,CASH,-20 BOB,XYZ,0 CY,CASH,9000000000 CY,XYZ,90000000"
        )
        file.write_text("\n".join(["account,asset,quantity", *rows.split()]))
        with pytest.raises(Exception, match="6 breaks are open"):
            run(f"clearing reconcile {file} --date 2027-03-01")
        refusals = {"ANN cash": "from 1,000.00 to -71,324.00", "ANN XYZ": "from 0 to -5"}
        for what, cause in (refusals | dict.fromkeys(("CY cash", "CY XYZ"), "limit")).items():
            with pytest.raises(Exception, match=f"{cause}.*--force"):
                run(f"clearing correct {what} --note wrong")
        run("clearing correct BOB cash --note charge")  # its shares secure this loan
        run("clearing correct ANN cash --note right --force")
        cash = [run(f"accounts show {name}")["cash"] // 10_000 for name in accounts]
        assert cash == [-71_324, -20, 1_000]


@pytest.mark.embedded
async def test_a_person_is_asked_before_a_file_removes_a_session(tmp_path, monkeypatch):
    more = '\n[[fix_sessions]]\ncomp_id = "LATE"\naccount = "ACC1"\n'
    monkeypatch.setattr(payments, "is_terminal", lambda: True)
    async with embedded_exchange(tmp_path / "x", more=more) as exchange:
        await exchange.verb("config", "apply")
        file = exchange.config.source
        file.write_text(file.read_text().replace(more, ""))
        for words in ((), ("--changes",)):
            refused = await exchange.command("config", "apply", *words, stdin="n\n")
            assert (refused.returncode, "lacks LATE" in refused.stderr) == (1, True)
        assert (await exchange.verb("config", "apply", "--yes"))["removed_sessions"] == ["LATE"]


@pytest.mark.slow
def test_a_person_is_asked_before_orders_of_the_night_miss_their_auction(monkeypatch):
    monkeypatch.setattr(payments, "is_terminal", lambda: True)
    with Exchange(settings={"trading_day.night_orders": True}) as exchange:
        for words in ("end-day", "open", "end-day"):  # no order waits
            exchange.run(f"market {words}")
        order = exchange.trader().buy("AAPL", 5, 300)
        with pytest.raises(CommandFailed, match="exchange market pre-open"):
            exchange.run("market open", stdin="n\n")
        for verb in ("pre-open", "open"):
            exchange.run("market", verb)
        assert exchange.trader().order(order).is_open


@pytest.mark.embedded
async def test_a_person_is_asked_before_a_halt_ends_without_a_call(tmp_path, monkeypatch):
    async with embedded_exchange(tmp_path / "x") as exchange:

        async def market(*words):
            return (await exchange.verb("market", *words))["changed"]

        await market("halt", "AAPL")
        assert await market("open", "AAPL") == ["AAPL"]  # a script
        monkeypatch.setattr(payments, "is_terminal", lambda: True)
        for symbols in ((), ("AAPL",)):
            await market("halt", *symbols)
            refused = await exchange.command("market", "open", *symbols, stdin="n\n")
            assert (refused.returncode, "market auction" in refused.stderr) == (1, True)
            assert "AAPL" in await market("open", *symbols, "--yes")

        await market("halt", "AAPL")
        await market("opening-auction")
        assert "AAPL" not in await market("open")
        await market("auction", "AAPL")
        assert await market("open", "AAPL") == ["AAPL"]


@pytest.mark.embedded
async def test_a_limit_only_warns_if_somebody_has_chosen_that(tmp_path):
    async with embedded_exchange(tmp_path / "x") as exchange:
        for words, only_warns in (
            ("ACC1 --max-long 5", False),
            ("ACC1 --max-day-loss 500", False),
            ("ACC3 --max-net-value 500", False),
            ("ACC2 --max-net-value 500 --breach-action warn", True),
            ("ACC2 --max-day-loss 600", True),
            ("ACC2 --breach-action block", False),
            ("ACC2 --max-day-loss 500", False),
        ):
            said = await exchange.output("risk", "set", *words.split())
            assert ("goes on trading" in said) == only_warns, words
