"""`exchange records archive flush` while the post-trade process does not answer."""

from unittest.mock import AsyncMock, Mock

import pytest

from replicated_exchange.exchange.commands.options import ExitWith
from replicated_exchange.exchange.commands.records import archive


async def test_only_a_flush_with_a_timeout_waits_for_a_silent_process(monkeypatch):
    nodes = Mock(
        holdings=AsyncMock(return_value=[Mock(last=9)]), flush=AsyncMock(side_effect=[4, 4, 9])
    )
    silent = AsyncMock(return_value={"reachable": False, "parts": {}})
    monkeypatch.setattr(
        "replicated_exchange.exchange.records.archive_location.archive_client", lambda _: nodes
    )
    monkeypatch.setattr(
        "replicated_exchange.exchange.records.posttrade_status.post_trade_status", silent
    )
    monkeypatch.setattr(
        "replicated_exchange.exchange.records.posttrade_status.why_it_waits",
        AsyncMock(return_value=""),
    )
    monkeypatch.setattr(archive, "_SILENCE_S", 0)
    with pytest.raises(ExitWith, match=r"does not answer .* ends at event 4 of 9"):
        await archive._flush(Mock(), None)
    assert await archive._flush(Mock(), 600) == 9
