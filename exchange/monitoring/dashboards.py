"""The dashboards for Grafana.

In a query, `@` stands for the selector of the chosen exchange, and `~` for the range of a rate.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from replicated_exchange.cluster.tools.topology import LAG_S_MAX
from replicated_exchange.exchange.config.process_table import PROCESSES
from replicated_exchange.exchange.monitoring import grafana
from replicated_exchange.exchange.monitoring.rules import AVAILABILITY, seconds_in

_SOURCE: Final = {"type": "prometheus", "uid": "${datasource}"}
_COLUMNS: Final = 24
_GRAPH, _FIGURE, _STATES, _TABLE = "timeseries", "stat", "state-timeline", "table"
_SIZES: Final = {_GRAPH: (12, 8), _FIGURE: (4, 4), _STATES: (12, 8), _TABLE: (24, 6)}
_ALERT_COLUMNS: Final = ("alertname", "severity", "process", "pair", "site", "peer", "part")


class Panel(NamedTuple):
    """`queries` are by their legend, and `unit` is one of Grafana's. A `figure` shows one number,
    which is red outside the range `good`. `words` replace the values 0 and 1."""

    title: str
    unit: str
    queries: dict[str, str]
    description: str = ""
    kind: str = _GRAPH
    good: tuple[float | None, float | None] = (None, None)
    words: tuple[str, ...] = ()
    decimals: int | None = None


def _figure(
    title: str,
    unit: str,
    query: str,
    description: str = "",
    *,
    least: float | None = None,
    below: float | None = None,
) -> Panel:
    return Panel(title, unit, {"": query}, description, _FIGURE, (least, below))


def _yes_or_no(title: str, query: str, description: str = "") -> Panel:
    return _figure(title, "none", query, description, least=1)._replace(words=("no", "yes"))


def _states(title: str, queries: dict[str, str], *words: str, is_0_bad: bool = False) -> Panel:
    good = (1 if is_0_bad else None, None)
    return Panel(title, "none", queries, kind=_STATES, good=good, words=words)


def _each(query: str) -> dict[str, str]:
    return {"{{process}}": query}


def _at_sites(query: str) -> dict[str, str]:
    return {"{{process}} {{site}}": query}


def _of_gateways(query: str, protocols: str = "fix ouch") -> str:
    """The union of a query for each protocol, whose name replaces PROTOCOL."""
    return " or ".join(query.replace("PROTOCOL", each) for each in protocols.split())


def _p99(histogram: str) -> dict[str, str]:
    return _each(f"histogram_quantile(0.99, rate({histogram}_bucket{{@}}[~]))")


def _of_leader(gauge: str, label: str = "") -> str:
    leads = "and on (process) exchange_node_is_leader{@} == 1"
    return f"max by ({label}) (exchange_node_{gauge}{{@}} {leads})"


def _total(counter: str) -> str:
    return f"sum(rate({counter}{{@}}[~]))"


def _in_range(series: str, labels: str = "@") -> str:
    return f"increase({series}{{{labels}}}[$__range])"


_ANSWERS: Final = "exchange_PROTOCOL_answer_seconds"
_PART: Final = "{{process}}, {{part}}"
_LINE: Final = "{{process}}, line {{line}}"
_LEADERLESS: Final = "exchange_gateway_leaderless_seconds"
_ANSWER_RATES: Final = _of_gateways(f"rate({_ANSWERS}_bucket{{@}}[~])")
_TIMELY: Final = _of_gateways(_in_range(f"{_ANSWERS}_bucket", '@, le="0.01"'))
_TIMELY_SHARE: Final = f"sum({_TIMELY}) / sum({_of_gateways(_in_range(f'{_ANSWERS}_count'))})"
_FIRING: Final = (
    f'group by ({", ".join(_ALERT_COLUMNS)}) (ALERTS{{@, alertstate="firing"}})'
    ' or on () label_replace(vector(1), "alertname", "none", "", "")'
)
_WITH_SPARES: Final = "|".join(kind.name for kind in PROCESSES if kind.spare_ports)
_SPARES: Final = (
    "exchange:ready_spares:count{@} or on (site, pair) 0 * label_replace("
    f'up{{@, kind=~"{_WITH_SPARES}", process!~".+-spare"}}, "pair", "$1", "process", "(.+)")'
)
_OUTAGE, _TRADING = (seconds_in(what, "$__range", "{@}") for what in ("outage", "trading"))
_OUTAGE_SHARE: Final = f"{_OUTAGE} / ({_TRADING} > 0)"
_CAUSES: Final = (
    "max by (cause) (exchange_node_outage_seconds_total{@}"
    " and on (process) exchange_node_uncounted_seconds{@} == 0)"
)
_WEB_TIMELY_SHARE: Final = "sum({}) / sum({})".format(
    _in_range("exchange_web_answer_seconds_bucket", '@, le="0.05"'),
    _in_range("exchange_web_answer_seconds_count"),
)
_PERIODS: Final = _in_range(f"{_LEADERLESS}_count")


def _periods_above(edge: str) -> str:
    shorter = _in_range(f"{_LEADERLESS}_bucket", f'@, le="{edge}"')
    return f"round(max({_PERIODS} - ignoring (le) {shorter}))"


# fmt: off
DASHBOARDS: Final = {
    "objectives": ("Exchange: objectives", (
        _figure("Firing alerts", "none", 'count(ALERTS{@, alertstate="firing"}) or vector(0)',
                below=1),
        _figure("Nodes that may still fail", "none", "exchange:spare_nodes:count{@}", least=1),
        _figure("Answers within 10 ms", "percentunit", _TIMELY_SHARE,
                "FIX and OUCH, in the chosen period. The objective is 99 %.", least=0.99),
        _figure("Error budget left", "percentunit", f"1 - (1 - {_TIMELY_SHARE}) / 0.01",
                "Of the 1 % of answers that may be late, in the chosen period.", least=0),
        _figure("Failovers above 250 ms", "none", _periods_above("0.25"),
                "At the gateway that saw most of them. The objective is 1 in 100.", below=1),
        _figure("Failovers above 1 s", "none", _periods_above("1.0"), below=1),
        _figure("Availability", "percentunit", f"1 - {_OUTAGE_SHARE}",
                "The share of the trading time in which orders were answered, in the chosen "
                "period. The objective is 99.99 %.", least=AVAILABILITY)._replace(decimals=4),
        _figure("Outage", "s", _OUTAGE),
        _figure("Trading time", "s", _TRADING),
        _figure("Outage budget left", "s", f"{1 - AVAILABILITY:.4f} * {_TRADING} - {_OUTAGE}",
                "Of the 0.01 % of the trading time in the chosen period.", least=0),
        _figure("Web answers within 50 ms", "percentunit", _WEB_TIMELY_SHARE,
                "Orders, changes and cancels. The objective is 99 %.", least=0.99),
        _figure("Web error budget left", "percentunit", f"1 - (1 - {_WEB_TIMELY_SHARE}) / 0.01",
                least=0),
        Panel("Details of the firing alerts", "none", {"": _FIRING},
              "docs/reference/metrics.md has the runbook of each.", _TABLE),
        Panel("Outage by cause, in total", "s", {"{{cause}}": _CAUSES},
              "Each step is an outage. The time without a leader appears when it ends."),
        Panel("Response time of the web gateways", "s", {
            f"{legend}, p{percent}": f"histogram_quantile({percent / 100}, "
                                     f"sum by (le) (rate(exchange_web_{name}_bucket{{@}}[~])))"
            for legend, name in (("orders", "answer_seconds"), ("reads", "read_seconds"))
            for percent in (50, 99)
        }),
        Panel("Response time", "s", {
            f"p{percent}": f"histogram_quantile({percent / 100}, sum by (le) ({_ANSWER_RATES}))"
            for percent in (50, 90, 99)
        }, "The slowest answer of each session and batch, at the FIX and OUCH gateways."),
        Panel("Burn rate of the error budget", "none", {
            window: f"exchange:late_answers:ratio_rate{window}{{@}} / 0.01"
            for window in ("5m", "1h", "6h")
        }, "At 1, the errors use exactly the budget. Above 14 for both 5m and 1h, an alert pages."),
        Panel("Time without a leader", "s", _each(f"increase({_LEADERLESS}_sum{{@}}[~])"),
              "As each gateway saw it. A period counts when it ends."),
        Panel("Leader changes", "none", {
            "in 15 minutes": "round(max(increase(exchange_node_leader_changes_total{@}[15m])))",
        }, "Compare them with the two panels below, which show the usual causes."),
        Panel("Delay of the event loop, p99", "s", _p99("exchange_node_loop_delay_seconds")),
        Panel("Journal writes, p99", "s", _p99("exchange_node_fsync_duration_seconds")),
        Panel("Clock error", "s", _each("exchange_node_clock_error_seconds{@}"),
              "Against the cluster's time. The objective is 100 us."),
        _states("Processes", _at_sites('up{@, job="exchange"}'), "down", "answers", is_0_bad=True),
        _states("Which process of a pair serves",
                _at_sites("exchange:pair_serving:up{@} or 0 * exchange:paired:up{@}"),
                "does not serve", "serves"),
        _states("Spares", {"{{pair}} {{site}}": _SPARES}, "no spare", "ready"),
    )),
    "business": ("Exchange: business", (
        _figure("Orders", "short", f"round(sum({_in_range('exchange_orders_total')}))"),
        _figure("Trades", "short", f"round(sum({_in_range('exchange_trades_total')}))"),
        _figure("Shares traded", "short",
                f"round(sum({_in_range('exchange_traded_shares_total')}))"),
        _figure("Value traded", "short", f"sum({_in_range('exchange_traded_value_total')})"),
        _figure("Orders in the books", "short", "max(exchange_marketdata_orders{@})"),
        _figure("Open margin calls", "none", "max(exchange_node_open_calls{@})", below=1),
        Panel("Orders per second", "short", {
            "{{outcome}}": "sum by (outcome) (rate(exchange_orders_total{@}[~]))",
            "canceled": _total("exchange_order_cancels_total"),
            "replaced": _total("exchange_order_replaces_total"),
        }),
        Panel("Trades per second", "short", {
            "trades": _total("exchange_trades_total"),
            "busted": _total("exchange_busted_trades_total"),
        }),
        Panel("Fill rate", "percentunit", {
            "fill rate": f"{_total('exchange_executed_orders_total')}"
                         ' / sum(rate(exchange_orders_total{@, outcome="accepted"}[~]))',
        }, "Orders with a first execution, per order accepted. An auction can exceed 100 %."),
        Panel("Rejections per second", "short", {
            "{{reason}}": "sum by (reason) (rate(exchange_rejections_total{@}[~])) > 0",
            "cancel or replace": _total("exchange_cancel_rejections_total"),
        }),
        Panel("Margin calls", "none", {
            "open": "max(exchange_node_open_calls{@})",
            "new": "round(increase(exchange:margin_calls:max{@}[~]))",
        }),
        Panel("Instruments", "none",
              {"{{state}}": "max by (state) (exchange_marketdata_instruments{@})"}),
    )),
    "nodes": ("Exchange: nodes", (
        _states("Leader", _each("exchange_node_is_leader{@}"), "follows", "leads"),
        Panel("Commands per second", "short",
              _each("rate(exchange_node_executed_commands_total{@}[~])")),
        Panel("Proposal to commit, p99", "s", _p99("exchange_node_commit_duration_seconds")),
        Panel("Applying a log entry, p99", "s", _p99("exchange_node_apply_duration_seconds")),
        Panel("Journal writes, p99", "s", _p99("exchange_node_fsync_duration_seconds")),
        Panel("Delay of the event loop, p99", "s", _p99("exchange_node_loop_delay_seconds")),
        Panel("Log entries that a follower lacks", "short",
              {"node-{{peer}}": "max by (peer) (exchange_node_peer_lag_entries{@})"}),
        Panel("Log entries not yet on disk", "short",
              _each("exchange_node_last_log_index{@} - exchange_node_durable_index{@}")),
        Panel("Free disk above the reserve", "bytes",
              _each("exchange_node_disk_free_bytes{@} - exchange_node_disk_reserve_bytes{@}"),
              "New orders are refused when one node is below 0."),
        Panel("Journal since the last snapshot", "bytes",
              _each("exchange_node_journal_growth_bytes{@}"), "A restart replays this part."),
        Panel("Commands that run in Python", "percentunit",
              _each("rate(exchange_node_python_commands_total{@}[~])"
                    " / rate(exchange_node_executed_commands_total{@}[~])")),
        Panel("Processes by version", "none", {
            "{{version}}, rules {{rules}}": "count by (version, rules) (exchange_build_info{@})",
        }),
    )),
    "sites": ("Exchange: observers and sites", (
        _figure("Epoch", "none", "max(exchange_node_epoch{@})", "It rises when the voters change."),
        _figure("Active rules version", "none", "max(exchange_node_active_rules{@})"),
        _figure("Voters", "none", "exchange:nodes:count{@}"),
        _figure("Observers that answer", "none", "sum(exchange_node_is_observer{@})"),
        _figure("Lag of the second site", "s", _of_leader("site_lag_seconds"),
                "What a promotion would lose now. Empty without a second site.", below=LAG_S_MAX),
        _yes_or_no("The witness answers", _of_leader("witness_reachable"),
                   "Empty without a witness."),
        Panel("Lag of each observer", "s",
              {"node-{{peer}}": _of_leader("observer_lag_seconds", "peer")},
              "The age of the oldest committed entry that its disk lacks."),
        Panel("Entries that an observer's disk lacks", "short",
              {"node-{{peer}}": _of_leader("observer_lag_entries", "peer")}),
        Panel("Lag of the waiting site", "s", {"{{site}}": _of_leader("site_lag_seconds", "site")}),
        _states("Sites", {"{{site}}": _of_leader("site_active", "site")}, "waits", "active"),
        Panel("Time for which a voter may still take orders", "s",
              _each("exchange_node_lease_seconds{@}"),
              "Each answer of the witness or of the other site renews it."),
        Panel("Epoch of each node", "none", _each("exchange_node_epoch{@}")),
        _states("Gateways of each site", _at_sites(
            "exchange_gateway_ready{@} or 0 * exchange_process_waits{@, kind=~\"gateway-.*\"}"
        ), "serves nobody", "serves"),
    )),
    "gateways": ("Exchange: gateways", (
        _states("Gateways", _at_sites("exchange_gateway_ready{@}"), "not ready", "ready",
                is_0_bad=True),
        Panel("Sessions logged on", "none", _each(
            _of_gateways("exchange_PROTOCOL_sessions_active{@}", "fix ouch fix_market_data"))),
        Panel("Messages and requests received per second", "short", _each(
            _of_gateways("rate(exchange_PROTOCOL_messages_in_total{@}[~])")
            + " or rate(exchange_web_requests_total{@}[~])")),
        Panel("Messages sent per second", "short", _each(_of_gateways(
            "rate(exchange_PROTOCOL_messages_out_total{@}[~])", "fix ouch fix_market_data"))),
        Panel("Response time, p99", "s", _each(_of_gateways(
            f"histogram_quantile(0.99, rate({_ANSWERS}_bucket{{@}}[~]))", "fix ouch web"))),
        Panel("Round trip to the cluster, mean", "s",
              _each("rate(exchange_gateway_cluster_seconds_sum{@}[~])"
                    " / rate(exchange_gateway_cluster_seconds_count{@}[~])")),
        Panel("Refused by a rate limit, per second", "short",
              _each("rate(exchange_fix_over_limit_total{@}[~])"
                    " or rate(exchange_web_refused_total{@}[~])")),
        Panel("Reading paused, per second", "short",
              _each(_of_gateways("rate(exchange_PROTOCOL_pauses_total{@}[~])")),
              "A gateway stops reading from a client while too many commands wait."),
        Panel("Disconnects", "none", _each(_of_gateways(
            "round(increase(exchange_PROTOCOL_disconnects_total{@}[~]))",
            "fix ouch fix_market_data"))),
        Panel("Web requests with an error, per second", "short",
              _each("rate(exchange_web_errors_total{@}[~])")),
    )),
    "readers": ("Exchange: market data and post-trade", (
        _yes_or_no("Books are ready", "min(exchange_marketdata_ready{@})"),
        _figure("Feed messages missing", "short", "max(exchange_marketdata_missing_messages{@})",
                below=1),
        _figure("Parts that wait", "none", "sum(exchange_posttrade_waits{@})", below=1),
        _figure("Ledger differences", "none", "max(exchange_posttrade_differences{@})", below=1),
        _figure("Open fails", "none", "max(exchange_posttrade_fails{@})"),
        _figure("Dead letters", "none", "max(exchange_posttrade_dead_letters{@}) or vector(0)"),
        Panel("Events that a part is behind", "short", {_PART: "exchange_posttrade_behind{@}"},
              "A part that waits reads nothing, so its figure stands still."),
        Panel("Failed attempts of a part", "none",
              {_PART: "round(increase(exchange_posttrade_failures_total{@}[~]))"}),
        Panel("Feed messages per second", "short",
              {_LINE: "rate(exchange_marketdata_line_received_total{@}[~])"}),
        Panel("Feed messages lost per second", "short", {
            _LINE: "rate(exchange_marketdata_line_missed_total{@}[~])",
            "on both lines": _total("exchange_marketdata_filled_messages_total"),
        }),
        Panel("Clients of market data", "none", {
            "feed over TCP, {{state}}": "sum by (state) (exchange_marketdata_itch_readers{@})",
            "WebSocket": "sum(exchange_marketdata_tick_readers{@})",
            "GLIMPSE": "sum(exchange_marketdata_glimpse_connections{@})",
        }),
        Panel("Kept for the archive", "bytes", _each("exchange_node_archive_backlog_bytes{@}"),
              "Empty without an archive."),
    )),
}
_PARTITION: Final = "partition {{partition}}"
_OF_PARTITIONS: Final = (
    _states("Leaders", {_PARTITION: "max by (partition) (exchange_node_has_leader{@})"
                                    ' or 0 * max by (partition) (up{@, kind="node"})'},
            "no leader", "has a leader", is_0_bad=True),
    _states("Relays", {_PARTITION + " {{process}}": 'up{@, kind="relay"}'}, "down", "answers",
            is_0_bad=True),
    Panel("Orders per second", "short",
          {_PARTITION: "sum by (partition) (rate(exchange_orders_total{@}[~]))"}),
    Panel("Trades per second", "short",
          {_PARTITION: "sum by (partition) (rate(exchange_trades_total{@}[~]))"}),
    Panel("Lag of the relays", "s",
          {_PARTITION: "min by (partition) (exchange_relay_behind_seconds{@})"},
          "The time since the partition last had all messages of the others."),
    Panel("Relayed messages per second", "short",
          {_PARTITION: "max by (partition) (rate(exchange_relay_messages_total{@}[~]))"},
          "An order that its part can pay for causes none."),
    Panel("Partitions whose cash or halts must be read", "none",
          {_PARTITION: "max by (partition) (exchange_node_uncompared_partitions{@})"},
          "Above 0, the partition takes no orders."),
)
# fmt: on


def dashboards(*, has_partitions: bool = False) -> Iterator[tuple[str, grafana.Dashboard]]:
    """The name and the JSON model of each dashboard. With partitions, one compares them, and each
    other shows the chosen one."""
    for name, (title, panels) in DASHBOARDS.items():
        shown = tuple(map(_of_one_partition, panels)) if has_partitions else panels
        yield name, _dashboard(name, title, shown, chooses_partition=has_partitions)
    if has_partitions:
        yield "partitions", _dashboard("partitions", "Exchange: partitions", _OF_PARTITIONS)


def _of_one_partition(panel: Panel) -> Panel:
    """The alerts of all partitions stay in view."""
    queries = {
        legend: query.replace("@", '@, partition="$partition"')
        if "ALERTS" not in query
        else query.replace("alertname, ", "alertname, partition, ")
        for legend, query in panel.queries.items()
    }
    return panel._replace(queries=queries)


def _dashboard(
    name: str, title: str, panels: tuple[Panel, ...], *, chooses_partition: bool = False
) -> grafana.Dashboard:
    variables: list[grafana.Variable] = [
        {"name": "datasource", "label": "Source", "type": "datasource", "query": "prometheus"},
        _variable("exchange", 'label_values(up{job="exchange"}, exchange)'),
    ]
    if chooses_partition:
        query = 'label_values(up{exchange="$exchange"}, partition)'
        variables.append(_variable("partition", query))
    return {
        "uid": f"exchange-{name}",
        "title": title,
        "tags": ["exchange"],
        "schemaVersion": 39,
        "editable": False,
        "graphTooltip": 1,
        "refresh": "10s",
        "time": {"from": "now-1h", "to": "now"},
        "links": [
            {
                "type": "dashboards",
                "title": "Exchange",
                "tags": ["exchange"],
                "includeVars": True,
                "keepTime": True,
            }
        ],
        "templating": {"list": variables},
        "panels": list(_laid_out(panels)),
    }


def _variable(name: str, query: str) -> grafana.Variable:
    return {
        "name": name,
        "label": name.capitalize(),
        "type": "query",
        "datasource": _SOURCE,
        "query": query,
        "refresh": 2,
        "sort": 1,
    }


def _laid_out(panels: tuple[Panel, ...]) -> Iterator[grafana.PlacedPanel]:
    """Six figures, two graphs or a table fill a row."""
    x = y = 0
    for number, panel in enumerate(panels, 1):
        width, height = _SIZES[panel.kind]
        yield {"id": number, "gridPos": {"x": x, "y": y, "w": width, "h": height}, **_model(panel)}
        x = (x + width) % _COLUMNS
        y += 0 if x else height


def _model(panel: Panel) -> grafana.PanelModel:
    is_instant = panel.kind in (_FIGURE, _TABLE)
    targets = []
    for place, (legend, query) in enumerate(panel.queries.items()):
        target: grafana.Query = {
            "refId": chr(ord("A") + place),
            "expr": _expanded(query),
            "legendFormat": legend,
            "instant": is_instant,
            "range": not is_instant,
        }
        if panel.kind == _TABLE:
            target["format"] = "table"
        targets.append(target)
    defaults: grafana.FieldDefaults = {"unit": panel.unit}
    if panel.decimals is not None:
        defaults["decimals"] = panel.decimals
    extra: grafana.Transformations = {}
    if panel.kind == _FIGURE:
        defaults["thresholds"] = {"mode": "absolute", "steps": _steps(*panel.good)}
    elif panel.kind == _STATES:  # with colors by thresholds, the bars would show those as text
        defaults["color"] = {"mode": "fixed", "fixedColor": "text"}
    elif panel.kind == _TABLE:
        columns: dict[str, dict[str, bool | int | str]] = {
            "excludeByName": {"Time": True, "Value": True},
            "indexByName": {name: place for place, name in enumerate(_ALERT_COLUMNS)},
            "renameByName": {"alertname": "alert"},
        }
        extra["transformations"] = [{"id": "organize", "options": columns}]
    if panel.words:
        colors = "red" if panel.good[0] else "blue", "green"
        options: dict[str, dict[str, str | int]] = {
            str(value): {"text": word, "color": colors[value], "index": value}
            for value, word in enumerate(panel.words)
        }
        defaults["mappings"] = [{"type": "value", "options": options}]
    return {
        **extra,
        "type": panel.kind,
        "title": panel.title,
        "description": panel.description,
        "datasource": _SOURCE,
        "fieldConfig": {"defaults": defaults, "overrides": []},
        "targets": targets,
    }


def _steps(least: float | None, below: float | None) -> list[grafana.Step]:
    steps: list[tuple[float | None, str]] = [(None, "text")]
    if least is not None:
        steps = [(None, "red"), (least, "green")]
    elif below is not None:
        steps = [(None, "green"), (below, "red")]
    return [{"value": value, "color": color} for value, color in steps]


def _expanded(query: str) -> str:
    return query.replace("@", 'exchange="$exchange"').replace("[~]", "[$__rate_interval]")
