"""Restores, rehearsals and rescues of an exchange that writes outside its data folder."""

from __future__ import annotations

import asyncio
import json
import re
import shutil
from contextlib import asynccontextmanager

import pytest
from archive_lab import NODES, archive_lab, invoke
from notification_lab import Receiver
from support.lost_history import resumed
from support.store_check import assert_equals_events

from replicated_exchange.cluster.gaps import Gap, Gaps
from replicated_exchange.cluster.replication.confirmed_losses import confirming_reason
from replicated_exchange.cluster.replication.replica import Action
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.backups.manifest import read_manifest
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.config.settings import client_tls, node_addresses
from replicated_exchange.exchange.records.store_location import store_location
from replicated_exchange.gateway.operations.described import described
from replicated_exchange.marketdata.message_store import scan
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.events.table import RECORDED
from replicated_exchange.oms.operators.confirmations import CONFIRMING
from replicated_exchange.oms.state_machine import ExchangeStateMachine
from replicated_exchange.oms.version import RULES
from replicated_exchange.posttrade.archive.history import history
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.notifications.database import Database
from replicated_exchange.posttrade.notifications.settings import FILE_NAME
from replicated_exchange.posttrade.restore_confirmation import LaterEvents, Takeover
from replicated_exchange.posttrade.store.connect import read_store

embedded = pytest.mark.embedded
ARCHIVE = {"archive.folder": '"archive"'}


@pytest.fixture
def outside(new_store):
    """The keys of a store and an archive, and the parts that write outside the data folder."""
    location = new_store()
    if not location.postgres:
        return ARCHIVE, {"archive"}
    store = {"store.postgres": location.postgres, "store.password_file": location.password_file}
    keys = {key: json.dumps(str(value)) for key, value in store.items()}
    return ARCHIVE | keys, {"archive", "store", "clearing"}


async def waiting(lab, names):
    """The sentences of these parts, once exactly they wait for a confirmation."""
    await asyncio.sleep(12)
    status = json.loads((await lab.local.command("status", as_json=True)).stdout)
    parts = status["posttrade"]["parts"]
    problems = {name: part["problem"] for name, part in parts.items() if part["problem"]}
    assert problems.keys() == set(names), problems
    assert all("`exchange recovery confirm-restore`" in each for each in problems.values()), (
        problems
    )
    return problems


@asynccontextmanager
async def rehearsal(lab, backup):
    """A rehearsal that claims to be real, in an empty data folder. The real folder returns."""
    data = lab.config.data_dir
    real = data.rename(data.with_name("real"))
    printed = await lab.local.output("restore", backup, "--take-over", "--yes")
    await lab.start()
    yield printed
    await lab.stop()
    shutil.rmtree(data)
    real.rename(data)


async def restore_in_place(lab, backup):
    await lab.stop()
    await lab.verb("reset", "--for-restore", "--yes")
    await lab.verb("restore", backup, "--yes")
    await lab.start()
    await resumed(lab)


async def assert_all_follow(lab):
    """Store, ledger and archive have exactly the events of the nodes."""
    await lab.flush()
    await waiting(lab, ())
    events = await lab.events(categories=RECORDED)
    assert_equals_events(store_location(lab.config), events)
    await lab.verb("clearing", "check")
    batches = lab.archive.batches(None, {event[0] for _, _, event in events})
    archived = [number for batch in batches for number, _ in batch.events]
    assert archived == [number for number, _, _ in events]
    assert (await lab.verb("archive", "verify", "--replay"))["problems"] == []


def stored(lab):
    return {path: path.read_bytes() for path in lab.config.archive.folder.rglob("*.*")}


def trades_aside(lab):
    with read_store(store_location(lab.config)) as store:
        tables = "pg_tables" if store.location.postgres else "sqlite_master"
        column = "tablename" if store.location.postgres else "name"
        names = store.rows(f"SELECT {column} FROM {tables} WHERE {column} LIKE 'aside%trades'")
        own = sorted(name for (name,) in names if "clearing" not in name)
        return [store.one(f"SELECT count(*) FROM {name}")[0] for name in own]


