"""The `exchange` command and its exit codes. The verbs are in exchange/commands."""

from __future__ import annotations

import asyncio
import sys
import traceback
from importlib import import_module
from typing import Final

import click

import native
from cluster.admin import NoQuorum, Unreachable
from exchange.commands import (
    access,
    accounts,
    apply,
    approvals,
    audit,
    backup,
    instruments,
    market,
    observe,
    operate,
    protect,
    risk,
    run,
    sessions,
    setup,
    tape,
    users,
)
from exchange.commands.options import (
    EXIT_BUG,
    EXIT_NO_QUORUM,
    EXIT_UNREACHABLE,
    EXIT_USAGE,
    ExitWith,
)
from exchange.config.exposure import Unsafe
from exchange.config.keys import ConfigError
from exchange.output import say

_BUILD = ", compiled" if native.IS_COMPILED else f"\nThe core is not compiled: {native.WHY_NOT}"


@click.group(
    context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 100},
    epilog="Example: exchange init here && exchange up --dir here",
)
@click.version_option(
    package_name="replicated-exchange",
    message=f"%(prog)s, version %(version)s{_BUILD}",
)
def cli() -> None:
    """A replicated stock exchange: FIX, OUCH and REST in, a Raft cluster that matches, ITCH out.

    Exit codes: 0 ok; 1 a check found a problem; 2 wrong usage or configuration; 3 cannot reach
    the cluster; 4 no quorum; 70 a damaged disk, or a bug.
    """


PARTS = (
    setup, run, observe, sessions, tape, market, protect, apply, instruments,
    accounts, risk, approvals, operate, access, users, audit, backup,
)  # fmt: skip
for part in PARTS:
    part.register(cli)

TOOLS: Final = ("demo", "bench", "simulate")
"""Verbs that test an exchange from outside. They are imported by name, because no module of the
program may depend on the harness."""
for tool in TOOLS:
    import_module(f"harness.verbs.{tool}").register(cli)


def main() -> None:
    """Run the command line and exit with the verb's code."""
    try:
        code = cli.main(prog_name="exchange", standalone_mode=False)
    except click.exceptions.Exit as error:
        code = error.exit_code
    except click.ClickException as error:
        error.show()
        code = EXIT_USAGE
    except Unsafe as error:
        summary, *details = error.sentences
        code = _say(f"configuration: {summary}", EXIT_USAGE)
        for sentence in details:
            say(f"- {sentence}")
    except ConfigError as error:
        code = _say(f"configuration: {error}", EXIT_USAGE)
    except Unreachable as error:
        code = _say(str(error), EXIT_UNREACHABLE)
    except NoQuorum as error:
        code = _say(str(error), EXIT_NO_QUORUM)
    except ExitWith as error:
        code = _say(str(error), error.code)
    except (click.Abort, KeyboardInterrupt, asyncio.CancelledError):
        code = _say("interrupted", 130)
    except BrokenPipeError:
        sys.stderr.close()
        code = 0
    except PermissionError as error:
        sentence = f"{error}. Run this command as the user who owns the exchange's folders"
        code = _say(sentence, EXIT_USAGE)
    except Exception as error:  # the only other catch-all is in wiring.py
        traceback.print_exc()
        code = _say(f"this is a bug in `exchange`: {error!r}", EXIT_BUG)
    sys.exit(code if isinstance(code, int) else 0)


def _say(sentence: str, code: int) -> int:
    say(f"exchange: {sentence}")
    return code
