"""monitoring: the configuration of Prometheus, Alertmanager and Grafana for this exchange."""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import click

from replicated_exchange.cluster.server.small_files import write_file
from replicated_exchange.exchange.commands.options import Failed, cli, config_verb
from replicated_exchange.exchange.config.file import Config, load
from replicated_exchange.exchange.monitoring import files
from replicated_exchange.exchange.terminal import streams
from replicated_exchange.exchange.terminal.output import Table, joined, report, wants_json, warn

_NAME = r"[A-Za-z0-9][A-Za-z0-9_.-]{0,62}"
_DEFAULTS = files.Setup._field_defaults
_PARTITIONS_DASHBOARD = f"{files.DASHBOARDS}/partitions.json"
_DATA_SOURCE = "grafana/provisioning/datasources/exchange.yml"


def _matching(pattern: str, wanted: str) -> Callable[[Any, Any, str | None], str | None]:
    def check(_context: Any, _option: Any, value: str | None) -> str | None:
        if value is not None and not re.fullmatch(pattern, value, re.ASCII):
            raise click.BadParameter(f"{value!r} is not {wanted}")
        return value

    return check


def _address_option(name: str, reached_by: str) -> Callable[[Any], Any]:
    return click.option(
        f"--{name}",
        default=_DEFAULTS[name],
        show_default=True,
        metavar="HOST:PORT",
        callback=_matching(r"[\w.-]+:\d{1,5}", f"HOST:PORT, such as {_DEFAULTS[name]}"),
        help=f"Where {reached_by} reaches {name.title()}.",
    )


@config_verb(cli, "cluster monitoring", "exchange cluster monitoring ./monitoring")
@click.argument(
    "folder", metavar="[DIR]", required=False, type=click.Path(path_type=Path, file_okay=False)
)
@click.option(
    "--name",
    callback=_matching(_NAME, "a name of at most 63 letters, digits, dots and dashes"),
    help="The label `exchange` of all metrics and alerts. Default: the folder of exchange.toml.",
)
@click.option(
    "--other-site",
    "other_sites",
    multiple=True,
    type=click.Path(path_type=Path, exists=True, dir_okay=False),
    metavar="FILE",
    help="The exchange.toml of the other site, which has the addresses of its gateways. Repeat it "
    "for a third site.",
)
@click.option(
    "--runbooks",
    default=_DEFAULTS["runbooks"],
    show_default=True,
    metavar="URL",
    callback=_matching(r"[^\s#{}]+", "an address without spaces, braces and #"),
    help="Where your operators read the runbooks. Each alert links to a heading there.",
)
@click.option(
    "--interval",
    "interval_s",
    type=click.IntRange(1, 15),
    default=_DEFAULTS["interval_s"],
    show_default=True,
    help="Seconds between two scrapes, and between two evaluations of the rules.",
)
@_address_option("prometheus", "Grafana")
@_address_option("alertmanager", "Prometheus")
def monitoring(
    config: Config,
    folder: Path | None,
    name: str | None,
    other_sites: Sequence[Path],
    **choices: Any,
) -> None:
    """Write the files for Prometheus, Alertmanager and Grafana.

    DIR gets the targets of this exchange, the alert rules and the dashboards, which replace earlier
    ones. It also gets a configuration for each program, unless it has one. Without DIR, print the
    scrape job for a Prometheus that you already have.
    """
    name = name or _default_name(config)
    watched = files.watched(config, *_other_sites(config, other_sites))
    if hidden := files.on_loopback_only(watched):
        warn(
            f"the metrics of {joined(hidden)} are on loopback, so only a Prometheus on their own "
            "machine reaches them. Give their HTTP ports private addresses in [addresses], and "
            "check monitoring_bind_host"
        )
    if folder is None:
        job = files.scrape_config(watched, name, choices["interval_s"])
        if wants_json():
            report(job)
        else:
            streams.echo(files.yaml_text(job), nl=False)
        return
    folder = folder.absolute()
    # The dashboards also serve the other exchanges of the folder.
    has_partitions = bool(config.partitions) or (folder / _PARTITIONS_DASHBOARD).exists()
    setup = files.Setup(name, folder, **choices, has_partitions=has_partitions)
    rows = [_write(folder, file) for file in files.files(watched, setup)]
    _warn_of_unused_options(setup)
    _warn_of_other_names(setup, watched)
    processes = [target.name for target in watched]
    facts = {"folder": str(folder), "name": name, "processes": processes, "files": rows}
    report(facts, Table(f"{folder}: {len(processes)} processes of the exchange {name}", rows))


def _other_sites(config: Config, paths: Sequence[Path]) -> list[Config]:
    """Raises UsageError unless the files are those of different sites of one exchange."""
    sites = config.sites
    if not paths:
        if sites.of_nodes:
            warn(
                "only this file's gateways, market data and post-trade process are watched, and "
                "after a promotion those of the other site serve. Add --other-site FILE"
            )
        return []
    if not sites.here:
        raise click.UsageError("--other-site needs a configuration with sites.here")
    wanted = sorted({*config.node_sites.values()} - {sites.here})
    others = {other.sites.here: (path, other) for path in paths for other in [load(path)]}
    for path, other in others.values():
        if other.cluster.id != config.cluster.id or other.sites.here not in wanted:
            raise click.UsageError(
                f"--other-site {path} has cluster.id {other.cluster.id!r} and sites.here "
                f"{other.sites.here!r}. Name the file with {config.cluster.id!r} and "
                f"{' or '.join(map(repr, wanted))}"
            )
    return [other for _, other in others.values()]


def _warn_of_unused_options(setup: files.Setup) -> None:
    for option, value, default, path in (
        ("interval", f"{setup.interval_s}s", f"{_DEFAULTS['interval_s']}s", "prometheus.yml"),
        ("alertmanager", setup.alertmanager, _DEFAULTS["alertmanager"], "prometheus.yml"),
        ("prometheus", setup.prometheus, _DEFAULTS["prometheus"], _DATA_SOURCE),
    ):
        with contextlib.suppress(OSError):
            text = Path(setup.folder, path).read_text(errors="replace")
            if value != default and not re.search(rf"\b{re.escape(value)}\b", text):
                warn(f"{path} is kept, and lacks --{option} {value}: edit that file, or remove it")


def _warn_of_other_names(setup: files.Setup, watched: list[files.Target]) -> None:
    """After a change of the name, Prometheus would scrape each process twice."""
    own = [group["targets"] for group in files.targets(watched, setup.name)]
    for path in sorted(Path(setup.folder, "targets").glob("*.json")):
        with contextlib.suppress(OSError, ValueError, LookupError, TypeError, RecursionError):
            groups = json.loads(path.read_bytes())
            if path.stem != setup.name and any(group["targets"] in own for group in groups):
                warn(f"{path} has the same targets, so each alert would fire twice: remove it")


def _default_name(config: Config) -> str:
    folder = "" if config.source is None else config.source.absolute().parent.name
    return folder if re.fullmatch(_NAME, folder) else "exchange"


def _write(folder: Path, file: files.File) -> dict[str, str]:
    path = folder / file.path
    try:
        if file.is_own and path.exists():
            return {"file": file.path, "state": "kept"}
        path.parent.mkdir(parents=True, exist_ok=True)
        write_file(path, file.text.encode())
    except OSError as error:
        problem = f"{path} cannot be written ({error.strerror}): choose another folder"
        raise Failed(problem) from error
    return {"file": file.path, "state": "written"}
