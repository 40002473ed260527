"""The state of clearing: the ledger and a few tables. It is saved and loaded as rows."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping
from enum import IntEnum
from typing import Any, Final, NamedTuple

from replicated_exchange.oms.accounts.limits import AccountType
from replicated_exchange.oms.settlement_dates import SATURDAY_AND_SUNDAY, Calendar
from replicated_exchange.posttrade.clearing.ledger import Balance, Ledger, TransferRow
from replicated_exchange.posttrade.clearing.rows import Key, Layout, Table, TableChanges

VERSION: Final = 3
"""Of the rows and of the rules that have made them."""
WITHOUT_CLAIMS: Final = 1
"""The version that pays creditors whatever their debtors have. A ledger keeps it until the first
statement of balances under rules 6, so that the events of a release give the same rows."""
WITHOUT_GUARANTEE: Final = 2
"""The version in which creditors wait for their debtors, until the first run under rules 7."""
COUNTERPARTY: Final = "clearing=ccp"
"""The central counterparty's account, which is the other side of each fail. Its books of each asset
sum to 0."""
_MARGIN: Final = int(AccountType.MARGIN)
DEFAULT_CYCLE: Final = 1
DEFAULT_PENALTY_PPM: Final = 100
"""One basis point a day."""
CORRECTIONS: Final = 0
"""In place of a trading day: busts of trades that are netted already. The next run takes them."""
SKIPPED: Final = "SkipGap"
"""The name of the input that marks events which the ledger has passed over."""


def is_internal(account: str) -> bool:
    """Whether only the ledger has this account. That of a member cannot have an equals sign."""
    return "=" in account


class Progress(NamedTuple):
    version: int
    event_seq: int
    time_ns: int
    transfers: int  # of this event so far
    is_started: bool
    day: int
    last_match: int
    last_run: int


class Side(NamedTuple):
    """One side of a trade or a bust. `quantity` is below 0 for the seller."""

    match_number: int
    account: str
    symbol: str
    quantity: int
    price: int
    fee: int


class ClearingMember(NamedTuple):
    """An account. `is_opened`: the ledger knows its opening balances."""

    account: str
    firm: str = ""
    account_type: int = 0
    is_opened: bool = False
    credit: int = 0
    is_market_maker: bool = False


class Called(NamedTuple):
    """A margin account whose equity is below its margin. Up to rules 6 it gets no loan."""

    account: str


class Debtor(NamedTuple):
    """An account has owed more than it can pay without a break since the run of this date."""

    account: str
    since: int


class Price(NamedTuple):
    symbol: str
    price: int


class ClosedDay(NamedTuple):
    """A date, or one of the days 1 to 7 of each week, on which nothing settles."""

    date: int


class Cycle(NamedTuple):
    symbol: str  # "" for all instruments that have no cycle of their own
    first_date: int
    days: int


class PenaltyRate(NamedTuple):
    symbol: str  # "" for all instruments that have no rate of their own
    ppm: int


class Day(NamedTuple):
    """A trading day that has ended, with the highest match number up to its end. Day 0 stands for
    everything before the first one. `number` is that of the exchange, which is higher if the
    ledger has started later."""

    day: int
    date: int
    last_match: int
    number: int = 0


class Batch(NamedTuple):
    """The trades of one day and instrument that are not yet netted. `date` is their settlement
    date, or 0 until the day has ended."""

    day: int
    symbol: str
    date: int
    trades: int

    def is_due(self, date: int) -> bool:
        return self.day == CORRECTIONS or 0 < self.date <= date


class Action(NamedTuple):
    """A corporate action that a bust may still have to reverse."""

    event_seq: int
    day: int
    last_match: int
    symbol: str
    action: int
    into_symbol: str
    new_shares: int
    old_shares: int
    cash: int


class Announcement(NamedTuple):
    """The dates of an instrument's next dividend."""

    symbol: str
    record_date: int
    payment_date: int


class Dividend(NamedTuple):
    """A dividend that the accounts have, and the issuer has not yet paid."""

    event_seq: int
    symbol: str
    cash: int  # per share, in 1/100,000,000
    record_date: int
    payment_date: int
    is_recorded: bool = False


class Paying(NamedTuple):
    """The latest action of this instrument is the Dividend with this number, or its correction."""

    symbol: str
    event_seq: int


class Fail(NamedTuple):
    """An account has had shares to deliver (`sign` -1) or to receive (1) without a break since the
    run of the date `since`. The quantity is its balance in the OPEN book."""

    symbol: str
    account: str
    sign: int
    since: int
    is_long_sale: bool
    charged_on: int = 0
    is_bought_in: bool = False


