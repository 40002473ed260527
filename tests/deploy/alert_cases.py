"""The unit tests of the alert rules, which promtool runs.

Each case changes some series of a healthy exchange, and names all alerts that fire at some moments.
A series has one value a minute, in promtool's notation: `5+2x3` is 5 7 9 11.
"""

from __future__ import annotations

from typing import Any, NamedTuple

NODES = ("node-1", "node-2", "node-3")
FIX, OUCH, DATA, POST = "gateway-fix", "gateway-ouch-1", "marketdata", "posttrade"
GIB, DAY_S = 1 << 30, 86_400


def steady(value: float, step: float = 0) -> str:
    return f"{value}{step:+}x150"


def from_5m(before: float, after: float, step: float = 0) -> str:
    """Constant until 4m; `after` from 5m on."""
    return f"{before}+0x4 {steady(after, step)}"


def of(processes: str | tuple[str, ...], series: dict[str, str], site: str = "") -> dict[str, str]:
    """Series by NAME or NAME{LABELS}, without the prefix exchange_, for each process."""
    named = {}
    for process in [processes] if isinstance(processes, str) else processes:
        kind = process.removesuffix("-spare").removesuffix("-1")
        kind = "node" if process.startswith("node") else kind
        for selector, values in series.items():
            name, _, own = selector.removesuffix("}").partition("{")
            labels = f'job="exchange",exchange="x",kind="{kind}",process="{process}",{own}'
            labels = f'site="{site}",{labels}' if site else labels
            named[f"{name if name == 'up' else 'exchange_' + name}{{{labels}}}"] = values
    return named


def partition(number: int, processes: tuple[str, ...], series: dict[str, str]) -> dict[str, str]:
    labelled = f'{{partition="{number}",'
    return {name.replace("{", labelled): each for name, each in of(processes, series).items()}


def down(*processes: str) -> dict[str, str]:
    """From 5m on, the processes do not answer."""
    series = (name for name in HEALTHY if any(f'process="{each}"' in name for each in processes))
    gone = {name: HEALTHY[name].replace("x150", "x4 stale") for name in series}
    return gone | of(processes, {"up": from_5m(1, 0)})


def answers(protocol: str, every: float, timely: float) -> dict[str, str]:
    """So many answers a minute, and those of them within 10 ms."""
    name = f"{protocol}_answer_seconds"
    series = {f"{name}_count": steady(0, every), f'{name}_bucket{{le="0.01"}}': steady(0, timely)}
    return of(FIX if protocol == "fix" else OUCH, series)


def web_answers(process: str, every: str, timely: str) -> dict[str, str]:
    name = "web_answer_seconds"
    return of(process, {f"{name}_count": every, f'{name}_bucket{{le="0.05"}}': timely})


ZERO, ONE = steady(0), steady(1)
BUILD = 'build_info{version="1",rules="5"}'
CERTIFICATE = 'certificate_expiry_timestamp_seconds{file="ca.pem"}'
LINE_B = 'marketdata_line_datagrams_total{line="B"}'
TRADING = 'marketdata_instruments{state="trading"}'
ACCEPTED, REJECTED = (f'orders_total{{outcome="{each}"}}' for each in ("accepted", "rejected"))
STORE, WAITS = 'posttrade_event_seq{part="store"}', 'posttrade_waits{part="store"}'
DEBTORS = 'posttrade_debtors{part="clearing"}'
DIFFERENCES = 'posttrade_differences{part="clearing"}'
INCOMPLETE = 'posttrade_is_incomplete{part="clearing"}'
DEAD_LETTERS = 'posttrade_dead_letters{part="kafka"}'
GIVEN_UP = 'posttrade_given_up_total{part="notifications-sender"}'
PERIODS = "gateway_leaderless_seconds_count"
SHORT_PERIODS = 'gateway_leaderless_seconds_bucket{le="1.0"}'
QUICK_WRITES = 'node_fsync_duration_seconds_bucket{le="0.001"}'
FREE = "node_disk_free_bytes"
OUTAGE, UNCOUNTED = 'node_outage_seconds_total{cause="no-leader"}', "node_uncounted_seconds"
HOURS = "node_trading_seconds_total"

