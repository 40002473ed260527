"""The prompt of the console in a real pseudo-terminal."""

from __future__ import annotations

import termios

import pytest
from support.embedded import embedded_exchange
from support.terminal_lab import Terminal

CHANGES = {"addresses.web": '["127.0.0.1:8080"]', "addresses.web_http": '["127.0.0.1:8091"]'}
UP = "\x1b[A"


@pytest.mark.embedded(start=None)
async def test_keys_updates_and_ends_in_an_ordinary_and_a_dumb_terminal(tmp_path) -> None:
    async with embedded_exchange(tmp_path, CHANGES) as exchange:
        ann = await exchange.verb("users", "add", "ann", "--account", "ACC1")
        bob = await exchange.verb("users", "add", "bob", "--account", "ACC2")

        def console(name: str, user: dict[str, str], kind: str) -> Terminal:
            words = "console", "--user", name, "--config", exchange.config.source
            terminal = Terminal(*words, variables={"TERM": kind})
            terminal.expect("Password:")
            terminal.type(f"{user['password']}\n")
            terminal.expect(f"{name}>$")
            return terminal

        with console("ann", ann, "xterm") as full, console("bob", bob, "dumb") as dumb:
            full.type("buy 10 AAPL 99\r")
            full.expect("order 1: buy 10 AAPL 99.00: open\nann>$")
            full.type("buy 999\x03")
            full.expect(r"\^C\nann>$")
            full.type(UP)
            full.expect(r"ann> buy 999 \^C\nann> buy 10 AAPL 99$")
            dumb.type("sell 999")
            dumb.expect("sell 999$")
            dumb.type("\x03")
            dumb.expect(r"\^C\nbob>$")
            dumb.type("sell 15 AAPL 98\x7f9\n")
            full.expect(r"\^C\n\* fill 10 at 99.00, order 1: .*\nann> buy 10 AAPL 99$")
            full.type("\r")
            dumb.expect(r"bob>\n\* fill 5 at 99.00, order 2: .*\nbob>$")

            full.type("or\t\t")
            full.expect(r"orders +order\nann> order$")
            full.type("\x15")
            full.paste("buy 1 MSFT 90\rbuy 2 MSFT 90\r")
            full.type("\r")
            full.expect("buy 1 MSFT 90.00: open\n.*buy 2 MSFT 90.00: open\nann>$")
            assert not full.has_mode(termios.ECHO)
            full.process.terminate()
            dumb.type("\x04")
            assert (full.exit_code(), dumb.exit_code()) == (1, 0)
            assert (full.has_mode(termios.ECHO), "Traceback" in full.text) == (True, False)
            assert full.has_mode(termios.ICANON)
        with console("ann", ann, "xterm") as full:
            assert full.hang_up() == 1
