"""[tuning], `exchange up --restart`, `exchange run process`, and the doctor on a running
exchange."""

from __future__ import annotations

import asyncio
import contextlib
import os
import shlex
import shutil
import signal
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
from doctor_lab import failures

from replicated_exchange.cluster.machine import cores
from replicated_exchange.cluster.machine.build import run_module
from replicated_exchange.cluster.machine.forks import Forks
from replicated_exchange.embedded.ports import free_base_port
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import load, parse
from replicated_exchange.exchange.config.tuning import Tuning, ranges_text, read_ranges
from replicated_exchange.exchange.doctor.examination import examine
from replicated_exchange.exchange.doctor.machine import Machine
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder
from replicated_exchange.exchange.machine.processes import find_process, has_started
from replicated_exchange.exchange.machine.tuning import environment_of, use_cores
from replicated_exchange.exchange.supervision.supervisor import next_pause_s
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import new_local_exchange, wait_for

pytestmark = pytest.mark.default_heartbeats

UNIT = Path(__file__).parents[2] / "deploy" / "systemd" / "exchange@.service"
USABLE = os.sched_getaffinity(0)
FIRST, LAST = min(USABLE), max(USABLE)
HUGE = b"glibc.malloc.hugetlb=1"


def config_with(tuning: str):
    return parse(tomllib.loads(f"[tuning]\n{tuning}"))


def test_lists_of_cores():
    assert read_ranges("5,0-2,7-8\n") == {0, 1, 2, 5, 7, 8}
    assert ranges_text({8, 0, 1, 2, 5, 7}) == "0-2,5,7-8"


def test_the_entry_of_a_process_comes_before_that_of_its_kind():
    config = config_with('cores = ["node-2=3-4", "node=2"]')
    own = [config.tuning.own_cores(each) for each in config.processes()[:4]]
    assert own == [{2}, {3, 4}, {2}, set()]
    assert config.tuning.shared_cores(range(6)) == {0, 1, 5}
    assert config.tuning.shared_cores({2}) == {2}
    assert config_with("other_cores = 7").tuning.shared_cores(range(6)) == {7}


@pytest.mark.parametrize(
    ("tuning", "expected"),
    [
        ('cores = ["node-4=1"]', "'node-4' is not one of node, node-1"),
        ('cores = ["node=1", "node=2"]', "appears twice"),
        ('cores = ["node=3-1"]', "is not PROCESS=CORES"),
        ('cores = ["node="]', "is not PROCESS=CORES"),
        ('cores = ["node=0-99999"]', "is not PROCESS=CORES"),
        ('other_cores = "all"', "is not a list of cores"),
        ('huge_pages = ["fix"]', "'fix' is not one of"),
    ],
)
def test_wrong_settings_are_refused(tuning, expected):
    with pytest.raises(ConfigError, match=expected):
        config_with(tuning)


@pytest.mark.parametrize("tuning", [f'cores = ["node={FIRST},8000"]', 'other_cores = "8000"'])
def test_a_process_does_not_start_with_a_part_of_its_cores(tuning):
    config = config_with(tuning)
    with pytest.raises(ConfigError, match="node-1 cannot use core 8000"):
        use_cores(config.tuning, config.processes()[0])
    assert os.sched_getaffinity(0) == USABLE


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("", "glibc.malloc.hugetlb=1"),
        ("glibc.malloc.check=1", "glibc.malloc.check=1:glibc.malloc.hugetlb=1"),
        ("glibc.malloc.hugetlb=0", "glibc.malloc.hugetlb=0"),
    ],
)
def test_the_operators_tunables_stay(monkeypatch, before, after):
    monkeypatch.setenv("GLIBC_TUNABLES", before)
    node, *_, marketdata = config_with("").processes()
    assert environment_of(Tuning(), node)["GLIBC_TUNABLES"] == after
    assert environment_of(Tuning(), marketdata)["GLIBC_TUNABLES"] == before


def test_a_fork_leaves_the_cores_of_the_node(monkeypatch):
    monkeypatch.setattr(cores, "_helper_cores", {FIRST})
    seen, forks = [], Forks(lambda wait, done: seen.append((wait, done)))
    forks.start("hash", lambda: bytes(1 << 20), lambda *_: None)  # it waits at the full pipe
    (pid,), ((wait, done),) = forks._children, seen
    found = os.sched_getaffinity(pid)
    done(wait(), None)
    assert found == {FIRST}


def test_the_pause_grows_while_a_process_keeps_ending():
    pauses = [0.0]
    for _ in range(11):
        pauses.append(next_pause_s(pauses[-1], ran_s=1))
    assert pauses[1:] == [0.1, 0.2, 0.4, 0.8, 1.6, 3.2, 6.4, 12.8, 25.6, 30, 30]
    assert next_pause_s(30, ran_s=60) == 0.1


