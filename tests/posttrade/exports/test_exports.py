"""The exports for regulators and the report on execution quality, from a store alone."""

import gzip
import hashlib
import json
import re
from collections import Counter, defaultdict
from dataclasses import fields, is_dataclass
from decimal import Decimal
from urllib.parse import unquote, urlsplit

import click
import pytest
from export_lab import (
    CLIENT_LEI,
    DAY,
    ISIN,
    LEI,
    NEW_ISIN,
    NEW_LEI,
    read_rts24,
    run,
    set_identifiers,
    stopped_exchange,
    two_days,
)
from store_lab import events_of, random_history, select, write
from support.stored_log import StoredLog, ns

from replicated_exchange.exchange.backups.process_folders import to_be_reset
from replicated_exchange.exchange.commands.options import ExitWith
from replicated_exchange.exchange.config import file as configuration
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.records.store_location import store_location
from replicated_exchange.matching.types import BUY, OrderType, TimeInForce
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import EventKind, TradingState
from replicated_exchange.oms.events.table import decode
from replicated_exchange.oms.state.identifiers import Identifiers
from replicated_exchange.posttrade import retention
from replicated_exchange.posttrade.exports import quality, records
from replicated_exchange.posttrade.exports.cat import Cat
from replicated_exchange.posttrade.exports.parties import Directory
from replicated_exchange.posttrade.exports.records import Record
from replicated_exchange.posttrade.exports.rts24 import Rts24
from replicated_exchange.posttrade.reports import questions
from replicated_exchange.posttrade.reports.selection import Selection
from replicated_exchange.posttrade.store.database import Location

pytestmark = pytest.mark.slow

DATABASES = ["sqlite", pytest.param("postgres", marks=pytest.mark.services)]


def postgres_url(request):
    server = request.getfixturevalue("postgres_server")
    return server.url(server.new_database())


@pytest.fixture
def config(tmp_path, refusing_ports):
    return stopped_exchange(tmp_path, refusing_ports)


def location_of(config):
    return store_location(configuration.load(config))


@pytest.fixture
def days(config):
    two_days(location_of(config)).store()
    return config


def rts24(config, *words, day=DAY):
    path = config.with_name("orders.xml")
    run(config, "export", "rts24", "--day", day, "--output", path, *words)
    return read_rts24(path.read_bytes())


def cat(config, *words):
    path = config.with_name("events.json")
    run(config, "export", "cat", "--day", DAY, "--output", path, *words)
    return [json.loads(line, parse_float=Decimal) for line in path.read_text().splitlines()]


def id_of(config, name):
    sql = "SELECT order_id FROM orders WHERE first_cl_ord_id = ?"
    ((order_id,),) = select(location_of(config), sql, name)
    return str(order_id).replace("-", "R")


def life(config, found, name, *keys):
    """The event type and these values of each record of an order."""
    order_id = id_of(config, name)
    return [
        (each.get("EvtTp/Cd") or each["EvtTp/Prtry/Id"], *map(each.get, keys))
        for each in found
        if each.get("OrdrId") == order_id
    ]


def lacks(notes):
    counted = (each for tag, each in notes if tag == "Lacks" and "records" in each)
    return {(each["field"], each.get("examples", "")): int(each["records"]) for each in counted}


def check_facets(value):
    """The library's classes state the schema's rules for texts, and its parser ignores them."""
    for field in fields(value):
        found, rules = getattr(value, field.name), field.metadata
        assert found is not None or not rules.get("required"), field.name
        for each in found if isinstance(found, list) else [found] * (found is not None):
            if "pattern" in rules:
                assert re.fullmatch(rules["pattern"], each)
            if "max_length" in rules:
                assert 0 < len(each) <= rules["max_length"]
            if is_dataclass(each) and rules.get("type") != "Wildcard":
                check_facets(each)


