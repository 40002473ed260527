"""`make statement-picture`: take the manual's picture of a monthly statement with a fail."""

from __future__ import annotations

import asyncio
import tempfile
from pathlib import Path

from clearing_lab import CASH_ACCOUNT, HOUSE, Lab, write_ledger
from papers_lab import ask
from support.browser_lab import opened

from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionKind
from replicated_exchange.posttrade.store.database import Location

PICTURE = Path(__file__).resolve().parents[1] / "docs" / "images" / "statement.png"
MONDAY, TUESDAY = 2030_01_07, 2030_01_08


def statement(store: Location) -> str:
    """ACC2 sells 100 AAPL, and has only 60."""
    funds = {"ACC1": (CASH_ACCOUNT, 100_000), "ACC2": (HOUSE, 100_000)}
    lab = Lab(funds, {"AAPL": 100, "MSFT": 100}, firms={"ACC1": "FIRM1", "ACC2": "FIRM2"})
    lab.give("ACC2", 60, "AAPL")
    lab.give("ACC2", 200, "MSFT")
    lab.open(MONDAY)
    for quantity, price in ((30, "100.00"), (50, "100.10"), (20, "100.20")):
        lab.trade("ACC2", "ACC1", quantity, price, "AAPL")
    lab.close()
    assert lab.action(ActionKind.DIVIDEND, cash="0.75", symbol="MSFT")
    lab.open(TUESDAY)
    lab.settle(TUESDAY)
    lab.trade("ACC2", "ACC1", 25, "99.40", "MSFT")
    lab.close()
    write_ledger(store, lab)
    (item,) = ask(store, "statement_file", account="ACC2", period="2030-01", form="html")
    return item["text"]


async def take_picture(file: Path) -> None:
    async with opened(file.as_uri()) as page:
        await page.set_viewport_size({"width": 1200, "height": 600})
        await page.screenshot(path=PICTURE, full_page=True)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder, "statement.html")
        file.write_text(statement(Location(Path(folder, "store.db"))))
        asyncio.run(take_picture(file))
