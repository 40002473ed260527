"""What stories say about indices and their members (exchange_script.py has all other commands).

    new instruments: A at 10.00, B at 20.00
    index I by price|value[ total return] at 100.00: A, B 5000, C 2000 at 50%
    change index I[ to 100.00][: A 6000, D 100][ without B C]        remove index I
    dividend of A: 0.50        spin-off of A: 1 B for 4        merger of A: 1 B for 2
    takeover of A: 12.00       rights of A: 1 for 4 at 8.00 as R

`change index I` alone changes nothing, and shows the level.
"""

from __future__ import annotations

import re

from support.account_script import amount_of

from replicated_exchange.oms.accounts.corporate_action_entitlements import CASH_PER_UNIT, ActionKind
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events.indices import Weighting

INDEX_COMMANDS = {
    "new_instruments": re.compile(r"new instruments: (?P<rows>.*)"),
    "add_index": re.compile(
        r"index (?P<name>\S+) by (?P<by>price|value)(?P<total> total return)? at (?P<level>\S+):"
        r" (?P<members>.*)"
    ),
    "change_index": re.compile(
        r"change index (?P<name>\w+)(?: to (?P<level>[\d.]+))?(?:: (?P<members>.*?))?"
        r"(?: without (?P<removed>.*))?"
    ),
    "remove_index": re.compile(r"remove index (?P<name>\w+)"),
    "correct_dividend": re.compile(
        r"correct dividend (?P<number>\d+) of (?P<symbol>\w+): (?P<cash>[\d.]+)"
    ),
    "corporate_action": re.compile(
        r"(?P<kind>dividend|spin-off|merger|takeover|rights) of (?P<symbol>\w+):"
        r"(?: (?P<new>\d+)(?: (?P<into>[A-Z]+))? for (?P<old>\d+))?(?: at)?"
        r"(?: (?P<cash>[\d.]+))?(?: as (?P<right>\w+))?"
    ),
}
_MEMBER = re.compile(r"(\w+)(?: (\d+))?(?: at (\d+)%)?")


def _members(text: str | None) -> tuple:
    found = (_MEMBER.fullmatch(each).groups(0) for each in (text.split(", ") if text else ()))
    return tuple((symbol, int(shares), 100 * int(percent)) for symbol, shares, percent in found)


class IndexLines:
    """Makes commands of the lines above."""

    def _new_instruments(self, rows):
        named = (row.split(" at ") for row in rows.split(", "))
        listed = tuple((symbol, 100, 1, amount_of(price), 5_000, 10**6) for symbol, price in named)
        return CommandKind.ADD_REFERENCE_DATA, listed, (), ()

    def _add_index(self, name, by, total, level, members):
        terms = int(Weighting[by.upper()]), bool(total), amount_of(level)
        return CommandKind.ADD_INDEX, name, "", *terms, _members(members)

    def _change_index(self, name, level, members, removed):
        change = amount_of(level or "0"), _members(members), tuple((removed or "").split())
        return CommandKind.CHANGE_INDEX, name, None, *change, False

    def _remove_index(self, name):
        return CommandKind.REMOVE_INDEX, name

    def _correct_dividend(self, number, symbol, cash):
        cash = amount_of(cash) * CASH_PER_UNIT
        return CommandKind.CORRECT_DIVIDEND, symbol, int(number), cash, 0, 0, True

    def _corporate_action(self, kind, symbol, new, into, old, cash, right):
        action = ActionKind[kind.replace("takeover", "expiry").replace("-", "_").upper()]
        terms = into or right or "", int(new or 0), int(old or 1)
        cash = amount_of(cash or "0") * CASH_PER_UNIT
        return CommandKind.APPLY_CORPORATE_ACTION, symbol, int(action), *terms, cash, True
