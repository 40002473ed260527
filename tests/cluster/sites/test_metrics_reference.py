"""docs/reference/metrics.md has every metric and every alert. `--rewrite` writes the page.

The metrics are scraped from two sites and from partitions, with a process of every kind. Those of
the post-trade process need destinations such as Kafka, so they come from its table.
"""

from __future__ import annotations

import asyncio
import re
from collections import defaultdict

import pytest
from embedded_sites import EmbeddedNetwork, embedded_sites
from support.embedded import embedded_exchange
from support.markdown import ROOT

from replicated_exchange.cluster.monitoring import process_metrics
from replicated_exchange.cluster.node import metrics
from replicated_exchange.exchange.config.process_table import (
    FIX,
    NODE,
    OPERATIONS,
    PROCESSES,
    RELAY,
    WEB,
)
from replicated_exchange.exchange.connections.http_client import get_json, get_text
from replicated_exchange.exchange.monitoring.rules import ALERTS, SUPERSEDED
from replicated_exchange.exchange.wiring.running import build_labels
from replicated_exchange.harness.local import WITH_WEB
from replicated_exchange.posttrade.server import FIGURES, new_family

PAGE = ROOT / "docs/reference/metrics.md"
EVERY_PROCESS = {
    "sites.lease_s": "2",
    "sites.wait_for_disk": '"always"',
    "sites.automatic_promotion": "true",
    "history.enabled": "true",
    "surveillance.enabled": "true",
    "archive.folder": '"archive"',
    "store.holds_events": "true",
    "audit.checkpoint_s": "60",
    "addresses.web": '["THIS-SITE:8080"]',
    "addresses.web_http": '["THIS-SITE:9204"]',
    "addresses.drop_copy": '"THIS-SITE:9002"',
    "addresses.drop_copy_http": '"THIS-SITE:9203"',
    "addresses.fix_market_data": '["THIS-SITE:9003"]',
    "addresses.fix_market_data_http": '["THIS-SITE:9205"]',
    "addresses.fix_spare": '["THIS-SITE:9051"]',
    "addresses.fix_spare_http": '["THIS-SITE:9251"]',
    "addresses.router_http": '"THIS-SITE:9206"',
}
THEIR_CLIENTS = """
[[drop_copy_sessions]]
comp_id = "RISK1"
sessions = ["*"]
[[market_data_sessions]]
comp_id = "MD1"
[[venues]]
name = "B"
address = "THIS-SITE:9009"
"""
UNTIMED = "This process does not time its answers, so its `answer_seconds` stays empty."
SECTIONS = {
    # The longest prefix that fits decides: (heading, introduction)
    "exchange_build_|exchange_certificate_|exchange_clock_|exchange_copy_|exchange_process_": (
        "All processes",
        "The expiry of certificates exists only with TLS, and `exchange_process_waits` only at "
        "the waiting one of two sites. The operations page has no other metrics.",
    ),
    "exchange_node_": (
        "Nodes",
        "The metrics about the archive, readers, observers, sites, the witness, other venues and "
        "partitions exist only where the exchange has these. "
        "For the lag of followers and observers, use the "
        "leader's values. For replicated figures such as margin calls, take the maximum of all "
        "nodes.",
    ),
    "exchange_gateway_": ("All gateways", ""),
    "exchange_spare_": ("Spares", "A process has these metrics only while it waits as a spare."),
    "exchange_fix_": ("FIX gateways", "Drop copy gateways have the same metrics."),
    "exchange_fix_market_data_": ("FIX market-data gateways", UNTIMED),
    "exchange_ouch_": ("OUCH gateways", ""),
    "exchange_web_": ("Web gateways", ""),
    "exchange_router_": ("Order router", UNTIMED),
    "exchange_relay_": (
        "Relays",
        f"Only [partitions](../operate/partitions.md) have relays. {UNTIMED}",
    ),
    "exchange_marketdata_": ("Market data", ""),
    "exchange_posttrade_": (
        "Post-trade process",
        "The label `part` names the [consumer](../records/post-trade.md) that a value belongs to.",
    ),
    "exchange_": (
        "Orders and trades",
        "The post-trade process [counts these](../operate/monitor.md#metrics-of-the-business). "
        "The fill rate is `exchange_executed_orders_total` divided by the accepted orders.",
    ),
    "exchange_witness_": ("Witness", ""),
}
HEAD = """\
# Metrics and alerts

This page is generated from the code. [Monitor an exchange](../operate/monitor.md) shows how to
collect the metrics and receive the alerts.

Each process serves its metrics at `/metrics` of its [HTTP port](configuration.md#addresses).
Prometheus adds the [labels of the target](../operate/monitor.md#labels).
No metric has a session, an account or a symbol as a label.
A histogram has the usual series `_bucket`, `_sum` and `_count`, and
a summary has the last two.

## Alerts

A `page` needs somebody now, and a `ticket` can wait for the next working day. An alert fires when
its condition has held for the time in the last column. Its name links to its runbook.

| alert | severity | condition | for |
|---|---|---|---|
"""


