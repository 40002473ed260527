"""How people find a verb: the groups of `exchange --help`, and answers to likely guesses."""

from __future__ import annotations

import difflib
from collections.abc import Iterator, Mapping, Sequence
from typing import Final, TypeVar

import click

GROUPS: Final = {
    "Start": "demo init up traders check-config settings apply",
    "Market": (
        "market console instruments indices orders trades tape bust fair-access routes"
        " fees clearing"
    ),
    "Members": "accounts kyc users sessions risk kill-switch reinstate competition hash-password",
    "Test a client or a strategy": "backtest strategy play provoke",
    "Records and control": (
        "report store events audit archive history alerts notifications approvals access"
    ),
    "Regulators": "export reference short-codes",
    "Cluster": "doctor status top trace nodes transfer roll upgrade snapshot hash monitoring",
    "Recovery": (
        "backup backup-key verify restore rescue confirm-restore replay reset bootstrap skip-gap"
        " set-aside"
    ),
    "Second site": "sites promote lost rejoin",
    "Run one process": "node gateway marketdata posttrade operations witness process healthcheck",
    "Test the exchange": "kill bench simulate",
    "This command": "help completion",
}
"""The verbs by task, in the order in which a new user needs them."""

_MODULES: Final = {
    "up node gateway marketdata posttrade operations witness process healthcheck": "run",
    "promote lost rejoin": "sites",
    "sites": "site_settings",
    "init check-config settings hash-password": "setup",
    "status hash replay verify": "observe",
    "transfer snapshot rescue kill": "operate",
    "nodes": "node_changes",
    "orders trades": "records",
    "kill-switch reinstate": "risk",
    "backup-key restore reset": "backup",
    "short-codes": "short_codes",
    "skip-gap": "skip_gap",
    "set-aside": "set_aside",
    "fair-access": "fair_access",
    "confirm-restore": "confirm_restore",
    "help completion": "about",
}
"""The modules of exchange/commands, for the verbs that have none of their own name."""

_STOP = (
    "Press Ctrl-C where `exchange up` runs, or send it SIGTERM; the data stays. "
    "For containers: `docker compose down`. To stop trading only: `exchange market close`."
)
_LOGS = "Each process writes data/log/NAME.log. For who changed what: `exchange audit list`."
_CANCEL = (
    "`exchange risk kill-switch --account ACCOUNT` cancels the orders of an account and blocks new "
    "ones. Members cancel over FIX, OUCH, REST or the trading page."
)
_ORDER = (
    "Orders are entered in `exchange console`, or over FIX, OUCH, REST or the trading page; "
    "`exchange demo --keep` shows the page. `exchange orders` lists open orders."
)
_ADVICE: Final = {
    "down stop shutdown quit exit": _STOP,
    "restart": (
        f"`exchange cluster roll` restarts the nodes while trading continues. To stop all: {_STOP}"
    ),
    "log logs": _LOGS,
    "cancel cancel-all": _CANCEL,
    "buy sell": _ORDER,
    "version": "Use `exchange --version`.",
}
_SYNONYMS: Final = {
    "start run serve": ("up",),
    "new create setup": ("init",),
    "config configuration": ("check-config", "settings", "apply"),
    "ps health info leader cluster": ("status",),
    "symbols symbol tickers stocks securities": ("instruments list", "instruments add"),
    "positions balance balances cash portfolio": ("accounts show", "accounts list"),
    "venues router routing children": ("routes show", "routes resolve"),
    "speed-bump speedbump delay batches races": ("fair-access set", "fair-access report"),
    "fills executions": ("trades",),
    "book quotes depth prices feed": ("tape", "market status"),
    "bots agents simulator simulation": ("traders", "backtest"),
    "scenario scenarios": ("traders", "backtest"),
    "diagnose diagnosis preflight tune": ("doctor",),
    "isin lei mic currency": ("reference list",),
    "index indexes": ("indices show", "indices add"),
    "rts24 mifid": ("export rts24",),
    "leaderboard": ("accounts ranking",),
    "keys apikey api-key login": ("users add", "users key"),
    "aml gdpr onboarding": ("kyc list", "kyc set", "kyc erase"),
    "undo reversal": ("accounts reverse", "instruments correct-dividend", "bust"),
    "limits": ("risk show", "risk set"),
    "unhalt": ("market resume", "reinstate"),
    "suspend block": ("kill-switch", "market halt"),
    "traces tracing spans latency": ("trace",),
    "monitor watch dashboard": ("top",),
    "shell repl prompt": ("console",),
    "unblock": ("reinstate",),
    "web ui page": ("gateway web", "operations"),
    "ls": ("instruments list", "accounts list", "users list"),
}
_COMMON: Final = ("add", "list", "set", "show", "start")
"""In another group these verbs mean something else."""
_MOST_HINTS: Final = 4
_Value = TypeVar("_Value")


def module_of(verb: str) -> str:
    """The module to import first for this verb. The others follow if the verb is not there."""
    return (_entry(_MODULES, verb) or [verb])[0]


def grouped(names: Sequence[str]) -> Iterator[tuple[str, list[str]]]:
    """The heading and the verbs of each group. Verbs without a group come last."""
    left = set(names)
    for heading, words in GROUPS.items():
        if verbs := [word for word in words.split() if word in left]:
            left.difference_update(verbs)
            yield heading, verbs
    if left:
        yield "Other", sorted(left)


def all_verbs(group: click.Group, path: str = "") -> Iterator[str]:
    """Every verb below `group` with the words that lead to it, such as "market halt"."""
    for name, command in group.commands.items():
        yield path + name
        if isinstance(command, click.Group):
            yield from all_verbs(command, f"{path}{name} ")


def hint(root: click.Group, path: Sequence[str], typed: str) -> str:
    """What to do after the unknown verb `typed`, which stood behind the words `path`."""
    word, group = typed.lower(), " ".join(path)
    verbs = list(all_verbs(root))
    inside = [verb for verb in verbs if verb.rpartition(" ")[0] == group]
    if not path and (advice := _entry(_ADVICE, word)):
        return advice[0]
    synonyms = [] if path else [verb for each in _entry(_SYNONYMS, word) for verb in each]
    found = (
        _named(inside, word, f"{word}s", word.removesuffix("s"))
        or [verb for verb in synonyms if verb in verbs]
        or (_named(verbs, word) if not path or word not in _COMMON else [])
        or _named(inside, *difflib.get_close_matches(word, map(_last, inside), cutoff=0.7))
    )
    if not found:
        return f"`{' '.join(('exchange', *path))} --help` lists the commands."
    *others, last = (f"`exchange {verb}`" for verb in found[:_MOST_HINTS])
    return f"Did you mean {', '.join(others)}{' or ' if others else ''}{last}?"


def _entry(table: Mapping[str, _Value], word: str) -> list[_Value]:
    return [value for words, value in table.items() if word in words.split()]


def _named(verbs: Sequence[str], *names: str) -> list[str]:
    return [verb for name in dict.fromkeys(names) for verb in verbs if _last(verb) == name]


def _last(verb: str) -> str:
    return verb.rpartition(" ")[2]