@pytest.mark.parametrize("database", DATABASES)
def test_python_iso20022_finds_the_orders_of_the_store(database, request, tmp_path, refusing_ports):
    from python_iso20022.auth.auth_113_001_01.models import Auth11300101  # noqa: PLC0415
    from xsdata.formats.dataclass.parsers import XmlParser  # noqa: PLC0415
    from xsdata.formats.dataclass.parsers.config import ParserConfig  # noqa: PLC0415

    more = ""
    if database == "postgres":
        url = postgres_url(request)
        password = urlsplit(url).password
        (secret := tmp_path / "password").write_text(unquote(password))
        url = url.replace(f":{password}@", "@")
        more = f'[store]\npostgres = "{url}"\npassword_file = "{secret}"'
    config = stopped_exchange(tmp_path, refusing_ports, more)
    location = two_days(location_of(config)).store().location
    rts24(config)
    strict = ParserConfig(fail_on_unknown_attributes=True, fail_on_converter_warnings=True)
    document = XmlParser(config=strict).from_path(tmp_path / "orders.xml", Auth11300101)
    check_facets(document)
    (report,) = document.ordr_book_rpt.ordr_rpt
    assert document.ordr_book_rpt.rpt_hdr.nb_rcrds == len(report.new.ordr)

    def units(price):
        return int(price.mntry_val.amt.value * 10_000) if price else 0

    events, trades = [], []
    for each in report.new.ordr:
        key, data = each.ordr_id_data, each.ordr_data
        if key.ordr_id and (key.evt_tp.cd or key.evt_tp.prtry.id == "BUST"):
            asked, prices = data.instr_data, data.ordr_prics
            order = int(key.ordr_id.replace("R", "-")), key.ordr_book_id
            sums = asked.buy_sell_ind.value == "BUYI", asked.initl_qty.unit, asked.rmng_qty.unit
            price = units(prices and (prices.pggd_pric or prices.lmt_pric))
            events.append((key.seq_nb, *order, *sums, price))
        if key.evt_tp and key.evt_tp.cd and (trade := data.tx_data):
            terms = trade.tradd_qty.unit, units(trade.tx_pric.pric)
            trades.append((key.seq_nb, int(trade.tx_id), *terms))
    of_day = "WHERE day = 20300102 AND symbol <> '<&>' ORDER BY event_seq"
    columns = "event_seq, order_id, symbol, side = 1, quantity, leaves_qty, price, order_type, kind"
    stored = select(location, f"SELECT {columns} FROM order_events {of_day}")
    ((bust_seq, busted, shares),) = select(
        location,
        "SELECT event_seq, order_id, changed_qty FROM order_events "
        f"WHERE kind = {EventKind.EXECUTION_BUSTED:d} AND leaves_qty > 0",
    )
    assert [each[:6] for each in events] == [
        (*row[:4], row[4] + shares * (row[1] == busted and row[0] >= bust_seq), row[5])
        for row in stored
    ]
    for event, (*_, price, order_type, kind) in zip(events, stored, strict=True):
        if order_type != OrderType.PEGGED or kind in (1, 2):  # the others have a stale peg
            assert event[6] == price
    columns = "event_seq, match_number, quantity, price"
    assert trades == select(location, f"SELECT {columns} FROM executions {of_day}")
    orders = select(location, f"SELECT order_id, order_type, time_in_force FROM orders {of_day}")
    assert {each[1] for each in events} == {row[0] for row in orders}
    assert {row[1] for row in orders} == set(OrderType)
    assert {row[2] for row in orders} == set(TimeInForce)


