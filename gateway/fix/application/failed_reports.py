"""The message that takes the place of a report which a bug has kept from being made.

It is stored under the number of the event, and follows from the event alone. A restarted gateway
and a spare therefore give the session the same numbers.
"""

from __future__ import annotations

from typing import Final

from replicated_exchange.cluster.server import bugs
from replicated_exchange.gateway.fix.application.dialects import Dialect
from replicated_exchange.gateway.fix.application.open_requests import Notes
from replicated_exchange.gateway.fix.application.report_templates import Reporter
from replicated_exchange.gateway.fix.application.reports import ORDER_REPORTS
from replicated_exchange.gateway.fix.application.texts import Message, news
from replicated_exchange.oms.events import ORDER_FIELDS, Event
from replicated_exchange.oms.wire import owner_of
from replicated_exchange.protocols.fix_validation import printable

_HEADLINE: Final = "A report is missing because of an internal error"


def report_or_news(
    reporter: Reporter,
    event: Event,
    event_seq: int,
    transact_time: str,
    dialect: Dialect,
    notes: Notes,
) -> Message:
    """The reporter's message, or else a News(B) that names the event and its order."""
    try:
        return reporter(event, event_seq, transact_time, dialect, notes)
    except Exception as error:
        what = f"event {event_seq} of session {printable(str(owner_of(event)))}"
        if event[0] in ORDER_REPORTS:
            # The report may have failed because the event does not fit its class.
            cl_ord_id = dict(zip(ORDER_FIELDS, event, strict=False))["cl_ord_id"]
            what += f", which concerns the order with ClOrdID(11) {printable(str(cl_ord_id))}"
        bugs.report(error, f"a News replaces the report of {what}")
        notes.forget_texts()  # the note of this answer would go to a later one
        advice = "Request the status of your orders, and contact the operator"
        return news(_HEADLINE, f"The gateway cannot report {what}. {advice}")
