"""One exchange with roles and an encrypted, signed archive, through a kill, a restore and a new
store."""

from __future__ import annotations

import shutil
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import partial

import pytest
from archive_lab import archive_lab, invoke
from support.store_check import assert_equals_events

from replicated_exchange.cluster.snapshots.store import SnapshotStore
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.exchange.backups.encryption import make_keys
from replicated_exchange.exchange.data_files import unknown_files
from replicated_exchange.exchange.records.archive_location import open_archive
from replicated_exchange.exchange.records.audit_sources import all_parts
from replicated_exchange.exchange.records.store_location import store_location
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.harness.local import wait_for
from replicated_exchange.marketdata.message_store import scan
from replicated_exchange.oms.calendar import Calendar
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.events.table import RECORDED
from replicated_exchange.posttrade.archive.draft import Draft, completed, discard, upload
from replicated_exchange.posttrade.archive.history import history
from replicated_exchange.posttrade.archive.storage import Folder
from replicated_exchange.posttrade.notifications.settings import FILE_NAME

pytestmark = pytest.mark.embedded


def credentials(node):
    """All password hashes and key digests in a node's newest snapshot."""
    parts = SnapshotStore(RealDisk(), node / "snapshots").newest().parts
    next(parts)
    users = list(ExchangeService.restore(parts).state.users)
    return {each.password.encode() for each in users} | {k for u in users for _, k in u.keys}


