"""`exchange run node` on a disk whose syncs take as long as a file says.

    python faulty_disk_node.py FILE node --id 1 ...

FILE holds a number of seconds, and is read again all the time: "inf" hangs until it says otherwise.
Without the file the disk is as it is.
"""

import sys
import time
from pathlib import Path

from replicated_exchange.cluster.storage.disk import RealDisk, RealDiskFile
from replicated_exchange.exchange.cli import main

LOOK_AGAIN_S = 0.01


def wait_as_told(file: Path) -> None:
    """Return once the sync that began now has taken long enough."""
    begun_s = time.monotonic()
    while file.exists():
        left_s = float(file.read_text()) - (time.monotonic() - begun_s)
        if left_s <= 0:
            return
        time.sleep(min(left_s, LOOK_AGAIN_S))


def make_syncs_wait(file: Path) -> None:
    """Every fdatasync of this process asks the file first."""

    class WaitingFile(RealDiskFile):
        """The fast path calls the methods of a subclass, instead of the system."""

        def sync_data(self) -> None:
            wait_as_told(file)
            super().sync_data()

    create, open_file = RealDisk.create, RealDisk.open
    RealDisk.create = lambda disk, path: WaitingFile(create(disk, path)._descriptor)
    RealDisk.open = lambda disk, path: WaitingFile(open_file(disk, path)._descriptor)


if __name__ == "__main__":
    make_syncs_wait(Path(sys.argv.pop(1)))
    main()
