"""Which credential opens which port of a running exchange, and whose events are for whom.

Each table lists what is allowed; everything else is tried, too, and must be refused. What a
certificate may do at the nodes is in tests/cluster/test_who_may.py.
"""

from __future__ import annotations

import asyncio
import csv
import ssl
from pathlib import Path
from typing import Any, Final

import pytest
from support.embedded import (
    new_embedded_exchange,
    started,
)
from support.web_lab import log_in, page, web_lab

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.cluster.client import ClusterClient
from replicated_exchange.cluster.codec import FrameKind, frame
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.http_library import aiohttp
from replicated_exchange.cluster.server.tls import load_pair
from replicated_exchange.cluster.settings import Address
from replicated_exchange.cluster.tools.admin import tool_name
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.settings import client_tls, node_addresses
from replicated_exchange.exchange.connections.node_queries import read_events
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import wait_for
from replicated_exchange.oms.events import EventKind
from replicated_exchange.protocols.fix import FixEncoder, format_utc_timestamp
from replicated_exchange.protocols.soupbintcp import SoupBinTCPError, encode_login_request

RISK_PASSWORD: Final = "reads-all-day"
RISK: Final = f"""
[[drop_copy_sessions]]
comp_id = "RISK1"
sessions = ["CLIENT1"]
password = "{RISK_PASSWORD}"
"""
LOGINS: Final = {
    # port: whose name and password open it
    "fix": "CLIENT1",
    "drop_copy": "RISK1",
    "ouch": "OUCH1",
    "glimpse": "GLIMPS",
}
CERTIFICATES: Final = {
    # certificate: ports of a node that answer
    "node-2": {"node_raft", "node_client"},
    "client-fix-1": {"node_client"},
    "client-ouch-1": {"node_client"},
    "client-drop-copy": {"node_client"},
    "client-md-1": {"node_client"},
    "client-operator": {"node_client"},
    "members": set(),
    None: set(),
}
PAGES: Final = {
    # HTTP port: what anybody who reaches it may read, without a password
    "node_http": {"/healthz", "/readyz", "/status", "/metrics"},
    "fix_http": {"/", "/healthz", "/readyz", "/metrics", "/sessions"},
    "drop_copy_http": {"/", "/healthz", "/readyz", "/metrics", "/sessions"},
    "ouch_http": {"/", "/healthz", "/readyz", "/metrics", "/sessions"},
    "marketdata_http": {
        *("/", "/healthz", "/readyz", "/metrics", "/status"),
        *("/symbols", "/book/AAPL", "/trades/AAPL"),
    },
}
CHANGES: Final = ("/disconnect", "/reset", "/restart", "/events", "/query", "/command")
"""What sessions and nodes can be told elsewhere is no page of an HTTP port."""
OF_A_SESSION: Final = {
    EventKind.ORDER_ACCEPTED,
    EventKind.ORDER_EXECUTED,
    EventKind.ORDER_CANCELED,
    EventKind.ORDER_REPLACED,
    EventKind.ORDER_REJECTED,
    EventKind.CANCEL_REJECTED,
    EventKind.ORDER_REDUCED,
    EventKind.ORDER_MODIFIED,
    EventKind.ORDER_TRIGGERED,
    EventKind.ORDER_DELAYED,
    EventKind.ORDER_ROUTED,
    EventKind.CHILD_RECALLED,
    EventKind.CHILD_ENDED,
    EventKind.VENUE_REPORT_REFUSED,
    EventKind.ORDER_EXECUTED_AWAY,
    EventKind.CANCEL_PENDING,
    EventKind.ORDER_RELEASED,
    EventKind.ORDER_ACTIVATED,
    EventKind.ORDER_ADJUSTED,
    EventKind.ORDER_RESTATED,
    EventKind.EXECUTION_BUSTED,
    EventKind.ORDER_STATUS_REPORTED,
    EventKind.NUMBERS_REPORTED,
    EventKind.ORDER_LISTED,
    EventKind.INSTRUMENTS_LISTED,
    EventKind.INSTRUMENT_STATUS_REPORTED,
    EventKind.MARKET_STATUS_REPORTED,
    EventKind.BOOK_REPORTED,
    EventKind.SESSION_OPENED,
    EventKind.SESSION_CLOSED,
    EventKind.SESSION_REFUSED,
    EventKind.SESSION_RECORDED,  # of one FIX gateway
    EventKind.MESSAGES_DUE,  # of the relays
    EventKind.SESSION_WAITS,
    EventKind.SESSION_CONTINUES,
    EventKind.LOGON_PASSED,
    EventKind.SESSION_REMOVED,
    EventKind.SESSION_RESTORED,
    EventKind.MANDATES_STARTED,
    EventKind.MANDATES_ENDED,
    EventKind.FIRM_REQUEST_ANSWERED,  # of all web gateways
    EventKind.KYC_REPORT_ANSWERED,  # of all web gateways
    EventKind.NUMBER_REJECTED,
    EventKind.MASS_CANCELED,
    EventKind.ORDER_ENTRY_SET,
    EventKind.ORDERS_CANCELED,
    EventKind.TRADING_DAY_STARTED,
    EventKind.TRADING_DAY_ENDED,
    EventKind.EMERGENCY_CLOSED,
    EventKind.ACCOUNT_REPORTED,
    EventKind.ACCOUNT_DESCRIBED,
    EventKind.BOOKING_REPORTED,
    EventKind.BALANCES_REPORTED,
    EventKind.POSITION_LISTED,
    EventKind.FEES_REPORTED,
    EventKind.LIST_REPORTED,
    EventKind.ALLOCATION_ANSWERED,
    EventKind.WATCHLISTS_REPORTED,
    EventKind.LIMIT_NEARED,
    EventKind.STATUS_SET,  # and of the market
    EventKind.ACCOUNT_CALLED,  # the same
    EventKind.CALL_ENDED,  # the same
    EventKind.LIQUIDATION_ORDERED,
    EventKind.FAULT_ORDERED,
    EventKind.ORDER_PROVOKED,
    EventKind.USERS_REPORTED,  # of all web gateways
}
"""All others say something of the market, or of what operators did."""
OF_THE_MARKET: Final = {
    EventKind.INSTRUMENT_ADDED,
    EventKind.TRADING_ACTION,
    EventKind.SYSTEM_EVENT,
    EventKind.EXCHANGE_RESTORED,
    EventKind.BOOK_ADDED,
    EventKind.BOOK_REDUCED,
    EventKind.BOOK_DELETED,
    EventKind.BOOK_REPLACED,
    EventKind.BOOK_EXECUTED,
    EventKind.AUCTION_EXECUTED,
    EventKind.AUCTION_INDICATED,
    EventKind.INSTRUMENT_DAY_ENDED,
    EventKind.PRICE_BAND_SET,
    EventKind.CIRCUIT_BREAKERS_SET,
    EventKind.TRADE_DATE_STARTED,
    EventKind.CIRCUIT_BREAKER_TRIPPED,
    EventKind.TRADE_BUSTED,
    EventKind.BUST_REFUSED,
    EventKind.AUCTION_COLLAR_SET,
    EventKind.SHORT_SALES_RESTRICTED,
    EventKind.OPERATOR_ACTED,
    EventKind.ACCOUNT_BOOKED,
    EventKind.BALANCES_STATED,
    EventKind.STATEMENT_ENDED,
    EventKind.ACCOUNTS_DEFINED,
    EventKind.SESSIONS_DEFINED,
    EventKind.PAYOUTS_BLOCKED,
    EventKind.KYC_STATE_SET,
    EventKind.KYC_RULES_SET,
    EventKind.KYC_FINDING_REPORTED,
    EventKind.ROUTING_SET,
    EventKind.SETTLEMENT_ORDERED,
    EventKind.SETTLEMENT_CYCLE_SET,
    EventKind.SETTLEMENT_HOLIDAYS_SET,
    EventKind.SETTLEMENT_WEEKEND_SET,
    EventKind.PENALTY_RATE_SET,
    EventKind.SETTLEMENT_CREDIT_SET,
    EventKind.MARKET_MAKER_SET,
    EventKind.DIVIDEND_ANNOUNCED,
    EventKind.SHARES_LENT,
    EventKind.SHARES_BOUGHT_IN,
    EventKind.SHARES_SOLD_OUT,
    EventKind.LOAN_REFUSED,
    EventKind.PENALTY_COLLECTED,
    EventKind.SHARES_ALLOCATED,
    EventKind.CLEARING_NOTED,
    EventKind.SURVEILLANCE_NOTED,
    EventKind.CASE_WORKED,
    EventKind.TURNOVER_STATED,
    EventKind.CLEARING_SWITCHES_SET,
    EventKind.FAILS_STATED,
    EventKind.ALLOCATOR_SET,
    EventKind.USER_REVOKED,
    EventKind.CASH_ADJUSTED,
    EventKind.POSITIONS_ADJUSTED,
    EventKind.LIMITS_SET,
    EventKind.FEE_RATES_SET,
    EventKind.FEE_TIERS_SET,
    EventKind.ACCOUNT_MOVED,
    EventKind.COMMAND_REFUSED,
    EventKind.SHARES_CONVERTED,
    EventKind.CORPORATE_ACTION_APPLIED,
    EventKind.DIVIDEND_CORRECTED,
    EventKind.RIGHTS_EXERCISED,
    EventKind.CHANGE_PROPOSED,
    EventKind.CHANGE_ENDED,
    EventKind.ROLE_GRANTED,
    EventKind.NODES_CHANGE_STARTED,
    EventKind.OPENING_HELD,
    EventKind.APPROVALS_SET,
    EventKind.MARK_RULES_SET,
    EventKind.PRICE_RULES_SET,
    EventKind.MARK_SET,
    EventKind.CLOSING_PRICES_STATED,
    EventKind.ACCESS_RULE_SET,
    EventKind.MIDPOINT_BOOK_SET,
    EventKind.HALT_LOCKED,
    EventKind.IDENTIFIERS_SET,
    EventKind.INDEX_SET,
    EventKind.SHORT_DISKS_SET,
    EventKind.TASK_PROGRESSED,
    EventKind.MARGIN_RULES_SET,
    EventKind.MARGIN_RATES_SET,
    EventKind.ACCOUNT_MARGIN_SET,
}


