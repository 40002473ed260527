"""The deadlines of the harness and the tests do not measure the machine."""

import asyncio

import pytest

from replicated_exchange.harness.deadlines import VARIABLE, scaled, strict
from replicated_exchange.harness.local import LocalExchangeError, wait_for


def test_a_wait_is_long_without_the_variable(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv(VARIABLE, raising=False)
    assert (scaled(1), scaled(15), scaled(600), strict(15)) == (150, 150, 600, 15)
    answers = iter([False, False, True])
    assert asyncio.run(wait_for(lambda: next(answers), "it rains", 0))


def test_the_variable_lengthens_a_wait(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(VARIABLE, "2.5")
    assert scaled(200) == 500
    with pytest.raises(LocalExchangeError, match=r"after 0\.05 s still not true: it rains"):
        asyncio.run(wait_for(lambda: False, "it rains", 0.02, is_strict=True))


@pytest.mark.embedded
async def test_a_wait_in_virtual_time_stays_strict(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv(VARIABLE, raising=False)
    with pytest.raises(LocalExchangeError, match="after 2 s"):
        await wait_for(lambda: False, "it rains", 2)


@pytest.mark.parametrize("text", ["slow", "0.5", "-1", "nan", "inf", "1,5"])
def test_a_wrong_factor_is_refused(text: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(VARIABLE, text)
    with pytest.raises(ValueError, match="set it to a number from 1 to 1000"):
        scaled(20)