def iso(time_ns):
    """The first microsecond that is not before this time."""
    moment = datetime.fromtimestamp(0, UTC) + timedelta(microseconds=-(-time_ns // 1000))
    return moment.isoformat()


async def has_reached(lab, part, event_seq):
    return (await lab.part_status(part)).get("event_seq", 0) >= event_seq


async def test_an_archive_replays_every_moment_and_outlives_a_restore(tmp_path):
    make_keys(key := tmp_path / "key")
    changes = {"archive.folder": '"archive"', "archive.key": f'"{key}"'}
    changes |= {"audit.checkpoint_s": "3600", "history.enabled": "true", "risk.enabled": "true"}
    changes["notifications.webhook_hosts"] = '["127.0.0.1"]'
    node_keys, old, new = (tmp_path / name for name in ("node-keys", "old", "new"))
    async with archive_lab(tmp_path / "exchange", changes, tls=True) as lab:
        data, folder = lab.config.data_dir, lab.config.archive.folder
        await lab.start()

        # The end of a day is archived without any further command.
        await lab.verb("users", "add", "ann", "--account", "ACC1")
        await lab.trade(30)
        noon, noon_ns, _ = (await lab.events())[-1]
        await lab.trade(30)
        sides = sum(each[2][0] == EventKind.ORDER_EXECUTED for each in await lab.events())
        await lab.verb("market", "end-day", "--reason", "first day")
        await wait_for(
            lambda: any(p.ends_day for p in lab.archive.segments()), "it is archived", 30
        )
        await lab.local.wait_until_level()
        node_keys.write_text("\n".join((await lab.verb("audit", "keys"))["keys"].values()))
        trade = await lab.verb("audit", "prove", "--trade", 1, "--side", "buy", "-o", old)
        of_node = invoke("replay", data / "node-1", "--at", noon)[1]

        # Without the post-trade process, the nodes keep what they would have deleted.
        await wait_for(partial(has_reached, lab, "notifications", 1), "the watcher has started", 30)
        await lab.local.kill("posttrade")
        early = shutil.copytree((data / FILE_NAME).parent, tmp_path / "notifications")
        await lab.verb("clearing", "settle", "--no-wait")
        await lab.verb("market", "open")
        await lab.snapshots()
        secrets = credentials(data / "node-1")
        await lab.verb("users", "password", "ann")
        for _ in range(3):
            await lab.trade(10)
            await lab.snapshots()
        secrets |= credentials(data / "node-1")
        assert len(secrets) == 3
        assert list((data / "node-1" / "for-archive").iterdir())

        async def is_trimmed():  # the page of a node shows this fact a moment later
            first = (await lab.local.statuses())[1]["first_log_index"]
            return first > lab.archive.segments()[-1].last_index

        await wait_for(is_trimmed, "the journal has lost what the archive lacks", 30)
        await lab.start("posttrade")

        async def has_fails():  # the last event that the post-trade process causes by itself
            return any(each[2][0] == EventKind.FAILS_STATED for each in await lab.events())

        await wait_for(has_fails, "the settlement has stated its fails", 30)

        # The archive gets ahead of a backup, which is then restored without its events.
        kept = (await lab.verb("backup", tmp_path / "backup"))["event_seq"]
        before = await lab.events(categories=RECORDED)
        await lab.verb("market", "halt", "MSFT", "--reason", "lost")
        lost = await lab.flush()
        assert list(unknown_files(data)) == []
        await lab.stop()
        of_feed = list(scan(data / "node-1" / "itch"))
        assert [m for p in lab.archive.segments() for m in lab.archive.messages(p)] == of_feed
        stored = {path: path.read_bytes() for path in folder.rglob("*.*")}
        await lab.verb("reset", "--for-restore", "--yes")
        assert all((data / name).is_dir() for name in ("store", "history"))
        await lab.verb("restore", tmp_path / "backup", "--yes")
        for name in "store", "history":  # they are to be written again from the archive
            shutil.rmtree(data / name)
        for path in data.glob("node-*/events/events-*"):
            path.unlink()
        shutil.rmtree((data / FILE_NAME).parent)
        shutil.copytree(early, (data / FILE_NAME).parent)
        await lab.start()
        await lab.verb("confirm-restore", "--yes")
        await lab.verb("market", "open")
        await lab.trade(30)
        end = await lab.flush()
        state_hash = await lab.state_at(end)
        assert all(path.read_bytes() == content for path, content in stored.items())

        # Each consumer has read the archive, without the lost events, and then the nodes.
        for name in "store", "clearing", "history", "notifications":
            await wait_for(partial(has_reached, lab, name, end), f"{name} has all events", 30)
        events = [each for each in before if each[0] <= kept]
        events += await lab.events(categories=RECORDED)
        assert_equals_events(store_location(lab.config), events)
        actions = await lab.verb("audit", "list", "--all")
        await lab.verb("clearing", "check")  # it fails on a difference
        [run] = (await lab.verb("clearing", "status"))["runs"]
        assert run["trades"] == sides / 2 > 0

        # Only the archive still has the first trade.
        assert (await lab.verb("events", "range"))["first"] > trade["event_seq"]
        again = await lab.verb("audit", "prove", "--trade", 1, "--side", "buy", "-o", new)
        assert invoke("audit", "verify", new, "--key", node_keys)[1]["event"] == trade["event"]
        assert again["last_event"] in [part.last_event for part in lab.archive.segments()]
        assert not again["is_lost"]
        halt = next(
            number
            for part in lab.archive.segments()
            for number, _, event in lab.archive.events(part)
            if kept < number <= lost and event[0] == EventKind.OPERATOR_ACTED
        )
        assert (await lab.verb("audit", "prove", "--event", halt))["is_lost"]
        await lab.stop()

    parts = lab.archive.segments()
    *_, restored, confirmed, last = (span.last_event for span in history(parts))
    assert (restored, last) == (kept, end)
    assert lost < confirmed < end
    assert sum(day["lost_events"] for day in invoke("archive", "list", folder)[1]["days"]) == (
        lost - kept
    )
    assert "snapshot" in parts[-2].files
    content = b"".join(lab.archive.read(part, name) for part in parts for name in part.files)
    assert b"ann" in content
    assert not [each for each in (*secrets, b"scrypt") if each in content]
    assert not any(
        b"CLIENT1" in each or each[:4] == b"\x28\xb5\x2f\xfd" for each in stored.values()
    )

    # All of it works offline, on a copy.
    copy = shutil.copytree(folder, tmp_path / "copy")
    code, found = invoke("archive", "verify", copy, "--replay", "--key", key)
    assert (code, found["problems"]) == (0, [])
    assert found["checkpoints"] == len(parts)
    assert found["replayed_events"] == found["events"] > 200
    assert invoke("archive", "verify", copy)[0] == 0
    assert "needs the secret key" in invoke("replay", copy)[1]
    for moment in (("--time", iso(noon_ns)), ("--at", noon)):
        facts = invoke("replay", copy, *moment, "--key", key)[1]
        assert facts == of_node | {"day": facts["day"], "part": facts["part"], "is_lost": False}
    assert (
        invoke("replay", copy, "--time", iso(noon_ns - 1000), "--key", key)[1]["event_seq"] < noon
    )
    ends = [part.lost for part in all_parts(lab.archive) if part.lost]
    assert (ends[0][0], ends[-1][-1]) == (kept + 1, lost)
    assert invoke("replay", copy, "--at", lost, "--key", key)[1]["is_lost"]
    facts = invoke("replay", copy, "--key", key)[1]
    assert (facts["event_seq"], facts["state_hash"]) == state_hash
    assert invoke("audit", "list", "--all", "--archive", copy, "--key", key)[1] == actions
    assert [(one["reason"], one["notes"]) for one in actions if one["reason"]] == [
        ("first day", []),
        ("lost", ["a restore has lost this command"]),
    ]
    check_proofs_of_archive(copy, key, node_keys, trade, tmp_path)


def check_proofs_of_archive(copy, key, node_keys, trade, tmp_path):
    proof, prove = tmp_path / "proof", ("audit", "prove", "--archive", copy, "--key", key)
    order = invoke(*prove, "--order", trade["event"]["order_id"])[1]["event"]
    assert (order["type"], order["cl_ord_id"]) == ("OrderAccepted", trade["event"]["cl_ord_id"])
    assert invoke(*prove, "--trade", 1, "--side", "sell")[1]["event"]["owner"] == "CLIENT2"
    assert "has no trade 9999" in invoke(*prove, "--trade", 9999, "--side", "buy")[1]
    assert invoke(*prove, "--trade", 1, "--side", "buy", "-o", proof)[1]["event"] == trade["event"]
    text = proof.read_text()
    for content in text, text.partition("\n\n")[2]:  # the proof, and its checkpoint alone
        proof.write_text(content)
        assert invoke("audit", "verify", proof, "--key", node_keys)[0] == 0
        for at in 40, len(content) // 2, len(content) - 10:
            proof.write_text(content[:at] + "AB"[content[at] == "A"] + content[at + 1 :])
            assert "NOT VALID" in invoke("audit", "verify", proof, "--key", node_keys)[1]

    def problems_after(change, *options):
        forged = tmp_path / "forged"
        write_again(open_archive(None, str(copy), key), forged, change)
        code, found = invoke("archive", "verify", forged, *options)
        assert code == bool(found["problems"])
        shutil.rmtree(forged)
        return " ".join(found["problems"])

    def change_owner(name, content):
        return content.replace(b"CLIENT1", b"CLIENT3", name == "events")

    def change_signature(name, content):
        other = b"B" if content[-10:-9] == b"A" else b"A"
        return content[:-10] + other + content[-9:] if name.endswith("checkpoint") else content

    def drop_checkpoints(name, content):
        return None if name.startswith("audit/") else content

    trusted = "--node-key", node_keys
    assert problems_after(lambda _, content: content, *trusted) == ""
    assert "do not match the hashes" in problems_after(change_owner)
    assert "does not match the checkpoint" in problems_after(change_signature)
    assert problems_after(drop_checkpoints) == ""
    assert "no checkpoint covers" in problems_after(drop_checkpoints, *trusted)


def write_again(archive, folder, change):
    """Copy an archive with changed files, and with manifests and checksums that fit them."""
    storage, drafts, previous = Folder(folder), folder.with_name("drafts"), ""
    storage.prepare()
    for part in archive.segments():
        draft = Draft(drafts, Calendar(UTC), 1 << 20, 3600)
        for name in part.files:
            if (content := change(name, archive.read(part, name))) is not None:
                draft.write(name, content)
        draft.complete(replace(part, previous=previous), None)
        previous = upload(drafts, completed(drafts), storage).sha256
        discard(drafts)
