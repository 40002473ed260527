"""Whether what a node has stored of the feed is of the session that the configuration names."""

from __future__ import annotations

from exchange.config.file import Config
from exchange.config.keys import ConfigError
from exchange.config.settings import feed_settings
from marketdata.message_store import stored_session


def check_feed_session(config: Config, node_id: int) -> None:
    """Raise ConfigError if a node's folder holds messages of another feed session. The node itself
    reports an unreadable folder."""
    settings = feed_settings(config, node_id)
    try:
        stored = stored_session(settings.store_dir)
    except OSError:
        return
    if stored is not None and stored != settings.session:
        raise ConfigError(
            "marketdata.feed_session",
            f"{settings.session!r} differs from this cluster's feed session {stored!r}, whose "
            f"messages are in {settings.store_dir}. Restore that value in the configuration of "
            "every process; another session requires a new cluster with empty data folders",
            f'"{stored}"',
        )
