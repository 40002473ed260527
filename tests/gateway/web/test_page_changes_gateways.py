"""The trading page behind a load balancer, whose first web gateway leaves."""

from __future__ import annotations

import asyncio
from contextlib import closing, suppress

import pytest
from support.browser_lab import expect, log_in, opened
from support.web_lab import TWO_GATEWAYS, web_lab

from replicated_exchange.harness.local import wait_for

pytestmark = pytest.mark.embedded(start=None)

ORDER = {"symbol": "AAPL", "side": "BUY", "quantity": 7}


async def balancer(addresses):
    """Passes each connection to the first address that accepts it."""

    async def copy(reader, writer):
        with closing(writer), suppress(OSError):
            while data := await reader.read(1 << 16):
                writer.write(data)

    async def serve(reader, writer):
        for address in addresses:
            with suppress(OSError):
                from_gateway, to_gateway = await asyncio.open_connection(*address)
                await asyncio.gather(copy(reader, to_gateway), copy(from_gateway, writer))
                return

    return await asyncio.start_server(serve, "127.0.0.1", 0)


async def test_the_page_stays_logged_in_and_misses_no_order(tmp_path):
    async with web_lab(tmp_path, TWO_GATEWAYS) as lab:
        ann = await lab.add_user("ann")
        with closing(await balancer(lab.exchange.config.addresses.web)) as front:
            async with opened(f"http://127.0.0.1:{front.sockets[0].getsockname()[1]}") as page:
                sent = []

                def note(frame):  # Playwright takes no built-in method
                    sent.append(frame)

                page.on("websocket", lambda socket: socket.on("framesent", note))
                await log_in(page, "ann", ann.password)
                await lab.ask(ann, "POST", "/v1/orders", ORDER | {"price": "91.01"})
                await expect(page.get_by_role("row").filter(has_text="91.01").first).to_be_visible()
                await expect(page.get_by_text("Live", exact=True)).to_be_visible()
                await lab.ask(ann, "POST", "/v1/orders", ORDER | {"price": "91.02"})
                await expect(page.get_by_role("row").filter(has_text="91.02").first).to_be_visible()

                await lab.exchange.terminate("gateway-web-1")
                await lab.ask(ann, "POST", "/v1/orders", ORDER | {"price": "91.03"}, gateway=2)
                await expect(page.get_by_role("row").filter(has_text="91.03").first).to_be_visible()
                await wait_for(lambda: '"after":' in "".join(sent), "its stream has resumed", 30)
                await expect(page.get_by_text("Live", exact=True)).to_be_visible()
