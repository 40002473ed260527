"""What the operations page shows and does, and what it refuses, over HTTP."""

from __future__ import annotations

import csv
from typing import Any

import pytest
from support.operations_lab import OperationsLab

from replicated_exchange.cluster.tools.admin import state_hash
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.gateway.http.errors import Code
from replicated_exchange.gateway.operations.overview import reason_in
from replicated_exchange.harness.local import wait_for
from replicated_exchange.marketdata.live_books import LiveBooks
from replicated_exchange.oms.accounts.limits import BreachAction
from replicated_exchange.oms.commands import BustTrade, CommandKind, EndDay

HALT = {"action": "halt", "symbol": "AAPL", "reason": "news"}
BUST = {"match": 999, "reason": "wrong"}
LIMITS = {"scope": "account", "name": "ACC2", "reason": "new member"}
KILL = {"scope": "firm", "name": "FIRM1", "status": "halted", "reason": "runaway"}


async def test_the_page_and_the_modules_that_it_shares_come_from_here(lab: OperationsLab) -> None:
    for path in ("/", "/main.js", "/operations.css", "/web/page/store.js", "/web/page/limits.js"):
        found = await lab.ask("", "GET", path)
        assert found.status == 200, path
        assert "default-src 'self'" in found.headers["Content-Security-Policy"]
    assert (await lab.ask("", "GET", "/reference/")).status == 404


async def test_only_people_without_an_account_log_in(lab: OperationsLab) -> None:
    found = await lab.log_in("olga")
    assert (found.status, found.body) == (200, {"user": "olga", "role": "operator"})
    assert {"HttpOnly", "SameSite=Strict"} <= set(found.headers["Set-Cookie"].split("; "))
    trader = await lab.web.add_user("ann")
    login = {"user": "ann", "password": trader.password}
    assert (await lab.ask("", "POST", "/v1/login", login)).body["code"] == Code.WRONG_PASSWORD
    at_gateway = {"user": "olga", "password": lab.passwords["olga"]}
    assert (await lab.web.ask(None, "POST", "/v1/login", at_gateway)).status == 401
    for path in ("/v1/overview", "/v1/names", "/v1/me"):
        refused = await lab.ask("", "GET", path)
        assert (refused.status, refused.headers["Content-Type"]) == (
            *(401, "application/problem+json"),
        )
        assert "log in" in refused.body["detail"]


async def test_the_state_of_the_exchange_is_shown(lab: OperationsLab) -> None:
    found = await lab.overview("vera")
    assert [node["node"] for node in found["nodes"]] == [1, 2, 3]
    assert sum(node["role"] == "leader" for node in found["nodes"]) == 1
    assert all(node["diskFreeBytes"] > 0 for node in found["nodes"])
    assert {each["name"] for each in found["gateways"]} == {
        *("gateway-fix", "gateway-ouch-1", "gateway-web-1"),
    }
    assert found["sessions"]["total"] >= 18
    assert found["market"]["total"] == len(found["market"]["rows"])
    assert found["limits"] == {"isCounted": True, "near": []}
    found = (await lab.ask("vera", "GET", "/v1/overview?find=aa")).body
    assert [row["symbol"] for row in found["market"]["rows"]] == ["AAPL"]
    names = (await lab.ask("vera", "GET", "/v1/names")).body
    assert "ACC1" in names["account"]
    assert {"CLIENT1", "OUCH1"} <= set(names["session"])


