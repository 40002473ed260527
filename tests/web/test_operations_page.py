"""The operations page in a real browser, against a running exchange."""

from __future__ import annotations

from browser_lab import expect, log_in, opened, overflowing
from operations_lab import OperationsLab


def test_an_operator_halts_an_instrument_and_stops_a_firm(lab: OperationsLab) -> None:
    async def run() -> None:
        firm = (await lab.ask("olga", "GET", "/v1/names")).body["firm"][0]
        async with opened(lab.url) as page:
            await log_in(page, "olga", "wrong")
            await expect(page.get_by_role("alert")).to_contain_text("password")
            await log_in(page, "olga", lab.passwords["olga"])
            dialog = page.get_by_role("dialog")
            audit = page.get_by_role("region", name="What operators did")

            await page.get_by_role("button", name="Halt AAPL").click()
            reason = dialog.get_by_label("Reason")
            await expect(reason).to_be_focused()
            await page.keyboard.type("<b>news</b>")
            await page.keyboard.press("Enter")
            await expect(page.get_by_role("button", name="Resume AAPL")).to_be_visible()
            await expect(dialog).to_have_count(0)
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

            assert await overflowing(page) == []
            await page.set_viewport_size({"width": 390, "height": 844})
            assert await overflowing(page) == []

            await page.get_by_role("button", name="log out").click()
            await expect(page.get_by_label("Password")).to_be_visible()

    lab.run(run())