def cores_of_threads(pid: int) -> set[int]:
    return set().union(*(os.sched_getaffinity(int(t)) for t in os.listdir(f"/proc/{pid}/task")))


def variables_of(pid: int) -> bytes:
    return Path(f"/proc/{pid}/environ").read_bytes()


def cores_of_children(pid: int) -> set[int]:
    found = set()
    for path in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            if path.read_text().rpartition(")")[2].split()[1] == str(pid):
                found |= os.sched_getaffinity(int(path.parent.name))
    return found


@pytest.mark.long
@pytest.mark.processes
async def test_a_pinned_exchange_with_restarts_and_its_doctor(tmp_path):
    pins = {"tuning.cores": f'["node-1={LAST}"]', "tuning.huge_pages": '["marketdata"]'}
    exchange = new_local_exchange(tmp_path, pins, tls=True)
    exchange.up_options.append("--restart")
    config, others = exchange.config, USABLE - {LAST} or USABLE
    words = "peers.nodes", "peers.processes", "peers.quorum", "peers.identity", "peers.versions"

    async def doctor() -> dict:
        return await asyncio.to_thread(failures, Machine(config), *words, "ports.free")

    async def is_healthy() -> bool:
        return not await doctor()

    try:
        await exchange.start()
        node = exchange.pid("node-1")
        assert cores_of_threads(node) == {LAST}
        assert cores_of_threads(exchange.pid("gateway-fix")) == others
        await wait_for(lambda: cores_of_children(node) == others, "its helpers have moved", 10)
        assert HUGE in variables_of(exchange.pid("marketdata"))
        await wait_for(is_healthy, "the doctor finds nothing", 30)
        (versions,) = await asyncio.to_thread(list, examine(Machine(config), ["peers.versions"]))
        assert "processes have version" in versions.found
        assert not failures(Machine(config), "cores.pinning")

        os.kill(exchange.up.pid, signal.SIGSTOP)  # no restart until the doctor has looked
        try:
            os.kill(node, signal.SIGKILL)
            os.kill(exchange.pid("gateway-fix"), signal.SIGKILL)
            await exchange.gone("node-1")
            await exchange.gone("gateway-fix")
            found = await doctor()
        finally:
            os.kill(exchange.up.pid, signal.SIGCONT)
        assert "node 1 does not answer" in found["peers.nodes"].found
        assert "gateway-fix" in found["peers.processes"].found
        assert "peers.quorum" in found

        await wait_for(lambda: len(exchange.restarted) == 2, "both are restarted", 30)
        await wait_for(is_healthy, "the doctor finds nothing again", 60)
        pids = {event["process"]: event["pid"] for event in exchange.restarted}
        assert pids == {name: exchange.pid(name) for name in ("node-1", "gateway-fix")}
        assert cores_of_threads(pids["node-1"]) == {LAST}
    finally:
        code = await exchange.stop()
    assert (code, len(exchange.restarted)) == (0, 2), "a stop restarts nothing"
    assert not Machine(config).pids


@pytest.mark.processes
@pytest.mark.parametrize("start", ["unit", "verb"])
async def test_a_process_that_is_started_alone_gets_huge_pages(tmp_path, start):
    changes = {"tuning.huge_pages": '["node"]'} if start == "verb" else {}
    path = write_exchange_folder(tmp_path, free_base_port(), changes)
    words = [*find_process(load(path), "node-2").verb, "--config", str(path)]
    if start == "unit":
        line = UNIT.read_text().partition("\nExecStart=")[2].partition("\n")[0]
        line = line.replace("%i", "node-2").replace("/etc/exchange", str(tmp_path))
        words = shlex.split(line)[1:]
    environment = {key: value for key, value in os.environ.items() if key != "GLIBC_TUNABLES"}
    child = await asyncio.create_subprocess_exec(
        *run_module("replicated_exchange"), *words, env=environment
    )
    try:
        await wait_for(lambda: has_started(load(path), "node-2", child.pid), "it starts", 30)
        assert HUGE in variables_of(child.pid)
        assert Machine(load(path)).pids == {"node-2": child.pid}
    finally:
        child.terminate()
        code = await asyncio.wait_for(child.wait(), scaled(30))
    assert code == 0


@pytest.mark.skipif(not shutil.which("systemd-analyze"), reason="systemd is not installed")
def test_systemd_accepts_the_unit(tmp_path):
    unit = tmp_path / "exchange@node-1.service"
    unit.write_text(UNIT.read_text().replace("/opt/exchange/bin/exchange", sys.executable))
    line = ["systemd-analyze", "verify", str(unit)]
    done = subprocess.run(line, capture_output=True, text=True, timeout=scaled(60), check=False)
    assert done.returncode == 0, done.stderr
    assert "exchange@" not in done.stderr
