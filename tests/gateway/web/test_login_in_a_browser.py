"""Chromium logs in with the codes of oathtool, and through npm's oidc-provider over HTTPS. The
exchange has TLS roles. LOGIN_PICTURES names a folder for screenshots."""

from __future__ import annotations

import asyncio
import os
import subprocess
import time
from contextlib import asynccontextmanager, closing
from pathlib import Path

import pytest
from services import installation
from services.servers import OpenIdProvider
from support.browser_lab import BROWSER, OPTIONS, PATIENCE_MS, expect, log_in, playwright
from support.embedded import entered
from support.operations_lab import ADDRESS, OperationsLab
from support.web_lab import TWO_GATEWAYS, web_lab

from replicated_exchange.gateway.login.logins import LOGGED_OUT
from replicated_exchange.harness.local import wait_for
from replicated_exchange.oms.commands import CommandKind

pytestmark = [
    pytest.mark.embedded(start=None),
    pytest.mark.services,
    pytest.mark.xdist_group("services"),
]


@pytest.fixture(scope="module")
def provider():
    with closing(OpenIdProvider()) as server:
        yield server


@pytest.fixture(scope="module")
def lab(tmp_path_factory, embedded_loop, provider):
    login = {
        "second_factor_roles": '["operator"]',
        "provider_issuer": f'"{provider.issuer}"',
        "provider_name": '"<b>Example</b> ID"',
        "provider_client_id": f'"{provider.client_id}"',
        "provider_secret_file": f'"{provider.secret_file}"',
        "provider_authority": f'"{provider.authority}"',
    }
    changes = TWO_GATEWAYS | ADDRESS | {f"login.{key}": value for key, value in login.items()}
    context = web_lab(tmp_path_factory.mktemp("login"), changes, tls=True)
    with entered(embedded_loop, context) as web:
        found = OperationsLab(web, {})
        provider.redirect_uris = [f"{page}/v1/login/callback" for page in (found.url, web.url(""))]
        provider.start()
        yield found


@pytest.fixture(scope="module")
def browser(embedded_loop):
    started = embedded_loop.run(playwright.async_playwright().start())
    try:
        yield embedded_loop.run(started.chromium.launch(executable_path=BROWSER, args=OPTIONS))
    finally:
        embedded_loop.run(started.stop())


@asynccontextmanager
async def tab(browser, url):
    """A page without cookies. Its scripts must not fail."""
    page = await browser.new_page(ignore_https_errors=True, viewport={"width": 1100, "height": 640})
    page.set_default_timeout(PATIENCE_MS)
    errors = []
    page.on("pageerror", lambda error: errors.append(str(error)))
    try:
        await page.goto(url)
        yield page
        assert errors == []
    finally:
        await page.close()


async def picture(page, name):
    if folder := os.environ.get("LOGIN_PICTURES"):
        await page.screenshot(path=Path(folder) / f"{name}.png")


def oathtool(secret, ahead_s=0):
    line = [installation.oathtool(), "--totp", "--base32", f"--now=@{int(time.time()) + ahead_s}"]
    return subprocess.check_output([*line, secret], text=True).strip()


async def send_code(page, code):
    await page.get_by_label("Code", exact=True).fill(code)
    await page.keyboard.press("Enter")


async def enrol(page, name):
    """Return the secret and the recovery codes."""
    await page.get_by_role("button", name="Set up").click()
    secret = await page.locator(".factor-secret").text_content()
    await picture(page, f"{name}-scan")
    await send_code(page, "12345")
    await expect(page.locator("form .problem", has_text="The 2FA code is wrong")).to_be_visible()
    await send_code(page, oathtool(secret))
    codes = page.get_by_label("Recovery codes").locator("li")
    await expect(codes).to_have_count(10)
    recovery = await codes.all_text_contents()
    await picture(page, f"{name}-codes")
    await page.get_by_role("button", name="I have saved them").click()
    return secret, recovery


async def through_provider(page, subject, *, has_consented=False):
    await page.get_by_role("link", name="Log in with <b>Example</b> ID").click()
    await page.locator("input[name=login]").fill(subject)
    await page.locator("input[name=password]").fill("any")
    await page.get_by_role("button", name="Sign-in").click()
    if not has_consented:
        await page.get_by_role("button", name="Continue").click()


def user_button(page, name):
    return page.get_by_role("button", name=f"{name}: change password")


