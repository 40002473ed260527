"""The exports name the people who gave an order, a replace or a cancel, as of that moment."""

import json

import click
import pytest
from export_lab import (
    ISIN,
    LEI,
    read_rts24,
    register_of_release,
    run,
    set_identifiers,
    stopped_exchange,
)
from support.embedded import embedded_exchange
from support.stored_log import StoredLog
from support.web_lab import WebLab
from test_exports import cat, check_facets, lacks, life, location_of, rts24

from replicated_exchange.cluster.server.http_library import aiohttp
from replicated_exchange.exchange.commands.options import ExitWith
from replicated_exchange.exchange.config import file as configuration
from replicated_exchange.harness.local import WITH_POST_TRADE, WITH_WEB
from replicated_exchange.matching.types import BUY, SELL
from replicated_exchange.oms.accounts.margin import US_RULES
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.posttrade.exports import records
from replicated_exchange.posttrade.exports.code_changes import Intent, change_for
from replicated_exchange.posttrade.exports.short_codes import FILE_NAME, Entry, open_short_codes

ANN, BOB, EVE = "SE197001011233", "PL44051401359", "ES12345678Z"
WHO = "InvstmtDcsnPrsn/Prsn/Id", "ExctgPrsn/Prsn/Id", "ExctgPrsn/Algo"


@pytest.fixture
def config(tmp_path, refusing_ports):
    config = stopped_exchange(tmp_path, refusing_ports)
    people = [
        Entry("FIRM1", code, 20300101, "national_id", who)
        for code, who in (("12", ANN), ("13", BOB), ("14", "SE197001011234"))
    ]
    algorithm = Entry("FIRM1", "77", 20300101, "algorithm", "VWAP")
    register_of_release(configuration.load(config).data_dir / FILE_NAME, *people, algorithm)
    return config


@pytest.fixture
def log(config):
    log = StoredLog(location_of(config), "wait 1")
    log.apply((Kind.STATE_OPENING, False))
    set_identifiers(
        log,
        20300101,
        *(("exchange", "", "mic", "XMPL"), ("instrument", "AAPL", "isin", ISIN)),
        *(("firm", "FIRM1", "lei", LEI), ("firm", "FIRM1", "imid", "2:ONE")),
        *(("session", "CLIENT1", "decision", "12"), ("session", "CLIENT1", "execution", "13")),
    )
    return log.more("trading AAPL TRADING")


def executed_by(code):
    return f"F448={code}\x01447=P\x01452=12\x01".encode()


def enter(log, name, memo=b""):
    log.apply(
        (Kind.ENTER_ORDER, "CLIENT1", 0, "", name, "AAPL", BUY, 2, 0, 10, 95_0000, None, memo)
    )


@pytest.mark.parametrize(("side", "mark"), [("buy", 40_0000), ("short", 160_0000)])
def test_a_liquidation_is_the_order_of_the_exchange(config, log, side, mark):
    other = "buy" if side == "short" else "short"
    log.more("trading all CLOSED", "end of day")
    log.apply((Kind.START_LEDGER, 0, (("ACC1", 2, 5_500_0000), ("ACC2", 3, 10**12))))
    log.more("trading all TRADING")
    log.apply((Kind.SET_MARGIN_RULES, *US_RULES._replace(liquidates=1, call_deadline_s=0)))
    log.more(
        f"CLIENT2 {other} 100 AAPL at 100.00 as A", f"CLIENT1 {side} 100 AAPL at 100.00 as OWN"
    )
    log.apply((Kind.SET_MARK, "AAPL", mark, True))
    log.more(f"CLIENT2 {side} 100 AAPL at {mark // 10_000}.00 as B", *["tick 2"] * 5).store()
    found, notes = rts24(config)
    keys = "SubmitgNtty", "OrdrClssfctn/OrdrTp", *WHO
    assert life(config, found, "OWN", *keys)[0] == ("NEWO", LEI, "LIMIT", ANN, BOB, None)
    forced = [each for each in found if each.get("InvstmtDcsnPrsn/Algo")]
    assert {tuple(map(each.get, keys)) for each in forced} == {
        (None, "LIMIT_LIQUIDATION", None, None, "EXCHANGE-LIQUIDATION")
    }
    assert lacks(notes)["SubmitgNtty", "ACC1"] == len(forced)
    events = cat(config)
    new = next(each for each in events if each.get("orderID") == forced[0]["OrdrId"])
    assert (new["type"], new["atsOrderType"]) == ("MENO", ["LIMIT", "LIQUIDATION"])
    assert not {"routedOrderID", "senderIMID"} & new.keys()


