"""The bench: what its clients count, its percentiles, and the JSON that it promises."""

from __future__ import annotations

import asyncio
import json
import os
import subprocess
import sys
from array import array
from collections.abc import Callable
from itertools import islice
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from replicated_exchange.cluster.settings import Address
from replicated_exchange.harness.bench import soak, web
from replicated_exchange.harness.bench.fanout import Heard, delays
from replicated_exchange.harness.bench.figures import PIECES, over_time, percentiles
from replicated_exchange.harness.bench.floor import ROUNDS, measure_floor_ns, measure_group_ns
from replicated_exchange.harness.bench.soak import OPEN_ORDERS, SoakSession, requests
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import new_local_exchange
from replicated_exchange.harness.machines import missing
from replicated_exchange.protocols.fix import FixDecoder, encode


class Wire:
    """Stands in for the transport of a session: keeps what is written."""

    def __init__(self) -> None:
        self.written = b""

    def write(self, data: bytes) -> None:
        self.written += data

    def abort(self) -> None:
        pass


def message(msg_type: str, seq: int, *fields: tuple[int, object]) -> bytes:
    return encode(
        msg_type, fields, begin_string="FIX.4.4", sender="EXCH", target="CLIENT1", seq=seq,
        sending_time="20260101-09:30:00.000",
    )  # fmt: skip


@pytest.mark.parametrize(
    ("answers", "duplicated"),
    [
        (["201 1", "201 2"], 0),
        (["201 1", "429 "], 0),
        (["429 ", "429 ", "429 ", "503 "], 0),
        (["201 1", "201 1", "429 "], 1),
    ],
)
def test_over_rest_only_a_repeated_order_id_is_a_duplicate(
    answers: list[str], duplicated: int
) -> None:
    key: Any = SimpleNamespace(key_id="id", secret="secret")
    load: Any = SimpleNamespace(rate=100 * len(answers), request_ids=False, flow="pairs", window=0)
    orders = web._Orders(Address("127.0.0.1", 1), [key, key], load)
    waiting = iter(answers)

    def send(number: int, request: bytes) -> None:
        status, order_id = next(waiting).split(" ")
        order = f'{{"orderId":"{order_id}","symbol":"AAPL","timestamp":"2030-01-01T00:00:00Z"}}'
        body = order if order_id else '{"error":"refused"}'
        asyncio.get_running_loop().call_soon(orders.answered, number, status, body.encode())
        orders.free.append(client)

    client: Any = SimpleNamespace(send=send)
    orders.free.append(client)
    result = asyncio.run(orders.send_for(0.0101))
    assert (result.answers.total(), result.duplicated) == (len(answers), duplicated)


def test_a_process_that_is_down_has_files_but_no_memory(tmp_path: Path) -> None:
    seen = asyncio.run(soak._look(new_local_exchange(tmp_path)))
    assert seen["memory_bytes"] == {}
    assert "node-1" in seen["disk_bytes"]


def test_percentiles_are_nearest_ranks_in_the_unit_asked_for() -> None:
    found = percentiles([n * 1_000 for n in range(1, 1_001)], 1_000)
    assert found == {
        "p50": 501.0, "p90": 901.0, "p99": 991.0, "p999": 1000.0, "p9999": 1000.0, "max": 1000.0,
    }  # fmt: skip
    assert percentiles([], 1_000)["p50"] is None


def test_a_measurement_over_time_is_cut_into_equal_pieces() -> None:
    offsets = [0, 19_999_999, 20_000_000, 999_999_999]
    rows = over_time(offsets, [1_000, 3_000, 5_000, 7_000], seconds=1.0)
    assert len(rows) == PIECES
    assert rows[0] == {"at_s": 0.0, "per_s": 100, "p50_us": 3.0, "p99_us": 3.0, "max_us": 3.0}
    assert (rows[1]["at_s"], rows[1]["max_us"]) == (0.02, 5.0)
    assert rows[2]["max_us"] is None
    assert rows[-1]["max_us"] == 7.0


