"""`exchange restore --time`: a backup that the archived commands continue."""

from __future__ import annotations

import asyncio
import os
import shutil
from base64 import b32decode
from dataclasses import replace
from datetime import UTC, datetime
from itertools import pairwise
from types import SimpleNamespace
from unittest import mock
from zoneinfo import ZoneInfo

import pytest
from archive_lab import NODES, Lab, archive_lab, invoke
from support.embedded import (
    EmbeddedExchange,
    entered,
    new_embedded_exchange,
    own_loop,
    started,
    verb,
)
from support.lost_history import resumed
from support.web_lab import Key, WebLab

from replicated_exchange.cluster.client import ClusterClient
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.http_library import aiohttp
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.storage.event_store import stored_records
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.config.settings import node_addresses
from replicated_exchange.exchange.records.archive_location import open_archive
from replicated_exchange.gateway.login.codes import code_at
from replicated_exchange.harness.local import WITH_POST_TRADE, WITH_WEB, wait_for
from replicated_exchange.marketdata.message_store import scan
from replicated_exchange.oms.calendar import Calendar
from replicated_exchange.oms.commands import CommandKind, OpenSession
from replicated_exchange.oms.credentials import stand_in
from replicated_exchange.posttrade.archive.draft import Draft, completed, discard, upload
from replicated_exchange.posttrade.archive.history import counting
from replicated_exchange.posttrade.archive.storage import Folder

pytestmark = pytest.mark.embedded
ARCHIVE = {"archive.folder": '"archive"', "store.enabled": "false"}
DAY_NS = 86_400 * 10**9


def files_below(folder):
    return {p.relative_to(folder): p.read_bytes() for p in folder.rglob("*") if p.is_file()}


def streams(node, last_event):
    """The events and the feed messages in the folder of a node."""
    return list(stored_records(node / "events", 1, last_event + 1)), list(scan(node / "itch"))


async def loses_all_disks(lab):
    await lab.local.stop()
    shutil.rmtree(lab.config.data_dir, ignore_errors=True)


async def next_day(lab):
    await lab.verb("market", "end-day")
    await lab.flush()
    await lab.local.jump_to(system.time_ns() + DAY_NS)
    await lab.verb("market", "open")


# --- one history, restored to many moments ---


@pytest.fixture(scope="module")
def embedded_loop():
    with own_loop() as loop:
        yield loop


@pytest.fixture(scope="module")
def past(embedded_loop, tmp_path_factory):
    """Three days with a backup on the first, and an observer that joins on the second."""
    folder = tmp_path_factory.mktemp("past")

    async def play(lab):
        await lab.start()
        await lab.trade(9)
        early = (await lab.events())[-1]
        await asyncio.sleep(2)
        await lab.trade(9)
        backup = await lab.verb("backup", folder / "backup")
        await lab.trade(9)
        await next_day(lab)
        await lab.trade(9)
        await lab.verb("nodes", "add", "127.0.0.1", "--observer")
        noon = (await lab.events())[-1]
        await asyncio.sleep(2)
        await lab.trade(9)
        await next_day(lab)
        await lab.trade(9)
        await lab.verb("nodes", "remove", 4)
        await lab.verb("market", "halt", "MSFT")
        end = await lab.flush()
        await lab.stop()
        return {"early": early, "noon": noon, "end": end, "kept": backup["event_seq"]}

    with entered(embedded_loop, archive_lab(folder / "x", ARCHIVE)) as lab:
        facts = embedded_loop.run(play(lab))
    node, archive = lab.config.data_dir / "node-1", lab.config.archive.folder
    return SimpleNamespace(
        **facts, backup=folder / "backup", node=node, archive=archive, config=lab.config
    )


def words_for(past, folder, *words):
    """Restore on a machine that has only exchange.toml."""
    folder.mkdir(exist_ok=True)
    path = shutil.copy(past.config.source, folder)
    place = () if "--archive" in words else ("--archive", past.archive)
    return "restore", past.backup, *place, *words, "--config", path


