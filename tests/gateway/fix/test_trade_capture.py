"""Trade capture at real nodes. The stories of trade_capture.txt have the messages."""

import pytest
from fix_script import ScriptPlayer
from support.fake_cluster import FakeReader, at_once
from support.spare_lab import COPIES, GATEWAYS, NODES, spare_lab

from replicated_exchange.cluster.codec import Refusal
from replicated_exchange.cluster.errors import ClientRefused
from replicated_exchange.cluster.gaps import Gaps
from replicated_exchange.cluster.reader import Extent, Position, ReadBatch
from replicated_exchange.exchange.config.process_table import DROP_COPY
from replicated_exchange.exchange.connections.http_client import reload_gateway
from replicated_exchange.gateway.fix.application.dialects import DIALECTS
from replicated_exchange.gateway.fix.capture import search, service
from replicated_exchange.gateway.fix.capture.messages import report_body
from replicated_exchange.oms.events import OrderExecutedAway
from replicated_exchange.protocols.fix_dictionary import FIX44


def ask(member, request_id, *fields):
    member.client.send("AD", [(568, request_id), (569, 0), *fields])


def of_request(member, request_id, msg_type):
    return [e for e in member.messages if e.msg_type == msg_type and e.get(568) == request_id]


def captured(member, request_id):
    return [each.get(571) for each in of_request(member, request_id, "AE")]


def fills(member):
    return [e.get(17) for e in member.messages if e.msg_type == "8" and e.get(150) == "F"]


async def outcome(lab, member, request_id, number=2):
    """The answer that follows the acceptance of a request, or a later one."""
    await lab.until(lambda: len(of_request(member, request_id, "AQ")) >= number)
    return of_request(member, request_id, "AQ")[number - 1]


async def trade(lab, seller, buyer, count):
    before = len(fills(buyer))
    for _ in range(count):
        seller.order("2", 1)
        buyer.order("1", 1)
    await lab.until(lambda: len(fills(buyer)) == len(fills(seller)) == before + count)


@pytest.mark.embedded
async def test_no_trade_is_missed_or_doubled_while_trading_goes_on_and_nodes_die(
    tmp_path, monkeypatch
):
    monkeypatch.setattr(service, "PIECE", 7)
    monkeypatch.setattr(search, "NEAR_EVENTS", 10)
    async with spare_lab(tmp_path) as lab:
        seller, buyer = await lab.member("CLIENT1"), await lab.member("CLIENT2")
        desk = await lab.member("RISK1", DROP_COPY)
        await trade(lab, seller, buyer, 30)
        for number in range(4):
            for each in (seller, buyer, desk):
                ask(each, f"s{number}", (263, 1))
            await trade(lab, seller, buyer, 10)
        for name in NODES:  # the leader, and the node that the updates come from
            await lab.exchange.kill(name)
            await lab.exchange.leading_node()
            await trade(lab, seller, buyer, 5)
            await lab.exchange.start_only(name)
            await lab.exchange.wait_until_whole()

        await lab.until(lambda: len(fills(desk)) == 170)
        for each in (seller, buyer, desk):
            for name in ("s0", "s1", "s2", "s3"):
                await lab.until(lambda e=each, n=name: len(captured(e, n)) >= len(fills(e)))
                assert captured(each, name) == fills(each)
                reports = of_request(each, name, "AE")
                snapshot = [one for one in reports if one.get(325) is None]
                assert 0 < len(snapshot) < len(reports)
                assert (await outcome(lab, each, name)).get(748) == str(len(snapshot))
            assert not any(map(FIX44.validate, each.messages))
        assert {e.get(115) for e in of_request(desk, "s0", "AE")} == {"CLIENT1", "CLIENT2"}
        assert {e.get(115) for e in of_request(seller, "s0", "AE")} == {None}
        await lab.check_stores("CLIENT1")
        await lab.check_stores("RISK1", COPIES)

        before = captured(seller, "s0")
        await lab.lose_machine()
        await lab.until(
            lambda: lab.exchange.running[lab.serving()].service.gateway._fix.counters.logons == 2
        )
        await seller.client.wait_logged_on()
        ask(seller, "again")
        await outcome(lab, seller, "again")
        assert captured(seller, "again") == captured(seller, "s0") == before


@pytest.mark.embedded
async def test_a_snapshot_waits_for_a_client_that_does_not_read(tmp_path, monkeypatch):
    monkeypatch.setattr(service, "PIECE", 5)
    monkeypatch.setattr(service, "_BACKLOG_MAX", 10)
    monkeypatch.setattr(service, "_SNAPSHOT_READERS", 1)
    async with spare_lab(tmp_path, {}, *GATEWAYS) as lab:
        slow, other = await lab.member("CLIENT1", heartbeat_s=30), await lab.member("CLIENT2")
        await trade(lab, slow, other, 40)
        session = lab.exchange.running[lab.serving()].service.gateway._fix.sessions["CLIENT1"]
        session.connection.pause_writing()
        for number in range(service.MAX_OPEN_REQUESTS + 1):
            ask(slow, f"r{number}")
        await lab.until(lambda: session.fix.backlog > service.MAX_OPEN_REQUESTS)
        ask(other, "quick")
        assert (await outcome(lab, other, "quick")).get(748) == "40"
        assert session.fix.backlog < 25

        session.connection.resume_writing()
        for number in range(service.MAX_OPEN_REQUESTS):
            await outcome(lab, slow, f"r{number}")
            assert captured(slow, f"r{number}") == fills(slow)
        assert (await outcome(lab, slow, "r8", 1)).get(58).startswith("8 requests are open")
        ask(slow, "later")
        assert (await outcome(lab, slow, "later")).get(748) == "40"


