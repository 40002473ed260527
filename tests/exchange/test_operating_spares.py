"""The commands and the operations page on an exchange with spares."""

from __future__ import annotations

import asyncio
import json
import shutil

import pytest
from support.embedded import embedded_exchange, new_embedded_exchange, started
from support.lost_history import reopened
from support.operations_lab import operations_lab
from support.spare_lab import COPIES, GATEWAYS, NODES, SpareLab, spare_lab

from replicated_exchange import Exchange
from replicated_exchange.cluster.server.readiness import (
    IS_READY,
    RAN_ALONE,
    SILENT,
    WAITS,
    readiness_in,
)
from replicated_exchange.exchange.config.exposure import findings
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.connections import pairs
from replicated_exchange.exchange.doctor import spares
from replicated_exchange.exchange.doctor.machine import Machine
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder
from replicated_exchange.exchange.machine.processes import _has_verb, find_process
from replicated_exchange.exchange.roll import steps
from replicated_exchange.exchange.roll.kubernetes import Kubernetes
from replicated_exchange.exchange.roll.platform import CommandFailed, RollStopped, roll
from replicated_exchange.harness.local import WITH_FIX_SPARES, WITH_SPARES

FIRST, SPARE = GATEWAYS
BEHIND = f"{WAITS}cannot take over, because it is reading the log"
DOUBTS = "exchange_spare_ready 1\nexchange_spare_doubted_sessions 2\n"


def config_with(folder, changes=None):
    return load(write_exchange_folder(folder, changes=WITH_SPARES | (changes or {})))


@pytest.mark.parametrize(
    ("line", "name"),
    [
        ("run gateway fix --config x", FIRST),
        ("gateway fix --config x --spare", SPARE),
        ("gateway fix --spare --id=1", SPARE),
        ("run posttrade --spare", "posttrade-spare"),
    ],
)
def test_a_command_line_is_that_of_a_process_or_of_its_spare(tmp_path, line, name):
    processes = config_with(tmp_path).processes()
    assert [each.name for each in processes if _has_verb(line.split(), each.verb)] == [name]


@pytest.mark.parametrize("key", ["posttrade_web", "posttrade_spare_web"])
def test_either_port_of_a_pair_is_named_if_it_is_exposed(tmp_path, key):
    config = config_with(tmp_path, {f"addresses.{key}": '"192.0.2.1:8096"'})
    [unsafe] = (each.text for each in findings(config) if each.is_unsafe)
    assert f"addresses.{key} (192.0.2.1:8096)" in unsafe


def test_doctor_finds_a_spare_on_the_host_of_its_process(tmp_path):
    def placement(folder, **hosts):
        nodes = json.dumps([f"192.0.2.{node}:700{node}" for node in (1, 2, 3)])
        changes = {f"addresses.{key}": value for key, value in hosts.items()}
        changes |= {"addresses.node_raft": nodes} if hosts else {}
        return spares.placement(Machine(config_with(tmp_path / folder, changes)))

    assert placement("one machine").skipped
    check = placement("several", fix_spare='["192.0.2.2:9001"]')
    assert (check.ok, check.found) == (
        False,
        "posttrade and posttrade-spare are both on host 127.0.0.1",
    )
    assert placement("apart", fix_spare='["192.0.2.2:9001"]', posttrade='"192.0.2.1:8095"').ok


# --- roll -----------------------------------------------------------------------------------------

TURNS = [
    ("", IS_READY, "", None),
    ("", f"{WAITS}cannot take over, because {RAN_ALONE}", "", None),
    (IS_READY, "", "", None),
    ("no answer", BEHIND, "", None),
    ("", BEHIND, "", "is not ready to take over .*it is reading the log"),
    ("", "no answer", "", "is not ready to take over .no answer"),
    ("the store waits", "no answer", "", "is not ready to take over .no answer"),
    ("", IS_READY, DOUBTS, "cannot prove the numbers of 2 sessions"),
]
"""/readyz of the process to restart and of the other one, that one's metrics, and the refusal."""


@pytest.mark.parametrize(("own", "other", "metrics", "refusal"), TURNS)
def test_a_process_that_serves_stops_only_while_its_spare_is_ready(
    tmp_path, monkeypatch, own, other, metrics, refusal
):
    config = config_with(tmp_path)
    said = {find_process(config, FIRST).http: own, find_process(config, SPARE).http: other}
    answers = {at: SILENT if why == "no answer" else readiness_in(why) for at, why in said.items()}
    monkeypatch.setattr(pairs, "readiness", lambda at, **_: asyncio.sleep(0, answers[at]))
    monkeypatch.setattr(pairs, "get_text", lambda *_: asyncio.sleep(0, metrics))
    if refusal is None:
        steps.Steps(config, 0).prepare(FIRST)
    else:
        with pytest.raises(RollStopped, match=f"not safe to stop {FIRST} .*: {SPARE} {refusal}"):
            steps.Steps(config, 0).prepare(FIRST)


