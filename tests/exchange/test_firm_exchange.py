"""A risk user, removed clients and a moved account on a running exchange with roles."""

from __future__ import annotations

import asyncio
import re
from pathlib import Path
from typing import Any

import pytest
from support.typing_operator import Operator, refused
from support.web_lab import Key, WebLab, web_lab

from replicated_exchange.clients.fix_client import FixClient, FixClientError, new_order_single
from replicated_exchange.clients.ouch_client import LoginRejected, OuchClient
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.checks.stored_configuration import held_on_this_machine
from replicated_exchange.exchange.config.differences import differences
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.config.settings import client_tls, node_addresses
from replicated_exchange.harness.deadlines import strict
from replicated_exchange.harness.local import wait_for
from replicated_exchange.oms.events.users import TO_WEB_GATEWAYS

ACCOUNTS = "".join(
    f'\n[[accounts]]\naccount = "{name}"\nfirm = "{firm}"\n'
    for name, firm in (("N1", "NORTH"), ("N2", "NORTH"), ("S1", "SOUTH"))
)
FIX = '\n[[fix_sessions]]\ncomp_id = "NFIX"\naccount = "N1"\n'
OUCH = '\n[[ouch_users]]\nusername = "NOUCH"\naccount = "N1"\n'
COPIES = "".join(
    f'\n[[drop_copy_sessions]]\ncomp_id = "{firm}COPY"\nfirms = ["{firm}"]\n'
    for firm in ("NORTH", "SOUTH")
)
KILL = "/v1/firm/kill-switch"


class Members:
    """The clients of firms NORTH and SOUTH."""

    def __init__(self, lab: WebLab) -> None:
        self.lab, self.config = lab, lab.exchange.config
        self.source: Path = self.config.source
        self.verb = Operator(self.source)
        self.heard: dict[str, list[Any]] = {}
        self.clients: list[Any] = []

    async def ask(self, key: Key, method: str, path: str, body: Any = None, status=200) -> Any:
        reply = await self.lab.ask(key, method, path, body)
        assert reply.status == status, reply.body
        return reply.body

    async def fix(self, name: str) -> FixClient:
        addresses = self.config.addresses
        address = addresses.drop_copy if name.endswith("COPY") else addresses.fix[0]
        heard = self.heard[name] = []
        client = FixClient(
            address, name, lambda each, _: heard.append(each), reconnect=False, reset_numbers=True
        )
        self.clients.append(client)
        await client.start(strict(20))
        return client

    async def ouch(self, gateway: int = 0) -> OuchClient:
        client = OuchClient([self.config.addresses.ouch[gateway]], "NOUCH", lambda *_: None)
        self.clients.append(client)
        await client.start(strict(20))
        return client

    async def buy(self, client: FixClient, name: str) -> Any:
        """The first report of a GTC order."""
        client.send("D", new_order_single(name, "AAPL", "1", 10, "99.00", time_in_force="1"))
        return (await self.until(lambda: self.reports(client.comp_id, name)))[0]

    def reports(self, reader: str, name: str) -> list[Any]:
        return [each for each in self.heard[reader] if each.get(11) == name]

    async def until(self, condition: Any) -> Any:
        return await wait_for(condition, "the clients have heard of it", 30)

    def edit(self, old: str, new: str) -> None:
        text = self.source.read_text()
        assert old in text
        self.source.write_text(text.replace(old, new))

    def differences(self) -> list[str]:
        config = load(self.source)
        return differences(config, held_on_this_machine(config))


