"""A whole exchange inside the caller's process (docs/use/python-tests.md)."""

from __future__ import annotations

import asyncio
import atexit
import contextlib
import difflib
import inspect
import json
import math
import os
import shlex
import shutil
import tempfile
import warnings
from collections.abc import Callable, Mapping
from datetime import UTC, date, datetime, time, timedelta, tzinfo
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple, Never, Self

from replicated_exchange.bars.reading import BarsSource
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.settings import Address
from replicated_exchange.embedded.clock import PacedClock
from replicated_exchange.embedded.commands import Command, Outcome
from replicated_exchange.embedded.configuration import Members, write_configuration, write_positions
from replicated_exchange.embedded.driver import Driver
from replicated_exchange.embedded.forked_child import let_go
from replicated_exchange.embedded.loop import EmbeddedLoop
from replicated_exchange.embedded.ports import release
from replicated_exchange.embedded.services import PATIENCE_S, EmbeddedError, Services
from replicated_exchange.exchange.config.file import FILE_NAME, Config
from replicated_exchange.exchange.config.process_table import FIX, NODE, WEB
from replicated_exchange.exchange.connections.pairs import pair_of
from replicated_exchange.exchange.machine.processes import started_mark_path
from replicated_exchange.exchange.terminal.output import listed
from replicated_exchange.live.trader import Trader
from replicated_exchange.oms.state.users import web_session

if TYPE_CHECKING:
    from replicated_exchange.embedded.bars import BarMarket

LONGEST_EXACT: Final = timedelta(minutes=10)
"""`advance` jumps over the start of a longer time, unless simulated traders run."""
_EXACT_END: Final = timedelta(seconds=10)
_JUST_NOW: Final = timedelta(minutes=1)
"""`jump_to` takes a time of day that has passed by less than this for the present."""
_YEARS: Final = range(1980, 2200)
_EPOCH: Final = datetime.fromtimestamp(0, UTC)
_TRADERS: Final = "traders"


class CommandFailed(Exception):
    """A command has ended with an exit code other than 0. The text is that of its stderr. It has
    `returncode`, `stdout` and `stderr`."""

    def __init__(self, words: list[str], outcome: Outcome) -> None:
        said = (outcome.stderr.strip() or outcome.stdout.strip()).removeprefix("exchange: ")
        super().__init__(
            f"`{shlex.join(words)}` failed with exit code {outcome.returncode}: {said}"
        )
        self.returncode, self.stdout, self.stderr = outcome
        self._made_of = words, outcome

    def __reduce__(self) -> tuple[object, ...]:
        return type(self), self._made_of, vars(self)


class Credentials(NamedTuple):
    """A user of the web gateway: for the trading page, and for clients such as alpaca-py."""

    user: str
    password: str
    key_id: str
    secret: str