async def test_the_verbs_find_orders_and_trades(lab: OperationsLab) -> None:
    web = lab.web
    buyer, seller = await web.add_user("bea", "ACC3"), await web.add_user("sam", "ACC4")
    order = {"symbol": "INTC", "side": "BUY", "quantity": 30, "price": "99.50"}
    for name in ("=1+1", "second"):
        await web.ask(buyer, "POST", "/v1/orders", order | {"clientOrderId": name})
    for _ in range(2):
        await web.ask(seller, "POST", "/v1/orders", order | {"side": "SELL", "quantity": 10})
    listed = await web.verb("orders", "--account", "ACC3", "--limit", "1")
    [first] = listed.pop("orders")
    assert listed == {"total": 2, "is_complete": False}
    assert (first["name"], first["open"], first["price"]) == ("=1+1", 10, 995_000)
    [_, older] = (await web.verb("trades", "--symbol", "INTC"))["trades"]
    await web.act(BustTrade(CommandKind.BUST_TRADE, older["match_number"], "wrong"))

    lines = (await printed(lab, "trades", "--account", "ACC4", "--from", "00:00")).splitlines()
    assert [line.split()[-1] == "busted" for line in lines[-2:]] == [True, False]
    assert lines[-2].split()[3:7] == ["INTC", "10", "99.50", "ACC3"]
    history = await printed(lab, "orders", str(first["order_id"]), "--csv")
    assert [(row["step"], row["name"]) for row in csv.DictReader(history.splitlines())] == [
        (step, "'=1+1") for step in ("accepted", "executed", "executed", "busted")
    ]
    await web.ask(buyer, "DELETE", "/v1/orders")


async def printed(lab: OperationsLab, *arguments: str) -> str:
    done = await lab.web.exchange.command(*arguments)
    assert done.returncode == 0, done.stderr
    return done.stdout


async def test_an_action_is_seen_with_the_name_and_the_reason(lab: OperationsLab) -> None:
    done = await lab.ask("olga", "POST", "/v1/market", HALT)
    assert (done.status, done.body) == (200, {"text": "AAPL is halted", "change": None})
    found = await lab.overview()
    state = {row["symbol"]: row["state"] for row in found["market"]["rows"]}
    assert (state["AAPL"], state["MSFT"]) == ("HALTED", "TRADING")
    row = found["audit"][0]
    said = (row["operator"], row["action"], row["reason"])
    assert said == ("olga", "market halt AAPL", "news")
    resume = HALT | {"action": "resume", "reason": "news is out"}
    assert (await lab.ask("otto", "POST", "/v1/market", resume)).status == 200
    listed = await lab.web.verb("audit", "list", "--last", "2")
    assert [(one["operator"], one["action"], one["reason"]) for one in listed] == [
        said,
        ("otto", "market resume AAPL", "news is out"),
    ]


async def test_the_kill_switch_stops_a_firm_until_it_is_reinstated(lab: OperationsLab) -> None:
    firm = (await lab.ask("olga", "GET", "/v1/names")).body["firm"][0]
    kill = KILL | {"name": firm}
    done = await lab.ask("olga", "POST", "/v1/status", kill)
    assert done.body["text"] == f"firm {firm} is halted"
    stopped = {"scope": "firm", "name": firm, "symbol": "", "status": "HALTED"}
    assert (await lab.overview())["stopped"] == [stopped]
    done = await lab.ask("olga", "POST", "/v1/status", kill | {"status": "active"})
    assert (done.status, (await lab.overview())["stopped"]) == (200, [])
    actions = [one["action"] for one in await lab.web.verb("audit", "list", "--last", "2")]
    assert actions == [
        f"kill-switch --firm {firm} --status {status}" for status in ("halted", "active")
    ]


async def test_limits_change_one_by_one(lab: OperationsLab) -> None:
    for limits in ({"maxGrossValue": "5000.50"}, {"maxOrders": 7}, {"maxOrders": None}):
        done = await lab.ask("olga", "POST", "/v1/limits", LIMITS | limits)
        assert done.status == (200 if any(limits.values()) else 422), done.body
    found = await lab.web.verb("risk", "show", "ACC2")
    assert found["set_by"]["exchange"] == {"max_gross_value": 50_005_000, "max_orders": 7}


