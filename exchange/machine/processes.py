"""The processes on this machine: command lines, pid files and resource usage."""

from __future__ import annotations

import contextlib
import ctypes
import errno
import os
import signal
import tempfile
import time
from collections.abc import Iterator
from glob import glob
from pathlib import Path

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.build import run_module
from replicated_exchange.cluster.machine.folders import has_left
from replicated_exchange.cluster.server.tls import is_node_name
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.process_table import NODE, WEB, Process
from replicated_exchange.exchange.data_files import PARTITIONS, STAGING, is_top_name
from replicated_exchange.exchange.folders.data_at_rest import check_start

PR_SET_PDEATHSIG = 1
_EMBEDDED = b" embedded\n"
"""Follows the pid of a program that has the service inside it."""
_SIGNS_OF_USE = ("node-*/wal/*.seg", "gateway-*/exchange-id", "store/store.db", "witness/fence")


def find_process(config: Config, name: str) -> Process:
    """The process called `name`; raises KeyError with the names that exist."""
    by_name = {process.name: process for process in config.processes()}
    if name not in by_name:
        raise KeyError(f"{name!r} is not one of {', '.join(by_name)}")
    return by_name[name]


def command_line(config: Config, process: Process, *, supervised: bool) -> list[str]:
    """The command line that starts `process` with this Python. A supervised process logs only to
    its file and ends with its parent."""
    line = [*run_module("replicated_exchange"), *process.verb]
    if config.source is not None:
        line += ["--config", str(config.source)]
    if config.partition:
        line += ["--partition", str(config.partition)]
    if supervised:
        line += ["--supervised", str(os.getpid())]
    return line


def traders_line(config: Config, *words: str) -> list[str]:
    """The command line of simulated traders that end with this process."""
    file = [] if config.source is None else ["--config", str(config.source)]
    return [
        *run_module("replicated_exchange"),
        "traders",
        *file,
        "--supervised",
        str(os.getpid()),
        *words,
    ]


def check_data_dir(config: Config) -> None:
    """Raise ConfigError if the data folder is not writable or lacks a required encryption, before
    many processes each report it."""
    check_start(config, config.processes())
    check_not_nested(config)
    for folder in (config.data_dir / "log", config.data_dir / "run"):
        with writing_to(folder):
            folder.mkdir(parents=True, exist_ok=True)
            tempfile.TemporaryFile(dir=folder).close()


def check_not_nested(config: Config) -> None:
    """Raise ConfigError if a first start would pass over the data in a subfolder, where `cp` and
    `mv` put it when their target exists. After a reset, an empty start is intended."""
    for data in dict.fromkeys(((config.whole or config).data_dir, config.data_dir)):
        if _has_any(data, *_SIGNS_OF_USE, "aside"):
            continue
        for folder in (data / name for name in sorted(glob("*", root_dir=data))):
            is_backup = _has_any(folder, "manifest.json")
            # A partition that starts at the same time may have written since the look above.
            is_ours = is_top_name(folder.name) or folder.match(PARTITIONS)
            if not (is_backup or is_ours) and _has_any(folder, *_SIGNS_OF_USE):
                raise ConfigError(
                    "data_dir",
                    f"{data} has no data, but its subfolder {folder} has that of an exchange. To "
                    "continue with it, move its content up one level, or correct data_dir. To "
                    "start without it, move the subfolder elsewhere",
                )


def _has_any(data: Path, *names: str) -> bool:
    patterns = (start + each for start in ("", f"{PARTITIONS}/") for each in names)
    return any(glob(each, root_dir=data) for each in patterns)


@contextlib.contextmanager
def writing_to(path: Path) -> Iterator[None]:
    """Turn an OSError into the ConfigError for a path in the data folder."""
    try:
        yield
    except OSError as error:
        problem = f"{path} cannot be written ({error.strerror})"
        if error.errno in (errno.ENOSPC, errno.EDQUOT):
            remedy = 'Make room: see "A disk is full" in docs/operate/runbooks-nodes.md'
            raise ConfigError("data_dir", f"{problem}. {remedy}") from error
        if errno.errorcode.get(error.errno or 0) == "ENOKEY":  # only Linux has it
            remedy = "The folder is encrypted and locked: run `fscrypt unlock` on it"
            raise ConfigError("data_dir", f"{problem}. {remedy}") from error
        raise ConfigError("data_dir", problem, '"data"') from error


def pid_path(config: Config, name: str) -> Path:
    """DATA/run/NAME.pid."""
    return config.data_dir / "run" / f"{name}.pid"


@contextlib.contextmanager
def pid_file(config: Config, name: str) -> Iterator[None]:
    """Write the pid file and hold its lock; then remove it and the started mark. Raises ConfigError
    when another process of that name works on the same data folder."""
    import fcntl  # noqa: PLC0415  `exchange backtest` loads this file on Windows too

    path = pid_path(config, name)
    with contextlib.ExitStack() as at_exit:
        with writing_to(path):
            while True:
                path.parent.mkdir(parents=True, exist_ok=True)
                descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o644)
                at_exit.callback(os.close, descriptor)
                try:
                    fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
                except BlockingIOError as error:
                    pid = os.read(descriptor, 20).decode().strip().partition(" ")[0]
                    problem = f"{name} already runs on {config.data_dir} as pid {pid}"
                    example = "exchange init other-folder --base-port 10000"
                    raise ConfigError("data_dir", problem, example) from error
                # The previous process removes its file, and a lock on that file excludes nobody.
                if path.exists() and path.stat().st_ino == os.fstat(descriptor).st_ino:
                    break
            os.ftruncate(descriptor, 0)
            end = b"\n" if system.owns_process() else _EMBEDDED
            os.write(descriptor, b"%d%b" % (os.getpid(), end))
        try:
            yield
        finally:
            if not has_left(path, descriptor):  # the path may belong to a new exchange by now
                started_mark_path(config, name).unlink(missing_ok=True)
                path.unlink(missing_ok=True)


