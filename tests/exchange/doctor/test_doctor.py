"""`exchange doctor` finds each planted fault, and nothing else."""

from __future__ import annotations

import json
import os
import re
import resource
import socket
import subprocess
import threading
import time
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace

import pytest
from click.testing import CliRunner
from doctor_lab import CORES, CPUS, TUNING, failures, limits_text, machine_in, the_failure

from replicated_exchange.cluster.machine.build import run_module
from replicated_exchange.embedded.ports import free_base_port, free_port
from replicated_exchange.exchange.cli import cli
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.config.process_table import POST_TRADE
from replicated_exchange.exchange.doctor import clock, cores, disk, peers
from replicated_exchange.exchange.doctor.examination import NAMES, examine, named
from replicated_exchange.exchange.doctor.machine import Machine
from replicated_exchange.exchange.folders import certificates
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder
from replicated_exchange.harness.deadlines import scaled

OF_FILES = (
    *("configuration", "kernel", "cores", "limits"),
    *("clock.source", "ports.outgoing_range", "ports.names"),
)
GROUP = "sys/fs/cgroup/system.slice"


@pytest.fixture(autouse=True)
def eight_cores(monkeypatch):
    monkeypatch.setattr(cores, "allowed_cores", lambda: frozenset(CORES))
    monkeypatch.setattr(disk, "FLUSHES", 3)


def test_a_healthy_machine_passes_each_check(tmp_path):
    machine = machine_in(tmp_path, toml=f"base_port = {free_base_port()}\n{TUNING}")
    checks = list(examine(machine, named([*OF_FILES, "ports", "disk.file_system"])))
    assert [check for check in checks if check.skipped or not check.ok] == []


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        (
            {"sys/devices/system/clocksource/clocksource0/current_clocksource": "hpet"},
            "clock.source: .*hpet -> Add clocksource=tsc",
        ),
        (
            {"sys/kernel/mm/transparent_hugepage/enabled": "[always] madvise never"},
            "kernel.huge_pages: .*always -> .*echo madvise",
        ),
        (
            {"sys/kernel/mm/transparent_hugepage/enabled": "always madvise [never]"},
            "kernel.huge_pages: .*never -> .*snapshot",
        ),
        ({"proc/sys/vm/swappiness": "11"}, "kernel.swappiness: .*11 -> .*vm.swappiness=1"),
        ({"proc/sys/vm/overcommit_memory": "2"}, "kernel.overcommit: .* -> .*memory=0"),
        ({"proc/sys/net/core/rmem_max": "212992"}, "kernel.receive_buffer: .*max=8388608"),
        (
            {f"{CPUS}/cpu{n}/cpufreq/scaling_governor": "powersave" for n in (2, 3)},
            "cores.governor: core 2-3 has the governor powersave",
        ),
        ({"proc/stat": "cpu 50 0 0 45 0 0 0 5 40 0"}, "cores.steal: .* 5.00%"),
        ({f"{GROUP}/cpu.stat": "nr_throttled 4"}, "cores.throttled: .*system.slice .* 4 times"),
        (
            {
                "proc/self/cgroup": "3:cpu,cpuacct:/a",
                "sys/fs/cgroup/cpu/a/cpu.stat": "nr_throttled 1",
            },
            "cores.throttled: .*cpu/a",
        ),
        (
            {f"{CPUS}/cpu2/topology/thread_siblings_list": "2-3"},
            "cores.exclusive: node-1 shares a hyperthread of core 2 with gateway-fix",
        ),
        ({f"{CPUS}/isolated": ""}, "cores.isolated: .* core 2 -> Add isolcpus=2 "),
        ({"proc/irq/24/effective_affinity_list": "2"}, "cores.interrupts: .*core 2: 24 ->"),
        ({"proc/self/limits": limits_text(open_files="1024 4096")}, "limits.open_files: .*4,096"),
        ({"proc/self/limits": limits_text(processes="50 50")}, "limits.process: .*ulimit -u"),
        ({"proc/self/limits": limits_text(address_space="9 9")}, "limits.process: .*ulimit -v"),
        ({f"{GROUP}/pids.max": "20"}, "limits.process: .*20 tasks"),
        ({"proc/meminfo": "MemTotal: 900000 kB\nMemAvailable: 800000 kB"}, "limits.memory: .*need"),
        ({"proc/meminfo": "MemTotal: 9000000 kB\nMemAvailable: 9000 kB"}, "limits.memory: only 8"),
        ({f"{GROUP}/memory.max": str(200 << 20)}, "limits.memory: .* to 200 MiB"),
        (
            {f"{GROUP}/memory.max": str(2 << 30), f"{GROUP}/memory.stat": f"anon {2000 << 20}"},
            "limits.memory: .*2.0 GiB are used",
        ),
        (
            {
                "proc/sys/net/ipv4/ip_local_port_range": "9000 60999",
                "proc/sys/net/ipv4/ip_local_reserved_ports": "9201,30000-30002",
            },
            "ports.outgoing_range: .*port 9001 -> .*reserved_ports=9001,9201,30000-30002`",
        ),
    ],
)
def test_a_fault_in_the_files_of_the_kernel(tmp_path, files, expected):
    toml = TUNING if "ports" in expected else f"base_port = {free_base_port()}\n{TUNING}"
    machine = machine_in(tmp_path, files, toml)
    if "ports" in expected:  # the default ports are not this test's to probe
        vars(machine)["pids"] = {each.name: "self" for each in machine.processes}
        assert re.match(expected, the_failure(machine, "ports"))
    else:
        assert re.match(expected, the_failure(machine, *OF_FILES))


