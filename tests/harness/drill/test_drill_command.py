"""`exchange cluster drill` on the exchange of `exchange init`."""

from __future__ import annotations

import asyncio
import hashlib
import json
import os
import signal
import subprocess
import time
from collections import Counter
from contextlib import contextmanager
from pathlib import Path

import pytest
from drill_lab import PROGRAM, facts_of, new_exchange, running, typed
from support.edited_files import set_key

from replicated_exchange.clients.fix_client import FixClient, new_order_single
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.machine.processes import running_pid
from replicated_exchange.harness.commands.drill import FAULTS
from replicated_exchange.harness.local import wait_for

DRILL = "cluster", "drill"


@pytest.fixture(scope="module")
def config(processes, tmp_path_factory):
    """With the default timeout, the tests beside these would cause elections that a watch reports.
    The guide of the drill and the last test here run with the default."""
    config = new_exchange(tmp_path_factory.mktemp("drill"))
    set_key(config.source, "cluster.suspect_after_ms", "1000")
    with running(load(config.source)) as config:
        yield config


@contextmanager
def started(config, *words, first_lines=1):
    line = [*PROGRAM, *DRILL, *words, "--config", str(config.source)]
    with subprocess.Popen(line, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True) as one:
        try:
            for _ in range(first_lines):
                assert one.stdout.readline()
            yield one
        finally:
            one.kill()


def until(holds, what):
    return asyncio.run(wait_for(holds, what, 60))


def pids(config):
    return {each.name: running_pid(config, each.name) for each in config.processes()}


def is_frozen(pid):
    return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "T"


def assert_all_is_left_in_order(config):
    assert all(pid and not is_frozen(pid) for pid in pids(config).values())
    assert facts_of(config, "cluster", "hash")["equal"]
    assert facts_of(config, "orders")["orders"] == []


def test_the_whole_drill_with_its_page_and_history(config, tmp_path):
    page, history = tmp_path / "drill.html", tmp_path / "drill.jsonl"
    facts = facts_of(config, *DRILL, "--yes", "--page", page, "--history", history)

    assert facts["verdict"] == "PASSED: nothing was lost or doubled in 6 faults"
    assert [each["fault"] for each in facts["faults"]] == list(FAULTS)
    elected = {each["term"]: each["new_leader"] for each in facts["elections"]}
    *of_leader, two_nodes, gateway = facts["faults"]
    for fault in of_leader:
        assert fault["old_leader"] != fault["new_leader"] == elected[fault["term"]]
    assert min(two_nodes["pause_ms"], gateway["pause_ms"]) >= 2_000
    assert facts["refused"] > 0
    assert_all_is_left_in_order(config)
    assert facts_of(config, "compliance", "alerts", "list")["alerts"] == []

    text = page.read_text()
    assert facts["verdict"] in text
    assert text.count('<rect class="fault" x') == 6
    assert text.count('<path class="election" d="M') == len(elected) + 1  # one in the legend
    assert not [word for word in ("<script", "src=", "href=", "url(") if word in text]

    *lines, last = history.read_text().splitlines(keepends=True)
    assert json.loads(last)["sha256"] == hashlib.sha256("".join(lines).encode()).hexdigest()
    records = [json.loads(line) for line in lines]
    kinds = Counter(each["type"] for each in records)
    assert (records[0]["version"], kinds["fault"], kinds["refusal"]) == (1, 6, facts["refused"])
    assert kinds["request"] == facts["requests"] + facts["refused"]
    times_ns = [each["time_ns"] for each in records[1:]]
    assert times_ns == sorted(times_ns)


def test_ctrl_c_during_a_fault_repairs_it(config):
    nodes = [pids(config)[f"node-{node}"] for node in config.node_ids]
    with started(config, "--fault", "freeze", "--fault", "kill", "--yes") as drill:
        until(lambda: any(map(is_frozen, nodes)), "the leader is frozen")
        drill.send_signal(signal.SIGINT)
        drill.send_signal(signal.SIGINT)
        assert drill.stdout.readlines()[-1].startswith("INTERRUPTED: all processes run again")
        assert drill.wait() == 130
    assert_all_is_left_in_order(config)
    assert nodes == [pids(config)[f"node-{node}"] for node in config.node_ids]


