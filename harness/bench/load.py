"""Shared by throughput, latency and fanout: an exchange with clients, and its audit."""

from __future__ import annotations

import asyncio
import ssl
import subprocess
from collections.abc import AsyncIterator, Callable
from contextlib import aclosing, asynccontextmanager
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Final

from replicated_exchange.clients.fix_client import FixClientError
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.keys import toml_text
from replicated_exchange.exchange.config.members import DEFAULT_SYMBOLS
from replicated_exchange.exchange.folders.new_folder import WITH_ARCHIVE
from replicated_exchange.harness.bench.audit import Audit
from replicated_exchange.harness.bench.driver import Driver
from replicated_exchange.harness.bench.drop_copy import LAST_REPORT, READER, DropCopy
from replicated_exchange.harness.bench.figures import NS_PER_US, Facts, host_facts, percentiles
from replicated_exchange.harness.bench.fix_load import DEFAULT_VERSION, FIX_REQUESTS_MAX
from replicated_exchange.harness.bench.flow import STYLES, Flow, Style, Sweeps
from replicated_exchange.harness.bench.market_audit import MarketAudit
from replicated_exchange.harness.bench.market_flow import (
    ALL_PROPERTIES,
    MARKET,
    Population,
    Property,
)
from replicated_exchange.harness.bench.market_load import Members
from replicated_exchange.harness.bench.rig import hashes_equal, temporary_exchange, with_durability
from replicated_exchange.harness.bench.session import SERVER_NAME, LoadError, LoadSession
from replicated_exchange.harness.bench.standing_orders import KEEPER, Keeper, standing_orders
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import WITH_FIX_SPARES, LocalExchange, LocalExchangeError
from replicated_exchange.oms.price import format_price

SYMBOLS_MAX: Final = 10_000
CLIENTS_MAX: Final = 64
"""In a flow other than `market`."""
GATEWAYS_MAX: Final = 4
SWEEPER: Final = "SWEEP"
BOTH: Final = "both"
"""The entry of a market whose clients use FIX and OUCH in turns."""
_PORTS: Final = {
    "fix": (9001, 9011, 9012, 9013),
    "fix_http": (9201, 9221, 9222, 9223),
    "ouch": (9101, 9111, 9112, 9113),
    "ouch_http": (9202, 9241, 9242, 9243),
}
_PROTECTION: Final = {"luld_bps": 500, "volatility_bps": 1_000}
MARGIN_CASH: Final = 3_000_000_000
_MARGIN: Final[dict[str, str | int]] = {"type": "margin", "cash": MARGIN_CASH}
_FEES: Final = """
[[fees]]
tier = "standard"
rates = { add = "-0.0020", remove = "0.0030+0.001%" }
"""
_MARKET_STYLE: Final = Style(has_margin=True, has_protection=True)
_CASH_FOR_HOURS: Final = 50_000_000_000
"""In the flow `market`, the busiest accounts build up positions of billions."""
_ORDER_QUANTITY_MAX: Final = 500_000
_WINDOWS_MAX: Final = 32
_FURTHER_CONNECTIONS: Final = 100
_COPIES_TIMEOUT_S: Final = 120.0
_HASH_TIMEOUT_S: Final = 60.0