class Exchange:
    """Three nodes, the gateways, market data, the post-trade process and the pages, on free ports
    of 127.0.0.1. It is ready when the constructor returns, and runs until `close`.

    * `instruments`: `["AAPL", "XYZ"]`, `{"XYZ": "25.00"}` with the starting price,
      `{"XYZ": {"tick_size": "0.05"}}` with any key of `[[instruments]]`, or a CSV file.
    * `accounts`: `["A", "B"]` for house accounts, `{"ANN": 50_000}` for a cash account,
      `{"BOB": {"type": "margin", "cash": 10_000}}` with any key of `[[accounts]]`, or a CSV file.
      An account without the key `firm` is a firm of its own.
    * `positions`: the shares that accounts start with, valued at the starting price:
      `{"ACC1": {"AAPL": 100}}`.
    * `settings`: keys of exchange.toml, such as `{"trading_day.enabled": True}`.
    * `config`: an exchange.toml whose instruments, accounts, clients and rules are used. Its
      addresses, folders, certificates, sites, venues and outside servers are ignored, so that a
      test cannot reach a real exchange.
    * `start`: selects virtual time. It is a time in the exchange's zone unless it names another.
    * `seed`: with the same `start` and `seed`, the same calls give the same results. It also
      determines API keys and passwords, so they are not secret.
    * `real_pace`: time runs by itself from `start` or from now on, so that outside clients can
      connect, and it can still jump. It cannot be combined with `seed`.
    * `traders`: starts simulated traders. It is True, or the options of `exchange sim traders`.
    * `bars`: candles that the market follows, as a CSV file, a DataFrame, a list of files, or a
      dict by symbol. They give the default of `start`, and without `config` the instruments and the
      time zone. Earlier bars are history.
    * `folder`: an empty folder that keeps the data and logs. `exchange up` can continue from it.
    * `spares`: adds the hot standbys of `exchange init --spares`. `provoke` then refuses.
    * `partitions`: divides the instruments among so many matching engines.

    Raises ValueError for a wrong argument, and EmbeddedError if a service does not start.
    """

    def __init__(
        self,
        *,
        start: str | datetime | None = None,
        seed: int | None = None,
        instruments: Members | None = None,
        accounts: Members | None = None,
        positions: Mapping[str, Mapping[str, int]] | None = None,
        settings: Mapping[str, Any] | None = None,
        config: str | Path | None = None,
        traders: bool | str = False,
        folder: str | Path | None = None,
        spares: bool = False,
        partitions: int | None = None,
        real_pace: bool = False,
        bars: BarsSource | None = None,
        **unknown: Never,  # a type error, and at run time a sentence with the nearest name
    ) -> None:
        self._bars = market = None if bars is None else _market_of(bars, instruments, traders)
        if market and start is None:
            start = market.usual_start
        _check_arguments(unknown, start, seed, settings, traders)
        if market and config is None:
            settings = {"trading_day.time_zone": str(market.zone), **(settings or {})}
            instruments = market.instruments(instruments, _ns_of(start, market.zone))
        if type(real_pace) is not bool:
            raise ValueError(f"real_pace is {real_pace!r}: give True or False")
        if real_pace and seed is not None:
            raise ValueError("a run at the real pace does not repeat: leave out seed or real_pace")
        is_virtual = start is not None and not real_pace
        if partitions is not None and type(partitions) is not int:
            raise ValueError(f"partitions is {partitions!r}: give a number, such as 2")
        self._at_close = at_close = contextlib.ExitStack()
        self._traders: dict[str, Trader] = {}
        self._credentials: dict[str, Credentials] = {}
        self._market: Command | None = None
        self._is_closed = False
        try:
            self.folder = _own_folder(folder, at_close)
            """The folder with exchange.toml, the data and the logs."""
            paced = PacedClock() if real_pace else None
            loop = EmbeddedLoop(0, seed or 0) if is_virtual else EmbeddedLoop(paced=paced)
            self._driver = Driver(loop)
            at_close.callback(self._driver.close)

            def write() -> Config:
                return write_configuration(
                    self.folder,
                    source=None if config is None else Path(config),
                    instruments=instruments,
                    accounts=accounts,
                    settings=settings or {},
                    is_virtual=is_virtual,
                    is_paced=real_pace,
                    spares=spares,
                    partitions=partitions,
                    closed_dates=market.dates_without_bars if market else None,
                )

            self._services = self._driver.run(_prepare(write, start, syncs=folder is not None))
            # A folder that outlasts this object may be started again, with the same ports.
            if folder is None and "base_port" not in (settings or {}):
                at_close.callback(release, self._config.base_port)
            at_close.callback(lambda: self._driver.run(self._services.stop()))
            self._driver.run(self._services.start())
            if positions:
                self._book(positions)
            if market:
                self._driver.run(market.store_history(self._services))
                self._driver.run(self._start_traders(""))
                self._driver.run(market.catch_up(self._services))
            elif traders:
                self._driver.run(self._start_traders("" if traders is True else traders))
        except BaseException:
            at_close.close()
            raise
        self._start_story()
        _running[self] = None

    # --- addresses ---

    @property
    def config_path(self) -> Path:
        """The exchange.toml, for `--config` of commands in other processes."""
        return self.folder / FILE_NAME

    @property
    def fix_address(self) -> Address:
        """Host and port of order entry over FIX; with a hot standby, of the active gateway."""
        self._warn_if_virtual()
        return self._serving_fix()

    def _serving_fix(self) -> Address:
        first = self._config.process(FIX)
        serving = self._services.serving(first)
        return (serving.process if serving else first).addresses["fix"]

    @property
    def fix_addresses(self) -> list[Address]:
        """The addresses of the FIX gateway and its hot standby, for a client that fails over."""
        return [each.addresses["fix"] for each in pair_of(self._config, self._config.process(FIX))]

    @property
    def ouch_address(self) -> Address:
        """Host and port of order entry over OUCH. `address` has those of further partitions."""
        self._warn_if_virtual()
        return self._config.addresses.ouch[0]

    @property
    def web_url(self) -> str:
        """The web gateway: the trading page, /v1, and Alpaca's /v2."""
        self._warn_if_virtual()
        return self._web_urls()[0]

    @property
    def operations_url(self) -> str:
        """The operations page."""
        scheme = "https" if self._config.operations.tls_certificate else "http"
        return f"{scheme}://{self._config.addresses.operations[0]}"

    def address(self, key: str, partition: int = 0) -> Address:
        """Any other address, by its key in [addresses], such as "itch" or "fix_market_data"."""
        addresses = (config := self._partition(partition).config).addresses
        values = {name: getattr(addresses, name) for name in addresses.__dataclass_fields__}
        known = [name for name, value in values.items() if value and isinstance(value, tuple)]
        if key not in known:
            raise ValueError(f"there is no address {key!r}: the keys are {', '.join(known)}")
        return config.addresses_of(key)[0]

    def partition_of(self, symbol: str) -> int:
        """The partition that lists an instrument, for `address`, `events` and `kill_leader`."""

        async def find() -> int | None:
            await self._services.caught_up_if_possible()
            states = (
                (n, node.state)
                for n, each in enumerate(self._services.partitions)
                for node in each.nodes()
            )
            places = (
                n if symbol in each.listings else each.partitions.elsewhere.get(symbol)
                for n, each in states
            )
            return min((each for each in places if each is not None), default=None)

        if (number := self._driver.run(find())) is None:
            raise ValueError(f"no node that runs knows the instrument {symbol!r}")
        return number

    def _partition(self, number: int) -> Services:
        if number not in range(count := len(self._services.partitions)):
            raise ValueError(f"there is no partition {number!r}: give a number below {count}")
        return self._services.partitions[number]

    @property
    def _config(self) -> Config:
        return self._services.config

    def _warn_if_virtual(self) -> None:
        loop = self._services.loop
        if loop.clock is not None and asyncio._get_running_loop() is not loop:
            warnings.warn(
                "in virtual time the exchange runs only during its own calls, so an outside client "
                "gets no answer: use Exchange(start=..., real_pace=True)",
                stacklevel=3,
            )

    def _web_urls(self) -> list[str]:
        scheme = "https" if self._config.web.tls_certificate else "http"
        return [f"{scheme}://{each.addresses['web']}" for each in self._config.processes(WEB)]

    # --- clients ---

    def trader(self, account: str = "ACC1") -> Trader:
        """The client of an account. Each call returns the same one, until that is closed."""
        if account not in self._traders or self._traders[account]._is_closed:
            _, _, key_id, secret = self.credentials(account)
            self._traders[account] = Trader(self._web_urls(), key_id, secret, run=self._driver.run)
        return self._traders[account]

    def credentials(self, account: str = "ACC1") -> Credentials:
        """The password and the API key of an account's user, who is added at the first call."""
        if account not in self._credentials:
            user = f"trader{len(self._credentials) + 1}"
            if account not in (known := self._driver.run(self._accounts())):
                raise ValueError(
                    f"there is no account {account!r}: the accounts are {listed(known)}"
                )
            try:
                added = self.run("users add", user, f"--account={account}")
            except CommandFailed as error:
                if "missing_partitions" not in error.stdout:
                    raise
                added = json.loads(error.stdout)  # home has the user, and the others will follow
            values = (added[name] for name in Credentials._fields[1:])
            self._credentials[account] = Credentials(user, *values)
        return self._credentials[account]

    def _book(self, positions: Mapping[str, Mapping[str, int]]) -> None:
        try:
            path = write_positions(self._config, positions)
            self.run("accounts import-positions --force", path)
        except CommandFailed as error:
            raise ValueError(f"positions: {error.stderr.strip()}") from None

    async def _accounts(self) -> list[str]:
        await self._services.catch_up()
        return list((await self._services.leading_node()).state.accounts)

    # --- operators ---

    def run(self, command: str, *words: object, stdin: str = "") -> Any:
        """Run a command of `exchange`, such as run("market halt AAPL"), and return its JSON, or its
        text if it prints none. Further `words` are added unchanged. A command that would ask
        needs `--yes`. Raises CommandFailed."""
        if not isinstance(command, str):
            raise TypeError(f'give the command as a string, such as "status", not {command!r}')
        line = [*shlex.split(command), *map(str, words)]
        line = line[1:] if line[:1] == ["exchange"] else line

        async def run() -> Outcome:
            await self._services.caught_up_if_possible()
            outcome = await self._services.command(*line, stdin=stdin, as_json=True)
            await self._services.caught_up_if_possible()
            return outcome

        outcome = self._driver.run(run())
        if outcome.returncode:
            raise CommandFailed(line, outcome)
        try:
            return outcome.json()
        except ValueError:
            return outcome.stdout

    def provoke(self, fault: str, session: str = "", **options: object) -> Any:
        """Inject a fault into a FIX session or a web account: provoke("fill", "ACC1", quantity=40)
        runs `exchange sim provoke fill ACC1 --quantity 40`."""
        if self._driver.run(self._lacks_user(session)):
            self.credentials(session)
        words = [
            f"--{name.replace('_', '-')}{'' if value is True else f'={value}'}"
            for name, value in options.items()
            if value is not False and value is not None
        ]
        return self.run(f"provoke {fault}", *filter(None, [session]), *words)

    async def _lacks_user(self, name: str) -> bool:
        """Whether a name means an account, which gets its web session with its first user."""
        if (node := self._services.leader_now() or next(self._services.nodes(), None)) is None:
            return False
        has_session = name in node.state.sessions or web_session(name) in node.state.sessions
        return name in node.state.accounts and not has_session

    def events(self, last: int = 20, partition: int = 0) -> list[dict[str, Any]]:
        """The last events of business and market, each with event_seq, time_ns and event. One node
        that runs is enough."""
        if not isinstance(last, int) or last < 1:
            raise ValueError(f"last is {last!r}: give a number of events, such as 20")
        return self._driver.run(self._partition(partition).last_events(last))

    def _start_story(self) -> None:
        """The report of a failed test has the events from now on."""
        self._story_ns = self._services.loop.clients.time_ns()

    def _story(self) -> str:
        from replicated_exchange.embedded.story import story  # noqa: PLC0415

        async def read() -> str:
            nodes = [x.leader_now() or next(x.nodes(), None) for x in self._services.partitions]
            if not any(nodes):
                raise EmbeddedError("no node is running")
            return story(filter(None, nodes), self._story_ns, self._zone)

        try:
            return self._driver.run(read())
        except Exception as error:  # the test's own failure matters more
            return f"They cannot be read: {error}"

    # --- faults ---

    @property
    def services(self) -> list[str]:
        """The names of all services."""
        return list(self._services.all_running())

    @property
    def running(self) -> list[str]:
        """The names of the services that run."""
        return [name for name, each in self._services.all_running().items() if each.runs]

    @property
    def leader(self) -> str:
        """The name of the node that leads, such as "node-2". Waits for an election."""
        return self._leader_of(self._services)

    def _leader_of(self, partition: Services) -> str:
        node = self._driver.run(partition.leading_node())
        return partition.config.full_name(NODE.numbered(NODE.name, node.node_id))

    def kill(self, name: str) -> None:
        """End a service as `kill -9` does. Its connections break, and its files stay as they
        are."""
        self._driver.run(self._services.kill(name))

    def kill_leader(self, partition: int = 0) -> str:
        """Kill the node that leads, and return its name. The others elect a new leader."""
        self.kill(name := self._leader_of(self._partition(partition)))
        return name

    def restart(self, name: str, *others: str) -> None:
        """Start a service again, and wait until it is ready. One that runs is stopped first. A
        service that is ready only with a leader is not waited for while there can be none. Name
        several services if they wait for each other."""

        async def restart() -> None:
            for each in (name, *others):
                if each in self.running:
                    await self._services.terminate(each)
                self._services.spawn(each)
            led = [e for e in (name, *others) if self._services.partition_with(e).has_majority]
            for each in led:
                await self._services.until_ready(each)
            if led and self._config.partitions:  # one that was away reads the others first
                await self._services.caught_up_if_possible()

        self._driver.run(restart())

    def settle(self) -> None:
        """Wait until all requests are answered, and all feeds, pages and records show them."""
        self._driver.run(self._services.settle())

    # --- time ---

    @property
    def now(self) -> datetime:
        """The exchange's clock, in its time zone."""
        microseconds = self._services.loop.clients.time_ns() // 1_000
        return (_EPOCH + timedelta(microseconds=microseconds)).astimezone(self._zone)

    def advance(
        self, *, days: float = 0, hours: float = 0, minutes: float = 0, seconds: float = 0
    ) -> None:
        """Let virtual time pass, with every simulated trader and each timer that is due. Without
        simulated traders, a time above ten minutes is a `jump_to`. At the real pace, any is."""
        if not math.isfinite(days + hours + minutes + seconds):
            raise ValueError("the duration is not a finite number: give one, such as minutes=5")
        span = timedelta(days=days, hours=hours, minutes=minutes, seconds=seconds)
        self._check_own_clock("advance")
        if span < timedelta():
            raise ValueError(f"time cannot go back by {-span}: give a positive duration")
        end_ns = _ns_of(self.now.astimezone(UTC) + span, self._zone)
        if self._services.loop.paced:
            self._jump(end_ns)
        elif span > LONGEST_EXACT and (self._bars or not self._market or self._market.has_ended):
            self.jump_to(self.now.astimezone(UTC) + span - _EXACT_END)
        self._driver.run(self._sleep_until(end_ns))

    def jump_to(self, moment: str | datetime) -> None:
        """Skip to a time, such as "2027-03-02T09:30", or "15:55" for the next such time of day.
        Each phase of the schedule, pause, expiry and settlement on the way happens on time."""
        self._check_own_clock("jump_to")
        now = self.now
        if isinstance(moment, str) and moment[2:3] == ":":
            with contextlib.suppress(ValueError):
                today = datetime.combine(now.date(), time.fromisoformat(moment), self._zone)
                has_just_passed = timedelta() <= now - today < _JUST_NOW
                moment = now if has_just_passed else today + timedelta(days=today < now)
        time_ns = _ns_of(moment, self._zone)
        if time_ns < _ns_of(now, self._zone):
            raise ValueError(f"{moment} has passed: it is {now.isoformat(timespec='seconds')}")
        self._jump(time_ns)

    def _jump(self, time_ns: int) -> None:
        is_quiet = self._market is None or self._market.has_ended
        if self._bars and not is_quiet:
            self._driver.run(self._bars.jump_to(self._services, time_ns))
        else:
            self._driver.run(self._services.jump_to(time_ns, is_quiet=is_quiet))

    @property
    def _zone(self) -> tzinfo:
        return self._config.trading_day.time_zone

    async def _sleep_until(self, time_ns: int) -> None:
        await asyncio.tasks.sleep((time_ns - system.time_ns()) / 1e9)
        self._services.check()

    def _check_own_clock(self, method: str) -> None:
        if self._services.loop.own_clock is None:
            raise ValueError(
                f'{method} needs virtual time: use Exchange(start="2027-03-01T09:00"), '
                "with real_pace=True for outside clients"
            )

    async def _start_traders(self, options: str) -> None:
        self._market = market = await self._services.start_command(_TRADERS, *shlex.split(options))
        if self._bars:
            self._bars.give_to(market)
        mark = started_mark_path(self._config, _TRADERS)
        deadline_s = system.monotonic() + PATIENCE_S
        # Outside of trading hours, they wait for the opening.
        while not (mark.exists() or "waiting for" in market.output("stderr")):
            if market.has_ended or system.monotonic() > deadline_s:
                said = market.output("stderr").strip()
                raise (ValueError if market.has_ended else EmbeddedError)(f"traders: {said}")
            await asyncio.tasks.sleep(0.05)

    # --- the end ---

    def close(self) -> None:
        """Stop all services, and remove the folder unless it was given. Raises EmbeddedError if a
        service has failed."""
        was_closed = self._is_closed
        self._close_quietly()
        if not was_closed:
            self._services.check()

    def _close_quietly(self) -> None:
        self._is_closed = True
        _running.pop(self, None)
        with self._at_close:
            while self._traders:
                self._traders.popitem()[1].close()

    def _leave_to_parent(self) -> None:
        self._is_closed = True
        kept = self._at_close.pop_all(), self._traders, self
        self._traders = {}
        running = self._services.all_running().values()
        ports = {one.port for each in running for one in each.process.addresses.values()}
        let_go(kept, self._services.loop.descriptors(), ports, self._config.data_dir)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *raised: object) -> None:
        for error in raised[1:2]:
            if isinstance(error, AssertionError) and not self._is_closed:
                error.add_note(f"Last events of the exchange:\n{self._story()}")
        self.close()

    def __repr__(self) -> str:
        if self._is_closed:
            return "<Exchange, closed>"
        loop = self._services.loop
        clock = "virtual time" if loop.clock else "real pace" if loop.paced else "real time"
        return (
            f"<Exchange at {self.now:%Y-%m-%d %H:%M:%S} ({clock}), FIX {self._serving_fix()}, "
            f"OUCH {self._config.addresses.ouch[0]}, {self._web_urls()[0]}>"
        )


