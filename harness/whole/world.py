"""The exchange of one seed, with the means to ask its nodes, its gateways and its operators.

The first web gateway and a second market-data process, the witness, are never killed.
"""

from __future__ import annotations

import asyncio
import json
import shlex
from collections import Counter, deque
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from pathlib import Path
from random import Random
from typing import Any, Final, NamedTuple

from replicated_exchange.cluster.client import ClusterClient, EventBatch
from replicated_exchange.cluster.codec import TOOL_PREFIX
from replicated_exchange.cluster.errors import Superseded
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.http_library import aiohttp
from replicated_exchange.cluster.tools import admin
from replicated_exchange.embedded.host import Host
from replicated_exchange.embedded.ports import free_port
from replicated_exchange.embedded.service import RunningService
from replicated_exchange.embedded.services import Services
from replicated_exchange.exchange.commands.options import EXIT_NO_QUORUM, EXIT_UNREACHABLE
from replicated_exchange.exchange.commands.users.users import ROLES
from replicated_exchange.exchange.config.file import Config, load
from replicated_exchange.exchange.config.process_table import MARKET_DATA, NODE, WITNESS
from replicated_exchange.exchange.config.settings import node_addresses
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder
from replicated_exchange.exchange.machine.processes import check_data_dir
from replicated_exchange.gateway.http.api_keys import new_key
from replicated_exchange.harness.local import WatchedExchange, wait_for
from replicated_exchange.harness.whole.disks import Disks
from replicated_exchange.harness.whole.draw import Draw
from replicated_exchange.harness.whole.network import Network
from replicated_exchange.harness.whole.sites import lasting_leases, sleeps, with_sites
from replicated_exchange.harness.whole.truth import Truth
from replicated_exchange.oms.commands import AddUser, CommandKind
from replicated_exchange.oms.events import EventKind

SYMBOLS: Final = ("AAPL", "MSFT", "NVDA")
LISTED: Final = {"reference_price": "100.00", "midpoint_book": True}
"""The keys of each in exchange.toml."""
ACCOUNTS: Final = {
    "ACC1": {"firm": "FIRM1", "type": "house", "cash": 1_000_000},
    "ACC2": {"firm": "FIRM2", "type": "house", "cash": 1_000_000},
    "ACC3": {"firm": "FIRM1", "type": "house", "cash": 1_000_000},
    "ACC4": {"firm": "FIRM3", "type": "cash", "cash": 40_000},
    "ACC5": {"firm": "FIRM3", "type": "margin", "cash": 30_000},
}
"""Account N has the FIX session CLIENTN and the OUCH user OUCHN."""
USERS: Final = {"ACC1": "ann", "ACC2": "bob"}
"""The web user of each account that has one."""
NEVER_KILLED: Final = "gateway-web-1"
PATIENCE_S: Final = 30.0
BETWEEN_S: Final = 0.4
"""How long a state lasts that an action ends itself, so that the traders meet it."""
NO_ANSWER: Final = (aiohttp.ClientError, OSError)
"""The errors of a request to a process that is down."""
_LOG_LINES: Final = 40


class Refused(Exception):
    """A command has failed. `was_repeated`: an earlier attempt may have been carried out."""

    def __init__(self, text: str, was_repeated: bool) -> None:
        super().__init__(text)
        self.was_repeated = was_repeated


class Key(NamedTuple):
    """Of a web user."""

    key_id: str
    secret: str

    @property
    def headers(self) -> dict[str, str]:
        return {"APCA-API-KEY-ID": self.key_id, "APCA-API-SECRET-KEY": self.secret}


class Reply(NamedTuple):
    """Status, JSON and headers of an answer."""

    status: int
    body: Any
    headers: Any


class WholeExchange(Services, WatchedExchange):
    """The services, and what their pages show."""

    of_sites: Config | None = None
    """In a seed with sites, the configuration of the nodes and of the sites' witness."""

    def spawn(self, name: str, config: Config | None = None) -> RunningService:
        is_at_site = name == WITNESS.name or name.startswith(NODE.name)
        return super().spawn(name, (self.of_sites if is_at_site else None) or config)

    def check(self) -> None:
        """The nodes of a site that has been replaced must stop, so that is no failure."""
        self.check_bugs()
        if not any(isinstance(each.error, Superseded) for each in self.running.values()):
            super().check()

    async def restart(self, name: str) -> None:
        """Start a service, and wait until it is ready."""
        self.spawn(name, self.config)
        await self.until_ready(name)


