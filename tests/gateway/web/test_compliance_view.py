"""The operations page with certificates, TLS roles and two operators, and its compliance view."""

import asyncio
import json
from dataclasses import replace

import pytest
from support.browser_lab import expect, log_in, opened, overflowing
from support.compliance_lab import ALERTS, compliance_lab
from support.embedded import entered

from replicated_exchange.exchange.healthcheck import check as check_health
from replicated_exchange.exchange.records.alert_reader import AlertReader
from replicated_exchange.exchange.records.store_reader import StoreReader
from replicated_exchange.gateway.records.rows import NEVER_NS
from replicated_exchange.harness.local import wait_for
from replicated_exchange.oms.commands import CommandKind

pytestmark = pytest.mark.embedded


ORDERS = "/v1/compliance/orders"
MARKUP = "<img src=x onerror=alert(1)> a drill"


@pytest.fixture(scope="module")
def watched(tmp_path_factory, embedded_loop):
    context = compliance_lab(tmp_path_factory.mktemp("compliance"))
    with entered(embedded_loop, context) as (lab, ids):
        embedded_loop.run(lab.web.act((CommandKind.SET_APPROVALS, 2)))
        yield lab, ids


async def test_with_certificates_the_nodes_take_commands_of_whoever_has_logged_in(watched):
    lab, _ = watched

    assert lab.url.startswith("https://")
    assert "Secure" in (await lab.log_in("olga")).headers["Set-Cookie"]
    halt = {"action": "halt", "symbol": "AAPL", "reason": "news"}
    done = await lab.ask("olga", "POST", "/v1/market", halt)
    assert done.body["text"] == "AAPL is halted", done.body
    [last] = await lab.web.verb("audit", "list", "--last", "1")
    assert (last["operator"], last["action"]) == ("olga", "market halt AAPL")
    assert await asyncio.to_thread(check_health, f"{lab.url}/healthz") == "ok"


async def test_filters_select_and_wrong_requests_get_a_sentence(watched):
    lab, ids = watched

    async def rules(query):
        found = (await lab.ask("cleo", "GET", f"{ALERTS}?status=all&{query}")).body
        return [each["rule"] for each in found["alerts"]], found["next"]

    assert await rules("account=ACC2") == await rules("symbol=AAPL") == (["layering"], "")
    assert await rules("rule=structuring&until=2200-01-01") == (["structuring"], "")
    assert await rules("since=2200-01-01") == await rules("until=1970-01-01") == ([], "")
    first, following = await rules("limit=2")
    assert sorted(first + (await rules(f"before={following}"))[0]) == sorted(ids)
    closing = f"{ALERTS}/{ids['wash_trades']}/closing"
    for path, reason, status, words in [
        (f"{ALERTS}?rule=x", None, 422, "the rules are"),
        (f"{ALERTS}?since=yesterday", None, 422, "not a time"),
        (f"{ALERTS}/layering-0", None, 404, "no alert"),
        (f"{ALERTS}/layering-0/closing", "x", 404, "no alert"),
        (closing, " ", 422, "reason"),
        (closing, "two\nlines", 422, "one line"),
        (closing, "x" * 501, 422, "500"),
        (f"{ORDERS}?status=x", None, 422, "status"),
    ]:
        body = reason and {"reason": reason}
        reply = await lab.ask("cleo", "POST" if body else "GET", path, body)
        assert (reply.status, words in reply.body["detail"]) == (status, True), reply.body


async def test_a_page_on_another_machine_asks_the_post_trade_process(watched, tmp_path):
    lab, ids = watched
    elsewhere = replace(lab.web.exchange.config, data_dir=tmp_path), "operations"

    async def has_orders():
        values = {"selection": (0, NEVER_NS, "", "ACC2"), "before": NEVER_NS, "most": 9}
        found = await StoreReader(*elsewhere).ask("latest_orders", values)
        return found and [row["quantity"] for row in found[1:]] == [400, 400, 400, 50]

    await wait_for(has_orders, "the store has the orders of ACC2", 60)
    shown = await AlertReader(*elsewhere).ask_for_page("show", {"id": ids["layering"]})
    assert shown["alert"]["accounts"] == ["ACC2"]


