"""Real containers: what the Compose file promises, and the drill beside FIX clients on the host."""

from __future__ import annotations

import asyncio
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import AsyncExitStack, aclosing, closing, suppress
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from containers import NODES, Containers, compose_command, engine_is_there, run
from support.guide_reader import GUIDES, ROOT, Reader

from replicated_exchange.clients.fix_client import new_order_single
from replicated_exchange.cluster.settings import Address
from replicated_exchange.cluster.tools import admin
from replicated_exchange.cluster.tools.admin import Unreachable
from replicated_exchange.exchange.connections.http_client import (
    get_json,
    is_ready,
    leader_of,
    node_statuses,
)
from replicated_exchange.exchange.folders.journals import read_journals
from replicated_exchange.exchange.folders.new_folder import SAMPLE_PRICES
from replicated_exchange.exchange.healthcheck import check
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.fix_subscriber import FixSubscriber, subscription
from replicated_exchange.harness.local import LocalExchangeError, wait_for
from replicated_exchange.harness.report import settle
from replicated_exchange.harness.trading.reconcile import (
    check_log,
    check_sessions,
    check_trades,
    lost_and_duplicated,
)
from replicated_exchange.harness.trading.traders import Trader
from replicated_exchange.marketdata.depth import MarketDepth
from replicated_exchange.marketdata.glimpse import snapshot_messages
from replicated_exchange.marketdata.glimpse_client import fetch_snapshot
from replicated_exchange.marketdata.stream_client import read_stream

sys.path.append(str(ROOT / "tests/interop"))
from fix_quickfix import FixVersion, QuickFixJ

pytestmark = [
    pytest.mark.docker,
    pytest.mark.skipif(not engine_is_there(), reason="no Docker engine answers"),
]

FIX = Address("127.0.0.1", 9001)
BOOKS = Address("127.0.0.1", 8081)
GLIMPSE, ITCH = Address("127.0.0.1", 5201), Address("127.0.0.1", 5301)
NODE_HTTP = {number: Address("127.0.0.1", 7200 + number) for number in (1, 2, 3)}
LONGEST_GAP_S = 2.0
SERVICES = (*NODES, "gateway-fix", "gateway-ouch", "gateway-market-data", "marketdata", "posttrade")
CLIENTS = 4
PRICES = {symbol: price * 10_000 for symbol, price in SAMPLE_PRICES.items()}


@pytest.fixture(scope="module")
def containers() -> Iterator[Containers]:
    running = Containers(f"exchange-test-{os.getpid()}")
    try:
        running.up()
        yield running
    finally:
        running.down()


async def wait_for_leader(timeout_s: float = 20.0) -> int:
    """The node that leads and is in touch with a majority."""

    async def find() -> int | None:
        statuses = await node_statuses(NODE_HTTP, timeout_s=0.5)
        leader = leader_of(statuses)
        return leader if leader is not None and statuses[leader]["ready"] else None

    found: int = await wait_for(find, "a node leads", timeout_s, poll_s=0.1)
    return found


async def wait_until_whole(timeout_s: float = 30.0) -> dict[int, dict[str, Any]]:
    """Every node answers, sees both others, and is not behind."""

    async def whole() -> dict[int, dict[str, Any]] | None:
        statuses = await node_statuses(NODE_HTTP, timeout_s=0.5)
        if len(statuses) < len(NODES) or leader_of(statuses) is None:
            return None
        connected = all(len(status["peers_connected"]) == 2 for status in statuses.values())
        commit_index = max(status["commit_index"] for status in statuses.values())
        behind = max(commit_index - status["applied_index"] for status in statuses.values())
        return statuses if connected and behind <= 50 else None

    found: dict[int, dict[str, Any]] = await wait_for(
        whole, "all three nodes are connected and level", timeout_s, poll_s=0.2
    )
    return found


async def start_drill(containers: Containers, *words: str) -> asyncio.subprocess.Process:
    """In a process group of its own, as a terminal would start it."""
    return await asyncio.create_subprocess_exec(
        *(ROOT / "deploy/drill", *words),
        cwd=ROOT,
        env=containers.environment,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        start_new_session=True,
    )


def states(containers: Containers) -> set[str]:
    """The states of all containers, each with the number of its networks."""
    template = "{{.State.Status}} {{len .NetworkSettings.Networks}} {{.State.Pid}}"
    ids, found = map(containers.container, (*NODES, "gateway-fix")), set()
    for line in run("docker", "inspect", "-f", template, *ids).splitlines():
        state, networks, pid = line.split()
        with suppress(OSError):  # a process may end meanwhile
            for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split():
                if "(stopped)" in Path(f"/proc/{child}/status").read_text():
                    state = "frozen"
        found.add(f"{state}/{networks}")
    return found


