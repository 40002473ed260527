"""The commands of the exchange. A command is a tuple whose first field is its kind.

The log carries a command as a plain tuple (msgpack array) with the fields of its class, in order.
Handlers unpack it by position, so later versions may only append fields. `session` names the
requesting trading session (a FIX CompID or an OUCH user name). `msg_seq_num` is the number of the
request on that session (FIX MsgSeqNum). The state machine stores the highest one per session, so a
gateway that restarts after a crash knows which messages became commands. Prices are Price(4)
integers; 0 means no limit.

A command that enters or replaces an order, numbered or not, may have one extra field: the tuple of
its terms (oms.terms). Plain orders omit it.

Queries go through the log, so their answers are never stale. `request_id` is the gateway's
identifier, which the answer repeats. It is not a ClOrdID and uses none. An undefined session gets
no answer to any query except QueryOrder.

Each subject has a file, and kinds.py has the numbers. This file only exports their names.
"""

from oms.commands.accounts import *
from oms.commands.audit import *
from oms.commands.bookings import *
from oms.commands.busts import *
from oms.commands.clearing import *
from oms.commands.competition import *
from oms.commands.corporate_actions import *
from oms.commands.dates import *
from oms.commands.disks import *
from oms.commands.fair_access import *
from oms.commands.faults import *
from oms.commands.fees import *
from oms.commands.firms import *
from oms.commands.identifiers import *
from oms.commands.indices import *
from oms.commands.kinds import *
from oms.commands.kyc import *
from oms.commands.limits import *
from oms.commands.linked_orders import *
from oms.commands.margin import *
from oms.commands.market import *
from oms.commands.marks import *
from oms.commands.numbered_orders import *
from oms.commands.operators import *
from oms.commands.orders import *
from oms.commands.queries import *
from oms.commands.reference_data import *
from oms.commands.routing import *
from oms.commands.sessions import *
from oms.commands.surveillance import *
from oms.commands.users import *
from oms.commands.watchlists import *
