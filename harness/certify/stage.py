"""The exchange's side of a certification: its preconditions, faults, News and open orders."""

from __future__ import annotations

from typing import Final, NamedTuple

import click

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.tools.admin import NoQuorum, Unreachable
from replicated_exchange.exchange.commands.nodes import ask_one, on_nodes, partition_with
from replicated_exchange.exchange.commands.options import ExitWith, Failed
from replicated_exchange.exchange.commands.provoke import cause, gateways_without_members
from replicated_exchange.exchange.config.errors import several
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.settings import clients_of
from replicated_exchange.exchange.connections.http_client import (
    CONNECT_ERRORS,
    enable_faults,
    get_json,
    send_news,
)
from replicated_exchange.exchange.connections.node_queries import configuration
from replicated_exchange.exchange.machine.volumes import seen_by
from replicated_exchange.exchange.terminal.output import config_words, program
from replicated_exchange.gateway.faults import State
from replicated_exchange.gateway.fix.session_layer.session import SessionState
from replicated_exchange.gateway.session_facts import FixSessionFacts
from replicated_exchange.oms import wire
from replicated_exchange.oms.events import TradingState
from replicated_exchange.oms.events.queries import OrderListed
from replicated_exchange.oms.faults import Fault, FaultName
from replicated_exchange.oms.queries import catalog

EXCHANGE_ERRORS: Final = (ExitWith, click.UsageError, Unreachable, NoQuorum, OSError)
"""The methods of a Stage raise these. Each has a sentence."""
_ORDERS_PER_QUERY: Final = 100


class Instrument(NamedTuple):
    """The client buys at `price`, and sells one tick higher."""

    symbol: str
    price: int
    tick_size: int
    lot_size: int


class Stage:
    """One session and one instrument of an exchange that has no real members."""

    def __init__(self, config: Config, session: str, symbol: str) -> None:
        """Check the exchange, and change nothing."""
        self._config, self.session = config, session
        gateways = {
            name: (each, process)
            for each, process in gateways_without_members(config)
            for name in clients_of(each, process)
        }
        if session not in gateways:
            raise click.UsageError(
                f"{session!r} is not a FIX session that trades: name one of "
                f"{several(sorted(gateways), most=9)}, or add it with `exchange sessions add`"
            )
        place, process = gateways[session]
        self._gateway, self._http = place.full_name(process.name), process.http
        self._folder = seen_by(place, process.name).data_dir / process.name
        self.partition = partition_with(config, symbol)
        self.instrument = self._quiet_instrument(symbol)
        if any(each["state"] == State.PENDING for each in self.facts().get("faults", ())):
            raise Failed(
                f"{session} has pending faults, which would spoil the checks. Unless another "
                f"certification is running, type `{self.command(f'sim provoke clear {session}')}`"
            )

    def command(self, words: str) -> str:
        """A command for the user to copy."""
        return f"{program()} {words}{config_words(self._config)}"

    def _quiet_instrument(self, symbol: str) -> Instrument:
        add = self.command("instruments add CERT --reference-price 10 --open")
        remedy = f"choose another instrument with --symbol; `{add}` adds one"
        states = ask_one(self.partition, catalog.MARKET)["instruments"]
        state = next((each for each in states if each["symbol"] == symbol), None)
        held = on_nodes(self.partition, configuration)
        if state is None or held is None:
            raise Failed(f"the exchange does not list {symbol}: {remedy}")
        if state["trading_state"] != TradingState.TRADING.name:
            raise Failed(f"{symbol} is not in continuous trading: open it, or {remedy}")
        if self._open_orders("", symbol):
            raise Failed(
                f"{symbol} has open orders, which could trade with those of the checks: cancel "
                f"them, or {remedy}"
            )
        listed = next(each for each in held.instruments if each.symbol == symbol)
        price = state["last_price"] or listed.reference_price
        if not price:
            raise Failed(f"{symbol} has no price yet: {remedy}")
        price = max(price - price % listed.tick_size, listed.tick_size)
        return Instrument(symbol, price, listed.tick_size, listed.lot_size)

    def enable_faults(self) -> None:
        try:
            refusal = system.run(enable_faults(self._folder))
        except CONNECT_ERRORS as error:
            raise Unreachable(
                f"{self._gateway} does not answer this user on this machine: run the command on "
                "the gateway's machine as its user, or in the container cli"
            ) from error
        if refusal is not None:
            raise Failed(f"{self._gateway}: {refusal}")

    def facts(self) -> FixSessionFacts:
        try:
            rows: list[FixSessionFacts] = system.run(get_json(self._http, "/sessions", 10.0))
        except CONNECT_ERRORS as error:
            problem = f"{self._gateway} does not answer at {self._http}: is the exchange up?"
            raise Unreachable(problem) from error
        for row in rows:
            if row["comp_id"] == self.session:
                return row
        apply = self.command("config apply")
        raise Failed(f"{self._gateway} does not serve {self.session} yet: type `{apply}`")

    def is_logged_on(self) -> bool:
        return self.facts()["state"] == SessionState.ACTIVE

    def provoke(self, fault: Fault) -> None:
        """Return when the fault waits for the client, or has happened."""
        cause(self._config, self.session, fault)

    def send_news(self, headline: str, text: str) -> None:
        if refusal := system.run(send_news(self._folder, self.session, headline, text)):
            raise Failed(refusal)

    def clear_faults(self) -> None:
        """This also releases a delayed order, whose fault is no longer pending."""
        self.provoke(Fault(FaultName.CLEAR))

    def cancel_orders(self) -> None:
        """Cancel the session's orders in the instrument. It had none at the start."""
        for order in self._open_orders(self.session, self.instrument.symbol):
            self.provoke(Fault(FaultName.CANCEL, subject=order.cl_ord_id))

    def _open_orders(self, session: str, symbol: str) -> list[OrderListed]:
        selection = "", "", session, symbol, 0, "", 0, _ORDERS_PER_QUERY
        page = ask_one(self.partition, catalog.OPEN_ORDERS, *selection)
        return [wire.read(OrderListed, each) for each in page["orders"]]
