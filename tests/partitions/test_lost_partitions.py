"""Real processes: `exchange dev bench partitions` in its shortest form."""

from __future__ import annotations

import pytest

from replicated_exchange.harness.bench.partitions import run_partitions

pytestmark = pytest.mark.processes


@pytest.mark.long
async def test_without_the_nodes_of_one_partition_the_other_takes_every_funded_order():
    facts = await run_partitions(["isolation"], 1, 3.0)
    assert facts["problems"] == []
    for lost in (0, 1):
        assert facts["isolation"][f"without partition {lost}"]["orders"] > 0


@pytest.mark.long
async def test_the_messages_between_partitions_do_not_grow_with_funded_orders():
    facts = await run_partitions(["scaling"], 1, 0.5)
    assert facts["problems"] == []
    assert 20 * facts["scaling"]["relayed_messages"] < facts["scaling"]["acked"]
    assert min(map(min, facts["scaling"]["orders_per_s"].values())) > 0
