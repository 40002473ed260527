"""The two FIX clients that trade during a drill. The maker rests orders on both sides of the
book, and the taker executes them, so neither trades with itself."""

from __future__ import annotations

from typing import Final, NamedTuple

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.settings import Address
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.gateway.records.open_orders import open_orders
from replicated_exchange.gateway.records.rows import Members, Row
from replicated_exchange.harness.trading.ledger import Ledger
from replicated_exchange.harness.trading.traders import Trader
from replicated_exchange.oms.price import format_price
from replicated_exchange.play.entries import Login

NAME_PREFIX: Final = "drill-"
"""Starts the client order IDs of all drills."""
_RATE_PER_S: Final = 100.0
_TURN_S: Final = 0.004
_CONNECT_S: Final = 1.0
"""An attempt to reach a killed container would otherwise add seconds to the measured pause."""
_RESTING_MAX: Final = 40
_PAGE: Final = 500
_BUY, _SELL = "1", "2"
_IMMEDIATE_OR_CANCEL: Final = "3"


class Instrument(NamedTuple):
    """What the clients trade. The maker buys at `bid`, and sells one `tick` higher."""

    symbol: str
    bid: int
    tick: int
    lot: int


class DrillTrader(Trader):
    """A client with the credentials of a session of the running exchange."""

    client: FixClient

    def __init__(self, login: Login, instrument: Instrument, *, is_maker: bool) -> None:
        self._login, self._instrument, self._is_maker = login, instrument, is_maker
        # Half of a session's limit leaves room for the burst after an outage.
        rate_per_s = min(_RATE_PER_S, login.per_s / 2 or _RATE_PER_S)
        symbols = [instrument.symbol]
        super().__init__(
            login.name, login.addresses[0], 0, symbols, rate_per_s=rate_per_s, turn_s=_TURN_S
        )
        self.prefix = f"{NAME_PREFIX}{system.token_hex(4)}-"

    def _connect(self, address: Address) -> tuple[Ledger, FixClient]:
        login, ledger = self._login, Ledger(self.comp_id, self._on_report)
        client = FixClient(
            address,
            login.name,
            ledger.receive,
            username=login.username,
            password=login.password,
            reset_numbers=True,
            tls=login.tls,
            target_comp_id=login.target_comp_id,
            spare=next(iter(login.addresses[1:]), None),
        )
        client.connect_timeout_s = _CONNECT_S
        ledger.attach(client)
        return ledger, client

    def cancel_orders(self, orders: list[Row]) -> None:
        """Cancel orders that the nodes have listed."""
        for order in orders:
            side = _BUY if order["side"] == "buy" else _SELL
            self.ledger.cancel(self._next_name(), order["name"], order["symbol"], side)

    def _send_something(self) -> None:
        symbol, side = self._instrument.symbol, self._random.choice((_BUY, _SELL))
        choice, name = self._random.random(), self._next_name()
        if not self._is_maker:
            price = self._price(symbol, side)
            self.ledger.enter(name, symbol, side, self._lots(2), price, _IMMEDIATE_OR_CANCEL)
        elif not self._open or (choice < 0.6 and len(self._open) < _RESTING_MAX):
            self.ledger.enter(name, symbol, side, self._lots(5), self._price(symbol, side))
        else:
            order = self._open.pop(self._random.choice(list(self._open)))
            if choice < 0.8:
                self.ledger.cancel(name, order.cl_ord_id, symbol, order.side)
            else:
                quantity, price = order.cum_qty + self._lots(5), self._price(symbol, order.side)
                self.ledger.replace(name, order.cl_ord_id, symbol, order.side, quantity, price)

    def _lots(self, most: int) -> int:
        return self._random.randint(1, most) * self._instrument.lot

    def _price(self, symbol: str, side: str) -> str:
        """All trades are at two adjacent prices, so surveillance sees no attempt to move them."""
        is_bid = (side == _BUY) == self._is_maker
        return format_price(self._instrument.bid + (0 if is_bid else self._instrument.tick))


async def resting_orders(config: Config, session: str) -> list[Row]:
    """The first open orders of a session. Raises Unreachable and NoQuorum."""
    reader = Nodes(config).reader(patience_s=5.0)
    return (await open_orders(reader, Members(session=session), "", "", _PAGE)).rows
