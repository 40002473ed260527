"""Warnings about configurations that are valid but unwise."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection
from typing import Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.exchange.config.errors import several
from replicated_exchange.exchange.config.exposure import check_exposure
from replicated_exchange.exchange.config.file import LISTS, Config, tcp_addresses
from replicated_exchange.exchange.config.routing import routing_warnings
from replicated_exchange.exchange.config.settings import trading_days
from replicated_exchange.gateway.login.settings import suits_passkeys
from replicated_exchange.oms.price import format_price

_PLACES: Final = {
    "EST": "America/New_York",
    "MST": "America/Denver",
    "HST": "Pacific/Honolulu",
    "Etc/GMT+5": "America/New_York",
}
"""Zones of a fixed offset that are mistaken for the time of a place."""


def warnings(config: Config, processes: Collection[str] = ()) -> list[str]:
    """All warnings, each with the keys to change. Raises Unsafe if the ports of these processes are
    unsafe; () means all."""
    return [*check_exposure(config, processes), *exchange_warnings(config)]


def exchange_warnings(config: Config) -> list[str]:
    """Warnings about instruments, names and the calendar."""
    found = [*config.file_warnings, *_reference_data_warnings(config), *_time_zone_warnings(config)]
    found += _record_warnings(config)
    found += routing_warnings(config.routing, (each.lot_size for each in config.instruments))
    if config.login.second_factor_roles and not config.login.second_factor_limits_keys:
        found.append(
            "users who need 2FA can bypass it with an API key that never expires: set "
            "login.second_factor_limits_keys = true, after giving their programs keys that expire"
        )
    for table, page in (("web", config.web), ("operations", config.operations)):
        if config.login.passkeys and page.public_url and not suits_passkeys(page.public_url):
            found.append(
                f"browsers offer no passkeys at {page.public_url}: set {table}.public_url to an "
                "https:// address with a host name"
            )
    days = trading_days(config)
    if days is not None and days.schedule_at(system.time_ns()) is None:
        found.append(
            "[trading_day] has no trading day within a year: see its weekdays and holidays"
        )
    return found


def _record_warnings(config: Config) -> list[str]:
    """Warn where the store can miss events, or removes the only copy of a day."""
    store, found = config.store, []
    if not config.has_store:
        return []
    if not store.holds_events:
        unbounded = " Without store.kept_days, the store keeps all its rows and grows for ever."
        found.append(
            "the nodes delete events beyond cluster.day_files_bytes, even if store and ledger lack "
            f"them: set store.holds_events = true.{'' if store.kept_days else unbounded}"
        )
    if store.kept_days and not config.archive.is_configured:
        found.append(
            f"store.kept_days = {store.kept_days} removes orders and trades that no archive has: "
            "set archive.folder or archive.s3"
        )
    return found


def port_warnings(config: Config) -> list[str]:
    """Warn if base_port shifts ports onto those of an unshifted exchange."""
    theirs = dict(tcp_addresses(Config()))
    shared = [
        f"{name} ({address}) with its {theirs[address]}"
        for address, name in tcp_addresses(config)
        if config.base_port and address in theirs
    ]
    if not shared:
        return []
    return [
        f"base_port = {config.base_port}: this exchange cannot run beside one with base_port = 0, "
        f"because they share ports: {several(shared)}. base_port = 10000 avoids that"
    ]


def _reference_data_warnings(config: Config) -> list[str]:
    """Warn of instruments that cannot trade as they should, and of names that no client can give.
    One sentence for each problem, however many have it."""
    found: dict[str, list[str]] = defaultdict(list)
    spelled: dict[str, str] = {}
    for item in config.instruments:
        if item.lot_size > item.max_quantity:
            problem = "lot_size is above max_quantity, so no order is possible"
            found[problem].append(f"{item.symbol} ({item.lot_size}, {item.max_quantity})")
        if item.reference_price % item.tick_size:
            prices = f"{format_price(item.reference_price)}, {format_price(item.tick_size)}"
            problem = "reference_price is not a multiple of tick_size"
            found[problem].append(f"{item.symbol} ({prices})")
        if (other := spelled.setdefault(item.symbol.upper(), item.symbol)) != item.symbol:
            problem = "symbols that differ only by case are different instruments"
            found[problem].append(f"{other} and {item.symbol}")
    for table in ("fix_sessions", "ouch_users", "accounts"):
        for name in config.by_name(table):
            if name != name.strip():
                problem = "a space at the end of a name counts as part of the name"
                found[problem].append(f"{table}.{LISTS[table][1]} {name!r}")
    return [f"{problem}: {several(who)}" for problem, who in found.items()]


def _time_zone_warnings(config: Config) -> list[str]:
    """Warn of zones without daylight saving time for places that have it."""
    used = ["fix.time_zone", *(["trading_day.time_zone"] if config.trading_day.enabled else [])]
    return [
        f'{key} = "{zone}" has no daylight saving time; "{_PLACES[zone]}" has'
        for key in used
        if (zone := str(config.value(key))) in _PLACES
    ]