def add_webhook(lab, url):
    database = Database(lab.config.data_dir / FILE_NAME)
    with database.transaction() as db:
        db.execute("INSERT INTO users VALUES ('ann', 'ACC1', 1)")
        db.execute(
            "INSERT INTO destinations (id, user, channel, address, topics, status, created_ms, "
            "key_id, secret) VALUES ('hook', 'ann', 'WEBHOOK', ?, 'FILLS', 'ACTIVE', 0, '', ?)",
            (url, "whsec_c2VjcmV0"),
        )
    database.close()


@embedded
async def test_a_rehearsal_changes_nothing_and_a_confirmation_holds_for_one_restore(
    tmp_path, outside
):
    (keys, parts), backup = outside, tmp_path / "backup"
    async with Receiver().running() as member:
        keys = keys | {"notifications.webhook_hosts": f'["{member.url}"]'}
        keys |= {"notifications.webhook_networks": '["127.0.0.1"]'}
        async with archive_lab(tmp_path / "x", keys) as lab:
            await lab.start()
            await lab.verb("users", "add", "ann", "--account", "ACC1")
            await lab.trade(3)
            add_webhook(lab, f"{member.url}/ann")
            kept = (await lab.verb("backup", backup))["event_seq"]
            await lab.trade(6)
            await lab.verb("bust", 1, "--reason", "a mistake")
            await assert_all_follow(lab)
            last, events = await lab.flush(), await lab.events(categories=RECORDED)
            await lab.stop()
            files, parts = stored(lab), parts | {"notifications"}

            async with rehearsal(lab, backup) as printed:
                for words in ("--as-copy", str(lab.config.archive.folder), member.url):
                    assert words in printed
                assert f"has {last - kept} later events" in printed
                assert ("PostgreSQL" in printed) == ("store" in parts)
                problems = await waiting(lab, parts)
                found = f"has {last - kept} events after event {kept} of 2027-03-01 15:00:"
                assert found in problems["archive"]
                assert "store" not in parts or "(2 trades, 1 bust)" in problems["store"]
                refused = await lab.local.command("confirm-restore", stdin="n\n")
                assert (refused.returncode, found in refused.stdout) == (1, True)
                await waiting(lab, parts)
            assert stored(lab) == files
            assert_equals_events(store_location(lab.config), events)
            await lab.start()
            await assert_all_follow(lab)
            assert (await lab.verb("confirm-restore"))["confirmed"] == []
            assert not member.got("/ann", "exchange.restored")

            for times in (1, 2):
                await restore_in_place(lab, backup)
                await waiting(lab, parts)
                assert len(member.got("/ann", "exchange.restored")) == times - 1
                facts = await lab.verb("confirm-restore", "--yes", "--reason", "fire")
                assert (facts["destinations"].keys(), facts["still_waiting"]) == (parts, [])
                await lab.stop()  # the archive has no new part yet, and asks again
                await lab.start()
                await assert_all_follow(lab)
                assert len(member.got("/ann", "exchange.restored")) == times
            assert "store" not in parts or trades_aside(lab) == [2]
            action = (await lab.verb("audit", "list"))[-1]
            assert action["action"] == f"confirm-restore (events after {kept})"
            assert (action["reason"], action["outcome"]) == ("fire", "carried out")


