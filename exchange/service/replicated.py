"""The exchange as the service that the cluster replicates."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from heapq import merge
from operator import itemgetter
from typing import Any, Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.replication.confirmed_losses import confirmation_in
from replicated_exchange.cluster.replication.new_history import renumbering
from replicated_exchange.cluster.service import (
    Command,
    Event,
    Loss,
    NewCommand,
    NewerSnapshot,
    Operated,
    Operation,
    Part,
    Secrets,
    Service,
)
from replicated_exchange.exchange.service.dates import date_in, next_date
from replicated_exchange.exchange.service.tick_search import TickSearch
from replicated_exchange.exchange.service.user_access import UserAccess
from replicated_exchange.oms import credentials, wire
from replicated_exchange.oms.commands import (
    AddOwnKey,
    AddPasskey,
    CatchUp,
    ChangeOwnAddress,
    ClockTick,
    CloseOwnAccount,
    CommandKind,
    ContinueWork,
    CorrectChildFill,
    FillChild,
    GatewayLost,
    GrantRole,
    QueryAccount,
    ReleaseOrders,
    RemovePasskey,
    RenamePasskey,
    ReopenMarket,
    ResetOwnAccount,
    RevokeOwnKey,
    SetShortDisks,
    SetTimeZone,
    Settle,
    UseCode,
    UsePasskey,
    WorkBriefly,
)
from replicated_exchange.oms.events import EventKind, NodesChangeStarted, OperatorActed, RoleGranted
from replicated_exchange.oms.events.table import Category, kinds_of
from replicated_exchange.oms.handlers.fair_access import next_release_ns
from replicated_exchange.oms.operators import routing
from replicated_exchange.oms.operators.competition import due_end
from replicated_exchange.oms.operators.confirmations import CONFIRMING
from replicated_exchange.oms.operators.outcomes import Outcome
from replicated_exchange.oms.operators.records import Record, begin_record, end_record
from replicated_exchange.oms.partitions.queries import (
    partition_facts,
    partition_metrics,
    partition_warnings,
)
from replicated_exchange.oms.partitions.summaries import breaker_warnings
from replicated_exchange.oms.queries.bands import band_warnings
from replicated_exchange.oms.queries.clearing import (
    fail_warnings,
    payout_warnings,
    undecided_defaults,
)
from replicated_exchange.oms.queries.lost_history import loss_facts, loss_warnings
from replicated_exchange.oms.queries.margin import call_metrics, call_warnings
from replicated_exchange.oms.queries.node_facts import ExchangeFacts
from replicated_exchange.oms.queries.signup import signup_metrics
from replicated_exchange.oms.queries.table import OPERATOR_QUERIES, QUERIES
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.quarantine import group_of
from replicated_exchange.oms.state.snapshots.snapshot import (
    UnknownVersion,
    hashed_parts,
    without_secrets,
)
from replicated_exchange.oms.state.work import JobKind
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.oms.submissions import OPERATOR_COMMANDS, SUBMITTED_COMMANDS
from replicated_exchange.oms.trading import gain_holds_old_rules, lending, lost_history
from replicated_exchange.oms.trading.dates import due_run
from replicated_exchange.oms.trading.marks import far_marks
from replicated_exchange.oms.trading.records import opening_commands, opening_is_due
from replicated_exchange.oms.trading.restore_renumbering import count_from, renumber
from replicated_exchange.oms.version import (
    OLDEST_RULES_VERSION,
    RULES,
    RULES_VERSION,
    SHARED_RULES_VERSION,
)

_MANY_ORDERS: Final = 2_000
"""To trade with twice as many takes less than a fifth of the time after which a silent leader is
suspected."""
_MANY_ACCOUNTS: Final = 500
"""The same for a corporate action on as many holders."""
_CLOCK_TICK: Final = ClockTick(CommandKind.CLOCK_TICK)
_CHANGE_DATE: Final = int(JobKind.CHANGE_DATE), ""
_ROUTINE: Final = frozenset({(int(JobKind.TICK), ""), (int(JobKind.REVALUE), "")})
_SMALL_PIECE_UNITS: Final = 300

_DEBTORS_NAMED: Final = 10
_FAR_MARKS_NAMED: Final = 5
_OF_A_LOGIN: Final = (
    *(AddPasskey, UsePasskey, RenamePasskey, RemovePasskey),
    *(AddOwnKey, RevokeOwnKey, ChangeOwnAddress, ResetOwnAccount, CloseOwnAccount),
)


def _as_wrong_code(command: Command) -> Command:
    """No code has the step 0, so this substitute changes nothing."""
    request = wire.read_command(command)
    assert isinstance(request, _OF_A_LOGIN), f"{type(request).__name__} belongs to no login"
    return wire.whole(
        UseCode(
            CommandKind.USE_CODE,
            request.session,
            request.name,
            request.generation,
            request.attempt_id,
            step=0,
            key=b"",
        )
    )


def _as_empty_fill(command: Command) -> Command:
    correction = wire.read(CorrectChildFill, command)
    return wire.whole(
        FillChild(
            CommandKind.FILL_CHILD,
            correction.session,
            correction.venue,
            correction.child_id,
            correction.exec_id,
            quantity=0,
            price=0,
        )
    )


def _with_account(earlier_fields: int, before: NewCommand | None = None) -> NewCommand:
    """A command that may end with an account. Under earlier rules each session has only one."""
    return NewCommand.with_optional_fields(8, earlier_fields, before)


_OF_A_PASSKEY = NewCommand(6, substitute=_as_wrong_code)
_OF_A_CUSTOMER = _OF_A_PASSKEY._replace(since=7)
_OF_A_REPLACE = _with_account(14, NewCommand.with_optional_fields(6, earlier_fields=13))


class ExchangeService(Service):
    """An ExchangeStateMachine behind the log."""

    rules_version = RULES_VERSION
    oldest_rules_version = OLDEST_RULES_VERSION
    shared_rules_version = SHARED_RULES_VERSION
    holding_rules_version = 7
    empty_rules_version = 5  # the first under which releases share a cluster
    new_commands = {
        int(CommandKind.START_TRADE_DATE): NewCommand(6),
        int(CommandKind.SET_TIME_ZONE): NewCommand(6),
        int(CommandKind.ADJUST_CASH): NewCommand(
            8, earlier_fields=5, before=NewCommand(6, earlier_fields=3)
        ),
        int(CommandKind.ADJUST_POSITIONS): NewCommand(6, earlier_fields=2),
        int(CommandKind.TRANSFER_ASSETS): NewCommand(6, earlier_fields=7),
        int(CommandKind.SET_KYC_STATES): NewCommand(6, earlier_fields=2),
        int(CommandKind.SET_PAYMENT_LIMIT): NewCommand(6),
        int(CommandKind.SET_ACCOUNT_MARGIN): NewCommand(6),
        int(CommandKind.CORRECT_DIVIDEND): NewCommand(6),
        int(CommandKind.WITHDRAW_ANNOUNCEMENT): NewCommand(6),
        int(CommandKind.STATE_RECEIVABLES): NewCommand(6),
        int(CommandKind.EXPECT_LEDGER): NewCommand(6),
        int(CommandKind.CHANGE_ROUND): NewCommand(6, earlier_fields=5),
        int(CommandKind.REPORT_VENUE): NewCommand.with_optional_fields(6, earlier_fields=6),
        int(CommandKind.CANCEL_ORDER): _with_account(
            9, NewCommand.with_optional_fields(6, earlier_fields=8)
        ),
        int(CommandKind.REPLACE_ORDER): _OF_A_REPLACE,
        int(CommandKind.REPLACE_BY_LATE_ORDER): _OF_A_REPLACE,
        int(CommandKind.CANCEL_ORDERS): _with_account(6),
        int(CommandKind.QUERY_ORDERS): _with_account(7),
        int(CommandKind.QUERY_ACCOUNT): _with_account(4),
        int(CommandKind.QUERY_POSITIONS): _with_account(5),
        int(CommandKind.SET_SESSION_ACCOUNTS): NewCommand(8),
        int(CommandKind.NOTE_IDENTITIES): NewCommand(6),
        int(CommandKind.SET_ROUTING): NewCommand(6, earlier_fields=4),
        int(CommandKind.FILL_CHILD): NewCommand.with_optional_fields(6, earlier_fields=7),
        int(CommandKind.CORRECT_CHILD_FILL): NewCommand.with_optional_fields(
            8, earlier_fields=8, before=NewCommand(6, substitute=_as_empty_fill)
        ),
        int(CommandKind.CORRECT_FILL): NewCommand(6),
        int(CommandKind.WORK_CASE): NewCommand(6),
        int(CommandKind.ADD_USER): NewCommand(6, earlier_fields=6),
        int(CommandKind.ADD_USER_KEY): NewCommand(6, earlier_fields=3),
        int(CommandKind.SET_USER_ROLE): NewCommand(6),
        int(CommandKind.SET_SIGNUP_RULES): NewCommand(6),
        int(CommandKind.ADD_INVITATIONS): NewCommand(7, earlier_fields=5, earlier_since=6),
        int(CommandKind.REVOKE_INVITATION): NewCommand(6),
        int(CommandKind.SIGN_UP): NewCommand(6),
        int(CommandKind.SET_USER_ADDRESS): NewCommand(6),
        int(CommandKind.ADD_PASSKEY): _OF_A_PASSKEY,
        int(CommandKind.USE_PASSKEY): _OF_A_PASSKEY,
        int(CommandKind.RENAME_PASSKEY): _OF_A_PASSKEY,
        int(CommandKind.REMOVE_PASSKEY): _OF_A_PASSKEY,
        int(CommandKind.REMOVE_TEAM): NewCommand(6),
        int(CommandKind.SET_ROUND_TIMER): NewCommand(6),
        int(CommandKind.WORK_BRIEFLY): NewCommand(6),
        int(CommandKind.SESSION_RECORD): NewCommand(6),
        int(CommandKind.SET_PARTITIONS): NewCommand(6),
        int(CommandKind.TAKE_MESSAGES): NewCommand(6),
        int(CommandKind.KEEP_CASH): NewCommand(6),
        int(CommandKind.RELEASE_PARTITION): NewCommand(6),
        int(CommandKind.SET_LIMIT_SHARES): NewCommand(6),
        int(CommandKind.ADD_OWN_KEY): _OF_A_CUSTOMER,
        int(CommandKind.REVOKE_OWN_KEY): _OF_A_CUSTOMER,
        int(CommandKind.CHANGE_OWN_ADDRESS): _OF_A_CUSTOMER,
        int(CommandKind.RESET_OWN_ACCOUNT): _OF_A_CUSTOMER,
        int(CommandKind.CLOSE_OWN_ACCOUNT): _OF_A_CUSTOMER,
        int(CommandKind.CLOSE_ACCOUNT): NewCommand(7),
        int(CommandKind.SET_MAX_RESETS): NewCommand(7),
        int(CommandKind.SET_MIDPOINT_BOOKS): NewCommand(7),
        int(CommandKind.CATCH_UP): NewCommand(7),
        int(CommandKind.END_DAY): NewCommand(7, earlier_fields=1),
        int(CommandKind.POSTPONE_PHASES): NewCommand(8, earlier_fields=4),
        int(CommandKind.END_QUARANTINE): NewCommand(7),
        int(CommandKind.DECIDE_FREEZES): NewCommand(8),
        int(CommandKind.RECORD_PAYMENT): NewCommand(8),
        int(CommandKind.SET_NIGHT_ORDERS): NewCommand(8),
        int(CommandKind.BOOK_AGAIN): NewCommand(  # a restored backup has the rules of its release
            7, is_known=lambda service: service.is_holding()
        ),
    }
    commands = SUBMITTED_COMMANDS
    void_command = wire.whole(  # no session has the empty name
        QueryAccount(CommandKind.QUERY_ACCOUNT, session="", msg_seq_num=0, request_id="")
    )
    operator_commands = OPERATOR_COMMANDS
    queries = QUERIES
    operator_queries = OPERATOR_QUERIES
    event_categories = {
        str(category): kinds_of([category]) for category in Category if category != Category.SECRET
    }
    public_categories = frozenset({str(Category.MARKET)})
    secrets = Secrets(
        credentials.COMMAND_KINDS,
        credentials.EVENT_KINDS,
        credentials.command_without_secrets,
        credentials.event_without_secrets,
        without_secrets,
    )

    state: ExchangeState

    def __init__(self, machine: ExchangeStateMachine | None = None) -> None:
        """Start with an empty exchange, or go on with `machine`."""
        self._machine = machine or ExchangeStateMachine()
        self.state = self._machine.state
        self.access = UserAccess(self.state)
        self._far_marks_at = -1, -1
        self._known_far_marks: list[str] = []
        self._tick_search = TickSearch(self.state)
        self.apply = self._machine.apply_all
        self.continuation = self._machine.continuation
        if self.state.store is not None:
            self.apply_packed = self._machine.apply_packed

    @classmethod
    def describe(cls, command: Command) -> str:
        return group_of(command).describe()

    def snapshot_parts(self) -> Iterator[Part]:
        return self._machine.snapshot_parts()

    @classmethod
    def restore(cls, parts: Iterable[Part]) -> ExchangeService:
        try:
            return cls(ExchangeStateMachine.restore(parts))
        except UnknownVersion as error:
            raise NewerSnapshot(str(error)) from error

    def state_hash(self) -> str:
        return self._machine.state_hash()

    def hashed_parts(self) -> tuple[str, Iterable[Part]]:
        return hashed_parts(self.state)

    def python_commands(self) -> int:
        return self._machine.python_commands

    def metrics(self) -> Sequence[tuple[str, str, str, int]]:
        state = self.state
        of_margin = call_metrics(state, len(self._far_marks()))
        of_members = *of_margin, *routing.routing_metrics(state), *signup_metrics(state)
        about = "Groups of commands that are rejected, because they have stopped all nodes"
        quarantined = "quarantined_commands", about, "gauge", len(state.quarantine.groups)
        about = "Losses of history for whose confirmation payouts and settlement wait"
        losses = "unconfirmed_losses", about, "gauge", len(state.lost_history.gaps)
        return [*of_members, *partition_metrics(state), quarantined, losses]

    def _far_marks(self) -> list[str]:
        """Monitoring asks every second, and the search reads all instruments."""
        moment = self.state.last_time_ns, self.python_commands()
        if moment != self._far_marks_at:
            self._far_marks_at, self._known_far_marks = moment, far_marks(self.state)
        return self._known_far_marks

    def status(self) -> ExchangeFacts:
        state = self.state
        far = self._far_marks()
        facts: ExchangeFacts = {
            "time_zone": state.dates.zone if state.is_loaded else None,
            "trade_date": state.dates.date,
            "call_warnings": call_warnings(state, system.time_ns()),
            "far_marks": {"total": len(far), "symbols": far[:_FAR_MARKS_NAMED]},
        }
        if state.lost_history.waits:
            facts["lost_history"] = loss_facts(state)
        if debtors := gain_holds_old_rules.debtors_behind_holds(state)[:_DEBTORS_NAMED]:
            facts["gains_wait_for"] = debtors
        if debtors := undecided_defaults(state, _DEBTORS_NAMED):
            facts["undecided_defaults"] = debtors
        if state.partitions.peers:
            facts["partition"] = partition_facts(state)
        return facts

    def follow_rules(self, version: int) -> None:
        lending.follow_rules(self.state, RULES[version])

    def followed_rules(self) -> int:
        return self.state.rules.version

    def follow_grants(self, grants: Mapping[str, tuple[str, tuple[str, ...]]]) -> None:
        self.state.roles = grants

    def grant_by(self, grant: Callable[[str, str, tuple[str, ...]], None]) -> None:
        self.state.on_grant = grant

    def operate(self, operation: Operation, now_ns: int, first_event_seq: int) -> Operated:
        state = self.state
        command = operation.command
        reason = operation.reason
        acted = OperatorActed(
            EventKind.OPERATOR_ACTED,
            owner="",
            operator=operation.operator,
            reason=reason,
            command=operation.summary,
            certificate=operation.certificate,
        )
        events: list[Event] = [wire.trimmed(acted)]
        if operation.is_grant:
            # The cluster's command GRANT has the fields of GrantRole under a kind of its own.
            grant = wire.read(GrantRole, command)
            if not state.rules.lists_what_passes_alone:
                return Operated(events, [(grant.name, grant.role, grant.sessions)])
            command = wire.whole(grant._replace(kind=CommandKind.GRANT_ROLE))
        state.operator = operation.operator
        state.certificate = operation.certificate
        state.reason = reason
        state.nodes_serial = operation.nodes_serial
        record = begin_record(state, command, now_ns)
        events += self.apply((command,), now_ns, first_event_seq + 1)
        if state.lost_history.gaps and command == CONFIRMING and (named := confirmation_in(reason)):
            events += self._machine.perform(partial(lost_history.confirm, gap=named[0]), now_ns)
        grants = []
        node_changes = []
        for event in events:
            if event[0] == EventKind.ROLE_GRANTED:
                granted = wire.read(RoleGranted, event)
                grants.append((granted.name, granted.role, granted.sessions))
            elif event[0] == EventKind.NODES_CHANGE_STARTED:
                change = wire.read(NodesChangeStarted, event)
                node_changes.append((change.added, change.removed, change.vote))
        return Operated(events, grants, tuple(end_record(state, record, events)), node_changes)

    def count_from(self, base: int) -> None:
        count_from(self.state, base)

    def renumber(self, clock_ms: int, gap: tuple[int, int], *, is_rescue: bool) -> list[Event]:
        return renumber(self.state, clock_ms, gap, is_rescue=is_rescue)

    def hold(self, gap: tuple[int, int], loss: Loss, now_ns: int) -> list[Event]:
        halts = loss is not Loss.PROMOTION  # which has its own call: see `reopening_commands`
        start = partial(lost_history.hold, gap=gap, cause=loss.name.lower(), halts=halts)
        return self._machine.perform(start, now_ns)

    def is_holding(self) -> bool:
        return bool(self.state.lost_history.gaps)

    def has_other_shards(self) -> bool:
        return bool(self.state.partitions.peers)

    def record_now(self, record: tuple[Any, ...], time_ns: int) -> tuple[Any, ...]:
        kept = Record(*record)
        now = kept.up_to_date(self.state, time_ns)
        return record if now is kept else tuple(now)

    def other_actions(self) -> Iterator[tuple[Any, ...]]:
        done = Record(outcome=str(Outcome.CARRIED_OUT))
        of_firms = ((*each[:4], each.authority, tuple(done)) for each in self.state.firm_actions)
        of_provider = (
            (
                one.time_ns,
                *one.action,
                "",
                tuple(done.refused(one.problem) if one.problem else done),
            )
            for one in self.state.kyc_findings
        )
        return merge(of_firms, of_provider, key=itemgetter(0))

    def is_new(self) -> bool:
        return not self.state.is_loaded

    def first_commands(self, configured: Sequence[Command], now_ns: int) -> Sequence[Command]:
        """The first date starts before anything else happens."""
        kind = CommandKind.SET_TIME_ZONE
        return [
            date_in(wire.read(SetTimeZone, each).zone, now_ns) if each[0] == kind else each
            for each in configured
        ]

    def urgent_command(self, now_ns: int) -> Command | None:
        state = self.state
        if state.lost_history.is_released:
            return renumbering(Loss.RELEASE)
        has_peers = state.partitions.peers and state.rules.learns_missed_halts
        if has_peers and self.follows_outage(now_ns):
            return CatchUp(CommandKind.CATCH_UP)
        if _CHANGE_DATE in state.work.waiting:
            return ContinueWork(CommandKind.CONTINUE_WORK)
        if 0 < state.dates.ends_ns <= now_ns or state.dates.wanted_zone:
            return next_date(state, now_ns)
        return due_end(state, now_ns) if state.competition.ends_ns else None

    def due_commands(self, now_ns: int) -> Sequence[Command]:
        if opening_is_due(self.state):
            return opening_commands(self.state, only_if_due=True)
        if self.state.partitions.returned_ns:
            return () if self.state.partitions.unread else (_CLOCK_TICK,)
        is_idle = not (self.state.tasks.open or self.state.work.waiting)
        if is_idle and (date := due_run(self.state, now_ns)):
            return (Settle(CommandKind.SETTLE, date),)
        if self.state.routing.changes_between(self.state.last_time_ns, now_ns):
            return (_CLOCK_TICK,)  # the metrics of routing judge by the time of the last entry
        if self.state.routing.ended_waits(now_ns):
            return (_CLOCK_TICK,)
        return (_CLOCK_TICK,) if self._tick_search.is_due(now_ns) else ()

    def seeks_due_commands(self) -> bool:
        return self._tick_search.is_unfinished

    def has_only_routine_work(self) -> bool:
        state = self.state
        has_others = state.cancels.waiting or state.waiting.count
        return not has_others and _ROUTINE.issuperset(state.work.waiting)

    def in_small_piece(self, command: Command) -> Command:
        kind = CommandKind.WORK_BRIEFLY
        is_tick = command[0] == CommandKind.CLOCK_TICK
        is_known = self.state.rules.version >= self.new_commands[kind].since
        if is_known and (is_tick or command[0] == CommandKind.CONTINUE_WORK):
            return WorkBriefly(kind, is_tick, _SMALL_PIECE_UNITS)
        return command

    def has_timer(self) -> bool:
        partitions = self.state.partitions
        asks = partitions.peers and (partitions.queues_until_ns or any(partitions.wants.values()))
        return bool(self.state.fair_access.instruments or asks)

    def timer_ns(self) -> int | None:
        state = self.state
        release_ns = next_release_ns(state) if state.fair_access.waiting else None
        if not state.partitions.peers:
            return release_ns
        return min(filter(None, (release_ns, state.partitions.next_deadline_ns())), default=None)

    def timer_command(self, random_number: bytes, is_new_leader: bool) -> Command:
        return ReleaseOrders(CommandKind.RELEASE_ORDERS, random_number, is_new_leader)

    def clients_in_use(self) -> Iterator[str]:
        return (each.gateway_id for each in self.state.sessions.values() if each.is_open)

    def reopening_commands(self, call_s: int) -> Sequence[Command]:
        return (ReopenMarket(CommandKind.REOPEN_MARKET, call_s * 1_000_000_000),)

    def lost_client_commands(self, client_id: str) -> Sequence[Command]:
        if client_id not in self.clients_in_use() and not self.state.waiting.count:
            return ()
        return (GatewayLost(CommandKind.GATEWAY_LOST, client_id),)

    def restating_commands(self) -> Sequence[Command]:
        return opening_commands(self.state, only_if_due=False)

    def warnings(self, now_ns: int) -> Sequence[str]:
        state = self.state
        of_partitions = *partition_warnings(state), *breaker_warnings(state, now_ns)
        return [
            *loss_warnings(state),
            *payout_warnings(state, now_ns),
            *fail_warnings(state),
            *band_warnings(state, now_ns),
            *of_partitions,
            *state.quarantine.warnings(),
            *state.cancels.warnings(),
        ]

    def short_disks(self) -> tuple[int, ...]:
        return self.state.short_disks.nodes

    def short_disk_commands(self, nodes: tuple[int, ...]) -> Sequence[Command]:
        return (SetShortDisks(CommandKind.SET_SHORT_DISKS, nodes),)

    def may_take_long(self) -> bool:
        ledger = self.state.ledger
        has_many_holders = len(ledger.roster if ledger else self.state.accounts) > _MANY_ACCOUNTS
        return has_many_holders or self._machine.most_orders_of_an_instrument() > _MANY_ORDERS
