"""Random scripts in which instruments have delays and batches."""

from __future__ import annotations

from random import Random

from replicated_exchange.oms.commands import CommandKind

BUSTS = (CommandKind.BUST_TRADE, CommandKind.BUST_TRADES)
"""A script has made them of the trades that it would have without delays."""


def with_fair_access(script: list[tuple[int, tuple]], seed: int) -> list[tuple[int, tuple]]:
    """Change the rules now and then, and open most entries with the leader's release. An order
    waits for about five commands."""
    random, (_, load) = Random(seed), script[0]
    symbols = [row[0] for row in load[1]]
    step_ms = max((script[-1][0] - script[0][0]) // len(script) // 1_000_000, 1)
    result = script[:1]
    for number, (now_ns, command) in enumerate(script[1:]):
        if number % 120 == 0:
            wait_ms = min(random.randint(1, 8) * step_ms, 1_000)
            rules = [(wait_ms, 0), (0, wait_ms)] * 3 + [(0, 0)]
            rows = tuple((symbol, *random.choice(rules)) for symbol in symbols)
            result.append((now_ns, (int(CommandKind.SET_ACCESS_RULES), rows)))
        if random.random() < 0.7:
            release = random.randbytes(4), random.random() < 0.02
            result.append((now_ns, (int(CommandKind.RELEASE_ORDERS), *release)))
        if command[0] not in BUSTS:
            result.append((now_ns, command))
    return result
