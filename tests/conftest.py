"""What all tests share: markers, checks of child processes, stories (docs/internals/testing.md)."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import inspect
import os
import resource
import signal
import socket
import ssl
import subprocess
import sys
import time
import uuid
from collections.abc import Callable, Generator, Iterator, Sequence
from functools import lru_cache, partial
from pathlib import Path
from typing import TYPE_CHECKING, Any
from zoneinfo import ZoneInfo

import pytest
import uvloop
from hypothesis import HealthCheck, settings
from support.child_processes import OWNER, end_leftovers, starts_an_exchange
from support.disk_thread import wait_for_disk_jobs
from support.layout import LAYERS
from support.stories import Story, rewrite_story

from replicated_exchange import native
from replicated_exchange.cluster.machine import priority
from replicated_exchange.cluster.server import tls
from replicated_exchange.cluster.server.admission import passwords
from replicated_exchange.cluster.server.disk_reserve import RESERVE
from replicated_exchange.cluster.settings import TlsSettings
from replicated_exchange.exchange.machine.loading import loading
from replicated_exchange.oms.calendar import Calendar

if TYPE_CHECKING:
    from support.client_certificates import ClientCertificates

pytest_plugins = [
    "services.fixtures",
    "support.injected_bugs",
    "support.port_guard",
    "support.selection",
]

# No test and no child process may ask a cloud's metadata service, or use the developer's account.
for _name in [name for name in os.environ if name.startswith("AWS_")]:
    del os.environ[_name]
os.environ |= dict.fromkeys(("AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE"), os.devnull)
os.environ |= {"AWS_EC2_METADATA_DISABLED": "true", "BOTO_CONFIG": os.devnull}

# The project does without the top-level names of earlier releases: importing one fails.
sys.modules |= dict.fromkeys(LAYERS)

PROCESSES = "processes"
EMBEDDED_LOOP = "embedded_loop"
OWN_TARGETS = {"chaos", "docker", "interop", "services"}
MAY_START_AN_EXCHANGE = {PROCESSES, *OWN_TARGETS}
DEFAULT_HEARTBEATS = {"default_heartbeats", "chaos", "interop"}
CALM = {"cluster.heartbeat_ms": "50", "cluster.suspect_after_ms": "400"}
"""With the default heartbeats, nodes that wait would use a sixth of the suite's CPU time."""
TESTS = Path(__file__).parent
NEVER_CALM = TESTS / "cluster"
"""The folder whose subject is the failure of nodes."""
RARE_COLLECTIONS = (50_000, 10, 10)
"""Python would scan the young objects 70 times as often. Each test file ends with a collection."""
DESCRIPTORS_NEEDED = 4_096
"""Some tests open more than the 1,024 that many systems allow by default."""
DESCRIPTORS_LEFT_MAX = 100
SEGMENT_BYTES = 1 << 20
"""Of the journals. With the default, each exchange would reserve 193 MB."""
FILE_S, TEST_S = 420, 120
"""The time before midnight in which no file, and no further test, starts on the real clock."""
_BEGUN: set[Path] = set()

# No deadline: the time of one example says more about the machine's other work than about ours.
# The examples are the same in each run, so that only a change of the code can make a test fail.
settings.register_profile(
    "exchange",
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow],
    max_examples=50,
    derandomize=True,
)
settings.load_profile("exchange")

CheckStory = Callable[[Story, Callable[[list[str]], list[str]]], None]


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--rewrite",
        action="store_true",
        help="replace the expected output of stories by that of the program",
    )
    parser.addoption("--core", type=Path, help="fail unless this file is the compiled core in use")


