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
All events of a linked order have its terms, and end with `link`, an oms.linked_orders.Link.

Each subject has a file, kinds.py has the numbers, and codes.py the enumerations that events carry.
This file only exports their names. table.py lists all events with their categories, and schema.py
gives them a form in JSON.
"""

from oms.events.accounts import *
from oms.events.bookings import *
from oms.events.busts import *
from oms.events.clearing import *
from oms.events.codes import *
from oms.events.corporate_actions import *
from oms.events.dates import *
from oms.events.disks import *
from oms.events.fair_access import *
from oms.events.faults import *
from oms.events.fees import *
from oms.events.firms import *
from oms.events.identifiers import *
from oms.events.indices import *
from oms.events.kinds import *
from oms.events.kyc import *
from oms.events.lasting_terms import *
from oms.events.limits import *
from oms.events.linked_orders import *
from oms.events.margin import *
from oms.events.market import *
from oms.events.marks import *
from oms.events.numbered_orders import *
from oms.events.operators import *
from oms.events.order_fields import *
from oms.events.orders import *
from oms.events.queries import *
from oms.events.restores import *
from oms.events.routing import *
from oms.events.sessions import *
from oms.events.surveillance import *
from oms.events.tasks import *
from oms.events.users import *
from oms.events.waiting import *
from oms.events.watchlists import *
