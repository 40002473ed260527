"""Shared by throughput, latency and fanout: an exchange with clients, and its audit."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import AsyncIterator, Callable
from contextlib import ExitStack, asynccontextmanager, closing
from dataclasses import dataclass
from typing import Final, NamedTuple

from exchange.config.file import Config
from exchange.config.keys import toml_text
from exchange.config.members import DEFAULT_SYMBOLS
from harness.bench.audit import Audit
from harness.bench.driver import Driver
from harness.bench.figures import NS_PER_US, Facts, host_facts, percentiles
from harness.bench.flow import Flow
from harness.bench.rig import hashes_equal, temporary_exchange, with_durability
from harness.bench.session import SERVER_NAME, LoadError, LoadSession
from harness.local import LocalExchange

SYMBOLS_MAX: Final = 100
CLIENTS_MAX: Final = 64
GATEWAYS_MAX: Final = 4
_PORTS: Final = {
    "fix": (9001, 9011, 9012, 9013),
    "fix_http": (9201, 9221, 9222, 9223),
    "ouch": (9101, 9111, 9112, 9113),
    "ouch_http": (9202, 9241, 9242, 9243),
}
_SENDING_TIME_TOLERANCE_S: Final = 3_600
"""FIX messages are made before they are sent."""


@dataclass(frozen=True, kw_only=True)
class Market:
    """An exchange under load. Client n has its own account and uses gateway n modulo `gateways`."""

    entry: str  # "fix" or "ouch"
    clients: int
    symbols: int
    gateways: int = 1
    durability: str = "majority-disk"
    tls: bool = False

    def __post_init__(self) -> None:
        assert self.clients <= CLIENTS_MAX, f"{self.clients} clients"
        assert self.symbols <= SYMBOLS_MAX, f"{self.symbols} symbols"
        assert self.gateways <= GATEWAYS_MAX, f"{self.gateways} gateways"

    @property
    def client_names(self) -> list[str]:
        return [f"LOAD{number}" for number in range(1, self.clients + 1)]

    @property
    def symbol_names(self) -> list[str]:
        further = (f"S{number}" for number in range(len(DEFAULT_SYMBOLS) + 1, self.symbols + 1))
        return [*DEFAULT_SYMBOLS, *further][: self.symbols]

    def changes(self) -> dict[str, str]:
        """The keys that differ from the default configuration."""
        changes = with_durability(self.durability)
        changes["fix.sending_time_tolerance_s"] = str(_SENDING_TIME_TOLERANCE_S)
        for key in (self.entry, f"{self.entry}_http"):
            addresses = [f"127.0.0.1:{port}" for port in _PORTS[key][: self.gateways]]
            changes[f"addresses.{key}"] = toml_text(addresses)
        if self.tls:
            folder = Config().tls.certificates
            changes[f"{self.entry}.tls_certificate"] = toml_text(folder / f"{SERVER_NAME}.pem")
            changes[f"{self.entry}.tls_key"] = toml_text(folder / f"{SERVER_NAME}.key")
        return changes

    def members(self) -> str:
        """TOML of the instruments, accounts and sessions that the default configuration lacks."""
        further = self.symbol_names[len(DEFAULT_SYMBOLS) :]
        tables = [_table("instruments", symbol=symbol) for symbol in further]
        for number, name in enumerate(self.client_names):
            account, gateway = f"BENCH{number + 1}", number % self.gateways + 1
            tables.append(_table("accounts", account=account))
            if self.entry == "ouch":
                tables.append(_table("ouch_users", username=name, account=account))
            else:
                tables.append(
                    _table("fix_sessions", comp_id=name, account=account, gateway=gateway)
                )
        return "".join(tables)


def _table(name: str, **keys: str | int) -> str:
    lines = [f"{key} = {toml_text(value)}\n" for key, value in keys.items()]
    return f"\n[[{name}]]\n" + "".join(lines)


class Setup(NamedTuple):
    """A running exchange and the clients of its market."""

    exchange: LocalExchange
    entry: str
    sessions: list[LoadSession]

    async def connect(self) -> Driver:
        """Log every client on. Raises LoadError, OSError."""
        config = self.exchange.config
        authority = config.tls.authority
        tls = None if authority is None else ssl.create_default_context(cafile=authority)
        gateways = config.addresses.ouch if self.entry == "ouch" else config.addresses.fix
        for number, session in enumerate(self.sessions):
            await asyncio.to_thread(session.connect, gateways[number % len(gateways)], tls)
        return Driver(self.sessions)

    async def facts(self, audit: Audit, problems: list[str]) -> Facts:
        """The JSON keys that all loads share."""
        return {
            "acked": audit.all_answered,
            "lost": audit.lost,
            "duplicated": audit.duplicated,
            "ack_us": percentiles(audit.latencies_ns, NS_PER_US),
            "entry": self.entry,
            "nodes": len(self.exchange.config.node_ids),
            "durability": str(self.exchange.config.cluster.durability),
            "hash_equal": await hashes_equal(self.exchange),
            "problems": problems + audit.problems,
            "host": host_facts(),
        }


@asynccontextmanager
async def set_up(market: Market, requests: int, *, seed: int = 1) -> AsyncIterator[Setup]:
    """Start an exchange and prepare `requests` for each client. Raises LocalExchangeError."""
    started = temporary_exchange(market.changes(), tls=market.tls, more=market.members())
    async with started as exchange:
        with ExitStack() as stack:
            sessions = []
            for name in market.client_names:
                flow = Flow(f"{seed}/{name}", market.symbol_names)
                session = LoadSession(market.entry, name, flow, exchange.config.data_dir, requests)
                sessions.append(stack.enter_context(closing(session)))
            yield Setup(exchange, market.entry, sessions)


async def drive(driver: Driver, send: Callable[[], None], timeout_s: float = 30.0) -> list[str]:
    """Run `send` in a thread and wait for the last answer; returns the problems."""

    def run() -> list[str]:
        try:
            send()
            return [] if driver.settle(timeout_s) else ["not everything was answered in time"]
        except LoadError as error:
            return [str(error)]

    return await asyncio.to_thread(run)