@pytest.mark.parametrize(
    ("toml", "expected"),
    [
        ("", "cores.exclusive: not pinned: node-1"),
        (TUNING.replace("fix=3", "fix=2-3"), "cores.exclusive: .*core 2 with gateway-fix ->"),
        (TUNING.replace("0-1", "0-2"), "cores.exclusive: .*with marketdata, helper processes"),
        (TUNING.replace("fix=3", "fix=9"), "cores.pinning: gateway-fix .*core 9.* cores 0-7"),
        (TUNING.replace("0-1", "0-1,8"), "cores.pinning: tuning.other_cores has core 8"),
        (
            f"{TUNING}[marketdata]\nreceive_buffer_bytes = 9000000",
            "kernel.receive_buffer: .*9000000",
        ),
        (f'{TUNING}[addresses]\nbind_host = "0.0.0.0"', "configuration.exposure: .*no TLS"),
    ],
)
def test_a_fault_in_the_configuration(tmp_path, toml, expected):
    machine = machine_in(tmp_path, toml=toml)
    assert re.match(expected, the_failure(machine, "configuration", "kernel", "cores"))


def test_too_few_cores(tmp_path):
    machine = machine_in(tmp_path, {"proc/self/status": "Cpus_allowed_list: 0-1"}, toml="")
    assert "usable cores: 2; needed: 3" in the_failure(machine, "cores.count")


def test_a_running_process_counts_instead_of_the_shell(tmp_path):
    files = {"proc/77/status": "Cpus_allowed_list: 3", "proc/77/limits": limits_text()}
    found = failures(machine_in(tmp_path, files, pids={"node-1": 77}), "cores", "limits")
    assert {name: check.found for name, check in found.items()} == {
        "cores.pinning": "node-1 runs on core 3, and [tuning] says 2",
        "cores.exclusive": "node-1 shares core 3 with gateway-fix",
        "limits.open_files": "node-1 may open 1,024 files",
    }


def test_a_kernel_that_shows_nothing_is_no_fault(tmp_path):
    machine = replace(machine_in(tmp_path), root=tmp_path / "empty")
    words = "kernel", "clock.source", "cores.steal", "cores.governor", "cores.interrupts"
    assert all(check.skipped and check.ok for check in examine(machine, named(words)))


def test_an_interrupted_restore(tmp_path):
    (tmp_path / "data" / "restore.partial").mkdir(parents=True)
    assert "interrupted restore" in the_failure(machine_in(tmp_path), "configuration")


# --- clock ----------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({"offset": 900, "esterror": 50}, ""),
        ({"offset": 900_000, "status": 0x2000}, ""),
        ({"status": 0x40}, "no time service"),
        ({"offset": -1_500}, "1.500 ms"),
        ({"offset": 2_000_000, "status": 0x2000}, "2.000 ms"),
        ({"esterror": 3_000}, "3.000 ms"),
    ],
)
def test_the_time_service(tmp_path, monkeypatch, fields, expected):
    monkeypatch.setattr(clock, "read_timex", lambda: clock.Timex(**fields))
    found = failures(machine_in(tmp_path), "clock")
    assert expected in found["clock.synchronized"].found if expected else not found