def families_in(pages):
    """name -> (type, help, names of the labels)"""
    found = {}
    for page in pages:
        for name, text, kind, samples in re.findall(
            r"^# HELP (\w+) (.*)\n# TYPE \1 (\w+)\n((?:[^#\n].*\n)*)", page, re.MULTILINE
        ):
            labels = found.setdefault(name, (kind, text, set()))[2]
            labels |= set(re.findall(r'[{,](\w+)="', samples)) - {"le"}
    return {name: family for name, family in found.items() if not name.endswith("_created")}


def post_trade_families():
    for family in map(new_family, FIGURES):
        name = family.name + ("_total" if family.type == "counter" else "")
        yield name, (family.type, family.documentation, {"part"})


def alert_rows():
    index = (ROOT / "docs/operate/runbooks.md").read_text()
    runbooks = dict(re.findall(r'<a id="(.*)"></a>\[.*\]\((.*)\)', index))
    for alert in ALERTS:
        link = f"[{alert.name}](../operate/{runbooks[alert.runbook]})"
        yield f"| {link} | {alert.severity} | {alert.condition} | {alert.holds} |"


def page_of(families):
    lines = [HEAD.rstrip(), *alert_rows()]
    lines += ["", "Alertmanager holds back the alerts that follow from another one:", ""]
    lines += ["| while this alert fires | these are not sent |", "|---|---|"]
    lines += [f"| {cause} | {', '.join(others)} |" for cause, others in SUPERSEDED.items()]
    rows = defaultdict(list)
    for name, (kind, text, labels) in sorted(families.items()):
        fits = {key: found.end() for key in SECTIONS if (found := re.match(key, name))}
        shown = ", ".join(f"`{label}`" for label in sorted(labels))
        rows[max(fits, key=fits.get)].append(f"| `{name}` | {kind} | {shown} | {text} |")
    for key, (heading, introduction) in SECTIONS.items():
        assert rows[key], heading
        lines += ["", f"## {heading}", "", *([introduction, ""] if introduction else [])]
        lines += ["| metric | type | labels | meaning |", "|---|---|---|---|", *rows[key]]
    return "\n".join(lines) + "\n"


@pytest.mark.embedded
async def test_the_page_has_the_metrics_of_a_process_of_every_kind(tmp_path, request, monkeypatch):
    monkeypatch.setattr(process_metrics, "_lines", [])
    process_metrics.describe(build_labels(), {"ca.pem": 0})
    net, pages, kinds = EmbeddedNetwork(asyncio.get_running_loop()), [], {OPERATIONS}
    async with embedded_sites(tmp_path, net, EVERY_PROCESS, THEIR_CLIENTS) as places:
        east = places["east"]
        for name in east.names:
            await east.until_ready(name)
        await asyncio.sleep(2)  # the pages of the nodes follow within a second
        for place in places.values():
            for name in place.names:
                process = place.running[name].process
                pages.append(await get_text(process.http, "/metrics"))
                kinds.add(process.kind)
        parts = (await get_json(east.config.addresses.posttrade, "/status"))["parts"].values()
    async with embedded_exchange(tmp_path / "partitions", WITH_WEB, partitions=2) as exchange:
        for process in exchange.config.processes(NODE, RELAY, FIX, WEB):
            pages.append(await get_text(process.http, "/metrics"))
            kinds.add(process.kind)
    assert kinds == set(PROCESSES)
    numbers = {key for part in parts for key in part if isinstance(part[key], int | float)}
    assert numbers <= FIGURES.keys(), "each number of a part needs a help text"

    page = page_of(families_in(pages) | dict(post_trade_families()))
    if request.config.getoption("--rewrite"):
        PAGE.write_text(page)
    assert PAGE.read_text() == page, "run this test with --rewrite"


def listed():
    return set(re.findall(r"^\| `(exchange_\w+)`", PAGE.read_text(), re.MULTILINE))


def test_the_page_has_each_alert():
    assert re.findall(r"^\| \[Exchange.*", PAGE.read_text(), re.MULTILINE) == list(alert_rows())


def test_the_page_has_the_metrics_that_a_process_has_only_at_times():
    tables = [table for name, table in vars(metrics).items() if name.startswith("_OF_")]
    names = {f"exchange_node_{name}" for table in tables for name, _ in table.values()}
    assert names
    assert names | dict(post_trade_families()).keys() <= listed()


def test_the_page_has_each_metric_that_an_alert_a_dashboard_or_the_manual_names():
    texts = [alert.query for alert in ALERTS]
    texts += [path.read_text() for path in ROOT.glob("deploy/monitoring/grafana/*/*.json")]
    names = {name for text in texts for name in re.findall(r"\bexchange_\w+", text)}
    prefixes = "|".join(prefix for prefix in SECTIONS if prefix != "exchange_")
    for path in ROOT.glob("docs/*/*.md"):
        names |= set(re.findall(rf"`((?:{prefixes})\w*[a-z])[`{{]", path.read_text()))
    known = listed()
    assert {n for n in names if not {n, re.sub("_(bucket|sum|count)$", "", n)} & known} == set()
