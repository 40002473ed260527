"""Books that are read piece by piece while they change are those of who has read every message."""

from __future__ import annotations

import random

import pytest
from busy_node import BusyNode
from random_commands import LOAD, OPEN_MARKET
from support.seeds import seeds

from replicated_exchange.marketdata import snapshot_pieces
from replicated_exchange.marketdata.depth import MarketDepth
from replicated_exchange.marketdata.snapshot_pieces import (
    IDLE_S,
    READERS,
    BooksFromPieces,
    SnapshotPieces,
)
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.protocols.itch50_messages import SideCode


def facts(depth: MarketDepth) -> dict:
    books = [book for symbol in depth.symbols if (book := depth.book(symbol)) is not None]
    return {
        book.symbol: (
            book.stock_locate,
            book.round_lot_size,
            book.trading_state,
            book.orders(SideCode.BUY),
            book.orders(SideCode.SELL),
        )
        for book in books
    }


def read_while_it_trades(node: BusyNode, chance: random.Random) -> BooksFromPieces:
    pieces, books, key = SnapshotPieces(), BooksFromPieces(1_000), 0
    books.depth.continue_at(node.position)
    while True:
        piece = pieces.read(key, node.machine.state, node.position, 0.0)
        node.trade(chance.randrange(12))  # the answer is on its way
        have = books.depth.next_sequence_number
        books.follow(node.messages[have - 1 : piece.next_sequence_number - 1])
        books.take(piece)
        key = piece.next_key
        if not key:
            return books


@pytest.fixture(autouse=True)
def small_pieces(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(snapshot_pieces, "PIECE_ORDERS", 7)


@pytest.mark.parametrize("seed", seeds(range(40), in_ci=2))
def test_books_that_change_while_they_are_read_are_complete(seed: int) -> None:
    node, chance = BusyNode(seed), random.Random(seed)
    node.apply(LOAD)
    node.apply(OPEN_MARKET)
    for _ in range(8):
        node.trade(250)
        books = read_while_it_trades(node, chance).depth
        for commands in (0, 100):
            node.trade(commands)
            books.apply(node.messages[books.next_sequence_number - 1 :])
            books.check_invariants()
            assert facts(books) == facts(node.depth)
            assert books.system_event == node.depth.system_event


def test_last_price_and_volume_are_those_of_the_day() -> None:
    without = {int(CommandKind.BUST_TRADE): 0, int(CommandKind.END_DAY): 0}
    node, chance = BusyNode(1, without), random.Random(1)
    node.apply(LOAD)
    node.apply(OPEN_MARKET)
    for _ in range(8):
        node.trade(150)
        depth = read_while_it_trades(node, chance).depth
        depth.apply(node.messages[depth.next_sequence_number - 1 :])
        for symbol in node.depth.symbols:
            book, read = node.depth.book(symbol), depth.book(symbol)
            assert book is not None
            assert read is not None
            assert (read.last_price, read.volume) == (book.last_price, book.volume)
    assert any(listing.day.volume for listing in node.machine.state.listings.values())


def test_an_exchange_that_has_not_begun_has_one_empty_piece() -> None:
    assert SnapshotPieces().read(0, ExchangeState(), 1, 0.0) == (0, 1, [], [])


def test_readers_who_give_up_or_are_too_many_keep_nothing_alive() -> None:
    node = BusyNode(3)
    node.apply(LOAD)
    node.apply(OPEN_MARKET)
    node.trade(100)
    pieces = SnapshotPieces()

    def read(key: int, now_s: float) -> int:
        return pieces.read(key, node.machine.state, node.position, now_s).next_key

    keys = [read(0, 0.0) for _ in range(READERS + 1)]
    with pytest.raises(ValueError, match="start again"):
        read(keys[0], 0.0)
    key = read(keys[-1], IDLE_S)
    with pytest.raises(ValueError, match="start again"):
        read(keys[-1], IDLE_S)  # each piece is read once
    pieces.forget_idle(IDLE_S + 1)
    with pytest.raises(ValueError, match="start again"):
        read(keys[1], IDLE_S + 1)
    read(key, IDLE_S + 1)
