"""Chromium's virtual authenticator on a page. harness/software_passkey.py needs no browser.

A page needs `login.passkeys = true`, and must be opened under the name localhost (`at_localhost`).
"""

from __future__ import annotations

from typing import Any


def at_localhost(url: str) -> str:
    """Browsers offer no passkeys to a page at an IP address."""
    return url.replace("127.0.0.1", "localhost")


async def virtual_authenticator(page: Any, transport: str = "internal") -> tuple[Any, str]:
    """Give a page of Playwright a device that verifies its user and agrees to everything. Returns
    the CDP session and the `authenticatorId`, for further commands of the domain WebAuthn."""
    session = await page.context.new_cdp_session(page)
    await session.send("WebAuthn.enable")
    options = {"protocol": "ctap2", "transport": transport, "hasResidentKey": True}
    options |= {"hasUserVerification": True, "isUserVerified": True}
    added = await session.send("WebAuthn.addVirtualAuthenticator", {"options": options})
    return session, added["authenticatorId"]


async def open_passkeys(page: Any) -> None:
    """Open the dialog of the user who is logged in."""
    await page.get_by_role("button", name=": change password").click()
    await page.get_by_role("button", name="Passkeys …").click()


async def add_passkey(page: Any, label: str = "phone") -> list[str]:
    """Add the first passkey of a user who has just logged in, and return the recovery codes."""
    await open_passkeys(page)
    return await finish_first_passkey(page, label)


async def finish_first_passkey(page: Any, label: str) -> list[str]:
    """The same, from the form that asks for its name."""
    await page.get_by_label("Name of the passkey").fill(label)
    await page.get_by_role("button", name="Add a passkey").click()
    codes = page.get_by_label("Recovery codes").locator("li")
    await codes.first.wait_for()
    recovery: list[str] = await codes.all_text_contents()
    await page.get_by_role("button", name="I have saved them").click()
    return recovery


async def log_in_with_passkey(page: Any) -> None:
    """Log in without a name or a password."""
    await page.get_by_role("button", name="Log in with a passkey").click()
    await page.get_by_role("button", name=": change password").wait_for()