@embedded
@pytest.mark.parametrize("slip", ["at the close", "archive behind", "confirmed by mistake"])
async def test_the_real_exchange_takes_its_destinations_back(tmp_path, outside, slip):
    (keys, parts), backup = outside, tmp_path / "backup"
    async with archive_lab(tmp_path / "x", keys) as lab:
        await lab.start()
        await lab.trade(3)
        await lab.flush()
        await lab.trade(3)
        if slip == "at the close":
            await lab.flush()
        await lab.verb("backup", backup)
        if slip == "confirmed by mistake":
            await lab.trade(3)
            await lab.flush()
        await asyncio.sleep(2)
        await lab.stop()
        async with rehearsal(lab, backup):
            await lab.verb("confirm-restore", "--yes")  # a lone own archive needs none at the close
            await lab.verb("market", "open")
            await lab.trade(9)
            await waiting(lab, ())
            if slip != "archive behind":
                await lab.flush()
        if slip == "archive behind":  # it has only the rest of the backup's events
            parts = parts - {"archive"}

        await lab.start()
        await lab.trade(3)
        for problem in (await waiting(lab, parts)).values():
            assert "from a restored copy of this exchange" in problem
            assert "reset" not in problem
        if "store" in parts:
            made = await lab.local.command("backup", str(tmp_path / "without"))
            assert (made.returncode, "these nodes lack" in made.stdout + made.stderr) == (1, True)
            assert list(read_manifest(tmp_path / "without").left_out) == ["store/store.db"]
        assert (await lab.verb("confirm-restore", "--yes"))["still_waiting"] == []
        await assert_all_follow(lab)
        assert "store" not in parts or trades_aside(lab)[-1] == 3
        await lab.stop()
        messages = (
            one for part, _ in history(lab.archive.segments()) for one in lab.archive.messages(part)
        )
        assert list(messages) == list(scan(lab.config.data_dir / "node-1" / "itch"))


@embedded
async def test_a_rehearsal_writes_nothing_where_there_are_no_later_events(tmp_path, outside):
    (keys, parts), backup = outside, tmp_path / "backup"
    keys = keys | {"archive.folder": json.dumps(str(tmp_path / "shared"))}
    async with archive_lab(tmp_path / "x", keys) as lab:
        await lab.start()
        await lab.trade(3)
        await lab.flush()
        await asyncio.sleep(2)
        await lab.verb("backup", backup)
        events = await lab.events(categories=RECORDED)
        await lab.stop()
        files = stored(lab)
        async with rehearsal(lab, backup):
            await resumed(lab)
            await lab.trade(6)
            assert (await lab.attempt("archive", "flush", "--timeout", 3))[0] == 1
            for problem in (await waiting(lab, parts)).values():
                assert "would continue with the events after this restore" in problem
        assert stored(lab) == files
        if "store" in parts:
            assert_equals_events(store_location(lab.config), events)
        await lab.start()
        await lab.trade(3)
        await assert_all_follow(lab)

        await restore_in_place(lab, backup)
        assert (await lab.verb("confirm-restore", "--yes"))["destinations"].keys() == parts
        await assert_all_follow(lab)
        await lab.stop()
        await lab.verb("reset", "--for-restore", "--yes")
        printed = await lab.local.output("restore", backup, "--time", "latest", "--yes")
        assert re.search("CROSSED: a restore or rescue of 2027-.* An operator confirmed", printed)


@embedded
async def test_a_recovery_names_a_restore_that_nobody_has_confirmed(tmp_path):
    async with archive_lab(tmp_path / "x", ARCHIVE) as lab:
        await lab.start()
        await lab.trade(3)
        await lab.flush()
        kept = (await lab.verb("backup", tmp_path / "backup"))["event_seq"]
        await restore_in_place(lab, tmp_path / "backup")
        await lab.trade(3)
        await lab.flush()
        await lab.stop()
        await lab.verb("reset", "--for-restore", "--yes")
        printed = await lab.local.output(
            "restore", tmp_path / "backup", "--time", "latest", "--yes"
        )
        assert re.search(f"CROSSED: .* NOT confirmed .* --at {kept} ", printed)


