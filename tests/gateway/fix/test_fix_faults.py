"""The faults of a test exchange, as a client on a real socket sees them."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager

import pytest
from fix_socket import COMP_IDS, DEADLINE_S, kill, settings_for, until
from support.fake_cluster import FakeCluster

from replicated_exchange import native
from replicated_exchange.cluster.machine import system
from replicated_exchange.gateway.faults import PENDING_MAX
from replicated_exchange.gateway.fix.server import FixGateway, Purpose
from replicated_exchange.gateway.outage import expire_stale
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import TradingState
from replicated_exchange.oms.faults import COUNTERPARTY, COUNTERPARTY_SESSION, Fault
from replicated_exchange.protocols.fix import FixDecoder, FixEncoder, format_utc_timestamp

pytestmark = pytest.mark.embedded


ORDER = "55=AAPL|54=1|38=100|40=2|44=100.00|21=1|60={now}"
CANCEL = "55=AAPL|54=1|38=100|60={now}"


class Client:
    """Sends what it is told, and does nothing by itself."""

    def __init__(self, version):
        self.next_out = 1
        self._version = version
        self._encoder = FixEncoder(version, "CLIENT1", "EXCH")

    async def log_on(self, address, heartbeat_s=30):
        self._reader, self.writer = await asyncio.open_connection(*address)
        self.decoder, self._unread = FixDecoder(), []
        self.send("A", f"98=0|108={heartbeat_s}")
        return await self.gets("35=A")

    def send(self, msg_type, body, seq=None):
        now = format_utc_timestamp(system.time_ns())
        body = f"{body}|".format(now=now).replace("|", "\x01") if body else ""
        self.writer.write(self._encoder.encode(msg_type, body, seq or self.next_out, now))
        self.next_out += seq is None

    async def next(self):
        """The next message; None at the end of the connection."""
        while not self._unread:
            data = await asyncio.wait_for(self._reader.read(1 << 16), DEADLINE_S)
            if not data:
                self.writer.close()
                return None
            self._unread += self.decoder.feed(data)
        return self._unread.pop(0)

    async def gets(self, fields):
        """The next message has these fields; `43=` means that it lacks the tag."""
        message, wanted = await self.next(), dict(each.split("=") for each in fields.split("|"))
        assert message is not None, f"the connection has ended before {fields}"
        assert {tag: message.get(int(tag)) or "" for tag in wanted} == wanted, message
        return message

    async def enters(self, name):
        self.send("D", f"11={name}|{ORDER}")
        return await self.gets(f"35=8|11={name}|39=0|43=")

    async def has_nothing_more(self):
        self.send("1", "112=END")
        await self.gets("35=0|112=END")


class Lab:
    def __init__(self, folder, version):
        self.cluster = FakeCluster(COMP_IDS, clock_ns=system.time_ns, is_automatic=True)
        rows = (), (tuple(COUNTERPARTY),), (tuple(COUNTERPARTY_SESSION),)
        self.cluster.apply((CommandKind.ADD_REFERENCE_DATA, *rows))
        self.client = Client(version)
        self._folder = folder

    async def start(self, kind=Purpose.TEST_EXCHANGE):
        self.gateway = FixGateway(
            settings_for(self._folder), cluster=self.cluster.client, purpose=kind
        )
        await self.gateway.start()

    def provoke(self, *values, target="CLIENT1", **more):
        self.cluster.apply((CommandKind.PROVOKE, target, *Fault(*values, **more)))
        self.cluster.run()

    def faults(self, place=0):
        rows = self.gateway._fix.session_facts()[place]["faults"]
        return [(row["state"], row["result"]) for row in rows]

    def entered(self):
        return [each[4] for each in self.cluster.commands if each[0] == CommandKind.ENTER_ORDER]


@asynccontextmanager
async def a_lab(folder, version="FIX.4.4", kind=Purpose.TEST_EXCHANGE, heartbeat_s=30):
    lab = Lab(folder, version)
    await lab.start(kind)
    await lab.client.log_on(lab.gateway.address, heartbeat_s)
    try:
        yield lab, lab.client
    finally:
        lab.client.writer.close()
        await lab.gateway.close()


@pytest.mark.parametrize(
    ("version", "variant", "code", "answer"),
    [
        ("FIX.4.4", "", 3, "35=8|150=8|39=8|103=3"),
        ("FIX.4.4", "", -1, "35=8|39=8|103=99"),
        ("FIX.4.2", "", 15, "35=8|20=0|39=8|103=0"),
        ("FIX.4.4", "business", 4, "35=j|372=D|380=4"),
        ("FIX.4.2", "business", 7, "35=j|380=0"),
        ("FIX.4.4", "session-level", 0, "35=3|372=D|373=0"),
        ("FIX.4.4", "session-level", -1, "35=3|373=99"),
        ("FIX.4.2", "session-level", -1, "35=3|373="),
    ],
)
async def test_the_next_orders_are_rejected(tmp_path, version, variant, code, answer):
    async with a_lab(tmp_path, version) as (lab, client):
        lab.provoke("reject", variant, 2, code, "order", "Not today")
        for name in "abc":
            client.send("D", f"11={name}|{ORDER}")
        for _ in "ab":
            await client.gets(f"{answer}|58=Not today")
        await client.gets("35=8|11=c|39=0")
        assert lab.entered() == ["c"]
        assert lab.faults() == [("done", "message 3 is rejected")]


@pytest.mark.parametrize(
    ("subject", "msg_type", "body", "response_to", "done"),
    [("cancel", "F", CANCEL, 1, 4), ("replace", "G", ORDER.replace("38=100", "38=70"), 2, 5)],
)
async def test_a_rejected_change_reports_the_true_state_of_its_order(
    tmp_path, subject, msg_type, body, response_to, done
):
    async with a_lab(tmp_path) as (lab, client):
        lab.provoke("reject", "", 1, 2, subject, "Busy")
        order_id = (await client.enters("a")).get(37)
        lab.provoke("fill", amount=40)
        await client.gets("35=8|150=F|32=40")
        client.send(msg_type, f"11=b|41=a|{body}")
        await client.gets(f"35=9|11=b|41=a|37={order_id}|39=1|434={response_to}|102=2|58=Busy")
        client.send(msg_type, f"11=c|41=a|{body}")
        await client.gets(f"35=8|11=c|150={done}|14=40")


async def test_a_delay_keeps_the_order_of_requests_while_heartbeats_go_on(tmp_path):
    async with a_lab(tmp_path) as (lab, client):
        lab.provoke("delay", amount=600_000)
        client.send("D", f"11=a|{ORDER}")
        client.send("F", f"11=b|41=a|{CANCEL}")
        await client.has_nothing_more()
        assert lab.entered() == []
        lab.provoke("clear")
        await client.gets("35=8|11=a|39=0")
        await client.gets("35=8|11=b|39=4")
        lab.provoke("delay", amount=150)
        begun_ns = system.time_ns()
        await client.enters("c")
        assert system.time_ns() - begun_ns >= 150_000_000


async def test_more_delayed_orders_than_the_gateway_holds_all_arrive_before_the_logout(tmp_path):
    async with a_lab(tmp_path) as (lab, client):
        lab.provoke("delay", amount=50)
        for number in range(250):
            client.send("D", f"11={number}|{ORDER}")
        client.send("5", "")
        for number in range(250):
            await client.gets(f"35=8|11={number}|39=0")
        await client.gets("35=5")


async def test_a_killed_gateway_asks_for_a_delayed_order_and_has_no_faults(tmp_path):
    async with a_lab(tmp_path) as (lab, client):
        lab.provoke("delay", amount=600_000)
        lab.provoke("reject", amount=-1, subject="order")
        client.send("D", f"11=a|{ORDER}")
        await client.has_nothing_more()
        killed = lab.gateway
        kill(killed)
        client.writer.close()
        await lab.start()
        await client.log_on(lab.gateway.address)
        await client.gets("35=2|7=2|16=3")
        client.send("D", f"43=Y|122={{now}}|11=a|{ORDER}", seq=2)
        await client.gets("35=8|11=a|39=0")
        assert lab.faults() == []
        killed._fix.is_abandoned = True
        await killed.close()


async def test_a_gap_of_heartbeats_is_healed_by_a_gap_fill(tmp_path):
    async with a_lab(tmp_path) as (lab, client):
        lab.provoke("gap", times=3)
        await client.gets("35=0|34=5")
        client.send("2", "7=2|16=4")
        await client.gets("35=4|34=2|43=Y|123=Y|36=5")
        await client.enters("a")


@pytest.mark.parametrize(("name", "variant", "garbled"), [("gap", "reports", 0), ("garble", "", 2)])
async def test_lost_and_garbled_reports_are_resent_intact(tmp_path, name, variant, garbled):
    async with a_lab(tmp_path) as (lab, client):
        lab.provoke(name, variant, 2)
        client.send("D", f"11=a|{ORDER}")
        client.send("D", f"11=b|{ORDER}")
        await client.gets("35=0|34=4")
        assert client.decoder.garbled == garbled
        client.send("2", "7=2|16=3")
        await client.gets("35=8|34=2|43=Y|11=a")
        await client.gets("35=8|34=3|43=Y|11=b")
        await client.enters("c")


async def test_the_exchange_loses_an_order_and_asks_for_it(tmp_path):
    async with a_lab(tmp_path) as (lab, client):
        lab.provoke("resend-request")
        client.send("D", f"11=a|{ORDER}")
        client.send("0", f"112={(await client.gets('35=1')).get(112)}")
        await client.gets("35=2|7=2|16=2")
        assert lab.entered() == []
        client.send("D", f"43=Y|122={{now}}|11=a|{ORDER}", seq=2)
        await client.gets("35=8|11=a|39=0")
        lab.provoke("resend-request", "received", 2)
        await client.gets("35=2|7=2|16=3")
        client.send("D", f"43=Y|122={{now}}|11=a|{ORDER}", seq=2)
        await client.has_nothing_more()
        assert lab.entered() == ["a"]


@pytest.mark.parametrize("variant", ["", "logout"])
@pytest.mark.parametrize("subject", ["", "order"])
async def test_a_disconnect_loses_no_order(tmp_path, variant, subject):
    async with a_lab(tmp_path) as (lab, client):
        lab.provoke("disconnect", variant, subject=subject, text="Bye" if variant else "")
        if subject:
            client.send("D", f"11=a|{ORDER}")
        if variant:
            await client.gets("35=5|58=Bye")
            client.send("5", "")
        assert await client.next() is None
        logon_seq = int((await client.log_on(lab.gateway.address)).get(34))
        assert logon_seq == 2 + bool(variant) + bool(subject)
        if subject:
            client.send("2", f"7={logon_seq - 1}|16={logon_seq - 1}")
            await client.gets("35=8|43=Y|11=a|39=0")
        await client.enters("b")
        assert lab.entered() == ["a", "b"][not subject :]


@pytest.mark.parametrize(("variant", "copy"), [("", "34=2|43=Y|97="), ("poss-resend", "34=3|97=Y")])
async def test_a_report_comes_twice_with_one_exec_id(tmp_path, variant, copy):
    async with a_lab(tmp_path) as (lab, client):
        lab.provoke("duplicate", variant)
        first = await client.enters("a")
        again = await client.gets(f"35=8|11=a|17={first.get(17)}|{copy}")
        assert again.get(122) == (None if variant else first.get(52))
        await client.enters("b")
        await client.has_nothing_more()


async def test_a_silent_exchange_sends_only_reports(tmp_path):
    async with a_lab(tmp_path, heartbeat_s=1) as (lab, client):
        lab.provoke("silence", amount=600)
        session = lab.gateway._fix.sessions["CLIENT1"].fix
        client.send("1", "112=ANYBODY")
        await client.enters("a")
        assert session.on_time(system.time_ns() + 60 * 10**9) is None
        await client.enters("b")
        lab.provoke("clear")
        lab.provoke("test-request")
        await client.gets("35=1")
        assert [state for state, _ in lab.faults()] == ["cleared", "done", "done"]


async def test_a_silence_ends_with_its_time_or_its_connection(tmp_path):
    async with a_lab(tmp_path) as (lab, client):
        lab.provoke("silence", amount=600)
        lab.provoke("disconnect")
        assert await client.next() is None
        await client.log_on(lab.gateway.address)
        await client.has_nothing_more()
        lab.provoke("silence", amount=1)
        await until(lambda: lab.faults()[-1][0] == "done", "the second has passed")
        await client.has_nothing_more()


@pytest.mark.parametrize(
    ("fault", "answer"), [(("fill", "next"), "39=0"), (("reject", "", 1, -1, "order"), "39=8")]
)
async def test_the_copy_of_an_earlier_days_order_leaves_a_fault_to_the_next_order(
    tmp_path, fault, answer
):
    async with a_lab(tmp_path) as (lab, client):
        lab.cluster.apply((CommandKind.END_DAY,))
        lab.cluster.apply((CommandKind.SET_TRADING_STATE, "", TradingState.TRADING, ""))
        lab.provoke(*fault)
        client.send("D", f"97=Y|11=old|{ORDER}".replace("{now}", "20200102-15:00:00"))
        await client.gets("35=8|11=old|150=I")
        old = "60=20200102-15:00:00|38=1|40=2"
        legs = f"11=a|67=1|55=AAPL|54=1|{old}|44=100|11=b|67=2|55=AAPL|54=2|{old}|44=105"
        client.send("E", f"97=Y|66=L1|394=3|1385=2|68=2|73=2|{legs}")
        assert "copy was not entered" in (await client.gets("35=j|379=L1|380=1")).get(58)
        assert lab.faults() == [("pending", "")]
        client.send("D", f"11=new|{ORDER}")
        await client.gets(f"35=8|11=new|{answer}")
        await until(lambda: lab.faults()[0][0] == "done", "the new order has met the fault")


async def test_orders_are_filled_in_part_and_in_full_and_canceled(tmp_path):
    async with a_lab(tmp_path) as (lab, client):
        lab.provoke("fill", "next", amount=30)
        await client.enters("a")
        await client.gets("35=8|11=a|150=F|39=1|32=30|31=100.00|151=70")
        await client.enters("b")
        lab.provoke("fill", subject="a")
        await client.gets("35=8|11=a|150=F|39=2|32=70|14=100")
        lab.provoke("cancel")
        await client.gets("35=8|11=b|41=|150=4|378=8|58=Canceled by the exchange")
        lab.provoke("fill", "next", amount=500)
        await client.enters("c")
        await until(lambda: lab.faults()[-1][0] == "refused", "the answer")
        assert [result for _, result in lab.faults()] == [
            "30 shares of order a are filled at 100.00",
            "70 shares of order a are filled at 100.00",
            "100 shares of order b are canceled",
            "order c has only 100 open shares",
        ]


def a_list(name):
    orders = "|".join(
        f"11={name}{side}|67={side}|55=AAPL|54={side}|60={{now}}|38=100|40=2|44={99 + side}.00"
        for side in (1, 2)
    )
    return f"66={name}|394=3|1385=2|68=2|73=2|{orders}"


@pytest.mark.parametrize(
    ("variant", "answer"),
    [("", "35=j|380=0"), ("business", "35=j|380=4"), ("session-level", "35=3")],
)
async def test_a_list_and_its_cancel_are_rejected_like_an_order(tmp_path, variant, answer):
    async with a_lab(tmp_path) as (lab, client):
        for subject, msg_type, body in (
            ("order", "E", a_list("a")),
            ("cancel", "K", "66=a|60={now}"),
        ):
            lab.provoke("reject", variant, 1, 4, subject, "Not today")
            client.send(msg_type, body)
            await client.gets(f"{answer}|372={msg_type}|58=Not today")
        assert [state for state, _ in lab.faults()] == ["done", "done"]
        client.send("E", a_list("a"))
        await client.gets("35=N|66=a|431=3")


async def test_the_next_fill_and_the_next_disconnect_meet_a_list(tmp_path):
    async with a_lab(tmp_path) as (lab, client):
        lab.provoke("fill", "next")
        client.send("E", a_list("a"))
        for fields in ("35=N", "11=a1|150=0", "11=a2|636=N", "11=a1|39=2", "11=a2|150=D"):
            await client.gets(fields)
        lab.provoke("disconnect", subject="order")
        client.send("E", a_list("b"))
        assert await client.next() is None
        assert [state for state, _ in lab.faults()] == ["done", "done"]


async def test_an_order_that_waits_through_an_outage_is_not_filled(tmp_path):
    async with a_lab(tmp_path) as (lab, client):
        lab.provoke("fill", "next")
        lab.cluster.is_automatic = False
        client.send("D", f"11=a|{ORDER}")
        await until(lambda: lab.gateway._cluster.pending, "it is submitted")
        lab.gateway._cluster.change_pending(expire_stale)
        lab.cluster.is_automatic = True
        lab.cluster.run()
        await client.gets("35=8|11=a|39=8")
        await until(lambda: lab.faults() == [("refused", "the exchange was unavailable")], "ended")


async def test_faults_of_one_session_are_bounded_and_leave_the_others_on_the_fast_path(tmp_path):
    async with a_lab(tmp_path) as (lab, client):
        counters, compiled = lab.gateway._fix.counters, int(native.IS_COMPILED)
        lab.provoke("gap", target="CLIENT2")
        assert lab.faults(1) == [("refused", "CLIENT2 is not logged on")]
        for _ in range(PENDING_MAX + 1):
            lab.provoke("reject", amount=-1, subject="order", target="CLIENT2")
        assert [state for state, _ in lab.faults(1)[-2:]] == ["pending", "refused"]
        await client.enters("a")
        assert (counters.compiled_in, counters.compiled_out) == (compiled, compiled)
        lab.provoke("reject", amount=-1, subject="cancel")
        await client.enters("b")
        lab.provoke("clear")
        await until(lambda: list(lab.gateway._fix.faults.active) == ["CLIENT2"], "no fault is left")
        await client.enters("c")
        assert (counters.compiled_in, counters.compiled_out) == (2 * compiled, 2 * compiled)


async def test_the_gateway_of_another_exchange_ignores_faults(tmp_path):
    async with a_lab(tmp_path, kind=Purpose.TRADING) as (lab, client):
        await client.enters("a")
        for name in ("disconnect", "fill", "cancel"):
            lab.provoke(name)
        await client.enters("b")
        await client.has_nothing_more()
        assert "faults" not in lab.gateway._fix.session_facts()[0]