async def trade_until_disconnected(engine: QuickFixJ) -> list[str]:
    """Buy and sell in turn until the drill kills the gateway. Returns the ClOrdIDs."""
    names: list[str] = []
    while engine.is_logged_on and engine.logons == 1:
        names.append(f"own-{len(names)}")
        side, quantity = "12"[len(names) % 2], 1 + len(names) % 3
        engine.send("D", new_order_single(names[-1], "ACME", side, quantity, "12.50"))
        await asyncio.sleep(0.05)
    return names


async def follow_feed(depth: MarketDepth) -> None:
    """Keep books on the host, from the feed over TCP, until canceled."""
    async with aclosing(read_stream(ITCH, "GLIMPS", "password", start_at=1)) as stream:
        async for number, message in stream:
            assert number == depth.next_sequence_number
            depth.apply([message])


async def has_the_books_of_glimpse(depth: MarketDepth, following: asyncio.Task[None]) -> None:
    snapshot = await fetch_snapshot(GLIMPSE, "GLIMPS", "password")
    async with asyncio.timeout(scaled(15.0)):
        while depth.next_sequence_number < snapshot.next_sequence_number:
            if following.done():
                following.result()
            await asyncio.sleep(0.05)
    ours = [each[11:] for each in snapshot_messages(depth) if each[:1] == b"A"]
    assert ours == [each[11:] for each in snapshot.messages if each[:1] == b"A"]
    assert ours, "orders are left in the books"


async def drill_beside_members(
    containers: Containers, engine: QuickFixJ, page: Path
) -> tuple[Any, list[Trader], list[str]]:
    """The whole drill, while clients on the host trade and follow the feed. Returns its JSON, the
    traders, and the ClOrdIDs of the engine."""
    await wait_for(lambda: is_ready(BOOKS), "market data is ready", 30.0, poll_s=0.2)
    await wait_until_whole()
    depth, symbols = MarketDepth(), ("AAPL", "MSFT", "NVDA")
    following = asyncio.create_task(follow_feed(depth))
    traders = [
        Trader(f"CLIENT{number}", FIX, 7, symbols, rate_per_s=25.0, middles=PRICES)
        for number in range(1, CLIENTS + 1)
    ]
    async with AsyncExitStack() as stack:
        for member in (engine, *traders):
            stack.push_async_callback(member.stop)
            await member.start()
        trading = asyncio.create_task(trade_until_disconnected(engine))
        drill = await start_drill(containers, "--json", "--page", str(page))
        out, errors = await asyncio.wait_for(drill.communicate(b"y\n"), scaled(600))
        assert drill.returncode == 0, f"{out.decode()}{errors.decode()}{containers.logs()}"
        for trader in traders:
            await trader.stop_trading()
        await settle([trader.ledger for trader in traders])
        names = await trading
    await has_the_books_of_glimpse(depth, following)
    following.cancel()
    return json.loads(out), traders, names


def test_the_exchange_takes_orders_as_soon_as_up_returns(containers: Containers) -> None:
    """It comes first, and waits for nothing."""
    containers.exchange("cli", "status")
    check("http://127.0.0.1:9201/readyz", scaled(2))


def test_a_healthy_start_logs_no_warning(containers: Containers) -> None:
    """It comes before the tests that cause warnings."""
    lines = run(*containers.compose, "logs", "--no-color").splitlines()
    assert [line for line in lines if re.search("WARNING|ERROR|CRITICAL", line)] == []


def test_no_container_has_an_anonymous_volume(containers: Containers) -> None:
    ids = run(*containers.compose, "ps", "--all", "--quiet").split()
    names = run("docker", "inspect", "-f", "{{range .Mounts}}{{.Name}} {{end}}", *ids).split()
    assert {name.partition("_")[0] for name in names} == {f"exchange-test-{os.getpid()}"}


@pytest.mark.skipif(not shutil.which("docker-compose"), reason="docker-compose is not installed")
@pytest.mark.parametrize("added", ["spares", "partitions"])
def test_the_older_command_reads_the_files(added: str) -> None:
    files = "-f", "docker-compose.yml", "-f", f"deploy/{added}/docker-compose.yml"
    run("docker-compose", *files, "config", "--quiet")


