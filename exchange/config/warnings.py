"""Warnings about configurations that are valid but unwise."""

from __future__ import annotations

import time
from collections.abc import Collection
from typing import Final

from exchange.config.exposure import check_exposure
from exchange.config.file import Config, tcp_addresses
from exchange.config.keys import several
from exchange.config.reference_data import reference_data_warnings
from exchange.config.settings import trading_days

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
    names = [
        *(("fix_sessions.comp_id", item.comp_id) for item in config.fix_sessions),
        *(("ouch_users.username", item.username) for item in config.ouch_users),
        *(("accounts.account", item.account) for item in config.accounts),
    ]
    found = reference_data_warnings(config.instruments, names)
    found += time_zone_warnings(config)
    days = trading_days(config)
    if days is not None and days.schedule_at(time.time_ns()) is None:
        found.append(
            "[trading_day] has no trading day within a year: see its weekdays and holidays"
        )
    return found


def port_warnings(config: Config) -> list[str]:
    """Warn if base_port shifts ports onto those of an unshifted exchange."""
    theirs = dict(tcp_addresses(Config().addresses))
    shared = [
        f"{name} ({address}) with its {theirs[address]}"
        for address, name in tcp_addresses(config.addresses)
        if config.base_port and address in theirs
    ]
    if not shared:
        return []
    return [
        f"base_port = {config.base_port}: this exchange cannot run beside one with base_port = 0, "
        f"with which it shares ports: {several(shared)}. 10000 would share none"
    ]


def time_zone_warnings(config: Config) -> list[str]:
    """Warn of zones without daylight saving time for places that have it."""
    day, fix = config.trading_day, config.fix
    used = {"fix.time_zone": str(fix.time_zone)}
    if day.enabled:
        used["trading_day.time_zone"] = str(day.time_zone)
    return [
        f'{key} = "{zone}" has no daylight saving time; "{_PLACES[zone]}" has'
        for key, zone in used.items()
        if zone in _PLACES
    ]