def pytest_collect_directory(path: Path) -> None:
    """A test imports the helpers of its own folder, and of the folder above it."""
    if (
        path.parent.parent == TESTS
        and path.name != "__pycache__"
        and str(path.parent) not in sys.path
    ):
        sys.path.append(str(path.parent))


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Scanning the collected tests for garbage would stop a test for a third of a second of CPU."""
    with loading():
        return (yield)


@pytest.hookimpl(tryfirst=True)  # before -m and --part select, and xdist reads the groups
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Add the markers that follow from a test's fixtures, and its group.

    One worker runs all tests of a group. The tests of a file are a group, because they share
    fixtures, unless they name a group themselves. Tests with processes come last, because tests
    that compute would take the processors from exchanges that have timeouts."""
    for item in items:
        if PROCESSES in getattr(item, "fixturenames", ()):
            item.add_marker(PROCESSES)
        if item.get_closest_marker("embedded") and EMBEDDED_LOOP not in item.fixturenames:
            item.fixturenames = [*item.fixturenames, EMBEDDED_LOOP]  # variants share the list
        elif EMBEDDED_LOOP in item.fixturenames and not item.get_closest_marker("embedded"):
            item.add_marker("embedded")
        if not item.get_closest_marker("xdist_group"):
            kind = " with processes" if item.get_closest_marker(PROCESSES) else ""
            item.add_marker(pytest.mark.xdist_group(f"{item.path}{kind}"))
    items.sort(key=lambda item: item.get_closest_marker(PROCESSES) is not None)


@pytest.hookimpl(wrapper=True, tryfirst=True)  # outside the test's timeout
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, object, object]:
    """An exchange on the real clock closes its books at midnight in the default zone. Its test
    does not start shortly before that. A file keeps more distance: its tests may share one."""
    embedded = item.get_closest_marker("embedded")
    has_real_clock = embedded is not None and embedded.kwargs.get("start", "") in {None, "now"}
    if has_real_clock or any(map(item.get_closest_marker, MAY_START_AN_EXCHANGE)):
        needed_s = TEST_S if item.path in _BEGUN else FILE_S
        _BEGUN.add(item.path)
        calendar, now_ns = Calendar(ZoneInfo("America/New_York")), time.time_ns()
        left_s = (calendar.bounds(calendar.date_of(now_ns))[1] - now_ns) / 1e9
        if left_s < needed_s:
            time.sleep(left_s + 1)
    return (yield)


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> bool | None:
    """Run a test on its embedded loop if it has one, and any other coroutine test on uvloop, as the
    processes of the exchange run."""
    wanted = pyfuncitem._fixtureinfo.argnames
    test = partial(pyfuncitem.obj, **{name: pyfuncitem.funcargs[name] for name in wanted})
    is_coroutine = inspect.iscoroutinefunction(pyfuncitem.obj)
    if (loop := pyfuncitem.funcargs.get(EMBEDDED_LOOP)) is not None:
        loop.run(test()) if is_coroutine else loop.call(test)
    elif is_coroutine:
        uvloop.run(test())
    else:
        return None
    return True


@pytest.fixture
def embedded_loop(request: pytest.FixtureRequest) -> Iterator[Any]:
    """The loop of a test that is marked `embedded`; the marker takes the arguments of own_loop."""
    from support.embedded import own_loop  # noqa: PLC0415

    marker = request.node.get_closest_marker("embedded")
    with own_loop(**(marker.kwargs if marker else {})) as loop:
        yield loop