class Stage(IntEnum):
    """The stages of a settlement run, in their order."""

    PAY = 1
    NET = 2
    MARK = 3
    DELIVER = 4
    FAIL = 5
    RECORD = 6
    DONE = 7


class Run(NamedTuple):
    """A settlement run. `symbol` is the last instrument that its stage has finished."""

    event_seq: int
    date: int
    stage: int = int(Stage.PAY)
    symbol: str = ""
    passes: int = 0
    has_moved: bool = False  # in this pass
    trades: int = 0
    netted: int = 0
    """The deliveries that netting has left of the two of each trade."""
    obligations: int = 0
    """The net positions to deliver or to receive, with those of earlier fails."""
    delivered: int = 0  # shares
    fails: int = 0  # positions that stay open
    failed: int = 0  # shares


class Stated(NamedTuple):
    """A position from a statement of balances whose last part has not arrived."""

    symbol: str
    quantity: int


class Difference(NamedTuple):
    """The ledger and the replicated state disagreed at the account's latest statement."""

    account: str
    asset: str
    date: int
    event_seq: int
    in_ledger: int
    stated: int


class Netted(NamedTuple):
    """A Batch that the run with this number has netted."""

    event_seq: int
    day: int
    symbol: str
    date: int
    run_date: int
    trades: int


class Failed(NamedTuple):
    """A position that the run with this number has left open. See fails.OpenFail."""

    event_seq: int
    symbol: str
    account: str
    date: int
    quantity: int
    lacking: int
    price: int
    since: int


class BoughtIn(NamedTuple):
    event_seq: int
    account: str
    symbol: str
    quantity: int
    price: int


class Given(NamedTuple):
    """An input, with its fields in JSON. `refusal` is "" if it was applied."""

    event_seq: int
    time_ns: int
    name: str
    fields: str
    refusal: str


class Comparison(NamedTuple):
    """The exchange has stated the balances of all accounts, and so many differed."""

    event_seq: int
    date: int
    accounts: int
    differences: int


LAYOUTS: Final = {
    "progress": Layout(Progress, 1),
    "sides": Layout(Side, 1),
    "members": Layout(ClearingMember, 1),
    "prices": Layout(Price, 1),
    "closed_days": Layout(ClosedDay, 1),
    "cycles": Layout(Cycle, 2),
    "penalty_rates": Layout(PenaltyRate, 1),
    "days": Layout(Day, 1),
    "batches": Layout(Batch, 2),
    "actions": Layout(Action, 1),
    "announcements": Layout(Announcement, 1),
    "dividends": Layout(Dividend, 1),
    "paying": Layout(Paying, 1),
    "fails": Layout(Fail, 2),
    "runs": Layout(Run, 1),
    "stated": Layout(Stated, 1),
    "differences": Layout(Difference, 2),
    "called": Layout(Called, 1),
    "debtors": Layout(Debtor, 1),
}
"""The tables of the state, besides the balances."""
RECORDS: Final = {
    "netted": Layout(Netted, 3),
    "failed": Layout(Failed, 3),
    "buy_ins": Layout(BoughtIn, 3),
    "inputs": Layout(Given, 1),
    "comparisons": Layout(Comparison, 1),
}
"""The tables of the history. Their rows never change, and the rules do not read them."""


class Changes(NamedTuple):
    """The content of one transaction: new transfers, the tables of LAYOUTS that changed, and new
    rows of RECORDS. The balances come from `Ledger.take_books`."""

    transfers: list[TransferRow]
    tables: dict[str, TableChanges]
    records: dict[str, list[Any]]


