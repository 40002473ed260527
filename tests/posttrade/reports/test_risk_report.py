"""Value at risk: worked values, a second computation in numpy, and the verb on a real store."""

import csv
import json
from datetime import date, timedelta
from random import Random

import click
import numpy as np
import pytest
from click.testing import CliRunner
from support.stored_log import StoredLog

from replicated_exchange.exchange.cli import cli
from replicated_exchange.exchange.commands.clearing import value_at_risk
from replicated_exchange.exchange.commands.options import ExitWith
from replicated_exchange.exchange.config import file as configuration
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.records.price_files import read_prices
from replicated_exchange.exchange.records.store_location import store_location
from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionKind
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.queries.accounts import instruments_page
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.exposure.report import Backtest, Scenarios
from replicated_exchange.posttrade.exposure.returns import (
    Action,
    Close,
    daily_returns,
    with_imported,
)
from replicated_exchange.posttrade.merged.answers import merged
from replicated_exchange.posttrade.reports.questions import answer

pytestmark = pytest.mark.slow


def scenarios(**returns):
    days = max(map(len, returns.values())) + 1
    return Scenarios(days, lambda symbol: [None] * (days - len(returns[symbol])) + returns[symbol])


def var_of(losses):
    return max(np.quantile(losses, 0.99, method="inverted_cdf"), 0)


def test_the_var_is_the_third_worst_of_250_losses():
    returns = [-loss / 10_000 for loss in range(10, 2_501, 10)]
    Random(1).shuffle(returns)
    assert scenarios(A=returns).risk_of({"A": 10_000})[:3] == (2_480, 2_500, 250)
    assert scenarios(A=returns).risk_of({"A": -10_000})[:2] == (0, 0)  # it only gains
    assert scenarios(A=returns, B=returns).risk_of({"A": 10_000, "B": -5_000}).var == 1_240


def test_249_returns_give_no_var_and_name_the_instrument():
    found = scenarios(OLD=[-0.01] * 300, NEW=[-0.01] * 249)
    assert found.risk_of({"OLD": 100, "NEW": 100}) == (None, None, 249, ["NEW"], Backtest(0, 0))
    assert found.risk_of({"OLD": 100, "NEW": 0}) == (1, 1, 250, [], Backtest(50, 0))
    assert found.var_on({"OLD": 100}, 249) is None
    assert found.var_on({"OLD": 100}, 250) == 1


def test_a_new_listing_adds_its_stress_loss_to_the_var_of_the_rest():
    found = scenarios(OLD=[-0.01] * 300, NEW=[0.02] * 9, WILD=[0.4, -0.1], GONE=[2.5])

    def estimate(**values):
        return found.estimate_of(values, found.risk_of(values), 1_500)

    assert estimate(OLD=10_000, NEW=0) == (100, None, "var")
    assert estimate(OLD=10_000, NEW=-2_000) == (400, 300, "var+stress")
    assert estimate(NEW=2_000, WILD=-1_000) == (700, 700, "stress")
    assert (estimate(GONE=100).estimate, estimate(GONE=-100).estimate) == (100, 250)


@pytest.mark.parametrize(
    ("count", "zone"), [(4, "green"), (5, "yellow"), (9, "yellow"), (10, "red")]
)
def test_the_traffic_light(count, zone):
    returns = [0.0] * (500 - count) + [-0.01 * (n + 1) for n in range(count)]
    backtest = scenarios(A=returns).risk_of({"A": 10_000}).backtest
    assert (*backtest, backtest.zone) == (250, count, zone)
    assert scenarios(A=returns[1:]).risk_of({"A": 10_000}).backtest.zone is None


@pytest.mark.parametrize("seed", range(3))
def test_numpy_agrees_on_random_portfolios(seed):
    chance = np.random.default_rng(seed)
    returns = chance.standard_t(3, (6, 500)) * np.linspace(0.005, 0.02, 500)
    values = chance.integers(-(10**9), 10**9, 6)
    losses = np.rint(-values @ returns)
    exceeded = sum(losses[day] > var_of(losses[day - 250 : day]) for day in range(250, 500))
    found = scenarios(**dict(zip("ABCDEF", returns.tolist(), strict=True)))
    risk = found.risk_of(dict(zip("ABCDEF", values.tolist(), strict=True)))
    assert (risk.var, risk.worst_loss) == (var_of(losses[250:]), losses[250:].max())
    assert risk.backtest == (250, exceeded)
    assert exceeded