def unfinished_restore(config: Config) -> Path:
    """DATA/restore.partial, where `exchange restore` builds folders. While it exists, some folders
    may be missing and no process starts."""
    return config.data_dir / STAGING


def check_no_unfinished_restore(config: Config) -> None:
    """Raise ConfigError if a restore was interrupted."""
    if (path := unfinished_restore(config)).exists():
        problem = (
            f"{path} was left by an interrupted restore. Repeat it with --replace, or after "
            "`exchange reset --for-restore`"
        )
        raise ConfigError("data_dir", problem, "exchange restore my-backup")


def started_mark_path(config: Config, name: str) -> Path:
    """DATA/run/NAME.started: holds the pid of the process once it has opened everything."""
    return config.data_dir / "run" / f"{name}.started"


def has_started(config: Config, name: str, pid: int) -> bool:
    """True when the process `pid`, and no earlier one of that name, has opened everything."""
    try:
        return int(started_mark_path(config, name).read_text()) == pid
    except OSError, ValueError:
        return False


def running_pid(config: Config, name: str) -> int | None:
    """Pid of the running process called `name`; None when it is not running.

    A pid file that was left behind by a kill is recognised: its pid is gone, or another program's.
    For a service of an embedded exchange, this is the pid of the program around it.
    """
    if (pid := embedding_pid(config, name)) is not None:
        return pid
    try:
        pid = int(pid_path(config, name).read_text())
        arguments = Path(f"/proc/{pid}/cmdline").read_text(errors="replace").split("\0")
        state = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]
    except OSError, ValueError:
        return None
    is_alike = _has_verb(arguments, _verb_of(config, name)) and state != "Z"
    return pid if is_alike and _has_open(pid, pid_path(config, name)) else None


def _has_open(pid: int, path: Path) -> bool:
    """After a reboot, the same process of another exchange may have got this pid. The files of
    another user's process cannot be seen, so it counts as running."""
    try:
        for descriptor in Path(f"/proc/{pid}/fd").iterdir():
            with contextlib.suppress(FileNotFoundError):
                if descriptor.samefile(path):
                    return True
    except PermissionError:
        return True
    except OSError:  # it has just ended
        pass
    return False


def embedding_pid(config: Config, name: str) -> int | None:
    """Pid of the program in which `name` runs as an embedded service, or None. That program can
    have any command line, so only the lock shows that the service runs."""
    import fcntl  # noqa: PLC0415  `exchange backtest` loads this file on Windows too

    with contextlib.suppress(OSError, ValueError), pid_path(config, name).open("rb") as file:
        if (text := file.read()).endswith(_EMBEDDED):
            try:
                fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
            except BlockingIOError:
                return int(text.removesuffix(_EMBEDDED))
    return None


def _verb_of(config: Config, name: str) -> tuple[str, ...]:
    if is_node_name(name):  # also one that has just been removed
        return Process(NODE, int(name.removeprefix("node-")), "", {}).verb
    if name.startswith(WEB.name):  # the same
        return Process(WEB, int(name.rpartition("-")[2]), "", {}).verb
    return find_process(config, name).verb


def _has_verb(arguments: list[str], verb: tuple[str, ...]) -> bool:
    """Whether the arguments run that verb, with its options in any position, also as --id=1."""
    words: list[str] = []
    for argument in arguments:
        words += argument.split("=", 1) if argument.startswith("--") else [argument]
    if ("--spare" in words) != ("--spare" in verb):
        return False
    verb = tuple(word for word in verb if word != "--spare")
    option = verb.index("--id") if "--id" in verb else len(verb)
    return all(
        any(tuple(words[at : at + len(part)]) == part for at in range(len(words)))
        for part in (verb[:option], verb[option:])
    )


def cpu_seconds(pid: int) -> float:
    """User and system time that a process has used so far; 0.0 when it is gone.

    By its CPU clock, in ns: /proc counts in ticks of 10 ms, in which a short measurement sees none.
    """
    clock = ctypes.c_int()
    if ctypes.CDLL(None).clock_getcpuclockid(pid, ctypes.byref(clock)) != 0:
        return 0.0
    try:
        return time.clock_gettime(clock.value)
    except OSError:  # it ended in between
        return 0.0


def resident_bytes(pid: int) -> int:
    """Memory that a process has in RAM; 0 when it is gone."""
    try:
        pages = int(Path(f"/proc/{pid}/statm").read_text().split()[1])
    except OSError:
        return 0
    return pages * os.sysconf("SC_PAGE_SIZE")


def end_with_parent(parent_pid: int) -> None:
    """Ask the kernel for SIGTERM when the parent dies, so a killed `exchange up` leaves no
    process."""
    ctypes.CDLL(None, use_errno=True).prctl(PR_SET_PDEATHSIG, signal.SIGTERM, 0, 0, 0)
    if os.getppid() != parent_pid:  # it died before the call
        raise SystemExit(0)
