"""The recipes for containers and Kubernetes take each process for which the table of files has
something that belongs in a backup."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from support.compose_files import services_of

from deploy.configuration import PATH
from replicated_exchange.exchange.backups.manifest import BackupError
from replicated_exchange.exchange.backups.volumes import ComposeStep, Volumes
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.config.process_table import RELAY, WEB
from replicated_exchange.exchange.data_files import (
    KINDS,
    POST_TRADE_FOLDERS,
    Backup,
    is_top_name,
    process_of,
)

INCLUDE = "EXCHANGE_BACKUP_INCLUDE"
ROOT = Path(__file__).parents[2]
SAVED = [kind for kind in KINDS if kind.backup is not Backup.LEFT_OUT]
PROCESSES = load(PATH).processes()
WITH_DATA = {
    process_of(folder)
    for folder in (*(process.name for process in PROCESSES), *POST_TRADE_FOLDERS)
    if is_top_name(folder, SAVED)
}


def section(page, title):
    return (ROOT / "docs" / page).read_text().split(f"\n## {title}\n")[1].split("\n## ")[0]


@pytest.fixture
def services():
    return services_of()


def service_of(name, services):
    (found,) = {name, name.removesuffix("-1"), name.replace("node-", "node")} & services.keys()
    return found


def test_the_container_for_commands_has_each_volume_with_data(services):
    mounts = dict(mount.split(":")[:2] for mount in services["cli"]["volumes"])
    read = ["/data", *services["cli"]["environment"]["EXCHANGE_BACKUP_INCLUDE"].split(":")]
    assert {"posttrade", "node-1", "marketdata"} < WITH_DATA
    for name in WITH_DATA:
        (volume,) = re.findall(r"([\w-]+):/data\b", str(services[service_of(name, services)]))
        assert mounts.get(volume) in read, f"a backup lacks {name}"


@pytest.mark.parametrize("variant", ["", "spares", "partitions"])
def test_a_restore_finds_the_volume_of_each_container(services, variant, monkeypatch):
    added = services_of(ROOT / "deploy" / variant / "docker-compose.yml") if variant else services
    monkeypatch.setenv(INCLUDE, added["cli"]["environment"][INCLUDE])

    def mounts_of(service):
        found = (m for each in (services, added) for m in each.get(service, {}).get("volumes", ()))
        return {at: volume for volume, at, *_ in (mount.split(":") for mount in found)}

    home = load(ROOT / "deploy" / variant / "exchange.toml")
    for config in home.all_partitions():
        volumes = Volumes(config, ComposeStep.CHECK)
        for process in (*config.processes(), *home.processes(WEB)):
            if process.kind is not RELAY:
                data = volumes.of(process.name).data_dir
                root = data.parent if config.partition else data
                assert mounts_of("cli")[str(root)] == mounts_of(process.http.host)["/data"]


def test_a_restore_refuses_if_the_volume_of_a_container_is_missing(services, monkeypatch):
    included = services["cli"]["environment"][INCLUDE]
    monkeypatch.setenv(INCLUDE, included.replace("/volumes/node2:", ""))
    with pytest.raises(BackupError, match="lacks the volume of node-2"):
        Volumes(load(PATH), ComposeStep.CHECK)


def test_the_recipe_for_kubernetes_makes_a_part_in_each_pod_with_data():
    recipe = section("operate/kubernetes.md", "Back up and restore on Kubernetes")
    pods = re.search(r"for pod in (.*?); do", recipe)[1].replace("{1,2}", "1").split()
    wanted = {f"{name.removesuffix('-1')}-1" for name in WITH_DATA if not name.startswith("node-")}
    assert set(pods) == wanted
    assert "--process posttrade" in recipe


def test_the_recipe_for_kubernetes_names_the_folders_that_commands_write():
    tops = {pattern.split("/")[0] for kind in SAVED for pattern in kind.patterns}
    others = {top for top in tops if "*" not in top and process_of(top) not in WITH_DATA}
    assert "short-codes" in others
    for name in others:
        assert name.replace("-", " ") in section(
            "operate/kubernetes.md", "Back up and restore on Kubernetes"
        ).replace("-", " ")