@pytest.mark.slow
def test_a_liquidation_fits_the_schema(config, log):
    from python_iso20022.auth.auth_113_001_01.models import Auth11300101  # noqa: PLC0415
    from xsdata.formats.dataclass.parsers import XmlParser  # noqa: PLC0415

    test_a_liquidation_is_the_order_of_the_exchange(config, log, "buy", 40_0000)
    check_facets(XmlParser().from_path(config.with_name("orders.xml"), Auth11300101))


@pytest.mark.parametrize("remembered", [0, 100])
def test_each_request_names_its_own_person(config, log, monkeypatch, remembered):
    monkeypatch.setattr(records, "REMEMBERED_ORDERS", remembered)

    def replace(name, old, price, *more):
        log.apply(
            (Kind.REPLACE_ORDER, "CLIENT1", 0, name, old, "AAPL", BUY, 2, 0, 10, price, *more)
        )

    enter(log, "A", executed_by(77))
    replace("B", "A", 94_0000)
    replace("X", "B", 94_0001, None, "", executed_by(13))
    log.more("CLIENT2 sell 1 AAPL at 94.00 as S")
    replace("C", "B", 93_0000, None, "", executed_by(12))
    log.more("CLIENT2 sell 1 AAPL at 93.00 as T")
    for name, side in (("Y", SELL), ("D", BUY)):
        log.apply((Kind.CANCEL_ORDER, "CLIENT1", 0, name, "C", "AAPL", side, "", executed_by(13)))
    log.store()
    by_algorithm, by_ann, by_bob = (ANN, None, "VWAP"), (ANN, ANN, None), (ANN, BOB, None)
    assert life(config, rts24(config)[0], "A", *WHO) == [
        *(("NEWO", *by_algorithm), ("REME", *by_algorithm), ("RJRP", *by_bob)),
        *(("PARF", *by_algorithm), ("REME", *by_ann), ("PARF", *by_ann)),
        *(("RJCX", *by_bob), ("CAME", *by_bob)),
    ]


def test_an_order_that_is_older_than_the_store_takes_no_defaults(config, log):
    enter(log, "A", executed_by(77))
    before = log.end
    rows = ("exchange", "", "mic", "XMPL"), ("instrument", "AAPL", "isin", ISIN)
    set_identifiers(log, 20300101, *rows, ("session", "CLIENT1", "execution", "3"))
    log.more("CLIENT1 cancel A by C: buy AAPL").store(after=before)
    assert life(config, rts24(config)[0], "A", "ExctgPrsn/Clnt") == [("CAME", None)]


def test_a_stored_national_id_that_fails_is_a_gap_and_a_new_one_is_refused(config, log):
    enter(log, "A", executed_by(14))
    log.store()
    register = configuration.load(config).data_dir / FILE_NAME
    of_release = register.read_bytes()
    found, notes = rts24(config)
    assert life(config, found, "A", WHO[1]) == [("NEWO", "SE197001011234")]
    assert lacks(notes)["a valid ExctgPrsn", "FIRM1 14"] == 1
    assert register.read_bytes() == of_release
    for wrong in ("SE197001011234", "PL44051401358"):
        with pytest.raises(click.UsageError, match=f"no national id of {wrong[:2]}"):
            run(config, "short-codes", "add", "FIRM1", 15, "national_id", wrong)
    run(config, "short-codes", "add", "FIRM1", 15, "national_id", "GBAB123456C")
    assert len(run(config, "short-codes", "list")) == 5


