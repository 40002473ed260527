"""The files that let Prometheus, Alertmanager and Grafana watch one exchange."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from ipaddress import ip_address
from pathlib import PurePath
from typing import Final, NamedTuple, TypedDict

from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import OPERATIONS, Process
from replicated_exchange.exchange.monitoring.dashboards import dashboards
from replicated_exchange.exchange.monitoring.rules import (
    PAGE,
    RUNBOOKS,
    SUPERSEDED,
    TICKET,
    rule_file,
)

RULES: Final = "exchange-rules.yml"
DASHBOARDS: Final = "grafana/dashboards"
_NO_TEXT_IN_GO: Final = re.compile(r"[yYnN]|[-+.\d][-+.\d_eEoO]*")
_GENERATED: Final = "`exchange cluster monitoring` replaces this file each time. Do not edit it."
_OWN: Final = (
    "`exchange cluster monitoring` writes this file only if it is missing. Change it as you need."
)
_RECEIVERS: Final = """
The two receivers send nothing until you give them a destination, for example:

  - name: page
    pagerduty_configs: [{routing_key_file: /etc/alertmanager/pagerduty.key}]
  - name: ticket
    webhook_configs: [{url: "http://127.0.0.1:8000/tickets"}]"""


class Setup(NamedTuple):
    """`name` is the label `exchange`. The two addresses are HOST:PORT, and `folder` is the place
    of the files as Grafana sees it."""

    name: str
    folder: PurePath
    prometheus: str = "127.0.0.1:9090"
    alertmanager: str = "127.0.0.1:9093"
    runbooks: str = RUNBOOKS
    interval_s: int = 5
    has_partitions: bool = False


class File(NamedTuple):
    """`is_own`: the operator may change it, so an existing one is kept."""

    path: str
    text: str
    is_own: bool = False


class Target(NamedTuple):
    """A process that Prometheus reads. `site` is set for those that both sites have under the same
    name. A node has none, because its own metrics use that label."""

    process: Process
    address: str
    site: str
    full_name: str
    partition: str
    """Empty on an exchange with one partition."""

    @property
    def name(self) -> str:
        return f"{self.full_name} at {self.site}" if self.site else self.full_name


def watched(config: Config, *other_sites: Config) -> list[Target]:
    """The processes of a file, and those that only the other sites' files have. The only port of
    the operations page is for browsers."""
    found = [(each, one) for each in config.all_partitions() for one in each.processes()]
    found += [(other, one) for other in other_sites for one in other.processes() if one.client_id]
    return [
        Target(
            process,
            _address(file, process),
            file.sites.here if process.client_id else "",
            file.full_name(process.name),
            str(file.partition) if file.partitions else "",
        )
        for file, process in found
        if process.kind is not OPERATIONS
    ]


class TargetGroup(TypedDict):
    targets: list[str]
    labels: dict[str, str]


class ScrapeJob(TypedDict):
    job_name: str
    scrape_interval: str
    static_configs: list[TargetGroup]


class ScrapeConfig(TypedDict):
    scrape_configs: list[ScrapeJob]


def targets(watched: Sequence[Target], name: str) -> list[TargetGroup]:
    """One group for each process, as both static_configs and file_sd_configs take them."""
    return [
        {
            "targets": [address],
            "labels": {"exchange": name, "kind": process.kind.name, "process": process.name}
            | ({"optional": "true"} if process.is_optional else {})
            | ({"site": site} if site else {})
            | ({"partition": partition} if partition else {}),
        }
        for process, address, site, _, partition in watched
    ]


def _address(config: Config, process: Process) -> str:
    """A port that is bound to one host answers only there."""
    host, port = config.bind_of(process, process.kind.http)
    return f"{process.http.host if host == '0.0.0.0' else host}:{port}"


def on_loopback_only(watched: Sequence[Target]) -> list[str]:
    """The processes that a Prometheus on another machine cannot reach, if the exchange uses
    addresses other than loopback."""
    if all(_is_loopback(each.host) for one in watched for each in one.process.addresses.values()):
        return []
    return [one.name for one in watched if _is_loopback(one.address.rpartition(":")[0])]


def _is_loopback(host: str) -> bool:
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def scrape_config(watched: Sequence[Target], name: str, interval_s: int) -> ScrapeConfig:
    """A job for an existing Prometheus. Job names must differ, and the rules select job="exchange",
    so the targets get that label."""
    groups = targets(watched, name)
    for group in groups:
        group["labels"]["job"] = "exchange"
    job: ScrapeJob = {
        "job_name": f"exchange-{name}",
        "scrape_interval": f"{interval_s}s",
        "static_configs": groups,
    }
    return {"scrape_configs": [job]}


def files(watched: Sequence[Target], setup: Setup) -> Iterator[File]:
    """All files, with paths relative to their folder."""
    yield File("prometheus.yml", yaml_text(_prometheus(setup), _OWN), is_own=True)
    yield File(f"targets/{setup.name}.json", _json(targets(watched, setup.name)))
    rules = rule_file(setup.runbooks)
    rules["groups"] = [
        {"name": group["name"], "interval": f"{setup.interval_s}s", "rules": group["rules"]}
        for group in rules["groups"]
    ]
    yield File(RULES, yaml_text(rules, _GENERATED))
    yield File("alertmanager.yml", yaml_text(_alertmanager(), f"{_OWN}\n{_RECEIVERS}"), is_own=True)
    for kind, content in _provisioning(setup).items():
        text = yaml_text({"apiVersion": 1, **content}, _OWN)
        yield File(f"grafana/provisioning/{kind}/exchange.yml", text, is_own=True)
    for name, model in dashboards(has_partitions=setup.has_partitions):
        yield File(f"{DASHBOARDS}/{name}.json", _json(model))


def yaml_text(document: Mapping[str, object], comment: str = "") -> str:
    """The text of a file that starts with the lines of `comment`."""
    import yaml  # noqa: PLC0415  slow to load

    class Dumper(yaml.SafeDumper):
        def ignore_aliases(self, data: object) -> bool:
            return True

    def text(dumper: Dumper, value: str) -> yaml.ScalarNode:
        """A query keeps its lines. Go's parsers also take 1e5, 08 and y for no text."""
        style = "|" if "\n" in value else "'" if _NO_TEXT_IN_GO.fullmatch(value) else None
        return dumper.represent_scalar("tag:yaml.org,2002:str", value, style)

    Dumper.add_representer(str, text)
    head = "".join(f"# {line}".rstrip() + "\n" for line in comment.splitlines())
    return head + yaml.dump(document, Dumper=Dumper, sort_keys=False, width=1_000)