async def test_a_loss_limit_blocks_unless_an_action_is_chosen(lab: OperationsLab) -> None:
    await lab.web.verb("risk", "set", "ACC8", "--breach-action", "warn")
    for name, action in ("ACC7", BreachAction.BLOCK), ("ACC8", BreachAction.WARN):
        done = await lab.ask(
            "olga", "POST", "/v1/limits", LIMITS | {"name": name, "maxDayLoss": "500"}
        )
        assert ("breach action block" in str(done.body)) is (action == BreachAction.BLOCK)
        assert (await lab.web.verb("risk", "show", name))["limits"]["breach_action"] == action


async def test_a_viewer_looks_and_does_nothing(lab: OperationsLab) -> None:
    before = await lab.web.verb("audit", "list")
    for path, body in (("/v1/market", HALT), ("/v1/status", KILL), ("/v1/busts", BUST)):
        refused = await lab.ask("vera", "POST", path, body)
        assert (refused.status, refused.body["code"]) == (403, Code.NOT_ALLOWED)
        assert "needs the role operator" in refused.body["detail"]
    assert await lab.web.verb("audit", "list") == before


async def test_a_compliance_officer_looks_and_does_not_run_the_market(lab: OperationsLab) -> None:
    assert (await lab.log_in("cleo")).body["role"] == "compliance"
    assert (await lab.ask("cleo", "GET", "/v1/accounts/ACC1")).status == 200
    refused = await lab.ask("cleo", "POST", "/v1/market", HALT)
    assert refused.status == 403
    assert "cleo is a compliance officer" in refused.body["detail"]
    for path, remedy in ("alerts", "surveillance.enabled"), ("orders", "addresses.posttrade"):
        absent = await lab.ask("cleo", "GET", f"/v1/compliance/{path}")
        assert (absent.status, remedy in absent.body["detail"]) == (404, True)


async def test_other_sites_and_forms_change_nothing(lab: OperationsLab) -> None:
    before = await lab.web.verb("audit", "list")
    for headers, status in (
        ({"Origin": "https://elsewhere.example"}, 403),
        ({"Origin": "null"}, 403),
        ({"Origin": ""}, 403),
        ({"Content-Type": "text/plain"}, 415),
        ({"Content-Type": "application/x-www-form-urlencoded"}, 415),
    ):
        for path in ("/v1/market", "/v1/login", "/v1/logout"):
            refused = await lab.ask("olga", "POST", path, HALT, **headers)
            assert refused.status == status, (path, headers)
            assert refused.body["status"] == status
    assert (await lab.ask("olga", "GET", "/v1/me", Host="evil.example")).status == 421
    assert await lab.web.verb("audit", "list") == before


@pytest.mark.parametrize(
    ("path", "body", "status", "said"),
    [
        ("/v1/market", HALT | {"reason": " "}, 422, "reason"),
        ("/v1/market", HALT | {"action": "stop"}, 422, "stop"),
        ("/v1/market", HALT | {"symbol": "NOPE"}, 404, "NOPE"),
        ("/v1/market", HALT | {"force": True}, 422, "force"),
        ("/v1/market", {"symbol": "AAPL", "reason": "x"}, 422, "action"),
        ("/v1/market", HALT | {"reason": "x" * 1_025}, 422, "1024"),
        ("/v1/market", HALT | {"reason": "x" * 70_000}, 413, "64 KiB"),
        ("/v1/market", [HALT], 422, "object"),
        ("/v1/status", KILL | {"name": ""}, 422, "name"),
        ("/v1/status", KILL | {"name": "NOBODY"}, 422, "NOBODY"),
        ("/v1/status", KILL | {"scope": "everybody"}, 422, "everybody"),
        ("/v1/changes/one", {"isApproved": True, "reason": "x"}, 404, "number"),
        ("/v1/changes/99", {"isApproved": True, "reason": "x"}, 422, "99"),
        ("/v1/deposits", {"account": "ACC1", "amount": "1.23456", "reason": "x"}, 422, "decimals"),
        ("/v1/deposits", {"account": "ACC1", "amount": "NaN", "reason": "x"}, 422, "NaN"),
        ("/v1/deposits", {"account": "NONE", "amount": "1", "reason": "x"}, 422, "NONE"),
        ("/v1/limits", LIMITS | {"maxOrders": -1}, 422, "maxOrders"),
        ("/v1/limits", LIMITS | {"maxGrossValue": "a lot"}, 422, "a lot"),
        ("/v1/limits", LIMITS, 422, "no limit"),
        ("/v1/limits", LIMITS | {"name": "NONE", "maxOrders": 1}, 404, "NONE"),
        ("/v1/busts", BUST, 422, "trade 999 is unknown"),
        ("/v1/busts", BUST | {"match": 1}, 422, "trade 1 is already busted"),
        ("/v1/busts", BUST | {"match": 0}, 422, "match"),
        ("/v1/nothing", {}, 404, "/v1/nothing"),
    ],
)
async def test_bad_input_is_answered_with_what_is_allowed(
    lab: OperationsLab, path: str, body: Any, status: int, said: str
) -> None:
    refused = await lab.ask("olga", "POST", path, body)
    assert (refused.status, refused.body["status"]) == (status, status), refused.body
    assert said in refused.body["detail"]


