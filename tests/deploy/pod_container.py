"""Runs a command as a container runtime would: `python pod_container.py SPEC`, as root.

SPEC is JSON with root, mounts, user, directory, environment and command. The root is a read-only
file system in a new mount namespace. In place of an image it has this machine's programs.
"""

import ctypes
import json
import os
import sys
from pathlib import Path

CLONE_NEWNS = 0x20000
READ_ONLY, REMOUNT, BIND, RECURSIVE, PRIVATE = 1, 32, 4096, 16384, 1 << 18
PR_SET_PDEATHSIG, SIGKILL = 1, 9
LIBC = ctypes.CDLL(None, use_errno=True)


def call(name, *arguments):
    if getattr(LIBC, name)(*arguments):
        raise OSError(ctypes.get_errno(), f"{name}{arguments}")


def mount(source, target, kind, flags):
    call("mount", os.fsencode(source), os.fsencode(target), kind, ctypes.c_ulong(flags), None)


def main(spec):
    root = Path(spec["root"])
    os.umask(0o022)
    call("unshare", CLONE_NEWNS)
    mount("none", "/", None, RECURSIVE | PRIVATE)
    mount("none", root, b"tmpfs", 0)
    for source, path, is_read_only in spec["mounts"]:
        target = root / path.lstrip("/")
        target.parent.mkdir(parents=True, exist_ok=True)
        if not target.exists():
            (target.mkdir if Path(source).is_dir() else target.touch)()
        mount(source, target, None, BIND | RECURSIVE)
        if is_read_only:
            mount("none", target, None, BIND | REMOUNT | READ_ONLY)
    mount("none", root, None, BIND | REMOUNT | READ_ONLY)
    os.chroot(root)
    os.chdir(spec["directory"])
    user, group, *others = spec["user"]
    os.setgroups(others)
    os.setgid(group)
    os.setuid(user)
    call("prctl", PR_SET_PDEATHSIG, SIGKILL, 0, 0, 0)
    os.execvpe(spec["command"][0], spec["command"], spec["environment"])


if __name__ == "__main__":
    main(json.loads(sys.argv[1]))
