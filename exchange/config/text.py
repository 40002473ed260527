"""The exchange.toml of a new exchange: what an operator decides, with a short comment on each.

All other keys have their defaults, and docs/reference/configuration.md describes them.
"""

from __future__ import annotations

from typing import Any, Final

from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import LISTS, TABLES, Config
from replicated_exchange.exchange.config.keys import keys_of, toml_text

_HEADER: Final = """\
# Configuration of one exchange: what an operator decides. `exchange config keys` and
# docs/reference/configuration.md describe every other key; a key that is not here has its default.
# `exchange config check` checks the file and prints each value. Processes read it when they start.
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
        "order_value_limit": "price times quantity of one order, in currency; 0: no limit",
        "type": "cash, margin, or house: trades without cash and shares",
    },
    "fix_sessions": {"comp_id": "SenderCompID(49) of the client", "account": ""},
    "market_data_sessions": {"comp_id": "subscribes to market data over FIX"},
    "ouch_users": {"username": "", "password": "plain text: only for tests", "account": ""},
}
"""The keys in the file and their comments, by table; of a list, those of its first member."""
ALWAYS_WRITTEN: Final = {
    "instruments": ("symbol", "reference_price"),
    "accounts": ("account", "firm", "type"),
}
"""The keys of all further members. A default for one of them would be warned of or refused."""
_RETENTIONS: Final = {
    "kept_days": "older records are removed",
    "holds_events": "the nodes delete no event that the store or the ledger lacks",
    "folder": "every day, for replays and rebuilds; best on another disk",
    "fix_market_data": "books and trades over FIX",
    "fix_spare": "each spare belongs on another machine than its process",
    "drop_copy_spare": "runs once there are [[drop_copy_sessions]]",
    "posttrade": "the store of orders and trades",
    "second_factor_limits_keys": "roles that need 2FA can use only API keys that expire",
    "refuse_unsafe_defaults": "a missing key is an error where its default is unsafe",
    "night_orders": "web orders wait for the opening while the market is closed",
    "settled_cash": "only settled cash can be withdrawn",
    "intraday_candle_days": "how long intraday candles are kept; 0: no limit",
}
"""Comments of keys that are written only for a new exchange."""
_NEW_EXCHANGE: Final = """
# A new exchange starts with these; `exchange config apply` adds later entries.
"""
_OTHERS: Final = """
# The other instruments, accounts and clients. Omitted keys have their defaults.
"""


def default_text(
    base_port: int = 0,
    changes: dict[str, str] | None = None,
    *,
    instruments_file: str = "",
    config: Config | None = None,
) -> str:
    """The text of exchange.toml. `changes`: dotted key -> TOML text of its value.
    `instruments_file` is the CSV file that has the instruments. `config` has the other values;
    None: the defaults.

    Raises ConfigError for a key that does not exist.
    """
    left = {"base_port": str(base_port), **(changes or {})}
    config = config or Config()
    parts = [_HEADER]
    for table in ("", *TABLES):
        section, prefix = (getattr(config, table), f"{table}.") if table else (config, "")
        changed = {n: left.pop(prefix + n) for n in keys_of(type(section)) if prefix + n in left}
        if lines := _lines(section, _SHOWN.get(table, {}), changed):
            parts.append(f"\n[{table}]\n{lines}" if table else lines)
        if not table and instruments_file:
            parts.append(f"instruments = {toml_text(instruments_file)}  # their CSV file\n")
    if left:
        raise ConfigError(min(left), "there is no such key", "cluster.durability")
    firsts, others = [], []
    for table in LISTS:
        members = () if table == "instruments" and instruments_file else getattr(config, table)
        firsts += [f"[[{table}]]\n{_lines(one, _SHOWN.get(table, {}), {})}" for one in members[:1]]
        always = dict.fromkeys(ALWAYS_WRITTEN.get(table, ()), "")
        others += [f"[[{table}]]\n{_lines(one, always, {})}" for one in members[1:]]
    return "".join([*parts, _NEW_EXCHANGE, "\n".join(firsts), _OTHERS, *others])


def _lines(section: Any, shown: dict[str, str], changed: dict[str, str]) -> str:
    """Return a section as TOML. It has the keys in `shown` with their comments, the keys in
    `changed` with their TOML texts, and every key that differs from its default."""
    keys = keys_of(type(section))
    others = (name for name, key in keys.items() if getattr(section, name) != key.default)
    lines = []
    for name in dict.fromkeys([*shown, *changed, *others]):
        value = changed.get(name) or keys[name].kind.write(getattr(section, name))
        comment = shown.get(name) or _RETENTIONS.get(name)
        lines.append(f"{name} = {value}" + (f"  # {comment}\n" if comment else "\n"))
    return "".join(lines)
