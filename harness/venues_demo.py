"""`exchange demo --venues`: three exchanges, and an order that the first routes to the others."""

from __future__ import annotations

import asyncio
import contextlib
import tempfile
import time
from collections import Counter, defaultdict
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any, Final

from replicated_exchange.clients.fix_client import FixClient, new_order_single
from replicated_exchange.cluster.tools.admin import ask_leader
from replicated_exchange.exchange.config.settings import node_addresses
from replicated_exchange.exchange.terminal.output import print_table, program, say
from replicated_exchange.harness.demo import on_interrupt
from replicated_exchange.harness.local import (
    WITH_FIX_MARKET_DATA,
    WITH_POST_TRADE,
    LocalExchange,
    new_local_exchange,
    wait_for,
)
from replicated_exchange.protocols.fix import FixMessage

HERE: Final = "HOME"
SYMBOL: Final = "AAPL"
OFFERS: Final = {"NORTH": (200, "100.01"), HERE: (100, "100.02"), "SOUTH": (300, "100.03")}
FEES: Final = {"NORTH": "0.0030", "SOUTH": "0.0010"}
SHARES, LIMIT = 500, "100.03"
EXPECTED: Final = {"NORTH": 200, HERE: 100, "SOUTH": 200}
_PATIENCE_S: Final = 60.0
_SUBSCRIBER: Final = '\n[[market_data_sessions]]\ncomp_id = "MD1"\n'


