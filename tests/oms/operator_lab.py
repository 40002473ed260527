"""An exchange behind a replica, to which operators give commands with their certificates."""

from __future__ import annotations

from replicated_exchange.cluster.codec import (
    GRANT,
    OPERATE,
    ClientFrame,
    encode_batch,
    pack_commands,
    unpack_commands,
)
from replicated_exchange.cluster.replication.replica import Replica
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.gateway.operations.described import described
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.operators.outcomes import result_of
from replicated_exchange.oms.queries.approvals import one_proposal, proposal_facts
from replicated_exchange.oms.version import RULES_VERSION

INSTRUMENTS = (
    ("AAPL", 1, 100, 1, 100_0000, 1_000, 10_000),
    ("INTC", 2, 100, 1, 30_0000, 1_000, 10_000),
)
ACCOUNTS = (("LONG", "FIRM1", 10_000, 10**12), ("SHORT", "FIRM2", 10_000, 10**12))
SESSIONS = (("L", "LONG"), ("S", "SHORT"))
MILLION = 1_000_000_0000
DAY_NS = 86_400 * 10**9


class Operators:
    """Two house accounts in a closed market. After each command the replica is replaced by one that
    is restored from its snapshot."""

    def __init__(self, approvals=2, operators=("ann", "bob"), rules=RULES_VERSION):
        self.replica = Replica(ExchangeService())
        self.now_ns, self.rules = 0, rules
        self.stream = []
        self.do(CommandKind.LOAD_REFERENCE_DATA, INSTRUMENTS, ACCOUNTS, SESSIONS)
        self.do(CommandKind.START_LEDGER, 0, (("LONG", 3, MILLION), ("SHORT", 3, MILLION)))
        for name in operators:
            self.do(GRANT, name, "operator", ())
        self.do(GRANT, "fix-1", "gateway", ("L", "S"))
        self.do(CommandKind.SET_APPROVALS, approvals)

    @property
    def state(self):
        return self.replica.service.state

    def do(self, *command):
        """Apply a command that names no operator, as those of the leader and of sessions."""
        self.now_ns += 1
        frame = ClientFrame("", 0, 0, pack_commands([command]))
        payload = encode_batch(self.now_ns, [frame], self.rules)
        events = list(self.replica.apply(1, 1, payload).events)
        self.stream += events
        before = self.replica.service.state_hash()
        parts = unpack_commands(pack_commands(list(self.replica.snapshot_parts())))
        self.replica = Replica.restore(ExchangeService, parts)
        assert self.replica.service.state_hash() == before
        return events

    def act(self, operator, *command, certificate=None, reason=""):
        """Give a command, by default with the operator's own certificate. Return its result."""
        shown = operator if certificate is None else certificate
        self.events = self.do(OPERATE, operator, reason, command, shown)
        return result_of(self.events)

    def approve(self, operator, number, **options):
        return self.act(operator, CommandKind.APPROVE_CHANGE, number, True, **options)

    def agree(self, *command):
        """Carry a command out that takes ann and bob."""
        proposed = self.act("ann", *command)
        assert proposed.outcome == "proposed", proposed
        result = self.approve("bob", proposed.change)
        assert result.outcome == "carried out", result
        return result

    def trade(self, price=100_0000):
        """LONG buys 100 AAPL from SHORT. Return the match number."""
        for session, side in (("S", 2), ("L", 1)):
            name = f"O{self.now_ns}"
            events = self.do(
                CommandKind.ENTER_ORDER, session, 0, "", name, "AAPL", side, 2, 0, 100, price
            )
        assert any(event[0] == EventKind.ORDER_EXECUTED for event in events)
        return self.state.match_numbers.last

    def waiting(self):
        return [each["number"] for each in proposal_facts(self.state)["waiting"]]

    def shown(self, number):
        """The text and the details of a change that waits."""
        facts = one_proposal(self.state, number)
        return [facts["command"], *facts["details"]]

    def audit(self):
        return [described(action) for action in self.replica.actions]