async def answer(address: Address, said: bytes, tls: ssl.SSLContext | None) -> bytes:
    """The first bytes that a port answers; none when it hangs up."""
    try:
        reader, writer = await asyncio.open_connection(
            *address, ssl=tls, server_hostname=None if tls is None else address.host
        )
    except OSError:
        return b""
    try:
        writer.write(said)
        return await asyncio.wait_for(reader.read(1 << 16), scaled(60))
    except OSError:
        return b""
    finally:
        writer.transport.abort()


def login(port: str, name: str, password: str) -> bytes:
    """The first message of a client; none for a name that its protocol cannot say."""
    if port in ("fix", "drop_copy"):
        body = f"98=0\x01108=30\x01141=Y\x01554={password}\x01"
        now = format_utc_timestamp(system.time_ns())
        return FixEncoder("FIX.4.4", name, "EXCH").encode("A", body, 1, now)
    try:
        return encode_login_request(name, password)
    except SoupBinTCPError:
        return b""


def is_let_in(port: str, answered: bytes) -> bool:
    if port in ("fix", "drop_copy"):
        return b"\x0135=A\x01" in answered
    return answered[2:3] == b"A"


async def who_opens(port: str, config: Config, known: dict[str, str]) -> set[tuple[str, str]]:
    """(name, what kind of password) of each login that is accepted."""
    addresses: Any = getattr(config.addresses, port)
    address = addresses if isinstance(addresses, Address) else addresses[0]
    assert config.tls.authority is not None
    tls = ssl.create_default_context(cafile=config.tls.authority)
    found = set()
    for name, password in {**known, "NOBODY": known["OUCH1"]}.items():
        for kind, tried in (
            ("right", password),
            ("default", "password"),
            ("of another", next(each for each in known.values() if each != password)),
        ):
            said = login(port, name, tried)
            if said and is_let_in(port, await answer(address, said, tls)):
                found.add((name, kind))
    mine = login(port, LOGINS[port], known[LOGINS[port]])
    assert await answer(address, mine, None) == b"", "without TLS nobody gets in"
    return found


