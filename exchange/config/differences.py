"""Differences between exchange.toml and the replicated configuration.

Instruments, accounts, sessions and protection are replicated. They came from a file once, and a
node that starts with another file does not change them. Each key yields one sentence, however many
instruments it concerns.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final

from exchange.config.file import Config
from exchange.config.keys import several
from exchange.config.protection import protection_command
from exchange.config.settings import reference_data
from oms.price import format_price
from oms.state.protection_rules import SECOND_NS, InstrumentProtection, ProtectionRules
from oms.state.replicated_configuration import ReplicatedConfiguration
from oms.state.users import web_session

_NEW_CLUSTER: Final = "this key applies only to a new cluster with empty data folders"
_APPLY: Final = "`exchange apply` adds what is new in the file"
_CHANGE: Final = "`exchange apply --changes` applies the file"
_PROTECT: Final = "`exchange market protect` applies the file"
_PRICES: Final = ("tick_size", "reference_price")
INSTRUMENT_RULES: Final = ("tick_size", "lot_size", "price_band_bps", "max_quantity")
ORDER_LIMITS: Final = ("max_order_quantity", "max_order_value")
"""The fields of ChangeInstruments and of ChangeAccounts, after the name."""


def differences(config: Config, held: ReplicatedConfiguration) -> list[str]:
    """Sentences with the key, both values and the remedy; none if there is no difference."""
    instruments, accounts, sessions = reference_data(config)
    fix = {item.comp_id for item in config.fix_sessions}
    found = [
        *_compare(
            "instruments",
            _by_name(instruments),
            _by_name(held.instruments),
            "they cannot be traded",
        ),
        *_compare("accounts", _by_name(accounts), _by_name(held.accounts), "they cannot be used"),
    ]
    ours, theirs = _by_name(sessions), _by_name(held.sessions)
    for name, is_of in (("fix_sessions", True), ("ouch_users", False)):
        some = {who: row for who, row in ours.items() if (who in fix) is is_of}
        known = {who: theirs[who] for who in some if who in theirs}
        found += _compare(name, some, known, "they cannot log on")
    of_users = {web_session(account.account) for account in held.accounts}
    if left := [who for who in theirs if who not in ours and who not in of_users]:
        found.append(
            f"sessions of the exchange that the file does not have: {several(left)}: no gateway "
            "lets them log on, and their open orders stay"
        )
    return [*found, *_of_protection(config, held)]


def unknown_sessions(config: Config, held: ReplicatedConfiguration) -> set[str]:
    """Sessions of the file that cannot log on, since the exchange does not have them."""
    _, _, sessions = reference_data(config)
    return {each.session for each in sessions} - {each.session for each in held.sessions}


def _by_name(rows: Iterable[Any]) -> dict[str, Any]:
    """Rows by their first field."""
    return {row[0]: row for row in rows}


def _compare(
    section: str, ours: Mapping[str, Any], theirs: Mapping[str, Any], consequence: str
) -> list[str]:
    """Compare rows of the file and of the exchange. `consequence` describes rows that the exchange
    lacks."""
    found = []
    if missing := [who for who in ours if who not in theirs]:
        found.append(
            f"{section} of the file that the exchange does not have: {several(missing)}: "
            f"{consequence}; {_APPLY}"
        )
    if left := [who for who in theirs if who not in ours]:
        found.append(
            f"{section} of the exchange that the file does not have: {several(left)}: the exchange "
            "keeps them"
        )
    # Most are equal, and there may be thousands.
    both = [(who, row, theirs[who]) for who, row in ours.items() if row != theirs.get(who, row)]
    fields = both[0][1]._fields if both else ()
    for place, field in enumerate(fields):
        if place == 0 or field == "stock_locate":  # the name, and a number that follows from others
            continue
        differ = [
            f"{who} {_text(field, row[place])} in the file, {_text(field, held[place])} on the "
            "exchange"
            for who, row, held in both
            if row[place] != held[place]
        ]
        if differ:
            remedy = _CHANGE if field in (*INSTRUMENT_RULES, *ORDER_LIMITS) else _NEW_CLUSTER
            found.append(f"{section}.{field}: {several(differ)}; {remedy}")
    return found


def _of_protection(config: Config, held: ReplicatedConfiguration) -> list[str]:
    found = []
    _, rules, rows = protection_command(config.protection, config.instruments)
    for field, ours, theirs in zip(ProtectionRules._fields, rules, held.protection, strict=True):
        if ours != theirs:
            is_time = field.endswith("_ns")
            key = field.removesuffix("_ns") + "_s" if is_time else f"{field}_bps"
            unit = SECOND_NS if is_time else 1
            found.append(
                f"protection.{key}: {ours // unit} in the file, {theirs // unit} on the exchange; "
                f"{_PROTECT}"
            )
    symbols = [item.symbol for item in config.instruments]
    protected = {symbol: InstrumentProtection(symbol, 0, 0, 0) for symbol in symbols}
    protected |= _by_name(rows)
    both = [
        (protected[row.symbol], row)
        for row in held.instrument_protections
        if row != protected.get(row.symbol, row)
    ]
    for field in ("luld_bps", "volatility_bps", "index_weight"):
        differ = [
            f"{row.symbol} {ours} in the file, {theirs} on the exchange"
            for mine, row in both
            if (ours := getattr(mine, field)) != (theirs := getattr(row, field))
        ]
        if differ:
            found.append(f"instruments.{field}: {several(differ)}; {_PROTECT}")
    return found


def _text(field: str, value: Any) -> str:
    return format_price(value) if field in _PRICES else str(value)