@pytest.mark.parametrize("service", SERVICES)
def test_a_process_has_no_rights_beyond_its_own_files(containers: Containers, service: str) -> None:
    lines = containers.read(service, "/proc/1/status").splitlines()
    status = dict(line.split(":\t", 1) for line in lines)
    assert "0" not in status["Uid"].split()
    assert {status[name] for name in ("CapBnd", "CapPrm", "CapEff", "CapAmb")} == {"0" * 16}
    assert status["NoNewPrivs"] == "1"

    mounts = [line.split() for line in containers.read(service, "/proc/1/mounts").splitlines()]
    options = {mount[1]: mount[3].split(",") for mount in mounts}
    assert "ro" in options["/"]
    assert "ro" in options["/etc/exchange/exchange.toml"]
    assert containers.may_write(service, "/data")
    assert containers.may_write(service, "/tmp")


@pytest.mark.parametrize("service", SERVICES)
def test_a_process_cannot_take_the_whole_machine(containers: Containers, service: str) -> None:
    # The second path is that of cgroups v1.
    memory = containers.read(
        service, "/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/memory/memory.limit_in_bytes"
    )
    pids = containers.read(service, "/sys/fs/cgroup/pids.max", "/sys/fs/cgroup/pids/pids.max")
    assert int(memory) == (3 if service in NODES else 1) * 1024**3
    assert int(pids) == 512


def test_gateways_have_their_own_certificate_only(containers: Containers) -> None:
    def pair(name: str) -> set[str]:
        return {f"{name}.pem", f"{name}.key"}

    found = {service: containers.names(service, "/etc/exchange/tls") for service in SERVICES}
    assert found == {
        **{
            f"node{number}": {"ca.pem", *pair(f"node-{number}"), *pair("client-operator")}
            for number in (1, 2, 3)
        },
        "gateway-fix": {"ca.pem", *pair("client-fix-1")},
        "gateway-ouch": {"ca.pem", *pair("client-ouch-1")},
        "marketdata": {"ca.pem", *pair("client-md-1")},
        "gateway-market-data": {"ca.pem", *pair("client-fix-md")},
        "posttrade": {"ca.pem", *pair("client-posttrade")},
    }


def test_the_host_reaches_no_node_without_a_certificate(containers: Containers) -> None:
    """On Linux it reaches the network of the containers."""
    asyncio.run(wait_for_leader())
    for service in NODES:
        address = Address(containers.address(service), 7101 + NODES.index(service))
        with socket.create_connection(address, 5.0):
            pass
        with pytest.raises(Unreachable):
            asyncio.run(admin.status(address))


def test_the_store_follows_the_nodes(containers: Containers) -> None:
    asyncio.run(wait_for_leader())
    end = containers.exchange("node1", "events", "range")["last"]

    def has_caught_up() -> bool:
        parts = containers.exchange("node1", "status")["posttrade"]["parts"]
        return bool(parts) and parts["store"]["event_seq"] >= end

    asyncio.run(wait_for(has_caught_up, "the store has caught up", 60.0, poll_s=0.5))
    assert containers.exchange("posttrade", "store", "status")["first_event_seq"] == 1


def test_the_image_has_the_libraries_of_each_destination(containers: Containers) -> None:
    program = "import boto3, confluent_kafka, psycopg, pyarrow.parquet; print('found')"
    line = "docker", "exec", containers.container("posttrade"), "python", "-c", program
    assert run(*line).strip() == "found"


def test_top_and_trace_run_in_the_container_for_commands(containers: Containers) -> None:
    program = (
        "import replicated_exchange.exchange.top.screen\n"
        "import replicated_exchange.exchange.tracing.export as export\n"
        "for protocol in ('otlp', 'zipkin'): export.exporter_for(protocol, 'http://127.0.0.1:1')"
    )
    run("docker", "exec", containers.container("cli"), "python", "-c", program)

    def both_answer() -> bool:
        try:
            book = containers.exchange("cli", "top", "--once", "--interval", "0.5")["book"]
            return book is not None and not containers.exchange("cli", "trace")["problems"]
        except AssertionError:  # the exchange is still starting
            return False

    asyncio.run(wait_for(both_answer, "top and trace reach every process", 60.0, poll_s=0.5))


def test_the_profile_postgres_adds_a_server() -> None:
    """Only the file is checked, since the server's image may not be available."""
    assert "postgres" in run(*compose_command(), "config", "--profiles").split()
    services = run(*compose_command(), "--profile", "postgres", "config", "--services").split()
    assert {"postgres", "posttrade"} <= set(services)


def test_each_container_signs_with_a_key_on_its_volume(containers: Containers) -> None:
    asyncio.run(wait_for_leader())
    keys = containers.exchange("node1", "audit", "keys")["keys"]
    signed_by = containers.exchange("node2", "audit", "checkpoint")["signed_by"]
    assert len(signed_by) >= 2
    assert set(signed_by) <= {key.partition("+")[0] for key in keys.values()}
    assert "key" in containers.names("node3", "/data/audit-3")