@pytest.mark.processes
@pytest.mark.parametrize("measure", [measure_floor_ns, measure_group_ns])
def test_the_floor_of_the_machine_is_measured(
    measure: Callable[[Path], list[int]], tmp_path: Path
) -> None:
    times_ns = measure(tmp_path)
    assert len(times_ns) == ROUNDS
    assert min(times_ns) > 0
    assert list(tmp_path.iterdir()) == []


def test_a_soak_asks_without_end_and_cancels_what_it_enters() -> None:
    made = list(islice(requests("CLIENT1", 1), 5_000))
    messages = FixDecoder().feed(b"".join(frame for _, frame in made))
    assert [m.get(11) for m in messages] == [name for name, _ in made]
    assert [int(m.get(34) or 0) for m in messages] == list(range(2, 5_002))
    open_names: set[str | None] = set()
    for m in messages:
        if m.msg_type != "D":
            open_names.remove(m.get(41))
        if m.msg_type != "F":
            open_names.add(m.get(11))
        assert len(open_names) <= OPEN_ORDERS


def soaked(monkeypatch: pytest.MonkeyPatch) -> tuple[SoakSession, list[str]]:
    """A session that reads every answer, and the names of the three requests that it has sent."""
    monkeypatch.setattr(soak, "BLOCKS_UNREAD", 1)
    session = SoakSession("CLIENT1", window=3)
    wire = Wire()
    session.connection_made(wire)  # type: ignore[arg-type]
    session.data_received(message("A", 1, (98, 0), (108, 60)))
    wire.written = b""
    session.start()
    return session, [m.get(11) or "" for m in FixDecoder().feed(wire.written)]


def accepted(seq: int, name: str) -> bytes:
    return message("8", seq, (37, seq), (11, name), (17, seq), (150, "0"), (39, "0"), (55, "AAPL"))


