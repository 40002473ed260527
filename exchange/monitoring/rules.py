"""The recording rules and the alerts.

Each target has the labels job="exchange", `exchange`, `kind` and `process` (files.py). Every rule
keeps `exchange`, so one Prometheus can watch several exchanges. With two sites, the processes that
are neither nodes nor the witness also have `site`.

With partitions, each target also has `partition`. The queries are written for one partition, and
`rule_file` adds that label wherever they group or match by `exchange`.
"""

from __future__ import annotations

import re
import textwrap
from collections.abc import Iterator
from typing import Final, NamedTuple, NotRequired, TypedDict

from replicated_exchange.cluster.tools.topology import LAG_S_MAX
from replicated_exchange.gateway.relay.problems import BEHIND_S_MAX

RUNBOOKS: Final = "docs/operate/runbooks.md"
PAGE, TICKET = "page", "ticket"
_NODES: Final = 'up{job="exchange", kind="node"}'
_LED: Final = "max by (exchange) (exchange_node_has_leader) == 1"
_OF_LATEST_EPOCH: Final = (
    "(exchange_node_epoch == on (exchange) group_left () max by (exchange) (exchange_node_epoch))"
)
_ON_LEADER: Final = "and on (exchange, process) exchange_node_is_leader == 1"
_AT_WAITING_SITE: Final = "on (exchange, site) exchange:site_active:max == 0"
_SERVING_SITES: Final = 'group by (exchange, site) (exchange_gateway_ready{site!=""} == 1)'
_PAIR: Final = "exchange, site, pair"
_OF_SERVED_PAIR: Final = f"""on (exchange, site, process) (
          exchange:paired:up and on ({_PAIR}) exchange:pair_serving:up
        )"""
"""Matches both processes of a pair of which one serves."""
_UNREADY_SPARE: Final = "on (exchange, site, process) exchange_spare_ready == 0"
"""ExchangeNoSpare reports it, and the records of the process that serves are not affected."""
_PROCESS: Final = "{{ $labels.process }}{{ with $labels.site }} at site {{ . }}{{ end }}"
_WINDOWS: Final = ("5m", "30m", "1h", "6h")
AVAILABILITY: Final = 0.9999
_BUDGET: Final = f"{1 - AVAILABILITY:.4f}"
_CAUSE: Final = 'See the panel "Outage by cause" of the dashboard for the objectives.'
_PARTITION: Final = "{{ with $labels.partition }}Partition {{ . }}: {{ end }}"
_OF_ALL_PARTITIONS: Final = ("ExchangeCertificate", "ExchangeVersionsDiffer")
"""The starts of the names of the alerts that concern the exchange as a whole."""


class Alert(NamedTuple):
    """`holds` is how long `query` must have a result. `runbook` is an anchor of the runbooks.
    `condition` is the query in words, for the manual. `summary` is the text of a notification."""

    name: str
    severity: str
    holds: str
    runbook: str
    condition: str
    summary: str
    query: str


def _answers(series: str, window: str) -> str:
    """The rate of a series of the answer histograms, of each FIX and OUCH gateway."""
    return "\n  or ".join(
        f"rate(exchange_{protocol}_answer_seconds_{series}[{window}])"
        for protocol in ("fix", "ouch")
    )


def seconds_in(what: str, window: str, selector: str = "") -> str:
    """The seconds of "trading" or of "outage" in a window, with an outage that still lasts.

    increase() would extrapolate, and would take a node that is a second behind for a reset."""
    total = f"exchange:{what}_seconds:max{selector}"
    uncounted = f"exchange:uncounted_seconds:min{selector}"
    return f"({total} - min_over_time({total}[{window}]) + {uncounted})"


def _availability() -> Iterator[tuple[str, str]]:
    """All nodes repeat the leader's totals. The series keep their values while no node has current
    ones, so that a window has the whole outage when it ends."""
    for what in ("trading", "outage"):
        yield (
            f"exchange:{what}_seconds:max",
            f"""
            max by (exchange) (
              sum without (cause) (exchange_node_{what}_seconds_total)
              and exchange_node_uncounted_seconds == 0
            )
            or (exchange:{what}_seconds:max and on (exchange) {_NODES})
            """,
        )
    yield "exchange:uncounted_seconds:min", "min by (exchange) (exchange_node_uncounted_seconds)"
    for window in ("5m", "1h", "6h", "3d"):
        yield f"exchange:outage_seconds:increase{window}", seconds_in("outage", window)
    for window in ("6h", "3d"):
        yield (
            f"exchange:availability:ratio{window}",
            f"1 - exchange:outage_seconds:increase{window} / ({seconds_in('trading', window)} > 0)",
        )


