"""The `exchange` command. The commands are in exchange/commands."""

from __future__ import annotations

from exchange.installation import exit_unless_whole
from exchange.loading import loading, skip_last_collections

exit_unless_whole()  # before an import finds a foreign package

with loading():
    import io
    import sys

    from exchange.command_tree import cli
    from exchange.exit_codes import exit_code_of

__all__ = ["cli", "main"]


def main() -> None:
    """Run the command line and exit with the command's code."""
    skip_last_collections()
    if isinstance(sys.stdout, io.TextIOWrapper):  # names from files may not fit the locale
        sys.stdout.reconfigure(errors="backslashreplace")
    sys.exit(exit_code_of())