@pytest.mark.parametrize(
    ("path", "status", "said"),
    [
        ("/v1/orders?account=NONE", 404, "no account NONE"),
        ("/v1/orders?after=x", 404, "`next`"),
        ("/v1/orders/history", 422, "id=4711"),
        ("/v1/trades?since=noon", 422, "noon"),
        ("/v1/sessions/NONE", 404, "no session NONE"),
        ("/v1/nodes/9", 404, "1, 2, 3"),
        ("/v1/history?node=9", 404, "1, 2, 3"),
        ("/v1/history?range=1y", 422, "1y"),
        ("/v1/consensus?partition=1", 422, "only 0"),
    ],
)
async def test_a_bad_question_is_answered_with_its_cause(
    lab: OperationsLab, path: str, status: int, said: str
) -> None:
    refused = await lab.ask("vera", "GET", path)
    assert (refused.status, said in refused.body["detail"]) == (status, True), refused.body
    assert (await lab.ask("", "GET", path)).status == 401


async def test_the_death_of_a_leader_is_shown_and_actions_go_on(lab: OperationsLab) -> None:
    exchange = lab.web.exchange
    old = await exchange.leader()
    await exchange.kill(f"node-{old}")
    new = await exchange.leader()
    done = await lab.ask("olga", "POST", "/v1/market", HALT | {"symbol": "MSFT"})
    assert done.status == 200, done.body

    async def is_told() -> bool:
        found = await lab.overview()
        roles = {node["node"]: node["role"] for node in found["nodes"]}
        changes = [(one["fromNode"], one["toNode"]) for one in found["failovers"]]
        return (roles[old], roles[new], changes[-1:]) == (None, "leader", [(old, new)])

    await wait_for(is_told, "the page shows the new leader", 10.0, poll_s=0.1)
    states = {row["symbol"]: row["state"] for row in (await lab.overview())["market"]["rows"]}
    assert states["MSFT"] == "HALTED"
    state = (await lab.overview())["state"]
    assert state["level"] != "ok"
    assert f"Node {old} does not answer" in [each["title"] for each in state["reasons"]]
    await exchange.restart(f"node-{old}")


async def test_the_logs_and_the_elections_are_shown_while_a_node_is_down(lab: OperationsLab):
    exchange = lab.web.exchange
    await exchange.wait_until_whole()
    old = await exchange.leader()
    await exchange.kill(f"node-{old}")
    new, term = await exchange.leader(), await exchange.term()
    hashes = await Nodes(exchange.config).call(state_hash)
    found = (await lab.ask("vera", "GET", "/v1/consensus")).body
    nodes = {each["node"]: each for each in found["nodes"]}
    assert nodes.pop(old) == {"node": old, "role": None}
    assert nodes[new]["role"] == "leader"
    for node_id, each in nodes.items():
        assert (each["term"], each["leader"], each["votedFor"]) == (term, new, new)
        assert each["stateHash"] == hashes[node_id][1]
        assert each["stateHashIndex"] <= each["commitIndex"] <= each["entries"][-1]["index"]
        sizes = [entry["bytes"] for entry in each["entries"] if entry["term"] == term]
        assert [size > 0 for size in sizes[:2]] == [False, True]
    election = found["elections"][0]
    assert (election["oldLeader"], election["newLeader"], election["term"]) == (old, new, term)
    assert election["cause"] == f"the connection to node {old} was closed"
    assert 0 < election["pauseMs"] < 400
    assert found["elections"][-1]["cause"] == "first start"
    await exchange.start_only(f"node-{old}")


