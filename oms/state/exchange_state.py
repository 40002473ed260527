"""The complete state of the exchange in one object: exactly what a snapshot holds."""

from __future__ import annotations

from bisect import bisect_left, insort
from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import filterfalse, islice
from operator import attrgetter
from typing import TYPE_CHECKING, Final

from replicated_exchange import native
from replicated_exchange.matching.instrument_books import InstrumentBooks
from replicated_exchange.matching.midpoint_book import MidpointBook
from replicated_exchange.matching.minimum_quantity_orders import MinimumQuantityOrders
from replicated_exchange.matching.order_book import BookSide, MatchNumbers, OrderBook, PriceLevel
from replicated_exchange.matching.order_pool import OrderPool
from replicated_exchange.matching.self_trade_groups import SelfTradeGroups
from replicated_exchange.matching.stop_orders import StopOrders
from replicated_exchange.matching.types import BUY, BookOrder
from replicated_exchange.oms.accounts.fee_rates import Rate, Tariff
from replicated_exchange.oms.accounts.fees import Fees
from replicated_exchange.oms.accounts.figures import NOTHING, Figures
from replicated_exchange.oms.accounts.ledger import (
    AccountState,
    Ledger,
    Position,
    Security,
    SessionGuard,
)
from replicated_exchange.oms.accounts.limit_sums import (
    DAY_LOSS,
    EVERY_ACCOUNT,
    GROSS_VALUE,
    NET_VALUE,
    DaySums,
    Meter,
)
from replicated_exchange.oms.accounts.limits import Limits, Status
from replicated_exchange.oms.accounts.margin import Rates
from replicated_exchange.oms.accounts.statuses import Statuses
from replicated_exchange.oms.state.approvals import Proposals
from replicated_exchange.oms.state.arrears import Arrears
from replicated_exchange.oms.state.auctions import Auctions
from replicated_exchange.oms.state.audit_trees import AuditTrees
from replicated_exchange.oms.state.band_interest import BandInterest
from replicated_exchange.oms.state.big_dict import BigDict
from replicated_exchange.oms.state.bookings import Bookings
from replicated_exchange.oms.state.cancels import Cancels
from replicated_exchange.oms.state.clearing import Clearing, Switches
from replicated_exchange.oms.state.closes import Closes
from replicated_exchange.oms.state.cohorts import Cohorts
from replicated_exchange.oms.state.compact import CompactExpiries, CompactSession
from replicated_exchange.oms.state.compact_books import CompactBook, CompactOrderSet, CompactPool
from replicated_exchange.oms.state.competition import Competition
from replicated_exchange.oms.state.corporate_action_adjustments import Adjustments
from replicated_exchange.oms.state.corporate_actions import RecentActions
from replicated_exchange.oms.state.customers import Customers
from replicated_exchange.oms.state.dates import Dates
from replicated_exchange.oms.state.disks import ShortDisks
from replicated_exchange.oms.state.dividends import Dividends
from replicated_exchange.oms.state.expiries import Expiries
from replicated_exchange.oms.state.fair_access import FairAccess, LockedHalts
from replicated_exchange.oms.state.firm_actions import FirmActions
from replicated_exchange.oms.state.freezes import Freezes
from replicated_exchange.oms.state.gain_holds_old_rules import GainHolds
from replicated_exchange.oms.state.halted_orders import Leaving
from replicated_exchange.oms.state.identifiers import Identifiers
from replicated_exchange.oms.state.indices import Indices
from replicated_exchange.oms.state.kyc import Kyc
from replicated_exchange.oms.state.kyc_findings import KycFindings
from replicated_exchange.oms.state.linked_orders import OrderLists
from replicated_exchange.oms.state.lost_history import LostHistory
from replicated_exchange.oms.state.mark_rules import MarkRules
from replicated_exchange.oms.state.name_spellings import Spellings
from replicated_exchange.oms.state.names import NAMES_FREED, Names
from replicated_exchange.oms.state.night_orders import NightOrders
from replicated_exchange.oms.state.operator_tasks import Findings, Tasks
from replicated_exchange.oms.state.order_amounts import OrderAmounts
from replicated_exchange.oms.state.order_set import OrderSet
from replicated_exchange.oms.state.order_state import Order, SpecialOrder
from replicated_exchange.oms.state.paper_accounts import PaperAccounts
from replicated_exchange.oms.state.partition_summaries import Summaries
from replicated_exchange.oms.state.partitions import Canceled, Partitions, Topic
from replicated_exchange.oms.state.payments import Payments
from replicated_exchange.oms.state.price_protection import PriceProtection, Row
from replicated_exchange.oms.state.price_protection_rules import NO_PROTECTION, ProtectionRules
from replicated_exchange.oms.state.quarantine import Quarantine
from replicated_exchange.oms.state.receivables import Receivables
from replicated_exchange.oms.state.reference_data import LONGEST_SYMBOL, Account, Instrument
from replicated_exchange.oms.state.repeats import Repeats
from replicated_exchange.oms.state.restores import Restores
from replicated_exchange.oms.state.routing import Routing
from replicated_exchange.oms.state.sessions import Mandate, Session
from replicated_exchange.oms.state.signups import Signups
from replicated_exchange.oms.state.stop_losses import StopEdges
from replicated_exchange.oms.state.trades import Trades
from replicated_exchange.oms.state.trading_day import TradingDay
from replicated_exchange.oms.state.trading_state import Containers, DayStatistics, Listing
from replicated_exchange.oms.state.users import Users, web_session
from replicated_exchange.oms.state.venue_fills import VenueFills
from replicated_exchange.oms.state.waiting_commands import Waiter, Waiting
from replicated_exchange.oms.state.watchlists import Watchlists
from replicated_exchange.oms.state.work import JobKind, Work
from replicated_exchange.oms.state.work_quotas import WorkQuotas
from replicated_exchange.oms.terms import Terms
from replicated_exchange.oms.version import CURRENT_RULES, Rules

