"""Chromium's virtual authenticator on both pages, at 390 pixels. LOGIN_PICTURES names a folder for
screenshots."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
from support.browser_lab import change_password, expect, log_in, opened, overflowing
from support.embedded import entered
from support.operations_lab import operations_lab
from support.passkeys import (
    add_passkey,
    at_localhost,
    finish_first_passkey,
    log_in_with_passkey,
    open_passkeys,
    virtual_authenticator,
)

pytestmark = pytest.mark.embedded(start=None)

PHONE = {"width": 390, "height": 700}


@pytest.fixture(scope="module")
def lab(tmp_path_factory, embedded_loop):
    changes = {"login.passkeys": "true", "login.second_factor_roles": '["operator"]'}
    context = operations_lab(tmp_path_factory.mktemp("passkeys"), changes)
    with entered(embedded_loop, context) as found:
        yield found


async def look(page, name):
    assert not [each for each in await overflowing(page) if "passkey" in each.lower()]
    if folder := os.environ.get("LOGIN_PICTURES"):
        await page.screenshot(path=Path(folder) / f"passkey-{name}.png")


def button(page, name):
    return page.get_by_role("button", name=name, exact=True)


async def test_an_operator_must_enrol_and_then_logs_in_with_the_passkey_alone(lab):
    async with opened(at_localhost(lab.url)) as page:
        await page.set_viewport_size(PHONE)
        await virtual_authenticator(page)
        await log_in(page, "olga", lab.passwords["olga"])
        await button(page, "Use a passkey instead").wait_for()
        await look(page, "required")
        await button(page, "Use a passkey instead").click()
        assert len(await finish_first_passkey(page, "desk")) == 10
        await button(page, "Log out").click()
        await log_in_with_passkey(page)
        assert await page.evaluate("fetch('/v1/overview').then((each) => each.status)") == 200


async def test_a_trader_adds_names_uses_and_removes_passkeys(lab):
    ann = await lab.web.add_user("ann")
    async with opened(at_localhost(lab.web.url("/"))) as page:
        await page.set_viewport_size(PHONE)
        cdp, phone = await virtual_authenticator(page)
        await button(page, "Log in with a passkey").click()
        await expect(page.get_by_text("No passkey was used")).to_be_visible()
        await look(page, "login")
        await log_in(page, "ann", ann.password)
        recovery = await add_passkey(page, "<b>phone</b>")

        # The passkey confirms a new password, and is then the second factor once.
        await page.get_by_role("button", name="ann: change password").click()
        await expect(page.get_by_text("Passkeys: 1.")).to_be_visible()
        await look(page, "password")
        await change_password(page, ann.password, "another password")
        await expect(page.get_by_text("Your password is changed")).to_be_visible()
        await button(page, "Log out").click()
        await button(page, "Log in with a passkey").click()
        await expect(page.get_by_text("This passkey needs your password once")).to_be_visible()
        await page.get_by_label("User", exact=True).fill("ann")
        await page.get_by_label("Password", exact=True).fill("another password")
        await page.keyboard.press("Enter")
        await expect(page.get_by_text("If you have a passkey, log in with that")).to_be_visible()
        await button(page, "Log in with password and passkey").click()

        await open_passkeys(page)
        await button(page, "Add another").click()
        await page.get_by_label("Name of the passkey").fill("key")
        await look(page, "add")
        await button(page, "Add a passkey").click()
        await button(page, "Create the passkey").click()
        await expect(page.get_by_text("has a passkey of yours already")).to_be_visible()
        await cdp.send("WebAuthn.removeVirtualAuthenticator", {"authenticatorId": phone})
        await virtual_authenticator(page, "usb")
        await button(page, "Create the passkey").click()
        await button(page, "Rename key").click()
        await page.get_by_label("Name of the passkey").fill("a key on my ring " + "x" * 40)
        await page.keyboard.press("Enter")
        await expect(page.get_by_label("Passkeys", exact=True)).to_contain_text("on my ring")
        await look(page, "list")
        await button(page, "Remove <b>phone</b>").click()
        await page.get_by_label("Code", exact=True).fill(recovery[0])
        await look(page, "remove")
        await page.keyboard.press("Enter")
        await expect(page.get_by_text("The passkey is removed.")).to_be_visible()
        await button(page, "Log out").click()
        await log_in_with_passkey(page)