@pytest.mark.parametrize(
    ("body", "reason"),
    [
        (b'{"status": "not ready", "reason": "both lines are silent"}', "both lines are silent"),
        (b'{"reason": "%s"}' % (b"x" * 900), "x" * 500),
        (b'{"status": "not ready"}', ""),
        (b"store: it is locked.\nledger: it waits\n", "store: it is locked; ledger: it waits"),
        (b"503", "503"),
        (b"{\xff", "{\ufffd"),
    ],
)
def test_the_reason_why_a_process_is_not_ready_is_plain_text(body: bytes, reason: str) -> None:
    assert reason_in(body) == reason


async def test_market_data_that_is_not_ready_is_explained_in_a_sentence(lab, monkeypatch) -> None:
    monkeypatch.setattr(LiveBooks, "not_ready", lambda self: "both lines are silent")

    async def text() -> str | None:
        reasons = (await lab.overview())["state"]["reasons"]
        return next((each["text"] for each in reasons if "marketdata" in each["text"]), None)

    found = await wait_for(text, "the page shows the reason", 10.0, poll_s=0.5)
    assert found.endswith("): both lines are silent.")


async def test_a_revoked_operator_is_out_at_once(lab: OperationsLab) -> None:
    added = await lab.web.verb("users", "add", "oskar", "--role", "operator")
    assert set(added) == {"name", "account", "role", "password"}
    lab.passwords["oskar"] = added["password"]
    assert (await lab.ask("oskar", "GET", "/v1/me")).status == 200
    await lab.web.verb("users", "revoke", "oskar")
    assert (await lab.ask("oskar", "POST", "/v1/market", HALT)).status == 401


async def test_a_trade_that_the_state_has_forgotten_is_busted_from_the_events(
    lab: OperationsLab,
) -> None:
    web, order = lab.web, {"symbol": "NVDA", "quantity": 7, "price": "100.00"}
    for name, account, side in (("bo", "ACC5", "BUY"), ("si", "ACC6", "SELL")):
        user = await web.add_user(name, account)
        await web.ask(user, "POST", "/v1/orders", order | {"side": side})
    await web.act(EndDay(CommandKind.END_DAY))
    await lab.ask("olga", "POST", "/v1/market", {"action": "open", "reason": "a new day"})
    [trade] = (await lab.ask("olga", "GET", "/v1/trades?symbol=NVDA")).body["trades"]
    number = trade["match_number"]
    done = await lab.ask("olga", "POST", "/v1/busts", BUST | {"match": number})
    assert done.body["text"].startswith(f"trade {number} is busted: 7 NVDA at 100.00")
    outcomes = [each["outcome"] for each in (await lab.overview())["audit"][:2]]
    assert outcomes == ["carried out", "carried out"]  # the bust, and the opening before it


