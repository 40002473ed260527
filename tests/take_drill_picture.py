"""`make drill-picture`: take the manual's picture of the page of a drill."""

from __future__ import annotations

import asyncio
import tempfile
from pathlib import Path

from support.browser_lab import opened

from replicated_exchange.harness.local import local_exchange

PICTURE = Path(__file__).resolve().parents[1] / "docs" / "images" / "drill.png"


async def take(folder: Path) -> None:
    file = folder / "drill.html"
    async with local_exchange(folder, with_pages=True) as exchange:
        await exchange.run("cluster", "drill", "--yes", "--page", str(file))
    async with opened(file.as_uri()) as page:
        await page.set_viewport_size({"width": 1132, "height": 800})
        legend = await page.locator(".legend").bounding_box()
        clip = {"x": 0, "y": 0, "width": 1132, "height": legend["y"] + legend["height"] + 14}
        await page.screenshot(path=PICTURE, clip=clip)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        asyncio.run(take(Path(temporary)))
