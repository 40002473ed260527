"""`make operations-picture`: take the manual's picture of the operations page.

Simulated traders fill the charts, and the leader is killed once. Arguments: the seconds to wait,
and the file.
"""

from __future__ import annotations

import asyncio
import sys
import tempfile
from pathlib import Path

from PIL import Image
from support.browser_lab import expect, log_in, opened
from support.operations_lab import operations_lab

PICTURE = Path(__file__).resolve().parents[1] / "docs" / "images" / "operations-page.png"


async def take_picture(folder: Path, seconds: float, file: Path) -> None:
    async with operations_lab(folder) as lab:
        exchange = lab.web.exchange
        await exchange.start_traders()
        await asyncio.sleep(seconds / 2)
        leader = f"node-{await exchange.leader()}"
        await exchange.kill(leader)
        await asyncio.sleep(seconds / 10)
        await exchange.restart(leader)
        await asyncio.sleep(seconds * 0.4)
        async with opened(lab.url) as page:
            await page.set_viewport_size({"width": 1440, "height": 812})
            await log_in(page, "olga", lab.passwords["olga"])
            await page.get_by_role("button", name="Dark colours").click()
            await page.mouse.move(700, 20)
            await expect(page).to_have_title("✓ Trading · Operations")
            await expect(page.locator(".plot .line").first).to_be_attached()
            await page.screenshot(path=file)
    Image.open(file).quantize(256, Image.Quantize.MAXCOVERAGE).save(file, optimize=True)


def main(seconds: str = "300", file: str = str(PICTURE)) -> None:
    with tempfile.TemporaryDirectory() as folder:
        asyncio.run(take_picture(Path(folder), float(seconds), Path(file)))


if __name__ == "__main__":
    main(*sys.argv[1:])
