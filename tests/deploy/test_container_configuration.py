"""The containers start the same exchange as `exchange init`, at other addresses."""

from __future__ import annotations

import tomllib
from dataclasses import replace
from pathlib import Path

import pytest
from click.testing import CliRunner
from support.compose_files import services_of

from deploy import partitioned
from deploy.configuration import (
    PATH,
    SPARES_TARGETS,
    WITH_SPARES,
    container_text,
    service_of,
    spares_targets,
)
from replicated_exchange.exchange.cli import cli
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.container_certificates import fill
from replicated_exchange.exchange.container_keys import share


def test_the_file_has_what_its_generator_writes() -> None:
    found, wanted = tomllib.loads(PATH.read_text()), tomllib.loads(container_text())
    assert found == wanted, "run python -m deploy.configuration"
    assert WITH_SPARES.read_text() == container_text(has_spares=True)
    assert SPARES_TARGETS.read_text() == spares_targets()


def test_with_spares_each_kind_of_process_is_on_two_machines() -> None:
    usual, added = services_of(), services_of(WITH_SPARES.parent / "docker-compose.yml")
    config, machines = load(WITH_SPARES), {}
    mounts = [
        *usual["certificates"]["volumes"],
        *added["certificates"]["volumes"],
    ]
    for process in config.processes():
        name = service_of(process)
        own = added[name]
        machines.setdefault(process.kind, set()).add(own["labels"]["exchange.machine"])
        assert "./deploy/spares/exchange.toml:/etc/exchange/exchange.toml:ro" in own["volumes"]
        assert f"{name}-tls:/tls/{process.name}" in mounts
        if name not in usual:
            assert own["command"] == list(process.verb)
            assert f"127.0.0.1:{process.http.port}:{process.http.port}" in own["ports"]
    assert min(map(len, machines.values())) == 2


@pytest.mark.parametrize("folder", ["..", "spares", "partitions", "two-sites"])
def test_each_container_suits_up_with_wait_and_leaves_no_anonymous_volume(folder: str) -> None:
    for name, service in services_of(PATH.parent / folder / "docker-compose.yml").items():
        assert "disable" not in service.get("healthcheck", ()), name
        if service.get("image") == "replicated-exchange":
            assert any(x.endswith("/data") for x in service["volumes"] + service["tmpfs"]), name


def test_the_files_for_partitions_have_what_their_generator_writes(tmp_path: Path) -> None:
    partitioned.write(tmp_path, 2)
    for path in tmp_path.iterdir():
        found = (partitioned.FOLDER / path.name).read_text()
        assert found == path.read_text(), "run python -m deploy.partitioned 2"


@pytest.mark.slow
def test_each_process_of_each_partition_gets_a_container_and_a_certificate(tmp_path: Path) -> None:
    partitioned.write(tmp_path, 3)
    file = tmp_path / "exchange.toml"
    file.write_text(
        file.read_text().replace("number = 2\n", 'number = 2\nsessions = ["CLIENT2"]\n')
    )
    partitioned.write(tmp_path, None)
    usual, added = services_of(), services_of(tmp_path / "docker-compose.yml")
    mounts = {
        name: dict(
            reversed(mount.split(":")[:2])
            for each in (usual, added)
            for mount in each.get(name, {}).get("volumes", ())
        )
        for name in usual | added
    }
    folders = {volume: at for at, volume in mounts["certificates"].items() if "/tls/" in at}
    for at in folders.values():
        (tmp_path / at[1:]).mkdir(parents=True)
    fill(config := load(file), tmp_path / "tls")
    included = added["cli"]["environment"]["EXCHANGE_BACKUP_INCLUDE"].split(":")
    backed_up = {mounts["cli"][at] for at in ("/data", *included)}
    hosts = []
    for each in config.all_partitions():
        for process in each.processes():
            hosts.append(host := process.http.host)
            own, service = mounts[host], usual.get(host) or added[host]
            assert own["/etc/exchange/exchange.toml"] == "./deploy/partitions/exchange.toml"
            assert own["/data"] in backed_up
            certificates = tmp_path / folders[own["/etc/exchange/tls"]][1:]
            assert (certificates / f"{process.name_in_certificate}.key").exists()
            if each.partition:
                assert service["command"][1:] == [*process.verb, "--partition", str(each.partition)]
    assert {"relay-2", "p2-relay-2", "p2-gateway-fix"} < set(hosts)
    assert "p1-gateway-fix" not in mounts
    services = (*usual.values(), *added.values())
    published = [port for service in services for port in service.get("ports", ())]
    assert len(published) == len(set(published))


@pytest.mark.parametrize("owner", ["1", "2"])
def test_both_containers_of_a_page_get_the_keys_that_one_has(tmp_path: Path, owner: str) -> None:
    for name in ("web/1", "web/2", "operations/1", "operations/2"):
        (tmp_path / name).mkdir(parents=True)
    (tmp_path / "web" / owner / "web-factors.key").write_text("ab" * 32)
    assert len(share(tmp_path)) == 7
    assert [path.read_text() for path in tmp_path.glob("*/*/web-factors.key")] == ["ab" * 32] * 2
    assert len({path.read_text() for path in tmp_path.glob("*/*/*.key")}) == 4
    assert share(tmp_path) == []


def test_only_places_and_ids_differ_from_a_new_folder(tmp_path: Path) -> None:
    assert CliRunner().invoke(cli, ["init", str(tmp_path)]).exit_code == 0
    containers, new = load(PATH), load(tmp_path / "exchange.toml")
    assert containers.archive.folder == Path("/archive")
    places = ("data_dir", "source", "addresses", "tls", "allow_plaintext_on_network")
    assert new == replace(
        containers,
        **{name: getattr(new, name) for name in places},
        archive=replace(containers.archive, folder=new.archive.folder),
        cluster=replace(containers.cluster, id=new.cluster.id),
        # Containers of release 0.4 read this file during a roll, and would refuse the key.
        refuse_unsafe_defaults=True,
        marketdata=replace(containers.marketdata, feed_session=new.marketdata.feed_session),
    )
    assert containers.risk.enabled
    assert all(account.cash for account in containers.accounts)


def test_the_ids_are_those_that_existing_volumes_have() -> None:
    containers = load(PATH)
    assert (containers.cluster.id, containers.marketdata.feed_session) == ("", "EXCH000001")
