"""The events of the exchange. An event is a tuple that starts with its kind and its owner.

Events are numbered (event_seq, from 1) in the order in which the state machine creates them. The
number is therefore a pure function of the log and serves as ExecID. `owner` is the trading session
that receives the event, or "" for market events. All events of a batch share the batch's timestamp,
which is sent once. Prices are Price(4).

Gateways hold no order state, so each order event carries the complete state of the order after the
event, at fixed positions (ORDER_FIELDS). `memo` repeats the memo of the request
(oms/commands/); without one, the plain tuple omits it. `terms` holds the order's
oms.terms.Terms with the current stop price; plain orders omit it. Accepts, replaces and query
answers always carry the terms. Other events carry them, except under rules 3, if the order has a
stop price or an expire time, which FIX requires in every report. A `fee` of 0 is omitted, too.
All events of a linked order have its terms, and `link`, an oms.linked_orders.Link. After its
acceptance, all events of a FIX order end with its `echo` (oms/attribution.py), if it has one.

Each subject has a file, kinds.py has the numbers, and codes.py the enumerations that events carry.
This file exports the names of all_names.py. table.py lists all events with their categories, and
schema.py gives them a form in JSON.
"""

from typing import TYPE_CHECKING

from replicated_exchange.oms.exports import export_on_first_use

if TYPE_CHECKING:
    from replicated_exchange.oms.events.all_names import *
else:
    export_on_first_use(globals())
