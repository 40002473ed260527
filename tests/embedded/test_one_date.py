"""Every view gives each trade the same date (docs/rules/trading-day.md).

Each trade has another power of two as its quantity, so the shares of a date name its trades.
"""

import csv
import io
import json
import sqlite3
from collections import Counter
from contextlib import closing
from datetime import UTC, date, datetime, time, timedelta
from zoneinfo import ZoneInfo

import aiohttp
import pytest

from replicated_exchange import Exchange

AROUND_THE_CLOCK = {
    "enabled": True,
    "weekdays": ["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"],
    **dict.fromkeys(("pre_open", "opening_auction", "closing_auction"), ""),
    "continuous": "00:00:05",
    "close": "23:59:55",
}
ONE_DAY, SECOND = timedelta(days=1), timedelta(seconds=1)


def new_exchange(folder, zone, start, schedule=None):
    day = {"time_zone": zone, **(schedule or {})}
    settings = {"trading_day": day, "archive": {"folder": str(folder / "archive")}}
    return Exchange(start=start, instruments=["XYZ"], settings=settings)


def midnight(day, zone):
    """A midnight that daylight saving time skips gives the moment of that change."""
    return datetime.combine(day, time(), ZoneInfo(zone)).astimezone(UTC)


def by_date(pairs):
    found = Counter()
    for day, shares in pairs:
        text = str(day).replace("-", "")
        found[f"{text[:4]}-{text[4:6]}-{text[6:8]}"] += abs(int(shares))
    return +found


def by_month(shares):
    found = Counter()
    for day, count in shares.items():
        found[day[:7]] += count
    return found


def rows_of(text):
    return list(csv.DictReader(io.StringIO(text)))


