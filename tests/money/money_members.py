"""The members and instruments of the search, and the commands that set up their exchange."""

from __future__ import annotations

from random import Random

from replicated_exchange.harness.whole.broker import (
    ANY_VALUE,
    CASH,
    HOUSE,
    MARGIN,
    UNIT,
    BrokerAccount,
)
from replicated_exchange.oms.accounts.limits import Limits, Scope, Setter
from replicated_exchange.oms.accounts.margin import ONE_RATE, US_RULES
from replicated_exchange.oms.commands import CommandKind

MEMBERS = {
    "MAKER1": BrokerAccount("BANK1", HOUSE, 10**7 * UNIT),
    "MAKER2": BrokerAccount("BANK2", HOUSE, 10**7 * UNIT),
    "RING1": BrokerAccount("RING", MARGIN, 10_000 * UNIT),
    "RING2": BrokerAccount("RING", MARGIN, 25_000 * UNIT),
    "RING3": BrokerAccount("RING", CASH, 11_000 * UNIT),
    "PAL1": BrokerAccount("EAST", MARGIN, 10_000 * UNIT),
    "PAL2": BrokerAccount("WEST", MARGIN, 40_000 * UNIT),
    "PAL3": BrokerAccount("NORTH", CASH, 20_000 * UNIT),
    "SAVER": BrokerAccount("RETAIL", CASH, 11_000 * UNIT),
    "SMALL": BrokerAccount("RETAIL", CASH, 300 * UNIT),
    "DESK1": BrokerAccount("DESKS", HOUSE, 0, max_gross_value=30_000 * UNIT),
    "DESK2": BrokerAccount("DESKS", HOUSE, 0, max_order_value=10_000 * UNIT),
    "DESK3": BrokerAccount("DESKS", MARGIN, 50_000 * UNIT, 15_000 * UNIT, 60_000 * UNIT),
}
MAKERS = ("MAKER1", "MAKER2")
GROUPS = (("RING1", "RING2", "RING3"), ("PAL1", "PAL2", "PAL3"), ("DESK1", "DESK2", "DESK3"))
"""Accounts that act together: within one firm, across three firms, and under limits."""
CUSTOMERS = tuple(name for name in MEMBERS if name not in MAKERS)
FIRM_LIMITS = {"DESKS": 100_000 * UNIT}
PRICES = {"HIGH": 100 * UNIT, "MID": 20 * UNIT, "LOW": 2 * UNIT}
TICK = 100


def instrument(symbol: str, price: int, random: Random) -> tuple:
    """A row of AddReferenceData. Most instruments trade single shares, within a band of 10 %."""
    lot, band_bps = random.choice((1, 1, 1, 10)), random.choice((1_000, 1_000, 3_000))
    return symbol, TICK, lot, price, band_bps, 10**7


def numbered_session(account: str) -> str:
    """Each account has a session of its own name, and this one for numbered orders."""
    return f"{account}-N"


def first_commands(random: Random) -> list[tuple]:
    rows = [instrument(symbol, price, random) for symbol, price in PRICES.items()]
    instruments = tuple((row[0], place, *row[1:]) for place, row in enumerate(rows, 1))
    accounts = tuple((name, one.firm, 10**7, one.max_order_value) for name, one in MEMBERS.items())
    sessions = tuple((each, name) for name in MEMBERS for each in (name, numbered_session(name)))
    funds = tuple((name, one.account_type, one.cash) for name, one in MEMBERS.items())
    limits = [(Scope.FIRM, firm, most) for firm, most in FIRM_LIMITS.items()]
    limits += [(Scope.ACCOUNT, name, one.max_gross_value) for name, one in MEMBERS.items()]
    rules = random.choice((ONE_RATE, US_RULES._replace(call_deadline_s=5)))
    shares = [
        (name, symbol, 50, 50 * price) for name in CUSTOMERS for symbol, price in PRICES.items()
    ]
    return [
        (CommandKind.LOAD_REFERENCE_DATA, instruments, accounts, sessions),
        (CommandKind.START_LEDGER, 10**9, funds),
        (CommandKind.SET_MARGIN_RULES, *rules),
        *(
            (CommandKind.SET_LIMITS, Setter.EXCHANGE, scope, name, Limits(max_gross_value=most))
            for scope, name, most in limits
            if most != ANY_VALUE
        ),
        (CommandKind.ADJUST_POSITIONS, tuple(random.sample(shares, 10))),
    ]