@embedded
@pytest.mark.parametrize("is_away", [False, True], ids=["running", "post-trade is away"])
async def test_a_confirmed_loss_is_archived_at_once_and_stays_lost(tmp_path, is_away):
    async def cash():
        return (await lab.verb("accounts", "show", "ACC1"))["cash"]

    async with archive_lab(tmp_path / "x", ARCHIVE) as lab:
        await lab.start()
        await lab.verb("backup", tmp_path / "backup")
        before = await cash()
        await lab.verb("accounts", "deposit", "ACC1", 900_000, "--reference", "slip", "--yes")
        await lab.flush()
        assert await cash() != before
        await restore_in_place(lab, tmp_path / "backup")
        if is_away:
            await lab.local.kill("posttrade")
        await lab.verb("confirm-restore", "--yes", "--leave-out", "all", *["--force"] * is_away)
        if is_away:
            await lab.start("posttrade")
        await asyncio.sleep(2)
        archived = stored(lab)
        await lab.verb("market", "halt", "MSFT")  # later events wait for their segment as usual
        await asyncio.sleep(30)
        assert stored(lab) == archived
        await lab.local.kill("posttrade")
        await lab.stop()
        await lab.verb("reset", "--for-restore", "--yes")
        await lab.verb("restore", tmp_path / "backup", "--time", "latest", "--yes")
        await lab.start()
        assert await cash() == before


@embedded
@pytest.mark.services
async def test_a_rehearsal_does_not_fight_the_running_exchange(tmp_path, postgres_server):
    url = postgres_server.url(postgres_server.new_database(), with_password=False)
    keys = {"store.postgres": url, "store.password_file": postgres_server.password_file}
    keys = {key: json.dumps(str(value)) for key, value in keys.items()}
    backup, parts = tmp_path / "backup", {"store", "clearing"}
    async with archive_lab(tmp_path / "x", keys) as real, archive_lab(tmp_path / "y", keys) as copy:
        await real.start()
        await real.trade(3)
        await real.verb("backup", backup)
        await real.trade(3)
        await asyncio.sleep(2)
        text = copy.config.source.read_text().replace(
            copy.config.cluster.id, real.config.cluster.id
        )
        copy.config.source.write_text(text)
        copy.local.config = load(copy.config.source)
        await copy.verb("restore", backup, "--take-over", "--yes")
        await copy.start()
        await resumed(copy)
        await waiting(copy, parts)
        await real.trade(3)
        await asyncio.sleep(7)
        code, refusal = await copy.attempt("confirm-restore", "--yes")
        assert (code, "another exchange still writes" in refusal) == (1, True)
        assert trades_aside(real) == []

        await asyncio.sleep(20)
        await copy.attempt("confirm-restore", "--yes")  # the real exchange is idle
        for _ in range(6):
            await real.trade(3)
            await asyncio.sleep(5)
        assert len(trades_aside(real)) == 1
        assert "another program has rolled" in await real.local.output("status")


@embedded
async def test_a_receiver_learns_that_a_void_fill_counts_again(tmp_path):
    async with Receiver().running() as member:
        keys = ARCHIVE | {"notifications.webhook_hosts": f'["{member.url}"]'}
        keys |= {"notifications.webhook_networks": '["127.0.0.1"]'}
        async with archive_lab(tmp_path / "x", keys) as lab:
            await lab.start()
            await lab.verb("users", "add", "ann", "--account", "ACC1")
            await asyncio.sleep(2)
            add_webhook(lab, f"{member.url}/ann")
            early = (await lab.verb("backup", tmp_path / "A"))["event_seq"]
            await lab.trade(3)
            late = await lab.flush()

            async def void_after(backup, *moment):
                await lab.stop()
                await lab.verb("reset", "--for-restore", "--yes")
                await lab.verb("restore", tmp_path / backup, *moment, "--yes")
                fills = len(member.got("/ann", "fill.executed"))
                await lab.start()
                await asyncio.sleep(5)
                assert len(member.got("/ann", "fill.executed")) == fills
                await lab.verb("confirm-restore", "--yes")
                await lab.flush()
                await asyncio.sleep(5)
                notice = member.got("/ann", "exchange.restored")[-1]
                assert notice["data"]["voidRanges"][-1]["below"] == notice["sequence"]
                return [each["above"] for each in notice["data"]["voidRanges"]]

            await asyncio.sleep(5)
            assert early < member.got("/ann", "fill.executed")[0]["sequence"] <= late
            assert await void_after("A") == [early]
            assert await void_after("A", "--at", late) == [late]
            last = (await lab.verb("backup", tmp_path / "B"))["event_seq"]
            assert await void_after("B") == [late, last]


