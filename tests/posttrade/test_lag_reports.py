"""A store that lags makes a crowded leader space its log entries, and trading continues."""

import asyncio
from itertools import count
from types import SimpleNamespace

import pytest
from archive_lab import archive_lab

from replicated_exchange.cluster.leader import leadership
from replicated_exchange.cluster.leader.spacing import LASTS_S, Spacing
from replicated_exchange.cluster.machine.cores import CoreTimes
from replicated_exchange.exchange.records.archive_location import archive_client
from replicated_exchange.posttrade.lag_reports import LAG_EVENTS, LagReporter


@pytest.mark.embedded
@pytest.mark.parametrize(
    ("behind", "is_following", "is_spaced"),
    [(LAG_EVENTS, True, True), (LAG_EVENTS - 1, True, False), (LAG_EVENTS, False, False)],
)
async def test_the_leader_spaces_its_entries_while_the_store_lags(
    behind, is_following, is_spaced, tmp_path, monkeypatch
):
    times, spaced, proposed = count(1), [], Spacing.proposed

    def note_entry(spacing, *, has_backlog):
        spaced.append(has_backlog)
        proposed(spacing, has_backlog=has_backlog)

    monkeypatch.setattr(leadership, "core_times", lambda: CoreTimes(*[next(times)] * 2))
    monkeypatch.setattr(Spacing, "proposed", note_entry)
    async with archive_lab(tmp_path, {"archive.folder": '"archive"'}) as lab:
        await lab.start()
        store = SimpleNamespace(behind=behind, is_following=is_following)
        reporting = asyncio.create_task(LagReporter(archive_client(lab.config), store).run())
        await asyncio.sleep(2)
        await lab.trade(10)
        assert bool(spaced) == is_spaced
        reporting.cancel()
        await asyncio.sleep(LASTS_S + 1)
        spaced.clear()
        await lab.trade(10)
        assert spaced == []