def test_each_event_of_an_order_has_its_type_and_its_values(days):
    found, _ = rts24(days)
    assert life(days, found, "ICE", "InstrData/RmngQty/Unit", "InstrData/DispdQty/Unit") == [
        *(("NEWO", "60", "20"), ("PARF", "40", "0"), ("PARF", "35", "0"), ("REMA", "35", "20")),
        *(("PARF", "30", "15"), ("BUST", "30", "15"), ("EXPI", "0", "0")),
    ]
    status = "InstrData/OrdrVldtySts", "TxData/PssvOrAggrssvInd"
    assert life(days, found, "STOP", *status) == [
        *(("NEWO", "INAC", None), ("TRIG", "ACTI", None), ("FILL", None, "AGRE"))
    ]
    prices = "OrdrPrics/LmtPric/MntryVal/Amt", "OrdrPrics/PggdPric/MntryVal/Amt"
    assert life(days, found, "MID", *prices) == [
        *(("NEWO", "100.50", None), ("FILL", "100.50", "99.975"))
    ]
    times = [(kind, at[11:16]) for kind, at in life(days, found, "BID", "Prty/TmStmp")]
    assert times[-3:] == [("REME", "14:30"), ("REME", "16:30"), ("EXPI", "16:30")]
    assert life(days, found, "OPEN", "OrdrRstrctn/OrdrRstrctnCd", "TradgPhs")[:2] == [
        *(("NEWO", "VFAR", "PRE_OPEN"), ("PARF", "VFAR", "OPENING_AUCTION"))
    ]
    assert life(days, found, "OPEN", "InstrData/DispdQty/Unit")[0] == ("NEWO", "0")
    for name, kinds in {
        **{"GTC": "NEWO RJCX RJRP", "POST": "NEWO CAME", "FOK": "NEWO EXPI", "TICK": "REMO"},
        **{"ST1": "NEWO REMA EXPI", "ST2": "NEWO CAMO"},
    }.items():
        assert " ".join(kind for (kind,) in life(days, found, name)) == kinds
    unknown = [each for each in found if "EvtTp/Prtry/Id" in each and "OrdrId" not in each]
    assert [(each["EvtTp/Prtry/Id"], each["SubmitgNtty"]) for each in unknown] == [("RJCX", LEI)]
    assert {each.get("IndctvAuctnVol/Unit") for each in found} == {None, "20", "5"}


def test_a_past_day_has_the_identifiers_of_that_day(days):
    def named(day):
        found, _ = rts24(days, "--symbol", "AAPL", "--session", "CLIENT1", day=day)
        orders = [each for each in found if "OrdrId" in each]
        return {(each["FinInstrm/Id"], each["SubmitgNtty"]) for each in orders}

    assert named(DAY) == {(ISIN, LEI)}
    assert named("2030-01-03") == {(NEW_ISIN, NEW_LEI)}
    found, _ = rts24(days, day="2030-01-03")
    assert life(days, found, "GTC", "DtOfRct", "InstrData/RmngQty/Unit") == [("PARF", DAY, "6")]


def test_the_file_says_what_it_lacks_and_text_stays_text(days):
    _, notes = rts24(days)
    assert ("OrderBook", {"id": "AAPL", "isin": ISIN, "name": 'A & "B" <plc>'}) in notes
    assert lacks(notes).keys() == {
        *(("ClntId", "CLIENT2"), ("ExctgPrsn", "CLIENT2"), ("TradgCpcty", "CLIENT2")),
        *(("ClntId", "FIRM1 4711"), ("SubmitgNtty", "FIRM2"), ("record", "<&>")),
    }
    assert days.with_name("orders.xml").stat().st_mode & 0o077 == 0


def test_an_export_without_an_isin_or_a_mic_is_refused(config):
    orders = "CLIENT1 buy 1 AAPL at 99.00 as A", "CLIENT1 buy 1 MSFT at 99.00 as M"
    log = StoredLog(location_of(config), *orders)
    set_identifiers(log, 20300102, ("instrument", "AAPL", "isin", ISIN))
    set_identifiers(log, 20300103, ("exchange", "", "mic", "XMPL"))
    log.store()
    with pytest.raises(ExitWith, match="no MIC on 2030-01-02"):
        rts24(config, "--incomplete")
    set_identifiers(log, 20300102, ("exchange", "", "mic", "XMPL"))
    log.store()
    with pytest.raises(ExitWith, match="no ISIN of MSFT"):
        rts24(config)
    with pytest.raises(ExitWith, match="needs a record"):
        rts24(config, day="2030-01-01")
    assert not [path for path in config.parent.iterdir() if "orders" in path.name]
    assert lacks(rts24(config, "--incomplete")[1])["record", "MSFT"] == 1


def test_a_compressed_file_has_the_same_records_and_its_checksum_is_printed(days):
    path = days.with_name("orders.xml.gz")
    said = run(days, "export", "rts24", "--day", DAY, "--output", path)
    assert said["sha256"] == hashlib.sha256(path.read_bytes()).hexdigest()
    assert read_rts24(gzip.decompress(path.read_bytes()))[0] == rts24(days)[0]


