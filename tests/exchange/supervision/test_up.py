"""The exchange as a user has it: commands, processes, a FIX client, the leader killed."""

from __future__ import annotations

import asyncio
import json
import signal
import sys
from pathlib import Path
from typing import Any

import pytest
from support.embedded import embedded_exchange

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.cluster.server.readiness import SERVES, Readiness, readiness_in
from replicated_exchange.cluster.settings import Address
from replicated_exchange.embedded.ports import free_base_port
from replicated_exchange.exchange.config.file import Config, load
from replicated_exchange.exchange.connections.http_client import get_json, is_ready
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder
from replicated_exchange.exchange.machine.processes import running_pid
from replicated_exchange.exchange.supervision import supervisor
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import LocalExchange, local_exchange, wait_for
from replicated_exchange.harness.report import settle
from replicated_exchange.harness.trading.ledger import Ledger
from replicated_exchange.harness.trading.reconcile import check_sessions

pytestmark = pytest.mark.default_heartbeats


async def command(
    exchange: LocalExchange, *words: str, config: Config | None = None
) -> tuple[int, str]:
    """Run `exchange WORDS --config ...`; returns exit code and stdout."""
    source = (config or exchange.config).source
    child = await asyncio.create_subprocess_exec(
        sys.executable, "-m", "replicated_exchange", *words, "--config", str(source),
        stdout=asyncio.subprocess.PIPE,
    )  # fmt: skip
    try:
        output, _ = await asyncio.wait_for(child.communicate(), scaled(30))
    finally:
        if child.returncode is None:
            child.terminate()
    return child.returncode, output.decode()


async def facts(exchange: LocalExchange, *words: str) -> Any:
    """JSON of a verb that must succeed."""
    code, output = await command(exchange, *words, "--json")
    assert code == 0, output
    return json.loads(output)


async def client_of(exchange: LocalExchange, comp_id: str) -> tuple[Ledger, FixClient]:
    ledger = Ledger(comp_id)
    address = exchange.config.addresses.fix[0]
    client = FixClient(address, comp_id, ledger.receive, heartbeat_s=120)  # its numbers are checked
    ledger.attach(client)
    await client.start()
    return ledger, client


async def all_roles(exchange: LocalExchange) -> bool:
    roles = {status["role"] for status in (await exchange.statuses()).values()}
    return roles == {"leader", "standby", "follower"}


def environment_of(pid: int) -> bytes:
    return Path(f"/proc/{pid}/environ").read_bytes()


async def check_the_verbs_that_look(exchange: LocalExchange) -> None:
    await wait_for(lambda: all_roles(exchange), "one follower publishes line B", 20)
    status = await facts(exchange, "status")
    assert status["leader"] == await exchange.leader()
    assert {node["role"] for node in status["nodes"]} == {"leader", "standby", "follower"}
    assert len({node["state_hash"] for node in status["nodes"]}) == 1
    assert all(node["durability"] == "majority-disk" for node in status["nodes"])
    hashes = await facts(exchange, "hash")
    assert hashes["equal"] is True
    assert b"GLIBC_TUNABLES=" in environment_of(exchange.pid("node-1")), "forks are short"
    assert len({(node["event_seq"], node["state_hash"]) for node in hashes["nodes"]}) == 1
    sessions = {session["comp_id"]: session for session in await facts(exchange, "sessions")}
    assert sessions["CLIENT1"]["next_in"] == 4
    assert sessions["CLIENT2"]["next_in"] == 1
    assert sessions["OUCH1"]["state"] == "disconnected"
    assert {session["protocol"] for session in sessions.values()} == {"fix", "ouch"}
    code, output = await command(exchange, "tape", "--from-start", "--count", "28", "--json")
    assert code == 0
    messages = [json.loads(line) for line in output.splitlines()]
    assert [message["sequence"] for message in messages] == list(range(1, 29))
    assert {"R", "H", "A"} <= {message["type"] for message in messages}


async def check_a_halt(exchange: LocalExchange, ledger: Ledger) -> None:
    assert (await facts(exchange, "market", "halt", "AAPL"))["changed"] == ["AAPL"]
    ledger.enter("while halted", "AAPL", "1", 100, "99.00")
    await settle([ledger], 5)
    refusal = ledger.reports[-1]
    assert refusal.exec_type == "8"
    assert "AAPL" in refusal.text
    assert (await facts(exchange, "market", "resume", "AAPL"))["changed"] == ["AAPL"]