class Pods(Kubernetes):
    """A release with one pair. An evicted pod returns as a spare, and the other one serves."""

    def __init__(self, own, other, metrics="", *, only_changed=False):
        super().__init__("x", "default", 0, only_changed=only_changed)
        self.reasons = {"x-gateway-fix-1": own, "x-gateway-fix-spare-1": other}
        self.metrics, self.evicted = metrics, []

    def _get(self, kind):
        if kind == "pods":
            return [*map(self._pod, self.reasons)]
        status = {"observedGeneration": 1, "updateRevision": "new"}
        names = (name.removesuffix("-1") for name in self.reasons)
        return [{"metadata": {"name": name, "generation": 1}, "status": status} for name in names]

    def _pod(self, name):
        revision = "new" if name in self.evicted else "old"
        labels = {"app.kubernetes.io/component": FIRST, "controller-revision-hash": revision}
        return {
            "metadata": {"name": name, "uid": self.evicted.count(name), "labels": labels},
            "spec": {"containers": [{"ports": [{"name": "http", "containerPort": 9201}]}]},
            "status": {"conditions": [{"type": "Ready", "status": str(not self.reasons[name])}]},
        }

    def _kubectl(self, *words, stdin=""):
        if words[0] == "create":
            self.evicted.append(name := json.loads(stdin)["metadata"]["name"])
            self.reasons = {each: IS_READY * (each == name) for each in self.reasons}
        elif words[-1].endswith("/readyz") and (why := self.reasons[words[1]]):
            said = "Connection refused" if why == "no answer" else f"status 503: {why}"
            raise CommandFailed("kubectl", 1, f"exchange: {words[-1]}: {said}\ncommand terminated")
        return self.metrics


@pytest.mark.parametrize(("own", "other", "metrics", "refusal"), TURNS)
def test_the_same_holds_for_pods(own, other, metrics, refusal):
    pods = Pods(own, other, metrics)
    turn = roll(pods, pods.plan(["x-gateway-fix-1"], has_all=False))
    if refusal is None:
        next(turn)
    else:
        with pytest.raises(RollStopped, match=f"not safe to stop .*spare-1 {refusal}"):
            next(turn)
    assert len(pods.evicted) == (refusal is None)


def test_the_waiting_pod_is_evicted_first_and_counts_as_up_to_date():
    pods = Pods("", IS_READY, only_changed=True)
    list(roll(pods, pods.plan((), has_all=True)))
    assert pods.evicted == ["x-gateway-fix-spare-1", "x-gateway-fix-1"]
    assert pods.plan((), has_all=True) == []


@pytest.mark.quick
@pytest.mark.embedded
async def test_a_client_reconnects_once_in_a_roll_and_keeps_its_numbers(tmp_path):
    async with spare_lab(tmp_path, None, *GATEWAYS) as lab:
        exchange, member = lab.exchange, await lab.member()
        for rolls in (1, 2):
            await lab.answered(member, member.order("1"))
            serves, waits = await exchange.whole_pair(FIRST)
            turn = steps.Steps(exchange.config, 30)
            assert turn.plan(GATEWAYS, has_all=False) == [waits, serves]
            for name in (waits, serves):
                turn.prepare(name)
                await exchange.terminate(name)
                await exchange.restart(name)
                turn.wait_for(name)
            await lab.answered(member, member.order("2"))
            assert member.client.disconnects == rolls
        await lab.check_member(member)


# --- commands -------------------------------------------------------------------------------------


@pytest.mark.embedded
async def test_commands_go_to_the_process_that_serves_and_name_a_missing_spare(tmp_path):
    async def doctor():
        outcome = await exchange.command("doctor", "--only", "peers", as_json=True)
        return {each["name"]: each["found"] for each in outcome.json()["checks"] if not each["ok"]}

    async with spare_lab(tmp_path) as lab:
        exchange, member = lab.exchange, await lab.member()
        await lab.lose_machine()
        warning = f"{SPARE} has no spare: {FIRST} does not answer"
        assert f"WARNING: {warning}" in await exchange.output("status")
        assert (await doctor())["peers.spares"] == warning

        await exchange.start_only(FIRST)
        shown = await exchange.output("status")
        assert f"{SPARE} serves, and {FIRST} is ready to take over" in shown
        assert "WARNING" not in shown
        assert "peers.spares" not in await doctor()
        assert FIRST not in (await doctor())["peers.processes"]

        await member.client.wait_logged_on()
        listed = await exchange.command("sessions", as_json=True)
        assert {"CLIENT1", "RISK1"} <= {row["comp_id"] for row in listed.json()}
        assert listed.stderr.count("no gateway answers") == 1, "OUCH does not run"
        assert (await exchange.verb("sessions", "--disconnect", "CLIENT1"))["gateway"] == SPARE

        with exchange.config.source.open("a") as file:
            file.write('[[fix_sessions]]\ncomp_id = "NEW"\naccount = "ACC1"\n')
        applied = await exchange.output("config", "apply")
        assert f"{SPARE} has added NEW" in applied
        assert "on the machines of gateway-ouch-1\n" in applied
        await exchange.terminate(SPARE)
        await exchange.terminate(lab.serving(COPIES))
        await lab.until(lambda: lab.serving() and lab.serving(COPIES))
        await lab.member("NEW")

        await exchange.start_only(SPARE)
        for name in (FIRST, lab.serving(COPIES)):  # as on another machine, or of another user
            (lab.folder(name) / "control.sock").unlink()
        assert await exchange.verb("sessions", "--reload") == {"gateways": {}, "waiting": [SPARE]}

        assert "not a test exchange" in await exchange.refusal("provoke", "list")
        assert "with a spare produces no faults" in await exchange.refusal("provoke", "enable")

        await exchange.kill(SPARE)
        await exchange.kill(FIRST)
        assert f"WARNING: neither {FIRST} nor its spare serves" in await exchange.output("status")