async def test_a_payment_is_booked_once_and_a_doubtful_one_can_ask(lab: OperationsLab) -> None:
    async def pay(**more: Any) -> Any:
        body = {"account": "ACC2", "amount": "12.50", "reason": "wire"} | more
        return (await lab.ask("olga", "POST", "/v1/deposits", body)).body

    before = (await lab.web.verb("accounts", "show", "ACC2"))["cash"]
    assert (await pay(reference="W 1", askFirst=True))["text"].startswith("ACC2 has ")
    assert (await pay(reference="W 1", askFirst=True))["text"].endswith("nothing new was booked")
    assert "other values" in (await pay(reference="W 1", amount="13.50"))["detail"]
    assert "is an equal payment" in (await pay(askFirst=True))["question"][0]
    assert "; warning: booking" in (await pay())["text"]
    await lab.web.verb("accounts", "payment-limit", "20")
    assert "limit of 20.00" in (await pay(amount="21.00"))["detail"]
    assert "limit of 20.00" in (await pay(amount="21.00", askFirst=True))["question"][0]
    await pay(amount="21.00", force=True)
    await lab.web.verb("accounts", "payment-limit", "0")
    assert (await lab.web.verb("accounts", "show", "ACC2"))["cash"] == before + 46_0000


async def test_a_deposit_waits_for_another_operator_where_it_takes_two(lab: OperationsLab) -> None:
    deposit = {"account": "ACC1", "amount": "1,250.50", "reason": "wire 17"}
    done = await lab.ask("olga", "POST", "/v1/deposits", deposit)
    assert done.body["text"].startswith("ACC1 has "), done.body
    await lab.web.verb("approvals", "require", "2")  # from now on; so this is the last test
    waits = (await lab.ask("olga", "POST", "/v1/deposits", deposit)).body["change"]
    [shown] = (await lab.overview())["changes"]["waiting"]
    assert (shown["number"], shown["operator"]) == (waits, "olga")
    assert shown["change"] == "accounts deposit ACC1 1250.50"
    answer = {"isApproved": True, "reason": "seen the wire"}
    refused = await lab.ask("olga", "POST", f"/v1/changes/{waits}", answer)
    assert (refused.status, refused.body["code"]) == (422, Code.COMMAND_REFUSED)
    assert "another operator" in refused.body["detail"]
    done = await lab.ask("otto", "POST", f"/v1/changes/{waits}", answer)
    assert done.body["text"] == f"change {waits} is carried out"
    assert (await lab.overview())["changes"]["waiting"] == []


async def test_a_viewer_reads_what_the_verbs_show(lab: OperationsLab) -> None:
    async def read(path: str) -> Any:
        assert (await lab.ask("", "GET", path)).status == 401
        return (await lab.ask("vera", "GET", path)).body

    shown = await lab.web.verb("accounts", "show", "ACC9")
    assert (await read("/v1/accounts/ACC9/positions"))["positions"] == shown.pop("positions")
    assert await read("/v1/accounts/ACC9") == shown | {"payouts": "withheld"}
    page = await read("/v1/accounts?first=8")
    assert (page["total"], page["accounts"][0]["account"]) == (9, "ACC9")
    assert (await read("/v1/instruments"))["instruments"][0]["margin_bps"] == 2_500
    assert (await read("/v1/accounts/ACC9/limits"))["used"]["orders"] == 0
    assert "used" in await read("/v1/firms/FIRM1/limits")
    assert isinstance(await read("/v1/statuses"), list)
    assert "waiting" in await read("/v1/changes")
    for path in ("/v1/accounts/NONE/positions", "/v1/firms/NONE/limits"):
        assert (await read(path))["code"] == Code.NOT_FOUND


async def test_a_search_in_parts_gives_the_rows_of_one_search(lab: OperationsLab, monkeypatch):
    async def searches() -> list[Any]:
        pages = [f"/v1/accounts?find={text}" for text in ("acc", "acc&first=1", "ACC2", "none")]
        found = [(await lab.ask("vera", "GET", path)).body for path in pages]
        found.append(await lab.web.verb("accounts", "list", "--find", "acc"))
        return [*found, await lab.web.verb("compliance", "kyc", "list", "--state", "active")]

    whole = await searches()
    assert whole[0]["found"] == len(whole[4]["accounts"]) == len(whole[1]["accounts"]) + 1 > 1
    monkeypatch.setattr("replicated_exchange.oms.state.read_steps.SEARCHED_TOGETHER", 1)
    assert await searches() == whole
