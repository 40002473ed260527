"""A health check that starts quickly, for containers without curl.

python -m replicated_exchange.exchange.healthcheck [URL | --remember FILE]

Without a URL, it checks the processes of this container. FILE is a cache of their addresses.
"""

from __future__ import annotations

import contextlib
import os
import ssl
import sys
import time
import urllib.error
import urllib.request
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from replicated_exchange.exchange.config.file import Config
    from replicated_exchange.exchange.config.process_table import Process

TIMEOUT_S = 2.0
_REASON_BYTES = 500


def check(url: str, timeout_s: float = TIMEOUT_S) -> str:
    """Fetch a URL without a proxy and without verifying its certificate. Raises OSError if there is
    no 2xx answer, and ValueError if it is not an HTTP URL."""
    if not url.startswith(("http://", "https://")):
        raise ValueError(f"{url!r} does not start with http:// or https://")
    anybody = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    anybody.check_hostname, anybody.verify_mode = False, ssl.CERT_NONE
    direct = urllib.request.build_opener(
        urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=anybody)
    )
    try:
        with direct.open(url, timeout=timeout_s) as response:
            content: bytes = response.read()
    except urllib.error.HTTPError as error:
        with error:  # /readyz gives its reason
            said = error.read(_REASON_BYTES).decode("utf-8", "replace").strip()
        raise OSError(f"status {error.code}: {said or error.reason}") from error
    return content.decode("utf-8", "replace").strip()


def own_urls() -> tuple[Path, list[str]]:
    """The folder of the pid files, and the /healthz URL of every process of ./exchange.toml that
    runs here. Raises ValueError if there is none, or ConfigError."""
    from replicated_exchange.exchange.config.file import load
    from replicated_exchange.exchange.machine.processes import running_pid

    config = load(None)
    running = [
        (each, process)
        for each in config.all_partitions()
        for process in each.processes()
        if running_pid(each, process.name) is not None
    ]
    if not running:
        raise ValueError(f"no process is running here; checked {config.data_dir / 'run'}")
    return running[0][0].data_dir / "run", [url_of(*each) for each in running]


def url_of(config: Config, process: Process) -> str:
    """The /healthz URL of a process, on its own machine. A gateway must also accept clients."""
    from replicated_exchange.exchange.config.process_table import WEB
    from replicated_exchange.exchange.config.settings import has_https

    host, port = config.bind_of(process, process.kind.http)
    scheme = "https" if has_https(config, process) else "http"
    query = "?serving" if process.kind.clients or process.kind is WEB else ""
    return f"{scheme}://{'127.0.0.1' if host == '0.0.0.0' else host}:{port}/healthz{query}"


def write_notes(notes: Path, pid_folder: Path, urls: list[str]) -> None:
    """The file of check_own(). A container may have no writable /tmp, which is no error."""
    with contextlib.suppress(OSError):
        notes.write_text("".join(f"{line}\n" for line in (pid_folder, *urls)))


def check_all(urls: list[str]) -> str:
    """A line with the answer of each URL. Raises like check()."""
    return "\n".join(f"{url}: {check(url)}" for url in urls)


def check_own(notes: Path) -> str:
    """Check the processes that run here. Loading the configuration costs several times as much as
    the check, so `notes` keeps the folder of the pid files and the URLs, one a line. They are
    looked up again once a process has started or a URL fails. deploy/healthcheck reads them too."""
    with contextlib.suppress(OSError, ValueError):
        folder, *urls = notes.read_text().splitlines()
        noted_ns = notes.stat().st_mtime_ns
        if urls and all(pid.stat().st_mtime_ns <= noted_ns for pid in Path(folder).glob("*.pid")):
            return check_all(urls)
    begun_s = time.time()
    pid_folder, urls = own_urls()
    write_notes(notes, pid_folder, urls)
    with contextlib.suppress(OSError):
        os.utime(notes, (begun_s, begun_s))  # a process may have started meanwhile
    return check_all(urls)


if __name__ == "__main__":
    try:
        match sys.argv[1:]:
            case ["--remember", file]:
                print(check_own(Path(file)))
            case given:
                print(check_all(given or own_urls()[1]))
    except (OSError, ValueError) as error:
        sys.exit(f"unhealthy: {error}")