def _recordings() -> Iterator[tuple[str, str]]:
    for window in _WINDOWS:
        every = f"sum by (exchange) (\n  {_answers('count', window)}\n)"
        timely = _answers('bucket{le="0.01"}', window)
        yield f"exchange:answers:rate{window}", every
        late = f"1 - sum by (exchange) (\n  {timely}\n) / (exchange:answers:rate{window} > 0)"
        yield f"exchange:late_answers:ratio_rate{window}", late
        of_web = f"sum by (exchange) (rate(exchange_web_answer_seconds_%s[{window}]))"
        yield f"exchange:web_answers:rate{window}", of_web % "count"
        timely = of_web % 'bucket{le="0.05"}'
        late = f"1 - {timely} / (exchange:web_answers:rate{window} > 0)"
        yield f"exchange:late_web_answers:ratio_rate{window}", late
    yield from _availability()
    # The voters. A node can change its part while it runs, so the targets do not show it.
    yield (
        "exchange:nodes:count",
        f"""
        max by (exchange) (exchange_node_voters and {_OF_LATEST_EPOCH})
        or count by (exchange) ({_NODES})
        """,
    )
    yield (
        "exchange:spare_nodes:count",
        """
        (
          sum by (exchange) (exchange_node_may_vote * exchange_node_has_leader)
          or 0 * exchange:nodes:count
        ) - floor(exchange:nodes:count / 2) - 1
        """,
    )
    yield (
        "exchange:site_active:max",
        f"""
        max by (exchange, site) (
          exchange_node_site_active and on (exchange, process) {_OF_LATEST_EPOCH}
        )
        """,
    )
    # A process and its spare, with the name of the first as the label `pair`.
    yield (
        "exchange:paired:up",
        f"""
        label_replace(up{{job="exchange"}}, "pair", "$1", "process", "(.+?)(-spare)?")
        and on ({_PAIR})
        label_replace(up{{process=~".+-spare"}}, "pair", "$1", "process", "(.+)-spare")
        """,
    )
    yield (
        "exchange:pair_serving:up",
        """
        exchange:paired:up == 1
        unless on (exchange, site, process) (exchange_spare_ready or exchange_process_waits)
        """,
    )
    yield (
        "exchange:ready_spares:count",
        f"""
        count by ({_PAIR}) (
          exchange:paired:up and on (exchange, site, process) exchange_spare_ready == 1
        )
        or 0 * count by ({_PAIR}) (exchange:pair_serving:up)
        """,
    )
    # All nodes have the same replicated counter, and one that restarts repeats its old values.
    yield (
        "exchange:margin_calls:max",
        "max by (exchange) (max_over_time(exchange_node_calls_total[5m]))",
    )