@pytest.mark.embedded
async def test_a_drop_copy_gets_only_its_accounts_until_its_scope_changes(tmp_path):
    table = '[[drop_copy_sessions]]\ncomp_id = "RISK2"\naccounts = ["{}"]\n'
    async with spare_lab(tmp_path, {}, more=table.format("ACC2")) as lab:
        seller, buyer = await lab.member("CLIENT1"), await lab.member("CLIENT2")
        await trade(lab, seller, buyer, 1)
        desk, whole = await lab.member("RISK2", DROP_COPY), await lab.member("RISK1", DROP_COPY)
        for each in (desk, whole):
            ask(each, "s", (263, 1))
            await outcome(lab, each, "s")
        await trade(lab, seller, buyer, 1)
        await lab.until(lambda: len(captured(whole, "s")) == 4 and len(captured(desk, "s")) >= 2)
        assert captured(desk, "s") == fills(buyer)

        path = lab.exchange.config.source
        path.write_text(path.read_text().replace(table.format("ACC2"), table.format("ACC1")))
        await reload_gateway(lab.folder(lab.serving(COPIES)))
        ended = await outcome(lab, desk, "s", 3)
        assert (ended.get(750), "changed the scope" in ended.get(58)) == ("2", True)
        await trade(lab, seller, buyer, 1)
        await lab.until(lambda: len(captured(whole, "s")) == 6)
        assert len(captured(desk, "s")) == 2


def test_a_subscription_that_the_nodes_refuse_says_so_and_can_start_again(tmp_path, monkeypatch):
    batches, refusals = FakeReader.batches, [ClientRefused("lost", Refusal.OTHER_HISTORY)]

    def refuse_once(reader, after, until):
        if until is None and refusals:
            raise refusals.pop()
        return batches(reader, after, until)

    monkeypatch.setattr(FakeReader, "batches", refuse_once)
    order = "55=AAPL|38=1|40=2|44=100|60=20240102-09:30:00"
    lines = ["-> 35=A|34=1|98=0|108=30"]
    lines += [f"-> 35=AD|34={seq}|568=s|569=0|263=1" for seq in (2, 3)]
    lines += [f"-> 35=D|34={3 + side}|11={side}|54={side}|{order}" for side in (1, 2)]
    output = "\n".join(ScriptPlayer(tmp_path).play(lines))
    assert output.count("750=2|55=[N/A]|58=The subscription has ended") == 1
    assert output.count("|325=Y|") == 2


@pytest.mark.parametrize("version", ["FIX.4.4", "FIX.5.0SP2"])
def test_a_routed_fill_has_its_venue_and_its_rebate_but_no_match_number(version):
    values = dict.fromkeys(OrderExecutedAway._fields[:-4], 0) | {"terms": (), "venue": "XNAS"}
    values |= {"symbol": "AAPL", "side": 1, "last_qty": 5, "last_price": 1_000_000, "fee": -150}
    fill = OrderExecutedAway(**{**values, "link": ()})
    body = report_body(fill, 7, 0, 20240102, DIALECTS[version]).replace("\x01", "|")
    assert "|32=5|31=100.00|30=XNAS|" in body
    assert "|12=-0.015|13=3|" in body
    assert "|880=" not in body


class Log:
    """Event n has the time n. A restore has skipped the numbers from 1,000,001 to 10**12."""

    RESUMED, LAST = 10**12, 10**12 + 10**8

    def __init__(self):
        self.probes = 0

    async def gaps(self):
        return Gaps([(10**6, self.RESUMED)])

    async def batches(self, after, until):
        (await self.gaps()).check_event(after.number)
        self.probes += 1
        number = self.RESUMED if 10**6 <= after.number < self.RESUMED else after.number + 1
        yield ReadBatch(0, number, [], Position(number=number), 0)


@pytest.mark.parametrize("time_ns", [1, 700_000, 10**9, Log.RESUMED + 5 * 10**7, 2 * 10**12])
def test_the_search_for_a_time_skips_the_earlier_events(time_ns):
    log = Log()
    start = at_once(search.find_start(log, Extent(1, Position(number=log.LAST)), time_ns, 0))
    skipped_through = min(time_ns - 1, log.LAST)
    assert (start.after <= skipped_through or start.after == 0, start.kept_from_ns) == (True, None)
    assert at_once(log.gaps()).count(start.after, skipped_through) <= search.NEAR_EVENTS
    assert log.probes < 30