def test_it_watches_the_faults_and_the_engine_of_the_user(config):
    async def trade():
        reports = []
        client = FixClient(config.fix_address("CLIENT1"), "CLIENT1", lambda m, _: reports.append(m))
        await client.start()
        for side in "12":
            client.send("D", new_order_single(f"own-{side}", "AAPL", side, 7, "100"))
        await wait_for(lambda: len(reports) == 4, "both orders are filled", 30)
        await client.stop()

    with started(config, "--watch", first_lines=2) as drill:
        killed = facts_of(config, "cluster", "kill-leader")["killed"].removeprefix("node-")
        seen = drill.stdout.readline()
        asyncio.run(trade())
        drill.send_signal(signal.SIGINT)
        rest = drill.stdout.read()
        assert drill.wait() == 0, rest
    assert typed(config, "up", "--detach").returncode == 0
    assert seen.startswith(f"node {killed} stopped answering: leader {killed} (term "), seen
    assert f"node {killed} is down and was not compared" in rest
    assert ["CLIENT1", "2", "0", "2", "7", "7"] in [line.split() for line in rest.splitlines()]


@pytest.mark.parametrize(
    ("process", "sign", "least_ms"),
    [("gateway-fix", "the answers stopped", 3_900), ("node-{}", "node {} stopped answering", 50)],
)
def test_it_sees_the_whole_pause_of_a_frozen_process(config, process, sign, least_ms):
    with started(config, "--watch", first_lines=2) as drill:
        leader = facts_of(config, "status")["leader"]
        pid = pids(config)[process.format(leader)]
        os.kill(pid, signal.SIGSTOP)
        try:
            time.sleep(4)  # the length of the fault
        finally:
            os.kill(pid, signal.SIGCONT)
        seen = drill.stdout.readline()
        drill.send_signal(signal.SIGTERM)
        assert drill.wait() == 0
    assert seen.startswith(f"{sign.format(leader)}: leader "), seen
    assert int(seen.split()[-2].replace(",", "")) >= least_ms, seen


@pytest.mark.parametrize(
    ("frozen_s", "sign"), [(3, "the answers stopped"), (0, "a leader was elected")]
)
def test_an_election_does_not_hide_a_frozen_gateway(config, frozen_s, sign):
    gateway, old = pids(config)["gateway-fix"], facts_of(config, "status")["leader"]
    with started(config, "--watch", first_lines=2) as drill:
        if frozen_s:
            os.kill(gateway, signal.SIGSTOP)
        try:
            facts_of(config, "cluster", "transfer-leader")
            time.sleep(frozen_s)  # the length of the fault
        finally:
            os.kill(gateway, signal.SIGCONT)
        seen = drill.stdout.readline()
        drill.send_signal(signal.SIGTERM)
        assert drill.wait() == 0
    assert seen.startswith(f"{sign}: leader {old} "), seen
    assert f"-> {old} " not in seen


def test_a_node_whose_status_is_late_is_no_fault(config):
    """Its pages have a process of their own, which a busy machine may starve."""
    node = pids(config)["node-1"]
    children = Path(f"/proc/{node}/task/{node}/children").read_text().split()
    [pages] = [one for one in children if "node.pages" in Path(f"/proc/{one}/cmdline").read_text()]
    with started(config, "--watch", first_lines=2) as drill:
        os.kill(int(pages), signal.SIGSTOP)
        try:
            time.sleep(2)  # the length of the delay
        finally:
            os.kill(int(pages), signal.SIGCONT)
        drill.send_signal(signal.SIGINT)
        assert "stopped answering" not in drill.stdout.read()


def test_a_watch_that_ends_without_a_majority_claims_no_loss(config):
    with started(config, "--watch", first_lines=2) as drill:
        for node in (1, 2):
            os.kill(pids(config)[f"node-{node}"], signal.SIGKILL)
        time.sleep(2)  # the length of the fault
        drill.send_signal(signal.SIGINT)
        output = drill.stdout.read()
        assert drill.wait() == 1
    assert typed(config, "up", "--detach").returncode == 0
    assert "no node leads, so the outcome of " in output
    assert "never answered" not in output


