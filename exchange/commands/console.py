"""console: a prompt to buy, sell, replace, cancel and look."""

from __future__ import annotations

import contextlib
import signal
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import click

from replicated_exchange.exchange.commands.gateway_options import (
    api_key,
    cacert_option,
    gateways_of,
    url_option,
    warn_without_tls,
)
from replicated_exchange.exchange.commands.options import (
    EXIT_NO_QUORUM,
    EXIT_OK,
    EXIT_PROBLEM,
    EXIT_UNREACHABLE,
    ExitWith,
    Failed,
    cli,
    config_option,
    read_password,
    verb,
)
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.console.desk import Desk
from replicated_exchange.exchange.console.gateways import AnswerLost, Gateways, NotSent
from replicated_exchange.exchange.console.prompt import Prompt, run_script
from replicated_exchange.exchange.console.session import Session
from replicated_exchange.exchange.terminal.output import tell, warn


@verb(cli, "console", "exchange console --user ann", shared=(config_option,))
@click.option("--user", metavar="NAME", help="Log in with a password instead of an API key.")
@click.option("--code", "asks_code", is_flag=True, help="With --user: ask for the 2FA code.")
@url_option
@cacert_option
def console(
    config: Config, user: str | None, asks_code: bool, urls: Sequence[str], cacert: Path | None
) -> int:
    """Enter, replace and cancel orders at an interactive prompt.

    The console trades through a web gateway, as a user of `exchange users add`. It takes the API
    key from APCA_API_KEY_ID and APCA_API_SECRET_KEY. `help` lists its commands. It never sends a
    request twice, and says when it does not know an outcome.

    Lines from a pipe are carried out until one fails, which gives exit code 1. The exit code is 4
    if the outcome of a request is unknown at the end.
    """
    if asks_code and user is None:
        raise click.UsageError("--code needs --user NAME; an API key takes no 2FA code")
    if sys.stdin is None:
        raise click.UsageError("stdin is closed: the console needs a terminal, a pipe or a file")
    gateways = Gateways(*gateways_of(config, urls, cacert))
    me = _log_in(gateways, user, asks_code)
    desk = Desk(gateways)
    session, is_good = Session(desk), False
    for number in (signal.SIGTERM, signal.SIGHUP):  # unknown outcomes are reported then, too
        signal.signal(number, _end)
    with contextlib.suppress(KeyboardInterrupt, _Ended):
        if sys.stdin.isatty():
            who = f"{me['user']} is {me['role']} of account {me['account']}"
            tell(f"{who} at {gateways.url}. `help` lists the commands.")
            Prompt(session, gateways, me["user"], session.symbols).run()
            is_good = True
        else:
            is_good = run_script(
                session, (line.decode("utf-8-sig", "replace") for line in sys.stdin.buffer)
            )
    for request in desk.unknown.values():
        warn(f"the outcome of `{request.line}` is unknown; its client order ID is {request.name}")
    if user is not None:
        with contextlib.suppress(NotSent, AnswerLost):
            gateways.send("POST", "/v1/logout")
    return EXIT_NO_QUORUM if desk.unknown else EXIT_OK if is_good else EXIT_PROBLEM


class _Ended(BaseException):
    """A signal has ended the console."""


def _end(*_: object) -> None:
    raise _Ended


def _log_in(gateways: Gateways, user: str | None, asks_code: bool) -> dict[str, Any]:
    """Set the credentials, and return the answer of /v1/me."""
    key = api_key()
    if user is None and key is None:
        raise click.UsageError(
            "give --user NAME, or a key in APCA_API_KEY_ID and APCA_API_SECRET_KEY; "
            "`exchange users add NAME --account ACCOUNT` makes a user"
        )
    warn_without_tls(gateways.urls)
    try:
        if user is None:
            gateways.headers = key or {}
            answer = gateways.read("/v1/me")
        else:
            gateways.read("/v1/me")  # chooses a gateway that answers
            login = {"user": user, "password": _secret("Password")}
            if asks_code:
                login["code"] = _secret("Code")
            answer = gateways.send("POST", "/v1/login", login)
            gateways.headers = {"Authorization": f"Bearer {answer.cookie}"}
    except (NotSent, AnswerLost) as error:
        raise ExitWith(EXIT_UNREACHABLE, str(error)) from error
    if answer.status != 200:
        may_lack_code = answer.status == 401 and user is not None and not asks_code
        hint = " If the user has 2FA, add --code." if may_lack_code else ""
        raise Failed(f"the gateway refuses the login: {answer.detail}{hint}")
    if answer.body.get("pending"):
        raise Failed(f"{user} must use 2FA: set it up at {gateways.url}, and add --code")
    return answer.body


def _secret(name: str) -> str:
    """From a pipe, it is the next line."""
    return str(click.prompt(name, hide_input=True)) if sys.stdin.isatty() else read_password()