async def test_one_of_two_closings_counts_and_no_other_role_reads_of_alerts(watched):
    lab, ids = watched
    alert = f"{ALERTS}/{ids['structuring']}"

    for user, status in ("", 401), ("vera", 403), ("olga", 403):
        for path in ALERTS, alert, ORDERS, "/v1/compliance/settings":
            assert (await lab.ask(user, "GET", path)).status == status
        closing = await lab.ask(user, "POST", f"{alert}/closing", {"reason": "x"})
        assert closing.status == status

    reasons = ["salary in parts", "salary and bonus"]
    replies = await asyncio.gather(
        *(lab.ask("cleo", "POST", f"{alert}/closing", {"reason": each}) for each in reasons)
    )

    async def closed():
        return (await lab.ask("cleo", "GET", alert)).body["closed"]

    first = await wait_for(closed, "surveillance has read the closing", 30)
    assert (first["by"], replies[reasons.index(first["reason"])].status) == ("cleo", 200)
    again = await lab.ask("cleo", "POST", f"{alert}/closing", {"reason": "again"})
    assert again.body["detail"].endswith(f"already: {first['reason']}")

    await lab.web.act((CommandKind.NOTE_SURVEILLANCE, "related", "SMITH", "ACC1 ACC3"))

    async def is_shown():
        found = await lab.overview("cleo")
        return "salary" in str(found["audit"]) and "SMITH" in str(found["changes"])

    await wait_for(is_shown, "the page has the closing and the proposal", 30)
    (change,) = (await lab.ask("olga", "GET", "/v1/changes")).body["waiting"]
    for path in "/v1/overview", "/v1/changes", f"/v1/changes/{change['number']}":
        of_vera, of_olga = [str((await lab.ask(u, "GET", path)).body) for u in ("vera", "olga")]
        assert "SMITH" not in of_vera
        assert "salary" not in of_vera + of_olga
        assert ids["structuring"] not in of_vera + of_olga
    assert "SMITH" in of_olga
    searched = await lab.ask("olga", "GET", "/v1/overview?action=salary")
    assert searched.body["auditCount"]["found"] == 0

    answer = {"isApproved": False, "reason": "SMITH has sold ACC3"}
    rejection = await lab.ask("olga", "POST", f"/v1/changes/{change['number']}", answer)
    assert rejection.status == 200, rejection.body

    async def with_rejection():
        audit = (await lab.overview("vera"))["audit"]
        return audit and audit[0]["operator"] == "olga" and str(audit)

    assert "SMITH" not in await wait_for(with_rejection, "the page has the rejection", 30)


@pytest.mark.slow
async def test_an_officer_reviews_an_alert_follows_an_order_and_closes_the_alert(watched):
    lab, ids = watched

    async def is_stored():
        found = await lab.ask("cleo", "GET", f"{ORDERS}?account=ACC2&status=canceled")
        return len(found.body.get("orders", ())) == 3

    await wait_for(is_stored, "the store has the cancels", 60)
    async with opened(lab.url) as page:

        def panel(name):
            return page.get_by_role("region", name=name, exact=True)

        await log_in(page, "cleo", lab.passwords["cleo"])
        await page.get_by_role("link", name="Compliance").click()
        await page.get_by_label("Rule").select_option("layering")
        await page.get_by_role("button", name="Search").click()
        await expect(panel("Alerts").locator("tbody tr")).to_have_count(1)
        await page.get_by_role("link", name=ids["layering"]).click()
        await expect(panel("Parameters")).to_contain_text("cancel_ms60,000")
        await expect(panel("Book before")).to_contain_text("20099.99100.0540")
        picture = panel("Orders and trades in AAPL")
        await expect(picture.locator(".plot .mark.placed.sell")).to_have_count(3)
        await picture.get_by_role("slider").press("End")
        await expect(picture).to_contain_text("ACC2, canceled: sell 400 at 100.0")
        await picture.get_by_role("link").click()
        await expect(page.get_by_role("table", name="History")).to_contain_text("canceled")
        await page.go_back()
        await page.get_by_role("link", name="orders around that time").click()
        await expect(panel("Orders of all days")).to_contain_text("canceled mass cancel")
        await expect(panel("Orders of all days")).not_to_contain_text("MSFT")
        await page.go_back()

        async def in_dialog(button, reason=None, **options):
            await page.get_by_role("button", name=button).click()
            dialog = page.get_by_role("dialog")
            for label, value in options.items():
                await dialog.get_by_label(label).select_option(value)
            await dialog.get_by_label("Reason").fill(reason or "")
            await page.keyboard.press("Enter")
            await expect(dialog).to_have_count(0)

        await page.get_by_role("button", name="Take").click()
        await expect(panel("Finding")).to_contain_text("Ownercleo")
        await page.get_by_label("Note").fill(f"{MARKUP}\nand a second line")
        await page.get_by_role("button", name="Add note").click()
        await expect(panel("History").locator("li p")).to_have_text(f"{MARKUP} and a second line")
        await in_dialog("Start review", "case 9")
        await expect(panel("Accounts")).to_contain_text("KYC: AML review")
        await in_dialog("End review", "explained")
        await expect(panel("Accounts")).to_contain_text("waits for an operator's approval")
        async with page.expect_download() as download:
            await in_dialog("Export")
        exported = json.loads((await (await download.value).path()).read_text())
        shown = (await lab.ask("cleo", "GET", f"{ALERTS}/{ids['layering']}")).body
        assert exported["time_ns"] == shown["time_ns"]  # JavaScript would round it

        await page.set_viewport_size({"width": 390, "height": 844})
        await in_dialog("Close with an outcome", MARKUP, Outcome="reported")
        await expect(page.get_by_text(f"{ids['layering']} is closed as reported")).to_be_visible()
        await expect(panel("Finding")).to_contain_text(MARKUP)
        assert await overflowing(page) == []

        await page.get_by_role("button", name="Log out").click()
        await log_in(page, "olga", lab.passwords["olga"])
        await expect(page.get_by_text("This view needs the role compliance")).to_be_visible()
        await expect(page.get_by_role("link", name="Compliance")).to_have_count(0)
