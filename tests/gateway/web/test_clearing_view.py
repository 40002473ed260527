"""Clearing on the operations page, and the verbs of reconciliation, on a running exchange."""

from datetime import date

import pytest
from support.account_page import look
from support.browser_lab import expect, log_in, opened, overflowing
from support.embedded import entered
from support.operations_lab import operations_lab

from replicated_exchange.harness.local import WITH_POST_TRADE, wait_for
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events.codes import TradingState
from replicated_exchange.oms.operators.market import state_change

pytestmark = pytest.mark.embedded


MINUS = "\N{MINUS SIGN}"


@pytest.fixture(scope="module")
def lab(tmp_path_factory, embedded_loop):
    """The day has ended. ACC4 has sold 100 INTC to ACC3, and has only 60."""
    context = operations_lab(tmp_path_factory.mktemp("clearing"), changes=WITH_POST_TRADE)
    with entered(embedded_loop, context) as found:
        embedded_loop.run(trade_and_close(found))
        yield found


async def trade_and_close(lab):
    web = lab.web
    await web.act((CommandKind.SET_SECURITIES, (("INTC", "Chips", 2_500, 10**6, False),)))
    await web.act((CommandKind.ADJUST_POSITIONS, (("ACC4", "INTC", 60, 0),)))
    buyer, seller = [await web.add_user(f"of-{each}", each) for each in ("ACC3", "ACC4")]
    order = {"symbol": "INTC", "side": "BUY", "quantity": 100, "price": "100.00"}
    for user, side in ((buyer, "BUY"), (seller, "SELL")):
        reply = await web.ask(user, "POST", "/v1/orders", order | {"side": side})
        assert reply.status < 300, reply.body
    await web.act((CommandKind.END_DAY,))

    async def is_closed():
        status = await lab.ask("vera", "GET", "/v1/clearing")
        risk = await lab.ask("vera", "GET", "/v1/clearing/risk")
        return status.body.get("next_date") and risk.body.get("date")

    await wait_for(is_closed, "the ledger and the store have the close", 60, poll_s=0.2)


async def run(lab, *words):
    done = await lab.web.exchange.command("clearing", *map(str, words), as_json=True)
    assert done.stdout, done.stderr
    return done.json()


async def test_wrong_requests_get_a_sentence(lab):
    tomorrow = {"date": "2027-03-02", "reason": "x"}
    purchase = {"account": "ACC4", "symbol": "INTC", "quantity": 41, "reason": "x"}
    for user, path, body, status, words in [
        ("", "", None, 401, "logged in"),
        ("vera", "/settlements", tomorrow, 403, "operator"),
        ("olga", "/settlements", tomorrow | {"date": "2999-01-01"}, 422, "2999-01-01"),
        ("olga", "/buy-ins", purchase | {"price": "100"}, 422, "needs no buy-in"),
        ("olga", "/sell-outs", purchase | {"price": "100"}, 422, "needs no sell-out"),
        ("vera", "/sell-outs", purchase | {"price": "100"}, 403, "operator"),
        ("vera", "/debts", None, 200, "'debts': []"),
        ("vera", "/fails?account=ACC99", None, 404, "no account"),
        ("vera", "/risk?firm=FIRM99", None, 404, "no firm"),
    ]:
        reply = await lab.ask(user, "POST" if body else "GET", f"/v1/clearing{path}", body)
        assert (reply.status, words in str(reply.body)) == (status, True), reply.body


@pytest.mark.slow
async def test_an_operator_settles_buys_in_and_sees_a_break_and_the_risk(lab, tmp_path):
    async with opened(lab.url) as page:

        def panel(name):
            return page.get_by_role("region", name=name, exact=True)

        async def show(name):
            tabs = page.get_by_role("navigation", name="Clearing")
            await tabs.get_by_role("link", name=name).click()

        await page.set_viewport_size({"width": 1440, "height": 640})
        await log_in(page, "olga", lab.passwords["olga"])
        await page.get_by_role("button", name="Dark colours").click()
        dialog = page.get_by_role("dialog")
        await page.get_by_role("link", name="Clearing").click()
        await expect(panel("Daily comparison")).to_contain_text("The ledger agrees with all")
        await show("Obligations")
        await expect(panel("Obligations")).to_contain_text(f"INTCACC3100{MINUS}10,000.00")
        await show("Risk")
        await expect(panel("Risk by sector")).to_contain_text(
            "10,000.004,000.006,000.0014,000.000 of 250 days"
        )
        await expect(panel("Risk by sector")).to_contain_text("Chips")
        await show("Settlement")
        await page.get_by_role("button", name="Settle").click()
        day = await dialog.get_by_label("Settlement date").input_value()
        await dialog.get_by_label("Reason").fill("by hand")
        await dialog.get_by_label("Type SETTLE to confirm").fill("settle")
        await page.keyboard.press("Enter")
        await expect(panel("Last runs")).to_contain_text(f"{day}done120.0 %10040")
        await expect(panel("Fails")).to_contain_text("ACC4")
        await look(page, "operations-clearing")
        await page.get_by_role("button", name="Buy in INTC for ACC4").click()
        await expect(dialog.get_by_label("Shares")).to_have_value("40")
        await dialog.get_by_label("Price paid").fill("101,50")
        await dialog.get_by_label("Reason").fill("overdue")
        await page.keyboard.press("Enter")
        await expect(page.get_by_text("bought in 40 INTC at 101.50 for ACC4")).to_be_visible()
        await expect(panel("Fails")).to_have_count(0)

        (file := tmp_path / "s.csv").write_text("account,symbol,qty\nACC3,INTC,90\n")
        found = await run(lab, "reconcile", file, "--date", day, "--only-listed")
        assert [(each["ours"], each["theirs"]) for each in found["breaks"]] == [(100, 90)]
        await run(lab, "assign", "ACC3", "INTC", "--owner", "otto", "--note", "<b>asked</b>")
        assert (await run(lab, "breaks", "--owner", "otto"))["total"] == 1
        await show("Breaks")
        await expect(panel("Open breaks")).to_contain_text(f"{MINUS}10amount0otto<b>asked</b>")
        assert await overflowing(page) == []
        await page.set_viewport_size({"width": 390, "height": 844})
        assert await overflowing(page) == []

        await lab.web.act(state_change("", TradingState.TRADING))
        for name, side in (("ACC1", "BUY"), ("ACC2", "SELL")):
            order = {"symbol": "AAPL", "side": side, "quantity": 1, "price": "100.00"}
            await lab.web.ask(
                await lab.web.add_user(f"of-{name}", name), "POST", "/v1/orders", order
            )

        async def due():
            return (await lab.ask("vera", "GET", "/v1/clearing")).body["due"]

        (waiting,) = await wait_for(due, "the ledger has the trade of the open day", 60, 0.2)
        await show("Settlement")
        first = date.fromisoformat(str(waiting["date"]))
        await expect(page.locator(".figures")).to_contain_text(f"Next settlement{first}")
