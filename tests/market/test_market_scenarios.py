"""Scenario files."""

import pytest

from replicated_exchange.market.messages import SECOND_NS
from replicated_exchange.market.scenario import (
    Episode,
    Kind,
    ScenarioError,
    load_scenario,
    parse_scenario,
    shipped,
)

SYMBOLS = ["AAPL", "MSFT"]
NEWS = '[[event]]\nkind = "news"\n'
HALT = '[[event]]\nkind = "halt"\nlasts = "1m"\n'


def test_events_are_read_and_sorted_by_time():
    text = f'{NEWS}at = "1h30m"\npercent = -2.5\nsymbols = ["MSFT"]\n{HALT}at = "90s"'
    assert parse_scenario(text, SYMBOLS) == (
        Episode(Kind.HALT, 90 * SECOND_NS, (), 60 * SECOND_NS),
        Episode(Kind.NEWS, 5_400 * SECOND_NS, ("MSFT",), percent=-2.5),
    )


def test_a_scenario_of_each_kind_is_shipped_and_fits_any_market():
    assert shipped() == sorted(Kind)
    assert all(load_scenario(name, [])[0].kind == name for name in shipped())


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("[[event]", "is not TOML"),
        ("x = " + "[" * 5_000, "more than 20 levels deep"),
        ("# nothing", "it has no event"),
        ('[event]\nkind = "news"', "two pairs of brackets"),
        ('[[events]]\nkind = "news"', "'events' is unknown"),
        ("[[event]]\n" * 1_001, "at most 1,000"),
        ("[[event]]\n" * 30, "and 10 more"),
        ('[[event]]\nkind = "boom"', 'kind = "boom" is unknown: the kinds are news, crash'),
        ("[[event]]\nkind = [1]", "kind = [1] is unknown"),
        (f"{NEWS}at = 60", "at = 60 is not a duration"),
        (f"{NEWS}at = 09:30:00", "at = 09:30:00 is not a duration"),
        (f'{NEWS}at = "5ms"', "is not a duration"),
        (f'{NEWS}at = ""', "is not a duration"),
        (f'{NEWS}at = "721h"', 'is not between "0s" and "720h"'),
        (f'{NEWS}lasts = "0s"', 'is not between "1s"'),
        (f"{NEWS}percent = nan", "percent = nan is not a number from -90 to 900"),
        (f"{NEWS}percent = true", "percent = true is not a number"),
        (f"{NEWS}percent = -100", "is not a number from -90"),
        ('[[event]]\nkind = "crash"\npercent = -7', "it is the fall of the value"),
        (f'{NEWS}symbols = "AAPL"', "is not a list"),
        (f"{NEWS}symbols = []", "leave it out for all instruments"),
        (f'{NEWS}symbols = ["appl"]', "did you mean AAPL?"),
        (f'{NEWS}symbols = ["Q"]', "it has AAPL and MSFT"),
        ('[[event]]\nkind = "spoofing"\nside = "bid"', 'is not "buy" or "sell"'),
        (f'{HALT}at = "0s"\n{HALT}at = "30s"\nsymbols = ["MSFT"]', "before that of event 1"),
    ],
    ids=lambda text: text[-30:],
)
def test_an_error_is_named(text, problem):
    with pytest.raises(ScenarioError) as error:
        parse_scenario(text, SYMBOLS)
    assert problem in str(error.value)


def test_all_errors_of_a_file_are_named_at_once(tmp_path):
    path = tmp_path / "day.toml"
    path.write_text(f'{NEWS}at = "1m"\nsize = 3\n{HALT}', encoding="utf-16")
    with pytest.raises(ScenarioError) as error:
        load_scenario(path, SYMBOLS)
    assert str(error.value).replace(f"{path}: ", "").splitlines() == [
        'event 1: "news" has no key "size": its keys are at, percent, lasts and symbols',
        'event 1: "news" needs the key percent, such as percent = 5',
        'event 2: "halt" needs the key at, such as at = "1m"',
    ]


def test_a_missing_file_names_the_shipped_scenarios(tmp_path):
    with pytest.raises(ScenarioError, match="built-in scenarios are crash, halt"):
        load_scenario(tmp_path / "krash", SYMBOLS)
    with pytest.raises(ScenarioError, match="cannot be read"):
        load_scenario(tmp_path, SYMBOLS)