# fmt: off
HEALTHY = {
    **of((*NODES, FIX, OUCH, DATA, POST),
         {"up": ONE, BUILD: ONE, CERTIFICATE: steady(365 * DAY_S), "clock_jump_seconds": ZERO}),
    **of(NODES, {
        "node_has_leader": ONE, "node_may_vote": ONE, "node_event_seq": steady(9_000, 6_000),
        "node_voters": steady(3), "node_epoch": ZERO, "node_is_observer": ZERO,
        "node_active_rules": steady(5), "node_newest_rules": steady(5),
        "node_state_hash": steady(77), "node_state_hash_log_index": steady(12),
        "node_leader_changes_total": ONE, "node_clock_error_seconds": steady(0.00005),
        "node_snapshot_failures_total": ZERO, "node_replay_check_failures_total": ZERO,
        "node_snapshot_unloadable": ZERO, "node_quarantined_commands": ZERO,
        "node_signer_waits": ZERO, "node_short_disks": ZERO, "node_archive_warning": ZERO,
        "node_open_calls": ZERO, "node_far_marks": ZERO, "node_unconfirmed_losses": ZERO,
        HOURS: steady(DAY_S, 60), OUTAGE: steady(100), UNCOUNTED: ZERO,
        FREE: steady(100 * GIB, -1_000_000),
        "node_disk_reserve_bytes": steady(GIB), "node_journal_size_bytes": steady(GIB // 4),
        QUICK_WRITES: steady(0, 100),
        'node_fsync_duration_seconds_bucket{le="0.1"}': steady(0, 100),
        'node_fsync_duration_seconds_bucket{le="+Inf"}': steady(0, 100),
    }),
    **of("node-1", {'node_peer_lag_entries{peer="2"}': steady(3), "node_is_leader": ONE}),
    **of((FIX, OUCH), {"gateway_ready": ONE, PERIODS: ZERO, SHORT_PERIODS: ZERO}),
    **answers("fix", 1_000, 995),
    **answers("ouch", 1_000, 1_000),
    **of(DATA, {
        "marketdata_ready": ONE, "marketdata_next_sequence_number": steady(1, 900),
        LINE_B: steady(0, 600), TRADING: steady(5),
    }),
    **of(POST, {
        STORE: steady(8_900, 6_000), WAITS: ZERO, 'posttrade_event_seq{part="archive"}': ONE,
        DEBTORS: ZERO,
        DIFFERENCES: ZERO, INCOMPLETE: ZERO, DEAD_LETTERS: steady(3), GIVEN_UP: ZERO,
        ACCEPTED: steady(0, 1_000), REJECTED: steady(0, 10), "trades_total": steady(0, 300),
    }),
}


class Case(NamedTuple):
    """`firing` has the names of all alerts, without Exchange, by the minute."""

    name: str
    changes: dict[str, str]
    firing: dict[int, str]


NO_LEADER = {"node_has_leader": from_5m(1, 0)}
NOT_READY = of(FIX, {"gateway_ready": from_5m(1, 0)})
OBSERVER_LAG, OBSERVER_LINK = (
    f'node_observer_{name}{{peer="4"}}' for name in ("lag_seconds", "connected"))
SITE_LAG, SITE_LINKS = (
    f'node_site_{name}{{site="west"}}' for name in ("lag_seconds", "connected_nodes"))
TWO_SITES = of(("node-4", "node-5", "node-6"), {
    "up": ONE, "node_is_observer": ONE, "node_may_vote": ZERO, "node_has_leader": ONE,
    "node_voters": steady(3), "node_epoch": ZERO,
}) | of(NODES, {
    OBSERVER_LAG: steady(0.1), OBSERVER_LINK: ONE, SITE_LAG: steady(0.1), SITE_LINKS: steady(3),
    "node_witness_reachable": ONE,
})
SERVES, WAITING = {"up": ONE, "gateway_ready": ONE}, {"up": ONE, "process_waits": ONE}
BLOCKED = "node_promotion_blocked"
GONE = {"up": from_5m(1, 0)}
SPARES = FIX_SPARE, POST_SPARE = f"{FIX}-spare", f"{POST}-spare"
READY_SPARES = of(SPARES, {"up": ONE, "spare_ready": ONE})
UNTIL_5M = {"spare_ready": "1+0x4 stale"}


def sites(active: str, **gateways: dict[str, str]) -> dict[str, str]:
    """Two sites, and the series of a FIX gateway at each of those that are named."""
    found = TWO_SITES | of(NODES, {
        f'node_site_active{{site="{site}"}}': steady(int(site == active))
        for site in ("east", "west")
    })
    for site, series in gateways.items():
        found |= of(FIX, series, site)
    return found


CASES = (
    Case("east serves", sites("east", east=SERVES, west=WAITING), {10: ""}),
    Case("west serves", sites("west", east=WAITING, west=SERVES), {10: ""}),
    Case("both sites serve", sites("west", east=SERVES, west=SERVES), {1: "BothSitesServe"}),
    Case("both sites wait", sites("west", east=WAITING, west=WAITING),
         {2: "NoSiteServes ProcessNotReady"}),
    Case("the promoted site is not watched", sites("west", east=WAITING),
         {2: "NoSiteServes", 6: "NoSiteServes SiteNotWatched"}),
    Case("processes of the waiting site are down",
         sites("east", east=SERVES, west=GONE) | of(POST, GONE, "west"),
         {7: "", 11: "WaitingProcessDown"}),
    Case("processes of the active site are down",
         sites("west", east=WAITING, west=SERVES) | of((OUCH, POST), GONE, "west"),
         {4: "", 11: "ProcessDown ReaderDown"}),
    Case("spares wait", READY_SPARES, {10: ""}),
    Case("a spare is down", READY_SPARES | of(FIX_SPARE, GONE | UNTIL_5M), {9: "", 11: "NoSpare"}),
    Case("a spare cannot take over", READY_SPARES | of(POST_SPARE, {"spare_ready": from_5m(1, 0)}),
         {9: "", 11: "NoSpare"}),
    Case("the copy of a spare is behind",
         of(POST_SPARE, {"up": ONE, "spare_ready": ZERO, WAITS: ONE, STORE: ONE}), {10: "NoSpare"}),
    Case("the copy of a ready spare is behind", READY_SPARES | of(POST_SPARE, {STORE: ONE}),
         {10: "ReaderLags"}),
    Case("the spares have taken over", READY_SPARES | of(SPARES, UNTIL_5M) | down(FIX, POST),
         {9: "", 11: "NoSpare"}),
    Case("the spares do not take over",
         READY_SPARES | of(SPARES, {"spare_ready": from_5m(1, 0)}) | down(FIX, POST),
         {4: "", 11: "ProcessDown ReaderDown ProcessNotReady"}),
    Case("both of a pair are down", down(FIX) | of(FIX_SPARE, GONE | UNTIL_5M),
         {4: "", 11: "ProcessDown"}),
    Case("both of a pair wait", of((POST, POST_SPARE), {"up": ONE, "spare_ready": ZERO}),
         {10: "ProcessNotReady"}),
    Case("the pairs of the waiting site wait",
         sites("east", east=SERVES, west=WAITING) | of(FIX_SPARE, WAITING, "west")
         | of(FIX_SPARE, {"up": ONE, "spare_ready": ONE}, "east"), {10: ""}),
    Case("a spare doubts a session",
         READY_SPARES | of(FIX_SPARE, {"spare_doubted_sessions": from_5m(0, 1)}),
         {4: "", 7: "SpareDoubtsSessions"}),
    Case("the witness is down", of("witness", GONE), {4: "", 6: "ProcessDown"}),
    Case("observers are no majority", TWO_SITES | down("node-2", "node-3"),
         {4: "", 6: "MajorityLost NodeDown"}),
    Case("three observers are down", TWO_SITES
         | of(("node-4", "node-5", "node-6"), {"up": ZERO, "node_is_observer": "_"})
         | of(NODES, {SITE_LINKS: ZERO, OBSERVER_LINK: ZERO}),
         {2: "NodeDown SecondSiteCutOff", 6: "NodeDown SecondSiteCutOff ObserverLags"}),
    Case("the second site is behind",
         TWO_SITES | of("node-1", {SITE_LAG: from_5m(0.1, 9), OBSERVER_LAG: from_5m(0.1, 9)}),
         {4: "", 6: "SecondSiteLags", 10: "SecondSiteLags ObserverLags"}),
    Case("a follower has an old report", TWO_SITES | of("node-2", {SITE_LAG: steady(9)}), {6: ""}),
    Case("the witness is silent",
         TWO_SITES | of("node-1", {"node_witness_reachable": from_5m(1, 0)}),
         {4: "", 6: "WitnessSilent"}),
    Case("one node of the waiting site is cut off from the witness",
         TWO_SITES | of("node-4", {BLOCKED: ONE}) | of("node-5", {BLOCKED: ZERO}), {6: ""}),
    Case("the waiting site would not promote itself",
         TWO_SITES | of(("node-4", "node-5"), {BLOCKED: from_5m(0, 1)}),
         {4: "", 6: "PromotionBlocked"}),
    Case("a node has missed a change from five voters to three",
         of(NODES[:2], {"node_epoch": ONE}) | of("node-3", {"node_voters": steady(5)}),
         {4: "", 6: "EpochsDiffer"}),
    Case("a healthy exchange", {}, {1: "", 10: "", 40: ""}),
    Case("one node is down", down("node-3"),
         {5: "", 6: "NodeDown", 10: "NodeDown OneFailureFromOutage"}),
    Case("a node catches up for long", of("node-3", {"node_may_vote": from_5m(1, 0)}),
         {9: "", 10: "OneFailureFromOutage"}),
    Case("two nodes are down", down("node-2", "node-3") | of("node-1", NO_LEADER) | NOT_READY,
         {4: "", 11: "MajorityLost NoLeader NodeDown"}),
    Case("all nodes are down", down(*NODES), {6: "MajorityLost NodeDown"}),
    Case("the nodes do not reach each other", of(NODES, NO_LEADER), {6: "NoLeader"}),
    Case("a hash differs", of("node-2", {"node_state_hash": from_5m(77, 78)}),
         {4: "", 6: "StateHashesDiffer"}),
    Case("a node has an older hash, and one has none",
         of("node-2", {"node_state_hash": steady(5), "node_state_hash_log_index": steady(9)})
         | of("node-3", {"node_state_hash": ZERO, "node_state_hash_log_index": ZERO}), {6: ""}),
    Case("one failover", of(NODES, {"node_leader_changes_total": from_5m(1, 2)})
         | of(FIX, {PERIODS: from_5m(0, 1), SHORT_PERIODS: from_5m(0, 1)}), {8: ""}),
    Case("a slow failover", of(FIX, {PERIODS: from_5m(0, 1)}), {6: "FailoverSlow", 21: ""}),
    Case("a leader a minute", of(NODES, {"node_leader_changes_total": from_5m(1, 2, 1)}),
         {6: "", 9: "LeaderChangesOften"}),
    Case("a follower lags", of("node-1", {'node_peer_lag_entries{peer="2"}': from_5m(3, 5_000)}),
         {9: "", 10: "FollowerLags"}),
    Case("a clock is behind", of("node-2", {"node_clock_error_seconds": from_5m(0, -0.002)}),
         {9: "", 10: "ClockWrong"}),
    Case("a clock jumps back", of(FIX, {"clock_jump_seconds": from_5m(0, -7_200)}),
         {4: "", 5: "ClockJumped"}),
    Case("a command is quarantined", of(NODES, {"node_quarantined_commands": from_5m(0, 1)}),
         {4: "", 5: "CommandsQuarantined"}),
    Case("a loss is not confirmed", of(NODES, {"node_unconfirmed_losses": from_5m(0, 1)}),
         {9: "", 10: "LossUnconfirmed"}),
    Case("a snapshot fails", of("node-2", {"node_snapshot_failures_total": from_5m(0, 1)}),
         {5: "SnapshotsFail"}),
    Case("a snapshot does not load", of("node-2", {"node_snapshot_unloadable": from_5m(0, 1)}),
         {4: "", 5: "SnapshotDoesNotLoad"}),
    Case("a copy is damaged", of("node-2", {'copy_damaged{part="events"}': from_5m(0, 1)}),
         {4: "", 5: "CopyDamaged"}),
    Case("a replay check fails", of("node-2", {"node_replay_check_failures_total": from_5m(0, 1)}),
         {5: "SnapshotsFail"}),
    Case("a signer waits", of("node-2", {"node_signer_waits": from_5m(0, 1)}), {10: "SignerWaits"}),
    Case("a disk loses half a GiB a minute", of("node-3", {FREE: steady(100 * GIB, -GIB // 2)}),
         {29: "", 30: "DiskFills"}),
    Case("a disk is low", of("node-3", {FREE: from_5m(3 * GIB, 1.5 * GIB)}), {4: "", 6: "DiskLow"}),
    Case("a journal is large for its disk",
         of("node-3", {"node_journal_size_bytes": from_5m(GIB, 30 * GIB)}), {6: "DiskLow"}),
    Case("a disk is short", of(NODES, {"node_short_disks": from_5m(0, 1)}), {5: "OrdersRefused"}),
    Case("a disk is slow", of("node-3", {QUICK_WRITES: steady(0, 90)}), {9: "", 12: "DiskSlow"}),
    Case("a fifth of the answers is late", answers("fix", 1_000, 600),
         {2: "", 4: "AnswersSlow", 17: "AnswersSlow AnswerBudgetBurns"}),
    Case("a tenth of the answers is late", answers("ouch", 1_000, 800),
         {10: "", 17: "AnswerBudgetBurns"}),
    Case("a few answers are late", answers("fix", 1, 0) | answers("ouch", 0, 0), {30: ""}),
    Case("a gateway is down", down(OUCH), {6: "ProcessDown"}),
    Case("an optional gateway is absent", of("gateway-web-1", {'up{optional="true"}': ZERO}),
         {20: ""}),
    Case("an optional gateway does not catch up",
         of("gateway-web-1", {'gateway_ready{optional="true"}': ZERO}),
         {14: "", 16: "OptionalGatewayFails"}),
    Case("the pod of an optional gateway does not answer",
         of("gateway-web-1", {'up{optional="true",pod="web"}': ZERO}),
         {14: "", 16: "OptionalGatewayFails"}),
    Case("a gateway is not ready", NOT_READY, {5: "", 6: "ProcessNotReady"}),
    Case("market data is not ready", of(DATA, {"marketdata_ready": from_5m(1, 0)}),
         {6: "ProcessNotReady"}),
    Case("line B is silent", of(DATA, {LINE_B: ZERO}), {3: "", 8: "FeedLineSilent"}),
    Case("the post-trade process is down", down(POST), {6: "ReaderDown"}),
    Case("the store waits", of(POST, {WAITS: from_5m(0, 1), STORE: "8900+6000x4 32900+0x20"}),
         {6: "ReaderWaits", 9: "ReaderWaits ReaderLags"}),
    Case("the numbers jump at a restore",
         of(NODES, {"node_event_seq": from_5m(9_000, 6e13)})
         | of(POST, {STORE: f"9000+0x5 {steady(6e13)}"}), {6: "", 7: "", 8: "", 9: ""}),
    Case("the archive waits", of(NODES, {"node_archive_warning": from_5m(0, 1)}),
         {10: "ArchiveWaits"}),
    Case("the nodes hold events", of(NODES, {'node_hold_warning{part="store"}': from_5m(0, 1)}),
         {10: "EventsAreHeld"}),
    Case("the ledger differs", of(POST, {DIFFERENCES: from_5m(0, 2)}), {5: "LedgerDiffers"}),
    Case("the ledger lacks events", of(POST, {INCOMPLETE: from_5m(0, 1)}),
         {5: "", 6: "LedgerIncomplete"}),
    Case("a dead letter", of(POST, {DEAD_LETTERS: from_5m(3, 4)}), {4: "", 5: "DeadLetters"}),
    Case("an internal error", of(POST, {"internal_error_timestamp_seconds": from_5m(0, 300)}),
         {4: "", 5: "InternalError"}),
    Case("a gateway's disk is full", of(POST, {"gateway_disk_full": from_5m(0, 1)}),
         {4: "", 5: "GatewayDiskFull"}),
    Case("mail waits", of(POST, {'posttrade_mail_waits{part="signup-mail"}': from_5m(0, 1)}),
         {5: "", 6: "MailWaits"}),
    Case("a notification fails", of(POST, {GIVEN_UP: from_5m(0, 1)}), {5: "NotificationsFail"}),
    *(Case(f"access log: {name}", of(POST, {f"web_access_{name}_total": from_5m(0, 1)}),
           {4: "", 5: "AccessLogIncomplete"})
      for name in ("write_errors", "lines_lost", "files_removed_early")),
    Case("an outage of 10 s", of(NODES, {OUTAGE: from_5m(100, 110)}),
         {4: "", 5: "Unavailable", 11: "", 20: "AvailabilityBudgetBurns"}),
    Case("three nodes report the same 3 s", of(NODES, {OUTAGE: from_5m(100, 103)}),
         {5: "", 25: ""}),
    Case("a failover each minute", of(NODES, {OUTAGE: steady(100, 0.07)}),
         {60: "", 90: "AvailabilityBudgetBurns"}),
    Case("a failover just after the open",
         of(NODES, {HOURS: from_5m(0, 10, 60), OUTAGE: from_5m(100, 100.5)}),
         {4: "", 5: "", 25: ""}),
    Case("an outage lasts", of(NODES, {UNCOUNTED: from_5m(0, 30, 60)}),
         {4: "", 5: "Unavailable", 15: "Unavailable"}),
    Case("one node hears no count", of("node-3", {UNCOUNTED: from_5m(0, 30, 60)}), {9: ""}),
    Case("no node has a count for 10 minutes", of(NODES, {
        OUTAGE: "100+0x4 stale _x9 700+0x20", UNCOUNTED: "0+0x4 stale _x9 0+0x20",
    }), {14: "", 15: "Unavailable"}),
    Case("a node returns with old totals",
         of("node-3", {OUTAGE: "_x5 20 100+0x30", UNCOUNTED: "_x5 9000 0+0x30"}), {5: "", 6: ""}),
    Case("the totals fall by a second, and later start again",
         of(NODES, {OUTAGE: "100+0x4 99+0x4 0+0x30"}), {5: "", 10: "", 30: ""}),
    Case("one partition has an outage",
         partition(1, NODES, {OUTAGE: from_5m(0, 10), UNCOUNTED: ZERO}), {4: "", 5: "Unavailable"}),
    Case("web answers are slow", web_answers("gateway-web-1", steady(0, 100), steady(0, 50)),
         {6: "WebAnswersSlow", 20: "WebAnswersSlow WebAnswerBudgetBurns"}),
    Case("web gateways come and go",
         web_answers("gateway-web-1", steady(0, 1_000), steady(0, 995))
         | web_answers("gateway-web-2", *["_x3 0+900x4 stale _x3 0+900x3 stale"] * 2),
         {6: "", 10: "", 20: ""}),
    Case("nothing trades", of(POST, {"trades_total": ZERO}), {9: "", 12: "NoFills"}),
    Case("an auction collects orders",
         of(POST, {"trades_total": ZERO}) | of(DATA, {TRADING: ZERO}), {15: ""}),
    Case("most orders are rejected", of(POST, {REJECTED: steady(0, 2_000)}), {7: "ManyRejections"}),
    Case("a call stays open", of(NODES, {"node_open_calls": ONE}), {59: "", 60: "MarginCallsOpen"}),
    Case("a debt stays open", of(POST, {DEBTORS: from_5m(0, 1)}), {9: "", 10: "DebtsNotCovered"}),
    Case("a mark stays far", of(NODES, {"node_far_marks": ONE}),
         {14: "", 15: "MarksFarFromMarket"}),
    Case("a child is overdue", of(NODES, {"node_overdue_children": from_5m(0, 1)}),
         {4: "", 6: "ChildWithoutAnswer"}),
    Case("a venue reports nonsense",
         of(NODES, {"node_refused_venue_reports_total": "0+0x15 1+0x30"}),
         {15: "", 16: "VenueReportRefused", 30: ""}),
    Case("a venue is away", of(NODES, {"node_unusable_venues": from_5m(0, 1)}),
         {9: "", 11: "VenueAway"}),
    Case("a certificate has 10 days", of(FIX, {CERTIFICATE: steady(10 * DAY_S)}),
         {1: "CertificateExpires"}),
    Case("a certificate has 2 days", of(FIX, {CERTIFICATE: steady(2 * DAY_S)}),
         {1: "CertificateExpires CertificateExpiresSoon"}),
    Case("an upgrade is not finished", of(FIX, {'build_info{version="2",rules="5"}': ONE})
         | of(NODES, {"node_newest_rules": steady(6)}),
         {119: "", 120: "VersionsDiffer UpgradeUnfinished"}),
    Case("a partition has lost its leader, and the other has one",
         partition(1, NODES, {"up": ONE, "node_has_leader": from_5m(1, 0)}),
         {4: "", 6: "NoLeader"}),
    Case("the event numbers of a partition are far ahead",
         partition(1, NODES, {"node_event_seq": steady(1e15, 10)}), {9: ""}),
    Case("a relay is down", of("relay", {"up": from_5m(1, 0)}), {4: "", 6: "RelayDown"}),
    Case("a relay is behind", of("relay", {"relay_behind_seconds": from_5m(0, 9, 60)}),
         {4: "", 6: "RelayBehind"}),
    Case("a partition compares its cash", of(NODES, {"node_uncompared_partitions": from_5m(0, 1)}),
         {5: "", 6: "PartitionCompares"}),
    Case("there is no target", dict.fromkeys(HEALTHY, "_"), {2: "NotWatched"}),
)
# fmt: on


def promtool_tests(rule_file: str) -> dict[str, Any]:
    """The content of a file for `promtool test rules`."""
    tests = [
        {
            "name": case.name,
            "interval": "1m",
            "input_series": [
                {"series": name, "values": values}
                for name, values in (HEALTHY | case.changes).items()
            ],
            "promql_expr_test": [_firing(*each) for each in case.firing.items()],
        }
        for case in CASES
    ]
    return {"rule_files": [rule_file], "evaluation_interval": "1m", "tests": tests}


def _firing(minute: int, names: str) -> dict[str, Any]:
    return {
        "expr": 'group by (alertname) (ALERTS{alertstate="firing"})',
        "eval_time": f"{minute}m",
        "exp_samples": [
            {"labels": f'{{alertname="Exchange{name}"}}', "value": 1} for name in names.split()
        ],
    }