def test_the_store_knows_which_parties_a_firm_has_named(config, log):
    enter(log, "A")
    log.apply((Kind.CANCEL_ORDER, "CLIENT1", 0, "C", "A", "AAPL", BUY, "", executed_by(77)))
    log.store()
    uses = log.answer("named_parties", firm="FIRM1", from_date=20300101)[1:]
    assert [(each[1], "77" in each[2]) for each in uses] == [("CLIENT1", False), ("", True)]
    assert log.answer("named_parties", firm="FIRM2", from_date=20300101)[1:] == []


@pytest.mark.parametrize(
    ("intent", "date", "holders"),
    [
        (Intent.NEW_HOLDER, 0, "AABBX"),
        (Intent.CORRECTION, 0, "AAXXX"),
        (Intent.CORRECTION, 2, "AXBBB"),
        (Intent.CORRECTION, 4, "AABXX"),
    ],
)
def test_a_change_reaches_only_the_days_that_it_means(tmp_path, intent, date, holders):
    def entry(date, identity):
        return Entry("F", "5", date, "algorithm", identity)

    with open_short_codes(tmp_path / "codes.db", writes=True) as codes:
        codes.add([entry(1, "A"), entry(3, "B"), entry(4, "B")])
        codes.add(change_for(codes, entry(date, "X"), intent, (4, 50)).entries)
        moments = (1, 9), (2, 9), (3, 9), (4, 49), (4, 50)
        assert "".join(codes.find("F", "5", *each).value for each in moments) == holders
        assert not change_for(codes, entry(date, "X"), Intent.UNSTATED, (4, 60)).entries
        assert [each.identity for each in codes.entries()].count("B") == 2


@pytest.mark.embedded
async def test_an_identity_that_orders_have_used_changes_only_on_request(tmp_path):
    async with (
        embedded_exchange(tmp_path / "x", WITH_WEB | WITH_POST_TRADE) as exchange,
        aiohttp.ClientSession() as http,
    ):
        lab, file = WebLab(exchange, http), tmp_path / "codes.csv"

        def verb(line, *more):
            return run(exchange.config.source, *line.split(), *more)

        def deliver(identity, *more):
            file.write_text(f"code,kind,identity\n12,national_id,{identity}\n")
            return verb("short-codes import FIRM1", file, *more)["changed"]

        async def order():
            asked = {"symbol": "AAPL", "side": "BUY", "quantity": 7, "price": "100.00"}
            assert (await lab.ask(user, "POST", "/v1/orders", asked)).status == 201

        def named():
            verb("export rts24 --day today --output", tmp_path / "o.xml")
            found = read_rts24((tmp_path / "o.xml").read_text())[0]
            return [each[WHO[1]] for each in found if "OrdrId" in each]

        user = await lab.add_user("ann", "ACC1")
        verb("reference exchange --mic XMPL")
        verb("reference session web-ACC1 --execution 12")
        for symbol in (each.symbol for each in exchange.config.instruments):
            verb(f"reference instrument {symbol} --isin {ISIN}")
        assert [deliver(EVE), deliver(ANN)] == [[], ["12"]]
        await order()
        assert deliver(ANN) == []
        with pytest.raises(ExitWith, match="code 12, which orders have used"):
            deliver(BOB)
        deliver(BOB, "--new-holder")
        await order()
        assert (deliver(BOB), named()) == ([], [ANN, BOB])
        verb(f"short-codes add FIRM1 12 national_id {EVE} --correct --reason typo")
        assert named() == [ANN, EVE]
        history = verb("short-codes list --history")
        assert [(each["identity"], each["is_replaced"]) for each in history] == [
            *((EVE, True), (ANN, False), (BOB, True), (EVE, False))
        ]
        audit = verb("audit list --last 2")
        assert [each["action"] for each in audit] == [
            "compliance short-codes import FIRM1 12 --new-holder",
            "compliance short-codes add FIRM1 12 --correct",
        ]
        assert not any(each in json.dumps(audit) for each in (ANN, BOB, EVE))
