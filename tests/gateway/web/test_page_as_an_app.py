"""The trading page on a phone: its installation, old values, and push messages."""

import contextlib
import json

import pytest
from support.browser_lab import expect, log_in, overflowing
from support.embedded import entered
from support.page_lab import a_desk
from support.push_service import PushService, turn_on_push

from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.harness.local import WITH_POST_TRADE

pytestmark = pytest.mark.embedded(start=None)

NAME = 'Ann & "Co" <b>'
SILENT_SERVICE = """() => {
    const { getSubscription } = PushManager.prototype;
    PushManager.prototype.getSubscription = () => {
        PushManager.prototype.getSubscription = getSubscription;
        return new Promise(() => {});
    };
}"""
SLEEPS = """() => {
    const [now, woken] = [Date.now, Date.now() + 60_000];
    Date.now = () => woken;
    document.dispatchEvent(new Event("resume"));
    Date.now = now;
    return new Promise((done) => requestAnimationFrame(() => setTimeout(done, 20)))
        .then(() => [".connection [role=status]", ".stale"].map((it) => document.querySelector(it)))
        .then(([state, dimmed]) => [state.textContent, dimmed !== null]);
}"""


@pytest.fixture(scope="module")
def phone(tmp_path_factory, embedded_loop):
    @contextlib.asynccontextmanager
    async def both():
        async with PushService().running() as service:
            changes = WITH_POST_TRADE | service.settings | {"web.app_name": json.dumps(NAME)}
            async with a_desk(tmp_path_factory.mktemp("app"), changes) as desk:
                await service.serve_browser(desk.page)
                yield desk, service

    with entered(embedded_loop, both()) as found:
        yield found


def test_the_app_installs_and_shows_no_old_value_as_current(phone):
    desk, page = phone[0], phone[0].page

    async def story():
        tools = await page.context.new_cdp_session(page)
        manifest = await tools.send("Page.getAppManifest")
        assert (manifest["errors"], json.loads(manifest["data"])["name"]) == ([], NAME)
        found = (await tools.send("Page.getInstallabilityErrors"))["installabilityErrors"]
        assert {each["errorId"] for each in found} <= {"in-incognito"}
        for icon in json.loads(manifest["data"])["icons"]:
            size = "async (src) => { const it = new Image(); it.src = src; await it.decode(); "
            size += "return `${it.width}x${it.height}`; }"
            assert await page.evaluate(size, icon["src"]) == icon["sizes"]
        await expect(page).to_have_title(f"AAPL – {NAME}")  # noqa: RUF001

        assert await page.evaluate(SLEEPS) == ["Reconnecting", True]
        await expect(page.locator(".connection")).to_contain_text("Live")

        await page.evaluate("navigator.serviceWorker.ready.then(() => null)")
        await desk.lab.exchange.kill("gateway-web-1")
        await page.reload()
        await expect(page.get_by_role("heading")).to_have_text("No connection to the exchange")
        assert await page.evaluate("caches.keys()") == []

        async def bad_gateway(request):
            return web.Response(status=502, text="<h1>Bad Gateway</h1>", content_type="text/html")

        await (proxy := web.ServerRunner(web.Server(bad_gateway))).setup()
        await web.TCPSite(proxy, *desk.lab.exchange.config.addresses.web[0]).start()
        await page.reload()
        await expect(page.get_by_role("heading")).to_have_text("No connection to the exchange")
        await proxy.cleanup()
        await desk.lab.exchange.restart("gateway-web-1")
        await expect(page.locator(".connection")).to_contain_text("Live")
        await page.evaluate("window.isSamePage = true")

    desk.run(story)


def test_a_device_gets_the_fills_of_its_user_until_the_logout(phone):
    desk, service = phone
    page = desk.page

    async def story():
        await page.set_viewport_size({"width": 390, "height": 844})
        await turn_on_push(page)
        assert await overflowing(page) == []
        await desk.enter(desk.ann, "BUY", 10, "101.00")
        message = await service.gets("Fill")
        assert message["message"].startswith("ACC1 bought 10 AAPL at ")
        shown = await service.show(page, message)
        assert shown == [("Fill: AAPL", message["message"])] == await service.show(page, message)

        await page.get_by_role("button", name="Log out").click()
        await expect(page.get_by_label("Password")).to_be_visible()
        assert (await desk.get("/v1/notifications"))["destinations"] == []
        assert await page.evaluate("localStorage.getItem('stand-in')") is None

        # The push service does not answer the browser.
        await log_in(page, desk.ann.name, desk.ann.password)
        await turn_on_push(page)
        await page.evaluate(SILENT_SERVICE)
        await page.get_by_role("button", name="Log out").click()
        await expect(page.get_by_label("Password")).to_be_visible()
        assert (await desk.get("/v1/notifications"))["destinations"] == []

        # ann's login expires, and bob uses the same browser.
        await log_in(page, desk.ann.name, desk.ann.password)
        await turn_on_push(page)
        await page.context.clear_cookies()
        await log_in(page, desk.bob.name, desk.bob.password)
        await page.wait_for_function("() => localStorage.getItem('stand-in') === null")

    desk.run(story)
