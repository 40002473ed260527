"""One FIX session for several accounts, in a whole exchange."""

from __future__ import annotations

import tomllib
from contextlib import asynccontextmanager

import pytest
from support.spare_lab import COPIES as SPARE_COPIES
from support.spare_lab import spare_lab
from support.web_lab import web_lab

from replicated_exchange.clients.fix_client import FixClient, new_order_single
from replicated_exchange.cluster.codec import OPERATE, encode_batch, pack_commands
from replicated_exchange.cluster.replication.replica import Replica
from replicated_exchange.cluster.replication.upgrades import TooNew, Upgrades
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import resolved
from replicated_exchange.exchange.config.process_table import DROP_COPY
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.harness.local import wait_for
from replicated_exchange.oms.commands import CommandKind as Kind

ACCOUNTS = "".join(
    f'[[accounts]]\naccount = "{name}"\nfirm = "{firm}"\n'
    for name, firm in (("HOUSE", "BROKER"), ("ANN", "BROKER"), ("BOB", "BROKER"), ("EVE", "OTHER"))
)
SESSION = '[[fix_sessions]]\ncomp_id = "DESK"\naccount = "HOUSE"\naccounts = ["ANN", "BOB"]\n'
COPIES = """
[[drop_copy_sessions]]
comp_id = "OF_ANN"
accounts = ["ANN"]
[[drop_copy_sessions]]
comp_id = "OF_FIRM"
firms = ["BROKER"]
"""
MORE = ACCOUNTS + SESSION + COPIES


class Client:
    def __init__(self, address, comp_id):
        self.reports = []
        self.fix = FixClient(address, comp_id, self._take)

    def _take(self, message, received_ns):
        if message.msg_type == "8":
            self.reports.append((message.get(11), message.get(1), message.get(150)))

    async def order(self, name, account="", side="1", price="99.00", symbol="AAPL"):
        """Account(1) and ExecType(150) of the first answer."""
        named = [(1, account)] if account else []
        self.fix.send("D", [*new_order_single(name, symbol, side, 10, price), *named])
        await wait_for(lambda: any(each[0] == name for each in self.reports), name, 20)
        return next(each[1:] for each in self.reports if each[0] == name)

    async def hears(self, *report):
        await wait_for(lambda: report in self.reports, str(report), 20)


@asynccontextmanager
async def logged_on(address, comp_id):
    client = Client(address, comp_id)
    await client.fix.start()
    try:
        yield client
    finally:
        await client.fix.stop()


def edit(exchange, old, new):
    source = exchange.config.source
    assert old in source.read_text()
    source.write_text(source.read_text().replace(old, new))


async def orders_on_the_web(lab, user, *expected):
    async def fits():
        answer = await lab.ask(user, "GET", "/v1/orders")
        assert answer.status == 200, answer.body
        orders = answer.body["orders"]
        return sorted((each["clientOrderId"], each["status"]) for each in orders) == [*expected]

    await wait_for(fits, f"{user.name} sees {expected}", 20)


