"""The value history reads the mark from the note of a booking."""

from __future__ import annotations

import pytest

from replicated_exchange.oms.accounts.paper_notes import note_and_mark, with_mark
from replicated_exchange.oms.state.paper_accounts import CLOSING_NOTE, RESET_NOTE


@pytest.mark.parametrize("note", [RESET_NOTE, CLOSING_NOTE])
def test_a_note_keeps_the_exact_mark(note):
    for mark in (0, 1, 97_9650, 100_0000, 199_999_9900):
        assert note_and_mark(with_mark(note, mark)) == (note, mark)


def test_another_note_has_no_mark():
    assert note_and_mark("gift, at 1.00 a share") == ("gift, at 1.00 a share", None)
