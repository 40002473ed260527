"""Random commands under the US rules with liquidation, in small pieces: the compiled core, Python
and their snapshots agree."""

from random import Random

import pytest
from random_accounts import SYMBOLS, account_commands
from random_commands import timed_commands
from support.twins import Twins, in_a_log, python_only

from replicated_exchange import native
from replicated_exchange.oms.accounts.margin import US_RULES
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.state import work

pytestmark = pytest.mark.skipif(not native.IS_COMPILED, reason=native.WHY_NOT)


@pytest.mark.slow
@pytest.mark.parametrize("seed", [1, 2, 4, 5])  # each meets a liquidation
def test_the_core_and_python_agree_under_every_margin_rule(seed, monkeypatch):
    monkeypatch.setattr(work, "UNITS_TOGETHER", 30)
    random, twins, kinds = Random(seed), Twins(), set()
    with python_only():
        script = timed_commands(account_commands(seed), 1_200)
    for number, (now_ns, command) in enumerate(script):
        commands = [in_a_log(command), (CommandKind.CONTINUE_WORK,)]
        if number % 40 == 0:
            rules = US_RULES._replace(
                short_bps=random.choice((3_000, 3_000, 90_000)),
                short_minimum=random.choice((5_0000, 150_0000)),
                min_equity=random.choice((0, 2_000_0000, 50_000_0000)),
                call_deadline_s=0,
            )
            commands.append((CommandKind.SET_MARGIN_RULES, *rules))
        if number % 40 == 20:  # shares from elsewhere, and a rate that may call their holders
            name, symbol = random.choice(("A2", "B2")), random.choice(SYMBOLS)
            terms = symbol, "", random.choice((2_500, 500_000)), 0, False
            commands.append((CommandKind.ADJUST_POSITIONS, ((name, symbol, 100, 0),)))
            commands.append((CommandKind.SET_SECURITIES, (terms,)))
        kinds |= {event[0] for event in twins.apply_all(commands, now_ns)}
        if number % 20 == 0:
            twins.check_invariants()
        if number % 100 == 0:
            before = twins.reference.state_hash()
            twins = Twins.restore(twins.snapshot_parts())
            assert twins.reference.state_hash() == before
    assert {EventKind.LIQUIDATION_ORDERED, EventKind.ACCOUNT_CALLED} <= kinds