@pytest.mark.parametrize(
    ("action", "close", "expected"),
    [
        ((ActionKind.SPLIT, 3, 2, 90, 60), 66, 0.1),
        ((ActionKind.SPLIT, 1, 10, 90, 900), 810, -0.1),
        ((ActionKind.DIVIDEND, 0, 1, 90, 80), 80, 0),
        ((ActionKind.DIVIDEND, 0, 1, 90, 80), 0, 0),
        ((ActionKind.SPIN_OFF, 1, 1, 90, 50), 45, -0.1),
        ((ActionKind.DIVIDEND, 0, 1, 0, 0), 81, -0.1),
        ((ActionKind.MERGER, 1, 1, 90, 0), 0, None),
    ],
)
def test_a_corporate_action_is_no_loss(action, close, expected):
    history = [Close(1, 90), Action(15, *action), Close(19, close), Close(21, 1)]
    assert daily_returns(history, [10, 20]) == [None, pytest.approx(expected)]


# --- from the events of an exchange to the verb ---

DAYS, SPLIT_DAY, SALE_DAY = 262, 100, 255
FIRST = date(2030, 1, 2)


@pytest.fixture(scope="module")
def year(tmp_path_factory):
    """ACC1 holds AAPL and is short of MSFT. The prices are in cents, as after the split."""
    path = tmp_path_factory.mktemp("risk") / "exchange.toml"
    path.write_text('[addresses]\nposttrade = "127.0.0.1:8095"\n')
    log = StoredLog(
        store_location(configuration.load(path)),
        "accounts: ACC1 margin 1000000.00",
        "security AAPL: sector TECH, margin 2500, volume 1000000",
        "transfer 500 AAPL at 100.00 to ACC1",
    )
    log.apply((CommandKind.STATE_OPENING, True))
    chance, cents, shares = Random(5), [], []
    for day in range(DAYS):
        aapl, msft = 5_000 + chance.randrange(-50, 50), 5_100 + chance.randrange(-40, 40)
        aapl -= 200 * (day == 258)
        lines = [f"at {FIRST + timedelta(day)} 10:00", *["split AAPL 2 for 1"] * (day == SPLIT_DAY)]
        lines.append("trading all TRADING")
        prices = {"AAPL": aapl * (2 if day < SPLIT_DAY else 1) / 100, "MSFT": msft / 100}
        for symbol, price in prices.items():
            side, other = ("sell", "buy") if day % 2 else ("buy", "sell")
            size = 40
            if symbol == "MSFT" and (day % 2 or not day):
                side, other, size = "short", "buy", 200 if day in (0, SALE_DAY) else 40
            lines.append(f"CLIENT1 {side} {size} {symbol} at {price:.2f} as A{symbol}{day}")
            lines.append(f"CLIENT2 {other} {size} {symbol} at {price:.2f} as B{symbol}{day}")
        log.more(*lines, "end of day")
        held = log.machine.state.ledger.accounts["ACC1"].positions
        cents.append((aapl, msft))
        shares.append([held[each].quantity if each in held else 0 for each in prices])
    log.store()
    return path, log, np.array(cents) * 100.0, np.array(shares)


@pytest.fixture
def run(year, monkeypatch):
    """The verb's stdout and stderr. The state machine answers in place of the nodes."""
    path, log, *_ = year
    monkeypatch.setattr(value_at_risk, "ask_all", lambda *_: instruments_page(log.machine.state, 0))
    first_seq = log.batches[0].events[0][0]
    monkeypatch.setattr(
        "replicated_exchange.exchange.commands.records.report._Part._ask_nodes",
        lambda *_: first_seq,
    )

    def run(*words):
        line = ["clearing", "risk", *words, "--config", str(path)]
        done = CliRunner().invoke(cli, line, standalone_mode=False, catch_exceptions=False)
        return done.stdout, done.stderr

    return run


def test_the_report_of_a_year_equals_the_computation_from_its_prices(year, run):
    _, _, prices, shares = year
    returns, values = prices[1:] / prices[:-1] - 1, shares[-1] * prices[-1]
    assert values[0] > 0 > values[1]
    rows = json.loads(run("--json", "--account", "ACC1")[0])["portfolios"]
    found = {(row["level"], row["name"]): row for row in rows}
    expected = {
        ("account", "ACC1"): values,
        ("firm", "FIRM1"): values,
        ("sector", "TECH"): values * (1, 0),
        ("sector", ""): values * (0, 1),
    }
    assert list(found) == list(expected)
    for key, held in expected.items():
        row = found[key]
        assert row["var"] == pytest.approx(var_of(-returns[-250:] @ held), abs=1)
        assert (row["long"], row["short"], row["net"]) == (held[0], -held[1], held.sum())
        assert (row["backtest_days"], row["zone"]) == (11, None)
    lines = list(csv.DictReader(run("--csv", "--by", "firm", "--firm", "FIRM1")[0].splitlines()))
    assert [float(each["var"]) for each in lines] == [found["firm", "FIRM1"]["var"] / 10_000]


