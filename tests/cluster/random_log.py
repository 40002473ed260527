"""A seeded log of the frames that clients send to a replica."""

from __future__ import annotations

import random
from collections.abc import Iterator

from replicated_exchange.cluster.codec import (
    MARK_STATE,
    TOOL_PREFIX,
    ClientFrame,
    encode_batch,
    opening_frame,
    pack_commands,
)
from replicated_exchange.oms.commands import CommandKind, LoadReferenceData, SetTradingState
from replicated_exchange.oms.state.reference_data import Account, Instrument, SessionDefinition
from replicated_exchange.oms.version import RULES_VERSION

CLIENTS = ("fix-1", "fix-2", f"{TOOL_PREFIX}7")
SYMBOLS = ("AAPL", "INTC")
SESSIONS = ("S1", "S2")
REFERENCE_DATA = LoadReferenceData(
    CommandKind.LOAD_REFERENCE_DATA,
    tuple(
        Instrument(symbol, n, 100, 1, 1_000_000, 1000, 900) for n, symbol in enumerate(SYMBOLS, 1)
    ),
    (Account("ACC1", "FIRM", 1_000_000, 10**15),),
    tuple(SessionDefinition(session, "ACC1") for session in SESSIONS),
)
OPENING = SetTradingState(CommandKind.SET_TRADING_STATE, "", 2, "")


class RandomLog:
    """Payloads of log entries: orders, frames sent again, lost and fenced ones, marks, leaders
    whose clocks differ."""

    def __init__(self, seed: int) -> None:
        self._random = random.Random(seed)
        self._incarnations: dict[str, int] = {}
        self._next_numbers: dict[str, int] = {}
        self._names = 0
        self._orders: list[tuple[str, str, str, int]] = []

    def payloads(self, count: int) -> Iterator[bytes]:
        yield encode_batch(
            5, [ClientFrame("", 0, 0, pack_commands([REFERENCE_DATA, OPENING]))], RULES_VERSION
        )
        for _ in range(count):
            frames = [self._frame() for _ in range(self._random.randint(0, 3))]
            yield encode_batch(self._random.randint(1, 10**6), frames, RULES_VERSION)

    def _frame(self) -> ClientFrame:
        chance = self._random
        client = chance.choice(CLIENTS)
        if client not in self._incarnations or chance.random() < 0.1:
            self._incarnations[client] = chance.randint(1, 9)
            self._next_numbers[client] = chance.randint(1, 5)
            return opening_frame(client, self._incarnations[client], self._next_numbers[client])
        incarnation, next_number = self._incarnations[client], self._next_numbers[client]
        if chance.random() < 0.1:
            commands = [(MARK_STATE, f"m{chance.randint(1, 5)}")]
        else:
            commands = [self._command() for _ in range(chance.randint(1, 6))]
        packed = pack_commands(commands)
        if chance.random() < 0.1:
            return ClientFrame(client, incarnation + 1, next_number, packed)
        if chance.random() < 0.1:
            return ClientFrame(client, incarnation, next_number + 1, packed)
        first = max(1, next_number - chance.choice((0, 0, 0, 1, 2)))
        self._next_numbers[client] = max(next_number, first + len(commands))
        return ClientFrame(client, incarnation, first, packed)

    def _command(self) -> tuple[object, ...]:
        chance = self._random
        kind = chance.choice((1, 1, 1, 1, 1, 2, 2, 3, 4, 10, 12))
        self._names += 1
        name = f"n{self._names}"
        quantity, price = chance.randint(1, 30), 1_000_000 + 100 * chance.randint(-3, 3)
        if kind == 1 or not self._orders:
            order = name, chance.choice(SESSIONS), chance.choice(SYMBOLS), chance.choice((1, 2))
            self._orders.append(order)
            _, session, symbol, side = order
            time_in_force = chance.choice((0, 0, 0, 1, 3, 4))
            return 1, session, 1, "", name, symbol, side, 2, time_in_force, quantity, price
        other, session, symbol, side = chance.choice(self._orders[-12:])
        if kind == 2:
            self._orders.append((name, session, symbol, side))
            return 2, session, 2, name, other, symbol, side, 2, 0, quantity, price
        if kind == 3:
            return 3, session, 3, name, other, symbol, side
        if kind == 4:
            return 4, session, 4, other, symbol, side
        if kind == 10:
            return 10, session, "fix-1", chance.random() < 0.3, False
        return 12, "fix-1"