if TYPE_CHECKING:
    from replicated_exchange.native.core import Store

_MULTIPLIER: Final = 6_364_136_223_846_793_005
_INCREMENT: Final = 1_442_695_040_888_963_407
"""Knuth's MMIX linear congruential generator, modulo 2**64. Only its high bits are of good
quality."""
PARTITION_NUMBERS: Final = 10**15
"""The orders and trades of partition n count from n times this number, as its events do."""

_place: Final = attrgetter("place")


def _new_store() -> Store | None:
    return native.core.Store() if native.IS_COMPILED else None


@dataclass(slots=True, eq=False)
class ExchangeState:
    """The state of the exchange. Two replicas are equal if the replicated fields are."""

    is_loaded: bool = False
    accounts: BigDict[str, Account] = field(default_factory=BigDict)  # these three in loading order
    listings: dict[str, Listing] = field(default_factory=dict)
    sessions: dict[str, Session] = field(default_factory=dict)
    """Only a lookup by name finds those of idle customers (oms.state.customers_idle)."""
    customers: Customers = field(default_factory=Customers)
    last_time_ns: int = 0
    last_order_reference_number: int = 0
    match_numbers: MatchNumbers = field(default_factory=MatchNumbers)
    random_state: int = 0  # of the generator that varies iceberg display sizes
    expiries: Expiries = field(init=False)
    trading_day: TradingDay = field(default_factory=TradingDay)
    night_orders: NightOrders = field(default_factory=NightOrders)
    dates: Dates = field(default_factory=Dates)
    arrears: Arrears = field(default_factory=Arrears)
    days_before: int = 0  # the number of days before the one that started last
    system_hours_ended: bool = False  # a day has ended and the next has not started
    market_hours_started: bool = False
    market_hours_since_ns: int = 0  # the last start of market hours
    breaker_level: int = 0  # the highest circuit breaker level since then
    protection: ProtectionRules = NO_PROTECTION
    trades: Trades = field(default_factory=Trades)
    cancels: Cancels = field(default_factory=Cancels)
    work: Work = field(default_factory=Work)
    waiting: Waiting = field(default_factory=Waiting)
    work_quotas: WorkQuotas = field(default_factory=WorkQuotas)
    ledger: Ledger | None = None  # None while cash and positions are not tracked
    statuses: Statuses = field(default_factory=Statuses)
    proposals: Proposals = field(default_factory=Proposals)
    bookings: Bookings = field(default_factory=Bookings)
    payments: Payments = field(default_factory=Payments)
    adjustments: Adjustments = field(default_factory=Adjustments)
    recent_actions: RecentActions = field(default_factory=RecentActions)
    dividends: Dividends = field(default_factory=Dividends)
    watchlists: Watchlists = field(default_factory=Watchlists)
    users: Users = field(default_factory=Users)
    signups: Signups = field(default_factory=Signups)
    cohorts: Cohorts = field(default_factory=Cohorts)
    paper_accounts: PaperAccounts = field(default_factory=PaperAccounts)
    firm_actions: FirmActions = field(default_factory=FirmActions)
    competition: Competition = field(default_factory=Competition)
    fair_access: FairAccess = field(default_factory=FairAccess)
    locked_halts: LockedHalts = field(default_factory=LockedHalts)
    mark_rules: MarkRules = field(default_factory=MarkRules)
    identifiers: Identifiers = field(default_factory=Identifiers)
    indices: Indices = field(default_factory=Indices)
    audit_trees: AuditTrees = field(default_factory=AuditTrees)
    short_disks: ShortDisks = field(default_factory=ShortDisks)
    quarantine: Quarantine = field(default_factory=Quarantine)
    order_amounts: OrderAmounts = field(default_factory=OrderAmounts)
    band_interest: BandInterest = field(default_factory=BandInterest)
    stop_edges: StopEdges = field(default_factory=StopEdges)
    ended: set[str] = field(default_factory=set)
    """The symbols that are delisted, merged or expired. All are halted for everybody."""
    closes: Closes = field(default_factory=Closes)
    restores: Restores = field(default_factory=Restores)
    lost_history: LostHistory = field(default_factory=LostHistory)
    tasks: Tasks = field(default_factory=Tasks)
    auctions: Auctions = field(default_factory=Auctions)
    clearing: Clearing = field(default_factory=Clearing)
    receivables: Receivables = field(default_factory=Receivables)
    gain_holds: GainHolds = field(default_factory=GainHolds)
    freezes: Freezes = field(default_factory=Freezes)
    kyc: Kyc = field(default_factory=Kyc)
    kyc_findings: KycFindings = field(default_factory=KycFindings)
    routing: Routing = field(default_factory=Routing)
    venue_fills: VenueFills = field(default_factory=VenueFills)
    repeats: Repeats = field(default_factory=Repeats)
    lists: OrderLists = field(default_factory=OrderLists)
    partitions: Partitions = field(default_factory=Partitions)
    summaries: Summaries = field(default_factory=Summaries)

    # Not replicated:
    rules: Rules = CURRENT_RULES  # those under which the current commands were proposed
    sessions_of: dict[str, list[str]] = field(default_factory=dict)  # an index by own account
    mandated: dict[str, list[Session]] = field(default_factory=dict)
    """By account: the sessions that have or had a further mandate for it, by place."""
    listing_sessions: list[Session] = field(default_factory=list)
    """The sessions that have a list of further accounts, by place."""
    accounts_of: BigDict[str, list[str]] = field(default_factory=BigDict)
    """A sorted index by firm. A firm exists while it has accounts."""
    has_one_firm: bool = False  # follows from `accounts_of`, for the compiled core
    spellings: defaultdict[str, Spellings] = field(default_factory=lambda: defaultdict(Spellings))
    """An index of the names of each "account", "firm", "session" and "instrument"."""
    longest_symbol: int = LONGEST_SYMBOL  # a backtest has no feed, and allows more
    operator: str = ""  # the submitter of the current command
    certificate: str = ""  # the names in the certificate with which it came
    reason: str = ""  # the operator's reason for it
    nodes_serial: int = 0  # of the cluster's membership when it came
    findings: Findings = ()  # of its survey (oms.operators.turns)
    roles: Mapping[str, tuple[str, tuple[str, ...]]] = field(default_factory=dict)
    """(role, sessions) by the name of a certificate. The cluster replicates them."""
    on_grant: Callable[[str, str, tuple[str, ...]], None] | None = None  # see `grant`
    retired_names: deque[Names] = field(default_factory=deque)  # of past days, until they are freed
    store: Store | None = field(default_factory=_new_store)
    """The compiled core's books, names and orders. Without it they are Python objects."""
    listing_list: list[Listing] = field(default_factory=list)  # `listings` by place
    session_list: list[Session] = field(default_factory=list)  # `sessions` by place
    client_sessions: list[Session] = field(default_factory=list)  # those that are no web session
    leaving: Leaving = field(init=False)

    def __post_init__(self) -> None:
        self.leaving = Leaving(self.listings)
        self.expiries = Expiries() if self.store is None else CompactExpiries(self.store)

    def set_rules(self, rules: Rules) -> None:
        """Apply the next commands under these rules. O(instruments) if their bands differ."""
        changes_bands = rules.has_one_band != self.rules.has_one_band
        self.rules = rules
        for listing in self.listing_list if changes_bands else ():
            listing.set_collar()

    def add_account(self, account: Account) -> None:
        self.accounts[account.account] = account
        self.spellings["account"].add(account.account)
        self.spellings["firm"].add(account.firm)
        insort(self.accounts_of.setdefault(account.firm, []), account.account)
        self.has_one_firm = len(self.accounts_of) == 1

    def awake_accounts(self) -> Iterable[Account]:
        """All accounts but those of idle customers."""
        if self.ledger is None:
            return self.accounts.values()
        return (self.accounts[each.name] for each in self.ledger.roster)

    def add_session(self, name: str, account_name: str) -> Session:
        """Define a session for an existing account."""
        account, store = self.accounts[account_name], self.store
        if name != web_session(account_name) and account_name in self.customers.accounts:
            self.sessions.get(web_session(account_name))  # it wakes, and stays the first
        session = Session(account, name) if store is None else CompactSession(name, account, store)
        session.is_short_of_disk = bool(self.short_disks.nodes)
        session.decide_whether_it_takes_orders()
        self.sessions[name] = session
        session.place, session.expiries = len(self.session_list), self.expiries
        self.session_list.append(session)
        if name != web_session(account_name):
            self.client_sessions.append(session)
        self.spellings["session"].add(name)
        self.sessions_of.setdefault(account_name, []).append(name)
        return session

    def set_account_list(self, session: Session, accounts: Iterable[str]) -> None:
        """Set the list only. oms.handlers.session_accounts lets the mandates follow."""
        if session.account_list:
            self.listing_sessions.remove(session)
        session.account_list = dict.fromkeys(accounts)
        if session.account_list:
            insort(self.listing_sessions, session, key=_place)

    def put_mandate(self, session: Session, account: str, *, has_ended: bool) -> Mandate:
        """Start or end a session's mandate for a further account. `guard_mandate` must follow."""
        if account not in session.mandates:
            session.add_mandate(Mandate(self.accounts[account]))
            insort(self.mandated.setdefault(account, []), session, key=_place)
        mandate = session.mandates[account]
        mandate.has_ended = has_ended
        return mandate

    def sessions_with_orders_of(self, account: str) -> list[Session]:
        """The sessions in which an account can have orders: its own, and then all that have or had
        a mandate for it. Select the orders with their `account` filter."""
        own = [self.sessions[name] for name in self.sessions_of.get(account, ())]
        return own + self.mandated.get(account, [])

    def sessions_trading_for(self, account: str) -> list[str]:
        """The sessions that get the news of an account: its own, and then those with a mandate."""
        further = (each for each in self.mandated.get(account, ()) if each.trades_for(account))
        return [*self.sessions_of.get(account, ()), *(each.name for each in further)]

    def open_orders_of(self, account: str) -> int:
        """The number of an account's open orders in all sessions."""
        return sum(each.count_of(account) for each in self.sessions_with_orders_of(account))

    def replace_account(self, account: Account) -> None:
        """Give an account other limits or another firm, in all its sessions."""
        self.accounts[account.account] = account
        for session in self.sessions_with_orders_of(account.account):
            session.mandate_for(account.account).account = account

    def remove_sessions(self, sessions: Sequence[Session]) -> None:
        """Take out sessions that have nothing, and are the only ones of their accounts. O(the
        sessions behind the first of them)."""
        for session in sessions:
            del self.sessions[session.name], self.sessions_of[session.account.account]
            session.release()
        first = min((each.place for each in sessions), default=len(self.session_list))
        later = filterfalse(set(sessions).__contains__, self.session_list[first:])
        self.session_list[first:] = kept = list(later)
        for place, session in enumerate(kept, first):
            session.place = place

    def add_listing(self, instrument: Instrument) -> Listing:
        self.listings[instrument.symbol] = listing = Listing(instrument, self, self._new_containers)
        self.listing_list.append(listing)
        listing.busy_jobs = sum(map(self.work.has, (JobKind.START_DAY, JobKind.CHANGE_DATE)))
        self.spellings["instrument"].add(instrument.symbol)
        listing.leaving = self.leaving.everywhere
        listing.is_plain = not listing.leaving
        if self.partitions.peers:
            self.partitions.post(Topic.LISTING, instrument.symbol)
        return listing

    def _new_containers(self, listing: Listing) -> Containers:
        store, numbers = self.store, self.match_numbers
        shared = numbers, self.take_order_number, self.next_display
        if store is None:
            return InstrumentBooks(OrderBook[Order](numbers), *shared), OrderSet(), OrderSet()
        first = 2 * store.add_book(listing)
        displayed, hidden = CompactBook(store, first, numbers), CompactPool(store, first + 1)
        special, pegs = CompactOrderSet(store, first), CompactOrderSet(store, first + 1)
        return InstrumentBooks(displayed, *shared, hidden), special, pegs

    def listings_of(self, symbol: str) -> list[Listing]:
        """The listing of a symbol; all listings for ""; none for an unknown symbol."""
        if symbol == "":
            return list(self.listings.values())
        return [self.listings[symbol]] if symbol in self.listings else []

    def free_retired_names(self) -> None:
        """Free some names of past days. A day's names must be gone within one batch of commands per
        thousand names, or those of the next day would accumulate on top."""
        freed = 0
        while self.retired_names and freed < NAMES_FREED:
            some = self.retired_names[0].free_some()
            if some == 0:
                self.retired_names.popleft()
            freed += some

    @property
    def started_ledger(self) -> Ledger:
        """The ledger, for code that runs only where cash and positions are tracked."""
        assert self.ledger is not None, "there is no ledger"
        return self.ledger

    @property
    def number_base(self) -> int:
        """The number before the first order and the first trade; 0 except in a partition."""
        return self.last_order_reference_number // PARTITION_NUMBERS * PARTITION_NUMBERS

    def continue_orders_at(self, last_number: int) -> None:
        """Set the counter of a state that has no orders yet."""
        self.last_order_reference_number = last_number
        if self.store is not None and self.number_base:
            self.store.count_from(self.number_base)

    def take_order_number(self) -> int:
        self.last_order_reference_number += 1
        return self.last_order_reference_number

    def next_display(self, order: BookOrder) -> int:
        """Return an iceberg's next display size: `display_qty` plus or minus up to `display_range`
        in round lots, at most its leaves. The time is mixed in so that earlier sizes do not predict
        later ones."""
        assert isinstance(order, SpecialOrder)
        shown_qty = order.display_qty
        lot_size = self.listings[order.symbol].lot_size
        lots = order.terms.display_range // lot_size
        if lots:
            mixed = self.random_state ^ self.last_time_ns
            self.random_state = (mixed * _MULTIPLIER + _INCREMENT) % 2**64
            shown_qty += ((self.random_state >> 33) % (2 * lots + 1) - lots) * lot_size
        return min(shown_qty, order.leaves_qty)

    @property
    def books_before(self) -> int:
        """How often the books were started again: with each trading day, and at each midnight
        within one. Accounts and clearing count their days by it, and sessions by `days_before`."""
        return self.days_before + self.dates.midnights

    @property
    def market_hours_ns(self) -> Sequence[int]:
        """The base times for the opening and closing periods of protection: those of the running
        TradingDay, or else the actual start of market hours."""
        day = self.trading_day
        if day.is_running and day.market_hours:
            return day.market_hours
        return self.market_hours_since_ns, self.market_hours_since_ns

    def bands_are_wide(self, now_ns: int) -> bool:
        """Whether the limit-up-limit-down bands have double width."""
        if not self.market_hours_started:
            return False
        rules = self.protection
        first_ns, last_ns = self.market_hours_ns
        is_late = 0 < rules.wide_from_ns <= now_ns - last_ns
        return is_late or now_ns - first_ns < rules.wide_until_ns

    def remember_expiry(self, order: Order) -> None:
        if isinstance(order, SpecialOrder):
            self.expiries.remember(order)

    def session_that_asks(self, name: str, msg_seq_num: int) -> Session | None:
        """Return the session and record its highest message number; None if it is undefined."""
        session = self.sessions.get(name)
        if session is not None:
            session.last_msg_seq_num = max(session.last_msg_seq_num, msg_seq_num)
        return session

    # --- accounts ---------------------------------------------------------------------------------

    def watch_listing(self, listing: Listing) -> None:
        """Track positions in an instrument, if the ledger is enabled."""
        if self.ledger is not None:
            security = Security(listing.symbol, listing.mark_price, rules=self.ledger.margin_rules)
            self.ledger.add_security(security)
            security.has_ended = listing.symbol in self.ended
            security.rates = security.derived_rates()

    @property
    def has_marks(self) -> bool:
        """Whether trades can move marks. Otherwise the public closing price is the last price."""
        has_parties = self.rules.one_firm_moves_marks or len(self.accounts_of) > 1
        return self.ledger is not None and has_parties

    def are_independent(self, one: AccountState, other: AccountState) -> bool:
        """Whether a trade between these accounts counts for marks, indices and closing prices."""
        if one.firm is not other.firm:
            return True
        return self.has_one_firm and one is not other and self.rules.one_firm_moves_marks

    @property
    def indices_use_mark_trades(self) -> bool:
        """Whether indices and circuit breakers count an instrument at its `traded_price`, and not
        at its last price, which a member can set alone for nothing."""
        return self.rules.indices_ignore_cheap_trades and self.has_marks

    def index_price(self, listing: Listing) -> int:
        """The price at which an instrument counts in an index."""
        return listing.traded_price if self.indices_use_mark_trades else listing.auction_reference

    def closing_price(self, listing: Listing) -> int:
        """The price of the last close, after the busts and corporate actions since."""
        if self.rules.marks_follow_the_market and self.closes.recent and self.has_marks:
            return self.closes.mark_of(listing)
        return listing.previous_close

    @property
    def takes_night_orders(self) -> bool:
        """Whether a closed instrument takes orders from the web now. Market hours end after the
        Day orders have expired, so such an order lasts until the end of the next day."""
        return self.night_orders.are_accepted and not self.market_hours_started

    def set_ended(self, symbol: str, has_ended: bool) -> None:
        """End an instrument, so that it gives no credit and does not open, or list it again.
        `restate_positions` must follow."""
        (self.ended.add if has_ended else self.ended.discard)(symbol)
        if self.ledger is not None:
            security = self.ledger.securities[symbol]
            security.has_ended = has_ended
            self.ledger.change_terms(security, security.sector)

    def note_status(self, session: Session, account: str = "") -> None:
        """Record the statuses that apply to a session, for one of its accounts ("": each)."""
        mandates = (
            (session.mandate_for(account),) if account else (session, *session.mandates.values())
        )
        for mandate in mandates:
            mandate.statuses = self.statuses_of(session, mandate)
        session.decide_whether_it_takes_orders()

    def note_account_status(self, account: str) -> None:
        """Record the statuses that apply to an account, in all its sessions."""
        for session in self.sessions_with_orders_of(account):
            self.note_status(session, account)

    def statuses_of(self, session: Session, mandate: Mandate) -> tuple[dict[str, int], ...]:
        """An order in an instrument that one of them names must pass `refusal_of_session`."""
        if mandate.has_ended:
            return ({"": int(Status.HALTED)},)
        account = mandate.account
        statuses = self.statuses.applying_to(account.firm, account.account, session.name)
        statuses += self.kyc.restrictions(account.account)
        statuses += self.partitions.restrictions(account.account)
        if self.lost_history.uncompared:
            statuses += ({"": int(Status.REDUCING)},)
        return statuses + self.clearing.late_symbols(account.account)

    def note_fails_and_kyc(self) -> None:
        """Record in the sessions the fails and KYC states of their accounts, after a restore."""
        for account in (*self.clearing.fails, *self.kyc.records):
            self.note_account_status(account)

    def note_partitions(self) -> None:
        """Record in the sessions the calls in other partitions, and whether this one takes orders.
        O(sessions), if it is one of several."""
        peers = self.partitions.peers.values()
        for account in (name for peer in peers for name in peer.called):
            self.statuses.set_called(account, True)
        for session in self.sessions.values() if peers else ():
            self.note_status(session)

    @property
    def is_divided(self) -> bool:
        """Whether each account is judged together with its sub-accounts in other partitions."""
        return bool(self.partitions.peers) and self.rules.judges_whole_accounts

    def rest_of(self, account: str) -> Figures:
        """All that an account has and owes outside this partition."""
        return self.partitions.rest_of(account) if self.is_divided else NOTHING

    def settlement_credit(self, account: str) -> int:
        """An account has it once, at home. Other partitions get it as cash."""
        member = self.clearing.members.get(account)
        return member.credit if member and (self.partitions.is_home or not self.is_divided) else 0

    def note_limit_shares(self) -> None:
        """Give a new or restored ledger this partition's share of the limits."""
        if self.ledger is not None:
            self.ledger.divide_limits(self.summaries.share(self.partitions.number))

    def start_comparing(self) -> None:
        """Take no order and pay nothing out, until the other partitions state their totals."""
        self.partitions.comparing = dict.fromkeys(self.partitions.peers)
        self.note_partitions()

    def end_comparing(self, other: int) -> None:
        comparing = self.partitions.comparing
        if other in comparing:
            del comparing[other]
            if not comparing:
                self.note_partitions()

    def share_cancel(self, orders: Canceled, owner: str) -> None:
        """Have the other partitions cancel these orders too, even if the cause has ended by the
        time that they read of it."""
        partitions, name = self.partitions, f"{orders} {owner}"
        if partitions.peers and self.rules.learns_missed_halts:
            earlier_ns = partitions.canceled_ns.get(name, 0)
            partitions.canceled_ns[name] = max(self.last_time_ns, earlier_ns + 1)
            partitions.post(Topic.CANCEL, name)

    def grant(self, name: str, role: str, sessions: tuple[str, ...]) -> None:
        """Give a certificate the role that it has at home. The cluster keeps the roles, if there is
        one."""
        if self.on_grant is None:
            self.roles = {**self.roles, name: (role, sessions)}
        else:
            self.on_grant(name, role, sessions)

    def note_short_disks(self) -> None:
        """Record in each session whether a disk is nearly full. O(sessions)."""
        is_short = bool(self.short_disks.nodes)
        for session in self.sessions.values():
            session.is_short_of_disk = is_short
            session.decide_whether_it_takes_orders()

    def guard_session(self, session: Session) -> None:
        """Subject a session's orders to the statuses and, if the ledger is enabled, to the limits
        of their accounts."""
        for mandate in (session, *session.mandates.values()):
            self.guard_mandate(session, mandate)
        if session.guard is not None:
            self._offer_for_warnings(session, session.guard.account)

    def guard_mandate(self, session: Session, mandate: Mandate) -> None:
        """The same for the orders of one account."""
        name = mandate.account.account
        self.note_status(session, name)
        if self.ledger is not None:
            mandate.guard = SessionGuard(self.ledger, self.ledger.accounts[name])

    def warned_session(self, sums: DaySums) -> str:
        """The owner of a warning about a limit before rules 8. An account without a session of its
        own is warned in the first one that trades for it."""
        if sums.session or not isinstance(sums, AccountState):
            return sums.session
        further = self.mandated.get(sums.name, ())
        return next((each.name for each in further if each.trades_for(sums.name)), "")

    def _offer_for_warnings(self, session: Session, account: AccountState) -> None:
        """The first session that is not removed receives the warnings of its account and firm."""
        if not session.is_removed:
            account.session = account.session or session.name
            if not (account.firm.session or self.is_of_a_customer(session)):
                account.firm.session = session.name

    def is_of_a_customer(self, session: Session) -> bool:
        """Whether it is the web session of a customer, which gets no warnings about the firm."""
        account = session.account.account
        return session.name == web_session(account) and account in self.customers.accounts

    def choose_all_warned_sessions(self) -> None:
        """Choose again after a restore, once the customers are known."""
        ledger = self.started_ledger
        for firm in ledger.firms.values():
            firm.session = ""
        for session in self.session_list:
            self._offer_for_warnings(session, ledger.accounts[session.account.account])
        for account in ledger.roster:
            if account.name not in self.sessions_of.keys():  # noqa: SIM118  without the idle ones
                account.session = self.sessions_of.get(account.name, [""])[0]

    def choose_warned_sessions(self, changed: Iterable[Session]) -> None:
        """Choose the first session of accounts and firms again, after these sessions have come or
        gone. O(sessions up to the first of a firm), if that one has gone."""
        for session in changed:
            if session.guard is not None:
                account = session.guard.account
                own = (self.sessions[name] for name in self.sessions_of[account.name])
                account.session = next((each.name for each in own if not each.is_removed), "")
                self._choose_for_firm(account.firm, session)

    def _choose_for_firm(self, firm: DaySums, changed: Session) -> None:
        def is_fit(session: Session) -> bool:
            is_member = session.account.firm == firm.name and not session.is_removed
            return is_member and not self.is_of_a_customer(session)

        if is_fit(changed):
            if not firm.session or changed.place < self.sessions[firm.session].place:
                firm.session = changed.name
        elif firm.session == changed.name:
            later = islice(self.sessions.values(), changed.place, None)
            firm.session = next((each.name for each in later if is_fit(each)), "")

    def move_account(self, name: str, firm: str) -> None:
        """Let an account belong to another firm, and its sessions have that firm's statuses."""
        old_firm = self.accounts[name].firm
        del self.accounts_of[old_firm][bisect_left(self.accounts_of[old_firm], name)]
        if not self.accounts_of[old_firm]:
            del self.accounts_of[old_firm]
        self.add_account(account := self.accounts[name]._replace(firm=firm))
        sessions = [self.sessions[each] for each in self.sessions_of.get(name, ())]
        self.replace_account(account)
        self.note_account_status(name)
        if self.ledger is not None:
            self.ledger.move_account(name, firm)
            self.choose_warned_sessions(sessions)
            for session in sessions:
                self._choose_for_firm(self.ledger.firms[old_firm], session)

    def tie_to_position(self, order: Order, price: int) -> None:
        """Hold the remainder of an open order against its account, at this price."""
        guard = self.sessions[order.owner].mandate_for(order.account).guard
        assert guard is not None, f"{order.owner} has no account in the ledger"
        order.position = guard.account.position_in(guard.ledger.securities[order.symbol])
        order.hold(order.leaves_qty, price)

    def note_loss_limits(self) -> None:
        """Let the accounts follow their firms' limits on the loss, after a restore."""
        ledger = self.ledger
        for firm in () if ledger is None else ledger.firms.values():
            whole = EVERY_ACCOUNT if firm.limits.max_day_loss else 0
            cursor = self.work.waiting.get((int(JobKind.WATCH_LOSSES), firm.name))
            firm.watched_below = cursor[0] if cursor else whole
        for account in () if ledger is None else ledger.roster:
            account.note_loss_limit()

    def note_busy(self) -> None:
        """Mark the instruments that have jobs and the sessions that wait, after a restore."""
        for name in (*self.waiting.queues, *self.waiting.paused):
            self.sessions[name].waits = True
        for _, symbol in self.work.of_instruments():
            for listing in self.listings_of(symbol):
                listing.busy_jobs += 1

    def note_fair_access(self) -> None:
        """Give the listings their rules of access, after a restore."""
        for symbol, access in self.fair_access.instruments.items():
            self.listings[symbol].access = access
            self.listings[symbol].decide_whether_it_is_plain()
        for listing in self.listings.values():
            tickets = listing.access.tickets if listing.access else {}
            assert tickets.keys() == listing.delayed.keys(), f"{listing.symbol} has wrong tickets"
            for order in listing.delayed.values():
                self.note_wait(listing, order, tickets[order.order_id].limit)

    def note_wait(self, listing: Listing, order: Order, limit: int) -> None:
        """Keep a delayed order from expiring, and let the margin of a sale count at its limit. A
        wait of rules 5 has no limit, and neither applies to it."""
        if limit:
            self.expiries.discard(order)
            if order.side != BUY:
                listing.delayed.floors[order.order_id] = limit
                order.count_again()

    def note_away_prices(self, listing: Listing) -> None:
        """Record in a listing the protected prices of other venues, after one has changed."""
        prices = self.routing.protected_prices(listing.symbol)
        if prices != (listing.away_bid, listing.away_ask):
            listing.away_bid, listing.away_ask = prices
            listing.decide_whether_it_is_plain()

    def note_routing(self) -> None:
        """Record the protected prices, and which orders no longer expire, after a restore."""
        for listing in self.listings.values() if self.routing.venues else ():
            self.note_away_prices(listing)
            for order in listing.routed.values():
                if self.routing.is_canceling(order.order_id):
                    self.expiries.discard(order)

    def note_leaving(self) -> None:
        """Record in each listing which orders must not trade, because they are being canceled."""
        self.leaving.note_all((*self.cancels.waiting, *self.cancels.set_aside))


if native.IS_COMPILED:
    _READ_BY_THE_CORE = (
        *(ExchangeState, MatchNumbers, Order, SpecialOrder, Terms, Session, Account, Trades),
        *(Mandate, Fees, Tariff, Rate, BandInterest),
        *(Clearing, Switches, Freezes),
        *(Listing, Instrument, DayStatistics, PriceProtection, Row, OrderSet, MarkRules, Repeats),
        *(InstrumentBooks, OrderPool, BookSide, PriceLevel, SelfTradeGroups, StopOrders),
        *(Ledger, SessionGuard, Security, Limits, DaySums, AccountState, Position, Meter),
        *(FairAccess, MidpointBook, MinimumQuantityOrders, Rates, Waiter, Waiting, Work),
    )
    native.core.learn_classes(
        {each.__name__: each for each in _READ_BY_THE_CORE}, GROSS_VALUE, NET_VALUE, DAY_LOSS
    )
