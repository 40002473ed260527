"""The leader sizes log entries by the measured cost of commands, and shares them among clients."""

from collections import Counter
from random import Random

import pytest

from replicated_exchange.cluster.codec import (
    MARK_STATE,
    TOOL_PREFIX,
    ClientFrame,
    decode_batch,
    opening_frame,
    pack_commands,
    unpack_commands,
)
from replicated_exchange.cluster.leader.sequencer import (
    ENTRY_NS,
    JOINED_COMMANDS_MAX,
    UNKNOWN_COMMAND_NS,
    Sequencer,
)
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.oms.version import RULES_VERSION

PLAIN, SLOW, QUERY, CONTINUE = 1, 2, 16, 24
COST_NS = {PLAIN: 2_000, SLOW: 40_000, QUERY: 6_000_000, CONTINUE: 7_000_000}


class Leader:
    """Applies each entry at the costs above, and reports them."""

    def __init__(self) -> None:
        self.sequencer = Sequencer(1 << 20, 64 << 20, RULES_VERSION)
        self.cost_ns = dict(COST_NS)
        self.now_ns = 10**12
        self.sent, self.applied = Counter(), Counter()

    def send(self, client: str, kind: int, count: int, frames: int = 1) -> None:
        for _ in range(frames):
            first = self.sent[client] + 1
            commands = pack_commands([(kind, first + n) for n in range(count)])
            self.sequencer.add(ClientFrame(client, 1, first if client else 0, commands))
            self.sent[client] += count

    def entry(self) -> Counter:
        """The cost of the next entry, by client. Each command must come once and in order."""
        self.now_ns += 1_000_000
        costs, by_client = [], Counter()
        for frame in decode_batch(self.sequencer.take_batch(self.now_ns), ExchangeService).frames:
            commands, client = unpack_commands(frame.commands), frame.client_id
            first = self.applied[client] + 1
            assert [number for _, number in commands] == list(range(first, first + len(commands)))
            assert frame.first_number == (first if client else 0)
            self.applied[client] += len(commands)
            costs.append((frame, sum(self.cost_ns[kind] for kind, _ in commands)))
            by_client[client] += costs[-1][1]
        self.sequencer.measured(costs, by_client.total())
        return by_client

    def drain(self) -> list[int]:
        costs = []
        while self.applied != self.sent:
            costs.append(self.entry().total())
        assert (self.sequencer.pending_bytes, self.sequencer.take_batch(self.now_ns)) == (0, None)
        return costs


@pytest.mark.parametrize("kind", [PLAIN, SLOW])
def test_entries_fill_their_time_and_do_not_exceed_it(kind):
    leader = Leader()
    leader.send("fix-1", kind, 1_000, frames=10)
    first, *others, last = leader.drain()
    assert first == ENTRY_NS // UNKNOWN_COMMAND_NS * COST_NS[kind]
    assert 0.99 * ENTRY_NS <= min(others) <= max(others) <= ENTRY_NS
    assert last <= ENTRY_NS


def test_commands_of_another_kind_are_not_estimated_by_the_cheap_ones_before_them():
    leader = Leader()
    leader.send("fix-1", PLAIN, 1_000, frames=5)
    leader.send("fix-1", SLOW, 1_000, frames=2)
    assert max(leader.drain()) <= ENTRY_NS


def test_measurements_do_not_outlast_a_pause_and_follow_a_change_of_cost():
    leader = Leader()
    leader.send("fix-1", PLAIN, 1_000, frames=5)
    leader.drain()
    leader.cost_ns[PLAIN] = 30_000
    leader.send("fix-1", PLAIN, 1_000, frames=5)
    assert max(leader.drain()[1:]) < 1.5 * ENTRY_NS
    leader.cost_ns[PLAIN] = 2_000
    leader.send("fix-1", PLAIN, 1_000, frames=9)
    leader.drain()
    leader.cost_ns[PLAIN] = 30_000
    leader.now_ns += 10**9
    leader.send("fix-1", PLAIN, 1_000, frames=5)
    assert max(leader.drain()) <= ENTRY_NS