_running: Final[dict[Exchange, None]] = {}


@atexit.register
def _close_all() -> None:
    for exchange in [*_running]:
        exchange._close_quietly()


def _leave_all_to_parent() -> None:
    while _running:
        _running.popitem()[0]._leave_to_parent()


os.register_at_fork(after_in_child=_leave_all_to_parent)


async def _prepare(
    write: Callable[[], Config], start: str | datetime | None, *, syncs: bool
) -> Services:
    services = Services(write())
    if syncs:
        services.loop.sync_files()
    if start is not None and (clock := services.loop.clock) is not None:
        clock.suspend(_ns_of(start, services.config.trading_day.time_zone) - clock.time_ns())
    elif start is not None and (paced := services.loop.paced) is not None:
        paced.start_at(_ns_of(start, services.config.trading_day.time_zone))
    return services


def _market_of(bars: BarsSource, instruments: Members | None, traders: object) -> BarMarket:
    from replicated_exchange.embedded.bars import BarMarket  # noqa: PLC0415

    if traders and traders is not True:
        raise ValueError("bars sets all that the simulated traders do: leave out traders")
    return BarMarket(bars, instruments)


def _own_folder(folder: str | Path | None, at_close: contextlib.ExitStack) -> Path:
    if folder is None:
        path = Path(tempfile.mkdtemp(prefix="exchange-")).resolve()
        at_close.callback(shutil.rmtree, path, ignore_errors=True)
        return path
    path = Path(folder).resolve()
    if path.exists() and (not path.is_dir() or os.listdir(path)):
        raise ValueError(
            f"folder {folder} is not empty: name a new one. To use an existing exchange.toml, "
            "pass it as `config`"
        )
    path.mkdir(parents=True, exist_ok=True)
    return path