async def test_a_code_of_oathtool_logs_in_once_and_fails_at_a_second_gateway(lab, browser):
    ann = await lab.web.add_user("ann")
    async with tab(browser, lab.web.url("/")) as page:
        await log_in(page, "ann", ann.password)
        await user_button(page, "ann").click()
        await expect(page.get_by_text("2FA is off.")).to_be_visible()
        await picture(page, "password")
        await page.get_by_role("button", name="Set up or change 2FA …").click()
        secret, recovery = await enrol(page, "trader")
        await page.get_by_role("button", name="Log out").click()
        code = oathtool(secret, ahead_s=30)
        await page.get_by_label("Code", exact=True).fill(code)
        await log_in(page, "ann", ann.password)
        await expect(user_button(page, "ann")).to_be_visible()

    async with tab(browser, lab.web.url("/", gateway=2)) as page:
        await page.get_by_label("Code", exact=True).fill(code)
        await log_in(page, "ann", ann.password)
        await expect(page.get_by_text("User name, password or code is wrong")).to_be_visible()
        await picture(page, "refused")
        await send_code(page, recovery[0])
        await user_button(page, "ann").click()
        await expect(page.get_by_text("Recovery codes left: 9.")).to_be_visible()


async def test_a_trader_logs_in_through_the_provider_once_linked(lab, browser, provider):
    web = lab.web
    bob = await web.add_user("bob", "ACC2")
    async with tab(browser, web.url("/")) as page:
        callbacks = []
        page.on("request", lambda sent: "/callback?" in sent.url and callbacks.append(sent.url))
        await through_provider(page, "bob")  # a user's name is no subject
        await expect(page.get_by_text("The login through the provider has failed")).to_be_visible()
        log = web.exchange.config.data_dir / "log" / "gateway-web-1.log"
        await wait_for(lambda: "subject 'bob' has no user" in log.read_text(), "it is logged", 30)

        await web.verb("users", "link", "bob", "bob")

        async def has_no_password():
            login = {"user": "bob", "password": bob.password}
            return (await web.ask(None, "POST", "/v1/login", login)).status == 401

        await wait_for(has_no_password, "the gateway has the link", 30)
        await page.get_by_role("link", name="Log in with").click()
        await expect(user_button(page, "bob")).to_be_visible()

    async def outcome(url, **headers):
        async with web.http.get(url, headers=headers, allow_redirects=False) as answer:
            assert "exchange_login" not in answer.cookies
            return answer.headers["Location"], answer.cookies.get("exchange_login_flow")

    # The answer of the provider is of no use to another browser, whatever that has started.
    to_provider, flow = await outcome(web.url("/v1/login/provider"))
    state = to_provider.partition("state=")[2].partition("&")[0]
    cookie = {"Cookie": f"{flow.key}={flow.value}"}
    used_code = callbacks[-1].partition("&")[0] + f"&state={state}"
    for url, headers in ((callbacks[-1], {}), (callbacks[-1], cookie), (used_code, cookie)):
        assert (await outcome(url, **headers))[0] == "/?login=refused"
    with provider.away():
        assert (await outcome(used_code, **cookie))[0] == "/?login=unavailable"


async def test_after_a_logout_the_provider_asks_again(lab, browser, provider):
    web = lab.web
    await web.add_user("dan", "ACC3")
    await web.verb("users", "link", "dan", "dan")
    await web.add_user("later", "ACC3")  # the gateways have the link when they know this user
    async with tab(browser, web.url("/")) as page:
        await through_provider(page, "dan")
        await page.get_by_role("button", name="Log out").click()
        await expect(page.get_by_role("link", name="Log in with")).to_be_visible()
        await asyncio.sleep(3.5)  # auth_time counts whole seconds

        # The next person at the desk removes the demand from the provider's address.
        started = await page.request.get(web.url("/v1/login/provider"), max_redirects=0)
        await page.goto(started.headers["location"].replace("prompt=login&max_age=0", "max_age=99"))
        await expect(page.get_by_text("The login through the provider has failed")).to_be_visible()

        await through_provider(page, "dan", has_consented=True)
        await expect(user_button(page, "dan")).to_be_visible()
        assert LOGGED_OUT not in {each["name"] for each in await page.context.cookies()}


async def test_an_operator_enrols_after_the_provider_and_then_needs_a_code(lab, browser, provider):
    await lab.web.add_user("eve")
    await lab.web.act((CommandKind.ADD_USER, "olga", "", 3, ("", "", b"")))
    await lab.web.act((CommandKind.LINK_USER, "olga", provider.issuer, "248289761001"))
    async with tab(browser, lab.url) as page:
        await through_provider(page, "248289761001")
        await expect(page.get_by_text("This login needs a second factor")).to_be_visible()
        secret, _ = await enrol(page, "operator")
        await page.get_by_role("button", name="Log out").click()
        await through_provider(page, "248289761001", has_consented=True)
        await expect(page.get_by_text("Enter the code of your authenticator")).to_be_visible()
        for path in ("/v1/overview", "/v1/second-factor"):
            assert await page.evaluate(f"fetch('{path}').then((each) => each.status)") == 403
        await send_code(page, oathtool(secret, ahead_s=30))

        await page.get_by_role("link", name="Accounts", exact=True).click()
        await page.get_by_role("button", name="Reset 2FA").click()
        await page.get_by_label("User", exact=True).fill("eve")
        await page.get_by_label("Reason").fill("lost her phone")
        await page.keyboard.press("Enter")
        await expect(page.get_by_text("eve has no second factor: ")).to_be_visible()
        await picture(page, "reset")
