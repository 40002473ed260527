"""Queries from the market-data process to the nodes: feed position, messages and books."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from itertools import cycle
from typing import Any, Final, NamedTuple, TypeVar

from cluster.client import ClusterClient
from marketdata.depth import FeedError, MarketDepth
from marketdata.feed import DatedMessage
from marketdata.publisher import MAX_QUERY_MESSAGES, SINK_NAME
from marketdata.snapshot_pieces import BooksFromPieces, Piece
from protocols import itch50
from protocols.itch50 import ItchError

QUERY_TIMEOUT_S: Final = 1.0
PIECE_TIMEOUT_S: Final = 5.0
"""A node may be busy with a long auction, and after a timeout all pieces are read again."""
RETRY_S: Final = 0.1

T = TypeVar("T")


class DatesAnswer(NamedTuple):
    """The feed's position, the node's time, and the requested dates."""

    next_sequence_number: int
    now_ns: int
    dates: list[DatedMessage]


log = logging.getLogger(__name__)


class Nodes:
    """Queries go to the leader unless they name a node. A missing or invalid answer yields None and
    is counted in `failures`."""

    def __init__(self, cluster: ClusterClient, node_ids: list[int], session: str) -> None:
        self.failures = 0
        self._cluster = cluster
        self.ids = node_ids
        self._session = session

    async def position(self) -> int | None:
        """The number of the next message."""
        return await self._ask(["position"], _number)

    async def first_kept(self) -> int | None:
        """The number of the oldest message that the leader has."""
        return await self._ask(["status"], lambda status: _number(status["first"]))

    async def dates(self, first: int) -> DatesAnswer | None:
        """The dates of the messages from `first` on."""
        return await self._ask(["dates", first], _dates)

    async def messages(
        self, first: int, count: int, node_id: int | None = None, timeout_s: float = QUERY_TIMEOUT_S
    ) -> list[bytes] | None:
        """Messages from `first` on, at most `count`; none when the node does not have them."""
        request = ["messages", self._session, first, count]
        return await self._ask(request, _messages, node_id, timeout_s)

    async def books(self, trades_kept: int) -> MarketDepth:
        """Return the current books, with the next message number, once a node has supplied them.
        Followers are asked first, because no client waits for their work."""
        leader_id = self._cluster.leader_id
        for node_id in cycle(sorted(self.ids, key=lambda each: each == leader_id)):
            try:
                depth = await self._books_of(node_id, trades_kept)
            except (FeedError, ItchError) as error:
                log.error("node %d sent inconsistent books: %s", node_id, error)
                depth = None
            if depth is not None:
                found = (node_id, depth.order_count, depth.next_sequence_number)
                log.info("node %d sent the books: %d orders; the next message is %d", *found)
                return depth
            await asyncio.sleep(RETRY_S)
        raise AssertionError("there are no nodes")

    async def _books_of(self, node_id: int, trades_kept: int) -> MarketDepth | None:
        books = BooksFromPieces(trades_kept)
        key, begun = 0, False
        while key or not begun:
            request = ["books", self._session, key]
            piece = await self._ask(request, _piece, node_id, PIECE_TIMEOUT_S)
            if piece is None:
                return None
            if not begun:
                books.depth.continue_at(piece.next_sequence_number)
                begun = True
            while (first := books.depth.next_sequence_number) < piece.next_sequence_number:
                count = min(piece.next_sequence_number - first, MAX_QUERY_MESSAGES)
                messages = await self.messages(first, count, node_id, PIECE_TIMEOUT_S)
                if not messages:
                    return None
                books.follow(messages)
            books.take(piece)
            key = piece.next_key
        return books.depth

    async def _ask(
        self,
        request: list[Any],
        understand: Callable[[Any], T],
        node_id: int | None = None,
        timeout_s: float = QUERY_TIMEOUT_S,
    ) -> T | None:
        try:
            answer = await self._cluster.query(
                SINK_NAME, request, timeout_s=timeout_s, node_id=node_id
            )
        except (TimeoutError, OSError, ValueError) as error:
            self.failures += 1
            log.warning("query %s: %s: %s", request[0], type(error).__name__, error)
            return None
        try:
            return understand(answer)
        except (TypeError, ValueError, LookupError):
            self.failures += 1
            log.warning("query %s: invalid answer %.100r", request[0], answer)
            return None


# --- decoders of answers, in which arrays are tuples; they raise on invalid input -----------------


def _number(answer: Any) -> int:
    if not isinstance(answer, int) or answer < 1:
        raise ValueError("not a message number")
    return answer


def _dates(answer: Any) -> DatesAnswer:
    next_number, now_ns, entries = answer
    dates = [
        DatedMessage(_number(first), _number(day), bool(starts)) for first, day, starts in entries
    ]
    return DatesAnswer(_number(next_number), _number(now_ns), dates)


def _messages(answer: Any) -> list[bytes]:
    if isinstance(answer, list | tuple) and all(isinstance(each, bytes) for each in answer):
        return list(answer)
    raise ValueError("no messages")


def _piece(answer: Any) -> Piece:
    next_key, next_number, messages, totals = answer
    messages = _messages(messages)
    if not itch50.are_well_formed(messages) or not isinstance(next_key, int):
        raise ValueError("not a piece of a snapshot")
    triples = [(int(locate), int(price), int(volume)) for locate, price, volume in totals]
    return Piece(next_key, _number(next_number), messages, triples)
