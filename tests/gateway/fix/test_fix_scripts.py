"""The stories of FIX sessions, tests/gateway/fix/*.txt: fix_script.py defines their commands."""

from __future__ import annotations

import pytest
from fix_script import ScriptPlayer
from support.stories import read_stories


@pytest.mark.usefixtures("both_ways")
@pytest.mark.parametrize("story", read_stories("gateway/fix"), ids=str)
def test_story(story, check_story, tmp_path):
    check_story(story, lambda lines: ScriptPlayer(tmp_path).play(lines))
