"""Mistakes that are put into gateways and readers on purpose: the simulation must find each."""

from __future__ import annotations

from typing import Final

from replicated_exchange.cluster.storage.database import Writer
from replicated_exchange.gateway.fix import drop_copy
from replicated_exchange.gateway.fix.server import FixGateway
from replicated_exchange.gateway.fix.session_layer.store import ProgressFile, SessionStore
from replicated_exchange.gateway.ouch import outbound
from replicated_exchange.gateway.web import journal_tables
from replicated_exchange.gateway.web.v1.stream import Stream
from replicated_exchange.harness.simulation.mutations import Mutation, always, edited, search
from replicated_exchange.harness.whole.run import run_seed
from replicated_exchange.marketdata.gap_filler import GapFiller
from replicated_exchange.oms.accounts.ledger import Position
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.handlers import routing_children
from replicated_exchange.oms.state.routing import Routing
from replicated_exchange.oms.trading import fair_access_delays, routing_protection, stop_losses
from replicated_exchange.oms.trading.special import lists, midpoint
from replicated_exchange.posttrade.clearing import trades
from replicated_exchange.posttrade.store import mapping

MISTAKES: Final = (
    Mutation(
        "FIX: store before the position moves",
        "a restarted gateway skips events",
        ProgressFile,
        "write",
        edited("self._writes, event_seq)", "self._writes, event_seq + 20)"),
    ),
    Mutation(
        "FIX: sync the store",
        "a power failure takes messages that the client has",
        SessionStore,
        "flush",
        edited("system.sync_data(self._file)"),
    ),
    Mutation(
        "FIX: notice a power failure",
        "a gateway trusts files that have lost their ends",
        FixGateway,
        "_open_folder",
        edited("syncs=self.settings.store_sync", "syncs=True"),
    ),
    Mutation(
        "drop copy: fills at venues",
        "the risk desk misses the fills of routed orders",
        drop_copy,
        "COPIED_KINDS",
        lambda kinds: kinds - {EventKind.ORDER_EXECUTED_AWAY},
        noticed_by="drop copy",
    ),
    Mutation(
        "OUCH: broken trades",
        "a client does not hear of a bust",
        outbound,
        "encode_broken_trade",
        lambda _: lambda *_: None,
        noticed_by="OUCH2",
    ),
    Mutation(
        "web: resume after the last event",
        "a stream that continues repeats an event",
        Stream,
        "_start_updates",
        edited("if after is None else after)", "if after is None else after - 1)"),
        noticed_by="/v1/stream",
    ),
    Mutation(
        "web: busted fills",
        "the list of fills keeps a busted one",
        journal_tables,
        "store",
        edited("isinstance(change.report, ExecutionBusted)", "False"),
        noticed_by="v2_fills",
    ),
    Mutation(
        "databases: rows with their position",
        "a database stores a position that is ahead of its rows",
        Writer,
        "_try_commit",
        edited('?)", position)', '?)", (*position[:2], position.number + 40))'),
    ),
    Mutation(
        "market data: fill a gap",
        "the books continue without the lost messages",
        GapFiller,
        "_fill",
        edited("receiver.fill(first, messages)", "receiver.continue_at(first + len(messages))"),
    ),
    Mutation(
        "store: busted executions",
        "a bust marks the trade, but not its executions",
        mapping,
        "bust_marks",
        lambda marks: lambda *number, **flag: marks(*number, **flag)[:1],
        noticed_by="the_store",
    ),
    Mutation(
        "ledger: fees of a bust",
        "the ledger keeps the fees of a busted trade",
        trades,
        "mirror",
        edited("book(Kind.HELD, CASH), side.fee)", "book(Kind.HELD, CASH), 0)"),
        noticed_by="the_ledger",
    ),
    Mutation(
        "protection: the resting order",
        "a hidden order trades although a venue has passed its price",
        routing_protection,
        "passed_order",
        always(None),
        noticed_by="trades_through_protected_prices",
    ),
    Mutation(
        "routing: the next price",
        "the rest of an order takes a worse price while a venue may have more shares",
        Routing,
        "answers_soon",
        always(False),
        noticed_by="better_prices_that_routing_passed",
    ),
    Mutation(
        "nodes: a stop-loss waits",
        "a stop-loss that finds no shares is canceled",
        stop_losses,
        "must_wait",
        always(False),
        noticed_by="stop_losses_stay",
    ),
    Mutation(
        "exits: follow the position",
        "the exits of a position that another order has closed stay",
        Position,
        "check_exits",
        lambda _: lambda _: None,
        noticed_by="the exits",
    ),
    Mutation(
        "exits: outlast a partly filled entry",
        "the shares of a canceled entry lose their stop-loss",
        lists,
        "keeps_exits",
        lambda _: lambda *_: False,
        noticed_by="the exits",
    ),
    Mutation(
        "fair access: stops and pegs wait",
        "a triggered stop or a moved peg takes a quote at once",
        fair_access_delays,
        "waits_at_its_turn",
        edited("if access is None or", "if order.order_type not in (1, 2) or access is None or"),
        noticed_by="takes without a wait",
    ),
    Mutation(
        "fair access: own orders wait behind",
        "a firm withdraws a waiting order with a later one",
        fair_access_delays,
        "waits_at_its_turn",
        edited("if any(access.reaching(firm, order.side != BUY, limit)):", "if False:"),
        noticed_by="in the way of an older one",
    ),
    Mutation(
        "routing: CumQty of a fill",
        "a fill that a venue repeats under a new ExecID is booked again",
        routing_children,
        "_sharing",
        lambda _: lambda *_: None,
        noticed_by="venues",
    ),
    Mutation(
        "midpoint book: the price",
        "orders trade beside the midpoint",
        midpoint,
        "midpoint_of",
        lambda true: lambda *given: (price := true(*given)) and price + 1,
        noticed_by="is not at the midpoint",
    ),
)
FOUND_AT: Final[dict[str, int]] = {
    "FIX: store before the position moves": 3,
    "FIX: sync the store": 4,
    "FIX: notice a power failure": 14,
    "drop copy: fills at venues": 3,
    "OUCH: broken trades": 5,
    "web: resume after the last event": 3,
    "web: busted fills": 3,
    "databases: rows with their position": 4,
    "market data: fill a gap": 3,
    "store: busted executions": 1,
    "ledger: fees of a bust": 1,
    "protection: the resting order": 1,
    "routing: the next price": 2,
    "nodes: a stop-loss waits": 1,
    "exits: follow the position": 2,
    "exits: outlast a partly filled entry": 1,
    "fair access: stops and pegs wait": 3,
    "fair access: own orders wait behind": 3,
    "routing: CumQty of a fill": 3,
    "midpoint book: the price": 1,
}
"""The seed that is tried first. A change of the product or of a feature may move it."""


def find(number: int, seeds: range) -> tuple[int | None, int, str]:
    """Try seeds with one of the MISTAKES. Returns the seed that finds it or None, how many were
    tried, and the failure."""
    mistake = MISTAKES[number]
    return search(mistake, (FOUND_AT.get(mistake.rule, seeds.start), *seeds), run_seed)