# fmt: off
ALERTS: Final = (
    # --- the cluster ---
    Alert(
        "ExchangeMajorityLost", PAGE, "5s", "quorum-lost-temporarily",
        "half or more of the voters do not answer",
        "No majority of the voters answers. Voters that answer: {{ $value }}.",
        f"""
        sum by (exchange) (0 * {_NODES} and exchange_node_is_observer == 1 or {_NODES})
          <= exchange:nodes:count / 2
        """,
    ),
    Alert(
        "ExchangeNoLeader", PAGE, "5s", "quorum-lost-temporarily",
        "no node that answers has a leader",
        "No node has a leader, so no order is acknowledged.",
        "max by (exchange) (exchange_node_has_leader) == 0",
    ),
    Alert(
        "ExchangeOneFailureFromOutage", PAGE, "5m", "a-node-or-its-disk-is-lost",
        "exactly a majority of the voters may vote and has a leader",
        "The loss of one more node would stop trading.",
        "exchange:spare_nodes:count == 0 and exchange:nodes:count > 2",
    ),
    Alert(
        "ExchangeNodeDown", TICKET, "1m", "a-node-or-its-disk-is-lost",
        "a node does not answer",
        "{{ $labels.process }} does not answer.",
        f"{_NODES} == 0",
    ),
    Alert(
        "ExchangeStateHashesDiffer", PAGE, "30s", "state-hashes-differ",
        "the nodes' newest hashes are of the same log entry, and differ",
        "Nodes have different states after the same event.",
        """
        count by (exchange) (count_values by (exchange) ("hash", exchange_node_state_hash > 0)) > 1
        and
        min by (exchange) (exchange_node_state_hash_log_index > 0)
          == max by (exchange) (exchange_node_state_hash_log_index)
        """,
    ),
    Alert(
        "ExchangeLeaderChangesOften", TICKET, "0s", "the-leader-changes-often",
        "a node has seen 4 changes of the leader in 15 minutes",
        "The leader has changed {{ $value | humanize }} times in 15 minutes.",
        "round(max by (exchange) (increase(exchange_node_leader_changes_total[15m]))) >= 4",
    ),
    Alert(
        "ExchangeFollowerLags", TICKET, "5m", "a-disk-is-slow-or-hangs",
        "a follower lacks more than 1,000 log entries",
        "Node {{ $labels.peer }} lacks {{ $value }} log entries.",
        "max by (exchange, peer) (exchange_node_peer_lag_entries) > 1000",
    ),
    Alert(
        "ExchangeClockWrong", PAGE, "5m", "a-clock-is-wrong",
        "a node's clock is more than 1 ms from the cluster's time",
        "The clock of {{ $labels.process }} is {{ $value | humanizeDuration }} off.",
        "abs(exchange_node_clock_error_seconds) > 0.001",
    ),
    Alert(
        "ExchangeClockJumped", PAGE, "0s", "the-clock-has-jumped",
        "a machine's clock has jumped, and a process keeps its own time",
        "A clock has jumped by {{ $value | humanizeDuration }}. If it is wrong, correct it now.",
        "max by (exchange) (abs(exchange_clock_jump_seconds)) > 0",
    ),
    Alert(
        "ExchangeCommandsQuarantined", TICKET, "0s", "a-command-stops-all-nodes",
        "the exchange rejects commands that have stopped all nodes",
        "Commands are quarantined. `exchange status` names them.",
        "max by (exchange) (exchange_node_quarantined_commands) > 0",
    ),
    Alert(
        "ExchangeLossUnconfirmed", PAGE, "5m", "confirm-the-loss",
        "no operator has confirmed a restore, a rescue or a promotion with a loss",
        "Payouts, settlement and liquidations wait for `exchange recovery confirm-restore`.",
        "max by (exchange) (exchange_node_unconfirmed_losses) > 0",
    ),
    Alert(
        "ExchangeCopyDamaged", TICKET, "0s", "a-file-is-damaged",
        "a copy of some data is damaged, and is not yet repaired",
        "{{ $labels.process }} has damage in its {{ $labels.part }}: see exchange status.",
        "exchange_copy_damaged == 1",
    ),
    Alert(
        "ExchangeSnapshotDoesNotLoad", PAGE, "0s", "a-snapshot-does-not-load",
        "a snapshot of a node did not load, and the node has made no good one since",
        "A snapshot of {{ $labels.process }} does not load, so its journal grows.",
        "exchange_node_snapshot_unloadable == 1",
    ),
    Alert(
        "ExchangeSnapshotsFail", TICKET, "0s", "snapshots-or-checks-fail",
        "a snapshot or a replay check has failed in the last hour",
        "{{ $labels.process }} could not take a snapshot or finish a replay check.",
        """
        increase(exchange_node_snapshot_failures_total[1h]) > 0
        or increase(exchange_node_replay_check_failures_total[1h]) > 0
        """,
    ),
    Alert(
        "ExchangeSignerWaits", TICKET, "5m", "snapshots-or-checks-fail",
        "a node cannot sign checkpoints",
        "{{ $labels.process }} signs no checkpoints.",
        "exchange_node_signer_waits == 1",
    ),
    # --- observers and the second site ---
    Alert(
        "ExchangeObserverLags", TICKET, "5m", "an-observer-or-the-second-site-is-behind",
        "an observer is not connected to the leader, or its disk lacks an entry that is older "
        "than 5 s",
        "Observer {{ $labels.peer }} is not connected, or lacks entries older than 5 s.",
        f"""
        max by (exchange, peer) (
          (exchange_node_observer_lag_seconds > {LAG_S_MAX:g}
            or exchange_node_observer_connected == 0)
          {_ON_LEADER}
        )
        """,
    ),
    Alert(
        "ExchangeSecondSiteLags", PAGE, "30s", "an-observer-or-the-second-site-is-behind",
        "all disks of the waiting site lack an entry that is older than 5 s",
        "A promotion of site {{ $labels.site }} would lose {{ $value | humanizeDuration }}.",
        f"""
        max by (exchange, site) (exchange_node_site_lag_seconds {_ON_LEADER}) > {LAG_S_MAX:g}
        """,
    ),
    Alert(
        "ExchangeSecondSiteCutOff", PAGE, "30s", "an-observer-or-the-second-site-is-behind",
        "no node of the waiting site reaches a voter",
        "No node of site {{ $labels.site }} reaches a voter.",
        "max by (exchange, site) (exchange_node_site_connected_nodes) == 0",
    ),
    Alert(
        "ExchangeWitnessSilent", PAGE, "1m", "the-witness-does-not-answer",
        "the witness does not answer the leader",
        "The witness does not answer the leader, so trading depends on the link between the sites.",
        f"max by (exchange) (exchange_node_witness_reachable {_ON_LEADER}) == 0",
    ),
    Alert(
        "ExchangePromotionBlocked", PAGE, "30s", "the-waiting-site-does-not-promote-itself",
        "automatic promotion is on, but no node of the waiting site would start it",
        "The waiting site does not promote itself. `exchange status` has the reason.",
        "min by (exchange) (exchange_node_promotion_blocked) == 1",
    ),
    Alert(
        "ExchangeNoSiteServes", PAGE, "1m", "no-site-or-both-sites-serve",
        "no watched site has a gateway that is ready",
        "No site that Prometheus watches has a gateway that serves clients.",
        f"""
        group by (exchange) (up{{job="exchange", site!=""}})
        unless on (exchange) {_SERVING_SITES}
        """,
    ),
    Alert(
        "ExchangeBothSitesServe", PAGE, "15s", "no-site-or-both-sites-serve",
        "both sites have a gateway that is ready",
        "Gateways of both sites serve clients.",
        f"count by (exchange) ({_SERVING_SITES}) > 1",
    ),
    Alert(
        "ExchangeWaitingProcessDown", TICKET, "5m", "a-process-is-down-or-not-ready",
        "a gateway, market data or the post-trade process of the waiting site does not answer",
        f"{_PROCESS} does not answer, so it would be missing after a promotion.",
        f'up{{job="exchange", optional=""}} == 0 and {_AT_WAITING_SITE}',
    ),
    Alert(
        "ExchangeSiteNotWatched", TICKET, "5m", "no-site-or-both-sites-serve",
        "the nodes name a site that no target has",
        "Prometheus has no gateway of site {{ $labels.site }} as a target.",
        'exchange:site_active:max unless on (exchange, site) up{job="exchange"}',
    ),
    Alert(
        "ExchangeEpochsDiffer", TICKET, "5m", "a-node-is-in-an-old-epoch",
        "a node has a lower epoch than another one",
        "{{ $labels.process }} is still in epoch {{ $value }}.",
        "exchange_node_epoch < on (exchange) group_left () max by (exchange) (exchange_node_epoch)",
    ),
    # --- partitions ---
    Alert(
        "ExchangeRelayDown", PAGE, "15s", "a-relay-is-down-or-behind",
        "the relay of a partition does not answer",
        "{{ $labels.process }} does not answer.",
        'up{job="exchange", kind="relay"} == 0',
    ),
    Alert(
        "ExchangeRelayBehind", PAGE, "30s", "a-relay-is-down-or-behind",
        "a partition with a leader has lacked messages of another one for more than 5 s",
        "Cash, common data and stops of another partition are {{ $value }} s late.",
        f"""
        min by (exchange) (exchange_relay_behind_seconds) > {BEHIND_S_MAX:g}
        and on (exchange) {_LED}
        """,
    ),
    Alert(
        "ExchangePartitionCompares", PAGE, "1m", "a-partition-compares-its-cash",
        "a partition has not read all others since its start, its outage or its restore",
        "No order is accepted until the cash and the halts of the other partitions are read.",
        f"max by (exchange) (exchange_node_uncompared_partitions {_ON_LEADER}) > 0",
    ),
    # --- disks ---
    Alert(
        "ExchangeOrdersRefused", PAGE, "0s", "a-disk-is-full",
        "a node has less free space than its reserve",
        "New orders are refused, because the disk of a node is nearly full.",
        "max by (exchange) (exchange_node_short_disks) > 0",
    ),
    Alert(
        "ExchangeDiskLow", PAGE, "10s", "a-disk-is-full",
        "a node has less free space than twice its reserve, or than four times its journal",
        "The disk of {{ $labels.process }} has only {{ $value | humanize1024 }}B free.",
        """
        exchange_node_disk_free_bytes < 2 * exchange_node_disk_reserve_bytes
        or exchange_node_disk_free_bytes < 4 * exchange_node_journal_size_bytes
        """,
    ),
    Alert(
        "ExchangeDiskFills", PAGE, "10m", "a-disk-is-full",
        "the trend of the last hour reaches the reserve within 4 hours",
        "At the rate of the last hour, {{ $labels.process }} refuses orders within 4 hours.",
        """
        predict_linear(exchange_node_disk_free_bytes[1h], 4 * 3600)
          < exchange_node_disk_reserve_bytes
        and exchange_node_disk_free_bytes offset 20m
        """,
    ),
    Alert(
        "ExchangeDiskSlow", TICKET, "10m", "a-disk-is-slow-or-hangs",
        "p99 of a node's journal writes is above 20 ms",
        "One journal write in 100 of {{ $labels.process }} takes {{ $value | humanizeDuration }}.",
        "histogram_quantile(0.99, rate(exchange_node_fsync_duration_seconds_bucket[5m])) > 0.02",
    ),
    # --- objectives ---
    # Seconds, not shares: just after the open, one failover is a large share of the trading time.
    Alert(
        "ExchangeUnavailable", PAGE, "0s", "the-exchange-was-unavailable",
        "orders were not answered for more than 5 s of an hour, and 0.4 s of the last 5 minutes",
        "Orders were not answered for {{ $value | humanizeDuration }} in the last hour. " + _CAUSE,
        f"""
        exchange:outage_seconds:increase1h > 14 * {_BUDGET} * 3600
        and exchange:outage_seconds:increase5m > 14 * {_BUDGET} * 300
        """,
    ),
    Alert(
        "ExchangeAvailabilityBudgetBurns", TICKET, "15m", "the-exchange-was-unavailable",
        "the availability is below 99.99 % both in 6 hours and in 3 days, which had more than 5 s "
        "of outage",
        "Orders were not answered for {{ $value | humanizeDuration }} in the last 3 days. "
        + _CAUSE,
        f"""
        exchange:outage_seconds:increase3d > 5
        and exchange:availability:ratio3d < {AVAILABILITY}
        and exchange:availability:ratio6h < {AVAILABILITY}
        """,
    ),
    Alert(
        "ExchangeAnswersSlow", PAGE, "2m", "answers-are-slow",
        "more than 14 % of the answers were late, both in 5 minutes and in an hour",
        "{{ $value | humanizePercentage }} of the answers take more than 10 ms.",
        """
        exchange:late_answers:ratio_rate5m > 14 * 0.01
        and exchange:late_answers:ratio_rate1h > 14 * 0.01
        and exchange:answers:rate1h * 3600 > 100
        """,
    ),
    Alert(
        "ExchangeAnswerBudgetBurns", TICKET, "15m", "answers-are-slow",
        "more than 6 % of the answers were late, both in 30 minutes and in 6 hours",
        "{{ $value | humanizePercentage }} of the answers take more than 10 ms.",
        """
        exchange:late_answers:ratio_rate30m > 6 * 0.01
        and exchange:late_answers:ratio_rate6h > 6 * 0.01
        and exchange:answers:rate6h * 6 * 3600 > 100
        """,
    ),
    Alert(
        "ExchangeWebAnswersSlow", PAGE, "2m", "answers-are-slow",
        "more than 14 % of the web gateways' answers were late, both in 5 minutes and in an hour",
        "{{ $value | humanizePercentage }} of the web gateways' answers take more than 50 ms.",
        """
        exchange:late_web_answers:ratio_rate5m > 14 * 0.01
        and exchange:late_web_answers:ratio_rate1h > 14 * 0.01
        and exchange:web_answers:rate1h * 3600 > 100
        """,
    ),
    Alert(
        "ExchangeWebAnswerBudgetBurns", TICKET, "15m", "answers-are-slow",
        "more than 6 % of the web gateways' answers were late, both in 30 minutes and in 6 hours",
        "{{ $value | humanizePercentage }} of the web gateways' answers take more than 50 ms.",
        """
        exchange:late_web_answers:ratio_rate30m > 6 * 0.01
        and exchange:late_web_answers:ratio_rate6h > 6 * 0.01
        and exchange:web_answers:rate6h * 6 * 3600 > 100
        """,
    ),
    Alert(
        "ExchangeFailoverSlow", TICKET, "0s", "the-leader-changes-often",
        "a gateway was without a leader for more than 1 s in the last 15 minutes",
        "A gateway was without a leader for more than 1 s.",
        """
        max by (exchange) (
          increase(exchange_gateway_leaderless_seconds_count[15m])
          - ignoring (le) increase(exchange_gateway_leaderless_seconds_bucket{le="1.0"}[15m])
        ) > 0.5
        """,
    ),
    # --- gateways and market data ---
    Alert(
        "ExchangeInternalError", PAGE, "0s", "a-process-reports-an-internal-error",
        "a bug has cost a message, a session or a part of a process in the last hour",
        f"{_PROCESS} has had an internal error. Its log says what was affected.",
        "time() - (exchange_internal_error_timestamp_seconds > 0) < 3600",
    ),
    Alert(
        "ExchangeGatewayDiskFull", PAGE, "0s", "a-disk-is-full",
        "the disk of a gateway is full, and the gateway writes into its reserve",
        f"The disk of {_PROCESS} is full. It stops when its reserve is used up.",
        "exchange_gateway_disk_full == 1",
    ),
    Alert(
        "ExchangeProcessDown", PAGE, "15s", "a-process-is-down-or-not-ready",
        "the witness, or a gateway or a market-data process of the active site, does not answer, "
        "and no spare serves in its place",
        f"{_PROCESS} does not answer.",
        f"""
        up{{job="exchange", kind!~"node|posttrade|relay", optional=""}} == 0
        unless {_AT_WAITING_SITE}
        unless {_OF_SERVED_PAIR}
        """,
    ),
    Alert(
        "ExchangeProcessNotReady", PAGE, "1m", "a-process-is-down-or-not-ready",
        "although there is a leader, a gateway or the market-data process of the active site is "
        "not ready, a process of that site waits for its site, or both processes of a pair wait",
        f"{_PROCESS} runs, but serves no clients.",
        f"""
        (
          exchange_gateway_ready{{optional=""}} == 0
          or exchange_marketdata_ready == 0 or exchange_process_waits
          or (exchange_spare_ready unless {_OF_SERVED_PAIR})
        )
        and on (exchange) {_LED}
        unless {_AT_WAITING_SITE}
        """,
    ),
    # A fixed target is also down while it is scaled down. A pod is a target only while it exists.
    Alert(
        "ExchangeOptionalGatewayFails", TICKET, "15m", "a-process-is-down-or-not-ready",
        "although there is a leader, a web gateway that an autoscaler has started is not ready",
        f"{_PROCESS} was started, but serves no clients.",
        f"""
        (exchange_gateway_ready{{optional="true"}} == 0 or up{{optional="true", pod!=""}} == 0)
        and on (exchange) {_LED}
        unless {_AT_WAITING_SITE}
        """,
    ),
    Alert(
        "ExchangeNoSpare", PAGE, "5m", "a-process-has-no-spare",
        "one process of a pair serves, and the other does not answer or cannot take over",
        "{{ $labels.pair }} has no spare, so one more failure stops it.",
        f"exchange:ready_spares:count == 0 and on (exchange) {_LED}",
    ),
    Alert(
        "ExchangeSpareDoubtsSessions", TICKET, "1m", "a-process-has-no-spare",
        "a FIX spare cannot prove the sequence numbers of a session",
        f"If {_PROCESS} takes over, {{{{ $value }}}} FIX clients must reset their numbers.",
        "exchange_spare_doubted_sessions > 0",
    ),
    Alert(
        "ExchangeFeedLineSilent", TICKET, "5m", "a-feed-line-is-silent",
        "the feed advances, but nothing arrives on one line",
        f"{_PROCESS} receives nothing on line {{{{ $labels.line }}}}.",
        """
        rate(exchange_marketdata_line_datagrams_total[1m]) == 0
        and on (exchange) max by (exchange) (rate(exchange_marketdata_next_sequence_number[1m])) > 0
        and on (exchange) exchange:nodes:count > 1
        """,
    ),
    # --- the post-trade process ---
    Alert(
        "ExchangeReaderDown", PAGE, "15s", "a-reader-is-stopped-or-behind",
        "the post-trade process does not answer, and no spare serves in its place",
        "The post-trade process does not answer, so its records fall behind.",
        f"""
        up{{job="exchange", kind="posttrade"}} == 0
        unless {_AT_WAITING_SITE}
        unless {_OF_SERVED_PAIR}
        """,
    ),
    Alert(
        "ExchangeReaderWaits", PAGE, "1m", "a-reader-is-stopped-or-behind",
        "a consumer of the post-trade process cannot write",
        f"The consumer {{{{ $labels.part }}}} of {_PROCESS} cannot write.",
        f"""
        exchange_posttrade_waits == 1 and on (exchange) {_LED}
        unless {_UNREADY_SPARE}
        """,
    ),
    # Positions are compared and not subtracted, because numbers jump at a restore. The archive's
    # position advances only with each of its parts.
    Alert(
        "ExchangeReaderLags", PAGE, "2m", "a-reader-is-stopped-or-behind",
        "a consumer other than the archive lacks an event that is older than a minute",
        f"The consumer {{{{ $labels.part }}}} of {_PROCESS} is more than a minute behind.",
        f"""
        exchange_posttrade_event_seq{{part!="archive"}}
          < on (exchange) group_left () max by (exchange) (exchange_node_event_seq offset 1m)
        unless {_UNREADY_SPARE}
        """,
    ),
    Alert(
        "ExchangeArchiveWaits", TICKET, "5m", "the-archive-waits",
        "the archive is silent, or far behind for the nodes' disks",
        "The nodes keep events that the archive lacks, so their disks fill.",
        "max by (exchange) (exchange_node_archive_warning) == 1",
    ),
    Alert(
        "ExchangeEventsAreHeld", TICKET, "5m", "the-nodes-hold-events-for-the-store",
        "the store or the ledger is silent or far behind, or a node has deleted its next events",
        "The nodes keep or have deleted events that the consumer {{ $labels.part }} lacks.",
        "max by (exchange, part) (exchange_node_hold_warning) == 1",
    ),
    Alert(
        "ExchangeLedgerDiffers", PAGE, "0s", "the-ledger-differs",
        "the ledger of clearing differs from the accounts",
        "The clearing ledger differs from the accounts in {{ $value }} balances.",
        "exchange_posttrade_differences > 0",
    ),
    Alert(
        "ExchangeLedgerIncomplete", PAGE, "1m", "the-ledger-lacks-events",
        "the ledger of clearing lacks events",
        "The clearing ledger lacks events, so it does not know all fails and loans.",
        "exchange_posttrade_is_incomplete == 1",
    ),
    Alert(
        "ExchangeDeadLetters", TICKET, "0s", "messages-were-not-delivered",
        "the bridge to Kafka has published a dead letter in the last hour",
        "The bridge to Kafka has published events as dead letters.",
        "delta(exchange_posttrade_dead_letters[1h]) > 0",
    ),
    Alert(
        "ExchangeMailWaits", TICKET, "1m", "messages-were-not-delivered",
        "the mail server is away, or refuses mail",
        "Mail waits. `exchange status` has the answer of the mail server.",
        "exchange_posttrade_mail_waits == 1",
    ),
    Alert(
        "ExchangeNotificationsFail", TICKET, "0s", "messages-were-not-delivered",
        "a notification was given up in the last hour",
        "Notifications have failed after their last attempt.",
        "increase(exchange_posttrade_given_up_total[1h]) > 0",
    ),
    Alert(
        "ExchangeAccessLogIncomplete", TICKET, "0s", "the-access-log-is-incomplete",
        "in the last hour, a web gateway could not write its access log, lost lines of it, or "
        "removed a file before its time",
        f"The access log of {_PROCESS} is incomplete.",
        """
        increase(exchange_web_access_write_errors_total[1h]) > 0
        or increase(exchange_web_access_lines_lost_total[1h]) > 0
        or increase(exchange_web_access_files_removed_early_total[1h]) > 0
        """,
    ),
    # --- the business ---
    Alert(
        "ExchangeNoFills", TICKET, "10m", "orders-are-rejected-or-do-not-trade",
        "an instrument is in continuous trading, and 5 minutes had more than 100 orders and no "
        "trade",
        "Orders arrive in continuous trading, but none trades.",
        """
        sum by (exchange) (increase(exchange_orders_total{outcome="accepted"}[5m])) > 100
        and sum by (exchange) (increase(exchange_trades_total[5m])) == 0
        and max by (exchange) (exchange_marketdata_instruments{state="trading"}) > 0
        """,
    ),
    Alert(
        "ExchangeManyRejections", TICKET, "5m", "orders-are-rejected-or-do-not-trade",
        "5 minutes had more than 100 orders, and most of them were rejected",
        "{{ $value | humanizePercentage }} of the new orders are rejected.",
        """
        sum by (exchange) (rate(exchange_orders_total{outcome="rejected"}[5m]))
          / sum by (exchange) (rate(exchange_orders_total[5m])) > 0.5
        and sum by (exchange) (increase(exchange_orders_total[5m])) > 100
        """,
    ),
    Alert(
        "ExchangeMarginCallsOpen", TICKET, "1h", "margin-calls-stay-open",
        "an account has a margin call",
        "Margin calls have been open for an hour; now there are {{ $value }}.",
        "max by (exchange) (exchange_node_open_calls) > 0",
    ),
    Alert(
        "ExchangeDebtsNotCovered", TICKET, "5m", "a-debt-is-not-covered",
        "an account owes more from settlement than it can pay",
        "{{ $value }} accounts owe money from settlement that they cannot pay.",
        "exchange_posttrade_debtors > 0",
    ),
    Alert(
        "ExchangeMarksFarFromMarket", TICKET, "15m", "a-mark-is-far-from-the-market",
        "a mark is far from the last price or from the other venues",
        "The marks of {{ $value }} instruments are far from the market.",
        "max by (exchange) (exchange_node_far_marks) > 0",
    ),
    Alert(
        "ExchangeChildWithoutAnswer", PAGE, "10s", "a-child-has-no-answer",
        "a child order at another venue is overdue",
        "{{ $value }} child orders at other venues wait for an operator.",
        f"max by (exchange) (exchange_node_overdue_children {_ON_LEADER}) > 0",
    ),
    Alert(
        "ExchangeVenueReportRefused", PAGE, "0s", "a-child-has-no-answer",
        "a venue's report was not booked in the last 10 minutes",
        "A venue has reported a fill that is not booked.",
        """
        max by (exchange) (exchange_node_refused_venue_reports_total)
          > max by (exchange) (
            max_over_time(exchange_node_refused_venue_reports_total[1h] offset 10m)
          )
        """,
    ),
    Alert(
        "ExchangeVenueAway", TICKET, "5m", "a-child-has-no-answer",
        "the prices of a venue do not count",
        "The prices of {{ $value }} other venues cannot be used.",
        f"max by (exchange) (exchange_node_unusable_venues {_ON_LEADER}) > 0",
    ),
    # --- upkeep ---
    Alert(
        "ExchangeCertificateExpires", TICKET, "0s", "certificates-expire",
        "a certificate or its certificate authority expires within 30 days",
        "{{ $labels.file }} expires in {{ $value | humanizeDuration }}.",
        """
        min by (exchange, file) (exchange_certificate_expiry_timestamp_seconds) - time()
          < 30 * 86400
        """,
    ),
    Alert(
        "ExchangeCertificateExpiresSoon", PAGE, "0s", "certificates-expire",
        "a certificate or its certificate authority expires within 3 days",
        "{{ $labels.file }} expires in {{ $value | humanizeDuration }}.",
        """
        min by (exchange, file) (exchange_certificate_expiry_timestamp_seconds) - time()
          < 3 * 86400
        """,
    ),
    Alert(
        "ExchangeVersionsDiffer", TICKET, "2h", "upgrade",
        "processes run different versions or rules",
        "The processes run {{ $value }} different versions.",
        "count by (exchange) (count by (exchange, version, rules) (exchange_build_info)) > 1",
    ),
    Alert(
        "ExchangeUpgradeUnfinished", TICKET, "2h", "upgrade",
        "all nodes know newer rules than the active ones",
        "All nodes know rules {{ $value }}, and the exchange still runs under older ones.",
        """
        min by (exchange) (exchange_node_newest_rules)
          > max by (exchange) (exchange_node_active_rules)
        """,
    ),
    Alert(
        "ExchangeNotWatched", PAGE, "1m", "prometheus-has-no-targets",
        "Prometheus has no target of any exchange",
        "Prometheus has no target of an exchange, so no other alert can fire.",
        'absent(up{job="exchange"})',
    ),
)
# fmt: on

