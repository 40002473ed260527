"""Takes from a Python on Linux what macOS or Windows lacks. A test installs this file as the
sitecustomize of a new process, and names the system in IMITATED_SYSTEM.

The names follow the notes on availability in Python's manual, and the refusals follow Apple's
manual pages. The behaviour of another kernel is not imitated.
"""

import errno
import fcntl
import os
import re
import resource
import socket
import stat
import sys
import sysconfig
from importlib import import_module

NOT_ON_MACOS = {
    "os": "O_(PATH|TMPFILE|DIRECT|NOATIME)|SCHED_(BATCH|IDLE)|sched_(?!yield).*|posix_f.*|fdatasync"
    "|pipe2|waitid|(pidfd|memfd|eventfd|timerfd).*|copy_file_range|splice|.*xattr|getrandom",
    "socket": "TCP_(KEEPIDLE|USER_TIMEOUT|CONGESTION|CORK|QUICKACK|INFO)|SO_(PEERCRED|PRIORITY)"
    "|SOCK_(SEQPACKET|CLOEXEC|NONBLOCK)|MSG_MORE",
    "select": "epoll|EPOLL.*",
    "selectors": "EpollSelector",
    "signal": "SIG(RT.*|PWR|POLL)|sig(waitinfo|timedwait)|pidfd_send_signal",
    "time": "CLOCK_(BOOTTIME|TAI)|pthread_getcpuclockid",
    "resource": "prlimit|RUSAGE_THREAD",
}
NOT_ON_WINDOWS = {
    "os": "O_(CLOEXEC|DIRECTORY|NOFOLLOW|NONBLOCK)|fork.*|register_at_fork|get.?[ug]id|nice|setsid"
    "|f?statvfs|p(read|write)|fchmod|sysconf|uname|killpg|sched_yield",
    "socket": "AF_UNIX|MSG_DONTWAIT|SO_REUSEPORT",
    "select": "poll|POLL.*",
    "signal": "SIG(HUP|QUIT|PIPE|ALRM|CONT|STOP|USR.|CHLD|WINCH)|alarm|setitimer",
    "time": "CLOCK_.*|clock_.*|tzset",
}
MODULES_NOT_ON_WINDOWS = "fcntl resource termios tty pwd grp uvloop replicated_exchange.native.core"
PORTABLE = (
    "asyncio ctypes.util getpass multiprocessing.connection shutil uuid concurrent.futures.thread"
)
"""These choose their implementation at import, and must choose that of the real system."""


def remove(names):
    for name, pattern in names.items():
        module = import_module(name)
        for each in filter(re.compile(pattern).fullmatch, dir(module)):
            delattr(module, each)


def refuse(event, arguments):
    if event in ("open", "os.listdir", "os.scandir", "socket.bind", "socket.connect"):
        place = str(arguments[event.startswith("socket")])
        if place.startswith(("/proc/", "/sys/", "/dev/shm")):
            raise FileNotFoundError(errno.ENOENT, "only Linux has it", place)
        if event.startswith("socket") and (
            len(place) > 103 or re.search(r"'127\.(?!0.0.1')", place)
        ):
            raise OSError(errno.EADDRNOTAVAIL, "only Linux has it", place)
    elif (
        event == "os.chmod"
        and isinstance(file := arguments[0], int)
        and stat.S_ISSOCK(os.fstat(file).st_mode)
    ):
        raise OSError(errno.EINVAL, "fchmod of a socket")


def limit_open_files():
    """A shell on macOS allows 256. It reports no maximum, and still refuses an unlimited number."""
    read, change, kind = resource.getrlimit, resource.setrlimit, resource.RLIMIT_NOFILE
    most = read(kind)[1]
    change(kind, (256, most))

    def setrlimit(kind, limits):
        if limits[0] == resource.RLIM_INFINITY:
            raise ValueError("current limit exceeds maximum limit")
        change(kind, (min(limits[0], most), most))

    resource.getrlimit = lambda kind: (read(kind)[0], resource.RLIM_INFINITY)
    resource.setrlimit = setrlimit


def imitate(system):
    sysconfig.get_config_vars()
    for name in (*PORTABLE.split(), "urllib.request"):
        import_module(name)
    selectors = import_module("selectors")
    selectors.DefaultSelector = selectors.SelectSelector
    import_module("tempfile")._O_TMPFILE_WORKS = False
    remove(NOT_ON_MACOS)
    sys.addaudithook(refuse)
    if system == "macOS":
        limit_open_files()
        fcntl.F_FULLFSYNC = fcntl.F_GETFD  # Linux lacks it
        sys.platform = "darwin"
    else:
        pair, unix = socket.socketpair, socket.AF_UNIX
        socket.socketpair = lambda: pair(unix)
        remove(NOT_ON_WINDOWS)
        sys.modules |= dict.fromkeys(MODULES_NOT_ON_WINDOWS.split())
        sys.platform = "imitated"  # with "win32", libraries would call the real Windows


if __name__ == "sitecustomize":
    imitate(os.environ["IMITATED_SYSTEM"])
