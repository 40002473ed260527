"""Generates docs/reference/data-files.md: `python -m
replicated_exchange.exchange.command_line.data_files_page`."""

from __future__ import annotations

import sys
from typing import Final

from replicated_exchange.exchange.data_files import as_markdown

_INTRODUCTION: Final = """\
# Files of the data folder

This page is generated from the code. It shows what a [backup](../operate/backup.md), a
[restore](../operate/restore.md), a quorum recovery (`exchange recovery rescue`) and a reset do with
each file below `DATA`, the data folder. *Set aside* means moved into a new folder below
`DATA/aside`, where no command deletes anything. A *spare* is a hot standby.

The *cursor* is the last event in the backup. A restored process can catch up with the nodes, but
must not be ahead of them, so a backup copies its files before it chooses the cursor. It leaves out
the router's FIX sessions, because an old copy would not show that an order has already been sent.

"""


def reference_page() -> str:
    return _INTRODUCTION + as_markdown()


if __name__ == "__main__":
    sys.stdout.write(reference_page())
