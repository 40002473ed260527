"""The data folders of other processes that a command can read, as in the container `cli`."""

from __future__ import annotations

import os
from pathlib import Path

from replicated_exchange.exchange.config.file import Config


def data_folders(config: Config) -> list[Path]:
    """The data folder of this partition, and its counterparts in the folders that a backup
    includes."""
    within = config.data_dir.relative_to((config.whole or config).data_dir)
    included = os.environ.get("EXCHANGE_BACKUP_INCLUDE", "").split(os.pathsep)
    return [config.data_dir, *(Path(each) / within for each in included if each)]
