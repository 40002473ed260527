"""The commands of the exchange. A command is a tuple whose first field is its kind.

The log carries a command as a plain tuple (msgpack array) with the fields of its class, in order.
Later versions may only append optional fields. These are in a subclass, such as FullEnterOrder for
EnterOrder, and a sender leaves out those at the end that it does not need (oms/wire.py). The class
is the command's only declaration: oms/submissions.py derives the checks of a submission from its
types, and from the marks of bounds.py.

`session` names the requesting trading session (a FIX CompID or an OUCH user name). `msg_seq_num` is
the number of the request on that session (FIX MsgSeqNum). The state machine stores the highest one
per session, so a gateway that restarts after a crash knows which messages became commands. Prices
are Price(4) integers; 0 means no limit.

Queries go through the log, so their answers are never stale. `request_id` is the gateway's
identifier, which the answer repeats. It is not a ClOrdID and uses none. An undefined session gets
no answer to any query except QueryOrder.

Each subject has a file, and kinds.py has the numbers. This file exports the names of all_names.py.
"""

from typing import TYPE_CHECKING

from replicated_exchange.oms.exports import export_on_first_use

if TYPE_CHECKING:
    from replicated_exchange.oms.commands.all_names import *
else:
    export_on_first_use(globals())
