"""The rules of the house that can be read off the imports (docs/internals/architecture.md,
"Packages")."""

from __future__ import annotations

import ast
import re
from collections.abc import Callable
from functools import cache
from pathlib import Path

import pytest
from support.layout import LAYERS, ROOT

_LAYERS = {
    "native": set[str](),
    "matching": set[str](),
    "oms": {"matching"},
    "protocols": {"oms", "matching"},
    "cluster": set[str](),
    "gateway": {"cluster", "protocols", "oms", "matching"},
    "marketdata": {"cluster", "protocols", "oms", "matching"},
    "posttrade": {"cluster", "protocols", "oms", "matching"},
}
_LAYERS["exchange"] = set(_LAYERS) - {"native"}
_LAYERS["replicated_exchange"] = set(_LAYERS) - {"native"}
_LAYERS["harness"] = set(_LAYERS) - {"native"}
_LAYERS["bench"] = set(_LAYERS) - {"native"}
MAY_IMPORT = {
    package: below if package in ("native", "matching") else below | {"native"}
    for package, below in _LAYERS.items()
}

PURE_CORE = {"asyncio", "socket", "os", "time", "random", "threading", "logging", "struct"}
FORBIDDEN = {
    "matching": PURE_CORE | {"msgpack"},
    "oms": PURE_CORE | {"msgpack"},
    "protocols": {"asyncio", "socket", "time"},
}

# Libraries with a home. Who turns bytes into values: the public formats, our own codec, and whoever
# owns a file format. Who declares settings, for which msgspec has the ranges. Who builds on
# pysyncobj, and who measures it as it comes. And the only way to aiohttp that does not slow down
# the start of a process; the client must leave aiohttp as its user would find it.
HOMES = {
    "struct": {
        "protocols",
        "cluster",
        "gateway.fix.message_log.files",
        "gateway.fix.session_layer",
        "harness.whole.disks",
    },
    "msgpack": {"cluster.codec", "native.events"},
    "msgspec": {
        "cluster.monitoring.availability",
        "cluster.codec",
        "cluster.monitoring.election_record",
        "cluster.monitoring.elections",
        "cluster.members.membership",
        "cluster.client_port.submissions",
        "cluster.sites",
        "harness.simulation.upgrades",
        "native.events",
        "oms.submissions",
        "oms.partitions.summaries",
        "oms.partitions.topics",
        "oms.state.partition_summaries",
        "oms.state.name_parts",
        "oms.state.snapshots.order_parts",
        "oms.state.snapshots.snapshot",
        "oms.state.trades",
        "cluster.settings",
        "gateway.fix.session_layer.settings",
        "gateway.fix.spare",
        "gateway.ouch.settings",
        "gateway.http",
        "gateway.login",
        "gateway.web",
        "gateway.operations",
        "marketdata.nodes",
        "marketdata.settings",
        "posttrade.bus",
        "posttrade.notifications.settings",
        "exchange.config",
        "exchange.folders.personal_data",
        "exchange.backups.saved_keys",
        "posttrade.surveillance.database",
    },
    "confluent_kafka": {"posttrade.bus.broker"},
    "simplefix": {"protocols", "bench.peers.codecs"},
    "pysyncobj": {"cluster.consensus.raft", "bench.peers.pysyncobj_node"},
    "aiohttp": {"cluster.server.http_library", "replicated_exchange.clients"},
}