def test_the_host_subscribes_to_market_data_over_fix(containers: Containers) -> None:
    async def subscribe() -> None:
        await wait_for(lambda: is_ready(Address("127.0.0.1", 9204)), "the gateway is ready", 60.0)
        client = FixSubscriber("MD1")
        await client.log_on(Address("127.0.0.1", 9003))
        client.send(subscription("a", ["AAPL"]))
        await client.hears("35=W|262=a|55=AAPL")
        client.close()
        assert client.problems == []

    asyncio.run(subscribe())


def test_doctor_has_no_objection_to_what_the_compose_file_decides(containers: Containers) -> None:
    asyncio.run(wait_until_whole())
    names = "configuration", "certificates", "limits.process", "ports", "peers.processes"
    assert containers.exchange("node1", "doctor", *(f"--only={name}" for name in names))["ok"]


def test_every_container_returns_with_the_engine(containers: Containers) -> None:
    ids = map(containers.container, (*SERVICES, "gateway-web", "operations", "cli"))
    policies = run("docker", "inspect", "-f", "{{.HostConfig.RestartPolicy.Name}}", *ids)
    assert set(policies.split()) == {"unless-stopped"}


def test_every_container_becomes_healthy(containers: Containers) -> None:
    def all_healthy() -> bool:
        return all(containers.health(service)["Status"] == "healthy" for service in SERVICES)

    try:
        asyncio.run(wait_for(all_healthy, "every container is healthy", 60.0, poll_s=0.5))
    except LocalExchangeError as error:
        for service in SERVICES:
            error.add_note(f"{service}: {containers.health(service)['Log'][-1:]}")
        raise
    noted = containers.read("node1", "/tmp/health").split()
    assert noted == ["/data/run", "http://127.0.0.1:7201/healthz"]


def test_market_data_hears_the_feed_again_after_a_network_cut(containers: Containers) -> None:
    services = {"marketdata": 8081, "gateway-market-data": 9204}
    for service in services:
        on = containers.network, containers.container(service)
        run("docker", "network", "disconnect", *on)
        run("docker", "network", "connect", "--alias", service, *on)

    async def hears_again() -> None:
        before = (await wait_for(status_of_books, "market data answers", 30.0))["lines"]

        async def has_heard_more() -> bool:
            lines = (await get_json(BOOKS, "/status"))["lines"]
            return all(lines[name]["datagrams"] > before[name]["datagrams"] + 1 for name in "AB")

        await wait_for(has_heard_more, "both lines are heard again", 30.0, poll_s=0.2)
        for port in services.values():
            await wait_for(partial(is_ready, Address("127.0.0.1", port)), f"{port} is ready", 30.0)

    async def status_of_books() -> Any:
        with suppress(OSError):
            return await get_json(BOOKS, "/status")

    asyncio.run(hears_again())


@pytest.mark.parametrize(("fault", "state"), [("freeze", "frozen/1"), ("cut", "running/0")])
def test_ctrl_c_in_the_drill_leaves_all_running(
    containers: Containers, fault: str, state: str
) -> None:
    async def interrupt() -> tuple[int | None, str]:
        await wait_until_whole()
        drill = await start_drill(containers, "--yes", *["--fault", fault] * 3)
        await wait_for(lambda: state in states(containers), f"a container is {state}", 60.0)
        os.killpg(drill.pid, signal.SIGINT)
        out, errors = await drill.communicate()
        return drill.returncode, out.decode() + errors.decode()

    code, output = asyncio.run(interrupt())
    assert (code, "INTERRUPTED: all processes run again" in output) == (130, True), output
    assert states(containers) == {"running/1"}
    assert "unhealthy" not in {containers.health(node)["Status"] for node in NODES}


@pytest.mark.parametrize(
    ("words", "answer", "code", "sentence"),
    [
        ("", b"", 130, "there is no terminal: add --yes"),
        ("", b"n\n", 1, "nothing was broken"),
        ("--fault none", b"", 2, "'none' is not one of 'kill'"),
        ("--page /no/folder/x.html", b"", 2, "cannot be written: choose another file"),
    ],
)
def test_the_drill_refuses(
    containers: Containers, words: str, answer: bytes, code: int, sentence: str
) -> None:
    async def refused() -> tuple[int | None, str]:
        drill = await start_drill(containers, *words.split())
        _, errors = await drill.communicate(answer)
        return drill.returncode, errors.decode()

    found, errors = asyncio.run(refused())
    assert (found, sentence in errors) == (code, True), errors


