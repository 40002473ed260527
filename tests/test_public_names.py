"""The Python names that programs of users may rely on (docs/reference/python-api.md). Add to these
lists, but never remove from them: a name that moves keeps an alias."""

from __future__ import annotations

import inspect
from pathlib import Path
from pkgutil import resolve_name

import pytest

from cluster import codec
from cluster.client import ClusterClient
from cluster.settings import Address
from marketdata.glimpse_client import BooksFromSnapshot
from marketdata.settings import LineSettings

_BACKTEST = "Fill Order Quote Result Settings Strategy StrategyError Trade backtest"
_TRADER = """
    buy sell replace cancel cancel_all wait sync order open_orders orders fills updates portfolio
    positions position cash instruments quote book trades candles watch_quotes watch_books get
    url is_connected sequence close
"""
NAMES = {
    "replicated_exchange": """
        connect Trader AsyncTrader Order ExchangeError Rejected Unavailable OutcomeUnknown
        UpdatesLost Strategy StrategyError backtest Exchange CommandFailed EmbeddedError
    """,
    "replicated_exchange.backtest": _BACKTEST,
    "harness.backtest": _BACKTEST,
    "harness.market.offline": "OfflineMarket",
    "protocols.itch50": """
        MAX_MESSAGE_LENGTH NS_PER_DAY ItchError LayoutError LENGTHS MESSAGE_CLASSES MESSAGE_TYPES
        stock_field encode decode decode_by_table body_decoder timestamp_of stock_locate_of order_of
        placed_order_of is_well_formed are_well_formed check END_OF_SNAPSHOT_LENGTH
        encode_end_of_snapshot decode_end_of_snapshot pack_add_order pack_order_executed
        pack_order_cancel pack_order_delete pack_order_replace pack_trade timestamp_field
    """,
    "protocols.itch50_messages": """
        EventCode TradingStateCode SideCode HALT_REASONS SystemEvent StockDirectory
        StockTradingAction RegShoRestriction MarketParticipantPosition MwcbDeclineLevel MwcbStatus
        IpoQuotingPeriodUpdate LuldAuctionCollar OperationalHalt AddOrder AddOrderMpid OrderExecuted
        OrderExecutedWithPrice OrderCancel OrderDelete OrderReplace Trade CrossTrade BrokenTrade
        NetOrderImbalance RetailPriceImprovement DirectListingPriceDiscovery Message
    """,
    "protocols.moldudp64": """
        HEADER_LENGTH SESSION_LENGTH MAX_PAYLOAD MAX_MESSAGES END_OF_SESSION_COUNT
        MAX_SEQUENCE_NUMBER MoldUDP64Error DataPacket Heartbeat EndOfSession Request
        DownstreamPacket session_field encode_data message_count encode_heartbeat
        encode_end_of_session encode_request peek decode_downstream decode_request MAX_BLOCK_LENGTH
        BlockError frame unframe
    """,
    "protocols.ouch50": """
        ENTER_TAIL_OFFSET REPLACE_TAIL_OFFSET MAX_INBOUND_LENGTH INBOUND_LENGTHS OUTBOUND_LENGTHS
        decode_appended encode_appended encode decode_inbound decode_outbound NEVER ALWAYS OPTIONAL
        outbound_packer
    """,
    "protocols.ouch50_messages": """
        EnterOrder ReplaceOrder CancelOrder ModifyOrder MassCancel DisableOrderEntry
        EnableOrderEntry AccountQuery InboundMessage SystemEvent OrderAccepted OrderReplaced
        OrderCanceled AiqCanceled OrderExecuted BrokenTrade Rejected CancelPending CancelReject
        OrderPriorityUpdate OrderModified OrderRestated MassCancelResponse DisableOrderEntryResponse
        EnableOrderEntryResponse AccountQueryResponse OutboundMessage
    """,
    "protocols.soupbintcp": """
        Packet LOGIN_REQUEST UNSEQUENCED_DATA CLIENT_HEARTBEAT LOGOUT_REQUEST LOGIN_ACCEPTED
        LOGIN_REJECTED SEQUENCED_DATA SERVER_HEARTBEAT END_OF_SESSION DEBUG HEADER_LENGTH
        MAX_PACKET_BYTES MAX_MESSAGE_LENGTH NEXT_MESSAGE FIRST_MESSAGE MAX_SEQUENCE_NUMBER
        SoupBinTCPError Direction LoginRejectReason LoginRequest LoginAccepted
        CLIENT_HEARTBEAT_PACKET LOGOUT_REQUEST_PACKET SERVER_HEARTBEAT_PACKET END_OF_SESSION_PACKET
        encode_sequenced_data encode_sequenced encode_unsequenced_data encode_debug
        encode_login_request encode_login_accepted encode_login_rejected normalized_credential
        decode_login_request decode_login_accepted decode_login_rejected decode_debug PacketReader
    """,
    "protocols.fix": """
        SOH NS_PER_SECOND MAX_MESSAGE_BYTES MAX_LEARNED_FIELDS DATA_FIELD_OF_LENGTH FixMessage
        check_sum parse_message FixDecoder encode_body FixEncoder encode possible_duplicate
        UtcTimestampCache format_utc_timestamp parse_utc_timestamp LongMessage possible_resend
        parse_quantity parse_fix_price parse_offset
    """,
    "protocols.fix_dictionary": "FIX42 FIX44 FIX50SP2 VERSIONS",
    "marketdata.glimpse_client": """
        HEARTBEAT_S SILENCE_S READ_BYTES GlimpseError Snapshot fetch_snapshot BooksFromSnapshot
    """,
    "marketdata.stream_client": "read_stream StreamError",
    "marketdata.depth": "MarketDepth",
    "marketdata.settings": "LineSettings",
    "matching.order_book": "OrderBook MatchNumbers",
    "matching.types": "BookOrder Executed OrderType Side TimeInForce",
    "oms.state_machine": "ExchangeStateMachine",
    "oms.events": "EventKind",
    "oms.events.table": "decode Category RECORDED",
    "oms.events.schema": "as_json json_schema",
    "cluster.reader": "EventReader Position ReadBatch Extent",
    "cluster.client": "ClusterClient ConnectionState EventBatch QueueFull ClientRefused",
    "cluster.codec": "FROM_OLDEST_EVENT THE_OLDEST Refusal",
    "cluster.errors": "ClientRefused Unreachable NoQuorum",
    "cluster.settings": "Address TlsSettings",
    "cluster.tls": "client_context",
}
MEMBERS = {
    "replicated_exchange:Trader": f"{_TRADER} account run",
    "replicated_exchange:AsyncTrader": f"{_TRADER} start",
    "replicated_exchange:Exchange": """
        config_path fix_address ouch_address web_url operations_url address trader credentials run
        provoke events services running leader kill kill_leader restart settle now advance
        jump_to close partition_of
    """,
    "replicated_exchange:Order": "cancel replace wait is_open remaining",
    "cluster.client:ClusterClient": """
        start close state leader_id pending submit submit_all change_pending follow query reader
    """,
    "cluster.client:ConnectionState": "SEARCHING READY REFUSED",
    "cluster.codec:Refusal": """
        BAD_REQUEST OLD_NODE OTHER_EXCHANGE DENIED UNAVAILABLE TAKEN_OVER NOT_KEPT NOT_YET
        OTHER_HISTORY UNREADABLE OUTCOME_UNKNOWN OTHER
    """,
    "cluster.reader:EventReader": "batches extent ask",
    "matching.order_book:OrderBook": """
        enter cancel replace add_resting find best_bid best_ask depth levels orders_at orders
        check_invariants
    """,
    "oms.state_machine:ExchangeStateMachine": """
        restore apply apply_all last_time_ns snapshot_parts state_hash check_invariants
    """,
    "marketdata.glimpse_client:BooksFromSnapshot": "start close",
    "marketdata.depth:MarketDepth": "apply book",
}
FIRST_PARAMETERS = {
    "replicated_exchange:connect": "url key_id secret timeout tls",
    "replicated_exchange:AsyncTrader": "url key_id secret timeout tls",
    "replicated_exchange:Trader.run": "self strategy symbols minutes seed keep_orders",
    "replicated_exchange:Trader.updates": "self after timeout",
    "cluster.client:ClusterClient": """
        client_id nodes on_batch on_state owners from_event_seq max_pending incarnation tls
        cluster_id on_cluster_id
    """,
    "cluster.client:ClusterClient.query": "self sink request timeout_s node_id",
    "cluster.client:EventBatch": "time_ns last_event_seq answered events",
    "cluster.reader:EventReader": "name nodes owners categories kinds tls cluster_id patience_s",
    "cluster.reader:EventReader.batches": "self after until",
    "cluster.reader:Position": "shard epoch number",
    "cluster.reader:ReadBatch": "log_index time_ns events position behind",
    "cluster.reader:Extent": "first end",
    "cluster.settings:Address": "host port",
    "cluster.tls:client_context": "settings",
    "marketdata.glimpse_client:BooksFromSnapshot": """
        lines glimpse username password rerequest on_messages on_snapshot
    """,
    "marketdata.glimpse_client:fetch_snapshot": "address username password session",
    "oms.state_machine:ExchangeStateMachine.apply": "self command now_ns first_event_seq",
}