def test_short_codes_are_resolved_as_of_the_entry_and_can_be_erased(days, tmp_path, monkeypatch):
    def client(day):
        found, _ = rts24(days, day=day)
        return life(days, found, "GTC", "ClntId/LEI", "ClntId/Prsn/Id", "ExctgPrsn/Clnt")[0][1:]

    monkeypatch.setattr(
        "replicated_exchange.cluster.machine.system.time_ns", lambda: ns(f"{DAY} 08:00")
    )
    person, file = "SE197001011233", tmp_path / "codes.csv"
    file.write_text(f"Code;Kind;Identity\r\n4711;national_id;{person}\r\n77;algorithm;VWAP\r\n")
    assert run(days, "short-codes", "import", "FIRM1", file, "--from", DAY)["codes"] == 2
    run(days, "short-codes", "add", "FIRM1", 4711, "lei", CLIENT_LEI, "--from", "2030-01-03")
    run(days, "short-codes", "add", "FIRM2", 4711, "lei", NEW_LEI, "--from", DAY)
    assert client(DAY) == client("2030-01-03") == (None, person, "NORE")
    data = configuration.load(days).data_dir
    holders = [path for path in data.rglob("*.db*") if person.encode() in path.read_bytes()]
    assert holders == [data / "short-codes" / "short-codes.db"]
    assert run(days, "short-codes", "erase", "FIRM1", 4711, "--yes") == {"erased": 2}
    assert person.encode() not in holders[0].read_bytes()
    assert client(DAY) == (None, None, "NORE")
    assert [row["code"] for row in run(days, "short-codes", "list", "FIRM1")] == ["77"]


@pytest.mark.parametrize(
    ("line", "sentence"),
    [
        (f"5,lei,{LEI[:-1]}0", "wrong check digits"),
        ("2,algorithm,X", "reserved"),
        ("1.23457E+11,algorithm,X", "a spreadsheet has rounded"),
        ("5,concat,DE19701301JOHN#DOE##", "date of birth"),
        ("5,name,John", "one of lei"),
        ("4,algorithm,Y", "twice"),
    ],
)
def test_one_wrong_line_refuses_a_file_of_short_codes(config, tmp_path, line, sentence):
    file, register = tmp_path / "codes.csv", tmp_path / "codes.db"
    file.write_text(f"code,kind,identity\n4,algorithm,X\n{line}\n")
    with pytest.raises(ConfigError, match=f"line 3.*{sentence}"):
        run(config, "short-codes", "import", "FIRM1", file, "--short-codes", register)
    assert not register.exists()


def test_only_a_reset_for_a_restore_keeps_the_register(tmp_path):
    for name in ("node-1", "short-codes"):
        (tmp_path / name).mkdir()
    assert to_be_reset(tmp_path, for_restore=True) == [tmp_path / "node-1"]
    assert tmp_path / "short-codes" in to_be_reset(tmp_path)


def test_a_wrong_place_for_the_register_is_refused(config, tmp_path):
    add = "short-codes", "add", "FIRM1", "77", "algorithm", "VWAP"
    with pytest.raises(ExitWith, match="not on this machine"):
        run(config, *add)
    store = StoredLog(Location(tmp_path / "store.db"), "wait 1").store().location.path
    for path, sentence in ((config, "not a database"), (store, "another kind of database")):
        with pytest.raises(ExitWith, match=sentence):
            run(config, *add, "--short-codes", path)


