"""SQLite writes in steps with the compiled core, and makes the same files as without it."""

from __future__ import annotations

import os
import subprocess
import sys
from contextlib import closing

import pytest

from replicated_exchange import native
from replicated_exchange.cluster.machine.disk_steps import STEP_BYTES
from replicated_exchange.cluster.storage.database import open_database
from replicated_exchange.harness.bench.dirty_pages import are_visible, dirty_bytes
from replicated_exchange.posttrade.store import sqlite

pytestmark = [
    pytest.mark.skipif(not native.IS_COMPILED, reason=native.WHY_NOT),
    pytest.mark.skipif(sys.platform != "linux", reason="only Linux has the calls"),
]

FILL = """CREATE TABLE t AS
WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 3000) SELECT i, zeroblob(999) FROM n"""
SHRINK = f"""
import sys, pathlib
from replicated_exchange.cluster.storage.database import open_database
db = open_database(pathlib.Path(sys.argv[1]))
db.executescript('''{FILL}; PRAGMA wal_checkpoint; PRAGMA journal_size_limit = 5000;
    DELETE FROM t WHERE i > 700; VACUUM; PRAGMA wal_checkpoint(TRUNCATE)''')
db.close()
"""


@pytest.mark.skipif(not are_visible(), reason="the system does not report dirty pages")
@pytest.mark.parametrize("is_store", [True, False])
def test_a_commit_and_a_checkpoint_leave_about_one_step_for_a_sync(in_sqlite, is_store):
    at = in_sqlite()
    with closing(sqlite.Sqlite(at, writes=True) if is_store else open_database(at.path)) as db:
        for statement in ("PRAGMA synchronous = OFF", FILL, "PRAGMA wal_checkpoint"):
            db.execute(statement)
        for path in (at.path, f"{at.path}-wal"):
            assert os.stat(path).st_size > 10 * STEP_BYTES
            assert dirty_bytes(path) < 2 * STEP_BYTES


@pytest.mark.slow
def test_a_file_that_grows_and_shrinks_has_the_same_bytes(tmp_path):
    for name, switch in (("steps", ""), ("plain", "1")):
        line = [sys.executable, "-c", SHRINK, tmp_path / name]
        subprocess.run(line, env=os.environ | {native.SWITCH: switch}, check=True)
    assert (tmp_path / "steps").read_bytes() == (tmp_path / "plain").read_bytes()
    assert 700_000 < (tmp_path / "steps").stat().st_size < 1_000_000


@pytest.mark.parametrize("has_steps", [True, False])
def test_the_store_has_small_checkpoints_only_without_steps(in_sqlite, monkeypatch, has_steps):
    monkeypatch.setattr(native.core, "step_sqlite", lambda *_: has_steps)
    with closing(sqlite.Sqlite(in_sqlite(), writes=True)) as db:
        size = db.checkpoint_pages * db.one("PRAGMA page_size")[0]
    assert (size > 4 << 20) == has_steps


@pytest.mark.parametrize("sizes", [(0, 4), (4, 0), (-4, 4), (4, 6)])
def test_impossible_sizes_are_refused(sizes):
    with pytest.raises(ValueError, match="multiple"):
        native.core.step_sqlite(None, *sizes)
