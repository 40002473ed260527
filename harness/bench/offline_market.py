"""`exchange dev bench market`: the speed of the offline market, and the state of its traders."""

from __future__ import annotations

import time
from collections import Counter
from hashlib import sha256

from replicated_exchange.cluster.codec import pack
from replicated_exchange.harness.bench.figures import Facts
from replicated_exchange.market.messages import SECOND_NS
from replicated_exchange.market.offline import START_NS, OfflineMarket, usual_instruments
from replicated_exchange.market.population import populate


def measure_market(hours: float, instruments: int, pace: float, seed: int) -> Facts:
    """The books and the positions are examined once a simulated second."""
    begun_s = time.process_time()
    market = OfflineMarket(usual_instruments(f"SIM{n}" for n in range(1, instruments + 1)))
    floor, digest = market.floor, sha256()
    populate(floor, seed, pace)
    market.observers.append(lambda now_ns, events: digest.update(pack((now_ns, events))))
    seconds, one_sided = round(3_600 * hours), 0
    largest, results = Counter[str](), Counter[str]()
    for second in range(1, seconds + 1):
        market.run(START_NS + second * SECOND_NS)
        one_sided += sum(
            not (each.latest.bid and each.latest.ask) for each in floor.tickers.values()
        )
        for (account, _), holding in floor.holdings.items():
            largest[account] = max(largest[account], abs(holding.position))
    cpu_s = time.process_time() - begun_s
    for (account, symbol), holding in floor.holdings.items():
        results[account] += holding.cash + holding.position * floor.tickers[symbol].latest.middle
    market.machine.check_invariants()
    return {
        "cpu_s": round(cpu_s, 2),
        "requests": market.request_count,
        "cpu_percent_in_real_time": round(100 * cpu_s / seconds, 2),
        "shares_traded": sum(each.latest.volume for each in floor.tickers.values()),
        "one_sided_seconds": one_sided,
        "largest_position": dict(largest),
        "result": {account: round(amount / 10_000) for account, amount in results.items()},
        "events_sha256": digest.hexdigest(),
    }