class ExchangeGuard:
    """A plugin that fails a test which starts an exchange without the marker."""

    def __init__(self) -> None:
        self._is_allowed = True
        start = subprocess.Popen.__init__

        def checked_start(process: Any, args: Any, *more: Any, **options: Any) -> None:
            self._check(args if isinstance(args, list | tuple) else [args])
            start(process, args, *more, **options)

        def checked_exec(*line: Any, **options: Any) -> Any:
            self._check(line)
            return asyncio.subprocess.create_subprocess_exec(*line, **options)

        subprocess.Popen.__init__ = checked_start
        asyncio.create_subprocess_exec = checked_exec  # uvloop does not use Popen

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_setup(self, item: pytest.Item) -> None:
        self._is_allowed = any(each.name in MAY_START_AN_EXCHANGE for each in item.iter_markers())

    def _check(self, line: Sequence[object]) -> None:
        if not self._is_allowed and starts_an_exchange(line):
            pytest.fail(
                "this test starts an exchange: add @pytest.mark.processes to it, or let the "
                "fixture that starts the exchange request the fixture `processes`"
            )


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(ExchangeGuard())
    gc.set_threshold(*RARE_COLLECTIONS)
    # A shell starts background jobs with SIGINT ignored, which the tests' processes would inherit.
    if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
        signal.signal(signal.SIGINT, signal.default_int_handler)
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if 0 <= soft < DESCRIPTORS_NEEDED:  # a negative limit means none
        soft = DESCRIPTORS_NEEDED if hard < 0 else min(DESCRIPTORS_NEEDED, hard)
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
    if wanted := config.getoption("--core"):
        if not native.IS_COMPILED:
            raise pytest.UsageError(f"--core: no core is in use: {native.WHY_NOT}")
        if not wanted.samefile(native.core.__file__):
            raise pytest.UsageError(f"--core: {native.core.__file__} is in use, not {wanted}")


@pytest.fixture(scope="session")
def processes() -> None:
    """A fixture that starts an exchange requests this one, which marks all tests that use it."""


@pytest.fixture(scope="session", autouse=True)
def no_process_is_left() -> Iterator[None]:
    """Fail the run if a process of a test outlives it, and kill that process."""
    owner = os.environ[OWNER] = uuid.uuid4().hex
    yield
    leftovers = end_leftovers(owner)
    assert not leftovers, "\n".join(f"{one.test} has left: {one.command}" for one in leftovers)


@pytest.fixture(scope="module", autouse=True)
def few_descriptors_are_left() -> Iterator[None]:
    """Descriptors that stay open break later tests: select() takes no number above 1,023."""
    before = len(os.listdir("/dev/fd"))
    yield
    gc.collect()
    gc.freeze()  # as after the collection: what is left now lasts
    left = len(os.listdir("/dev/fd")) - before
    assert left <= DESCRIPTORS_LEFT_MAX, (
        f"the tests of this file have left {left} descriptors open: close them, or use the "
        "fixture `abandoned_stores`"
    )


@pytest.fixture(autouse=True)
def no_disk_job_is_left() -> Iterator[None]:
    """It would sync a folder and close a descriptor during a test that counts those."""
    yield
    wait_for_disk_jobs()


