"""Cash and positions of an account, queried from the exchange."""

from __future__ import annotations

from gateway.http.errors import ApiError, Code
from gateway.web.order_entry import WebOrderEntry, new_name
from oms.commands import CommandKind, QueryAccount
from oms.events import AccountReported, EventKind
from oms.state.users import web_session


async def numbered_report(entry: WebOrderEntry, account: str) -> tuple[int, AccountReported]:
    """The report of an account, and the number of its event. Raises ApiError without a majority."""
    query = QueryAccount(int(CommandKind.QUERY_ACCOUNT), web_session(account), 0, new_name())
    events = await entry.ask(query, query.request_id)
    reports = [
        AccountReported(*each) for _, each in events if each[0] == EventKind.ACCOUNT_REPORTED
    ]
    if not reports:
        raise ApiError(Code.NOT_FOUND, f"the exchange has no account {account}")
    positions = tuple(row for report in reports for row in report.positions)
    return events[0][0], reports[0]._replace(positions=positions)
