"""The recipes for containers and Kubernetes take each process for which the table of files has
something that belongs in a backup."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from support.compose_files import services_of

from deploy.configuration import PATH
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.data_files import (
    KINDS,
    POST_TRADE_FOLDERS,
    Backup,
    is_top_name,
    process_of,
)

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


def test_the_recipe_for_containers_resets_and_restores_each_of_them(services):
    recipe = section("operate/docker-compose.md", "Restore a backup")
    reset = re.search(r"(?s)for service in (.*?); do", recipe)[1].split()
    assert {service_of(each.name, services) for each in PROCESSES} <= set(reset)
    for name in (name for name in WITH_DATA if not name.startswith("node-")):
        line = f"in_volume {service_of(name, services)} restore /backups/monday --process {name}\n"
        assert line in recipe


def test_the_recipe_for_kubernetes_makes_a_part_in_each_pod_with_data():
    recipe = section("operate/kubernetes.md", "Back up and restore on Kubernetes")
    pods = re.search(r"for pod in (.*?); do", recipe)[1].replace("{1,2}", "1").split()
    wanted = {f"{name.removesuffix('-1')}-1" for name in WITH_DATA if not name.startswith("node-")}
    assert set(pods) == wanted
    assert "--process posttrade" in recipe


def test_both_recipes_name_the_folders_that_commands_write():
    tops = {pattern.split("/")[0] for kind in SAVED for pattern in kind.patterns}
    others = {top for top in tops if "*" not in top and process_of(top) not in WITH_DATA}
    assert "short-codes" in others
    for name in others:
        assert name.replace("-", " ") in section(
            "operate/kubernetes.md", "Back up and restore on Kubernetes"
        ).replace("-", " ")
        if not name.startswith("gateway-"):  # the containers have no drop copy
            assert f"--process {name}" in section("operate/docker-compose.md", "Restore a backup")