@pytest.mark.parametrize(
    "way", [pytest.param(way, marks=getattr(pytest.mark, way)) for way in ("embedded", "processes")]
)
async def test_each_reader_gets_the_orders_of_its_accounts(tmp_path, way):
    async with web_lab(tmp_path, more=MORE, with_pages=True, tls=way == "embedded") as lab:
        addresses = lab.exchange.config.addresses
        ann, house = await lab.add_user("ann", "ANN"), await lab.add_user("hal", "HOUSE")
        async with (
            logged_on(addresses.fix[0], "DESK") as desk,
            logged_on(addresses.drop_copy, "OF_ANN") as of_ann,
            logged_on(addresses.drop_copy, "OF_FIRM") as of_firm,
        ):
            assert await desk.order("h") == ("HOUSE", "0")
            assert await desk.order("e", "EVE") == ("EVE", "8")
            assert await desk.order("a1", "ANN", price="100.00") == ("ANN", "0")
            assert await desk.order("b1", "BOB", "2", "100.00") == ("BOB", "0")
            assert await desk.order("b2", "BOB") == ("BOB", "0")
            assert await desk.order("a2", "ANN", symbol="NONE") == ("ANN", "8")
            assert await desk.order("a3", "ANN") == ("ANN", "0")
            await of_ann.hears("a3", "ANN", "0")
            await of_firm.hears("a3", "ANN", "0")
            assert of_firm.reports == desk.reports
            assert of_ann.reports == [each for each in desk.reports if each[1] == "ANN"]

        of_ann = ("a1", "FILLED"), ("a2", "REJECTED"), ("a3", "OPEN")
        await orders_on_the_web(lab, ann, *of_ann)
        await orders_on_the_web(lab, house, ("h", "OPEN"))
        bob = await lab.add_user("bob", "BOB")  # the gateway now lists BOB's orders of the session
        await orders_on_the_web(lab, bob, ("b1", "FILLED"), ("b2", "OPEN"))
        await lab.exchange.kill("gateway-web-1")
        await lab.exchange.restart("gateway-web-1")
        await wait_for(lab.listens, "the gateway is back", 30)
        await orders_on_the_web(lab, ann, *of_ann)

        async def recorded(*words):
            found = await lab.verb("report", "orders", *words)
            return sorted((row["name"], row["account"]) for row in found["orders"])

        assert await recorded("--account", "ANN") == [(name, "ANN") for name, _ in of_ann]
        assert await recorded("--account", "EVE") == []
        assert len(await recorded("--session", "DESK")) == 7


@pytest.mark.embedded
@pytest.mark.parametrize("partitions", [1, 2])
async def test_the_file_changes_the_list_while_the_session_trades(tmp_path, partitions):
    async with web_lab(tmp_path, more=ACCOUNTS + SESSION, partitions=partitions) as lab:
        exchange = lab.exchange
        async with logged_on(exchange.config.addresses.fix[0], "DESK") as desk:
            for symbol in ("AAPL", "NVDA"):
                assert await desk.order(symbol, "BOB", symbol=symbol) == ("BOB", "0")
            edit(exchange, '["ANN", "BOB"]', '["ANN"]')
            assert "fix_sessions.accounts: DESK" in await exchange.output("config", "apply")
            assert await desk.order("b", "BOB") == ("BOB", "0")
            applied = await exchange.output("config", "apply", "--changes")
            assert applied == "changed accounts of sessions: DESK\n"
            for symbol in ("AAPL", "NVDA"):
                await desk.hears(symbol, "BOB", "4")
            assert await desk.order("c", "BOB") == ("BOB", "8")

            edit(exchange, '["ANN"]', '["*"]')
            await exchange.output("config", "apply")
            await exchange.output("accounts", "add", "CAT", "--firm", "BROKER", "--type", "house")
            assert await desk.order("d", "CAT", symbol="NVDA") == ("CAT", "0")
            desk.fix.send("AF", [(584, "cat"), (585, 7), (1, "CAT")])
            await desk.hears("d", "CAT", "I")
            assert "already has everything" in await exchange.output("config", "apply")


@pytest.mark.embedded
async def test_all_of_the_firm_never_means_a_firm_that_the_file_does_not_name(tmp_path):
    async with web_lab(tmp_path, more=ACCOUNTS + SESSION.replace('"ANN", "BOB"', '"*"')) as lab:
        exchange = lab.exchange
        async with logged_on(exchange.config.addresses.fix[0], "DESK") as desk:
            await exchange.output("accounts", "move", "HOUSE", "OTHER")
            await exchange.output("config", "apply")
            assert await desk.order("e", "EVE") == ("EVE", "8")
            await exchange.output("config", "apply", "--changes")
            assert await desk.order("a", "ANN") == ("ANN", "0")