def _ns_of(moment: object, zone: tzinfo) -> int:
    found = moment
    if isinstance(moment, str):
        with contextlib.suppress(ValueError):
            found = datetime.fromisoformat(moment)
    elif type(moment) is date:
        found = datetime.combine(moment, time())
    if not isinstance(found, datetime) or found.year not in _YEARS:
        raise ValueError(
            f'{moment!r} is not a time such as "2027-03-01T09:00", or a datetime, in the years '
            f"{_YEARS[0]} to {_YEARS[-1]}"
        )
    aware = found if found.tzinfo else found.replace(tzinfo=zone)
    return (aware - _EPOCH) // timedelta(microseconds=1) * 1_000


def _check_arguments(
    unknown: Mapping[str, object], start: object, seed: object, settings: object, traders: object
) -> None:
    known = [*inspect.signature(Exchange).parameters][:-1]
    for name in unknown:
        near = "".join(
            f" Did you mean {each}?" for each in difflib.get_close_matches(name, known, 1)
        )
        raise TypeError(
            f"Exchange has no argument {name}: the arguments are {', '.join(known)}.{near}"
        )
    if start is not None:
        _ns_of(start, UTC)
    if seed is not None and (start is None or type(seed) is not int):
        raise ValueError(
            "seed must be a whole number, and needs virtual time: "
            'Exchange(start="2027-03-01T09:00", '
            "seed=1)"
        )
    if not isinstance(settings, Mapping | None):
        raise ValueError('settings must be a dict of keys, such as {"trading_day.enabled": True}')
    if not isinstance(traders, bool | str):
        raise ValueError(
            'traders must be True, or options such as "--symbols AAPL --scenario crash"'
        )