async def tour(exchange: LocalExchange) -> list[Ledger]:
    ledger, client = await client_of(exchange, "CLIENT1")
    ledger.enter("one", "AAPL", "1", 100, "100.00")
    ledger.enter("two", "AAPL", "2", 40, "99.50")
    await settle([ledger], 5)
    await check_the_verbs_that_look(exchange)
    await check_a_halt(exchange, ledger)

    killed = (await facts(exchange, "kill", "leader"))["killed"]
    ledger.enter("after the kill", "AAPL", "2", 60, "100.00")
    await settle([ledger], 5)
    filled = [report for report in ledger.reports if report.cl_ord_id == "after the kill"]
    assert [report.exec_type for report in filled] == ["0", "F"]
    await wait_for(lambda: exchange.exited, "the line about the killed process", 20)
    assert [(e["process"], e["code"]) for e in exchange.exited] == [(killed, -signal.SIGKILL)]

    status = json.loads((await command(exchange, "status", "--json"))[1])
    assert status["quorum"] is True
    assert sum(node["reachable"] for node in status["nodes"]) == 2
    assert (await command(exchange, "hash"))[0] == 1  # one node does not answer

    await exchange.restart(killed)
    await exchange.wait_until_level()
    assert (await facts(exchange, "hash"))["equal"] is True
    await client.stop()
    return [ledger]


@pytest.mark.processes
def test_a_whole_exchange_from_init_to_the_death_of_its_leader(tmp_path: Path) -> None:
    path = write_exchange_folder(tmp_path / "x", base_port=free_base_port())
    exchange = LocalExchange(load(path))

    async def run() -> list[Ledger]:
        try:
            ready = await exchange.start()
            assert ready["event"] == "ready"
            assert ready["fix"] == [str(exchange.config.addresses.fix[0])]
            ledgers = await tour(exchange)
        finally:
            code = await exchange.stop()
        assert code == 0
        folders = [str(tmp_path / "x" / "data" / f"node-{number}") for number in (1, 2, 3)]
        child = await asyncio.create_subprocess_exec(
            sys.executable, "-m", "replicated_exchange", "verify", *folders, "--json",
            stdout=asyncio.subprocess.PIPE,
        )  # fmt: skip
        output, _ = await child.communicate()
        assert child.returncode == 0, output
        assert json.loads(output)["ok"] is True
        return ledgers

    assert check_sessions(asyncio.run(run())) == []
    for process in exchange.config.processes():
        assert running_pid(exchange.config, process.name) is None
    left = (tmp_path / "x" / "data" / "run").iterdir()
    assert [each.name for each in left if each.suffix != ".stops"] == ["up.lock"]


@pytest.mark.embedded
async def test_market_data_that_starts_again_has_the_books_of_the_nodes(tmp_path: Path) -> None:
    async with embedded_exchange(tmp_path) as exchange:
        where = exchange.config.addresses.marketdata_http[0]
        ledger, client = await client_of(exchange, "CLIENT1")
        for number in range(20):
            ledger.enter(f"buy {number}", "AAPL", "1", 100, f"{95 + number % 3}.00")
        ledger.enter("sell", "AAPL", "2", 250, "97.00")
        await settle([ledger], 5)
        before = await get_json(where, "/book/AAPL", scaled(2))
        assert before["last_price"] == "97.00"
        await exchange.kill("marketdata")
        await exchange.restart("marketdata")
        await wait_for(lambda: is_ready(where), "market data is ready", 20)
        assert await get_json(where, "/book/AAPL", scaled(2)) == before
        output = await exchange.output("tape", "--from-start", "--count", "5", "--json")
        assert json.loads(output.splitlines()[0])["sequence"] == 1
        await client.stop()


async def a_second_node_on_the_same_folder_is_refused(exchange: LocalExchange) -> None:
    assert (await command(exchange, "node", "--id", "1"))[0] == 2
    assert (await facts(exchange, "status"))["quorum"] is True


async def up_ends_when_a_process_cannot_start(exchange: LocalExchange, folder: Path) -> None:
    """A second `up` on the ports of the first: the first one's answers must not count."""
    second = load(write_exchange_folder(folder, exchange.config.base_port))
    code, output = await command(exchange, "up", config=second)
    assert code == 2
    events = [json.loads(line)["event"] for line in output.splitlines()]
    assert "ready" not in events
    assert "exited" in events