class World:
    """It starts nothing until it is `opened`."""

    def __init__(self, draw: Draw, config: Config, folder: Path) -> None:
        self.draw, self.config = draw, config
        self.counts: Counter[str] = Counter()
        """How often each thing has happened."""
        self.log: deque[str] = deque(maxlen=_LOG_LINES)
        of_sites = with_sites(config) if draw.has_sites else None
        self.disks = Disks(of_sites or config, folder / "synced")
        self.exchange = WholeExchange(config, self._on_host)
        self.exchange.of_sites = of_sites
        self.witness = WholeExchange(_witness_of(config, folder / "witness"))
        self.exchange.loop.clients.write_log = lambda _: None  # they would report each lost link
        self.network = Network(self.exchange.loop, draw.chance("network"), self.counts)
        self.http = aiohttp.ClientSession(connector=aiohttp.TCPConnector(limit=0))
        self.nodes = ClusterClient(
            f"{TOOL_PREFIX}views", node_addresses(config), on_batch=self.take, owners=None
        )
        self.truth = Truth()
        self.events: list[tuple[int, int, Any]] = []
        """Number, time and values of all that the truth has taken."""
        self.price_reports: list[tuple[int, Any]] = []
        """The ReportVenue commands that have been submitted, with their numbers."""
        self.before_command: dict[int, int] = {}
        """For each command of `nodes` that is its first in a log entry, the event before that."""
        self.after_catch_up: list[Callable[[], None]] = []
        """Called when the truth is level with the leader, which it is after each command."""
        self.keys: dict[str, Key] = {}
        self.symbols = list(SYMBOLS)
        self.resting: list[str] = []
        """Symbols that nobody trades until the round is over."""
        self.round = 0
        self.first_kept = self.first_whole_day = 1
        """The oldest event that the nodes still have, and the oldest day whose start they have."""
        self.began_at = 0
        """The last event before the first order."""
        self.mornings = 0
        """Rises before and after each start of a day, so it is odd in between."""
        self.before_night: list[Callable[[], bool]] = []
        """Conditions for which the operator waits before the end of a day."""
        self.acknowledged: dict[str, dict[str, int]] = {account: {} for account in USERS}
        """Client order id -> the Exchange-Sequence of the answer that acknowledged it."""
        self.disturbance = asyncio.Lock()
        """Held during a fault, and during a jump in time."""
        self.nights_change_the_date = True
        """Whether a night without a schedule may last 24 hours."""
        self._may_trade, self._steps = asyncio.Event(), 0
        self._may_trade.set()

    def _on_host(self, host: Host) -> None:
        self.disks.watch(host)
        if self.draw.has_sites and host.name == WITNESS.name and not sleeps(self.draw):
            host.steady_ns = host.monotonic_ns
        chance = self.draw.chance(f"threads of {host.name}")
        host.job_delay_s = lambda: chance.expovariate(500) if chance.random() < 0.2 else 0.0

    @asynccontextmanager
    async def opened(self) -> AsyncIterator[None]:
        """Run the exchange meanwhile, with its witness and its users."""
        async with AsyncExitStack() as stack:
            stack.push_async_callback(self.exchange.stop)
            stack.push_async_callback(self.witness.stop)
            await stack.enter_async_context(self.http)
            if self.draw.has_sites:
                if not sleeps(self.draw):
                    stack.enter_context(lasting_leases())
                check_data_dir(self.config)
                self.exchange.spawn(WITNESS.name)
            await self.exchange.start()
            check_data_dir(self.witness.config)
            await self.witness.restart(MARKET_DATA.name)
            stack.push_async_callback(self.nodes.close)
            await self.nodes.start()
            await self.add_users()
            self.began_at = self.truth.last_seq
            yield
        self.check_services()

    async def add_users(self) -> None:
        for account, name in USERS.items():
            key = new_key()
            without_password = ("", key.key_id, key.digest)  # hashing one takes long
            user = AddUser(CommandKind.ADD_USER, name, account, ROLES["trader"], without_password)
            await admin.submit_operator_command(
                node_addresses(self.config), user, operator="operator"
            )
            self.keys[account] = Key(key.key_id, key.secret)
        await self.catch_up()
        await asyncio.sleep(BETWEEN_S)

    @property
    def pairs(self) -> list[str]:
        """The names of the spares."""
        return [each.name for each in self.config.processes() if each.is_spare]

    def note(self, text: str) -> None:
        """Add a line to the log that a failing seed prints."""
        now = system.now(self.config.trading_day.time_zone)
        self.log.append(f"{now:%a %X}.{now.microsecond // 1_000:03} #{self.truth.last_seq} {text}")

    def check_services(self) -> None:
        """Raise EmbeddedError if a service has failed."""
        self.exchange.check()
        self.witness.check()

    # --- nodes ---

    def take(self, batch: EventBatch) -> None:
        """Give events to the truth."""
        self.before_command[batch.answered + 1] = batch.last_event_seq
        for seq, event in batch.events:
            self.truth.take(seq, batch.time_ns, event)
            self.events.append((seq, batch.time_ns, event))

    async def ask_nodes(self, *question: Any) -> Any:
        """The leader's answer to a query."""
        async with asyncio.timeout(PATIENCE_S):
            while True:
                with suppress(TimeoutError):
                    return await self.nodes.query("node", question)

    async def leader(self) -> str:
        """The name of the node that leads."""
        return f"node-{(await self.exchange.leading_node()).node_id}"

    def is_level(self) -> bool:
        """Whether the truth has all events that the leader has."""
        self.check_services()
        leader, first = self.exchange.leader_now(), self.nodes.last_event_seq + 1
        if leader is None or leader.events.next_event_seq <= first:
            return leader is not None and leader.events.next_event_seq == first
        # The client gets no credentials, and a login may be the last event.
        return all(
            event[0] == EventKind.USERS_REPORTED
            for batch in leader.events.read_from(max(first, leader.events.first_event_seq))
            for seq, event in enumerate(batch.events, batch.first_event_seq)
            if seq >= first
        )

    async def catch_up(self) -> None:
        """Wait until the truth is level with the leader."""
        await wait_for(self.is_level, "a client has all events of the leader", PATIENCE_S, 0.005)
        for call in self.after_catch_up:
            call()

    # --- operators and users ---

    async def operate(self, line: str) -> str:
        """Type a command, again while there is no leader. Returns its output; raises Refused."""
        was_repeated = False
        async with asyncio.timeout(PATIENCE_S):
            while True:
                self.note(f"  $ exchange {line}")
                code, output, errors = await self.exchange.command(*shlex.split(line))
                if code not in (EXIT_UNREACHABLE, EXIT_NO_QUORUM):
                    break
                was_repeated = True
                await asyncio.sleep(0.3)
        await self.catch_up()
        if code:
            raise Refused(f"`{line}` has ended with {code}: {errors}{output}", was_repeated)
        return output

    async def operate_once(self, line: str) -> None:
        """The same for a command that is refused if an earlier attempt was carried out."""
        try:
            await self.operate(line)
        except Refused as refusal:
            if not refusal.was_repeated:
                raise

    def url(self, path: str, gateway: int = 1) -> str:
        """Where a web gateway has a path."""
        return f"http://{self.config.addresses.web[gateway - 1]}{path}"

    async def ask(
        self, key: Key, method: str, path: str, body: Any = None, *, gateway: int, headers: Any = ()
    ) -> Reply:
        """Send a request to a web gateway."""
        url, headers = self.url(path, gateway), key.headers | dict(headers)
        async with self.http.request(method, url, headers=headers, json=body) as response:
            data = await response.read()
            return Reply(response.status, json.loads(data) if data else None, response.headers)

    # --- faults and time ---

    async def kill(self, *names: str, power: Random | None = None) -> None:
        """Kill services at one moment. With `power`, they lose writes that are not synced."""
        self.check_services()
        self.note(f"  {'no power for' if power else 'kill'} {', '.join(names)}")
        kills = (self.disks.kill(self.exchange, name, power) for name in names)
        self.counts["files that lost writes"] += sum(await asyncio.gather(*kills))

    async def restart(self, *names: str) -> None:
        """Start services, and wait until they are ready and the cluster is whole."""
        self.note(f"  restart {', '.join(names)}")
        for name in names:
            self.exchange.spawn(name, self.config)
        for name in names:
            await self.exchange.until_ready(name)
        if any(name.startswith("node-") for name in names):
            await self.exchange.wait_until_whole()

    @property
    def loses_fix_messages(self) -> bool:
        """Whether a power failure of a FIX gateway may make its clients reset their numbers."""
        return not (self.config.fix.store_sync or self.draw.has_spares)

    def write_back(self) -> None:
        """Let all writes so far reach the disks."""
        for name in self.exchange.running:
            self.disks.write_back(name)

    @property
    def is_trading(self) -> bool:
        return bool(self._steps)

    @asynccontextmanager
    async def step(self) -> AsyncIterator[None]:
        """Time does not jump during this step of a trader."""
        while not self._may_trade.is_set():
            await self._may_trade.wait()
        self._steps += 1
        try:
            yield
        finally:
            self._steps -= 1

    @asynccontextmanager
    async def at_rest(self) -> AsyncIterator[None]:
        """The block starts once the present fault is over and the traders have their answers."""
        async with self.disturbance:
            self._may_trade.clear()
            await wait_for(lambda: not self.is_trading, "the traders rest", PATIENCE_S)
            yield
            self._may_trade.set()

    async def jump_to(self, time_ns: int) -> None:
        """Skip time, while nothing else happens."""
        async with self.at_rest():
            await self.exchange.jump_to(time_ns)
            await self.catch_up()
        self.note("  time has jumped")


def _witness_of(config: Config, folder: Path) -> Config:
    """A second market-data process of the same exchange, with its own ports and folder."""
    at = config.addresses
    own = ("marketdata_http", "rerequest", "glimpse")
    values: dict[str, Any] = {f"addresses.{key}": f"127.0.0.1:{free_port()}" for key in own}
    values |= {
        "addresses.line_a": str(at.line_a),
        "addresses.line_b": str(at.line_b),
        **{f"addresses.{key}": [*map(str, config.addresses_of(key))] for key in NODE.ports},
        "cluster.observers": config.cluster.observers,
        "cluster.id": config.cluster.id,
        "marketdata.feed_session": config.marketdata.feed_session,
        "marketdata.client_id": "witness",
        "trading_day.time_zone": str(config.trading_day.time_zone),
    }
    changes = {key: json.dumps(value) for key, value in values.items()}
    return load(write_exchange_folder(folder, 0, changes))
