"""Runs one command, and turns each error into a sentence and an exit code."""

from __future__ import annotations

import asyncio
import errno
import os
import sys
import traceback
from collections.abc import Sequence

import click

from cluster import system
from cluster.admin import NoQuorum, Unreachable
from exchange.commands import options
from exchange.commands.options import EXIT_USAGE, ExitWith, cli
from exchange.config.exposure import Unsafe
from exchange.config.keys import ConfigError
from exchange.output import say


def exit_code_of(words: Sequence[str] | None = None) -> int:
    """Run `exchange WORDS`; None stands for the arguments of this process."""
    try:
        code = cli.main(words, prog_name="exchange", standalone_mode=False)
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
        code = _say(str(error), options.EXIT_UNREACHABLE)
    except NoQuorum as error:
        code = _say(str(error), options.EXIT_NO_QUORUM)
    except ExitWith as error:
        code = _say(str(error), error.code)
    except (click.Abort, KeyboardInterrupt, asyncio.CancelledError):
        code = _say("interrupted", 130)
    except BrokenPipeError:
        if system.owns_process():
            sys.stderr.close()
        code = 0
    except PermissionError as error:
        sentence = f"{error}. Run this command as the user who owns the exchange's folders"
        code = _say(sentence, EXIT_USAGE)
    except Exception as error:  # the only other catch-all is in wiring/running.py
        if isinstance(error, OSError) and error.errno in (errno.ENOSPC, errno.EDQUOT):
            code = _say(f"{error}. Make room on the disk, or write to another one", 1)
            if system.owns_process():  # output that is still buffered would fail again at the exit
                os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        else:
            traceback.print_exc()
            code = _say(f"this is a bug in `exchange`: {error!r}", options.EXIT_BUG)
    return code if isinstance(code, int) else 0


def _say(sentence: str, code: int) -> int:
    say(f"exchange: {sentence}")
    return code