def test_the_fields_of_an_order_count_before_the_defaults_of_its_session(config):
    log = two_days(location_of(config))
    memos = {
        "DEA": f"528=R|1724=5|448={CLIENT_LEI}|447=N|452=3|448=77|447=P|452=122|2594=2|2595=N|",
        "MM": "528=P|529=5|448=0|452=3|448=TWAP<1>|447=D|452=12|2594=4|2595=Y|",
        "LP": "1724=1|2594=2|2595=Y|448=1|452=3|448=8|447=P|452=12|",
    }
    for name, memo in memos.items():
        order = "CLIENT1", 0, "", name, "AAPL", BUY, 2, 0, 1, 95_0000, None
        log.apply((CommandKind.ENTER_ORDER, *order, f"F{memo}".replace("|", "\x01").encode()))
    log.store()
    run(config, "short-codes", "add", "FIRM1", "77", "algorithm", "VWAP", "--from", DAY)
    found, notes = rts24(config, day="2030-01-03")
    flags = "TradgCpcty", "DrctElctrncAccs", "LqdtyPrvsnActvty"
    parties = "ClntId/LEI", "ClntId/XcptnId", "InvstmtDcsnPrsn/Algo", "ExctgPrsn/Algo"
    assert [life(config, found, name, *flags, *parties)[0][1:] for name in memos] == [
        ("MTCH", "true", "false", CLIENT_LEI, None, "VWAP", None),
        ("DEAL", "false", "true", None, None, None, "TWAP<1>"),
        ("AOTC", "false", "true", None, "AGGR", None, None),
    ]
    assert lacks(notes)["ExctgPrsn", "FIRM1 8"] == lacks(notes)["InvstmtDcsnPrsn", "CLIENT1"] == 1


def test_the_cat_extract_has_the_orders_and_trades_of_the_store(days):
    header, *events = cat(days)
    assert (header["events"], "cannot be submitted" in header["form"]) == (len(events), True)
    assert [row["examples"] for row in header["lacks"] if row["field"] == "senderIMID"] == [
        ["FIRM2"]
    ]
    of = defaultdict(list)
    for each in events:
        of[each["type"], each["actionType"]].append(each)
    sql = "SELECT order_id, first_cl_ord_id FROM orders WHERE day = 20300102 AND order_id > 0"
    accepted = {int(each["orderID"]): each for each in of["MEOA", "NEW"]}
    names = {order_id: each["routedOrderID"] for order_id, each in accepted.items()}
    assert names == dict(select(location_of(days), sql))
    sql = "SELECT match_number, quantity, price, buy_order_id, sell_order_id FROM trades"
    trades = []
    for each in of["MEOT", "NEW"]:
        sides = [*each["buyDetails"], *each["sellDetails"]]
        ids = [int(side["orderID"]) for side in sides]
        assert [side["orderKeyDate"] for side in sides] == [
            accepted[n]["orderKeyDate"] for n in ids
        ]
        trades.append((int(each["tradeID"]), each["quantity"], each["price"] * 10_000, *ids))
    assert trades == select(location_of(days), f"{sql} WHERE day = 20300102 ORDER BY 1")
    (bust,) = of["MEOT", "COR"]
    (trade,) = (each for each in of["MEOT", "NEW"] if each["firmROEID"] == bust["firmROEID"])
    assert bust == trade | {
        **{"actionType": "COR", "cancelFlag": True, "seqNum": bust["seqNum"]},
        "cancelTimestamp": "20300102T120000.000000001",
    }
    assert max(Counter((x["firmROEID"], x["actionType"]) for x in events).values()) == 1
    assert [x["orderID"] for x in of["MEOCR", "NEW"]] == [id_of(days, "GTC")]
    assert [each["initiator"] for each in of["MEOC", "NEW"]] == ["C", "F"]
    stop = accepted[int(id_of(days, "STPL"))]
    assert (stop["side"], stop["price"]) == ("SS", Decimal("98.5"))
    assert stop["handlingInstructions"] == {"STOP": 99}
    one_sided = [each for each in cat(days, "--firm", "FIRM2") if each["type"] == "MEOT"]
    assert {(x["sideDetailsInd"], "buyDetails" in x) for x in one_sided} == {("SELL", False)}


def test_an_export_says_so_if_the_store_starts_late(config):
    log = StoredLog(location_of(config), "CLIENT1 buy 9 AAPL at 99.00 as OLD")
    first = log.end
    set_identifiers(log, 20300102, ("instrument", "AAPL", "isin", ISIN))
    set_identifiers(log, 20300102, ("exchange", "", "mic", "XMPL"))
    log.more("CLIENT2 sell 4 AAPL at 99.00 as NEW").store(after=first)
    found, notes = rts24(config)
    assert life(config, found, "OLD", "DtOfRct", "Prty/TmStmp") == [("PARF", None, None)]
    assert (lacks(notes)["DtOfRct", ""], lacks(notes)["TradgPhs", "AAPL"]) == (1, 3)
    assert any("lacks the earlier events" in each.get("text", "") for _, each in notes)