class Views:
    """ACC1 buys from ACC2. Each `of_` method gives (date, shares) as one view has them."""

    def __init__(self, exchange, folder):
        self.exchange, self.run, self.folder = exchange, exchange.run, folder
        self.seller, self.buyer = exchange.trader("ACC2"), exchange.trader("ACC1")
        self.get = self.buyer.get
        self.expected, self.sequences = Counter(), {}

    def trade(self, day):
        """Make a trade that must have this date."""
        shares = 1 << len(self.sequences)
        self.seller.sell("XYZ", shares, "100.00")
        assert self.buyer.buy("XYZ", shares, "100.00").filled == shares
        self.sequences[self.buyer.fills()[-1].sequence] = shares
        self.expected[str(day)] += shares

    def differences(self):
        self.exchange.advance(seconds=3)
        self.exchange.settle()
        first, last = (date.fromisoformat(f(self.expected)) for f in (min, max))
        self.days = [str(first + n * ONE_DAY) for n in range((last - first).days + 1)]
        self.period = f"--from {first} --to {last}"
        names = [name for name in dir(self) if name.startswith("of_")]
        found = {name: by_date(getattr(self, name)()) for name in names}
        wrong = {name: dict(each) for name, each in found.items() if each != self.expected}
        months = {name: +each for name, each in self.months().items()}
        return wrong | {k: dict(v) for k, v in months.items() if v != by_month(self.expected)}

    def select(self, sql):
        with closing(sqlite3.connect(self.exchange.folder / "data/store/store.db")) as database:
            return database.execute(sql).fetchall()

    def final_trades(self, period):
        statement = self.run(f"accounts statement ACC1 {period}")
        assert statement["is_final"] or "--month" in period, period
        return [row for row in statement["rows"] if row["section"] == "trades"]

    def months(self):
        found = {name: Counter() for name in ("--by month", "--month", "monthly statement")}
        for row in self.run(f"report volume --by month {self.period}")["volume"]:
            found["--by month"][row["month"]] += row["shares"]
        for month in by_month(self.expected):
            rows = self.run(f"report volume --by symbol --month {month}")["volume"]
            found["--month"][month] = sum(row["shares"] for row in rows)
            rows = self.final_trades(f"--month {month}")
            found["monthly statement"][month] = sum(row["quantity"] for row in rows)
        return found

    def of_report_by_day(self):
        rows = self.run(f"report volume --by day {self.period}")["volume"]
        return [(row["day"], row["shares"]) for row in rows]

    def of_report_of_each_day(self):
        for day in self.days:
            rows = self.run(f"report trades --day {day}")["trades"]
            yield from ((day, row["quantity"]) for row in rows)

    def of_list_of_trades(self):
        for day in self.days:
            rows = self.run(f"trades --from {day} --to {day}")["trades"]
            yield from ((day, row["quantity"]) for row in rows)

    def of_sql_trades(self):
        return self.select("SELECT day, quantity FROM trades")

    def of_sql_orders(self):
        return self.select("SELECT day, cum_qty FROM orders WHERE account = 'ACC1'")

    def of_sql_statistics(self):
        return self.select("SELECT day, volume FROM instrument_days")

    def of_closing_positions(self):
        held = 0
        sql = "SELECT day, max(quantity) FROM positions WHERE account = 'ACC1' AND event_seq IN "
        closing_balances = "(SELECT event_seq FROM balances WHERE occasion = 2)"
        for day, quantity in self.select(f"{sql} {closing_balances} GROUP BY day ORDER BY day"):
            yield day, quantity - held
            held = quantity

    def of_transfers_of_the_ledger(self):
        for day in self.days:
            rows = self.run(f"clearing transfers ACC1 --from {day} --to {day}")["transfers"]
            shares = (row for row in rows if row["code"] == "trade" and row["asset"])
            yield from ((row["day"], row["amount"]) for row in shares)

    def of_trading_days_of_the_ledger(self):
        return self.select(
            "SELECT (SELECT date FROM clearing_days WHERE last_match >= match_number "
            "ORDER BY day LIMIT 1), quantity FROM trades"
        )

    def of_running_statement(self):
        for day in self.days:
            lines = self.get("/v1/statement", **{"from": day, "to": day})["lines"]
            yield from ((day, line["quantity"]) for line in lines if line.get("price"))

    def of_running_statement_of_the_command(self):
        for day in self.days:
            lines = self.run(f"accounts statement ACC1 --from {day} --to {day}")["lines"]
            yield from ((day, line["quantity"]) for line in lines if line["price"])

    def of_final_statements(self):
        for day in self.days:
            rows = self.final_trades(f"--day {day}")
            assert {row["date"] for row in rows} <= {day}
            yield from ((day, row["quantity"]) for row in rows)

    def of_confirmations(self):
        for day in self.days:
            rows = self.get("/v1/confirmations", **{"from": day, "to": day})["confirmations"]
            assert all(row["tradeDate"] == day < row["settlementDate"] for row in rows), rows
            yield from ((day, row["quantity"]) for row in rows)

    def of_confirmations_of_the_command(self):
        rows = self.run(f"clearing confirmations ACC1 {self.period}")["confirmations"]
        return [(row["trade_date"], row["quantity"]) for row in rows]

    def of_activities(self):
        _, _, key_id, secret = self.exchange.credentials("ACC1")

        async def fills(day):  # the trader's `get` takes no lists
            url = f"{self.exchange.web_url}/v2/account/activities/FILL?date={day}"
            headers = {"APCA-API-KEY-ID": key_id, "APCA-API-SECRET-KEY": secret}
            async with aiohttp.request("GET", url, headers=headers) as answer:
                return await answer.json()

        for day in self.days:
            yield from ((day, row["qty"]) for row in self.exchange._driver.run(fills(day)))

    def of_public_trades(self):
        for day in self.days:
            rows = self.get("/v2/stocks/XYZ/trades", start=day, end=day)["trades"]
            yield from ((day, row["s"]) for row in rows or ())

    def of_daily_candles(self):
        return [(each.time.date(), each.volume) for each in self.buyer.candles("XYZ", "1d")]

    def of_daily_bars(self):
        for day in self.days:
            rows = self.get("/v2/stocks/XYZ/bars", timeframe="1Day", start=day, end=day)["bars"]
            yield from ((day, row["v"]) for row in rows or ())

    def of_execution_quality(self):
        rows = self.run(f"report quality --by day --account ACC1 {self.period}")
        return [(row["day"], row["filled_shares"]) for row in rows["execution_quality"]]

    def of_export(self):
        for day in self.days:
            self.run(f"export cat --day {day} --output", path := self.folder / f"{day}.json")
            events = map(json.loads, path.read_text().splitlines())
            yield from ((day, each["quantity"]) for each in events if each.get("type") == "MEOT")

    def of_history(self):
        for day in self.days:
            self.run(f"history download {day} --only trades --to", self.folder)
            (path,) = self.folder.glob(f"{day}-trades.csv")
            yield from ((day, row["quantity"]) for row in rows_of(path.read_text()))

    def of_archive(self):
        self.run("archive flush")
        for day in self.run("archive list")["days"]:
            events = range(day["first_event"], day["last_event"] + 1)
            yield from ((day["day"], n) for seq, n in self.sequences.items() if seq in events)


