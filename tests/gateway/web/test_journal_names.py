"""The journal's index of client order IDs."""

from __future__ import annotations

import asyncio
from contextlib import closing
from random import Random

import pytest
from order_lab import BID, in_lab
from support.seeds import seeds

from replicated_exchange.cluster.storage.database import open_database
from replicated_exchange.gateway.web import catch_up
from replicated_exchange.gateway.web import journal_names as names
from replicated_exchange.gateway.web import journal_tables as tables


def store(file, first_seq, named):
    rows = [tables.NamedAnswer(seq, seq, *each, ()) for seq, each in enumerate(named, first_seq)]
    with file:
        tables.store(file, rows)


def used_at(file, account, name, limit=1_000):
    return [seq for seq, *_ in names.uses(file, account, name, limit)]


@pytest.mark.parametrize("seed", seeds(range(2)))
def test_all_uses_of_a_name_are_found_in_order_on_each_level(tmp_path, monkeypatch, seed):
    monkeypatch.setattr(names, "STEP_NAMES", 4)
    monkeypatch.setattr(names, "_GROWTH", 2)
    monkeypatch.setattr(names, "_CONVERTED_TOGETHER", 30)
    random, used = Random(seed), []
    choices = [(account, f"n{number}") for account in ("A", "B") for number in range(20)]
    for version in (3, 4):
        with closing(open_database(tmp_path / "file", tables.MIGRATIONS[:version])) as file:
            for _ in range(40):
                named = random.choices(choices, k=random.randint(1, 10))
                store(file, len(used) + 1, named)
                used += named
                for each in choices:
                    expected = [seq for seq, other in enumerate(used, 1) if other == each][::-1]
                    assert used_at(file, *each) == expected
                    assert used_at(file, *each, limit=1) == expected[:1]
            if version == 4:
                assert file.execute("SELECT max(level) FROM names").fetchone() == (5,)


def test_names_with_one_digest_are_told_apart(tmp_path, monkeypatch):
    monkeypatch.setattr(names, "_digest", lambda account, name: 7)
    with closing(tables.open_journal(tmp_path / "file")) as file:
        named = [("A", "x"), ("A", "y"), ("B", "x")]
        store(file, 1, named)
        assert [used_at(file, *each, limit=1) for each in named] == [[1], [2], [3]]


def test_the_names_of_dropped_events_leave_and_that_of_an_open_order_stays(tmp_path, monkeypatch):
    monkeypatch.setattr(names, "STEP_NAMES", 4)
    monkeypatch.setattr(names, "_GROWTH", 2)
    with closing(tables.open_journal(tmp_path / "file")) as file:
        store(file, 1, [("A", f"old {number}") for number in range(50)])
        file.execute("INSERT INTO orders VALUES (0, 'A', 'AAPL', 0, 1, 1, 'old 0', x'')")
        tables.drop_old(file, before_ns=51, at_most=100)
        assert used_at(file, "A", "old 1") == []
        store(file, 51, [("A", f"new {number}") for number in range(200)])
        assert file.execute("SELECT count(*) FROM names").fetchone() == (201,)
        assert used_at(file, "A", "old 0") == [1]


def test_random_names_do_not_each_write_a_page_of_a_large_journal(tmp_path):
    random, pages = Random(0), 0
    with closing(tables.open_journal(tmp_path / "file")) as file:
        file.execute("PRAGMA wal_autocheckpoint = 0")
        store(file, 1, [("A", random.randbytes(18).hex()) for _ in range(30_000)])
        for first_seq in range(30_001, 35_001, 250):
            file.execute("PRAGMA wal_checkpoint(TRUNCATE)")
            store(file, first_seq, [("A", random.randbytes(18).hex()) for _ in range(250)])
            pages += file.execute("PRAGMA wal_checkpoint").fetchone()[1]
    assert pages < 5_000 / 4


def test_a_journal_of_version_3_is_converted_only_after_the_upgrade(tmp_path, monkeypatch):
    monkeypatch.setattr(catch_up, "UPGRADE_POLL_S", 0)
    open_database(tmp_path / "one", tables.MIGRATIONS[:3]).close()

    async def test(lab):
        keys, is_converted = {}, []
        for name, rules in (("a", 7), ("b", 7), ("c", 8), ("d", 8)):
            gateway = await lab.start()
            lab.nodes.active_rules = rules
            for _ in range(3):
                await asyncio.sleep(0)
            keys[name] = (await gateway.trading.enter("ACC1", BID, name)).order.key
            assert {each: (await gateway.lookup.named("ACC1", each)).key for each in keys} == keys
            is_converted.append(await gateway.journal.read("ACC1", names.exists))
        assert is_converted == [False, False, False, True]

    monkeypatch.setattr("support.fake_cluster.FakeCluster.active_rules", 7)
    in_lab(tmp_path, test)
