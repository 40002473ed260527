"""The handler of each kind of command.

The leader's commands are listed here, those of members in oms/members.py, and those of operators in
oms/operators. The dispatcher itself handles ContinueWork, WorkBriefly and ReleaseOrders.
"""

from __future__ import annotations

from typing import Final

from replicated_exchange.oms import commands as c
from replicated_exchange.oms.commands import CommandKind as Kind
from replicated_exchange.oms.handlers import audit, disks, market, midnight, sessions
from replicated_exchange.oms.handlers.conversion import PlainHandler, taking
from replicated_exchange.oms.members import MEMBER_HANDLERS
from replicated_exchange.oms.operators.table import DECLARED
from replicated_exchange.oms.operators.turns import in_turn
from replicated_exchange.oms.partitions.messages import set_partitions
from replicated_exchange.oms.remedies import quarantine_commands, withdraw_work
from replicated_exchange.oms.trading.records import state_opening

HANDLERS: Final[dict[int, PlainHandler]] = {
    Kind.LOAD_REFERENCE_DATA: taking(c.LoadReferenceData, market.load_reference_data),
    # Entries of rules 3 have no market hours.
    Kind.SCHEDULE_TRADING_DAY: taking(
        c.ScheduleTradingDay, market.schedule_trading_day, may_omit=1
    ),
    Kind.SET_NIGHT_ORDERS: taking(c.SetNightOrders, market.set_night_orders),
    Kind.START_TRADE_DATE: taking(c.StartTradeDate, midnight.start_trade_date),
    Kind.CLOCK_TICK: taking(c.ClockTick, market.clock_tick),
    Kind.REOPEN_MARKET: taking(c.ReopenMarket, market.reopen_market),
    Kind.STATE_OPENING: taking(c.StateOpening, state_opening),
    Kind.GATEWAY_LOST: taking(c.GatewayLost, sessions.gateway_lost),
    Kind.SET_SHORT_DISKS: taking(c.SetShortDisks, disks.set_short_disks),
    Kind.SET_PARTITIONS: taking(c.SetPartitions, set_partitions),
    Kind.START_AUDIT_TREE: taking(c.StartAuditTree, audit.start_audit_tree),
    Kind.QUARANTINE_COMMANDS: taking(c.QuarantineCommands, quarantine_commands),
    Kind.WITHDRAW_WORK: taking(c.WithdrawWork, withdraw_work),
    **MEMBER_HANDLERS,
    **dict.fromkeys(DECLARED, in_turn),
}