class State:
    """`rows` are the tables of LAYOUTS, and "balances". Without them it is the state before the
    first event. Raises ValueError for rows of another version."""

    def __init__(self, rows: Mapping[str, Iterable[Iterable[Any]]] | None = None) -> None:
        given = rows or {}
        self._tables: dict[str, Table[Any]] = {}

        def rows_of(name: str) -> Iterable[Any]:
            return map(LAYOUTS[name].row._make, given.get(name, ()))

        def table(name: str) -> Table[Any]:
            self._tables[name] = Table(LAYOUTS[name].key_length, rows_of(name))
            return self._tables[name]

        saved = [tuple(row) for row in given.get("progress", ())]
        if saved and not WITHOUT_CLAIMS <= saved[0][0] <= VERSION:
            raise ValueError(
                f"the rows of clearing have version {saved[0][0]}, and this program reads version "
                f"{VERSION}: update the program, or compute the ledger again from the events"
            )
        progress = Progress(*(saved[0] if saved else (WITHOUT_CLAIMS, 0, 0, 0, False, 1, 0, 0)))
        self.version = self._saved_version = progress.version
        self.ledger = Ledger(map(Balance._make, given.get("balances", ())))
        self.ledger.begin(progress.event_seq, progress.time_ns)
        self.ledger.count = progress.transfers
        self.records: defaultdict[str, list[Any]] = defaultdict(list)
        self.is_started = bool(progress.is_started)
        """Whether the exchange counts cash and positions, and its events explain them."""
        self.day = progress.day
        """The trading day that ends next, counted from the first event."""
        self.last_match = progress.last_match
        self.last_run = progress.last_run
        self.first_side: Side | None = next(iter(rows_of("sides")), None)
        """The side of a trade or a bust that waits for the other one."""
        self._saved_side = self.first_side
        self.members: Table[ClearingMember] = table("members")
        self.prices: Table[Price] = table("prices")
        self.closed_days: Table[ClosedDay] = table("closed_days")
        self.cycles: Table[Cycle] = table("cycles")
        self.penalty_rates: Table[PenaltyRate] = table("penalty_rates")
        self.days: Table[Day] = table("days")
        self.batches: Table[Batch] = table("batches")
        self.actions: Table[Action] = table("actions")
        self.announcements: Table[Announcement] = table("announcements")
        self.dividends: Table[Dividend] = table("dividends")
        self.paying: Table[Paying] = table("paying")
        self.fails: Table[Fail] = table("fails")
        self.runs: Table[Run] = table("runs")
        self.stated: Table[Stated] = table("stated")
        self.differences: Table[Difference] = table("differences")
        self.called: Table[Called] = table("called")
        self.debtors: Table[Debtor] = table("debtors")
        self.differing: dict[str, list[str]] = {}
        """The assets of `differences` by account."""
        for each in self.differences:
            self.differing.setdefault(each.account, []).append(each.asset)
        if not saved:
            self.days.put(Day(0, 0, 0))
            for weekday in SATURDAY_AND_SUNDAY:
                self.closed_days.put(ClosedDay(weekday))
        self.calendar = self.read_calendar()

    @property
    def keeps_claims(self) -> bool:
        return self.version > WITHOUT_CLAIMS

    @property
    def is_guaranteed(self) -> bool:
        return self.version > WITHOUT_GUARANTEE

    def read_calendar(self) -> Calendar:
        dates = {each.date for each in self.closed_days}
        weekend = {date for date in dates if date <= 7}
        return Calendar(dates - weekend, weekend)

    def member(self, account: str) -> ClearingMember:
        return self.members.get(account) or ClearingMember(account)

    def may_borrow(self, account: str) -> bool:
        """Whether the account borrows the cash and the shares that it lacks."""
        if self.member(account).account_type != _MARGIN:
            return account == COUNTERPARTY
        return self.is_guaranteed or self.called.get(account) is None

    def price(self, symbol: str) -> int:
        """The last close, adjusted for corporate actions; 0 for an unknown instrument."""
        found = self.prices.get(symbol)
        return 0 if found is None else found.price

    def penalty_ppm(self, symbol: str) -> int:
        found = self.penalty_rates.get(symbol) or self.penalty_rates.get("")
        return DEFAULT_PENALTY_PPM if found is None else found.ppm

    def cycles_on(self, trade_date: int) -> dict[str, int]:
        """The days until settlement by instrument, and under "" for all others."""
        valid = {each.symbol: each.days for each in self.cycles if each.first_date <= trade_date}
        return {"": DEFAULT_CYCLE} | valid

    @property
    def run(self) -> Run | None:
        """The latest settlement run."""
        return self.runs.get(self.last_run)

    def take_changes(self) -> Changes:
        """Everything that has changed since the last call, or since the rows were loaded."""
        records, self.records = self.records, defaultdict(list)
        tables = {name: table.take_changes() for name, table in self._tables.items()}
        position = self.ledger.event_seq, self.ledger.time_ns, self.ledger.count
        facts = self.is_started, self.day, self.last_match, self.last_run
        version = self.version
        outdated: list[Key] = [(self._saved_version,)] if version != self._saved_version else []
        self._saved_version = version
        tables["progress"] = TableChanges([(version, *position, *facts)], outdated)
        old, new = self._saved_side, self.first_side
        is_gone = old is not None and (new is None or new.match_number != old.match_number)
        tables["sides"] = TableChanges([new] if new else [], [old[:1]] if old and is_gone else [])
        self._saved_side = new
        changed = {name: each for name, each in tables.items() if any(each)}
        return Changes(self.ledger.take_transfers(), changed, records)
