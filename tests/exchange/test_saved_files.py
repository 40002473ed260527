"""exchange.toml as editors save it: it is read where it is clear, else refused with the cause."""

from __future__ import annotations

import codecs
import tomllib
from datetime import date, time
from pathlib import Path

import pytest

from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config, load, parse
from replicated_exchange.exchange.config.text import default_text
from replicated_exchange.exchange.config.warnings import exchange_warnings

TEXT = default_text(base_port=700)


def loaded(folder: Path, content: bytes) -> Config:
    path = folder / "exchange.toml"
    path.write_bytes(content)
    return load(path)


@pytest.mark.parametrize(
    "content",
    [
        codecs.BOM_UTF8 + TEXT.encode(),
        TEXT.replace("\n", "\r\n").encode(),
        codecs.BOM_UTF16_LE + TEXT.replace("\n", "\r\n").encode("utf-16-le"),
        codecs.BOM_UTF16_BE + TEXT.encode("utf-16-be"),
        TEXT.encode("utf-16-le"),
        TEXT.encode("utf-16-be"),
        codecs.BOM_UTF32_LE + TEXT.encode("utf-32-le"),
        TEXT.rstrip("\n").encode(),
    ],
    ids=["utf-8-bom", "crlf", "utf-16-le-bom", "utf-16-be-bom", "le", "be", "utf-32", "no-newline"],
)
def test_the_same_file_saved_in_another_way_means_the_same(tmp_path: Path, content: bytes) -> None:
    plain = loaded(tmp_path, TEXT.encode())
    assert loaded(tmp_path, content) == plain
    assert plain.addresses.fix[0].port == 9701


@pytest.mark.parametrize(
    ("content", "said"),
    [
        ("# Börse\n".encode("cp1252"), ["line 1", "0xf6", "'ö'", "save the file as UTF-8"]),
        ("a = 1\r\n\r\n# 5 €\r\n".encode("cp1252"), ["line 3", "0x80", "UTF-8"]),
        (b"", ["is empty (0 bytes", "restore it from a copy"]),
        (b"\r\n \n", ["is empty (4 bytes"]),
        (b"\0" * 4096, ["is empty (4096 bytes"]),
        (codecs.BOM_UTF8, ["is empty (3 bytes"]),
        (codecs.BOM_UTF16_LE + b"a", ["UTF-16-LE", "save the file as UTF-8"]),
        (b"base_port = 1\n[fix]\nx = \x00\n", ["is not TOML", "line 3"]),
        ("log_level = “info”".encode(), ["line 1", 'typographic: type " instead']),
        ("base_port\u00a0= 7".encode(), ["line 1", "a non-standard space character"]),
        pytest.param(b"x = " + b"[" * 5_000, ["more than 20 levels"], id="brackets"),
        pytest.param(b"base_port = " + b"[" * 200 + b"]" * 200, ["20 levels"], id="closed"),
        pytest.param(b"[" + b"fix." * 900 + b"x]", ["more than 20 levels"], id="dots"),
        pytest.param(b"\nbase_port = " + b"9" * 5_000, ["line 2", "100 digits"], id="decimal"),
        pytest.param(b"base_port = [0x" + b"f" * 5_000 + b"]", ["line 1", "100 digits"], id="hex"),
        (b"[fix]\nsession_start = 7:00", ["line 2", 'needs quotes, such as "09:30:00"']),
        (
            b"[trading_day]\nenabled = false\n[fix]\n[trading_day]\nenabled = true\n",
            ["line 4: the table [trading_day] already exists in line 1", "remove this one"],
        ),
    ],
)
def test_what_cannot_be_read_is_refused_with_its_cause(
    tmp_path: Path, content: bytes, said: list[str]
) -> None:
    with pytest.raises(ConfigError) as caught:
        loaded(tmp_path, content)
    for part in (str(tmp_path / "exchange.toml"), *said):
        assert part in str(caught.value)


def test_a_file_of_any_size_is_refused_before_it_is_read_whole(tmp_path: Path) -> None:
    path = tmp_path / "exchange.toml"
    with path.open("wb") as file:
        file.truncate(1 << 40)
    with pytest.raises(ConfigError, match="is larger than 32 MiB"):
        load(path)


def test_a_file_of_comments_alone_means_the_defaults(tmp_path: Path) -> None:
    assert loaded(tmp_path, b"# all as it is\n").instruments == Config().instruments


def test_times_and_dates_are_read_as_operators_write_them(tmp_path: Path) -> None:
    day = loaded(
        tmp_path,
        b"""
        [trading_day]
        pre_open = "7:00"
        opening_auction = 09:28:00
        continuous = "09:30"
        auction_calls = ["12:00-12:02"]
        holidays = [2026-12-25, "2027-01-01"]
        """,
    ).trading_day
    assert (day.pre_open, day.opening_auction, day.continuous) == (
        time(7),
        time(9, 28),
        time(9, 30),
    )
    assert day.auction_calls == ((time(12), time(12, 2)),)
    assert day.holidays == (date(2026, 12, 25), date(2027, 1, 1))


def test_a_time_needs_neither_quotes_nor_seconds(tmp_path: Path) -> None:
    assert loaded(tmp_path, b"[trading_day]\npre_open = 07:00\n").trading_day.pre_open == time(7)


@pytest.mark.parametrize("value", ['"9.30"', '"25:00"', '"930"', "07:00:00.5", '"07:00 PM"'])
def test_a_time_that_is_not_clear_is_refused(tmp_path: Path, value: str) -> None:
    with pytest.raises(ConfigError, match=r"trading_day\.pre_open: .* is not a time of day HH:MM"):
        loaded(tmp_path, f"[trading_day]\npre_open = {value}\n".encode())


def test_a_date_with_a_time_is_shown_as_it_was_written(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="2026-12-25T00:00:00 is not a date YYYY-MM-DD"):
        loaded(tmp_path, b"[trading_day]\nholidays = [2026-12-25T00:00:00]\n")


def test_the_file_of_the_first_release_is_read_and_means_the_same() -> None:
    """It names every key of that release with its default, as `exchange init` wrote it."""
    path = Path(__file__).with_name("first_release.toml")
    assert parse(tomllib.loads(path.read_text())) == Config()
    assert exchange_warnings(load(path)) == []
