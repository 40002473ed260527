"""The stories of the order book, tests/matching/books/*.txt: book_script.py defines their
commands."""

from __future__ import annotations

import pytest
from book_script import ScriptPlayer
from support.stories import read_stories


@pytest.mark.parametrize("story", read_stories("matching/books"), ids=str)
def test_story(story, check_story):
    check_story(story, lambda commands: ScriptPlayer().play(commands))