def _json(value: object) -> str:
    return json.dumps(value, indent=1) + "\n"


def _prometheus(setup: Setup) -> Mapping[str, object]:
    job = {"job_name": "exchange", "scrape_interval": f"{setup.interval_s}s"}
    return {
        "rule_files": [RULES],
        "alerting": {"alertmanagers": [{"static_configs": [{"targets": [setup.alertmanager]}]}]},
        "scrape_configs": [job | {"file_sd_configs": [{"files": ["targets/*.json"]}]}],
    }


def _alertmanager() -> Mapping[str, object]:
    urgent = {"group_wait": "2s", "group_interval": "1m", "repeat_interval": "30m"}
    return {
        "route": {
            "receiver": TICKET,
            "group_by": ["exchange", "alertname"],
            "repeat_interval": "24h",
            "routes": [{"matchers": [f'severity="{PAGE}"'], "receiver": PAGE, **urgent}],
        },
        "inhibit_rules": [
            {
                "source_matchers": [f'alertname="{source}"'],
                "target_matchers": [f'alertname=~"{"|".join(others)}"'],
                "equal": ["exchange", "partition"],
            }
            for source, others in SUPERSEDED.items()
        ],
        "receivers": [{"name": PAGE}, {"name": TICKET}],
    }


def _provisioning(setup: Setup) -> dict[str, Mapping[str, object]]:
    source = {"name": "Exchange", "uid": "exchange", "type": "prometheus", "access": "proxy"}
    place = {"url": f"http://{setup.prometheus}"}
    interval = {"jsonData": {"timeInterval": f"{setup.interval_s}s"}}
    provider = {"name": "exchange", "folder": "Exchange", "type": "file"}
    path = {"options": {"path": str(setup.folder / DASHBOARDS)}}
    return {
        "datasources": {"datasources": [{**source, **place, **interval}]},
        "dashboards": {"providers": [{**provider, **path}]},
    }