@embedded
@pytest.mark.services
@pytest.mark.parametrize("new_store", ["postgres"], indirect=True)
async def test_a_store_in_postgres_prevents_a_new_exchange(tmp_path, outside):
    keys = {key: value for key, value in outside[0].items() if key not in ARCHIVE}
    async with archive_lab(tmp_path, keys) as lab:
        await lab.start()
        await lab.trade(3)
        await asyncio.sleep(2)
        await lab.stop()
        shutil.rmtree(lab.config.data_dir)
        lab.config.data_dir.mkdir(0o700)
        await asyncio.gather(*map(lab.local.restart, NODES))
        await asyncio.sleep(10)
        status = await lab.local.command("status")
        assert (
            "a new exchange is not created, because events of its earlier log are in"
            in status.stdout
        )


@embedded
async def test_a_restore_has_one_time_zone_and_refuses_a_copy_the_real_archive(tmp_path):
    backup, keys = tmp_path / "backup", {"archive.folder": json.dumps(str(tmp_path / "shared"))}
    async with archive_lab(tmp_path / "x", keys) as lab:
        await lab.start()
        await lab.verb("backup", backup)
        await lab.trade(3)
        await lab.flush()
        await lab.stop()
        refused = await lab.local.command("restore", str(backup), "--yes")
        assert (refused.returncode, "store.db" in refused.stdout + refused.stderr) == (1, False)
        await lab.verb("reset", "--for-restore", "--yes")
        for moment in ("2027-03-01T09:00", "2027-03-09T09:00", "latest", ""):
            words = ("--time", moment) if moment else ()
            asked = await lab.local.command("restore", str(backup), *words, stdin="n\n")
            offsets = re.findall(r"T[0-9:.]{8,}(Z|[-+][0-9:]{5})", asked.stdout + asked.stderr)
            assert set(offsets) == {"-05:00"}
    async with archive_lab(tmp_path / "y", keys | {"marketdata.feed_session": '"COPY"'}) as copy:
        _, refusal = await copy.attempt("restore", backup, "--as-copy", "--yes")
        assert "is the archive of the real exchange" in refusal


async def test_a_confirmation_removes_the_events_of_a_destination_once():
    gap, confirmed = Gap(7, 99), []

    class Nodes:
        async def ask(self, _):
            return None, ([], confirmed)

        async def gaps(self):
            return Gaps([gap])

        async def extent(self):
            return 1, None

        async def batches(self, *_):
            for batch in ():
                yield batch

    takeover, later = Takeover(Nodes()), LaterEvents("the store", gap, 7, 3)
    for _ in range(2):
        confirmed.append((gap, CONFIRMING))
        takeover.require(later, 10)
        takeover.note_undone(later, 7)
        takeover.require(later, 7)  # a rescue may have lost that event, too
        with pytest.raises(Unavailable, match="ANOTHER EXCHANGE has written there again"):
            takeover.require(later, 8)


