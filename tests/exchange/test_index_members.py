"""Members of an index as people write them."""

from __future__ import annotations

import click
import pytest

from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.input_files.index_members import row_of_word, rows_of_file

BOTH = [("AAPL", 5_000_000, 8_550), ("BRK.B", 1_200, 10_000)]


def read(tmp_path, text, by_value=True):
    (path := tmp_path / "members.csv").write_text(text)
    return list(rows_of_file(path, (), by_value=by_value).values())


@pytest.mark.parametrize(
    "text",
    [
        "symbol,shares,free_float\nAAPL,5000000,85.5%\nBRK.B,1200,100%",
        '\ufeffTicker,Name,Shares Outstanding,IWF\r\nAAPL,A,"5,000,000",0.855\r\nBRK.B,B,1200,1',
        "Review\n\nSymbol;Shares;Free Float (%)\nAAPL;5.000.000;85,5\nBRK.B;1.200;100\n",
        "Symbol\tFree float\tShares\nAAPL\t85.5 %\t5E+06\nBRK.B\t1.00\t1200",
    ],
)
def test_files_of_spreadsheets_and_vendors(tmp_path, text):
    assert read(tmp_path, text) == BOTH


@pytest.mark.parametrize("text", ["AAPL, MSFT", "AAPL\nMSFT", "symbol,shares\nAAPL,5\nMSFT,n/a"])
def test_an_index_by_price_reads_only_symbols(tmp_path, text):
    assert read(tmp_path, text, by_value=False) == [("AAPL", 0, 0), ("MSFT", 0, 0)]


@pytest.mark.parametrize(
    ("lines", "said"),
    [
        ("AAPL,5,85\nMSFT,5,0.9", "line 3: the free float 0.9 may be a factor"),
        ("AAPL,5,120%", "not from 0.01% to 100%"),
        ("AAPL,5,0", "not from 0.01% to 100%"),
        ("AAPL,5,4000000", "is neither a percentage nor a factor"),
        ("AAPL,0,1", "line 2.shares"),
        ("AAPL,15.2B,1", "line 2.shares"),
        ("AAPL,5,1\nAAPL,6,1", "line 3: AAPL appears twice"),
        (",5,1", "symbol"),
    ],
)
def test_a_wrong_line_refuses_the_file(tmp_path, lines, said):
    with pytest.raises(ConfigError, match=said):
        read(tmp_path, f"symbol,shares,free_float\n{lines}")


def test_words():
    words = "AAPL", "AAPL=5,000", "AAPL=@0.5%"
    assert list(map(row_of_word, words)) == [("AAPL", 0, 0), ("AAPL", 5_000, 0), ("AAPL", 0, 50)]


@pytest.mark.parametrize("word", ["A=", "=5", "A=0", "A=5,00", "A=5@85", "A=5@0%", "A=5@101%"])
def test_a_wrong_word_is_refused(word):
    with pytest.raises(click.BadParameter, match="is not a member"):
        row_of_word(word)
