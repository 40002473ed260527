"""Queries from the market-data process to the nodes: feed position, messages and books."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Sequence
from itertools import batched, chain, repeat
from typing import Annotated, Any, Final, NamedTuple

import msgspec

from replicated_exchange.cluster.client import ClusterClient
from replicated_exchange.cluster.gaps import Gap, Gaps
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.lasting import LastingWarning
from replicated_exchange.marketdata.depth import FeedError, MarketDepth
from replicated_exchange.marketdata.feed import DatedMessage
from replicated_exchange.marketdata.instrument_details import DetailsPage
from replicated_exchange.marketdata.instrument_facts import FactsPage
from replicated_exchange.marketdata.publisher import MAX_QUERY_BUSTS, MAX_QUERY_MESSAGES, SINK_NAME
from replicated_exchange.marketdata.snapshot_pieces import BooksFromPieces, Piece
from replicated_exchange.marketdata.trades import Break
from replicated_exchange.oms.calendar import TradeDateFacts, ZoneChange
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.queries.indices import Composition, Levels
from replicated_exchange.oms.queries.public_facts import ListingFacts
from replicated_exchange.oms.state.corporate_action_adjustments import Adjustment
from replicated_exchange.protocols.itch50 import ItchError

QUERY_TIMEOUT_S: Final = 1.0
PIECE_TIMEOUT_S: Final = 5.0
"""A node may be busy with a long auction, and after a timeout all pieces are read again."""
RETRY_S: Final = 0.1

log = system.logger(__name__)

# The answers as they must arrive.
_Positive = Annotated[int, msgspec.Meta(ge=1)]
_Dates = tuple[_Positive, _Positive, list[tuple[_Positive, _Positive, bool]]]
_Piece = tuple[int, _Positive, list[bytes], list[tuple[int, int, int]]]


class _Status(msgspec.Struct):
    first: _Positive
    gaps: list[Gap] = []


class DatesAnswer(NamedTuple):
    """The feed's position, the node's time, and the requested dates."""

    next_sequence_number: int
    now_ns: int
    dates: list[DatedMessage]


class Nodes:
    """Queries go to the leader unless they name a node. A missing or invalid answer yields None and
    is counted in `failures`."""

    def __init__(self, cluster: ClusterClient, node_ids: Collection[int], session: str) -> None:
        self.failures = 0
        self.ids = node_ids
        """They change with the membership."""
        self.gaps = Gaps()
        """The numbers that restores and rescues have skipped, as of the latest `first_kept`."""
        self._cluster = cluster
        self._session = session
        self._warning = LastingWarning(log)

    @property
    def leader_id(self) -> int | None:
        """The node that leads, as far as this process knows."""
        return self._cluster.leader_id

    async def position(self) -> int | None:
        """The number of the next message."""
        position: int | None = await self._ask(["position"], _Positive)
        return position

    async def first_kept(self) -> int | None:
        """The number of the oldest message that the leader has."""
        status: _Status | None = await self._ask(["status"], _Status)
        if status is None:
            return None
        for gap in status.gaps:
            self.gaps.add(gap)
        return status.first

    async def dates(self, first: int) -> DatesAnswer | None:
        """The dates of the messages from `first` on."""
        answer: _Dates | None = await self._ask(["dates", first], _Dates)
        return answer and DatesAnswer(*answer[:2], [DatedMessage(*each) for each in answer[2]])

    async def zone_changes(self) -> list[ZoneChange] | None:
        """Those of the exchange's calendar. A node of an earlier release refuses the query."""
        try:
            answer = await self._cluster.query(
                "node", [catalog.CALENDAR.name], timeout_s=QUERY_TIMEOUT_S
            )
        except ValueError:
            return []
        except TimeoutError, OSError:
            return None
        return [ZoneChange(*each) for each in TradeDateFacts(*answer).changes]

    async def revision(self) -> int | None:
        """A number that changes when the facts about instruments must be read again."""
        revision: int | None = await self._ask(["revision"], int)
        return revision

    async def facts(self, first: int) -> FactsPage | None:
        """The facts about the instruments from index `first` on."""
        page: FactsPage | None = await self._ask(["facts", first], FactsPage)
        return page

    async def with_shares(self, breaks: Sequence[Break]) -> list[Break]:
        """The breaks with the shares and the prices of their trades, as far as a node has them."""
        found: list[Break] = []
        for part in batched(breaks, MAX_QUERY_BUSTS, strict=False):
            request = ["busts", [each.match_number for each in part]]
            answer = await self._ask(request, list[tuple[int, int]])
            if answer is None or len(answer) != len(part):
                return [*found, *breaks[len(found) :]]
            for each, (shares, price) in zip(part, answer, strict=True):
                found.append(each._replace(shares=shares, price=price))
        return found

    async def details(self, page: int) -> DetailsPage | None:
        """A page of the details of instruments."""
        found: DetailsPage | None = await self._ask(["details", page], DetailsPage)
        return found

    async def messages(
        self, first: int, count: int, node_id: int | None = None, timeout_s: float = QUERY_TIMEOUT_S
    ) -> list[bytes] | None:
        """Messages from `first` on, at most `count`; none when the node does not have them."""
        request = ["messages", self._session, first, count]
        found: list[bytes] | None = await self._ask(request, list[bytes], node_id, timeout_s)
        return found

    async def adjustments(self, symbols: list[str]) -> list[Adjustment] | None:
        """The corporate actions of at most 500 instruments, the oldest of each first."""
        request = [catalog.ADJUSTMENTS.name, *symbols]
        found: list[Adjustment] | None = await self._ask(request, list[Adjustment], sink="node")
        return found

    async def listings(self, symbols: list[str]) -> list[ListingFacts] | None:
        """The terms of at most 500 instruments."""
        request = [catalog.NAMED_LISTINGS.name, *symbols]
        found: list[ListingFacts] | None = await self._ask(request, list[ListingFacts], sink="node")
        return found

    async def indices(self) -> Levels | None:
        """The levels of all indices."""
        found: Levels | None = await self._ask([catalog.INDICES.name], Levels, sink="node")
        return found

    async def index(self, name: str) -> list[Composition] | None:
        """The index of this name with its members, if there is one."""
        request = [catalog.INDEX.name, name]
        found: list[Composition] | None = await self._ask(request, list[Composition], sink="node")
        return found

    async def books(self, trades_kept: int) -> MarketDepth:
        """Return the current books, with the next message number, once a node has supplied them.
        Followers are asked first, because no client waits for their work."""
        rounds = (sorted(self.ids, key=lambda each: each == self.leader_id) for _ in repeat(None))
        for node_id in chain.from_iterable(rounds):
            try:
                if depth := await self._books_of(node_id, trades_kept):
                    found = (node_id, depth.order_count, depth.next_sequence_number)
                    log.info("node %d sent the books: %d orders; the next message is %d", *found)
                    return depth
            except (FeedError, ItchError) as error:
                log.error("node %d sent inconsistent books: %s", node_id, error)
            await asyncio.tasks.sleep(RETRY_S)
        raise AssertionError("there are no nodes")

    async def _books_of(self, node_id: int, trades_kept: int) -> MarketDepth | None:
        books = BooksFromPieces(trades_kept)
        key = 0
        while True:
            request = ["books", self._session, key]
            if not (answer := await self._ask(request, _Piece, node_id, PIECE_TIMEOUT_S)):
                return None
            piece = Piece(*answer)
            if not key:
                books.depth.continue_at(piece.next_sequence_number)
            while (first := books.depth.next_sequence_number) < piece.next_sequence_number:
                count = min(piece.next_sequence_number - first, MAX_QUERY_MESSAGES)
                messages = await self.messages(first, count, node_id, PIECE_TIMEOUT_S)
                if not messages:
                    return None
                books.follow(messages)
            books.take(piece)
            if not (key := piece.next_key):
                return books.depth

    async def _ask(
        self,
        request: list[Any],
        answer_type: Any,
        node_id: int | None = None,
        timeout_s: float = QUERY_TIMEOUT_S,
        *,
        sink: str = SINK_NAME,
    ) -> Any:
        try:
            answer = await self._cluster.query(sink, request, timeout_s=timeout_s, node_id=node_id)
            self._warning.end()
            return msgspec.convert(answer, answer_type, builtin_types=(bytes,))
        except (TimeoutError, OSError) as error:
            self._warning.note("the nodes answer no query", f"{request[0]}: {error!r}")
        except (ValueError, msgspec.ValidationError) as error:
            log.warning("query %s: %s: %s", request[0], type(error).__name__, error)
        self.failures += 1
        return None