def test_the_examples_run_in_the_container_for_commands(containers: Containers) -> None:
    example = "python", "/examples/fix_failover.py", "--host", "gateway-fix", "--trades", "5"
    output = run("docker", "exec", containers.container("cli"), *example, "INTC", "24.00")
    assert "0 reports missing, 0 repeated" in output


def test_the_drill_says_where_it_runs(containers: Containers) -> None:
    def errors_of(*line: str, **environment: str) -> str:
        options: dict[str, Any] = {"cwd": ROOT, "env": os.environ | environment, "text": True}
        return subprocess.run(line, capture_output=True, check=False, **options).stderr

    inside = "docker", "exec", containers.container("cli"), "exchange", "cluster", "drill", "--yes"
    assert "run deploy/drill on their host" in errors_of(*inside)
    assert "docker compose up -d --wait" in errors_of("deploy/drill", COMPOSE_PROJECT_NAME="none")
    assert "--watch" in run("deploy/drill", "--help")
    ids = run(*containers.compose, "ps", "--all", "--quiet").split()
    assert "docker.sock" not in run("docker", "inspect", "-f", "{{.Mounts}}", *ids)


def test_a_stock_engine_with_its_own_names_trades_beside_the_whole_drill(
    containers: Containers, tmp_path: Path
) -> None:
    """The main use, as the README has it."""
    containers.exchange("cli", "sessions", "add", "MYFIRM")
    containers.exchange("cli", "instruments", "add", "ACME", "--reference-price", "12.50", "--open")
    engine = QuickFixJ(FixVersion("FIX.4.4", ()), "MYFIRM", FIX, tmp_path / "engine")
    page = tmp_path / "a page.html"
    facts, traders, names = asyncio.run(drill_beside_members(containers, engine, page))

    assert facts["verdict"] == "PASSED: nothing was lost or doubled in 6 faults"
    assert facts["verdict"] in page.read_text()
    assert max(each["pause_ms"] for each in facts["faults"][:4]) <= 1_000 * LONGEST_GAP_S, facts
    assert states(containers) == {"running/1"}

    answers = [each for each in engine.heard if each.msg_type == "j" or each.get(150) in ("0", "8")]
    assert Counter(each.get(11) or each.get(379) for each in answers) == Counter(names)
    assert (engine.logons, engine.blotter.problems) == (2, [])
    fills = [each for each in engine.heard if each.get(150) == "F"]
    books = {
        "session": "MYFIRM",
        "accepted": engine.blotter.accepted.total(),
        "rejected": sum(each.get(150) == "8" for each in answers),
        "fills": len(fills),
        "bought": sum(int(each.get(32)) for each in fills if each.get(54) == "1"),
        "sold": sum(int(each.get(32)) for each in fills if each.get(54) == "2"),
    }
    assert books in facts["sessions"], facts["sessions"]
    assert books["fills"] > 100
    print(books, facts["seconds"], [each["pause_ms"] for each in facts["faults"]])

    ledgers = [trader.ledger for trader in traders]
    assert check_sessions(ledgers) == []
    assert check_trades(ledgers) == []
    assert lost_and_duplicated(ledgers) == (0, 0)
    assert sum(len(ledger.requests) for ledger in ledgers) > 500
    assert asyncio.run(get_json(BOOKS, "/status"))["lost"] == 0

    assert containers.exchange("node1", "hash")["equal"] is True
    containers.stop("gateway-fix", "marketdata")
    containers.stop(*NODES)
    folders = []
    for service in NODES:
        containers.copy_data(service, tmp_path / service)
        folders.append(tmp_path / service / f"node-{service[-1]}")
    journals = read_journals(folders)
    assert journals.problems == []
    assert len({replayed.state_hash for replayed in journals.replayed.values()}) == 1
    for replayed in journals.replayed.values():
        assert check_log(ledgers, replayed.accepted) == []


def test_the_image_shows_its_help() -> None:
    assert "Usage: exchange" in run("docker", "run", "--rm", "replicated-exchange", "--help")


def test_the_guide(containers: Containers, request: pytest.FixtureRequest) -> None:
    """It comes last, because it adds traders and removes the containers."""
    reader = Reader(ROOT, rewrites=request.config.getoption("--rewrite"), timeout_s=300.0)
    compose = " ".join(containers.compose)
    reader.replacements = {"docker compose": compose}
    reader.environment["COMPOSE_PROJECT_NAME"] = containers.environment["COMPOSE_PROJECT_NAME"]
    with closing(reader):
        reader.follow(GUIDES / "operate/docker-compose.md")
