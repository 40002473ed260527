"""exchange.toml: what concerns the FIX sessions, their hours and their limits."""

from __future__ import annotations

import tomllib
from datetime import UTC, time
from zoneinfo import ZoneInfo

import pytest

from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.exposure import check_exposure
from replicated_exchange.exchange.config.file import Config, parse
from replicated_exchange.exchange.config.process_table import DROP_COPY
from replicated_exchange.exchange.config.settings import drop_copy_settings, fix_gateway_settings
from replicated_exchange.gateway.fix.session_layer.schedule import SessionSchedule

SESSION = "[[fix_sessions]]\ncomp_id = 'CLIENT1'\naccount = 'ACC1'\n"

MISTAKES = [
    # (the file, what the message must say)
    ("[fix]\nsession_start = '9.30'", ["fix.session_start", "'9.30'", "HH:MM:SS", "09:30:00"]),
    ("[fix]\nsession_start = '24:00:00'", ["fix.session_start", "'24:00:00'", "HH:MM:SS"]),
    ("[fix]\nsession_end = 930", ["fix.session_end", "930", "time of day"]),
    ("[fix]\ntime_zone = 'Mars/Olympus'", ["fix.time_zone", "Mars", "IANA", "America/New_York"]),
    ("[fix]\ntime_zone = '../passwd'", ["fix.time_zone", "IANA"]),
    ("[fix]\ntime_zone = ''", ["fix.time_zone", "IANA"]),
    ("[fix]\ntime_zone = 1", ["fix.time_zone", "1", "IANA"]),
    ("[fix]\nreset_daily = 'no'", ["fix.reset_daily", "'no'", "true or false"]),
    (f"{SESSION}version = 'FIX.4.3'", ["version", "'FIX.4.3'", '"FIX.4.2", "FIX.4.4"']),
    (f"{SESSION}max_messages_per_s = -1", ["max_messages_per_s", "-1", "0..1000000"]),
    (f"{SESSION}custom_tags = [44]", ["custom_tags", "44", "no field of the exchange"]),
    (f"{SESSION}custom_tags = [100000]", ["custom_tags", "100000", "1 to 99999"]),
    (f"{SESSION}custom_tags = ['all']", ["custom_tags", "'all'", '["*"]']),
    (f"{SESSION}custom_tags = 5001", ["custom_tags", "5001", "in a list"]),
]


def parse_text(text: str) -> Config:
    return parse(tomllib.loads(text))


@pytest.mark.parametrize(("text", "parts"), MISTAKES)
def test_a_mistake_is_answered_with_key_value_and_example(text: str, parts: list[str]) -> None:
    with pytest.raises(ConfigError) as raised:
        parse_text(text)
    for part in parts:
        assert part in str(raised.value)


def test_usually_sessions_are_open_around_the_clock_and_numbers_go_on() -> None:
    schedule = fix_gateway_settings(parse_text("")).schedule
    assert schedule == SessionSchedule(time(0), time(0), UTC, reset_daily=False)


def test_the_gateway_gets_the_hours_of_the_file() -> None:
    schedule = fix_gateway_settings(
        parse_text(
            "[fix]\nsession_start = '18:00:00'\nsession_end = '17:00:00'\n"
            "time_zone = 'America/New_York'\nreset_daily = true"
        )
    ).schedule
    assert schedule == SessionSchedule(
        time(18), time(17), ZoneInfo("America/New_York"), reset_daily=True
    )


def test_an_expire_date_is_one_of_the_market_whatever_the_hours_of_sessions() -> None:
    """ExpireDate(432) is a LocalMktDate."""
    hours = "[fix]\ntime_zone = 'America/New_York'\n"
    phases = "continuous = '10:00:00'\nclose = '16:00:00'\ntime_zone = 'Australia/Sydney'\n"
    scheduled = parse_text(f"{hours}[trading_day]\nenabled = true\n{phases}")
    assert fix_gateway_settings(scheduled).market_zone == ZoneInfo("Australia/Sydney")
    assert fix_gateway_settings(parse_text(hours)).market_zone is None


def test_a_session_gets_its_version_and_its_limit() -> None:
    text = f"{SESSION}version = 'FIX.5.0SP2'\nmax_messages_per_s = 100"
    session = fix_gateway_settings(parse_text(text)).sessions["CLIENT1"]
    assert (session.version, session.max_messages_per_s) == ("FIX.5.0SP2", 100)


@pytest.mark.parametrize("tags", [(), (5001, 1603), ("*",)])
def test_a_session_gets_its_custom_tags(tags: tuple[int | str, ...]) -> None:
    settings = fix_gateway_settings(parse_text(f"{SESSION}custom_tags = {list(tags)}"))
    assert settings.sessions["CLIENT1"].custom_tags == tags


def test_a_drop_copy_reads_all_firms_only_where_the_file_says_so():
    reader = {"comp_id": "RISK1"}
    everybody = len(parse({}).fix_sessions) + len(parse({}).ouch_users)
    for sessions, copied, warned in (
        (["CLIENT1"], 1, False),
        (["*"], everybody, False),
        ([], everybody, True),
        (["CLIENT1", "web-ACC1"], 2, False),
        (["*", "web-*", "web-ACC2"], everybody + len(parse({}).accounts), False),
    ):
        config = parse({"drop_copy_sessions": [reader | {"sessions": sessions}]})
        settings = drop_copy_settings(config)
        assert len(settings.sessions["RISK1"].copies_of) == copied
        said = check_exposure(config, {DROP_COPY.name})
        assert any("reads the reports of all firms" in text for text in said) is warned
    with pytest.raises(ConfigError, match="'web-NOBODY' is not the web session of an account"):
        parse({"drop_copy_sessions": [reader | {"sessions": ["web-NOBODY"]}]})