def shown(config: Config, certificate: str | None) -> ssl.SSLContext:
    """With what somebody connects to a node who believes whoever answers."""
    folder, tls = config.tls.certificates, ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.check_hostname = False
    tls.verify_mode = ssl.CERT_NONE
    if certificate is not None:
        load_pair(tls, folder / f"{certificate}.pem", folder / f"{certificate}.key")
    return tls


async def which_answer(config: Config, certificate: str | None) -> set[str]:
    """Ports of node 1 that say anything to the owner of a certificate."""
    openers = {
        # Of another version, so that nobody takes it for node 2.
        "node_raft": frame({"type": "hello", "version": 0, "from": 2, "to": 1, "epoch": 1}),
        "node_client": frame((FrameKind.QUERY, 1, "node", ("ping",))),
    }
    return {
        port
        for port, said in openers.items()
        if await answer(getattr(config.addresses, port)[0], said, shown(config, certificate))
    }


async def which_pages(address: Address) -> set[tuple[str, str, str]]:
    """(method, page, Host) of each request that a port answers with a page."""
    found = set()
    paths = sorted(set().union(*PAGES.values(), CHANGES))
    async with aiohttp.ClientSession() as session:
        for path in paths:
            for method in ("GET", "POST", "PUT", "PATCH", "DELETE"):
                for host in ("localhost", "www.example.com"):
                    async with session.request(
                        method, f"http://{address}{path}", headers={"Host": host}
                    ) as response:
                        if response.status < 400:
                            found.add((method, path, host))
    return found


