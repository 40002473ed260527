"""NameQueue against a dict."""

from random import Random

import pytest

from replicated_exchange.oms.accounts.name_queue import NameQueue


@pytest.mark.parametrize("seed", range(2))
def test_a_queue_has_the_items_of_a_dict_in_the_same_order(seed):
    random, queue, expected = Random(seed), NameQueue(), {}
    for number in range(2_000):
        name = f"A{random.randrange(100)}"
        if random.random() < 0.6:
            queue[name] = expected[name] = number
        else:
            queue.discard(name)
            expected.pop(name, None)
        assert (name in queue, len(queue)) == (name in expected, len(expected))
        assert list(queue.items()) == list(expected.items())
    assert queue.popitem() == next(iter(expected.items()))