async def a_risk_user_runs_the_firm(members: Members, rita: Key, fix: FixClient) -> None:
    ask = members.ask
    members.verb("risk set NORTH --firm --max-day-loss 5000")
    await members.buy(fix, "A")
    own = {"maxDayLoss": "2000.50", "maxGrossValue": "1980", "reason": "a quiet day"}
    await ask(rita, "PATCH", "/v1/firm/limits", own)
    firm = await ask(rita, "GET", "/v1/firm")
    limits = {each.pop("name"): [*each.values()] for each in firm["limits"]}
    assert limits["maxDayLoss"] == ["2000.50", "5000.00", None, "2000.50", "0.00", 0]
    assert limits["maxGrossValue"] == ["1980.00", None, None, "1980.00", "990.00", 50]
    listed = await ask(rita, "GET", "/v1/firm/accounts?limit=1")
    assert (firm["accounts"], listed["total"], listed["cursor"]) == (2, 2, "N1")
    assert listed["accounts"][0]["sessions"][0] == {
        "session": "NFIX",
        "isConnected": True,
        "openOrders": 1,
    }
    for method, path, body, status, cause in (
        ("PATCH", "/v1/firm/limits", {"maxDayLoss": "5000.01"}, 403, "the exchange has set"),
        ("PATCH", "/v1/firm/limits", {"maxDayLoss": "94,99"}, 422, "is not an amount"),
        ("PATCH", "/v1/firm/limits", {"maxLong": 5}, 422, "maxLong"),
        ("PATCH", "/v1/firm/accounts/S1/limits", {"maxLong": 5}, 404, "NORTH has no account S1"),
        ("GET", "/v1/firm/accounts/S1", None, 404, "NORTH has no account S1"),
        ("POST", KILL, {"scope": "firm", "name": "SOUTH"}, 404, "your firm is NORTH"),
        ("POST", KILL, {"scope": "session"}, 422, "name is missing"),
        ("POST", "/v1/orders", {"symbol": "AAPL"}, 403, "rita is a risk user"),
        ("GET", "/v2/account", None, 403, "rita is a risk user"),
    ):
        assert cause in (await ask(rita, method, path, body, status))["detail"]
    assert (await ask(rita, "POST", KILL, {"scope": "firm"}))["canceledOrders"] == 1
    assert "firm NORTH" in (await members.buy(fix, "B")).get(58)
    assert "Your firm has set firm NORTH to halted" in [m.get(148) for m in members.heard["NFIX"]]
    assert members.verb("reinstate --firm NORTH")["status"] == "halted"
    await ask(rita, "POST", KILL, {"scope": "firm", "status": "active"})
    audit = [row for row in members.verb("audit list") if row["operator"] == "rita"]
    assert [row["reason"] for row in audit] == ["a quiet day", "", ""]
    assert audit[1]["action"] == "kill-switch --firm NORTH --status halted --as firm"
    assert len((await ask(rita, "GET", "/v1/firm/actions"))["actions"]) == 3
    assert KILL in (await ask(rita, "GET", "/v1/openapi.json"))["paths"]
    tls, nodes = client_tls(members.config, "gateway-fix"), node_addresses(members.config)
    with pytest.raises(admin.Unreachable, match="for the role web"):
        await admin.ask_leader(nodes, "firm", TO_WEB_GATEWAYS, "rita", 1, "firm", tls=tls)


async def an_account_changes_its_firm(members: Members, rita: Key, fix: FixClient) -> None:
    await members.buy(fix, "C")
    await members.until(lambda: members.reports("NORTHCOPY", "C"))
    with refused("there is no firm SUOTH"):
        members.verb("accounts move N1 SUOTH")
    members.verb("risk restrict NORTH --firm MSFT")
    members.edit('"N1"\nfirm = "NORTH"', '"N1"\nfirm = "SOUTH"')
    assert "`exchange config apply --changes`" in members.differences()[0]
    (moved,) = members.verb("apply --changes")["moved_accounts"]
    assert (moved["firm"], moved["orders"]) == ("SOUTH", 1)
    assert [row["symbol"] for row in moved["kept_statuses"]] == ["MSFT"]
    await members.ask(rita, "GET", "/v1/firm/accounts/N1", status=404)
    await members.buy(fix, "D")
    await members.until(lambda: members.reports("SOUTHCOPY", "D"))
    assert not members.reports("NORTHCOPY", "D")
    last = members.verb("accounts move N2 SOUTH")
    assert (last["old_firm"], last["revoked_users"]) == ("NORTH", ["rita"])
    assert members.verb("apply")["accounts_not_moved"] == ["N2"]
    members.verb("accounts move N2 NORTH --new-firm")
    await members.ask(rita, "GET", "/v1/firm", status=401)


