"""The product reads and builds commands and events by the names of their fields."""

import pytest
from support.layout import ROOT
from support.positions import CHECKED, CONVERTING, places_in, positions_in


@pytest.mark.slow
@pytest.mark.parametrize("package", CHECKED)
def test_only_the_files_that_convert_know_positions(package):
    """Use oms/wire.py: docs/internals/contributing.md, "Commands and events"."""
    assert not [*places_in(package, root=ROOT)]


@pytest.mark.parametrize("name", CONVERTING)
def test_each_exception_is_needed(name):
    assert positions_in((ROOT / name).read_text())


@pytest.mark.parametrize(
    "source",
    [
        "leaves = event[12]",
        "leaves = event[_LEAVES]",
        "rest = waiter.command[2:]",
        "def f(asked: Command): return asked[-1]",
        "_, symbol, price = command",
        "send((*command, address))",
        "has_memo = len(event) > 16",
        "place = OrderExecuted._fields.index('fee')",
        "made = [(int(EventKind.MARK_SET), '', symbol, price)]",
        "_SET: Final = int(CommandKind.SET_MARK)\nsend((_SET, symbol, price, False))",
    ],
)
def test_a_use_by_position_is_found(source):
    assert positions_in(source)


@pytest.mark.parametrize(
    "source",
    [
        "leaves = read(OrderExecuted, event).leaves_qty",
        "is_fill = event[0] in (EventKind.ORDER_EXECUTED, EventKind.ORDER_EXECUTED_AWAY)",
        "made = [MarkSet(EventKind.MARK_SET, '', symbol, price)]",
        "last = events[-1]",
    ],
)
def test_names_and_kinds_are_allowed(source):
    assert not positions_in(source)