def test_execution_quality_of_a_worked_example(config):
    """The example of docs/records/reports.md."""
    StoredLog(
        location_of(config),
        *("CLIENT1 buy 100 AAPL at 99.90 as BID gtc", "CLIENT2 sell 100 AAPL at 100.10 as ASK gtc"),
        *("end of day", "at 2030-01-03 10:00", "trading all TRADING"),
        "CLIENT2 sell 50 AAPL at 100.00 as HIDDEN hidden",
        "CLIENT2 sell 100 AAPL at 100.20 as FAR",
        *("at 2030-01-03 10:02", "CLIENT1 buy 200 AAPL market as TAKER"),
        *("CLIENT1 buy 5 NOPE market as REJECTED", "CLIENT1 cancel BID by C: sell AAPL"),
    ).store()
    (row,) = run(config, "report", "quality", "--day", "2030-01-03")["execution_quality"]
    assert {name: value if name == "symbol" else float(value) for name, value in row.items()} == {
        **{"symbol": "AAPL", "orders": 3, "shares": 350, "filled_shares": 300},
        **{"fill_rate": 0.857143, "measured_shares": 200, "quoted_spread": 0.2},
        **{"effective_spread": 0.2, "effective_bps": 20, "improved": 0.25, "improvement": 0.1},
        **{"outside": 0.25, "at_once": 0.666667, "within_minute": 0.666667, "seconds_to_fill": 40},
    }
    with pytest.raises(click.BadParameter, match="not one of day"):
        run(config, "report", "quality", "--by", "hour")


def test_a_bust_does_not_lower_the_shares_that_were_ordered(config):
    StoredLog(
        location_of(config),
        *("CLIENT1 buy 300 AAPL at 100.00 as BID", "CLIENT2 sell 100 AAPL at 100.00 as S1"),
        *("bust 1", "CLIENT2 sell 50 AAPL at 100.00 as S2"),
    ).store()
    for name in ("quality", "fill-rate"):
        found = run(config, "report", name, "--day", DAY, "--account", "ACC1")
        (row,) = found["execution_quality" if name == "quality" else "fill_rate"]
        assert (row["shares"], row["filled_shares"]) == (300, 50)


# --- five random days ---


@pytest.fixture(scope="module", params=DATABASES)
def history(request, tmp_path_factory):
    url = postgres_url(request) if request.param == "postgres" else ""
    return write(Location(tmp_path_factory.mktemp("s") / "store.db", url), random_history())


def answer(location, question, selection=None, **values):
    values["selection"] = selection or Selection()
    return list(questions.answer(location, question, values))[1:]


def test_the_rebuilt_quotes_are_those_of_the_feed(history):
    """The feed's book comes from the events Book*, of which the store knows nothing."""
    symbols, shown, expected = {}, defaultdict(dict), {}
    for seq, _, event in events_of(random_history()):
        event = decode(event)  # noqa: PLW2901
        symbol = getattr(event, "symbol", None) or symbols.get(getattr(event, "stock_locate", 0))
        book, number = shown[symbol], getattr(event, "order_reference_number", 0)
        match event.kind:
            case EventKind.INSTRUMENT_ADDED:
                symbols[event.stock_locate] = symbol
            case EventKind.ORDER_ACCEPTED:
                left = [(side == BUY, price) for side, shares, price in book.values() if shares]
                bid = max((price for is_bid, price in left if is_bid), default=0)
                expected[seq] = bid, min((price for is_bid, price in left if not is_bid), default=0)
            case EventKind.BOOK_ADDED:
                book[number] = [event.side, event.quantity, event.price]
            case EventKind.BOOK_REPLACED:
                side, *_ = book.pop(event.original_reference_number)
                book[event.new_reference_number] = [side, event.quantity, event.price]
            case EventKind.BOOK_DELETED:
                del book[number]
            case EventKind.BOOK_REDUCED:
                book[number][1] -= event.canceled_qty
            case EventKind.BOOK_EXECUTED:
                book[number][1] -= event.quantity
            case EventKind.ORDER_EXECUTED if event.liquidity == 1:
                book[number][1] -= event.last_qty
    books, found = defaultdict(quality.Quotes), {}
    for record in answer(history, "order_records"):
        if record.origin.order_id > 0 and record.kind != EventKind.CANCEL_REJECTED:
            books[record.symbol].take(record)
        if record.kind == EventKind.ORDER_ACCEPTED and record.phase == TradingState.TRADING:
            found[record.event_seq] = books[record.symbol].arrival[2:]
    assert found == {seq: expected[seq] for seq in found}
    assert sum(0 < bid < ask for bid, ask in found.values()) > 100