async def new_limits_report_their_breach_action(members: Members, rob: Key) -> None:
    """N2 of NORTH buys from S1, and each keeps an order for 10 shares."""
    for name, account, side, price in (("nina", "N2", "BUY", 90), ("sam", "S1", "SELL_SHORT", 110)):
        members.verb(f"accounts type {account} house")
        trader = await members.lab.add_user(name, account)
        for limit in (100, price):
            order = {"symbol": "AAPL", "side": side, "quantity": 10, "price": f"{limit}.00"}
            await members.ask(trader, "POST", "/v1/orders", order, 201)
    low = {"maxNetValue": "500", "breachAction": "kill"}
    answer = await members.ask(rob, "PATCH", "/v1/firm/limits", low)
    assert (answer["breachStatus"], answer["canceledOrders"]) == ("halted", 1)
    assert "firm NORTH has reached a limit" in answer["text"]
    done = members.verb("risk set S1 --max-net-value 500 --breach-action kill")
    assert (done["breach_status"], done["canceled_orders"]) == ("halted", 1)


async def removed_clients_are_logged_out(members: Members, fix: FixClient, copy: FixClient) -> None:
    ouch = await members.ouch()
    members.edit(FIX + OUCH + COPIES, "")
    assert re.search("NFIX.*NOUCH.*can trade until", members.differences()[0])
    copied = members.source.with_name("copy.toml")
    copied.write_text(re.sub("(?m)^data_dir = .*", 'data_dir = "none"', members.source.read_text()))
    from_afar = Operator(copied)("apply")
    assert from_afar["sessions_not_removed"] == ["NFIX", "NOUCH"]
    assert from_afar["drop_copies_not_removed"] == ["NORTHCOPY", "SOUTHCOPY"]
    done = members.verb("apply")
    assert (done["removed_sessions"], done["canceled_orders"]) == (["NFIX", "NOUCH"], 2)
    assert done["gateways"]["gateway-drop-copy"]["removed"] == ["NORTHCOPY", "SOUTHCOPY"]
    await members.until(lambda: fix.disconnects and copy.disconnects and ouch._task.done())
    for client in (fix, copy):
        assert "has removed this session" in client.last_logout_text
    assert members.differences() == []
    for name in ("NFIX", "SOUTHCOPY"):
        with pytest.raises((FixClientError, TimeoutError)):
            await members.fix(name)
    for gateway in range(len(members.config.addresses.ouch)):
        with pytest.raises(LoginRejected):
            await members.ouch(gateway)
    members.source.write_text(members.source.read_text() + FIX)
    assert members.verb("apply")["sessions"] == ["NFIX"]
    assert (await members.buy(await members.fix("NFIX"), "E")).get(150) == "0"


@pytest.mark.quick
@pytest.mark.embedded
async def test_a_firm_and_its_members(tmp_path: Path) -> None:
    async with web_lab(tmp_path, tls=True, more=ACCOUNTS + FIX + OUCH + COPIES) as lab:
        members = Members(lab)
        shown = members.verb("users add rita --role risk --firm NORTH")
        rita = Key("rita", shown["key_id"], shown["secret"], shown["password"])
        ann = await lab.add_user("ann", "N1")
        await members.ask(ann, "POST", KILL, {"scope": "firm"}, 403)
        assert members.verb("users list")[0]["firm"] == "NORTH"
        try:
            fix, _, copy = [await members.fix(n) for n in ("NFIX", "NORTHCOPY", "SOUTHCOPY")]
            await a_risk_user_runs_the_firm(members, rita, fix)
            await an_account_changes_its_firm(members, rita, fix)
            await removed_clients_are_logged_out(members, fix, copy)
        finally:
            stops = (client.stop() for client in members.clients)
            await asyncio.gather(*stops, return_exceptions=True)
        shown = members.verb("users add rob --role risk --firm NORTH")
        rob = Key("rob", shown["key_id"], shown["secret"], shown["password"])
        await new_limits_report_their_breach_action(members, rob)
        members.verb("users revoke rob")
        await members.ask(rob, "POST", KILL, {"scope": "firm"}, 401)
    assert members.differences() == [], "the folder of a stopped node has the changes"