SERVICES = (
    *("cluster.", "gateway.", "marketdata.", "posttrade.", "exchange."),
    *(
        "replicated_exchange.clients.",
        "replicated_exchange.market.live.",
        "replicated_exchange.play.",
    ),
)
OF_THE_SYSTEM = re.compile(
    r"(?<![\w.])(time\.(time|monotonic|perf_counter|thread_time|clock_gettime|sleep)(_ns)?\b"
    r"|datetime\.(now|today)|date\.today|import secrets|from (time|secrets) import|uuid4"
    r"|(random\.)?SystemRandom|os\.(urandom|fsync|fdatasync|fork)|(asyncio|uvloop)\.run\("
    r"|ThreadPoolExecutor|threading\.Thread)"
)
WITH_THE_REAL_SYSTEM = (
    "cluster.machine.system.",
    # What only a service with a process of its own uses:
    *("cluster.machine.forks.", "cluster.snapshots.replay_process.", "exchange.wiring.running."),
    *("cluster.machine.priority.", "cluster.storage.journal.", "exchange.machine.log."),
    # Commands about the real machine, its processes and its terminal:
    *(
        "exchange.doctor.",
        "exchange.healthcheck.",
        "exchange.supervision.supervisor.",
        "exchange.machine.processes.",
    ),
    *("exchange.console.", "exchange.commands.top.", "replicated_exchange.clients.loop_thread."),
    "exchange.backups.encryption.",  # its thread only feeds a pipe
)
OF_THE_USER = re.compile(
    r"asyncio\.sleep\(|getLogger\(__name__|web\.AppRunner\(|aiohttp\.ClientSession\((?!\s*connector)"
)
STANDARD_STREAM = re.compile(
    r"\bsys\.std(in|out|err)\b|click\.(s?echo|confirm|File)\(|^ +print\((?!.*file=)", re.M
)
WITH_THE_REAL_STREAMS = (
    *("exchange.terminal.streams.", "exchange.exit_codes."),
    # Programs, and commands that an embedded exchange refuses:
    *("cluster.node.pages.", "cluster.snapshots.replay_process.", "posttrade.audit.signer."),
    *(
        "exchange.cli.",
        "exchange.container_",
        "exchange.healthcheck.",
        "exchange.command_line.fix_fields.",
        "exchange.command_line.reject_reasons.",
        "exchange.command_line.sql_schema.",
        "exchange.command_line.data_files_page.",
        "replicated_exchange.api_reference.",
    ),
    *("exchange.console.", "exchange.commands.console.", "replicated_exchange.market.sniping."),
    *("exchange.supervision.", "exchange.commands.run.", "posttrade.consumer_process."),
)
DATE_OF_ITS_OWN = re.compile(
    r"\blocal_date\(|\)\.date\(\)|\bdate\.fromtimestamp|system\.now\((?!UTC\))"  # of a time
    r"|time_text\([^()]*\)\[:10\]|Calendar\(config\."
    r"|(local_time_ns|combine)\([^\n]*, time\(0?\), "  # the midnight of a date
    r"|click\.DateTime\([\[(]+\"%Y"  # an option
)
WITH_DATES_OF_THEIR_OWN = (
    *("oms.calendar.", "oms.local_time.", "exchange.commands.dates."),
    # The state machine has the date of UTC while an exchange has no zone:
    *("oms.trading.dates.", "oms.trading.margin_revaluation."),
    # Schedules, which follow the wall clock of their file:
    *("exchange.service.trading_day.", "gateway.fix.session_layer.schedule."),
    "exchange.config.trading_day.",
    "replicated_exchange.embedded.",  # it sets the clock
)


def source_files() -> list[Path]:
    """Every Python file of the product."""
    return sorted(path for package in MAY_IMPORT for path in (ROOT / package).rglob("*.py"))


def module_name(path: Path) -> str:
    """`a/b.py` is a.b, `a/__init__.py` is a."""
    parts = path.relative_to(ROOT).with_suffix("").parts
    return ".".join(parts[:-1] if parts[-1] == "__init__" else parts)


@cache
def modules() -> dict[str, Path]:
    return {module_name(path): path for path in source_files()}