def missing(holder, names):
    return [name for name in names.split() if not hasattr(holder, name)]


@pytest.mark.parametrize("holder", [*NAMES, *MEMBERS])
def test_names_exist(holder):
    assert missing(resolve_name(holder), (NAMES | MEMBERS)[holder]) == []


@pytest.mark.parametrize("function", FIRST_PARAMETERS)
def test_parameters_keep_their_names_and_places_and_new_ones_have_defaults(function):
    promised = FIRST_PARAMETERS[function].split()
    found = list(inspect.signature(resolve_name(function)).parameters.values())
    assert [each.name for each in found[: len(promised)]] == promised
    assert all(each.default is not each.empty for each in found[len(promised) :])


def test_instances_have_their_attributes():
    client = ClusterClient("name", {}, on_batch=print, from_event_seq=codec.THE_OLDEST)
    assert missing(client, "refusal refusal_code last_event_seq round_trips") == []
    assert codec.THE_OLDEST == codec.FROM_OLDEST_EVENT == -1
    books = BooksFromSnapshot(LineSettings(), Address("127.0.0.1", 1), "user", "password")
    assert missing(books, "depth failure receiver") == []
    assert missing(books.receiver, "counters ended missing next_sequence_number") == []


def test_the_manual_names_every_public_module():
    page = (Path(__file__).parents[1] / "docs/reference/python-api.md").read_text()
    assert [module for module in NAMES if f"`{module}" not in page] == []
