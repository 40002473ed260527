"""Where the configuration puts the reporting store and the alerts."""

from __future__ import annotations

from datetime import UTC, tzinfo
from pathlib import Path

from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.folders.exchange_ids import configured_exchange
from replicated_exchange.posttrade.fence import Fence
from replicated_exchange.posttrade.store.database import Location


def store_location(config: Config, fence: Fence | None = None) -> Location:
    """The argument of posttrade.store.connect.read_store."""
    path, store = config.records_dir / "store" / "store.db", config.store
    own = configured_exchange(config), fence, config.partition, len(config.partitions)
    return Location(path, store.postgres, store.password_file, *own, is_in_use=True)


def alerts_path(config: Config) -> Path:
    """The file of surveillance."""
    return config.records_dir / "surveillance" / "alerts.db"


def store_zone(config: Config) -> tzinfo:
    """The zone in which an exchange of an earlier release has its trade dates and the days of its
    store, until it gets a zone of its own (oms/calendar.py)."""
    return config.trading_day.time_zone if config.trading_day.enabled else UTC
