"""The stories of the exchange, tests/oms/*.txt: exchange_script.py defines their commands,
exchange_answers.py their output."""

from __future__ import annotations

import pytest
from exchange_answers import DESCRIPTIONS
from exchange_script import ScriptPlayer
from support.stories import read_stories
from support.twins import Twins

from replicated_exchange import native
from replicated_exchange.oms.events import EventKind, RejectReason

STORIES = read_stories("oms")


@pytest.mark.parametrize("story", STORIES, ids=str)
def test_story_in_python_and_compiled(story, check_story, monkeypatch):
    if native.IS_COMPILED:
        monkeypatch.setattr("exchange_script.ExchangeStateMachine", Twins)
    check_story(story, lambda lines: ScriptPlayer().play(lines))


def test_scripts_can_describe_every_event():
    assert set(DESCRIPTIONS) == set(EventKind)


def test_scripts_show_every_reason_to_refuse():
    shown = "\n".join(line for story in STORIES for line in story.expected)
    # What a script cannot say (other sides, types, times in force) is in test_risk.py; a hundred
    # orders of a kind are no story (test_random_runs.py), nor are a thousand mass cancels.
    wrong = {"INVALID_SIDE", "INVALID_ORDER_TYPE", "INVALID_TIME_IN_FORCE"}
    unspeakable = wrong | {"TOO_MANY_OF_A_KIND", "TOO_MANY_MASS_CANCELS"}
    unspeakable.add("ACCOUNT_NOT_ACTIVE")  # test_kyc_states.py
    unspeakable.add("PARTITION_AWAY")  # tests/partitions
    unspeakable.add("QUARANTINED")  # test_remedies.py
    missing = {
        reason.name for reason in RejectReason if f"{reason.name}: found" not in shown
    } - unspeakable
    assert not missing