async def owners_of_events(config: Config, password: str) -> dict[int, set[str]]:
    """Whom each kind of event concerned, after an order."""
    assert config.tls.authority is not None
    tls, told = ssl.create_default_context(cafile=config.tls.authority), []
    client = FixClient(
        config.addresses.fix[0],
        "CLIENT1",
        lambda message, _: told.append(message),
        password=password,
        reset_numbers=True,
        tls=tls,
    )
    await client.start(60)
    now = format_utc_timestamp(system.time_ns())
    client.send("D", [(11, "a"), (55, "AAPL"), (54, 1), (38, 1), (40, 2), (44, 100), (60, now)])
    await wait_for(lambda: told, "the order is answered", 60)
    await client.stop()
    found: dict[int, set[str]] = {}
    await read_events(
        node_addresses(config),
        lambda _, event: found.setdefault(event[0], set()).add(event[1]),
        tls=client_tls(config),
        timeout_s=scaled(60),
    )
    return found


def test_every_event_is_of_a_session_or_of_the_market() -> None:
    assert set(EventKind) == OF_A_SESSION | OF_THE_MARKET
    assert not OF_A_SESSION & OF_THE_MARKET


@pytest.mark.slow
@pytest.mark.embedded
async def test_each_port_opens_to_its_own_credentials_and_to_no_others(tmp_path: Path) -> None:
    exchange = new_embedded_exchange(tmp_path, tls=True, for_members=True, more=RISK)
    with (tmp_path / "passwords.csv").open() as file:
        known = {row["name"]: row["password"] for row in csv.DictReader(file)}
    known = {name: known.get(name, RISK_PASSWORD) for name in LOGINS.values()}

    async with started(exchange):
        for port, name in LOGINS.items():
            assert await who_opens(port, exchange.config, known) == {(name, "right")}, port
        for certificate, ports in CERTIFICATES.items():
            assert await which_answer(exchange.config, certificate) == ports, certificate
        for port, pages in PAGES.items():
            addresses: Any = getattr(exchange.config.addresses, port)
            address = addresses if isinstance(addresses, Address) else addresses[0]
            expected = {("GET", page, "localhost") for page in pages}
            assert await which_pages(address) == expected, port
        owners = await owners_of_events(exchange.config, known["CLIENT1"])
        assert {EventKind.ORDER_ACCEPTED, EventKind.BOOK_ADDED} <= set(owners)
        for kind, whose in owners.items():
            assert ("" in whose) is (kind in OF_THE_MARKET), EventKind(kind).name


@pytest.mark.embedded
async def test_a_reader_gets_past_a_last_event_that_it_may_not_see(tmp_path):
    """Otherwise it asks the next leader for that event, which may be deleted by then."""
    async with web_lab(tmp_path) as lab:
        exchange, ann = lab.exchange, await lab.add_user("ann")
        batches, addresses = [], node_addresses(exchange.config)
        reader = ClusterClient(tool_name(), addresses, on_batch=batches.append, owners=None)
        await reader.start()
        await lab.ask(None, "POST", "/v1/logout", headers=page(lab, await log_in(lab, ann)))
        await asyncio.sleep(2)
        last = exchange.leader_now().events.next_event_seq - 1
        await reader.close()
    assert last not in [seq for batch in batches for seq, _ in batch.events]
    assert reader.last_event_seq == last
