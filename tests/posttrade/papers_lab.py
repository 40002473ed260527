"""The confirmations and statements of a ledger that a test has written."""

import json

from clearing_lab import CASH_ACCOUNT, HOUSE, Lab, write_ledger

from replicated_exchange.posttrade.reports.questions import answer

MONDAY, TUESDAY, WEDNESDAY, THURSDAY = range(2024_05_20, 2024_05_24)
PENDING, SETTLED, PART, FAILED = "PENDING", "SETTLED", "PART", "FAILED"


class Papers(Lab):
    """A is a house account, which may sell shares that it lacks."""

    def __init__(self, location):
        funds = {"A": (HOUSE, 100_000), "B": (CASH_ACCOUNT, 100_000), "C": (CASH_ACCOUNT, 100_000)}
        super().__init__(funds, {"ACME": 10, "BOLT": 20}, firms={"B": "FIRM", "C": "FIRM"})
        self.location = location

    def ask(self, question, **values):
        write_ledger(self.location, self)
        return ask(self.location, question, **values)

    def statuses(self, account, **selection):
        """Shares, status, open shares and the date of the last delivery, the oldest first."""
        _, *records = self.ask("confirmations", account=account, **selection)
        names = "quantity", "status", "open_quantity", "settled_on"
        return [tuple(map(each.get, names)) for each in reversed(records)]

    def next_day(self, date):
        self.close()
        self.open(date)
        self.settle(date)

    def file(self, account, period, form):
        (item,) = self.ask("statement_file", account=account, period=period, form=form)
        return item.get("text") or item["refusal"]


def ask(location, question, **values):
    """The items, as they arrive over the port."""
    return json.loads(json.dumps(list(answer(location, question, values))))[1:]