async def a_second_up_starts_only_what_has_ended(exchange: LocalExchange) -> None:
    before = {each.name: exchange.pid(each.name) for each in exchange.config.processes()}
    assert await command(exchange, "up") == (2, "")
    await exchange.kill("node-1")
    assert await command(exchange, "up") == (0, "node-1 was started again.\n")
    assert [name for name, pid in before.items() if exchange.pid(name) != pid] == ["node-1"]


async def a_gateway_started_by_hand_is_known_by_its_pid_file(exchange: LocalExchange) -> None:
    """As a container starts it; its health check and `exchange cluster kill-leader` look for it."""
    await exchange.kill("gateway-ouch-1")
    child = await asyncio.create_subprocess_exec(
        sys.executable, "-m", "replicated_exchange", "gateway", "ouch",
        "--config", str(exchange.config.source),
    )  # fmt: skip
    await wait_for(lambda: exchange.pid("gateway-ouch-1") == child.pid, "it is known", 20)
    child.terminate()
    await child.wait()


@pytest.mark.long
@pytest.mark.processes
async def test_nothing_starts_twice_and_a_killed_up_leaves_no_process(tmp_path: Path) -> None:
    async with local_exchange(tmp_path / "first") as exchange:
        names = [process.name for process in exchange.config.processes()]
        assert all(exchange.pid(name) is not None for name in names)
        await a_second_node_on_the_same_folder_is_refused(exchange)
        await up_ends_when_a_process_cannot_start(exchange, tmp_path / "second")
        await a_second_up_starts_only_what_has_ended(exchange)
        await a_gateway_started_by_hand_is_known_by_its_pid_file(exchange)
        assert sum(exchange.pid(name) is not None for name in names) == len(names) - 1
        exchange.up.kill()
        await wait_for(
            lambda: all(exchange.pid(name) is None for name in names), "every process has ended", 15
        )


WHO_STARTS_ONE = """
import asyncio, sys
from pathlib import Path
from replicated_exchange.harness.local import local_exchange

async def run():
    async with local_exchange(Path(sys.argv[1])):
        print("ready", flush=True)
        await asyncio.Event().wait()

asyncio.run(run())
"""


@pytest.mark.processes
async def test_whoever_starts_an_exchange_and_is_killed_leaves_no_process_behind(
    tmp_path: Path,
) -> None:
    """As the bench does, and the demo."""

    starter = await asyncio.create_subprocess_exec(
        sys.executable, "-c", WHO_STARTS_ONE, str(tmp_path), stdout=asyncio.subprocess.PIPE
    )
    assert starter.stdout is not None
    assert await asyncio.wait_for(starter.stdout.readline(), scaled(60)) == b"ready\n"
    config = load(tmp_path / "exchange.toml")
    names = [process.name for process in config.processes()]
    assert all(running_pid(config, name) is not None for name in names)
    starter.kill()
    await starter.wait()
    await wait_for(
        lambda: all(running_pid(config, name) is None for name in names),
        "every process has ended",
        15,
    )


@pytest.mark.long
@pytest.mark.processes
async def test_orders_are_accepted_and_announced_while_market_data_is_not_ready(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    config = load(write_exchange_folder(tmp_path / "x", base_port=free_base_port()))
    books_are_complete = asyncio.Event()
    told: list[dict[str, Any]] = []

    async def ready(address: Address, *, has_https: bool) -> Readiness:
        is_late = address == config.addresses.marketdata_http[0] and not books_are_complete.is_set()
        return SERVES if not is_late and await is_ready(address) else readiness_in("late")

    monkeypatch.setattr("replicated_exchange.exchange.connections.pairs.readiness", ready)

    up = asyncio.create_task(supervisor.Supervisor(config, emit=told.append).run())
    await wait_for(lambda: told or up.done(), "orders are accepted", 30)
    late = told[0]["not_ready"]  # two nodes accept orders, so the third may be among them
    assert told[0]["event"] == "ready"
    assert [name for name in late if not name.startswith("node-")] == ["marketdata"]
    await wait_for(lambda: len(told) == len(late), "all nodes are ready", 30)
    books_are_complete.set()
    await wait_for(lambda: len(told) > len(late), "market data is ready", 30)
    assert (told[-1]["event"], told[-1]["process"]) == ("process_ready", "marketdata")
    signal.raise_signal(signal.SIGTERM)
    assert await up == 0
