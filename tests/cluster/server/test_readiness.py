"""The sentences of /readyz become values. They are literal here, because the processes of earlier
releases send exactly these."""

import pytest

from replicated_exchange.cluster.server.readiness import (
    SILENT,
    ProcessState,
    consent_text,
    readiness_in,
    site_text,
)
from replicated_exchange.oms.state.lost_history import CONFIRM

CANNOT = "spare: cannot take over, because "
ALONE = "the other process has run without a spare; restart it with this configuration"
CONSENT = "run `exchange recovery take-over posttrade-spare` on its machine"


@pytest.mark.parametrize(
    ("reason", "state", "holds_name", "is_spare"),
    [
        ("", ProcessState.SERVES, True, False),
        ("cluster searching", ProcessState.NOT_READY, True, False),
        ("waits until site west takes orders", ProcessState.WAITS_FOR_SITE, False, False),
        ("spare: ready to take over", ProcessState.SPARE_READY, False, True),
        (CANNOT + ALONE, ProcessState.SPARE_OF_SINGLE, False, True),
        (CANNOT + "it is starting", ProcessState.SPARE_NOT_READY, False, True),
    ],
)
def test_a_sentence_gives_the_state(reason, state, holds_name, is_spare):
    answer = readiness_in(reason)
    assert (answer.state, answer.reason) == (state, reason)
    assert (answer.holds_name, answer.is_spare) == (holds_name, is_spare)
    assert not answer.needs_consent
    assert not answer.needs_confirmation


def test_a_process_without_an_answer_holds_no_name():
    assert not SILENT.holds_name
    assert not SILENT.is_well


def test_a_waiting_process_names_its_site():
    assert site_text("west") == "waits until site west takes orders"
    assert readiness_in(site_text("west")).site == "west"
    assert readiness_in("").site is None


def test_a_spare_may_wait_for_an_operator():
    assert consent_text("posttrade-spare") == CONSENT
    assert readiness_in(f"{CANNOT}its disk may be old: {CONSENT}").needs_consent
    answer = readiness_in(f"{CANNOT}its part store waits: run {CONFIRM}")
    assert answer.needs_confirmation
    assert answer.is_spare