@pytest.mark.parametrize(
    ("head", "ahead_s", "expected"),
    [
        (b"\x24\x01", 0, ""),
        (b"\x24\x01", 600, "ms behind 127.0.0.1"),
        (b"\x24\x01", -600, "ms ahead of 127.0.0.1"),
        (b"\xe4\x00", 0, "not synchronized"),
        (b"\x00\x00", 0, "not NTP"),
    ],
)
def test_the_clock_against_a_time_server(tmp_path, head, ahead_s, expected):
    def serve():
        while len((request := server.recvfrom(512))[0]) == 48:
            now = ((time.time_ns() + (ahead_s + 2_208_988_800) * 10**9) << 32) // 10**9
            stamp = (now % (1 << 64)).to_bytes(8)
            server.sendto(head + bytes(22) + request[0][40:] + stamp + stamp, request[1])

    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as server:
        server.bind(address := ("127.0.0.1", free_port()))
        (thread := threading.Thread(target=serve)).start()
        try:
            found = failures(replace(machine_in(tmp_path), time_server=address), "clock.utc")
        finally:
            server.sendto(b"end", address)
            thread.join()
    assert expected in found["clock.utc"].found if expected else not found


# --- disk -----------------------------------------------------------------------------------------


@pytest.mark.parametrize("kind", ["tmpfs rw", "nfs4 rw", "ext4 rw,nobarrier"])
def test_a_file_system_that_loses_data(tmp_path, kind):
    folder = tmp_path.resolve() / "a b"
    point = str(folder).replace(" ", r"\040")
    machine = machine_in(folder, {"proc/self/mounts": f"x / xfs rw 0 0\nx {point} {kind} 0 0"})
    assert f"is on {kind.split()[0]}" in the_failure(machine, "disk.file_system")


@pytest.mark.parametrize(("flush_s", "is_ok"), [(0.0019, True), (0.0021, False)])
def test_a_slow_disk(tmp_path, monkeypatch, flush_s, is_ok):
    flushes = []
    monkeypatch.setattr(os, "fdatasync", flushes.append)
    monkeypatch.setattr(disk, "time", SimpleNamespace(monotonic=lambda: len(flushes) * flush_s))
    machine = machine_in(tmp_path)
    before = sorted(tmp_path.rglob("*"))
    assert (not failures(machine, "disk.flush")) == is_ok
    assert sorted(tmp_path.rglob("*")) == before, "the probe leaves nothing"


def test_a_disk_without_room_for_four_journals(tmp_path):
    machine, facts = machine_in(tmp_path), os.statvfs(tmp_path)
    (wal := tmp_path / "data" / "node-1" / "wal").mkdir(parents=True)
    assert not failures(machine, "disk.space")
    with (wal / "segment").open("wb") as sparse:
        sparse.truncate(facts.f_bavail * facts.f_frsize // 2)
    assert "Enlarge the disk" in the_failure(machine, "disk.space")


def test_a_data_folder_that_cannot_be_written(tmp_path):
    (tmp_path / "data").write_text("a file")
    assert "Not a directory" in the_failure(machine_in(tmp_path), "disk.writable")


# --- ports ----------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("folder", "has_sites", "warning"),
    [
        ("archive", False, ""),
        ("archive", True, "each site has its own archive"),
        ("mnt/archive", False, "If its disk is not mounted"),
        ("/dev/shm", True, ""),
    ],
)
def test_an_archive_that_would_be_lost_with_the_data(tmp_path, folder, has_sites, warning):
    toml = f'[archive]\nfolder = "{folder}"\n[addresses]\nposttrade = "127.0.0.1:8095"'
    config = machine_in(tmp_path, toml=toml).config
    processes = [SimpleNamespace(kind=POST_TRADE)]
    place = SimpleNamespace(archive=config.archive, data_dir=config.data_dir)
    place.source, place.sites = tmp_path / "exchange.toml", SimpleNamespace(of_nodes=has_sites)
    check = disk._archive(SimpleNamespace(config=place, processes=processes, root=tmp_path))
    assert (check.ok, check.skipped, check.warns) == (True, False, bool(warning))
    assert warning in check.found