SUPERSEDED: Final = {
    "ExchangeMajorityLost": (
        "ExchangeNoLeader",
        "ExchangeNodeDown",
        "ExchangeNoSiteServes",
        "ExchangeUnavailable",
    ),
    "ExchangeSecondSiteCutOff": ("ExchangeSecondSiteLags", "ExchangeObserverLags"),
    "ExchangeOrdersRefused": ("ExchangeDiskFills", "ExchangeUnavailable"),
    "ExchangeAnswersSlow": ("ExchangeAnswerBudgetBurns",),
    "ExchangeWebAnswersSlow": ("ExchangeWebAnswerBudgetBurns",),
    "ExchangeUnavailable": ("ExchangeAvailabilityBudgetBurns",),
}
"""While the first alert fires, Alertmanager does not send the others for the same partition."""


class RecordingRule(TypedDict):
    record: str
    expr: str


AlertRule = TypedDict(
    "AlertRule",
    {
        "alert": str,
        "expr": str,
        "for": str,
        "labels": dict[str, str],
        "annotations": dict[str, str],
    },
)


class RuleGroup(TypedDict):
    name: str
    interval: NotRequired[str]
    rules: list[RecordingRule | AlertRule]


class RuleFile(TypedDict):
    groups: list[RuleGroup]


def rule_file(runbooks: str = RUNBOOKS) -> RuleFile:
    """The content of the rule file. `runbooks` is the address of docs/operate/runbooks.md. One
    group has all rules, so an alert sees the recordings of the same moment."""
    rules: list[RecordingRule | AlertRule] = [
        {"record": name, "expr": _by_partition(_tidy(query))} for name, query in _recordings()
    ]
    for alert in ALERTS:
        query, summary = _tidy(alert.query), alert.summary
        if not alert.name.startswith(_OF_ALL_PARTITIONS):
            query, summary = _by_partition(query), _PARTITION + summary
        annotations = {"summary": summary, "runbook_url": f"{runbooks}#{alert.runbook}"}
        rules.append(
            {
                "alert": alert.name,
                "expr": query,
                "for": alert.holds,
                "labels": {"severity": alert.severity},
                "annotations": annotations,
            }
        )
    return {"groups": [{"name": "exchange", "rules": rules}]}


def _by_partition(query: str) -> str:
    """A label that no series has does not change a result."""
    return re.sub(r"\b(by|on) \(exchange\b", r"\g<0>, partition", query)


def _tidy(query: str) -> str:
    return textwrap.dedent(query).strip()
