"""The commands of one run, by name. Each prints one JSON object with --json."""

from __future__ import annotations

from typing import Final

from replicated_exchange.harness.bench.market_flow import Property

_BENCH: Final = "exchange dev bench"
_LOAD: Final = f"{_BENCH} throughput --clients 8 --symbols 100"
WHOLE: Final = f"{_LOAD} --whole --entry fix --flow mixed"
MARKET: Final = f"{_BENCH} throughput --whole --flow market --window 160 --warm-up 1 --seconds 5"
PEAK: Final = f"{_LOAD} --window 400 --seconds 20"
LATENCY: Final = f"{_BENCH} latency --orders 3000"
WEB: Final = f"{_BENCH} web"
FAILOVER: Final = f"{_BENCH} failover --trials 20"
_ENGINE: Final = f"{_BENCH} engine --orders 100000 --messages 100000"

MEASUREMENTS: Final = {
    "sustained, market": f"{_BENCH} sustained --flow market --first-rate 14000",
    "sustained, mixed": f"{_BENCH} sustained --first-rate 28000",
    **{f"market, {name}": f"{MARKET} --properties {name}" for name in ("none", *Property)},
    "market, all": f"{MARKET} --clients 20",
    "market, a session for each account": f"{MARKET} --clients 2000",
    "whole, low rate": f"{WHOLE} --rate 1000",
    "whole, with a backup": f"{WHOLE} --rate 5000 --backup",
    "peak, mixed": f"{PEAK} --entry fix --flow mixed",
    "peak, all options": f"{PEAK} --entry fix --flow mixed --tls --drop-copy --spares --fees",
    "peak, FIX": f"{PEAK} --entry fix",
    "peak, OUCH": f"{PEAK} --entry ouch",
    "latency, FIX": f"{LATENCY} --entry fix",
    "latency, TLS": f"{LATENCY} --entry fix --tls",
    "latency, OUCH": f"{LATENCY} --entry ouch",
    "fanout": f"{_BENCH} fanout --rate 10000 --symbols 100 --clients 8",
    "web, REST": f"{WEB} --rate 1000",
    "web, request IDs": f"{WEB} --rate 1000 --request-ids",
    "web, stream": f"{WEB} --rate 1000 --stream",
    "web, the usual mix": f"{WEB} --rate 1000 --flow plain",
    "web, the usual mix on the stream": f"{WEB} --rate 1000 --flow plain --stream",
    "web, 300 readers": f"{WEB} --rate 100 --readers 300",
    "web, 1000 readers": f"{WEB} --rate 100 --readers 1000",
    "failover, kill": f"{FAILOVER} --fault kill",
    "failover, stop": f"{FAILOVER} --fault stop",
    "failover, partition": f"{FAILOVER} --fault partition",
    "failover, gateway": f"{FAILOVER} --fault gateway",
    "recovery": f"{_BENCH} recovery --orders 1000000 --symbols 100 --special 5",
    "partitions": f"{_BENCH} partitions --only scaling --only waits --seconds 4",
    "engine": _ENGINE,
    "engine, Python": f"EXCHANGE_PYTHON_ONLY=1 {_ENGINE}",
    "members": f"{_BENCH} members --requests 20000",
    "stalls": f"{_BENCH} stalls --limit-ms 1000",
    "reader": f"{_BENCH} reader",
    "store": f"{_BENCH} store",
    "embedded": f"{_BENCH} embedded",
    "peers": "python -m bench.peers --seconds 8 --only replicated --only acceptors --only books",
}
