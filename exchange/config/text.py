"""The exchange.toml of a new exchange: what an operator decides, with a short comment on each.

All other keys have their defaults, and docs/configuration.md describes them.
"""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType
from typing import Any, Final

from exchange.config.file import LISTS, TABLES, Config
from exchange.config.keys import ConfigError, keys_of, toml_text

_HEADER: Final = """\
# Configuration of one exchange: what an operator decides. `exchange settings` and
# docs/configuration.md describe every other key; a key that is not here has its default.
# `exchange check-config` checks the file and prints each value. Processes read it when they start.
# Ports on addresses other than loopback need certificates and passwords: exchange init --tls.

"""
_SHOWN: Final[dict[str, dict[str, str]]] = {
    "": {
        "data_dir": "journals, sessions and logs, relative to this file",
        "base_port": "added to each port below",
    },
    "addresses": {
        "node_raft": "node to node",
        "node_client": "gateways and tools to nodes",
        "node_http": "status of the nodes",
        "fix": "order entry, one address per gateway",
        "ouch": "",
        "web": "REST, WebSocket and the page",
        "marketdata_http": "books and trades",
        "glimpse": "snapshots of the books",
        "line_a": "ITCH feed",
        "line_b": "",
        "multicast_interface": "network interface of the feed",
    },
    "cluster": {
        "id": "unique to this exchange",
        "durability": "or leader-disk, memory",
    },
    "fix": {"time_zone": "of session_start and session_end"},
    "marketdata": {"feed_session": "numbering of the feed"},
    "trading_day": {
        "enabled": "false: trading starts at once and operators control it",
        "time_zone": "",
        "pre_open": "orders are collected",
        "continuous": "opening auction, then continuous trading",
        "closing_auction": "orders are collected for the auction",
        "close": "",
        "holidays": 'such as "2026-12-25"',
    },
}
"""The keys in the file and their comments, by table."""
_SHOWN_OF_FIRST: Final[dict[str, dict[str, str]]] = {
    "instruments": {
        "symbol": "",
        "tick_size": "",
        "lot_size": "",
        "reference_price": "middle of the price band before the first trade",
        "price_band_bps": "width of the band to each side, in 1/100 percent",
        "max_quantity": "of one order",
    },
    "accounts": {
        "account": "",
        "firm": "",
        "max_order_quantity": "",
        "max_order_value": "price in 1/10,000 times quantity",
    },
    "fix_sessions": {"comp_id": "SenderCompID(49) of the client", "account": ""},
    "ouch_users": {"username": "", "password": "in clear: only for tests", "account": ""},
}
"""The same for the first member of each list."""
_NEW_EXCHANGE: Final = """
# A new exchange starts with these; `exchange apply` adds later entries.
"""
_OTHERS: Final = """
# The other instruments, accounts and clients. Omitted keys have their defaults.
"""


def default_text(
    base_port: int = 0,
    changes: dict[str, str] | None = None,
    *,
    instruments_file: str = "",
    sections: Mapping[str, tuple[Any, ...]] = MappingProxyType({}),
) -> str:
    """The text of exchange.toml. `changes`: dotted key -> TOML text of its value.
    `instruments_file` is the CSV file that has the instruments. `sections`: lists, such as
    fix_sessions, that are not the default ones.

    Raises ConfigError for a key that does not exist.
    """
    left = {"base_port": str(base_port), **(changes or {})}
    config = Config()
    parts = [_HEADER]
    for table in ("", *TABLES):
        shown = _SHOWN.get(table, {})
        section, prefix = (getattr(config, table), f"{table}.") if table else (config, "")
        changed = {
            name: left.pop(prefix + name)
            for name in keys_of(type(section))
            if prefix + name in left
        }
        names = dict.fromkeys([*shown, *changed])
        lines = [_line(section, name, shown.get(name, ""), changed.get(name)) for name in names]
        if not table and instruments_file:
            lines.append(f"instruments = {toml_text(instruments_file)}  # their CSV file\n")
        if lines:
            parts += [f"\n[{table}]\n" if table else "", *lines]
    if left:
        raise ConfigError(min(left), "there is no such key", "cluster.durability")
    lists = {name: sections.get(name, getattr(config, name)) for name in LISTS}
    if instruments_file:
        del lists["instruments"]
    firsts = [
        _member(name, list_[0], _SHOWN_OF_FIRST.get(name, {}))
        for name, list_ in lists.items()
        if list_
    ]
    others = [_member(name, one, {}) for name, list_ in lists.items() for one in list_[1:]]
    return "".join([*parts, _NEW_EXCHANGE, "\n".join(firsts), _OTHERS, *others])


def _line(section: Any, name: str, comment: str, value: str | None = None) -> str:
    """A key with its value and a comment."""
    if value is None:
        value = keys_of(type(section))[name].kind.write(getattr(section, name))
    return f"{name} = {value}" + (f"  # {comment}\n" if comment else "\n")


def _member(table: str, member: Any, shown: dict[str, str]) -> str:
    """A member of a list: the keys that are always shown, and those that are not defaults."""
    names = {
        name: shown.get(name, "")
        for name, key in keys_of(type(member)).items()
        if name in shown or getattr(member, name) != key.default
    }
    return f"[[{table}]]\n" + "".join(_line(member, *item) for item in names.items())