def case(zone, first_day, has_schedule):
    name = f"{zone}-{first_day}-{'schedule' if has_schedule else 'no_schedule'}"
    return pytest.param(zone, date.fromisoformat(first_day), has_schedule, id=name)


# The clocks change on the second of the three dates. In Santiago that date has no 00:00, or
# follows an evening with two hours from 23:00.
CASES = [
    case(zone, first_day, has_schedule)
    for zone, first_days in (
        ("America/New_York", ("2026-12-31", "2027-03-13")),
        ("Pacific/Auckland", ("2026-12-31", "2027-04-03")),
        ("America/Santiago", ("2026-12-31", "2027-04-03", "2027-09-04")),
        ("Australia/Adelaide", ("2026-12-31",)),
    )
    for first_day in first_days
    for has_schedule in (False, True)
]


@pytest.mark.slow
@pytest.mark.parametrize(("zone", "first_day", "has_schedule"), CASES)
def test_every_view_gives_each_trade_the_same_date(tmp_path, zone, first_day, has_schedule):
    schedule = AROUND_THE_CLOCK if has_schedule else None
    with new_exchange(tmp_path, zone, f"{first_day}T22:00", schedule) as exchange:
        views = Views(exchange, tmp_path)
        for day in (first_day + ONE_DAY, first_day + 2 * ONE_DAY):
            # A schedule closes at the first 23:59:55 of an evening that has two.
            closing = datetime.combine(day - ONE_DAY, time(23, 59, 52), ZoneInfo(zone))
            exchange.jump_to(closing if has_schedule else midnight(day, zone) - 2 * SECOND)
            views.trade(day - ONE_DAY)
            assert exchange.now < midnight(day, zone)
            exchange.jump_to(midnight(day, zone) + 8 * SECOND * has_schedule)
            views.trade(day)
        assert [row["quantity"] for row in exchange.run("report trades")["trades"]] == [8]
        yesterday = exchange.run("clearing confirmations ACC1 --from yesterday --to yesterday")
        assert [row["quantity"] for row in yesterday["confirmations"]] == [4, 2]
        exchange.jump_to(midnight(day + ONE_DAY, zone) + timedelta(minutes=1))
        assert views.differences() == {}, views.expected


@pytest.mark.slow
@pytest.mark.parametrize(
    ("old", "new", "dates"),
    [
        # At 20:00 on 4 March in New York, Auckland has 14:00 on 5 March.
        ("America/New_York", "Pacific/Auckland", (4, 5, 5, 6, 6)),
        ("Pacific/Auckland", "America/New_York", (5, 5, 5, 5, 6)),
    ],
)
def test_a_change_of_the_zone_leaves_each_trade_on_one_date(tmp_path, old, new, dates):
    """Only the command reads the changed file, so the services follow the log alone."""
    start = datetime(2027, 3, 5, 1, tzinfo=UTC)
    days = [date(2027, 3, each) for each in dates]
    with new_exchange(tmp_path, old, start) as exchange:
        views, path = Views(exchange, tmp_path), exchange.config_path
        views.trade(days[0])
        exchange.advance(minutes=2)
        text = path.read_text()
        path.write_text(text.replace(old, new))
        exchange.run("market time-zone")
        path.write_text(text)
        (tmp_path / "teams.csv").write_text("team\nRed\n")
        exchange.run(f"competition teams {tmp_path}/teams.csv --cash 1 --keys {tmp_path}/keys.csv")
        started = datetime.fromisoformat(exchange.run("accounts ranking")["started"])
        assert started.utcoffset() == started.astimezone(ZoneInfo(new)).utcoffset()
        views.trade(days[1])
        for hours, day in zip((6, 18, 30), days[2:], strict=True):
            exchange.jump_to(start + timedelta(hours=hours))
            views.trade(day)
        exchange.jump_to(midnight(days[-1] + ONE_DAY, new) + timedelta(minutes=1))
        assert views.differences() == {}, views.expected
        for name in ("posttrade", "marketdata", "gateway-web-1"):
            exchange.restart(name)
        assert views.differences() == {}, views.expected