def local_time(time_ns, zone="America/New_York"):
    return datetime.fromtimestamp(time_ns // 10**9 + 1, ZoneInfo(zone))


@pytest.mark.parametrize("form", ["latest", "at", "time", "time with a zone", "date", "backup"])
def test_the_nodes_have_state_events_and_feed_of_the_moment(past, tmp_path, form):
    noon, noon_ns, _ = past.noon
    parts = open_archive(past.config).segments()
    second_day = max(part.last_event for part in parts if part.day == "2027-03-02")
    words, wanted = {
        "latest": (("--time", "latest"), past.end),
        "at": (("--at", noon), noon),
        "time": (("--time", f"{local_time(noon_ns):%F %T}"), noon),
        "time with a zone": (("--time", local_time(noon_ns, "Asia/Tokyo").isoformat()), noon),
        "date": (("--time", "2027-03-02"), second_day),
        "backup": (("--at", past.kept), past.kept),
    }[form]
    code, facts = invoke(*words_for(past, tmp_path, *words), "--yes")
    assert code == 0, facts
    assert facts["event_seq"] == wanted
    assert facts["recovery"]["replayed_events"] == wanted - past.kept
    assert facts["recovery"]["lost_events"] == past.end - wanted
    assert facts["state_hash"] == invoke("replay", past.archive, "--at", wanted)[1]["state_hash"]
    events, messages = streams(past.node, wanted)
    for node in NODES:
        assert streams(tmp_path / "data" / node, wanted) == (
            events,
            messages[: facts["feed_message"]],
        )
    assert (facts["feed_message"] == len(messages)) == (form == "latest")
    assert invoke("verify", tmp_path / "data")[0] == 0
    assert not list((tmp_path / "data").glob("*.partial"))


def test_the_moment_and_the_loss_are_shown_before_the_question(past, tmp_path):
    noon = past.noon[0]
    declined = verb(*words_for(past, tmp_path, "--at", noon), stdin="n\n")
    assert declined.returncode != 0
    assert f"continues it up to event {noon} of 2027-03-02T10:00:" in declined.stdout
    assert f"The archive has {past.end - noon} such events, until 2027-03-03T" in declined.stdout
    assert "NOT in the archive" in declined.stdout
    assert not files_below(tmp_path / "data")


def test_machines_that_restore_their_own_node_get_the_same_one(past, tmp_path):
    for node in 1, 2:
        words = words_for(past, tmp_path / str(node), "--node", node, "--no-gateways", "--yes")
        assert f"with --at {past.end}" in invoke(*words, "--time", "latest")[1]
        system.sleep(5)
        assert invoke(*words, "--at", past.end)[0] == 0
    one, other = (files_below(tmp_path / f"{n}/data/node-{n}") for n in (1, 2))
    names = [name for name in one if name.parts[0] not in ("wal", "availability")]
    assert {name.suffix for name in names} == {".snapshot", ".evt", ".cmd", ".messages"}
    assert [one[name] for name in names] == [other[name] for name in names]


async def test_a_node_that_was_restored_to_a_later_moment_is_refused(past, tmp_path):
    for node, moment in (1, past.noon[0]), (2, past.noon[0]), (3, past.end):
        words = "--node", node, "--no-gateways", "--at", moment, "--yes"
        assert invoke(*words_for(past, tmp_path, *words))[0] == 0
    lab = Lab(exchange := EmbeddedExchange(load(tmp_path / "exchange.toml")))
    async with started(exchange, "node-1", "node-2"):
        await lab.trade(200)
        exchange.spawn("node-3")
        await asyncio.sleep(1)
        assert "it has a different log entry" in (await exchange.command("status")).stdout


def test_an_interrupted_replay_leaves_nothing_and_can_be_repeated(past, tmp_path):
    words = words_for(past, tmp_path, "--time", "latest", "--yes")
    full = OSError(28, "No space left on device")
    with mock.patch.object(RealDisk, "create", side_effect=full):
        assert "No space left" in invoke(*words)[1]
    assert not list((tmp_path / "data").iterdir())
    assert invoke(*words)[1]["event_seq"] == past.end


def rewritten(archive, folder, content=lambda part, name, data: data, manifest=lambda part: part):
    """Copy an archive with changes, and with manifests and checksums that fit them."""
    storage, drafts, previous = Folder(folder), folder.with_name("drafts"), ""
    storage.prepare()
    for part in archive.segments():
        draft = Draft(drafts, Calendar(UTC), 1 << 20, 3600)
        for name in part.files:
            draft.write(name, content(part, name, archive.read(part, name)))
        draft.complete(replace(manifest(part), previous=previous), None)
        previous = upload(drafts, completed(drafts), storage).sha256
        discard(drafts)


@pytest.mark.parametrize(
    ("fault", "sentence"),
    [
        ("changed byte", "was changed"),
        ("missing file", "is missing"),
        ("missing part", "has a gap"),
        ("missing last part", "the end of"),
        ("no commands", "has a gap"),
        ("other command", "does not give the archived event"),
        ("other exchange", "is the archive of exchange other"),
    ],
)
def test_a_faulty_archive_is_refused_and_serves_earlier_moments(past, tmp_path, fault, sentence):
    archive, copy = open_archive(past.config), tmp_path / "copy"
    parts = archive.segments()
    bad = next(part for part in parts if part.last_event >= past.noon[0])

    def other_side(part, name, data):
        return data.replace(b"AAPL", b"MSFT") if (part, name) == (bad, "commands") else data

    match fault:
        case "other command":
            rewritten(archive, copy, content=other_side)
        case "no commands":
            without = replace(bad, commands_after=None, starts_replay=False)
            rewritten(archive, copy, manifest=lambda part: without if part == bad else part)
        case "other exchange":
            rewritten(archive, copy, manifest=lambda part: replace(part, exchange_id="other"))
        case _:
            shutil.copytree(past.archive, copy)
            name = {
                "missing part": f"manifests/{bad.number:08d}.json",
                "missing last part": f"manifests/{parts[-1].number:08d}.json",
            }.get(fault, bad.files["commands"].key)
            data = (copy / name).read_bytes()
            (copy / name).unlink()
            if fault == "changed byte":
                (copy / name).write_bytes(data[:-1] + bytes([data[-1] ^ 1]))
    words = words_for(past, tmp_path / "x", "--archive", copy, "--yes")
    code, text = invoke(*words, "--time", "latest")
    assert (code, sentence in text) == (1, True), text
    assert not files_below(tmp_path / "x" / "data")
    assert (invoke(*words, "--at", bad.after_event)[0] == 0) == (fault != "other exchange")


def test_moments_that_the_archive_cannot_give_are_refused(past, tmp_path):
    (tmp_path / "empty" / "manifests").mkdir(parents=True)
    for words, sentence in (
        (("--at", past.early[0]), "is before the backup"),
        (("--time", f"{local_time(past.early[1]):%F %T}"), "is before the backup"),
        (("--time", "2027-02-01"), "is before the start"),
        (("--time", "2027-03-03 23:00"), "is after the end"),
        (("--at", past.end + 1), f"It ends with event {past.end}"),
        (("--time", "noon"), "is not a time"),
        (("--time", ""), "'--time': it is empty"),
        (("--time", "latest", "--at", 5), "give exactly one point in time"),
        ((), "give exactly one point in time"),
        (("--time", "latest", "--process", "gateway-fix"), "--process takes no point in time"),
        (("--time", "latest", "--archive", ""), "'--archive': it is empty"),
        (("--time", "latest", "--archive", tmp_path / "empty"), "has no readable segment"),
        (("--time", "latest", "--archive", tmp_path / "absent"), "not an archive"),
    ):
        code, text = invoke(*words_for(past, tmp_path, *words), "--yes")
        assert (code != 0, sentence in text) == (True, True), text
    assert not files_below(tmp_path / "data")


async def test_the_archive_of_the_exchange_after_a_reset_is_refused(past, tmp_path):
    changes = ARCHIVE | {"cluster.id": f'"{past.config.cluster.id}"'}
    async with archive_lab(tmp_path / "later", changes) as lab:
        await lab.start()
        for orders in 3, 60:  # the archive ends before the backup's event, and after it
            await lab.trade(orders)
            assert (await lab.flush() > past.kept) == (orders == 60)
            words = "--archive", lab.config.archive.folder, "--time", "latest", "--yes"
            assert "does not match the backup" in invoke(*words_for(past, tmp_path, *words))[1]


async def test_a_copy_trades_from_the_moment_and_leaves_the_archive_alone(past, tmp_path):
    before = files_below(past.archive)
    async with archive_lab(tmp_path, ARCHIVE | {"marketdata.feed_session": '"COPY"'}) as lab:
        words = "--archive", past.archive, "--at", past.noon[0], "--as-copy", "--yes"
        await lab.verb("restore", past.backup, *words)
        await lab.start()
        await resumed(lab)
        await lab.trade(3)
        events = await lab.events()
        # The numbers jump before the missed midnight makes its first event.
        assert events[events.index(past.noon) + 1][0] > past.end
        await lab.flush()
        assert (await lab.verb("archive", "verify", "--replay"))["problems"] == []
    assert files_below(past.archive) == before


# --- histories of their own ---


async def test_a_recovery_follows_earlier_restores_and_can_be_taken_back(tmp_path):
    async with archive_lab(tmp_path / "x", ARCHIVE) as lab:

        async def recovers(backup, *words):
            """Return the facts of the restore, and the archive's end after some trades."""
            await loses_all_disks(lab)
            facts = await lab.verb("restore", tmp_path / backup, *words, "--yes")
            await lab.start()
            await resumed(lab)
            await lab.trade(6)
            if facts["recovery"]["lost_events"]:
                await lab.verb("confirm-restore", "--yes")
            return facts["recovery"] | facts, await lab.flush()

        await lab.start()
        await lab.verb("backup", tmp_path / "a")
        await lab.trade(6)
        first = (await lab.events())[-1][0]
        await lab.trade(6)
        await lab.verb("backup", tmp_path / "b")
        await lab.trade(6)
        last, last_ns, _ = (await lab.events())[-1]
        assert await lab.flush() == last
        await asyncio.sleep(2)

        _, end = await recovers("a", "--at", first)
        events = await lab.events()
        await loses_all_disks(lab)
        _, text = await lab.attempt("restore", tmp_path / "b", "--time", "latest", "--yes")
        assert f"went back to event {first}" in text
        facts, _ = await recovers("a", "--time", "latest")
        assert (facts["event_seq"], facts["lost_events"], facts["returning_events"]) == (end, 0, 0)
        assert (await lab.events())[: len(events)] == events

        # The first moment was a mistake: the lost events come back, and are archived again.
        facts, end = await recovers("b", "--time", local_time(last_ns).isoformat())
        assert (facts["event_seq"], facts["returning_events"]) == (last, last - first)
        events = await lab.events()
        facts, _ = await recovers("a", "--time", "latest")
        assert (facts["event_seq"], facts["lost_events"]) == (end, 0)
        assert (await lab.events())[: len(events)] == events
        assert (await lab.verb("archive", "verify", "--replay"))["problems"] == []


async def test_a_recovery_leaves_out_what_a_rescue_has_lost(tmp_path):
    async with archive_lab(tmp_path / "x", ARCHIVE) as lab:
        data = lab.config.data_dir
        await lab.start()
        await lab.verb("backup", tmp_path / "backup")
        await lab.trade(6)
        await lab.local.wait_until_level()
        await lab.local.terminate("node-1")
        await lab.trade(6)
        lost = await lab.flush()
        await lab.stop()
        for node in 2, 3:
            shutil.rmtree(data / f"node-{node}")
            await lab.verb("rescue", data / "node-1", "--as", node, "--yes", "--force")
        await lab.start()
        await resumed(lab)
        await lab.trade(6)
        await lab.verb("confirm-restore", "--yes")
        end, events = await lab.flush(), await lab.events()
        assert lost not in [each[0] for each in events]
        await loses_all_disks(lab)
        await lab.verb("restore", tmp_path / "backup", "--time", "latest", "--yes")
        await lab.start()
        assert [each for each in await lab.events() if each[0] <= end] == events


async def test_the_parts_of_a_rehearsal_are_no_moment_of_the_exchange(tmp_path):
    async with archive_lab(tmp_path / "x", ARCHIVE) as lab:
        data = lab.config.data_dir
        await lab.start()
        await lab.verb("backup", tmp_path / "thursday")
        await lab.trade(6)
        friday = await lab.flush()
        await lab.stop()
        real = data.rename(tmp_path / "real")
        await lab.verb("restore", tmp_path / "thursday", "--time", "latest", "--yes")
        await lab.start()
        await resumed(lab)
        await lab.trade(6)
        await lab.flush()
        sunday = local_time(system.time_ns()).isoformat()
        await loses_all_disks(lab)
        await asyncio.sleep(2)
        real.rename(data)
        await lab.start()
        await lab.trade(6)
        await lab.verb("confirm-restore", "--yes")
        await lab.verb("backup", tmp_path / "monday")
        await lab.trade(6)
        end = await lab.flush()
        for backup, moment, wanted in (
            ("thursday", sunday, friday),
            ("thursday", "latest", end),
            ("monday", "latest", end),
        ):
            await loses_all_disks(lab)
            facts = await lab.verb("restore", tmp_path / backup, "--time", moment, "--yes")
            assert (facts["event_seq"], facts["recovery"]["returning_events"]) == (wanted, 0)


async def test_an_entry_without_events_between_two_parts_is_not_lost(tmp_path):
    """A client connects after the last event of a day, and before the snapshot for the next."""
    async with archive_lab(tmp_path / "x", ARCHIVE) as lab:
        await lab.start()
        await lab.verb("backup", tmp_path / "backup")
        await lab.trade(3)
        await lab.flush()
        client = ClusterClient("fix-1", node_addresses(lab.config), on_batch=len)
        await client.start()
        await lab.snapshots()
        await lab.local.jump_to(system.time_ns() + DAY_NS)
        client.submit(OpenSession(CommandKind.OPEN_SESSION, "CLIENT1", "fix-1", False, True))
        await wait_for(lambda: not client.pending, "the session is open", 30)
        end = await lab.flush()
        await client.close()
        pairs = pairwise(lab.archive.segments())
        ((before, morning),) = (pair for pair in pairs if pair[0].day != pair[1].day)
        assert morning.commands_after > before.last_index
        await loses_all_disks(lab)
        facts = await lab.verb("restore", tmp_path / "backup", "--time", "latest", "--yes")
        assert facts["event_seq"] == end


async def test_a_backup_that_is_newer_than_the_archive_is_the_latest_moment(tmp_path):
    async with archive_lab(tmp_path / "x", ARCHIVE) as lab:
        await lab.start()
        archived = await lab.flush()
        await lab.trade(6)
        kept = (await lab.verb("backup", tmp_path / "backup"))["event_seq"]
        await loses_all_disks(lab)
        facts = await lab.verb("restore", tmp_path / "backup", "--time", "latest", "--yes")
        assert facts["event_seq"] == kept > archived


async def test_only_the_secrets_of_the_backup_that_still_hold_come_back(tmp_path):
    """Backup and archive are encrypted, and the exchange has only their public key."""
    key = tmp_path / "secret.key"
    invoke("backup-key", key)
    changes = WITH_POST_TRADE | WITH_WEB | ARCHIVE | {"archive.key": f'"{key}.pub"'}
    lab = Lab(exchange := new_embedded_exchange(tmp_path / "x", changes))
    async with aiohttp.ClientSession(cookie_jar=aiohttp.DummyCookieJar()) as http:
        web = WebLab(exchange, http)

        async def logs_in(user, code=""):
            login = {"user": user.name, "password": user.password, "code": code}
            return await web.ask(None, "POST", "/v1/login", login)

        async def works(user):
            """The password, and the key."""
            answers = await logs_in(user), await web.ask(user, "GET", "/v1/me")
            return tuple(answer.status == 200 for answer in answers)

        async def enrols(user):
            cookie = (await logs_in(user)).headers["Set-Cookie"].partition(";")[0]
            post = {"headers": {"Cookie": cookie, "Origin": web.url("")}}
            offer = (await web.ask(None, "POST", "/v1/second-factor/enrolment", {}, **post)).body
            secret = b32decode(offer["secret"])
            first = {"ticket": offer["ticket"], "code": code_at(secret, int(system.time()) // 30)}
            answer = await web.ask(None, "POST", "/v1/second-factor", first, **post)
            return secret, answer.body["recoveryCodes"]

        async with started(exchange):
            ann, bob, cat, dan, tom = [
                await web.add_user(name) for name in ("ann", "bob", "cat", "dan", "tom")
            ]
            toms_secret, codes = await enrols(tom)
            await lab.verb("backup", tmp_path / "backup.age", "--encrypt", "--key", f"{key}.pub")
            await next_day(lab)
            assert (await logs_in(tom, codes[0])).status == 200
            new_bob = bob._replace(
                password=(await lab.verb("users", "password", "bob"))["password"]
            )
            await lab.verb("users", "revoke", "--key", cat.key_id)
            dans_secret, _ = await enrols(dan)
            eve = await web.add_user("eve")
            order = {"symbol": "AAPL", "side": "BUY", "quantity": 1, "price": 90}
            assert (await web.ask(ann, "POST", "/v1/orders", order)).status == 201
            orders = (await web.ask(ann, "GET", "/v1/orders")).body
            await lab.verb("approvals", "require", 2)
            await exchange.command("users", "add", "fay", "--account", "ACC1")
            await lab.flush()
            eves_row = (await exchange.leading_node()).state.users.get("eve")
        factors_key = (lab.config.data_dir / "web-factors.key").read_bytes()
        await loses_all_disks(lab)
        facts = await lab.verb(
            "restore", tmp_path / "backup.age", "--key", key, "--time", "latest", "--yes"
        )
        (lab.config.data_dir / "web-factors.key").write_bytes(factors_key)
        lost = facts["recovery"]["lost_secrets"]
        assert [(each["user"], each["what"]) for each in lost] == [
            ("bob", "password"),
            ("dan", "second factor"),
            ("eve", "password"),
            ("eve", "API key"),
            ("", "credentials in proposal 1"),
        ]

        async with started(exchange):
            shown = Key(
                "eve", eve.key_id, stand_in(eves_row.keys[0][1]).hex(), stand_in(eves_row.password)
            )
            assert [await works(user) for user in (ann, bob, new_bob, cat, eve, shown)] == [
                (True, True),
                (False, True),
                (False, True),
                (True, False),
                (False, False),
                (False, False),
            ]
            assert (await web.ask(ann, "GET", "/v1/orders")).body == orders
            await asyncio.sleep(31)  # a restore uses up the codes that a gateway accepts then
            step = int(system.time()) // 30 + 1
            assert (await logs_in(tom, code_at(toms_secret, step))).status == 200
            assert (await logs_in(dan, code_at(dans_secret, step))).status == 401
            assert (await logs_in(dan)).status == 401

            # The archive continues by itself, and has lost nothing.
            await lab.flush()
            parts = lab.archive.segments()
            assert [*counting(parts).values()] == [part.last_event for part in parts]
            assert (await lab.verb("archive", "verify", "--replay", "--key", key))["ok"]

            printed = {}
            for command in (command for each in lost for command in each["commands"]):
                outcome = await exchange.command(*command.split()[1:], as_json=True)
                printed[command] = outcome.json()
            waiting = [each["number"] for each in (await lab.verb("approvals", "list"))["waiting"]]
            assert 1 not in waiting
            with mock.patch.dict(os.environ, LOGNAME="second"):
                await lab.verb("approvals", "approve", *waiting)
            await asyncio.sleep(1)
            new_key = printed["exchange users key eve"]
            password = printed["exchange users password eve"]["password"]
            assert await works(Key("eve", new_key["key_id"], new_key["secret"], password)) == (
                True,
                True,
            )
            assert await works(dan) == (True, True)