def test_a_soak_finds_nothing_where_each_request_got_its_answer(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    session, names = soaked(monkeypatch)
    session.data_received(b"".join(accepted(n, name) for n, name in enumerate(names, 2)))
    assert (session.answered, session.answers_read, session.problems) == (3, 3, [])
    assert session.sent == 6


def test_a_soak_notices_an_answer_that_comes_twice(monkeypatch: pytest.MonkeyPatch) -> None:
    session, names = soaked(monkeypatch)
    session.data_received(accepted(2, names[0]) + accepted(3, names[0]))
    assert len(session.problems) == 1


def bench(*words: str, may_end_with: tuple[int, ...] = (0,)) -> Any:
    done = subprocess.run(
        [sys.executable, "-m", "replicated_exchange", "bench", *words, "--json"],
        capture_output=True,
        text=True,
        timeout=scaled(120),
        check=False,
    )
    assert done.returncode in may_end_with, done.stdout + done.stderr
    return json.loads(done.stdout)


PROMISED = {
    "orders_per_s", "acked", "lost", "duplicated", "hash_equal", "ack_us", "entry", "nodes",
    "durability", "clients", "symbols", "mix", "seconds", "cpu_s", "stages_us", "host",
}  # fmt: skip
"""Of every throughput run, by docs/internals/benchmarks.md."""


@pytest.mark.long
@pytest.mark.processes
@pytest.mark.parametrize("entry", ["fix", "ouch"])
def test_throughput_prints_what_the_contract_says(entry: str) -> None:
    facts = bench(
        "throughput", "--seconds", "1", "--warm-up", "0.3", "--clients", "2", "--entry", entry
    )
    assert facts.keys() >= PROMISED
    assert facts["ack_us"].keys() == {"p50", "p90", "p99", "p999", "p9999", "max"}
    assert (facts["lost"], facts["duplicated"], facts["hash_equal"]) == (0, 0, True)
    assert facts["orders_per_s"] > 0
    assert facts["feed"]["complete"]
    assert (facts["entry"], facts["loop"]) == (entry, "closed")
    processes = {
        "node-1", "node-2", "node-3", "gateway-fix", "gateway-ouch-1", "marketdata", "clients",
        "node-children",
    }  # fmt: skip
    assert facts["cpu_s"].keys() == processes
    assert facts["cpu_us_per_order"].keys() == {*processes, "total"}
    of_exchange_s = sum(facts["cpu_s"].values()) - facts["cpu_s"]["clients"]
    share = pytest.approx(facts["cpu_s"]["node-children"] / of_exchange_s, abs=0.02)
    assert (facts["snapshots"]["taken"], facts["snapshots"]["cpu_share"]) == (0, share)
    busiest = facts["busiest"]
    of_servers = {name: facts["cpu_s"][name] for name in processes - {"clients", "node-children"}}
    assert of_servers[busiest["process"]] == max(of_servers.values())
    follows = 1e6 / busiest["cpu_us_per_order"]
    assert busiest["orders_per_s"] == pytest.approx(follows, rel=0.02)
    assert {"gateway_in", "wire", "replicate", "fsync", "egress"} <= facts["stages_us"].keys()
    assert facts["problems"] == []


@pytest.mark.processes
@pytest.mark.parametrize(
    "options",
    [
        "--entry=ouch --flow=mixed --drop-copy --kill-leader",
        "--entry=fix --flow=mixed --drop-copy --fix-version=FIX.4.2",
        "--entry=fix --flow=self-trade --drop-copy --fix-version=FIX.5.0SP2 --tls",
    ],
)
@pytest.mark.long
def test_a_flow_with_special_orders_trades_and_reconciles(options: str) -> None:
    load = ("--rate=1000", "--seconds=2", "--warm-up=0.3", "--clients=2", "--symbols=2")
    facts = bench("throughput", *load, *options.split())
    assert (facts["lost"], facts["duplicated"], facts["problems"]) == (0, 0, [])
    assert min(facts["executions"], facts["prevented"]) > 0
    assert facts["standing_orders"] == (6 if facts["flow"] == "mixed" else 0)
    assert facts["drop_copy"]["copies"] == facts["acked"] + facts["executions"] + facts["prevented"]
    assert 0 <= facts["python_share"] <= 1


@pytest.mark.long
@pytest.mark.processes
def test_the_smoke_run_loads_each_protocol() -> None:
    results = bench("all", "--smoke")["results"]
    assert [each["entry"] for each in results.values() if each["acked"]] == ["ouch", "fix"]


@pytest.mark.long
@pytest.mark.processes
def test_throughput_at_a_rate_counts_from_when_a_request_was_due() -> None:
    facts = bench(
        "throughput", "--rate", "300", "--seconds", "1", "--warm-up", "0.5", "--entry", "fix",
        "--clients", "3", "--symbols", "20", "--gateways", "2",
    )  # fmt: skip
    assert facts.keys() >= PROMISED
    assert (facts["loop"], facts["rate"], facts["symbols"]) == ("open", 300, 20)
    assert (facts["lost"], facts["duplicated"], facts["hash_equal"]) == (0, 0, True)
    assert sum(piece["per_s"] for piece in facts["over_time"]) == pytest.approx(300 * 50, rel=0.1)
    assert facts["send_lag_us"]["max"] > 0
    assert "gateway-fix-2" in facts["cpu_s"]
    assert facts["problems"] == []


@pytest.mark.long
@pytest.mark.processes
def test_throughput_loses_nothing_when_the_leader_is_killed_in_the_middle() -> None:
    facts = bench(
        "throughput", "--rate", "200", "--seconds", "4", "--warm-up", "0.5", "--entry", "ouch",
        "--kill-leader",
    )  # fmt: skip
    assert (facts["lost"], facts["duplicated"], facts["hash_equal"]) == (0, 0, True)
    assert facts["killed_after_s"] == pytest.approx(2.0, abs=0.5)
    assert facts["feed"]["complete"]
    assert facts["problems"] == []


@pytest.mark.long
@pytest.mark.processes
@pytest.mark.parametrize("entry", ["fix", "ouch"])
def test_latency_prints_the_limit_of_the_machine(entry: str) -> None:
    facts = bench("latency", "--orders", "100", "--entry", entry)
    assert (facts["orders"], facts["entry"]) == (100, entry)
    for floor in ("limit", "group"):
        assert facts[f"{floor}_us"] > 0
        ratio = round(facts["ack_us"]["p50"] / facts[f"{floor}_us"], 2)
        assert facts[f"ratio_to_{floor}"] == ratio
    stages = dict(facts["stages_us"])
    total = stages.pop("total")
    assert sum(stages.values()) == pytest.approx(total, abs=1.0)
    assert (facts["lost"], facts["duplicated"], facts["problems"]) == (0, 0, [])
    assert facts["hash_equal"]


@pytest.mark.long
@pytest.mark.processes
def test_subscribers_get_the_books_and_the_trades_of_the_feed() -> None:
    facts = bench("subscribers", "--subscribers=3", "--rate=300", "--seconds=0.5")
    assert facts["problems"] == []
    assert min(facts["fix_messages"], facts["cpu_us_per_fix_message"]) > 0


@pytest.mark.long
@pytest.mark.processes
def test_fanout_measures_both_lines_from_the_commit() -> None:
    facts = bench("fanout", "--rate=300", "--seconds=1", "--warm-up=0.5", "--readers=5")
    assert (facts["lost"], facts["duplicated"], facts["hash_equal"]) == (0, 0, True)
    for line in "AB":
        assert facts["datagrams"][line] > 0
        in_socket, read = (facts[f"commit_to_{what}_us"][line] for what in ("socket", "read"))
        # The commit is stamped by another clock than the datagrams: its delay may be below 0.
        assert in_socket["p50"] <= read["p50"]
    assert facts["readers"] == 5
    assert facts["pages"]["answered"] > 0
    assert (facts["pages"]["refused"], facts["pages"]["failed"]) == (0, 0)
    assert facts["problems"] == []


def test_delays_are_those_of_datagrams_whose_commit_is_known_and_was_measured() -> None:
    commits = {10: 1_000_000, 20: 2_000_000, 30: 3_000_000}
    committed = [1_000_000, 2_000_000, 2_000_000, 3_000_000, 2_000_000]
    heard = Heard(
        lines=bytearray([0, 0, 1, 0, 1]),
        stamps_ns=array("q", [10, 20, 20, 30, 99]),
        in_socket_ns=array("q", [time_ns + 50_000 for time_ns in committed]),
        read_ns=array("q", [time_ns + 80_000 for time_ns in committed]),
    )
    found = delays(heard, commits, begun_ns=2_000_000, ended_ns=3_000_000)
    assert found["datagrams"] == {"A": 1, "B": 1}
    assert found["commit_to_socket_us"]["A"]["p50"] == 50
    assert found["commit_to_read_us"]["B"]["p50"] == 80


@pytest.mark.processes
@pytest.mark.parametrize("fault", ["kill", "stop", "partition"])
@pytest.mark.long
def test_failover_measures_a_gap_and_loses_nothing(fault: str) -> None:
    if fault == "partition" and (problem := missing()) is not None:
        pytest.skip(problem)
    facts = bench("failover", "--trials", "2", "--fault", fault)
    assert facts["trials"] == len(facts["gaps_ms"]) == 2
    assert 0 < facts["gap_ms"]["p50"] <= facts["gap_ms"]["max"]
    assert facts["elections"] >= 2, "the fault did nothing to the leader"
    assert (facts["lost"], facts["duplicated"], facts["hash_equal"]) == (0, 0, True)
    assert (facts["fault"], facts["problems"]) == (fault, [])


@pytest.mark.processes
@pytest.mark.long
def test_failover_of_the_gateway_measures_three_gaps_and_loses_nothing() -> None:
    facts = bench("failover", "--trials", "2", "--fault", "gateway")
    assert 0 < facts["port_open_ms"]["max"] <= facts["logged_on_ms"]["max"]
    assert facts["port_open_ms"]["p50"] <= facts["gap_ms"]["max"]
    assert (facts["lost"], facts["duplicated"], facts["problems"]) == (0, 0, [])


@pytest.mark.processes
def test_a_partition_without_the_means_ends_with_2_and_says_what_is_missing() -> None:
    done = subprocess.run(
        [sys.executable, "-m", "replicated_exchange", "bench", "failover", "--fault", "partition"],
        env={**os.environ, "PATH": "/nonexistent"},
        capture_output=True,
        text=True,
        timeout=scaled(30),
        check=False,
    )
    assert done.returncode == 2
    assert "only root may" in done.stderr or "ip and ss and nsenter cannot be found" in done.stderr
    assert "Traceback" not in done.stderr


@pytest.mark.long
@pytest.mark.processes
def test_a_soak_tells_what_has_grown() -> None:
    # A machine with little time for us may see an election: that is for the bench to report.
    facts = bench("soak", "--seconds", "2", "--clients", "2", may_end_with=(0, 1))
    assert (facts["lost"], facts["duplicated"], facts["hash_equal"]) == (0, 0, True)
    assert len(facts["problems"]) == (1 if facts["elections"] else 0)
    assert facts["orders_per_s"] > 0
    assert facts["answers_read"] <= facts["acked"]
    for growth in ("memory_bytes", "journal_bytes", "disk_bytes"):
        kept = {name: found["end"] for name, found in facts[growth].items()}
        if growth == "disk_bytes":
            del kept["gateway-ouch-1"]  # its files have no names
        assert all(kept.values())
        assert {"node-1", "node-2", "node-3"} <= facts[growth].keys()


@pytest.mark.long
@pytest.mark.processes
def test_recovery_measures_load_replay_and_pause() -> None:
    state = "--orders", "400", "--symbols", "10", "--special", "20", "--names", "300"
    facts = bench("recovery", *state, "--commands", "600", "--seconds", "1")
    assert (facts["symbols"], facts["names"]) == (10, 700)
    assert facts["load_cpu_s"] > 0 <= facts["snapshot_cpu_s"]
    assert (facts["open_orders"], facts["commands"]) == (400, 600)
    assert min(facts["snapshot_bytes"], facts["bytes_per_open_order"], facts["load_s"]) > 0
    assert facts["restart_s"] > facts["restart_detail_s"]["load"] > 0
    assert facts["replay_commands_per_s"] > 0
    assert facts["memory_peak_bytes"] > facts["snapshot_bytes"]
    assert facts["pause_ms"].keys() == facts["ack_us"].keys() == {"without", "during"}
    assert facts["ack_us"]["during"]["max"] >= facts["ack_us"]["during"]["p50"] > 0
    for pauses in facts["leader_pauses"].values():
        assert pauses["over_5_ms"] >= pauses["over_500_ms"] >= 0
    assert (facts["lost"], facts["duplicated"], facts["problems"]) == (0, 0, [])


@pytest.mark.long
@pytest.mark.processes
def test_reader_catches_up_at_a_follower_and_measures_each_condition() -> None:
    facts = bench("reader", "--commands", "2000", "--seconds", "0.6")
    assert facts["events"] > facts["commands"] == 2000
    assert (facts["served_by"], facts["catch_up_events_per_s"] > 0) == ("follower", True)
    for figures in ("leader_cpu_us_per_command", "followers_cpu_us_per_command"):
        assert facts[figures].keys() == {"no_reader", "following", "catching_up"}
        assert min(facts[figures].values()) > 0
    assert (facts["lost"], facts["duplicated"], facts["problems"]) == (0, 0, [])
