"""The pages about FIX show pieces of stories, and name only stories and settings that exist."""

from __future__ import annotations

import re
from dataclasses import fields
from pathlib import Path

import pytest
from support.stories import read_stories

from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.members import DropCopySessionSection
from replicated_exchange.exchange.config.sections import Addresses, Fix, MarketData
from replicated_exchange.exchange.config.trading_day import TradingDaySection
from replicated_exchange.gateway.fix.session_layer.settings import FixSessionSettings

ROOT = Path(__file__).parents[3]
STORIES = {story.name: story for story in read_stories("gateway/fix")}
PAGES = (
    "connect/fix.md",
    "connect/drop-copy.md",
    "connect/fix-market-data.md",
    "reference/fix-rules-of-engagement.md",
)
PAGE = "\n".join((ROOT / "docs" / name).read_text(encoding="utf-8") for name in PAGES)
EXAMPLES = re.findall(r"<!-- (\w+) -->\n```\n(.*?)```", PAGE, re.DOTALL)
assert EXAMPLES, "the page marks each example with the name of its story"
SECTIONS = (
    Config,
    Addresses,
    Fix,
    MarketData,
    TradingDaySection,
    FixSessionSettings,
    DropCopySessionSection,
)


@pytest.mark.parametrize(("name", "example"), EXAMPLES, ids=[name for name, _ in EXAMPLES])
def test_an_example_is_a_piece_of_a_story(name, example):
    played = "".join(f"{line}\n" for line in STORIES[name].expected)
    assert example in played, f"{STORIES[name].place} does not have these lines"


def test_every_story_of_the_test_cases_exists():
    named = set(re.findall(r"^(?:\|[^|]*){3}\| `(\w+)` \|$", PAGE, re.MULTILINE))
    assert named
    assert named <= set(STORIES), sorted(named - set(STORIES))


def test_every_other_name_is_a_story_or_a_setting():
    named = set(re.findall(r"`(?:\w+\.)?([a-z]+(?:_[a-z0-9]+)+)`", PAGE))
    settings = {field.name for section in SECTIONS for field in fields(section)}
    assert named <= settings | set(STORIES), sorted(named - settings - set(STORIES))
