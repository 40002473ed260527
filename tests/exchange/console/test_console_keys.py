"""A key means the same at the console's prompt, during a command, and while a fill is printed."""

import re
import signal
import termios

import pytest
from support.terminal_lab import Terminal

pytestmark = pytest.mark.slow

PROGRAM = """
import signal, sys
from unittest.mock import Mock
from replicated_exchange.exchange.console import line_editor, prompt

def print_and_wait(text, **options):
    print(text, **options)
    while not signal.sigtimedwait({signal.SIGUSR2}, 0.01):
        pass

def run(line):
    (print_and_wait if line == "wait" else print)(f"ran <{line}>")
    return line != "fail"

signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGUSR1, signal.SIGUSR2})
sys.modules["replicated_exchange.exchange.console.updates"] = Mock()
line_editor.print = print_and_wait
prompt.Prompt._take_news = lambda _: "* fill\\n" * bool(signal.sigtimedwait({signal.SIGUSR1}, 0))
prompt.Prompt(Mock(run=run, desk=Mock(unknown={})), None, "ann", [*map(str, range(999))]).run()
"""
"""A prompt without an exchange. SIGUSR1 brings a fill. Printing it takes until SIGUSR2, and so
does the command `wait`."""
EDITS = {
    "digit": ("0", "buy 1,0000"),
    "Backspace": ("\x7f", "buy 1,00"),
    "Ctrl-W": ("\x17500", "buy 500"),
    "Ctrl-U": ("\x15sell", "sell"),
    "Left": ("\x1b[D" * 4 + "\x7f2", "buy 2,000"),
    "Esc": ("\x1b25 X", "buy 1,00025 X"),
}


@pytest.fixture
def terminal():
    with Terminal(program=("-c", PROGRAM)) as terminal:
        terminal.expect("ann>$")
        yield terminal


def start_a_fill(terminal):
    terminal.type("buy 1,000")
    terminal.expect("buy 1,000$")
    terminal.process.send_signal(signal.SIGUSR1)
    terminal.expect(r"\A\* fill$")


def start_a_command(terminal):
    terminal.type("wait\rbuy 1,")
    terminal.expect("ran <wait>")
    terminal.type("000")


def lines_until_the_end(terminal, keys):
    """Type the keys and Ctrl-D before the program goes on."""
    terminal.type(f"{keys}\x04")
    terminal.read(0.05)  # the terminal's driver takes them a moment later
    terminal.process.send_signal(signal.SIGUSR2)
    assert terminal.exit_code() == 0
    assert (terminal.has_mode(termios.ICANON), terminal.marks_pastes) == (True, False)
    return [line for line in re.findall("ran <(.*)>", terminal.text) if line != "wait"]


@pytest.mark.parametrize("start", [start_a_fill, start_a_command])
@pytest.mark.parametrize("name", EDITS)
def test_a_key_edits_the_line_of_a_busy_console(terminal, start, name):
    keys, line = EDITS[name]
    start(terminal)
    assert lines_until_the_end(terminal, f"{keys}\r") == [line]


def test_ctrl_c_during_a_fill_drops_the_line(terminal):
    start_a_fill(terminal)
    assert lines_until_the_end(terminal, "\x03sell\r") == ["sell"]


def test_ctrl_c_during_a_command_drops_all_that_was_typed_ahead(terminal):
    start_a_command(terminal)
    terminal.type("\x03")
    terminal.expect("\nann>")
    assert lines_until_the_end(terminal, "sell\r") == ["sell"]


def test_ctrl_c_ends_a_search(terminal):
    terminal.type("\x12bu")
    terminal.expect("reverse-i-search")
    assert lines_until_the_end(terminal, "\x03sell\r") == ["sell"]


@pytest.mark.parametrize("start", [start_a_fill, start_a_command])
def test_a_paste_into_a_busy_console_waits_for_enter(terminal, start):
    start(terminal)
    terminal.paste(" A\r")
    assert lines_until_the_end(terminal, "\x7f\x7fB\r") == ["buy 1,000 B"]


@pytest.mark.parametrize(("second", "ran"), [("b", "a b c d"), ("fail", "a fail d")])
def test_a_paste_runs_until_a_line_fails(terminal, second, ran):
    terminal.paste(f"a\r\r{second}\rc\r")
    assert lines_until_the_end(terminal, "\rd\r") == ran.split()
    assert ("stopped at line 2 of 3" in terminal.text) == (second == "fail")


def test_ctrl_c_stops_a_paste(terminal):
    terminal.paste("a\rwait\rc")
    terminal.type("\r")
    terminal.expect("ran <wait>")
    terminal.type("\x03")
    terminal.expect("stopped at line 2 of 3.*\nann>")
    assert lines_until_the_end(terminal, "d\r") == ["a", "d"]


def test_a_fill_waits_for_the_end_of_a_long_list_of_completions(terminal):
    terminal.type("book \t")
    terminal.expect("Display all 999")
    terminal.process.send_signal(signal.SIGUSR1)
    terminal.read(0.2)
    terminal.type("n")
    terminal.expect(r"Display all 999 .* n\n\* fill$")