@embedded
async def test_after_a_rescue_only_an_operator_confirms(tmp_path):
    async with archive_lab(tmp_path / "x", ARCHIVE, tls=True) as lab:
        data = lab.config.data_dir
        await lab.start()
        await lab.trade(3)
        await lab.local.wait_until_level()
        await lab.stop()
        survivor = shutil.copytree(data / "node-1", tmp_path / "survivor")
        await lab.start()
        await lab.trade(3)
        await lab.flush()
        await lab.stop()
        for node in NODES:
            shutil.rmtree(data / node)
        survivor.rename(data / "node-1")
        facts = await lab.verb("rescue", data / "node-1", "--as", 2, "--yes")
        assert f"archive: {lab.config.archive.folder}" in facts["outside_destinations"]
        await lab.start()
        await waiting(lab, {"archive"})
        gap = Gap(*(await lab.part_status("archive"))["later_events"]["gap"])

        reason, nodes = confirming_reason(gap, ""), node_addresses(lab.config)
        await lab.verb("market", "halt", "MSFT", "--reason", reason)  # users of the page may halt
        with pytest.raises(Exception, match=r"certificate|operator"):
            await admin.submit_operator_command(
                *(nodes, CONFIRMING),
                operator="posttrade",
                reason=reason,
                tls=client_tls(lab.config, "posttrade"),
            )
        await waiting(lab, {"archive"})
        await lab.local.terminate("posttrade")
        assert "does not answer" in (await lab.attempt("confirm-restore", "--yes"))[1]
        await lab.start("posttrade")
        assert (await lab.verb("confirm-restore", "--yes"))["confirmed"] == [list(gap)]
        await lab.verb("market", "open")
        await assert_all_follow(lab)


@pytest.mark.parametrize("version", RULES)
def test_a_confirmation_changes_nothing_and_waits_for_nobody_under_any_rules(version):
    machine = ExchangeStateMachine()
    machine.state.rules, machine.state.proposals.approvals = RULES[version], 2
    machine.apply((CommandKind.CLOCK_TICK,), 1)
    before = machine.state_hash()
    assert machine.apply(CONFIRMING, 1) == []
    assert machine.state_hash() == before
    action = Action(1, "ann", confirming_reason(Gap(7, 99), "x" * 2_000), CONFIRMING)
    assert described(action)["action"] == "confirm-restore (events after 7)"


@embedded
async def test_an_event_that_a_second_restore_has_brought_back_is_not_lost(tmp_path):
    async with archive_lab(tmp_path / "x", ARCHIVE | {"audit.checkpoint_s": "3600"}) as lab:
        folder = lab.config.archive.folder
        await lab.start()
        await lab.flush()
        await lab.verb("backup", tmp_path / "A")
        await lab.trade(3)
        await lab.verb("market", "halt", "MSFT", "--reason", "back")
        kept = (await lab.verb("backup", tmp_path / "B"))["event_seq"]
        await lab.verb("market", "halt", "AAPL", "--reason", "gone")
        end = await lab.flush()
        prove = "audit", "prove", "--trade", 1, "--side", "buy", "--archive", folder
        for name, is_lost in (("A", True), ("B", False)):
            await restore_in_place(lab, tmp_path / name)
            await lab.verb("confirm-restore", "--yes", "--leave-out", "all", "--reason", name)
            await lab.flush()
            assert invoke(*prove)[1]["is_lost"] == is_lost
        gone = next(
            number
            for number, _, event in lab.archive.events(lab.archive.segments()[1])
            if number > kept and event[0] == EventKind.OPERATOR_ACTED
        )
        assert (await lab.verb("audit", "prove", "--event", gone))["is_lost"]
        of_nodes = await lab.verb("audit", "list", "--all")
    (day,) = invoke("archive", "list", folder)[1]["days"]
    lost = [part["lost_events"] for part in day["parts"]]
    assert lost == [0, end - kept, day["parts"][2]["events"], 0, 0]
    actions = invoke("audit", "list", "--all", "--archive", folder)[1]
    assert actions == of_nodes
    notes = [(one["reason"], bool(one["notes"])) for one in actions if one["reason"]]
    assert notes == [("back", False), ("gone", True), ("A", True), ("B", False)]
    since = invoke("audit", "list", "--from", actions[-3]["time"], "--archive", folder)[1]
    assert since == actions[-3:]
