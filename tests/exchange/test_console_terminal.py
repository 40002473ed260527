"""The prompt of the console in a real pseudo-terminal."""

from __future__ import annotations

import signal
import termios

import pytest
from support.embedded import embedded_exchange
from support.terminal_lab import Terminal

CHANGES = {"addresses.web": '["127.0.0.1:8080"]', "addresses.web_http": '["127.0.0.1:8091"]'}
UP, PASTE = "\x1b[A", "\x1b[200~{}\x1b[201~"
SLOW_UPDATE = """
import signal
from exchange.console import line_editor

def print_slowly(*text, **options):
    print(*text, **options)
    signal.sigwait({signal.SIGUSR2})

def take_news():
    return "* fill\\n" if signal.sigtimedwait({signal.SIGUSR1}, 0) else ""

signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGUSR1, signal.SIGUSR2, signal.SIGINT})
line_editor.print = print_slowly
editor = line_editor.LineEditor(lambda: "> ", lambda _: map(str, range(999)), take_news, 0.01)
print(f"read {editor.read()!r}")
"""
"""Reads one line. It is busy with printing an update from SIGUSR1 until SIGUSR2."""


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
            full.type("\x15" + PASTE.format("buy 1 MSFT 90\rbuy 2 MSFT 90\r") + "\r")
            full.expect("buy 1 MSFT 90.00: open\n.*buy 2 MSFT 90.00: open\nann>$")
            assert not full.has_mode(termios.ECHO)
            full.process.terminate()
            dumb.type("\x04")
            assert (full.exit_code(), dumb.exit_code()) == (1, 0)
            assert (full.has_mode(termios.ECHO), "Traceback" in full.text) == (True, False)
            assert full.key_for(termios.VEOF) == b"\x04"
        with console("ann", ann, "xterm") as full:
            exchange.signal("gateway-web-1", signal.SIGSTOP)
            full.type("buy 3 MSFT 90\r")
            while not full.has_mode(termios.ICANON):  # until the command waits for its answer
                assert full.read(0.01)
            full.type("\x04#")
            full.expect("#")  # the terminal's driver has taken both keys
            exchange.signal("gateway-web-1", signal.SIGCONT)
            assert (full.exit_code(), full.key_for(termios.VEOF)) == (0, b"\x04")
            assert "buy 3 MSFT 90.00: open" in full.text
        with console("ann", ann, "xterm") as full:
            assert full.hang_up() == 1


@pytest.mark.slow
@pytest.mark.parametrize(
    ("keys", "line"),
    [("0", "buy 1000"), ("\x7f", "buy 10"), ("\x17", "buy "), ("\x15", ""), ("\x03", "")],
    ids=["digit", "Backspace", "Ctrl-W", "Ctrl-U", "Ctrl-C"],
)
def test_a_key_edits_the_line_while_an_update_is_printed(keys, line) -> None:
    with Terminal(program=("-c", SLOW_UPDATE)) as terminal:
        terminal.expect(">$")
        terminal.type("buy 100")
        terminal.expect("buy 100$")
        terminal.process.send_signal(signal.SIGUSR1)
        terminal.expect(r"\A\* fill$")
        terminal.type(f"{keys}\r")
        terminal.read(0.05)
        terminal.process.send_signal(signal.SIGUSR2)
        assert terminal.expect("read '(.*)'")[1] == line


@pytest.mark.slow
def test_an_update_waits_for_the_end_of_a_long_list_of_completions() -> None:
    with Terminal(program=("-c", SLOW_UPDATE)) as terminal:
        terminal.expect(">$")
        terminal.type("\t")
        terminal.expect("Display all 999")
        terminal.process.send_signal(signal.SIGUSR1)
        terminal.read(0.2)
        terminal.type("n")
        terminal.expect(r"Display all 999 .* n\n\* fill$")