def test_it_does_not_start_without_the_post_trade_process(config):
    os.kill(pids(config)["posttrade"], signal.SIGTERM)
    until(lambda: pids(config)["posttrade"] is None, "it has ended")
    done = typed(config, *DRILL, "--yes")
    assert typed(config, "up", "--detach").returncode == 0
    assert (done.returncode, "post-trade process does not answer" in done.stderr) == (1, True)


def test_a_watch_without_a_fault_fails(config):
    done = typed(config, *DRILL, "--watch", "--seconds", "1")
    assert done.stdout.endswith("FAILED: no fault was seen, so this run proves nothing\n")
    assert done.returncode == 1


def test_a_drill_cancels_the_orders_of_one_that_was_killed(config):
    with started(config, "--watch"):
        second = typed(config, *DRILL, "--yes")
        assert (second.returncode, "CLIENT9 is connected" in second.stderr) == (1, True)
    assert facts_of(config, *DRILL, "--fault", "one-way", "--yes")["ok"]
    assert_all_is_left_in_order(config)


def test_it_leaves_a_session_with_a_members_orders_alone(config):
    async def rest_an_order():
        reports = []
        client = FixClient(config.fix_address("CLIENT2"), "CLIENT2", lambda m, _: reports.append(m))
        await client.start()
        client.send("D", new_order_single("mine", "AAPL", "1", 1, "99"))
        await wait_for(lambda: reports, "the order is accepted", 30)
        await client.stop()

    asyncio.run(rest_an_order())
    done = typed(config, *DRILL, "--taker", "CLIENT2", "--yes")
    assert "CLIENT2 has open orders that no drill has entered" in done.stderr
    assert [each["name"] for each in facts_of(config, "orders")["orders"]] == ["mine"]
    facts_of(config, "risk", "kill-switch", "--session", "CLIENT2")


@pytest.mark.parametrize(
    ("words", "answer", "code", "sentence"),
    [
        ("", "", 130, "there is no terminal: add --yes"),
        ("", "n\n", 1, "nothing was broken"),
        ("--fault stop", "", 2, "'stop' is not one of 'kill', 'freeze'"),
        ("--watch --fault kill", "", 2, "leave out --fault or --watch"),
        ("--seconds 5", "", 2, "add --watch"),
        ("--yes --page /no/folder/x.html", "", 2, "cannot be written: choose another file"),
        ("--yes --symbol ACME", "", 1, "does not list ACME: choose an instrument with --symbol"),
        ("--yes --maker BANZAI", "", 1, "BANZAI is no FIX session of this exchange: name two"),
        ("--yes --maker CLIENT8", "", 1, "are both CLIENT8: name two sessions"),
    ],
)
def test_a_refusal_breaks_nothing(config, words, answer, code, sentence):
    before = pids(config)
    done = typed(config, *DRILL, *words.split(), input=answer)
    assert sentence in " ".join(done.stderr.split())
    assert (done.returncode, pids(config)) == (code, before)


def test_it_does_not_break_a_cluster_that_lacks_a_node(config):
    facts_of(config, "cluster", "kill-leader")
    done = typed(config, *DRILL, "--yes")
    assert typed(config, "up", "--detach").returncode == 0
    assert (done.returncode, "start it with `exchange up`" in done.stderr) == (1, True)


@pytest.mark.slow
def test_a_cluster_that_is_not_running(tmp_path):
    done = typed(new_exchange(tmp_path), *DRILL, "--yes")
    assert (done.returncode, "up --detach` in its folder" in done.stderr) == (3, True)


@pytest.mark.long
@pytest.mark.processes
@pytest.mark.parametrize(
    ("init", "up", "drill"),
    [
        ("--tls", "--restart", "--symbol AAPL --maker CLIENT1 --taker CLIENT2"),
        ("--spares", "--traders", ""),
        ("--partitions 2", "", ""),
    ],
)
def test_each_fault_on_other_exchanges(tmp_path, init, up, drill):
    with running(new_exchange(tmp_path, *init.split()), *up.split()) as config:
        facts = facts_of(config, *DRILL, "--yes", *drill.split())
    assert facts["verdict"] == "PASSED: nothing was lost or doubled in 6 faults"
