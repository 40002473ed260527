"""What a node keeps for an archive, and that nothing it hands out has a secret."""

from __future__ import annotations

import pytest

from replicated_exchange.cluster.codec import (
    OPERATE,
    ClientFrame,
    encode_batch,
    pack,
    pack_commands,
    unpack,
)
from replicated_exchange.cluster.replication.replica import Replica
from replicated_exchange.cluster.retention.command_store import CommandStore
from replicated_exchange.cluster.retention.keeper import fills_disk, superfluous
from replicated_exchange.cluster.retention.source import entry_without_secrets
from replicated_exchange.cluster.storage.day_files import DayFiles
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.storage.event_store import EVENT_FILES
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.oms import commands as c
from replicated_exchange.oms import credentials
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.events.users import TO_WEB_GATEWAYS
from replicated_exchange.oms.state.approvals import Proposal
from replicated_exchange.oms.state.operator_tasks import Needs, Task

HOUR_NS = 3600 * 10**9


def day_files(folder, resume_at):
    options = {"segment_bytes": 100, "max_bytes": 300, "released_below": 0}
    return DayFiles(EVENT_FILES, folder, resume_at=resume_at, disk=RealDisk(), **options)


def test_files_beyond_the_limit_stay_until_the_archive_has_them_also_after_a_start(tmp_path):
    for first in (1, 11):
        files = day_files(tmp_path, first)
        for number in range(first, first + 10):
            files.append(number, 1, bytes(40))
        assert (files.first_number, files.bytes_from(files.released_below)) == (
            1,
            100 * (first + 9),
        )
        if first == 1:
            files.close()
    for archived_below, oldest in ((5, 5), (21, 18)):
        for _ in range(20):
            files.release(archived_below)
        assert files.first_number == oldest
    assert files.bytes_from(files.released_below) == 0
    files.close()


def test_commands_continue_at_a_snapshot_that_ends_with_an_empty_entry(tmp_path):
    store = CommandStore(tmp_path, 4, RealDisk())
    store.append(6, 1, 10, b"six")
    store.flush(applied_index=7)
    store.append(8, 2, 11, b"after the snapshot")
    store.close()
    store = CommandStore(tmp_path, 7, RealDisk())
    store.append(8, 2, 11, b"eight")
    assert list(store.read(5, 9)) == [(6, 1, 10, b"six"), (8, 2, 11, b"eight")]
    with pytest.raises(ValueError, match="not kept"):
        list(store.read(4, 8))
    store.close()


def test_commands_that_start_behind_the_snapshot_are_no_loss_but_damage_is(tmp_path):
    """A restored node has only the snapshot of the restore until it makes one of its own."""
    for payload in (b"first", b"again"):
        store = CommandStore(tmp_path, 42, RealDisk())
        store.append(43, 1, 10, payload)
        assert list(store.read(43, 43)) == [(43, 1, 10, payload)]
        assert store.files.damaged() == []
        store.close()
    (file,) = tmp_path.iterdir()
    file.write_bytes(b"damaged")
    store = CommandStore(tmp_path, 43, RealDisk())
    assert [each.path for each in store.files.damaged()] == [file]
    store.close()


@pytest.mark.parametrize(
    ("floor", "removed"),
    [(0, [20, 40]), (25, [10, 40]), (45, [10, 20, 30]), (50, [10, 20, 30, 40])],
)
def test_a_node_keeps_the_next_snapshot_and_one_of_each_period(floor, removed):
    times_ns = {10: 0, 20: HOUR_NS, 30: 5 * HOUR_NS, 40: 6 * HOUR_NS}
    assert superfluous(times_ns, [50, 60], floor) == removed