class VenuesDemo:
    """One run. At each exchange CLIENT2 sells, and CLIENT1 buys: at home it is the member, and at
    the other two the router."""

    def __init__(self, folder: Path, stack: AsyncExitStack) -> None:
        self._folder, self._stack, self._started_s = folder, stack, time.monotonic()
        self._exchanges: dict[str, LocalExchange] = {}
        self._reports: defaultdict[tuple[str, str], list[FixMessage]] = defaultdict(list)

    def say(self, sentence: str) -> None:
        say(f"{time.monotonic() - self._started_s:6.2f} s  {sentence}")

    async def run(self) -> dict[str, Any]:
        """Return what `--json` prints."""
        for name in FEES:
            await self._start(name, WITH_FIX_MARKET_DATA, _SUBSCRIBER)
        router = {"addresses.router_http": '"127.0.0.1:9206"'}
        await self._start(HERE, WITH_POST_TRADE | router, "".join(map(self._venue_text, FEES)))
        for name, (shares, price) in OFFERS.items():
            await self._enter(name, "CLIENT2", "2", shares, price)
            self.say(f"{name} offers {shares} {SYMBOL} at {price}")
        await wait_for(self._has_all_offers, "the router has both venues' offers", _PATIENCE_S)
        self.say(f"CLIENT1 buys {SHARES} at {LIMIT} with ExDestination(100)=SMART")
        await self._enter(HERE, "CLIENT1", "1", SHARES, LIMIT, (100, "SMART"))

        def sold() -> dict[str, int]:
            return {name: sum(_shares(self._fills(name, "CLIENT2")).values()) for name in OFFERS}

        def is_filled() -> bool:
            return (
                min(_shares(self._fills(HERE, "CLIENT1")).total(), sum(sold().values())) >= SHARES
            )

        await wait_for(is_filled, "the buyer and the sellers have their fills", _PATIENCE_S)
        fills = self._fills(HERE, "CLIENT1")
        volume = await self._volume()
        return {
            "folder": str(self._folder),
            "fills": [
                {"venue": each.get(30) or HERE, "quantity": int(each.get(32) or 0)}
                | {"price": each.get(31), "fee": each.get(12) or "0"}
                for each in fills
            ],
            "sold": sold(),
            "volume": volume,
            "ok": _shares(fills) == sold() == volume == EXPECTED,
        }

    async def _start(self, name: str, changes: dict[str, str], more: str) -> None:
        folder = self._folder / name.lower()
        exchange = new_local_exchange(folder, changes, more=more, with_prices=True)
        self._exchanges[name] = exchange
        self._stack.push_async_callback(exchange.stop)
        ready = await exchange.start()
        self.say(f"{name} is ready: FIX at {ready['fix'][0]}")

    def _venue_text(self, name: str) -> str:
        config = self._exchanges[name].config
        values = {
            "name": name,
            "address": config.fix_address("CLIENT1"),
            "comp_id": "EXCH",
            "sender_comp_id": "CLIENT1",
            "market_data_address": config.addresses.fix_market_data[0],
            "market_data_sender_comp_id": "MD1",
            "fee": FEES[name],
        }
        return "\n[[venues]]\n" + "".join(f'{key} = "{value}"\n' for key, value in values.items())

    async def _enter(
        self, name: str, session: str, side: str, shares: int, price: str, *more: tuple[int, object]
    ) -> None:
        """Log on, send a limit order, and wait for its first report."""
        reports, address = self._reports[name, session], self._exchanges[name].config.fix_address
        client = FixClient(address(session), session, lambda message, _: reports.append(message))
        self._stack.push_async_callback(client.stop)
        await client.start(_PATIENCE_S)
        client.send("D", [*new_order_single("demo", SYMBOL, side, shares, price), *more])
        await wait_for(lambda: reports, f"{name} has answered {session}", _PATIENCE_S)

    def _fills(self, name: str, session: str) -> list[FixMessage]:
        return [each for each in self._reports[name, session] if each.get(150) == "F"]

    async def _ask(self, name: str, *question: Any) -> Any:
        return await ask_leader(node_addresses(self._exchanges[name].config), *question)

    async def _has_all_offers(self) -> bool:
        venues = (await self._ask(HERE, "routing", SYMBOL))["venues"]
        return sum(bool(each["is_usable"] and each["quotes"]) for each in venues) == len(FEES)

    async def _volume(self) -> dict[str, int]:
        """The shares that each exchange counts as its own."""
        found = {}
        for name in OFFERS:
            instruments = (await self._ask(name, "market"))["instruments"]
            found[name] = sum(each["day"]["volume"] for each in instruments)
        return found

    async def go_on(self, seed: int) -> None:
        """Let simulated traders make a market at each exchange."""
        for exchange in self._exchanges.values():
            await exchange.start_traders("--seed", str(seed), "--symbols", f"{SYMBOL},MSFT")
        config = self._exchanges[HERE].config
        self.say("simulated traders trade at all three. Until Ctrl-C:")
        say(f"    {program()} market routes show --config {config.source}")
        say(f"    {program()} report routes --config {config.source}")
        say(f"    FIX at {config.fix_address('CLIENT3')}: CLIENT3 with ExDestination(100)=SMART")


def _shares(fills: list[FixMessage]) -> Counter[str]:
    """By LastMkt(30)."""
    found = Counter[str]()
    for each in fills:
        found[each.get(30) or HERE] += int(each.get(32) or 0)
    return found


async def run_venues_demo(folder: Path | None, seed: int, keep: bool) -> dict[str, Any]:
    """As `run_demo`. Each exchange has a folder of its own in `folder`."""
    task = asyncio.current_task()
    assert task is not None
    on_interrupt(task.cancel)
    with contextlib.ExitStack() as files:
        if folder is None:
            folder = Path(files.enter_context(tempfile.TemporaryDirectory(prefix="exchange-demo-")))
        async with AsyncExitStack() as stack:
            demo = VenuesDemo(folder, stack)
            facts = await demo.run()
            if keep:
                await demo.go_on(seed)
                interrupted = asyncio.Event()
                on_interrupt(interrupted.set)
                await interrupted.wait()
        return facts


def print_fills(facts: dict[str, Any]) -> None:
    """Print the result of a run on stdout."""
    heads = ["venue", "bought", "price", "fee", "sold there", "volume there"]
    rows = [
        [*fill.values(), facts["sold"][fill["venue"]], facts["volume"][fill["venue"]]]
        for fill in facts["fills"]
    ]
    print_table("demo: " + ("PASSED" if facts["ok"] else "FAILED"), heads, rows)
