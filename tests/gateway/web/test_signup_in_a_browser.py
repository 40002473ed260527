"""Sign-up and password reset in Chromium at 390 pixels. SIGNUP_PICTURES names a folder for
screenshots."""

from __future__ import annotations

import os

import pytest
from support.browser_lab import expect, opened, overflowing
from support.passkeys import add_passkey, virtual_authenticator
from support.signup_lab import PASSWORD, choose_password, sign_up_on_page, signup_lab

pytestmark = pytest.mark.embedded(start=None)

ANN, TEAM = "ann@example.test", "<img src=x>"
SETTINGS = {
    "kyc.required": "true",
    "signup.kyc_url": '"https://kyc.example.test/?for={account}"',
    "login.passkeys": "true",
}


async def look(page, name):
    assert await overflowing(page) == []
    if folder := os.environ.get("SIGNUP_PICTURES"):
        await page.screenshot(path=f"{folder}/{name}.png")


async def test_a_customer_signs_up_is_verified_and_resets_the_password(tmp_path):
    lab = signup_lab(tmp_path / "site", SETTINGS, host="localhost")
    async with lab as site, opened(site.url) as page:
        await virtual_authenticator(page)
        await page.set_viewport_size({"width": 390, "height": 640})
        heading, problem = page.get_by_role("heading"), page.locator("form [role=alert]")
        verb = site.exchange.verb
        await expect(page.get_by_role("button", name="Sign up")).to_be_visible()
        await look(page, "login")
        await sign_up_on_page(page, site, ANN)
        await expect(page.locator(".banners")).to_contain_text("Your account is not verified yet")
        account = (await verb("users", "signup", "find", ANN))["account"]
        provider = page.get_by_role("link", name="Verify your identity")
        await expect(provider).to_have_attribute("href", f"https://kyc.example.test/?for={account}")
        await look(page, "unverified")
        await verb("compliance", "kyc", "set", account, "active")
        await expect(provider).to_have_count(0)
        await add_passkey(page)
        await page.keyboard.press("Escape")

        await page.get_by_role("button", name="Log out").click()
        await page.get_by_role("button", name="Forgot password?").click()
        await page.get_by_label("Email", exact=True).fill(ANN)
        await page.keyboard.press("Enter")
        await expect(heading).to_contain_text("Check your mail")
        await look(page, "sent")
        await page.goto(link := await site.inbox.link(ANN, "Reset your password"))
        await expect(page.get_by_label("Email", exact=True)).to_have_value(ANN)
        assert "reset" not in page.url
        await look(page, "reset")
        await choose_password(page, f"new {PASSWORD}")
        await expect(page.locator(".notice")).to_contain_text("Your password is changed")
        await page.get_by_label("Email or user").fill(ANN)
        await page.get_by_label("Password", exact=True).fill(f"new {PASSWORD}")
        await page.keyboard.press("Enter")
        await expect(problem).to_contain_text("wrong")
        await page.get_by_role("button", name="Log in with password and passkey").click()
        await expect(page.locator(".connection")).to_have_count(1)
        await page.goto(link)
        await page.get_by_role("button", name="Log out and continue").click()
        await expect(problem).to_contain_text("The link has been used")
        await look(page, "used")

        (tmp_path / "teams.csv").write_text(f"team,account\n{TEAM},T1\n")
        keys = "--keys", tmp_path / "keys.csv"
        await verb("competition", "teams", tmp_path / "teams.csv", "--cash", 5, *keys)
        (code,) = (await verb("users", "signup", "invite", "--team", "t1"))["invitations"]
        await page.goto(code["link"])
        await expect(page.get_by_label("Invitation or team code")).to_have_value(code["code"])
        await page.get_by_label("Email", exact=True).fill("bob@example.test")
        await look(page, "signup")
        await page.keyboard.press("Enter")
        await page.goto(await site.inbox.link("bob@example.test"))
        await expect(page.locator("form")).to_contain_text(f"to join team {TEAM}.")

        await page.goto("about:blank")  # a link from a mail loads the page
        await page.goto(f"{site.url}/#confirm={await site.token('cyd@example.test')}")
        await page.evaluate("window.isSamePage = true")
        await expect(page.locator("form")).to_contain_text("It starts with 10,000.00 in cash.")
        await expect(page.get_by_label("New password", exact=True)).to_be_focused()
        await look(page, "confirm")
