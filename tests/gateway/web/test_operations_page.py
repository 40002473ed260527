"""The operations page in a real browser, while the market moves."""

from __future__ import annotations

import asyncio
import re
from datetime import datetime, timedelta
from typing import Any
from zoneinfo import ZoneInfo

import pytest
from support.browser_lab import change_password, expect, log_in, moving_market, opened, overflowing
from support.drop_copy_reader import order as fix_order
from support.operations_lab import OperationsLab

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.harness.local import wait_for

pytestmark = pytest.mark.embedded(start=None)


async def show(page: Any, view: str) -> None:
    await page.get_by_role("navigation").get_by_role("link", name=view).click()


async def trade(lab: OperationsLab, name: str, quantity: int) -> dict[str, Any]:
    """ACC3 buys INTC from ACC4 with an order of this name, which keeps 10 open shares."""
    web = lab.web
    buyer, seller = [await web.add_user(f"{name}-{each}", each) for each in ("ACC3", "ACC4")]
    order = {"symbol": "INTC", "side": "BUY", "quantity": quantity + 10, "price": f"99.{quantity}"}
    await web.ask(buyer, "POST", "/v1/orders", order | {"clientOrderId": name})
    await web.ask(seller, "POST", "/v1/orders", order | {"side": "SELL", "quantity": quantity})
    return (await lab.ask("olga", "GET", "/v1/trades?symbol=INTC")).body["trades"][0]


async def confirm_bust(page: Any, number: int) -> None:
    dialog = page.get_by_role("dialog")
    await page.get_by_role("button", name=f"Bust trade {number}").click()
    await expect(dialog).to_contain_text("Buyer: ACC3")
    await dialog.get_by_label("Reason").fill("clearly erroneous")
    await expect(dialog.get_by_role("button", name="Bust")).to_be_disabled()
    await dialog.get_by_label("Type BUST to confirm").fill("bust")
    await page.keyboard.press("Enter")


async def test_an_operator_halts_an_instrument_and_stops_a_firm(lab: OperationsLab) -> None:
    firm = (await lab.ask("olga", "GET", "/v1/names")).body["firm"][0]
    async with moving_market(lab.web.exchange), opened(lab.url) as page:
        await log_in(page, "olga", "wrong")
        await expect(page.get_by_role("alert")).to_contain_text("password")
        await log_in(page, "olga", lab.passwords["olga"])
        dialog = page.get_by_role("dialog")
        audit = page.get_by_role("region", name="What operators did")

        chart = page.get_by_role("region", name="Orders per second")
        await expect(chart.get_by_role("listitem").first).to_have_text(re.compile(r"New [1-9]"))
        await chart.get_by_role("slider").press("Home")
        await expect(chart).to_contain_text("not measured")
        await page.get_by_role("button", name="1 hour").click()
        await expect(page.locator(".ranges")).to_contain_text("in steps of 20 s")
        assert page.url.endswith("#/?range=1h")

        await show(page, "Instruments")
        volume = page.get_by_role("row").filter(has_text="AAPL").locator("td").nth(4)
        await expect(volume).not_to_have_text(await volume.text_content())
        await page.get_by_role("button", name="Halt AAPL").click()
        reason = dialog.get_by_label("Reason")
        await expect(reason).to_be_focused()
        await page.keyboard.type("<b>news</b>")
        await page.keyboard.press("Enter")
        await expect(page.get_by_role("button", name="Resume AAPL")).to_be_visible()
        await expect(dialog).to_have_count(0)
        await expect(page).to_have_title("! Needs attention · Instruments · Operations")
        await show(page, "Overview")
        state = page.get_by_role("region", name="Overall state")
        await expect(state).to_contain_text("1 instrument is halted")
        newest = audit.get_by_role("row").nth(1)
        await expect(newest).to_contain_text("olga")
        await expect(newest).to_contain_text("market halt AAPL<b>news</b>")

        await page.get_by_role("button", name="Kill switch").click()
        await dialog.get_by_label("Name").fill(firm)
        await reason.fill("runaway algorithm")
        stop = dialog.get_by_role("button", name="Stop")
        await expect(stop).to_be_disabled()
        await dialog.get_by_label("Type STOP to confirm").fill("stop")
        await stop.click()
        reinstate = page.get_by_role("button", name=f"Reinstate firm {firm}")
        await expect(reinstate).to_be_visible()
        await expect(newest).to_contain_text(f"kill-switch --firm {firm} --status halted")

        await reinstate.click()
        await expect(reason).to_be_focused()
        await page.keyboard.type("algorithm is off")
        await page.keyboard.press("Enter")
        await expect(reinstate).to_have_count(0)
        await expect(newest).to_contain_text(f"kill-switch --firm {firm} --status active")

        await show(page, "Audit trail")
        await page.get_by_label("Find an action").fill("OLGA runaway")
        await expect(audit).to_contain_text(re.compile(r"1 of \d+ actions match"))
        await expect(newest).to_contain_text("--status halted")
        await show(page, "Instruments")
        assert await overflowing(page) == []
        await page.set_viewport_size({"width": 390, "height": 844})
        assert await overflowing(page) == []

        await page.get_by_role("button", name="Log out").click()
        await expect(page.get_by_label("Password", exact=True)).to_be_visible()


