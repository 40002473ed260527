"""Names and reasons that others write cannot speak for the program that shows them."""

from __future__ import annotations

import doctest
import logging

import pytest

from replicated_exchange.cluster import codec
from replicated_exchange.cluster.server import plain_text
from replicated_exchange.exchange.machine.log import UtcFormatter
from replicated_exchange.exchange.terminal.output import print_table

HOSTILE = "\x1b[2J\x1b]0;title\x07[/red] [bold]x[/bold]\r\nnode 1 leads\u202e"


def test_the_example_is_true():
    assert doctest.testmod(plain_text).failed == 0


def test_a_table_shows_what_stands_in_it(capsys: pytest.CaptureFixture[str]) -> None:
    print_table(f"halted: {HOSTILE}", ["symbol", "reason"], [["AAPL", HOSTILE], ["[/x]", None]])
    shown = capsys.readouterr().out
    assert shown.replace("\n", "").isprintable()
    assert shown.count("[/red] [bold]x[/bold]") == 2
    assert "[/x]" in shown
    assert not [line for line in shown.splitlines() if line.startswith("node 1 leads")]


def test_a_log_line_is_one_line() -> None:
    record = logging.LogRecord("a", logging.INFO, "", 0, "client %s is cut off", (HOSTILE,), None)
    line = UtcFormatter().format(record)
    assert line.isprintable()
    assert "client \\x1b[2J" in line


def test_a_client_has_a_name_that_can_be_printed() -> None:
    hello = codec.pack((codec.FrameKind.HELLO, 1, "fix-1\nnode 1 leads", 7, 0, (), 0))
    with pytest.raises(codec.CodecError, match="printable"):
        codec.decode_client_frame(hello)