@dataclass(frozen=True, kw_only=True)
class Market:
    """An exchange under load. Client n has its own account and uses gateway n modulo `gateways`."""

    entry: str  # "fix", "ouch" or BOTH
    clients: int
    symbols: int
    gateways: int = 1
    durability: str = "majority-disk"
    tls: bool = False
    flow: str = "plain"  # one of STYLES, or MARKET
    properties: frozenset[Property] = ALL_PROPERTIES
    """Of the flow `market`, which may also give a client several accounts."""
    fix_version: str = DEFAULT_VERSION
    drop_copy: bool = False
    """One drop copy session reads the reports of all clients."""
    spares: bool = False
    """The first FIX gateway, and a drop copy, have a spare."""
    fees: bool = False
    """Each execution has a fee or a rebate."""
    checkpoint_s: int | None = None
    """audit.checkpoint_s; None: its default."""
    trace_one_in: int | None = None
    """trace.one_in; None: its default."""
    whole: bool = False
    """All processes of `exchange init` run."""
    program: Path | None = None
    """The `exchange` command of another installation, which is measured instead of this one."""
    prefix: str = ""
    """Of all its members and instruments, where several markets share an exchange."""

    def __post_init__(self) -> None:
        most_clients = self.population.accounts if self.population else CLIENTS_MAX
        assert self.clients <= most_clients, f"{self.clients} clients"
        assert self.symbols <= SYMBOLS_MAX, f"{self.symbols} symbols"
        assert self.gateways <= GATEWAYS_MAX, f"{self.gateways} gateways"

    @property
    def style(self) -> Style:
        return _MARKET_STYLE if self.flow == MARKET else STYLES[self.flow]

    @property
    def population(self) -> Population | None:
        """None unless the flow is `market`."""
        is_market = self.flow == MARKET
        return Population(self.properties, self.clients, self.symbols) if is_market else None

    def window_of_sender(self, window: int) -> int:
        """The clients of the flow `market` are one sender, so they pool their windows."""
        return window * min(self.clients, _WINDOWS_MAX) if self.population else window

    @property
    def has_keeper(self) -> bool:
        return self.style.has_standing_orders or self.drop_copy

    @property
    def keeper(self) -> str:
        return self.prefix + KEEPER

    @cached_property
    def has_fees(self) -> bool:
        """An installation that is older than fees is measured without them."""
        if not self.fees or self.program is None:
            return self.fees
        line = [str(self.program), "fees", "--help"]
        return subprocess.run(line, capture_output=True, check=False).returncode == 0

    @property
    def client_names(self) -> list[str]:
        return [f"{self.prefix}LOAD{number}" for number in range(1, self.clients + 1)]

    @property
    def account_names(self) -> list[str]:
        """Of the clients and the sweeper."""
        count = self.clients + len(self.sweeper_names)
        return [f"{self.prefix}BENCH{number}" for number in range(1, count + 1)]

    @property
    def sweeper_names(self) -> list[str]:
        return [SWEEPER] if self.style.has_sweeps else []

    @property
    def symbol_names(self) -> list[str]:
        # The samples have no protection.
        samples = () if self.style.has_protection or self.prefix else DEFAULT_SYMBOLS
        further = (f"{self.prefix}S{n}" for n in range(len(samples) + 1, self.symbols + 1))
        return [*samples, *further][: self.symbols]

    def entry_of(self, number: int) -> str:
        """The protocol of a client, counted from 0."""
        return ("fix", "ouch")[number % 2] if self.entry == BOTH else self.entry

    def flow_of(self, client: str, seed: int) -> Flow:
        if client == SWEEPER:
            return Sweeps(self.symbol_names[0])
        return Flow(f"{seed}/{client}", self.symbol_names, self.style)

    def changes(self) -> dict[str, str]:
        """The keys that differ from the default configuration."""
        changes = with_durability(self.durability)
        for key in () if self.entry == BOTH else (self.entry, f"{self.entry}_http"):
            addresses = [f"127.0.0.1:{port}" for port in _PORTS[key][: self.gateways]]
            changes[f"addresses.{key}"] = toml_text(addresses)
        if self.clients > CLIENTS_MAX:
            changes["fix.max_connections"] = str(self.clients + _FURTHER_CONNECTIONS)
        if self.spares:
            changes |= WITH_FIX_SPARES
        if self.whole:
            changes |= {key: toml_text(value) for key, value in WITH_ARCHIVE.items()}
        if self.checkpoint_s is not None:
            changes["audit.checkpoint_s"] = str(self.checkpoint_s)
        if self.trace_one_in is not None:
            changes["trace.one_in"] = str(self.trace_one_in)
        if self.tls:
            folder = Config().tls.certificates
            changes[f"{self.entry}.tls_certificate"] = toml_text(folder / f"{SERVER_NAME}.pem")
            changes[f"{self.entry}.tls_key"] = toml_text(folder / f"{SERVER_NAME}.key")
        return changes

    def members(self) -> str:
        """TOML of the instruments, accounts and sessions that the default configuration lacks."""
        tables = self._cycle_members() if self.population is None else self._market_members()
        if self.has_keeper:
            tables.append(toml_table("accounts", account=self.keeper))
            tables.append(toml_table("fix_sessions", comp_id=self.keeper, account=self.keeper))
        if self.drop_copy:
            sessions = [*self.client_names, *self.sweeper_names, self.keeper]
            read = {"sessions": sessions, "version": self.fix_version}
            tables.append(toml_table("drop_copy_sessions", comp_id=READER, **read))
        return "".join(tables) + (_FEES if self.has_fees else "")

    def _market_members(self) -> list[str]:
        population, tables = self.population, []
        assert population is not None
        for number, symbol in enumerate(self.symbol_names):
            price = format_price(population.opening_price(number))
            tables.append(
                toml_table("instruments", symbol=symbol, reference_price=price, **_PROTECTION)
            )
        for number in range(population.accounts):
            terms = {
                "account": f"BENCH{number + 1}",
                "firm": f"BROKER{population.firm(number) + 1}",
                "type": "cash" if population.is_cash(number) else "margin",
                "cash": _CASH_FOR_HOURS,
                "max_order_quantity": _ORDER_QUANTITY_MAX,
            }
            tables.append(toml_table("accounts", **terms))
        further = {"accounts": ["*"]} if population.accounts > self.clients else {}
        for number, name in enumerate(self.client_names):
            own = {"account": f"BENCH{number + 1}", "gateway": number % self.gateways + 1}
            tolerant = {"custom_tags": ["*"]} if Property.PARTIES in population.properties else {}
            tables.append(toml_table("fix_sessions", comp_id=name, **own, **further, **tolerant))
        return tables

    def _cycle_members(self) -> list[str]:
        protection = _PROTECTION if self.style.has_protection else {}
        further = [symbol for symbol in self.symbol_names if symbol not in DEFAULT_SYMBOLS]
        tables = [toml_table("instruments", symbol=symbol, **protection) for symbol in further]
        for number, name in enumerate(self.client_names + self.sweeper_names):
            account, gateway = self.account_names[number], number % self.gateways + 1
            terms = dict(_MARGIN) if self.style.has_margin else {}
            if self.style.self_trade:  # which applies within a firm
                terms["firm"] = account
            tables.append(toml_table("accounts", account=account, **terms))
            if self.entry_of(number) == "ouch":
                tables.append(toml_table("ouch_users", username=name, account=account))
            else:
                tables.append(
                    toml_table("fix_sessions", comp_id=name, account=account, gateway=gateway)
                )
        return tables