def test_fill_rates_are_those_of_the_other_report(history):
    ours = answer(history, "execution_quality", by=["symbol"])
    theirs = answer(history, "fill_rate", by=["symbol"], time_zone="UTC")
    assert [row[:5] for row in ours] == [
        (row[0], row[1] - row[2], *row[7:10]) for row in theirs if row[1] > row[2]
    ]


def test_records_do_not_depend_on_what_the_reader_remembers(history, monkeypatch):
    whole = answer(history, "order_records")
    assert [Record.from_json(each) for each in json.loads(json.dumps(whole))] == whole
    middle = whole[len(whole) * 3 // 4].time_ns
    monkeypatch.setattr(records, "REMEMBERED_ORDERS", 3)
    later = answer(history, "order_records", Selection(middle))
    assert later == [each for each in whole if each.time_ns >= middle]


def test_any_record_can_be_written(history):
    whole = answer(history, "order_records")
    listed = {each.symbol for each in whole if each.kind == EventKind.ORDER_ACCEPTED}
    rows = [("instrument", symbol, "isin", 1, ISIN) for symbol in listed]
    directory = Directory(Identifiers([*rows, ("exchange", "", "mic", 1, "XMPL")]), lambda *_: None)
    file = Rts24(directory)
    body = "".join(file.lines(whole))
    found, _ = read_rts24(file.head(0, ns(DAY), 0) + body + file.tail(0, []))
    assert len(found) == sum(each.symbol in listed for each in whole)
    kinds = Counter(json.loads(line)["type"] for line in Cat(directory).lines(whole))
    (counts,) = select(history, "SELECT (SELECT count(*) FROM trades), count(*) FROM busts")
    assert kinds["MEOT"] == counts[0] + counts[1] // 2


def test_an_open_order_keeps_its_attributes_when_its_day_is_removed(tmp_path):
    log = StoredLog(Location(tmp_path / "store.db"), "wait 1")
    for name, lasts in (("DAY", TimeInForce.DAY), ("GTC", TimeInForce.GTC)):
        order = "CLIENT1", 0, "", name, "AAPL", BUY, 2, int(lasts), 1, 95_0000, None
        log.apply((CommandKind.ENTER_ORDER, *order, b"F1724=5\x01526=second\x01"))
    log.more("end of day", "at 2030-01-03 10:00", "trading all TRADING").store()
    list(retention.removal(log.location, 20300103))
    sql = "SELECT cl_ord_id, origination FROM order_attributes LEFT JOIN orders USING (event_seq)"
    assert select(log.location, sql) == [("GTC", 5)]
    sql = "SELECT cl_ord_id, fields FROM fix_fields LEFT JOIN orders USING (event_seq)"
    assert select(log.location, sql) == [("GTC", '{"526":"second"}')]


def test_an_order_of_the_midpoint_book_is_named_and_displays_nothing(config):
    log = StoredLog(location_of(config), "wait 1")
    log.apply((CommandKind.STATE_OPENING, False))
    set_identifiers(
        log, 20300101, ("exchange", "", "mic", "XMPL"), ("instrument", "AAPL", "isin", ISIN)
    )
    log.more("at 2030-01-02 10:00", "midpoint book AAPL on")
    log.more("CLIENT1 buy 100 AAPL at 99.90 as DARK midpoint-book")
    log.store()
    (record,) = (each for each in rts24(config)[0] if "OrdrId" in each)
    assert record["OrdrClssfctn/OrdrTp"] == "LIMIT_MIDPOINT_BOOK"
    _, new = cat(config)
    assert (new["handlingInstructions"], new["displayQty"]) == ({"M": True}, 0)