@pytest.mark.parametrize("kind", [PLAIN, SLOW, QUERY])
def test_an_order_does_not_wait_for_the_backlog_of_another_client(kind):
    leader = Leader()
    leader.send("ouch-1", kind, 1_000, frames=20)
    for _ in range(5):
        leader.send("fix-1", PLAIN, 1)
        assert leader.entry()["fix-1"] == COST_NS[PLAIN]


def test_clients_with_a_backlog_get_equal_time():
    leader = Leader()
    leader.send("ouch-1", PLAIN, 1_000, frames=20)
    leader.send("fix-1", SLOW, 1_000, frames=20)
    leader.entry()
    shares = leader.entry()
    assert shares["ouch-1"] == pytest.approx(shares["fix-1"], rel=0.05)


def test_clients_whose_single_commands_fill_an_entry_take_turns():
    leader, clients = Leader(), ["a", "b", "c"]
    for client in clients:
        leader.send(client, QUERY, 1)
    leader.drain()
    for client in clients:
        leader.send(client, QUERY, 10)
    assert [list(leader.entry()) for _ in range(6)] == [["a"], ["b"], ["c"]] * 2


def test_long_work_of_the_leader_leaves_clients_a_part_of_each_entry():
    leader = Leader()
    leader.send("fix-1", PLAIN, 1_000, frames=20)
    for _ in range(3):
        leader.send("", CONTINUE, 1)
        shares = leader.entry()
    assert shares == {"": COST_NS[CONTINUE], "fix-1": ENTRY_NS // 4}


def test_frames_that_fit_keep_the_order_of_their_arrival():
    sequencer = Sequencer(1 << 20, 64 << 20, RULES_VERSION)
    frames = [
        opening_frame("b", 1, 0x93),
        *(ClientFrame(name, 1, 7, pack_commands([(PLAIN,)] * 3)) for name in ("b", "a", "", "b")),
    ]
    for frame in frames:
        sequencer.add(frame)
    assert sequencer.has_frames_of("a")
    assert list(decode_batch(sequencer.take_batch(1), ExchangeService).frames) == frames
    assert not sequencer.has_frames_of("a")


def test_small_frames_of_a_gateway_are_joined_up_to_a_limit():
    leader = Leader()
    leader.send("fix-1", PLAIN, 1, frames=3)
    leader.send("fix-1", PLAIN, 20, frames=2)
    leader.drain()
    leader.send("fix-1", PLAIN, 2, frames=JOINED_COMMANDS_MAX + 1)
    frames = decode_batch(leader.sequencer.take_batch(leader.now_ns), ExchangeService).frames
    counts = [len(unpack_commands(each.commands)) for each in frames]
    assert counts == [JOINED_COMMANDS_MAX, JOINED_COMMANDS_MAX, 2]


def one(client: str, number: int, incarnation: int = 1, kind: int = PLAIN) -> ClientFrame:
    return ClientFrame(client, incarnation, number, pack_commands([(kind, number)]))


@pytest.mark.parametrize(
    "frames",
    [
        pytest.param([one("a", 1), one("a", 3)], id="gap"),
        pytest.param([one("a", 1), one("a", 1)], id="duplicate"),
        pytest.param([one("a", 1), one("a", 2, incarnation=2)], id="restart"),
        pytest.param([one("a", 1), one("b", 2), one("a", 2)], id="another client"),
        pytest.param([one("a", 1), one("a", 2, kind=MARK_STATE), one("a", 3)], id="cluster"),
        pytest.param([one(TOOL_PREFIX, 1), one(TOOL_PREFIX, 2)], id="tool"),
        pytest.param([opening_frame("a", 1, 1), one("a", 1)], id="opening"),
    ],
)
def test_frames_stay_apart_unless_one_continues_the_other(frames):
    sequencer = Sequencer(1 << 20, 64 << 20, RULES_VERSION)
    for frame in frames:
        sequencer.add(frame)
    assert list(decode_batch(sequencer.take_batch(1), ExchangeService).frames) == frames


@pytest.mark.parametrize("seed", range(5))
def test_each_command_enters_the_log_once_and_in_order(seed):
    random, leader = Random(seed), Leader()
    for _ in range(60):
        client = random.choice(("a", "b", "c", ""))
        count = random.choice((1, 15, 16, 300, 1_000))
        leader.send(client, random.choice((PLAIN, SLOW)), count)
        if random.random() < 0.5:
            leader.entry()
    leader.drain()
