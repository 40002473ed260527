"""How people find a command: the first screen, the groups, the old names, answers to guesses."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

FIRST_COMMANDS: Final = {
    "demo": "See an exchange trade, lose its leader and carry on.",
    "init": "Create the folder of a new exchange.",
    "up": "Start the exchange; with --detach, in the background.",
    "down": "Stop the exchange. Its data stays.",
    "status": "Show the leader and the state of each node.",
    "logs": "Show or follow the logs of the processes.",
    "book": "Show the order book of an instrument.",
    "console": "Buy, sell and cancel at a prompt.",
    "top": "Watch the nodes, a book and its trades on one screen.",
    "doctor": "Check this machine, with a remedy for each fault.",
    "backtest": "Run a strategy against simulated or recorded order flow.",
}
"""`exchange --help` gives each of these a line."""

SUBJECTS: Final = {
    "Trading": "market instruments orders trades fees clearing",
    "Members": "accounts users sessions risk competition",
    "Records": "report audit records compliance",
    "Operation": "config cluster partitions site backup restore reset recovery run",
    "Other": "sim dev help completion",
}
"""It lists the other commands by name."""

GROUPS: Final = {
    "records": ("Read events, and manage the archive and historical data.", "events read --follow"),
    "compliance": ("Surveillance, KYC, four-eyes approval and regulators' files.", "alerts list"),
    "config": ("Check, explain and apply exchange.toml.", "check"),
    "cluster": ("Change, upgrade and inspect the nodes.", "nodes list"),
    "partitions": ("Divide the instruments among several matching engines.", "list"),
    "recovery": ("Check stored data, and recover from a loss.", "verify data/node-1"),
    "run": ("Run one process, for a container or a service manager.", "node --id 1"),
    "sim": ("Simulate traders, recorded order flow and faults.", "traders --symbols AAPL"),
    "dev": ("Measure and test the exchange itself.", "bench latency"),
}
"""The help and the example of each group that has no module of its own."""

OLD_NAMES: Final = {
    "check-config": "config check",
    "settings": "config keys",
    "apply": "config apply",
    "hash-password": "config hash-password",
    "backup-key": "config backup-key",
    "bust": "market bust",
    "fair-access": "market fair-access",
    "routes": "market routes",
    "indices": "market indices",
    "tape": "market tape",
    "kill-switch": "risk kill-switch",
    "reinstate": "risk reinstate",
    "notifications": "users notifications",
    "traders": "sim traders",
    "play": "sim play",
    "strategy": "sim strategy",
    "provoke": "sim provoke",
    "bench": "dev bench",
    "simulate": "dev simulate",
    "store": "records store",
    "events": "records events",
    "archive": "records archive",
    "history": "records history",
    "alerts": "compliance alerts",
    "kyc": "compliance kyc",
    "export": "compliance export",
    "reference": "compliance reference",
    "short-codes": "compliance short-codes",
    "approvals": "compliance approvals",
    "nodes": "cluster nodes",
    "transfer": "cluster transfer-leader",
    "kill leader": "cluster kill-leader",
    "roll": "cluster roll",
    "upgrade": "cluster upgrade",
    "snapshot": "cluster snapshot",
    "hash": "cluster hash",
    "trace": "cluster trace",
    "monitoring": "cluster monitoring",
    "access": "cluster access",
    "bootstrap": "cluster bootstrap",
    "promote": "site promote",
    "lost": "site lost",
    "rejoin": "site rejoin",
    "verify": "recovery verify",
    "rescue": "recovery rescue",
    "confirm-restore": "recovery confirm-restore",
    "replay": "recovery replay",
    "skip-gap": "recovery skip-gap",
    "set-aside": "recovery set-aside",
    "node": "run node",
    "gateway": "run gateway",
    "marketdata": "run marketdata",
    "posttrade": "run posttrade",
    "operations": "run operations",
    "witness": "run witness",
    "relay": "run relay",
    "process": "run process",
    "healthcheck": "run healthcheck",
    "sites": "site",
}
"""These keep working, but no help shows them. The supervisor and the files in deploy/ start
processes by them, because the program may be that of an earlier release."""

_CANCEL = (
    "`exchange risk kill-switch --account ACCOUNT` cancels the orders of an account and blocks new "
    "ones. Members cancel over FIX, OUCH, REST or the trading page."
)
_ORDER = (
    "Orders are entered in `exchange console`, or over FIX, OUCH, REST or the trading page; "
    "`exchange demo --keep` shows the page. `exchange orders` lists open orders."
)
_ADVICE: Final = {
    "stop shutdown quit exit": (
        "`exchange down` stops the exchange, and its data stays. For containers: `docker compose "
        "down`. To stop only the trading: `exchange market close`."
    ),
    "restart": (
        "`exchange cluster roll` restarts the nodes while trading continues. To restart "
        "everything, use `exchange down` and `exchange up`."
    ),
    "cancel cancel-all": _CANCEL,
    "buy sell": _ORDER,
    "version": "Use `exchange --version`.",
}
_SYNONYMS: Final = {
    "start serve": ("up",),
    "new create setup": ("init",),
    "configuration": ("config check", "config keys", "config apply"),
    "ps health info leader": ("status",),
    "symbols symbol tickers stocks securities": ("instruments list", "instruments add"),
    "positions balance balances cash portfolio": ("accounts show", "accounts list"),
    "venues router routing children": (
        "market routes show",
        "market routes resolve",
        "market routes fills",
        "market routes bust",
        "market routes correct",
    ),
    "speed-bump speedbump delay batches races": (
        "market fair-access set",
        "market fair-access report",
    ),
    "midpoint dark dark-pool m-elo": ("instruments change",),
    "fills executions": ("trades",),
    "quotes depth prices feed": ("book", "market tape", "market status"),
    "bots agents simulator simulation": ("sim traders", "backtest"),
    "scenario scenarios": ("sim traders", "backtest"),
    "diagnose diagnosis preflight tune": ("doctor",),
    "isin lei mic currency": ("compliance reference list",),
    "index indexes": ("market indices show", "market indices add"),
    "rts24 mifid": ("compliance export rts24",),
    "leaderboard": ("accounts ranking",),
    "keys apikey api-key login": ("users add", "users key"),
    "aml gdpr onboarding": ("compliance kyc list", "compliance kyc set", "compliance erase-person"),
    "undo reversal": ("accounts reverse", "instruments correct-dividend", "market bust"),
    "limits": ("risk show", "risk set"),
    "unhalt": ("market resume", "risk reinstate"),
    "suspend block": ("risk kill-switch", "market halt"),
    "traces tracing spans latency": ("cluster trace",),
    "monitor watch dashboard": ("top",),
    "shell repl prompt": ("console",),
    "unblock": ("risk reinstate",),
    "web ui page": ("run gateway web", "run operations"),
    "failover chaos jepsen": ("cluster drill", "cluster elections"),
    "certification conformance": ("sim certify",),
    "kill": ("cluster kill-leader", "risk kill-switch", "down"),
    "ls": ("instruments list", "accounts list", "users list"),
}
_COMMON: Final = ("add", "list", "set", "show", "start")
"""In another group these names mean something else."""
_MOST_HINTS: Final = 4


def with_new_name(words: Sequence[str]) -> list[str]:
    """The words behind `exchange`, with an old name at their start replaced."""
    for count in (2, 1):
        if new := OLD_NAMES.get(" ".join(words[:count])):
            return [*new.split(), *words[count:]]
    return list(words)


def hint(commands: Sequence[str], group: str, typed: str) -> str:
    """What to do after the unknown word `typed` in `group`. `commands` has the full names of all
    commands, such as "market halt"."""
    from difflib import get_close_matches  # noqa: PLC0415 (--help does without)

    word = typed.lower()
    inside = [name for name in commands if name.rpartition(" ")[0] == group]
    if not group and (advice := _entry(_ADVICE, word)):
        return advice[0]
    known = {_last(name): name for name in inside} | ({} if group else OLD_NAMES)
    synonyms = [] if group else [name for each in _entry(_SYNONYMS, word) for name in each]
    found = (
        [known[name] for name in (word, f"{word}s", word.removesuffix("s")) if name in known]
        or [name for name in synonyms if name in commands]
        or ([] if group and word in _COMMON else [one for one in commands if _last(one) == word])
        or [known[name] for name in get_close_matches(word, known, cutoff=0.7)]
    )
    if not found:
        return f"`{f'exchange {group}'.strip()} --help` lists the commands."
    *others, last = [f"`exchange {name}`" for name in dict.fromkeys(found)][:_MOST_HINTS]
    return f"Did you mean {', '.join(others)}{' or ' if others else ''}{last}?"


def _entry[Value](table: Mapping[str, Value], word: str) -> list[Value]:
    return [value for words, value in table.items() if word in words.split()]


def _last(name: str) -> str:
    return name.rpartition(" ")[2]
