"""The `exchange` command. The commands are in exchange/commands."""

from __future__ import annotations

from replicated_exchange.exchange.machine.loading import loading, skip_last_collections

with loading():
    import io
    import sys

    from replicated_exchange.exchange.command_line.command_tree import cli
    from replicated_exchange.exchange.exit_codes import exit_code_of

__all__ = ["cli", "main"]


def main() -> None:
    """Run the command line and exit with the command's code."""
    skip_last_collections()
    if isinstance(sys.stdout, io.TextIOWrapper):  # names from files may not fit the locale
        sys.stdout.reconfigure(errors="backslashreplace")
    sys.exit(exit_code_of())