def test_the_backtest_takes_the_positions_of_each_evening(year, run):
    _, _, prices, shares = year
    returns, values = prices[1:] / prices[:-1] - 1, shares * prices
    facts = json.loads(run("--json", "--backtest", "--account", "ACC1")[0])
    assert len(facts["days"]) == facts["backtest_days"] == 11
    for day, row in enumerate(facts["days"], 251):
        var = var_of(-returns[day - 251 : day - 1] @ values[day - 1])
        loss = shares[day - 1] @ (prices[day - 1] - prices[day])
        assert row["date"] == str(FIRST + timedelta(day))
        assert (row["var"], row["loss"]) == pytest.approx((var, loss), abs=1)
        assert row["is_exceeded"] == (loss > var)
    assert facts["exceedances"] == sum(row["is_exceeded"] for row in facts["days"]) > 0


def test_two_partitions_give_the_var_and_the_backtest_of_the_whole_portfolio(year):
    location, sectors = year[1].location, {"A": ["AAPL"], "M": ["MSFT"]}

    def part(**own):
        def ask(question, **values):
            values |= {key: own[key] for key in own if key in values}
            return iter(json.loads(json.dumps([*answer(location, question, values)][1:])))

        return ask

    def figures(rows):
        return [{key: row[key] for key in row.keys() - {"equity"}} for row in rows]

    asked = {"account": "ACC1", "sectors": sectors, "sector": "", "date": 0}
    for question, more in (("risk", {"levels": ["account"]}), ("risk_backtest", {})):
        whole = list(part()(question, **asked, **more))
        found = merged([part(sector="A"), part(sector="M")], question, **asked, **more)
        assert figures(found) == figures(whole)
        assert whole[1]["var"]
    with pytest.raises(Unavailable, match="partition 1 has no close of 2030-09-20"):
        list(merged([part(), part(date=20300919)], "risk", levels=["firm"], **asked))


def test_a_short_history_gives_the_exposure_and_says_why_there_is_no_var(run):
    early = "--date", str(FIRST + timedelta(249)), "--account", "ACC1"
    rows = json.loads(run(*early, "--json")[0])["portfolios"]
    assert {(row["var"], row["history_days"]) for row in rows} == {(None, 249)}
    assert all(row["gross"] for row in rows)
    assert run(*early)[1] == (
        "no VaR: it needs the returns of 250 trading days, and the store has 249\n"
        "the estimate counts these positions with a stress loss; --prices imports a history\n"
    )
    assert run(*early, "--backtest")[0].startswith("no backtest: it needs positions whose")
    with pytest.raises(ExitWith, match="no close up to 2030-01-01"):
        run("--date", "2030-01-01")
    with pytest.raises(ExitWith, match="there is no sector 'tech': the sectors are TECH"):
        run("--sector", "tech")
    with pytest.raises(click.UsageError, match="name it with --account"):
        run("--backtest")


def test_a_cut_table_says_so_and_stopped_nodes_only_cost_the_sectors(run, monkeypatch):
    def unreachable(*_):
        raise value_at_risk.Unreachable("no node answers")

    monkeypatch.setattr(value_at_risk, "ask_all", unreachable)
    monkeypatch.setattr(value_at_risk, "TABLE_ROWS", 1)
    table, notes = run()
    assert [line.split()[0] for line in table.splitlines()[3:]] == ["account", "firm"]
    assert "sectors are left out" in notes
    assert "these are the 1 largest of 2 accounts; --all lists all" in notes


def test_the_first_day_has_a_stress_loss(year, run):
    _, _, prices, shares = year
    first = "--date", str(FIRST), "--account", "ACC1", "--by", "account"
    gross = np.abs(shares[0] * prices[0] * (2, 1)).sum()  # before the split
    for words, move in (((), 0.15), (("--stress-bps", "3000"), 0.3)):
        (row,) = json.loads(run(*first, *words, "--json")[0])["portfolios"]
        assert (row["var"], row["basis"]) == (None, "stress")
        assert row["estimate"] == row["stress_loss"] == pytest.approx(gross * move, abs=1)
    assert run(*first)[0].splitlines()[-1].endswith("stress")


