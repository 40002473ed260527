"""Runs one command, and turns each error into a sentence and an exit code."""

from __future__ import annotations

import errno
import os
import sys
from collections.abc import Sequence
from typing import Final

import click

from replicated_exchange.exchange.command_line.command_tree import cli
from replicated_exchange.exchange.terminal import streams

_EXIT_USAGE: Final = 2
_EXIT_INTERRUPTED: Final = 130


def exit_code_of(words: Sequence[str] | None = None) -> int:
    """Run `exchange WORDS`; None stands for the arguments of this process."""
    try:
        code = _invoke(words)
    except click.exceptions.Exit as error:
        code = error.exit_code
    except click.ClickException as error:
        error.show(streams.stderr())
        code = _EXIT_USAGE
    except SystemExit:  # the end of a completion
        raise
    except BaseException as error:  # the only other catch-all is in wiring/running.py
        code = _explain(error)
    return code if isinstance(code, int) else 0


def _invoke(words: Sequence[str] | None) -> object:
    if not streams.GIVEN.get():
        return cli.main(words, prog_name="exchange", standalone_mode=False)
    # click's `main` writes to the streams of the process, and replaces them after a broken pipe.
    try:
        with cli.make_context("exchange", list(words or ())) as context:
            return cli.invoke(context)
    except BrokenPipeError:
        return 1


def _explain(error: BaseException) -> int:
    """Print the sentence and return the code. --help needs none of these imports."""
    import asyncio
    import traceback

    from replicated_exchange.cluster.errors import NO_NODE_ANSWERS, InvalidCommand
    from replicated_exchange.cluster.machine import system
    from replicated_exchange.cluster.tools.admin import NoQuorum, Unreachable
    from replicated_exchange.exchange.commands import options
    from replicated_exchange.exchange.config.errors import ConfigError
    from replicated_exchange.exchange.config.exposure import Unsafe
    from replicated_exchange.exchange.terminal.output import program, say
    from replicated_exchange.posttrade.consumer import OutOfReach

    def end(sentence: str, code: int) -> int:
        if sentence.endswith(NO_NODE_ANSWERS):
            sentence += f" To start it on one machine, run `{program()} up --detach` in its folder"
        say(f"exchange: {sentence}")
        return code

    match error:
        case Unsafe():
            summary, *details = error.sentences
            say(f"exchange: configuration: {summary}")
            for sentence in details:
                say(f"- {sentence}")
            return _EXIT_USAGE
        case ConfigError(__cause__=OSError(errno=errno.ENOSPC | errno.EDQUOT)):
            return end(str(error), _EXIT_USAGE)
        case ConfigError():
            return end(f"configuration: {error}", _EXIT_USAGE)
        case InvalidCommand():
            return end(str(error), _EXIT_USAGE)
        case Unreachable() | OutOfReach() | options.ExitWith(__cause__=OutOfReach()):
            return end(str(error), options.EXIT_UNREACHABLE)
        case NoQuorum():
            return end(str(error), options.EXIT_NO_QUORUM)
        case options.ExitWith():
            return end(str(error), error.code)
        case options.Unanswered():
            return _EXIT_INTERRUPTED
        case click.Abort() | KeyboardInterrupt() | asyncio.CancelledError():
            return end("interrupted", _EXIT_INTERRUPTED)
        case BrokenPipeError():
            if system.owns_process():
                sys.stderr.close()
            return 0
        case PermissionError():
            remedy = "Run this command as the user who owns the exchange's folders"
            return end(f"{error}. {remedy}", _EXIT_USAGE)
        case OSError(errno=errno.ENOSPC | errno.EDQUOT):
            if system.owns_process():  # output that is still buffered would fail again at the exit
                os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
            return end(f"{error}. Make room on the disk, or write to another one", 1)
        case OSError(errno=int(number)) if errno.errorcode.get(number) == "ENOKEY":  # only on Linux
            remedy = "The folder is encrypted and locked: run `fscrypt unlock` on it"
            return end(f"{error}. {remedy}", _EXIT_USAGE)
        case ModuleNotFoundError(name="fcntl" | "resource" | "termios"):
            remedy = "`exchange backtest` and `exchange sim strategy run` also work here"
            return end(
                f"this command needs Linux: use WSL or the containers. {remedy}", _EXIT_USAGE
            )
        case Exception():
            traceback.print_exception(error, file=streams.stderr())
            return end(f"this is a bug in `exchange`: {error!r}", options.EXIT_BUG)
    raise error