@pytest.mark.parametrize("key", ["node_raft", "fix", "rerequest", "marketdata_feed"])
def test_a_port_in_use(tmp_path, key):
    toml = f'base_port = {free_base_port()}\n[addresses]\nmarketdata_feed = "127.0.0.1:5001"'
    machine, is_udp = machine_in(tmp_path, toml=toml), key in ("rerequest", "marketdata_feed")
    address = machine.config.bind(key)
    with socket.socket(type=socket.SOCK_DGRAM if is_udp else socket.SOCK_STREAM) as it:
        it.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, not is_udp)  # it may be in TIME_WAIT
        it.bind(address)
        if not is_udp:
            it.listen()
        assert re.search(rf"{key} \({address}\) of \S+ is in use", the_failure(machine, "ports"))
    assert not failures(machine, "ports")


def test_names_and_addresses_of_other_machines(tmp_path, monkeypatch):
    def look_up(host):
        if host == "typo":
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return host

    monkeypatch.setattr(socket, "gethostbyname", look_up)
    toml = f"""base_port = {free_base_port()}
        [addresses]
        node_raft = ["127.0.0.1:7001", "203.0.113.2:7002", "typo:7003"]
        fix = "203.0.113.9:9001"
        multicast_interface = "203.0.113.8"
    """
    machine = machine_in(tmp_path, toml=toml)
    found = failures(machine, "ports")
    for words in ("typo has no address", "127.0.0.1 is loopback", "has the address 203.0.113.8"):
        assert words in found["ports.names"].found
    assert "gateway-fix is not an address of this machine" in found["ports.free"].found
    own = [each.name for each in Machine(machine.config).processes]
    assert own == ["node-1", "gateway-ouch-1", "marketdata"]


# --- certificates ---------------------------------------------------------------------------------


def reissue(folder: Path, name="node-1", days_ago=0, authority=None, save_as="node-1"):
    then = datetime.now(UTC) - timedelta(days=days_ago)
    issued = certificates.issue(authority or certificates.load_authority(folder), name, then)
    for path in folder.glob(f"{save_as}.*"):
        path.unlink()
    certificates.save(issued, folder, save_as)


def age_the_authority(folder: Path):
    old = certificates.make_authority(datetime.now(UTC) - timedelta(days=720))
    for path in [*folder.glob("ca.*"), *folder.glob("client-*")]:
        path.unlink()
    certificates.save(old, folder, "ca")
    reissue(folder)


@pytest.mark.parametrize(
    ("plant", "expected"),
    [
        (lambda tls: reissue(tls, days_ago=731), "valid: .*node-1.pem expired"),
        (lambda tls: reissue(tls, days_ago=-2), "valid: .*not valid before"),
        (lambda tls: reissue(tls, days_ago=710), "expiry: .*node-1.pem expires on"),
        (age_the_authority, "expiry: .*ca.pem expires on"),
        (lambda tls: reissue(tls, "node-2"), "valid: .*of node-2, not of node-1"),
        (lambda tls: reissue(tls, authority=certificates.make_authority()), "valid: .*not signed"),
        (lambda tls: (tls / "node-1.key").chmod(0o644), "valid: .*node-1.key"),
        (lambda tls: (tls / "node-2.key").replace(tls / "node-1.key"), "valid: .*node-1"),
        (lambda tls: (tls / "node-1.pem").unlink(), "valid: .*node-1.pem"),
    ],
)
def test_a_wrong_certificate(tmp_path, plant, expected):
    machine = Machine(load(write_exchange_folder(tmp_path, tls=True)), ["node-1"])
    (tmp_path / "tls" / "node-3.pem").unlink()  # of another machine
    assert not failures(machine, "certificates")
    plant(tmp_path / "tls")
    assert re.match(f"certificates.{expected}", the_failure(machine, "certificates"))


# --- peers ----------------------------------------------------------------------------------------


def three_nodes():
    return {
        node: {
            **{"node_id": node, "role": "leader" if node == 1 else "follower", "term": 1},
            **{"may_vote": True, "peers_connected": [n for n in (1, 2, 3) if n != node]},
            **{"cluster_id": "ours", "durability": "majority-disk", "compiled": True},
        }
        for node in (1, 2, 3)
    }


