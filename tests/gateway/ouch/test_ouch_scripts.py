"""The stories of OUCH sessions, tests/gateway/ouch/*.txt: ouch_script.py defines their commands."""

from __future__ import annotations

import re

import pytest
from ouch_script import OuchScriptPlayer
from ouch_text import INBOUND
from support.stories import read_stories

STORIES = read_stories("gateway/ouch")
RESTARTS = [story for story in STORIES if any(line.startswith("kill") for line in story.given)]


@pytest.mark.usefixtures("both_ways")
@pytest.mark.parametrize("story", STORIES, ids=str)
def test_story(story, check_story, tmp_path):
    check_story(story, lambda lines: OuchScriptPlayer(tmp_path).play(lines))


@pytest.mark.parametrize("saved", [("OUCH1",), ("OUCH1", "OUCH2")], ids=len)
@pytest.mark.parametrize("story", RESTARTS, ids=str)
def test_a_gateway_that_has_saved_its_sessions_sends_the_same(story, saved, check_story, tmp_path):
    check_story(story, lambda lines: OuchScriptPlayer(tmp_path, saved).play(lines))


def test_every_inbound_message_and_every_answer_that_we_give_has_its_story():
    everything = "\n".join(line for story in STORIES for line in story.expected)
    assert not [name for name in INBOUND if f"-> {name}" not in everything]
    answers = (
        "SystemEvent", "OrderAccepted", "OrderReplaced", "OrderCanceled", "OrderExecuted",
        "Rejected", "OrderModified", "MassCancelResponse", "DisableOrderEntryResponse",
        "EnableOrderEntryResponse", "AccountQueryResponse", "OrderRestated", "AiqCanceled",
    )  # fmt: skip
    assert not [name for name in answers if not re.search(rf"<- \d+ {name}\b", everything)]
