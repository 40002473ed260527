"""Small file systems in memory, which a test can fill."""

import os
import subprocess
from contextlib import contextmanager

import pytest

MIB = 1 << 20

needs_mounts = pytest.mark.skipif(
    os.geteuid() != 0, reason="only root may mount a small file system"
)


@contextmanager
def small_disk(folder, mebibytes=20):
    folder.mkdir(parents=True)
    subprocess.run(
        ["mount", "-t", "tmpfs", "-o", f"size={mebibytes}m", "small", str(folder)], check=True
    )
    try:
        yield
    finally:
        subprocess.run(["umount", "--lazy", str(folder)], check=True)


def leave_free(folder, mebibytes):
    """Let somebody else take the rest of a disk. The reserve is 16 MiB, and 24 end a shortage."""
    with (folder / "of somebody else").open("ab") as file:
        disk = os.statvfs(folder)
        size = file.tell() + disk.f_bavail * disk.f_frsize - mebibytes * MIB
        file.truncate(min(size, file.tell()))
        os.posix_fallocate(file.fileno(), 0, size)