def test_imported_prices_give_a_var_and_a_backtest_in_the_first_year(year, run, tmp_path):
    """The files end on the day before the exchange starts, and have prices of another scale."""
    _, _, prices, shares = year
    days = [FIRST - timedelta(n) for n in range(700, 0, -1) if (FIRST - timedelta(n)).weekday() < 5]
    closes = np.round(
        np.cumprod(1 + np.random.default_rng(3).normal(0, 0.01, (len(days), 2)), 0) * 900, 2
    )
    with (tmp_path / "AAPL.csv").open("w") as yahoo, (tmp_path / "Data_1.txt").open("w") as nasdaq:
        print("Date,Open,High,Low,Close,Adj Close,Volume", file=yahoo)
        print("Date,Close/Last,Volume,Open,High,Low", file=nasdaq)
        for day, (price, _) in zip(days, closes, strict=True):
            print(f"{day},1,1,1,7.000000,{price:.6f},100", file=yahoo)
        for day, (_, price) in zip(days[::-1], closes[::-1], strict=True):
            print(f"{day:%m/%d/%Y},${price:.2f},100,$1,$1,$1", file=nasdaq)
    last = 60
    own = prices[1 : last + 1] / prices[:last] - 1
    returns = np.vstack([closes[1:] / closes[:-1] - 1, [[0, 0]], own])
    values = shares * prices * (2, 1)
    words = "--date", str(FIRST + timedelta(last)), "--account", "ACC1", "--prices", str(tmp_path)

    out, notes = run(*words, "--by", "account", "--json")
    (row,) = json.loads(out)["portfolios"]
    expected = var_of(-returns[-250:, 0] * values[last, 0]) + 0.15 * abs(values[last, 1])
    assert (row["basis"], row["estimate"]) == ("var+stress", pytest.approx(expected, abs=2))
    assert "no file has MSFT" in notes

    words += "--prices", f"MSFT={tmp_path / 'Data_1.txt'}"
    (row,) = json.loads(run(*words, "--by", "account", "--json")[0])["portfolios"]
    losses = -returns[-500:] @ values[last]
    exceeded = sum(losses[day] > var_of(losses[day - 250 : day]) for day in range(250, 500))
    assert row["var"] == row["estimate"] == pytest.approx(var_of(losses[250:]), abs=1)
    assert (row["imported_days"], row["backtest_days"], row["exceedances"]) == (190, 250, exceeded)
    tested = json.loads(run(*words, "--backtest", "--json")[0])["days"]
    assert len(tested) == last
    for day, row in enumerate(tested, 1):
        var = var_of(-returns[: len(returns) - last + day - 1][-250:] @ values[day - 1])
        assert (row["var"], row["loss"]) == pytest.approx(
            (var, -own[day - 1] @ values[day - 1]), abs=1
        )


def test_imported_prices_that_end_long_before_the_first_trade_give_no_history():
    own, prices = [None] * 9 + [0.1], {0: 10.0, 1: 11.0, 2: 11.0}
    assert with_imported(own, range(10), prices)[7:] == [0, None, 0.1]


def prices_in(tmp_path, text, name="aapl_us_d.csv"):
    (tmp_path / name).write_text(text)
    warnings = []
    return read_prices([str(tmp_path / name)], (), warnings.append), warnings


@pytest.mark.parametrize(
    "text",
    [
        "Date,Open,High,Low,Close,Volume\n2030-01-02,1,1,1,1187.5,5\n2030-01-14,1,1,1,1190,5\n",
        "Date,Close,Adj Close\n2030-01-02,9,1187.5\n2030-01-03,null,null\n2030-01-14,9,1190\n",
        '"Date","Price","Open","Vol.","Change %"\n'
        '"01/14/2030","1,190.00","1","5M","1%"\n"01/02/2030","1,187.50","1","5M","1%"\n',
        "Date;Close\n02/01/2030;1.187,50\n14/01/2030;1.190,00\n",
        "date,close,adjusted_close\n2030-01-02,9,1187.5\n2030-01-14,9,1190\n",
        "Date,Close\n1/2/2030 16:00:00,1187.5\n1/14/2030 16:00:00,1190\n",
        "Date,Ticker,Close\n2030-01-02 00:00:00-05:00,aapl,1187.5\n"
        "2030-01-14 00:00:00-05:00,aapl,1190\n",
    ],
)
def test_downloads_are_read_as_they_are(tmp_path, text):
    assert prices_in(tmp_path, text) == ({"AAPL": {2030_01_02: 1187.5, 2030_01_14: 1190}}, [])


@pytest.mark.parametrize(
    ("lines", "cause"),
    [
        ("Date,Close\n01/02/2030,5\n", "may be 2030-01-02 or 2030-02-01"),
        ("Date,Close\n2030-01-02,5\n2030-01-02,6\n", "two prices on 2030-01-02"),
        ("Date,Close\n2030-01-02,0\n", "is 0"),
        ("Date,Close\n2030-01-02,-3\n", "a price"),
        ("Date,Close\nsoon,5\n", "not a date"),
        ("Date,Open\n2030-01-02,5\n", "--column close=HEADING"),
    ],
)
def test_a_doubtful_file_of_prices_is_refused(tmp_path, lines, cause):
    with pytest.raises(ConfigError, match=cause):
        prices_in(tmp_path, lines)


def test_a_split_in_a_file_gets_a_warning(tmp_path):
    _, (warning,) = prices_in(tmp_path, "Date,Close\n2030-01-02,500\n2030-01-03,126\n")
    assert "AAPL moves from 500 to 126 on 2030-01-03" in warning
