"""The version of the rules that the state machine applies."""

from __future__ import annotations

from typing import Final

RULES_VERSION: Final = 4
"""Incremented, at most once per release, when commands are added or when existing commands produce
different events or a different state hash. Each log entry names the rules under which it was
proposed and is applied under them. Otherwise nodes could report different results for one log."""
OLDEST_RULES_VERSION: Final = 3
"""Entries of this and all later versions are applied as by the release that wrote them. Handlers
check ExchangeState.rules where the effect of a command differs.

Rules 4 differ from rules 3 as follows:

* PostponePhases exists, and ScheduleTradingDay has market hours.
* Auction indications are published every second.
* A replace whose total is already executed fills the order.
* A day starts with BookAdded for the orders that carry over.
* Numbered orders end with the day. A replace may change their kind and always loses priority.
* MassCancel distinguishes the kinds of sale and can select orders without a group.
* Executions of undisplayed shares and ends of market orders are reported more precisely.
* Cancels of many orders proceed in parts (CancelMore).
* Trades of the previous day can be busted (BustTrades).
* While orders are collected, a sale is valued at no less than the last price.
* Instruments, accounts and sessions can be added (AddReferenceData), and shares can be split.
* Circuit breakers compare the exact index. Short sales can be restricted after a decline.
* The web interfaces have users.
"""