@pytest.mark.embedded
async def test_a_process_without_a_configured_spare_is_no_warning(tmp_path):
    async with embedded_exchange(tmp_path) as exchange:
        shown = await exchange.output("status")
        assert "no spare is configured for gateway-fix\n" in shown
        assert "WARNING" not in shown


@pytest.mark.embedded
async def test_the_operations_page_shows_who_serves(tmp_path):
    async def look():
        await asyncio.sleep(3)
        overview = await lab.overview()
        assert all(each["sessions"] is not None for each in overview["gateways"])
        waiting = [each["name"] for each in overview["processes"] if each["waits"]]
        return waiting, [each["title"] for each in overview["state"]["reasons"]]

    async with operations_lab(tmp_path, WITH_FIX_SPARES) as lab:
        assert await look() == ([SPARE], [])
        await lab.web.exchange.kill(FIRST)
        assert await look() == ([], [f"{SPARE} has no spare"])


@pytest.mark.slow
def test_the_embedded_exchange_gives_the_address_that_serves():
    with Exchange(start="2027-03-01T10:00", spares=True) as exchange:
        first, spare = exchange.fix_addresses
        assert exchange.fix_address == first
        for name in (FIRST, "posttrade"):
            exchange.kill(name)
        exchange.settle()
        assert exchange.fix_address == spare
        exchange.restart(FIRST)
        assert exchange.fix_address == spare


# --- backups --------------------------------------------------------------------------------------


@pytest.mark.embedded
async def test_a_spare_starts_from_the_backup_of_the_other_folder(tmp_path):
    backup = tmp_path / "backup"
    async with spare_lab(tmp_path / "x", None, *GATEWAYS) as lab:
        exchange, member = lab.exchange, await lab.member()
        await lab.answered(member, member.order("1"))
        await exchange.kill(SPARE)
        shutil.rmtree(lab.folder(SPARE))
        made = await exchange.verb("backup", backup)
        assert made["unknown"] == []
        assert not {FIRST, SPARE} & {*made["elsewhere"]}
        await exchange.verb("recovery", "verify", backup)
        await lab.answered(member, member.order("2"))

        restored = await exchange.command("restore", str(backup), "--process", SPARE, "--yes")
        assert (restored.returncode, "141=Y" in restored.stderr) == (0, False)
        await exchange.start_only(SPARE)
        await lab.lose_machine()
        await lab.answered(member, member.order("1"))
        await lab.check_member(member)
        assert not member.news
        assert not (lab.folder(SPARE) / "before-rebuild").exists()


@pytest.mark.embedded
@pytest.mark.parametrize("lost", [None, FIRST, SPARE])
async def test_a_restored_exchange_has_its_spares(tmp_path, lost):
    backup, exchange = tmp_path / "backup", new_embedded_exchange(tmp_path / "x", WITH_SPARES)
    async with started(exchange):
        lab = SpareLab(exchange)
        member = await lab.member()
        await lab.answered(member, member.order("1"))
        await member.client.stop()
        await asyncio.sleep(3)
        if lost:
            await exchange.terminate(lost)
            shutil.rmtree(lab.folder(lost))
            await exchange.catch_up()
        assert (await exchange.verb("backup", backup))["unknown"] == []
    await exchange.verb("reset", "--for-restore", "--yes")
    assert {FIRST, SPARE, *NODES} <= {*(await exchange.verb("restore", backup, "--yes"))["made"]}
    async with started(exchange):
        await reopened(exchange)
        member = await lab.member(reset_numbers=True)
        member.requests.append("CLIENT1-0")  # the order that the backup has
        await lab.answered(member, member.order("2", 4))
        await lab.lose_machine()
        await lab.answered(member, member.order("2", 6))
        await lab.until(lambda: any(each.get(39) == "2" for each in member.answers("CLIENT1-0")))
        await member.client.stop()
        await exchange.settle()
        assert "waits" not in await exchange.output("status")