KEY = b"SECRET".ljust(32, b"k")
LOAD = (30, (("AAPL", 1, 100, 1, 10**6, 1_000, 1_000),), (("ACC1", "FIRM1", 1_000, 10**12),), ())
TEAM = (("team", "T1", "F1", "tom"),)
OF_ANN = (TO_WEB_GATEWAYS, "ann")
WITH_SECRETS = (
    c.AddUser(Kind.ADD_USER, "ann", "ACC1", 2, ("SECRET-1", "key-1", KEY)),
    c.AddUserKey(Kind.ADD_USER_KEY, "ann", ("key-2", KEY)),
    c.AddUserKey(Kind.ADD_USER_KEY, "ann", ("too-short", KEY[:9])),
    c.ChangePassword(Kind.CHANGE_PASSWORD, TO_WEB_GATEWAYS, "ann", 1, "SECRET-2"),
    c.SetFactor(Kind.SET_FACTOR, TO_WEB_GATEWAYS, "ann", 2, "R1", 7, "SECRET-5", (KEY, KEY[::-1])),
    c.UseCode(Kind.USE_CODE, TO_WEB_GATEWAYS, "ann", 3, "R2", 0, KEY),
    c.AddPasskey(Kind.ADD_PASSKEY, *OF_ANN, 3, "R3", "P1", False, 0, "SECRET-6", "SECRET-7", ()),
    c.RenamePasskey(Kind.RENAME_PASSKEY, *OF_ANN, 4, "R4", "P1", "SECRET-8"),
    c.SetPassword(Kind.SET_PASSWORD, "ann", ("SECRET-3",)),
    c.AddOwnKey(Kind.ADD_OWN_KEY, TO_WEB_GATEWAYS, "c1", 1, "R4", "K9", 0, b"SECRET-9".ljust(32)),
    c.SignUp(Kind.SIGN_UP, TO_WEB_GATEWAYS, "R3", "C1", "key", b"a", b"a", b"", "SECRET-6"),
    c.AddTeams(Kind.ADD_TEAMS, 1, (), 1, TEAM, ("SECRET-4",), ("key-3",), (KEY,)),
)


def test_each_command_with_a_field_for_credentials_has_a_stand_in():
    fields = {"credentials", "key", "password", "passwords", "digests", "label"}
    classes = {one for one in vars(c).values() if fields & set(getattr(one, "_fields", ()))}
    names = {one.__name__.removeprefix("Full") for one in classes}  # the same kinds of commands
    assert names == {type(command).__name__ for command in WITH_SECRETS}
    assert {command.kind for command in WITH_SECRETS} == credentials.COMMAND_KINDS


def test_a_log_without_secrets_gives_the_same_events_and_state_hash():
    real, replayed = Replica(ExchangeService()), Replica(ExchangeService())
    for index, command in enumerate((LOAD, *WITH_SECRETS), 1):
        is_plain = command[0] == LOAD[0] or command[1] == TO_WEB_GATEWAYS
        given = command if is_plain else (OPERATE, "alice", "", command)
        frame = ClientFrame("", 0, 0, pack_commands([given]))
        entry = encode_batch(index, [frame], ExchangeService.rules_version)
        hidden = entry_without_secrets(ExchangeService, entry)
        events = unpack(pack(list(real.apply(index, 1, entry).events)))
        of_archive = pack([*map(credentials.event_without_secrets, events)])
        assert pack(list(replayed.apply(index, 1, hidden).events)) == of_archive
        assert b"SECRET" not in hidden + of_archive
        assert replayed.service.state_hash() == real.service.state_hash()
    ann = real.service.state.users.get("ann")
    assert (ann.generation, ann.recovery) == (5, (KEY[::-1],))
    assert ann.passkey("P1").label == "SECRET-8"


@pytest.mark.parametrize("command", WITH_SECRETS)
def test_a_snapshot_hides_the_secrets_of_commands_that_wait(command):
    service = ExchangeService()
    service.apply([LOAD], 1, 1)
    service.state.proposals.add(Proposal("alice", 1, tuple(command), ("alice",)))
    service.state.tasks.add(Task("alice", "", "", Needs(), tuple(command)))
    parts = unpack(pack(list(service.snapshot_parts())))
    hidden = list(service.secrets.snapshot(iter(parts)))
    assert (b"SECRET" in pack(parts), b"SECRET" in pack(hidden)) == (True, False)
    assert ExchangeService.restore(hidden).state_hash() == service.state_hash()


def test_the_archive_is_blamed_only_for_a_disk_that_its_backlog_fills():
    assert [fills_disk(1_000, room) for room in (3_000, 2_999, -256)] == [False, True, True]
    assert not fills_disk(1, -256)
