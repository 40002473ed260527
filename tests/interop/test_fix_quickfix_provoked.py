"""QuickFIX meets each fault of a test exchange, and ends with the right orders."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Callable, Iterator

import pytest
from fix_requests import BUY, VERSIONS, cancel, new_order, replace
from fix_trial import Trial
from fix_venue import Venue

from replicated_exchange.harness.local import wait_for

pytestmark = pytest.mark.interop

SYMBOLS = dict(zip(VERSIONS, ("ZVZZT", "INTC", "GOOG"), strict=True))
"""Each engine has a book of its own."""
EXPECTED = (
    r".*Connection reset by peer.*",
    r"Invalid message: Expected CheckSum=.*",
    r"Sent test request TEST",
    r"Timed out waiting for heartbeat",
)


@pytest.fixture(scope="module")
def faulty_venue(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Venue]:
    with Venue(tmp_path_factory.mktemp("faults"), {"fix.test_exchange": "true"}) as venue:
        yield venue


@pytest.mark.parametrize("version", VERSIONS)
def test_an_engine_recovers_from_each_fault(
    make_trial: Callable[[Venue], Trial], faulty_venue: Venue, version: str
) -> None:
    trial, symbol = make_trial(faulty_venue), SYMBOLS[version]

    async def test() -> None:
        engine = await trial.log_on(version, "HeartBtInt=2")
        # The wire's own judge objects to gaps, which are the point here.
        trial.wire(engine).problems = lambda: [
            f"the engine refused: {one.fields}"
            for one in trial.wire(engine).sent()
            if one.msg_type in "3j"
        ]

        async def provoke(line: str) -> None:
            name, *options = line.split()
            child = await asyncio.create_subprocess_exec(
                *(
                    sys.executable,
                    "-m",
                    "replicated_exchange",
                    "provoke",
                    name,
                    engine.comp_id,
                    *options,
                ),
                *("--config", str(trial.exchange.config.source)),
                stdout=asyncio.subprocess.DEVNULL,
            )
            assert await child.wait() == 0

        async def meets(line: str, name: str, answer: str = "8", **wanted: str) -> None:
            await provoke(line)
            engine.send("D", new_order(name, symbol, BUY, 100, "99.00"))
            await engine.answer(answer, **(wanted or {"_11": name, "_39": "0"}))

        await meets("fill --next --quantity 40", "a", _11="a", _39="1", _32="40")
        await provoke("reject --of replace --code 2")
        engine.send("G", replace("a2", "a", symbol, BUY, 90, "99.00"))
        await engine.answer("9", _11="a2", _39="1", _102="2")
        await provoke("reject --of cancel --code 0")
        engine.send("F", cancel("a3", "a", symbol, BUY, 100))
        await engine.answer("9", _11="a3", _39="1", _102="0")
        await provoke("fill")
        await engine.answer("8", _11="a", _39="2")
        await meets("reject --code 3", "b", _11="b", _103="3")
        await meets("reject --business --code 4", "c", "j", _379="c", _380="4")
        await meets("reject --session-level --code 5", "d", "3", _373="5")
        lines = ["delay --ms 300", "gap --count 3", "gap --reports", "garble", "duplicate"]
        lines += ["resend-request", "resend-request --received --count 3", "test-request"]
        lines += ["disconnect --after-order", "disconnect --after-order --logout"]
        for number, line in enumerate(lines):
            await meets(line, f"order-{number}")
        await provoke("cancel")
        await engine.answer("8", _11=f"order-{len(lines) - 1}", _39="4")
        await provoke("silence")
        await wait_for(lambda: engine.logons == 4, "it gives up and logs on again", 30.0)
        accepted = [each.get(11) for each in engine.heard if each.get(150) == "0"]
        assert accepted == ["a", *(f"order-{number}" for number in range(len(lines)))]

    trial.run(test(), expected_events=EXPECTED)
