"""TCP has no message boundaries: however a client's bytes are cut, the gateway answers the same."""

from __future__ import annotations

import random

import pytest
from fix_script import ScriptPlayer
from support.seeds import seeds

NOW = "20240102-09:30:00"
LOGON = "35=A|34=1|98=0|108=30"
ORDER = f"55=AAPL|54=1|38=100|40=2|44=100.00|60={NOW}"
SESSION = [
    LOGON,
    f"35=D|34=2|11=a|{ORDER}",
    "35=1|34=3|112=here",
    f"35=G|34=4|11=b|41=a|{ORDER.replace('38=100', '38=50')}",
    "35=H|34=5|11=b|55=AAPL|54=1",
    "35=2|34=6|7=1|16=0",
    f"35=F|34=7|11=c|41=b|55=AAPL|54=1|60={NOW}",
    "35=0|34=9",
    "35=4|34=8|43=Y|122=20240102-09:30:00|123=Y|36=9",
    "35=5|34=10",
]


def answers(tmp_path, pieces, *, at_once=False):
    """What the gateway says to the bytes of one connection. `at_once`: they are all there before
    the exchange has answered anything."""
    player = ScriptPlayer(tmp_path)
    for piece in pieces:
        player.send("1", piece)
        if not at_once:
            player._settle()
    player._settle()
    return player.output


def messages(tmp_path):
    player = ScriptPlayer(tmp_path / "none")
    return [player.message("1", line) for line in SESSION]


def cut(stream, longest, chance):
    """The stream in pieces of random length."""
    pieces = []
    while stream:
        size = chance.randint(1, longest)
        pieces.append(stream[:size])
        stream = stream[size:]
    return pieces


@pytest.mark.slow
def test_a_logon_may_be_cut_at_any_byte(tmp_path):
    logon = messages(tmp_path)[0]
    for position in range(1, len(logon)):
        pieces = [logon[:position], logon[position:]]
        said = answers(tmp_path / str(position), pieces)
        assert said == ["<- 35=A|34=1|98=0|108=30"], position


@pytest.mark.parametrize("seed", seeds(range(20)))
def test_a_session_in_small_pieces_is_the_same_as_message_by_message(tmp_path, seed):
    chance = random.Random(seed)
    expected = answers(tmp_path / "whole", messages(tmp_path))
    assert len(expected) == 14
    pieces = cut(b"".join(messages(tmp_path)), chance.choice((1, 5, 50)), chance)
    assert answers(tmp_path / "cut", pieces) == expected


@pytest.mark.parametrize("seed", seeds(range(20)))
def test_a_burst_is_the_same_however_it_is_cut(tmp_path, seed):
    chance = random.Random(seed)
    burst = b"".join(messages(tmp_path)[:-1])
    expected = answers(tmp_path / "whole", [burst], at_once=True)
    assert len(expected) == 8
    pieces = cut(burst, chance.choice((10, 100, 1_000)), chance)
    assert answers(tmp_path / "cut", pieces, at_once=True) == expected