@pytest.mark.parametrize(
    ("changes", "builds", "expected"),
    [
        ({}, {}, ""),
        ({1: {"clock_offset_ms": {"2": 9.0}}, 2: {"clock_offset_ms": {"1": -0.1}}}, {}, ""),
        (
            {1: {"clock_offset_ms": {"2": 9.0}}, 2: {"clock_offset_ms": {"1": -8.5}}},
            {},
            "peers.clocks: .*nodes 1 and 2 differ by 8.5 ms",
        ),
        ({2: {"peers_connected": [1]}}, {}, "peers.nodes: nodes 2 and 3 are not connected"),
        (
            {2: {"peers_connected": [1], "peers_refused": {"3": "its program has rules 4"}}},
            {},
            "peers.nodes: node 2 refuses node 3: its program has rules 4",
        ),
        ({1: {"role": "candidate"}}, {}, "peers.quorum: no node"),
        ({3: {"may_vote": False}}, {}, "peers.quorum: 2 of 3"),
        (
            {1: {"observer_ids": [4], "observers": {"4": {"connected": False}}}},
            {},
            "peers.observers: Observer 4 is not connected",
        ),
        ({3: {"cluster_id": "other"}}, {}, "peers.identity: node 3 has cluster.id other"),
        ({3: {"durability": "memory"}}, {}, "peers.identity: .*durability memory"),
        ({3: {"compiled": False}}, {}, "peers.versions: node-3 runs without the compiled core"),
        ({}, {"marketdata": {"version": "0.0.1"}}, "peers.versions: marketdata has version 0.0.1"),
        ({}, {"node-2": {"rules": "3"}}, "peers.versions: node-2 has rules 3"),
        (
            {1: {"active_site": "east"}, 2: {"active_site": "west"}},
            {},
            "peers.sites: site east is active for node 1; site west is active for node 2",
        ),
        (
            {1: {"active_site": "east", "site_settings": {"witness": "w:1", "in_log": True}}},
            {},
            "peers.settings: this file has witness = none, but the exchange has w:1$",
        ),
    ],
)
def test_peers_that_differ(tmp_path, changes, builds, expected):
    statuses = {node: one | changes.get(node, {}) for node, one in three_nodes().items()}
    machine = machine_in(tmp_path, toml='[cluster]\nid = "ours"')
    checks = peers.judge(machine, peers.Seen(statuses, {}, {}, builds))
    failed = [f"{check.name}: {check.found}" for check in checks if not check.ok]
    assert len(failed) == bool(expected)
    assert all(re.match(expected, each) for each in failed)


# --- the verb -------------------------------------------------------------------------------------


@pytest.mark.slow
def test_the_verb_finds_real_limits_and_a_real_port(tmp_path):
    def lower_limits():
        resource.setrlimit(resource.RLIMIT_NOFILE, (512, 512))
        resource.setrlimit(resource.RLIMIT_FSIZE, (1 << 30, 1 << 30))

    path = write_exchange_folder(tmp_path, free_base_port())
    before = sorted(tmp_path.rglob("*"))
    with socket.create_server(load(path).addresses.ouch[0]):
        done = subprocess.run(
            [*run_module("replicated_exchange"), "doctor", "--json", "--config", str(path)],
            preexec_fn=lower_limits,
            capture_output=True,
            timeout=scaled(60),
            check=False,
        )
    assert done.returncode == 1, done.stderr
    checks = {check["name"]: check for check in json.loads(done.stdout)["checks"]}
    assert tuple(checks) == NAMES
    for name, words in {"limits.open_files": "512", "limits.process": "file size"}.items():
        assert words in checks[name]["found"]
    assert checks["ports.free"]["ok"] is False
    assert "ss -atnp" in checks["ports.free"]["remedy"]
    assert checks["peers.nodes"]["skipped"] is True
    assert sorted(tmp_path.rglob("*")) == before


@pytest.mark.parametrize(
    ("words", "code", "expected"),
    [
        ("--only ports --skip ports.outgoing_range", 0, "2 checks: 2 ok, 0 failed, 0 skipped"),
        ("--only dsk", 2, "'dsk' is neither a check"),
        ("--only disk --skip disk", 2, "leave no check"),
        ("--process node-4", 2, "the processes are node-1"),
        ("--time-server a:0", 2, "not HOST or HOST:PORT"),
    ],
)
def test_the_options(tmp_path, words, code, expected):
    path = write_exchange_folder(tmp_path, free_base_port())
    result = CliRunner().invoke(cli, ["doctor", "--config", str(path), *words.split()])
    assert (result.exit_code, expected in result.output) == (code, True), result.output
