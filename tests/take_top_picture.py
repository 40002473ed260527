"""`make top-picture`: take the manual's picture of `exchange top` in a pseudo-terminal.

Simulated traders fill the charts. Arguments: the seconds to wait, the columns and the lines.
"""

from __future__ import annotations

import asyncio
import sys
import tempfile
import time
from pathlib import Path

import matplotlib
import pyte
from PIL import Image, ImageDraw, ImageFont
from support.terminal_lab import Terminal

from replicated_exchange.harness.local import local_exchange

PICTURE = Path(__file__).resolve().parents[1] / "docs" / "images" / "top.png"
FONTS = Path(matplotlib.get_data_path()) / "fonts" / "ttf"
WIDTH, HEIGHT = 9, 17


def draw(screen: pyte.Screen, file: Path) -> None:
    fonts = [ImageFont.truetype(FONTS / f"DejaVuSansMono{end}.ttf", 15) for end in ("", "-Bold")]
    picture = Image.new("RGB", (WIDTH * screen.columns, HEIGHT * screen.lines))
    pen = ImageDraw.Draw(picture)
    for line in range(screen.lines):
        for column in range(screen.columns):
            cell, left, top = screen.buffer[line][column], WIDTH * column, HEIGHT * line
            ink = "#e0e0e0" if cell.fg == "default" else f"#{cell.fg}"
            paper = "#121212" if cell.bg == "default" else f"#{cell.bg}"
            ink, paper = (paper, ink) if cell.reverse else (ink, paper)
            pen.rectangle((left, top, left + WIDTH, top + HEIGHT), paper)
            pen.text((left, top), cell.data, ink, fonts[cell.bold])
    picture.quantize(128).save(file, optimize=True)


def watch(config: Path, seconds: float, size: tuple[int, int], file: Path) -> None:
    with Terminal("top", "MSFT", "--config", config, size=size) as terminal:
        end_s = time.monotonic() + seconds
        while time.monotonic() < end_s:
            terminal.read(0.2)
        while time.monotonic() < end_s + 0.5:
            terminal.read(0.1)
        draw(terminal.screen, file)


async def main(seconds: float = 70, columns: float = 130, lines: float = 38) -> None:
    with tempfile.TemporaryDirectory() as folder:
        async with local_exchange(Path(folder)) as exchange:
            await exchange.start_traders("--pace", "4")
            size = int(columns), int(lines)
            await asyncio.to_thread(watch, exchange.config.source, seconds, size, PICTURE)


if __name__ == "__main__":
    asyncio.run(main(*map(float, sys.argv[1:])))