@pytest.mark.embedded
async def test_the_spare_of_a_drop_copy_has_the_same_accounts(tmp_path):
    async with spare_lab(tmp_path, more=MORE) as lab:
        desk, reader = await lab.member("DESK"), await lab.member("OF_ANN", DROP_COPY)
        for is_first in (True, False):
            for account in ("BOB", "ANN"):
                await lab.answered(desk, name := desk.order("1", 10, "99", (1, account)))
            await lab.answered(reader, name)
            if is_first:
                await lab.check_stores("OF_ANN", SPARE_COPIES)
                await lab.lose_machine(SPARE_COPIES)
        assert [each.get(1) for each in reader.messages] == ["ANN", "ANN"]


@pytest.mark.embedded
async def test_sessions_add_takes_further_accounts(tmp_path):
    async with web_lab(tmp_path, more=ACCOUNTS) as lab:
        exchange, add = lab.exchange, ("sessions", "add", "DESK", "--account", "HOUSE")
        await exchange.output("accounts", "add", "CAT", "--firm", "BROKER", "--type", "house")
        assert "own firm BROKER" in await exchange.refusal(*add, "--accounts", "EVE", code=2)
        added = await exchange.output(*add, "--accounts", "ANN,CAT")
        assert added.startswith("DESK trades for account HOUSE, and for ANN, CAT\n")
        async with logged_on(exchange.config.addresses.fix[0], "DESK") as desk:
            assert await desk.order("c", "CAT") == ("CAT", "0")
            assert await desk.order("b", "BOB") == ("BOB", "8")
        assert "already has everything" in await exchange.output("config", "apply")


@pytest.mark.embedded
@pytest.mark.parametrize("tls", [False, True], ids=["plain", "with roles"])
async def test_a_file_that_names_another_own_account_does_not_stop_the_orders(tmp_path, tls):
    async with web_lab(tmp_path, more=ACCOUNTS + SESSION, tls=tls) as lab:
        exchange = lab.exchange
        await exchange.terminate("gateway-fix")
        edit(exchange, 'comp_id = "DESK"\naccount = "HOUSE"', 'comp_id = "DESK"\naccount = "ANN"')
        exchange.config = exchange.config.reloaded()
        await exchange.start_only("gateway-fix")
        async with logged_on(exchange.config.addresses.fix[0], "DESK") as desk:
            assert await desk.order("h") == ("HOUSE", "0")


@pytest.mark.parametrize(
    ("old", "new", "problem"),
    [
        ('"BOB"]', '"EVE"]', "'EVE' belongs to firm OTHER"),
        ('"BOB"]', '"CAT"]', "'CAT' is not one of"),
        ('"BOB"]', '"*"]', "the only entry"),
        ('"BOB"]', '"ANN"]', "twice"),
        ('["ANN"]', '["CAT"]', "OF_ANN.accounts"),
        ('["ANN"]', '["ANN"]\nfirms = ["BROKER"]', "together with"),
    ],
)
def test_a_wrong_list_is_refused(tmp_path, old, new, problem):
    text = f"ouch_users = []\n{MORE}"
    assert resolved(tomllib.loads(text), tmp_path).session_accounts == {"DESK": ("ANN", "BOB")}
    with pytest.raises(ConfigError, match=problem):
        resolved(tomllib.loads(text.replace(old, new)), tmp_path)


def upgrades_under(rules):
    replica = Replica(ExchangeService())
    replica.apply(1, 1, encode_batch(1, [], rules))
    return Upgrades(replica, None, None)


def test_a_list_needs_the_finished_upgrade():
    given = pack_commands([(OPERATE, "ann", "", (int(Kind.SET_SESSION_ACCOUNTS), "DESK", ("*",)))])
    assert upgrades_under(8).admitted(given, 1) == given
    with pytest.raises(TooNew, match=r"needs rules 8.*upgrade --finish"):
        upgrades_under(7).admitted(given, 1)


@pytest.mark.parametrize(("rules", "fields"), [(5, 8), (7, 9), (8, 10)])
def test_older_nodes_get_a_cancel_without_its_account(rules, fields):
    cancel = int(Kind.CANCEL_ORDER), "DESK", 1, "b", "a", "AAPL", 1, "", b"F", "ANN"
    admitted = upgrades_under(rules).admitted(pack_commands([cancel]), 1)
    assert admitted == pack_commands([cancel[:fields]])
