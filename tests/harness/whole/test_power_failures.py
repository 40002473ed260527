"""What a simulated power failure leaves of a file."""

from __future__ import annotations

import asyncio
import sqlite3
from contextlib import closing
from random import Random

import pytest

from replicated_exchange.cluster.server.small_files import write_file
from replicated_exchange.cluster.storage.database import open_database
from replicated_exchange.embedded.folders import folders_of, put_back, read_image
from replicated_exchange.harness.whole.disks import Disks
from replicated_exchange.harness.whole.draw import Draw
from replicated_exchange.harness.whole.run import new_config

pytestmark = pytest.mark.embedded
NAME = "gateway-web-2"


class Machine:
    """The folder of one service, without the service."""

    def __init__(self, folder):
        config = new_config(Draw(1), folder)
        self.folders = folders_of(config, next(e for e in config.processes() if e.name == NAME))
        self.folder = self.folders[0]
        self.folder.mkdir()
        self.disks = Disks(config, folder / "links")
        self.host = asyncio.get_running_loop().new_host(NAME)
        self.disks.watch(self.host)
        self.open_files = []

    async def kill(self, name, damage):
        image = read_image(self.folders)
        damage(image)
        while self.open_files:
            self.open_files.pop().close()
        put_back(self.folders, image)


async def test_a_power_failure_takes_only_writes_since_the_last_sync(tmp_path):
    machine, left = Machine(tmp_path), set()
    path, synced, later = machine.folder / "file", b"s" * 700, b"u" * 2_000
    for seed in range(20):
        machine.host.context().run(write_file, path, synced)
        path.write_bytes(synced + later)
        await machine.disks.kill(machine, NAME, None)
        assert path.read_bytes() == synced + later, "a kill alone loses nothing"
        await machine.disks.kill(machine, NAME, Random(seed))
        assert (synced + later).startswith(path.read_bytes())
        left.add(path.stat().st_size)
    assert {700, 2_700} < left
    assert min(left) == 700


async def test_a_database_loses_transactions_only_since_its_checkpoint(tmp_path):
    machine, left = Machine(tmp_path), set()
    for seed in range(12):
        path = machine.folder / f"{seed}.db"
        machine.open_files.append(database := open_database(path, ["CREATE TABLE rows (n)"]))
        for number in range(10):
            with database:
                database.execute("INSERT INTO rows VALUES (?)", (number,))
            if number == 3:
                database.execute("PRAGMA wal_checkpoint")
        await machine.disks.kill(machine, NAME, Random(seed))
        with closing(sqlite3.connect(path)) as database:
            left.add(database.execute("SELECT count(*) FROM rows").fetchone()[0])
    assert min(left) >= 4
    assert len(left) > 2