async def test_an_order_is_found_and_its_trade_is_busted(lab: OperationsLab) -> None:
    made = await trade(lab, "first", 20)
    number, order_id = made["match_number"], made["buy_order_id"]
    async with opened(f"{lab.url}/#/accounts/ACC3") as page:
        await log_in(page, "olga", lab.passwords["olga"])

        def region(name: str) -> Any:
            return page.get_by_role("region", name=name, exact=True)

        await expect(region("Positions")).to_contain_text("INTC20")
        await expect(page.locator("main > .view > :first-child")).to_contain_text("ACC3")
        await region("Sessions").get_by_role("link", name="web-ACC3").click()
        await expect(region("At the nodes")).to_contain_text("Open orders1")
        await expect(region("Open orders")).to_contain_text("first")

        await page.get_by_label("Find an order").fill("first")
        await page.keyboard.press("Enter")
        history = region(f"History of order {order_id}")
        await history.get_by_role("link", name=f"trade {number}").click()
        await confirm_bust(page, number)
        await expect(page.locator(".notices")).to_contain_text("is busted: 20 INTC at 99.20")
        await expect(region("Trades").get_by_role("row").nth(1)).to_contain_text("busted")
        await page.go_back()
        await expect(history.get_by_role("row").last).to_contain_text("busted")

        await show(page, "Orders")
        await page.get_by_label("Account", exact=True).fill("NOBODY")
        await page.keyboard.press("Enter")
        await expect(region("Open orders")).to_contain_text("There is no account NOBODY")
        await show(page, "Accounts")
        await page.get_by_label("Find an account").fill("c4")
        await expect(region("Accounts")).to_contain_text("1 of 9 accounts match")
        await show(page, "Node 2")
        await expect(region("Storage")).to_contain_text("Journal")
        await expect(region("Sync of the disk").get_by_role("slider")).to_be_visible()

        await page.set_viewport_size({"width": 390, "height": 664})
        for view in ("trades", "accounts/ACC3"):
            await page.goto(f"{lab.url}/#/{view}")
            await expect(region("Trades")).to_contain_text("INTC")
            assert await overflowing(page) == []
        assert (await page.locator("main").bounding_box())["y"] <= 80

        # Times are shown and typed in the exchange's zone.
        traded = datetime.fromtimestamp(made["time_ns"] // 10**9, ZoneInfo("America/New_York"))
        await page.get_by_label("View", exact=True).select_option("Trades")
        await expect(region("Trades")).to_contain_text("Time (New York)")
        await expect(region("Trades")).to_contain_text(f"{traded:%H:%M:%S}.")
        for later_s, text in ((0, "No trade"), (60, f"{traded:%H:%M:%S}.")):
            before = (traded + timedelta(seconds=later_s)).isoformat()[:19].removesuffix(":00")
            await page.get_by_label("Match number").fill(str(number))
            await page.get_by_label("Before (New York)").fill(before)
            await page.get_by_role("button", name="Search").click()
            await expect(region("Trades")).to_contain_text(text)


async def test_old_values_are_never_shown_as_a_good_state(lab: OperationsLab) -> None:
    await lab.ask("olga", "POST", "/v1/market", {"action": "resume", "reason": "all is well"})
    async with opened(lab.url) as page:
        await log_in(page, "vera", lab.passwords["vera"])
        await expect(page).to_have_title("✓ Trading · Operations")
        held: asyncio.Queue[Any] = asyncio.Queue()
        await page.route("**/v1/overview", held.put)
        request = await held.get()
        await page.evaluate("const now = Date.now; Date.now = () => now() + 60_000; 0")
        await expect(page).to_have_title("? State unknown · Operations")
        await expect(page.locator(".ok")).to_have_count(0)
        await expect(page.locator(".banners")).to_contain_text("This page is out of service")
        await request.continue_()
        await page.unroute("**/v1/overview")
        await expect(page).to_have_title("✓ Trading · Operations")


async def test_a_site_that_is_not_connected_shows_no_lag(lab: OperationsLab) -> None:
    west = {"name": "west", "nodes": [4], "isActive": False}
    west |= {"connected": 0, "lagEntries": 0, "lagS": 0.0}

    async def with_west(route: Any) -> None:
        await route.fulfill(json=overview)

    async def run() -> None:
        async with opened(lab.url) as page:
            await page.route("**/v1/overview", with_west)
            await log_in(page, "vera", lab.passwords["vera"])
            await show(page, "Nodes")
            await expect(page.get_by_text("the lag of west is unknown")).to_be_visible()
            await expect(page.get_by_role("row", name="west")).to_contain_text("unknown")

    overview = (await lab.ask("vera", "GET", "/v1/overview")).body
    overview["topology"]["sites"] = [west]
    await run()


@pytest.mark.parametrize(("reference", "may_repeat"), [("", False), ("wire 7", True)])
async def test_a_payment_without_an_answer_is_booked_once(
    lab: OperationsLab, reference: str, may_repeat: bool
) -> None:
    async def cash() -> int:
        return int((await lab.ask("olga", "GET", "/v1/accounts/ACC2")).body["cash"])

    async def lose_answer(route: Any) -> None:
        await route.fetch()
        await route.abort()

    before = await cash()
    async with opened(f"{lab.url}/#/accounts") as page:
        await log_in(page, "olga", lab.passwords["olga"])
        await page.route("**/v1/deposits", lose_answer, times=1)
        await page.get_by_role("button", name="Deposit").click()
        dialog = page.get_by_role("dialog")
        book = dialog.get_by_role("button", name="Book")
        typed = {"Account": "ACC2", "Amount": "77", "Reference": reference, "Reason": "wire"}
        for label, text in typed.items():
            await dialog.get_by_label(label).fill(text)
        await book.click()
        await expect(dialog).to_contain_text("may have taken effect")
        await dialog.get_by_label("Reference").fill("wire 7")
        if may_repeat:
            await book.click()
            await expect(page.locator("body")).to_contain_text("nothing new was booked")
        else:
            await expect(book).to_be_disabled()
    assert await cash() == before + 77_0000


async def test_amounts_are_sent_as_the_dialog_has_understood_them(lab: OperationsLab) -> None:
    async def cash() -> int:
        return int((await lab.ask("olga", "GET", "/v1/accounts/ACC1")).body["cash"])

    async def run() -> None:
        before = await cash()
        async with opened(f"{lab.url}/#/accounts") as page:
            await log_in(page, "olga", lab.passwords["olga"])
            dialog, notices = page.get_by_role("dialog"), page.locator(".notices")
            await page.get_by_role("button", name="Deposit").click()
            await dialog.get_by_label("Account").fill("ACC1")
            await dialog.get_by_label("Reason").fill("wire")
            await dialog.get_by_label("Amount").fill("250.000")
            await expect(dialog).to_contain_text("may mean 250000 or 250")
            await expect(dialog.get_by_role("button", name="Book")).to_be_disabled()
            await dialog.get_by_label("Amount").fill("1.250,50")
            await expect(dialog).to_contain_text("Understood as 1,250.50")
            await dialog.get_by_role("button", name="Book").dblclick()
            await expect(notices).to_contain_text("ACC1 has")
            await wait_for(lambda: is_booked(before + 12_505_000), "the deposit is booked once", 10)

            await page.get_by_role("button", name="Deposit").click()
            await dialog.get_by_label("Account").fill("ACC1")
            await dialog.get_by_label("Reason").fill("wire")
            await dialog.get_by_label("Amount").fill("1250.50")
            await dialog.get_by_role("button", name="Book").dblclick()
            await expect(dialog).to_contain_text("is an equal payment")
            await expect(dialog.get_by_role("button", name="Book")).to_be_disabled()
            assert await cash() == before + 12_505_000
            await dialog.get_by_label("Type YES").fill("yes")
            await dialog.get_by_role("button", name="Book").click()
            await wait_for(lambda: is_booked(before + 25_010_000), "the second one is booked", 10)

            await page.get_by_role("button", name="Limits", exact=True).click()
            await dialog.get_by_label("Name").fill("ACC1")
            await dialog.get_by_label(re.compile(r"^\s*Orders(?! per)")).fill("100,000")
            await dialog.get_by_label(re.compile(r"^\s*Bought and sold")).fill("5 000 000")
            await dialog.get_by_label("Reason").fill("new member")
            await page.keyboard.press("Enter")
            await expect(notices).to_contain_text("the limits of ACC1 are set")
        limits = (await lab.ask("olga", "GET", "/v1/accounts/ACC1/limits")).body["limits"]
        assert limits == {"max_orders": 100_000, "max_gross_value": 50_000_000_000}

    async def is_booked(expected: int) -> bool:
        return await cash() == expected

    await run()


async def test_a_new_password_keeps_the_login_and_an_ended_login_shows_the_form(
    lab: OperationsLab,
) -> None:
    async with opened(f"{lab.url}/#/instruments") as page:
        await log_in(page, "otto", lab.passwords["otto"])
        await page.get_by_role("button", name="change password").click()
        await change_password(page, lab.passwords["otto"], "correct horse")
        await expect(page.locator(".notices")).to_contain_text("Your password is changed")
        clock = page.locator(".top time")
        await expect(clock).not_to_have_text(await clock.text_content())

        await page.get_by_role("button", name="Halt MSFT").click()
        await page.context.clear_cookies()
        await expect(page.locator(".login")).to_contain_text("Your login has ended")
        await log_in(page, "otto", "correct horse")
        await expect(page.get_by_role("button", name="Halt MSFT")).to_be_visible()
        await expect(page.get_by_role("dialog")).to_have_count(0)


async def test_the_second_operator_reads_all_of_a_change_before_the_approval(
    lab: OperationsLab,
) -> None:
    file = lab.web.exchange.config.data_dir / "positions.csv"
    file.write_text("account,symbol,quantity,price\n" + "ACC1,INTC,1,5\n" * 600 + "ACC2,INTC,9,5")
    number = (await trade(lab, "second", 30))["match_number"]
    await lab.web.verb("approvals", "require", "2")  # from now on; so this is the last test
    await lab.web.verb("accounts", "import-positions", str(file))
    async with opened(lab.url) as page:
        await log_in(page, "olga", lab.passwords["olga"])
        dialog, notices = page.get_by_role("dialog"), page.locator(".notices")
        waiting = page.get_by_role("region", name="Waiting for four-eyes approval")
        # A change has 200 rows, and the list has room for 500 lines.
        await expect(waiting.get_by_role("listitem")).to_have_count(400)
        await expect(waiting.get_by_role("link", name="All its lines")).to_have_count(2)
        await page.get_by_role("button", name="Approve change 4").click()
        await expect(dialog.get_by_role("listitem")).to_have_text("ACC2 9 INTC at a cost of 45.00")
        await dialog.get_by_label("Reason").fill("checked")
        await dialog.get_by_role("button", name="Approve").click()
        await expect(notices).to_contain_text("change 4 is carried out")
        newest = page.get_by_role("region", name="What operators did").get_by_role("row").nth(1)
        await expect(newest).to_contain_text("approved by olga")

        await show(page, "Instruments")
        await page.get_by_role("button", name="Open all").click()
        await dialog.get_by_label("Reason").fill("all is well")
        await dialog.get_by_label("Type OPEN to confirm").fill("open")
        await page.keyboard.press("Enter")
        await expect(notices).to_contain_text("change 5 has not taken effect")
        await show(page, "Trades")
        await confirm_bust(page, number)
        await expect(notices).to_contain_text("change 6 has not taken effect")
        await show(page, "Overview")
        await expect(waiting).to_contain_text("market open")
        await page.get_by_role("button", name="Approve change 6").click()
        await expect(dialog).to_contain_text("ACC3")
        await page.keyboard.press("Escape")
        assert await overflowing(page) == []
        await page.set_viewport_size({"width": 390, "height": 844})
        assert await overflowing(page) == []


async def test_the_logs_and_the_elections_follow_a_leader_that_is_cut_off(lab: OperationsLab):
    exchange = lab.web.exchange
    old, term = await exchange.leader(), await exchange.term()
    name = f"node-{old}"

    def delay_s(sender: Any, receiver: Any) -> float:
        """Both directions, or the new leader would soon replace the entry that is not committed."""
        ends = (sender.name, receiver.name) if sender else ()
        return 1e6 if name in ends and all(each.startswith("node") for each in ends) else 0.0

    client = FixClient(exchange.config.fix_address("CLIENT7"), "CLIENT7", lambda *_: None)
    async with opened(f"{lab.url}/#/nodes") as page:
        await log_in(page, "vera", lab.passwords["vera"])
        logs = page.get_by_role("region", name="Replicated log")
        column = logs.locator(f"tbody td:nth-of-type({old})")
        await expect(column.first).to_have_text("leader")
        await client.start()
        exchange.loop.delay_delivery(delay_s)
        try:
            client.send("D", fix_order("in-vain", 1))
            await expect(column.locator(".entry.open").first).to_contain_text("not committed")
            await expect(column.locator(".entry.open").first).to_contain_text(f"term {term}")
            newest = page.get_by_role("region", name="Elections").get_by_role("row").nth(1)
            await expect(newest).to_contain_text(f"node {old} was silent for")
            await expect(newest.get_by_role("cell").nth(5)).to_have_text(re.compile(r"\d+ ms"))
            await exchange.kill(name)
        finally:
            exchange.loop.delay_delivery(None)
            await client.stop()
        await expect(column.first).to_have_text("no answer")
        await exchange.start_only(name)
        hashes = await exchange.state_hashes()
        await expect(logs.locator("td code")).to_have_text([hashes[old][1][:12]] * 3)
        await show(page, "Overview")
        await expect(page.locator(".plot .occurrence.leader").first).to_be_attached()
