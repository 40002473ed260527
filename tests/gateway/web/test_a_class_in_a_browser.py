"""The view Sign-ups and the ranking of a code in Chromium. SIGNUP_PICTURES names a folder for
screenshots; signups.png is the picture of the manual."""

from __future__ import annotations

import os

import pytest
from support.browser_lab import expect, log_in, opened, overflowing
from support.course_lab import ORDER, course
from support.signup_lab import PASSWORD

pytestmark = pytest.mark.embedded(start=None)


async def test_a_teacher_and_a_student_use_the_pages(tmp_path):
    async def look(page, name):
        if folder := os.environ.get("SIGNUP_PICTURES"):
            await page.screenshot(path=f"{folder}/{name}.png")
        assert await overflowing(page) == []

    lab = course(tmp_path, {"web.app_name": '"Finance 101"', "signup.mode": '"invitation"'})
    async with lab as (site, desk), opened(f"{desk.url}/#/signups") as page:
        await page.set_viewport_size({"width": 1280, "height": 640})
        await log_in(page, "olga", desk.passwords["olga"])
        await page.get_by_role("button", name="New code").click()
        await page.get_by_label("Ranking").select_option("yes")
        for label, text in ("Persons", "70"), ("Note", "course of May"), ("Reason", "a course"):
            await page.get_by_label(label).fill(text)
        await look(page, "new-code")
        await page.keyboard.press("Enter")
        code = await page.locator(".new-code strong").inner_text()
        seller = await site.web.add_user("seller")
        for name, price in ("ann", "99.00"), ("bob", "101.00"), ("cyd", "100.00"):
            _, login = await site.customer(f"{name}@uni.example", invitation=code)
            await site.inbox.next_mail(f"{name}@uni.example", "Welcome")
            order = ORDER | {"price": price, "quantity": 50}
            await site.web.ask(seller, "POST", "/v1/orders", order | {"side": "SELL_SHORT"})
            await site.web.ask(None, "POST", "/v1/orders", order, headers=login)
        # Accounts follow the last trade a moment later, and the list with addresses is read once.
        await site.web.verb("risk", "set-mark", "AAPL", "100.00")
        rows = page.get_by_role("table", name="Customers").locator("tbody tr")
        await expect(rows.filter(has_text="Trader 2")).to_contain_text("9,950.00")
        await page.get_by_role("button", name="Show addresses").click()
        await expect(rows.filter(has_text="ann@uni.example")).to_contain_text("+50.00")
        await expect(page.get_by_role("cell", name="3 of 70")).to_be_visible()
        await look(page, "signups")
        user, login = await site.customer("dan@uni.example", invitation=code)
        await site.web.verb("users", "signup", "resets", "1")
        for step, body in ("reset", {"number": 1}), ("close", {"account": user["account"]}):
            await site.web.ask(None, "POST", f"/v1/customer/{step}", body, headers=login)
        await page.get_by_role("link", name="course of May").first.click()
        await page.get_by_role("link", name="Order by result").click()
        await expect(rows.locator("> :first-child")).to_have_text(["1", "2", "3", ""])
        await expect(rows).to_contain_text([f"Trader {each}" for each in (1, 3, 2, 4)])
        await expect(rows.last.locator("> :nth-last-child(-n+2)")).to_have_text(["1", "closed"])
        await look(page, "signups-by-result")
        await page.set_viewport_size({"width": 390, "height": 844})
        await look(page, "signups-phone")
        await page.get_by_label("Find a mail address").fill("bob@uni.example")
        await page.keyboard.press("Enter")
        await expect(rows).to_have_count(1)
        await page.get_by_role("button", name="Revoke").click()
        await page.get_by_label("Reason").fill("all are in")
        await page.keyboard.press("Enter")
        await expect(page.get_by_text("There is no code.")).to_be_visible()

        await page.goto(site.url)
        await page.evaluate("window.isSamePage = true")
        await expect(page.get_by_role("heading")).to_have_text("Finance 101")
        await page.get_by_label("Email or user").fill("bob@uni.example")
        await page.get_by_label("Password", exact=True).fill("a typing error")
        await page.keyboard.press("Enter")
        wrong = "Email, password or code is wrong. Try again, or use “Forgot password?” below."
        await expect(page.locator("form [role=alert]")).to_have_text(wrong)
        await look(page, "wrong-password")
        await page.get_by_label("Password", exact=True).fill(PASSWORD)
        await page.keyboard.press("Enter")
        await page.get_by_text("Ranking", exact=True).locator("visible=true").click()
        await expect(page.locator(".summary")).to_contain_text("You are Trader 2, with rank 3 of 3")
        await look(page, "ranking")