@pytest.fixture
def abandoned_stores(
    monkeypatch: pytest.MonkeyPatch, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[None]:
    """Tests imitate a kill by dropping a store without closing it. After the test, close what
    os.open has opened in temporary folders, as the kernel does when a process ends."""
    opened: dict[int, os.stat_result] = {}
    os_open, temporary = os.open, str(tmp_path_factory.getbasetemp())

    def recording_open(path: Any, *arguments: Any, **options: Any) -> int:
        descriptor = os_open(path, *arguments, **options)
        if str(path).startswith(temporary) and os.fstat(descriptor).st_nlink:  # not the reserve
            opened[descriptor] = os.fstat(descriptor)
        return descriptor

    monkeypatch.setattr(os, "open", recording_open)
    yield
    wait_for_disk_jobs()
    for descriptor, file in opened.items():
        with contextlib.suppress(OSError):  # it is closed already
            if os.path.samestat(os.fstat(descriptor), file):  # else the number has a new use
                os.close(descriptor)


@pytest.fixture(scope="session", autouse=True)
def small_journal_segments() -> None:
    """Applies to the exchanges of harness/local.py, if a collected test has imported it."""
    if local := sys.modules.get("replicated_exchange.harness.local"):
        local.COMMON_CHANGES["cluster.segment_bytes"] = str(SEGMENT_BYTES)
        local.COMMON_CHANGES["audit.checkpoint_s"] = "0"  # no signers unless a test wants them


@pytest.fixture
def reserved_growth(monkeypatch: pytest.MonkeyPatch) -> None:
    """`exchange partitions add` takes ports that are free now, which another test may take before
    the restart. So an exchange reserves those of two further partitions together with its own."""
    from replicated_exchange.embedded import ports  # noqa: PLC0415
    from replicated_exchange.exchange.config.partitions import ports_of_partitions  # noqa: PLC0415

    needed = sorted({*ports.usual_ports(), *ports_of_partitions(3)})
    monkeypatch.setattr(ports, "usual_ports", lambda: needed)
    monkeypatch.setattr(
        "replicated_exchange.exchange.config.growth._TRIES", 1
    )  # later tries have other ports


@pytest.fixture(autouse=True)
def empty_disk_reserve() -> None:
    """The gateway of an earlier test must not rescue a write that this test lets fail."""
    RESERVE._bytes, RESERVE.is_in_use = 0, False


@pytest.fixture(scope="session", autouse=True)
def priority_stays() -> Iterator[None]:
    """A verb that runs inside a test must not lower the priority of all later tests."""
    give_way, worker = priority.give_way, os.getpid()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(priority, "give_way", lambda: os.getpid() == worker or give_way())
        yield


@pytest.fixture(scope="session", autouse=True)
def quick_handshakes() -> Iterator[None]:
    """Clients of the nodes in this process agree on keys with P-256. An embedded exchange makes
    hundreds of connections, each three times as costly where OpenSSL prefers P-384. All other
    clients, all servers and all real processes keep the machine's preference."""
    usual = tls._context

    def context_of(side: int, files: TlsSettings) -> ssl.SSLContext:
        context = usual(side, files)
        if side == ssl.PROTOCOL_TLS_CLIENT:
            context.set_ecdh_curve("prime256v1")
        return context

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(tls, "_context", context_of)
        yield


@pytest.fixture(scope="session", autouse=True)
def remembered_hashes() -> Iterator[None]:
    """Most passwords that this process checks are ones that it has hashed a moment ago."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(passwords, "_scrypt", lru_cache(1_000)(passwords._scrypt))
        yield


@pytest.fixture(scope="module", autouse=True)
def calm_heartbeats(request: pytest.FixtureRequest) -> None:
    """Chooses for each file how often the leaders of harness/local.py send heartbeats."""
    if local := sys.modules.get("replicated_exchange.harness.local"):
        is_marked = any(each.name in DEFAULT_HEARTBEATS for each in request.node.iter_markers())
        for key in CALM:
            local.COMMON_CHANGES.pop(key, None)
        if not is_marked and NEVER_CALM not in request.path.parents:
            local.COMMON_CHANGES.update(CALM)


@pytest.fixture(scope="session")
def lab(tmp_path_factory: pytest.TempPathFactory) -> ClientCertificates:
    """Certificates of a port and of its clients."""
    from support.client_certificates import ClientCertificates  # noqa: PLC0415  it takes long to load

    return ClientCertificates(tmp_path_factory.mktemp("certificates"))


@pytest.fixture
def refusing_ports() -> Iterator[list[int]]:
    """Three TCP ports of 127.0.0.1 that refuse connections. They are bound without listening, so no
    other program can have them during the test."""
    with socket.socket() as first, socket.socket() as second, socket.socket() as third:
        for each in (first, second, third):
            each.bind(("127.0.0.1", 0))
        yield [each.getsockname()[1] for each in (first, second, third)]


@pytest.fixture
def check_story(request: pytest.FixtureRequest) -> CheckStory:
    """`check_story(story, run)`: `run` maps the commands to the output, which must be that of the
    story; with --rewrite it becomes that of the story."""
    rewrite = bool(request.config.getoption("--rewrite"))

    def check(story: Story, run: Callable[[list[str]], list[str]]) -> None:
        try:
            output = run(story.given)
        except Exception as error:
            error.add_note(f"{story.place}: {story.name}")
            raise
        if rewrite:
            if output != story.expected:
                rewrite_story(story, output)
            return
        assert output == story.expected, f"{story.place}: {story.name} (see pytest --rewrite)"

    return check