def toml_table(name: str, **keys: object) -> str:
    lines = [f"{key} = {toml_text(value)}\n" for key, value in keys.items()]
    return f"\n[[{name}]]\n" + "".join(lines)


class Setup:
    """A running exchange and the clients of its market."""

    def __init__(self, market: Market, exchange: LocalExchange, requests: int, seed: int) -> None:
        """Each client ends after `requests`. Raises OSError."""
        config = exchange.config
        authority, folder, version = config.tls.authority, config.data_dir, market.fix_version
        self.market = market
        self.exchange = exchange
        self._copies = [DropCopy(folder, version)] if market.drop_copy else []
        self._senders = []
        self._members: Members | None = None
        names = market.client_names + market.sweeper_names
        if market.population is not None:
            self._members, names = Members(market.population, names, folder, seed), []
        for number, name in enumerate(names):
            count, flow = (
                FIX_REQUESTS_MAX if name == SWEEPER else requests,
                market.flow_of(name, seed),
            )
            self._senders.append(
                LoadSession(market.entry_of(number), name, flow, folder, count, version)
            )
        self.sessions, sweepers = self._senders[: market.clients], self._senders[market.clients :]
        self.driver = Driver(
            [self._members] if self._members else self.sessions, self._copies, sweepers
        )
        self._tls = None if authority is None else ssl.create_default_context(cafile=authority)
        self._fix_tls = self._tls if market.entry == "fix" else None
        orders = list(standing_orders(market.style, market.symbol_names))
        self._keeper = Keeper(config.addresses.fix[0], self._fix_tls, orders, market.keeper)

    async def connect(self) -> None:
        """Log every client on, and enter the standing orders. Raises LoadError, OSError."""
        addresses = self.exchange.config.addresses
        if self.market.has_keeper:
            await self._keeper.enter()
        for reader in self._copies:
            await asyncio.to_thread(reader.connect, addresses.drop_copy, self._fix_tls)
        if self._members is not None:
            await asyncio.to_thread(self._members.connect, addresses.fix, self._tls)
        for number, session in enumerate(self._senders):
            gateways = addresses.ouch if self.market.entry_of(number) == "ouch" else addresses.fix
            await asyncio.to_thread(session.connect, gateways[number % len(gateways)], self._tls)

    async def prepare(self, requests: int) -> None:
        """Make the next requests of the flow `market` now, instead of during the load."""
        if self._members is not None:
            await asyncio.to_thread(self._members.tape.prepare, requests)

    async def drive(
        self, send: Callable[[], None], timeout_s: float = 30.0, *, is_last: bool = True
    ) -> list[str]:
        """Run `send` in a thread and wait for the last answer; returns the problems. Nothing can
        be sent after the last call."""

        def run() -> bool:
            send()
            return (self.driver.settle if is_last else self.driver.drain)(scaled(timeout_s))

        try:
            is_settled = await asyncio.to_thread(run)
        except LoadError as error:
            return [str(error)]
        return [] if is_settled else ["not everything was answered in time"]

    async def _finish(self) -> list[str]:
        """Check the standing orders and wait for the last copy; returns the problems."""
        problems = await self._keeper.cancel()
        for reader in self._copies:
            reader.scanner.wait_for(LAST_REPORT)
            self._keeper.mark(LAST_REPORT)
            try:
                if not await asyncio.to_thread(self.driver.settle_readers, _COPIES_TIMEOUT_S):
                    problems.append("the drop copy did not get its last report in time")
            except LoadError as error:
                problems.append(str(error))
        return problems

    async def reconcile(
        self, begun_ns: int, ended_ns: int, problems: list[str]
    ) -> tuple[Audit, Facts]:
        """The audit of a load that has ended with these `problems`, and the JSON keys that all
        loads share. The figures cover [begun_ns, ended_ns)."""
        market, config = self.market, self.exchange.config
        problems = problems + await self._finish()
        shares = None
        if self._members is None:
            audit = await asyncio.to_thread(Audit, self._senders, begun_ns, ended_ns)
        else:
            audit = await asyncio.to_thread(MarketAudit, self._members, begun_ns, ended_ns)
            shares = audit.shares()
        problems += audit.problems
        if audit.unfilled:
            problems.append(f"{audit.unfilled} crossing orders were not filled")
        copies = None
        for reader in self._copies:
            copies = await asyncio.to_thread(reader.audit, audit, begun_ns, ended_ns)
            problems += copies.pop("problems")
        return audit, {
            "acked": audit.all_answered,
            "lost": audit.lost,
            "duplicated": audit.duplicated,
            "ack_us": percentiles(audit.latencies_ns, NS_PER_US),
            "entry": market.entry,
            "fix_version": market.fix_version if market.entry == "fix" else None,
            "flow": market.flow,
            "properties": market.population and sorted(market.properties),
            "shares": shares,
            "fees": market.has_fees,
            "prevented": audit.prevented,
            "sweeps": audit.sweeps,
            "standing_orders": len(self._keeper.orders),
            "drop_copy": copies,
            "program": None if market.program is None else str(market.program),
            "nodes": len(config.node_ids),
            "durability": str(config.cluster.durability),
            "hash_equal": await hashes_equal(self.exchange, _HASH_TIMEOUT_S),
            "problems": problems,
            "host": host_facts(),
        }

    async def aclose(self) -> None:
        for connection in (*self._senders, *self._copies):
            connection.close()
        if self._members is not None:
            self._members.close()
        await self._keeper.client.stop()


@asynccontextmanager
async def set_up(
    market: Market,
    requests: int = FIX_REQUESTS_MAX,
    *,
    seed: int = 1,
    python_path: Path | None = None,
) -> AsyncIterator[Setup]:
    """Start an exchange and log its clients on. Each ends after `requests`; the default is beyond
    the reach of any run. Raises LocalExchangeError."""
    async with temporary_exchange(
        market.changes(),
        tls=market.tls,
        more=market.members(),
        program=market.program,
        with_pages=market.whole,
        python_path=python_path,
    ) as exchange:
        setup = Setup(market, exchange, requests, seed)
        async with aclosing(setup):
            try:
                await setup.connect()
            except (LoadError, FixClientError, OSError) as error:
                raise LocalExchangeError(f"a client cannot log on: {error}") from error
            yield setup