@cache
def imports_of(path: Path) -> frozenset[str]:
    """Full dotted name of everything that a file imports, wherever in the file it does so.

    `from a import b` yields both `a` and `a.b`, because b may be a module.
    """
    found: set[str] = set()
    for node in ast.walk(ast.parse(path.read_text(), str(path))):
        if isinstance(node, ast.Import):
            found.update(alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            assert node.level == 0, f"{path}: relative import; write the whole name"
            assert node.module is not None
            found.add(node.module)
            found.update(f"{node.module}.{alias.name}" for alias in node.names)
    assert not {name.partition(".")[0] for name in found} & {*LAYERS}, f"{path} uses an old name"
    return frozenset(map(by_folder, found - {"replicated_exchange"}))


def by_folder(name: str) -> str:
    """The rules name a module by its folder: replicated_exchange.oms.price is oms.price."""
    short = name.removeprefix("replicated_exchange.")
    return short if short.partition(".")[0] in LAYERS else name


def wrong_imports(is_wrong: Callable[[str, str], bool]) -> list[str]:
    """The imports for which `is_wrong(module, imported package or library)` holds."""
    return [
        f"{module} imports {name}"
        for module, path in modules().items()
        for name in sorted({each.partition(".")[0] for each in imports_of(path)})
        if is_wrong(module, name)
    ]


@pytest.mark.slow
def test_a_package_imports_only_packages_below_it() -> None:
    def is_wrong(module: str, name: str) -> bool:
        package = module.partition(".")[0]
        return name in MAY_IMPORT and name not in MAY_IMPORT[package] | {package}

    assert wrong_imports(is_wrong) == []


def test_pure_packages_import_no_clock_no_network_no_chance() -> None:
    def is_wrong(module: str, name: str) -> bool:
        return name in FORBIDDEN.get(module.partition(".")[0], ())

    assert wrong_imports(is_wrong) == []


def test_some_libraries_are_imported_only_where_they_have_their_home() -> None:
    def is_wrong(module: str, name: str) -> bool:
        return name in HOMES and not any(f"{module}.".startswith(f"{at}.") for at in HOMES[name])

    assert wrong_imports(is_wrong) == []


def test_nothing_imports_tests() -> None:
    found = wrong_imports(lambda _, name: name in ("tests", "pytest", "hypothesis"))
    assert found == ["replicated_exchange.pytest_plugin imports pytest"]


@pytest.mark.slow
def test_services_take_clocks_chance_and_threads_from_their_system() -> None:
    """Otherwise they would not run in an embedded exchange (cluster/machine/system.py)."""
    found = {
        f"{name}: {used[0]}"
        for path in source_files()
        if (name := f"{module_name(path)}.").startswith(SERVICES)
        and not name.startswith(WITH_THE_REAL_SYSTEM)
        for used in OF_THE_SYSTEM.finditer(path.read_text())
    }
    assert not found


@pytest.mark.slow
def test_nothing_uses_the_streams_loggers_or_sleep_of_a_users_process() -> None:
    """Use exchange/terminal/streams.py, system.logger, asyncio.tasks.sleep and http_library.py."""
    found = {
        f"{name}: {used[0]}"
        for pattern, exempt in ((OF_THE_USER, ()), (STANDARD_STREAM, WITH_THE_REAL_STREAMS))
        for name, path in modules().items()
        if not f"{name}.".startswith(("harness.", "bench.", *exempt))
        for used in pattern.finditer(path.read_text())
    }
    assert not found


@pytest.mark.slow
def test_only_the_calendar_turns_times_into_dates() -> None:
    """A second computation gives some trade a second date. Ask oms.calendar.Calendar, and give
    options the types of exchange/commands/dates.py."""
    found = {
        f"{name}: {used[0]}"
        for path in source_files()
        if not (name := f"{module_name(path)}.").startswith(WITH_DATES_OF_THEIR_OWN)
        and not name.startswith(("harness.", "bench."))
        for used in DATE_OF_ITS_OWN.finditer(path.read_text())
    }
    assert not found


def test_there_is_no_drawer_for_everything() -> None:
    drawers = {"common", "utils", "util", "helpers", "misc"}
    found = [path for path in source_files() if drawers & set(path.with_suffix("").parts)]
    assert not found


def test_no_two_files_import_each_other_in_a_circle() -> None:
    edges = imports_among_files()
    # A package's __init__ that names its own modules is a table of contents, not a circle.
    walk_without_circle(
        {
            module: {other for other in others if not module.startswith(f"{other}.")}
            for module, others in edges.items()
        }
    )


@pytest.mark.parametrize("depth", [1, 2])
def test_no_two_folders_need_each_other(depth: int) -> None:
    """A folder is one room beside the files that it lies beside."""

    def room(module: str) -> str:
        return ".".join(module.split(".")[: depth + 1])

    rooms: dict[str, set[str]] = {}
    for module, others in imports_among_files().items():
        rooms.setdefault(room(module), set()).update(map(room, others))
    walk_without_circle({name: others - {name} for name, others in rooms.items()})


def imports_among_files() -> dict[str, set[str]]:
    """Which of our modules each of them imports."""
    return {
        module: {name for name in imports_of(path) if name in modules() and name != module}
        for module, path in modules().items()
    }


def walk_without_circle(edges: dict[str, set[str]]) -> None:
    """Fails with the way round when there is one."""
    finished: set[str] = set()
    trail: list[str] = []

    def visit(name: str) -> None:
        if name in finished:
            return
        assert name not in trail, "circle: " + " -> ".join([*trail, name])
        trail.append(name)
        for other in sorted(edges[name]):
            visit(other)
        trail.pop()
        finished.add(name)

    for name in sorted(edges):
        visit(name)
