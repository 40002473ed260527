"""The processes that keep the memory of their large buffers. test_garbage.py counts the pages."""

import asyncio
from unittest.mock import Mock, patch

import pytest

from replicated_exchange.exchange.config import process_table
from replicated_exchange.exchange.wiring import running


@pytest.mark.parametrize("owns_process", [True, False])
@pytest.mark.parametrize("kind", ["NODE", "FIX", "DROP_COPY", "MARKET_DATA", "POST_TRADE"])
async def test_a_busy_service_keeps_buffers_unless_it_is_embedded(kind, owns_process):
    process, make = Mock(kind=getattr(process_table, kind)), Mock(side_effect=OSError)
    with (
        patch.object(running.system, "owns_process", return_value=owns_process),
        patch.object(running, "keep_buffers") as keep,
        pytest.raises(running.CannotStart),
    ):
        await running._serve_once(Mock(), process, make, asyncio.Event())
    assert keep.call_count == owns_process
