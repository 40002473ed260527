"""The journal of one partition, which also knows without a wait whether a name is used there."""

from __future__ import annotations

from functools import partial
from pathlib import Path

from replicated_exchange.gateway.web import journal_queries as queries
from replicated_exchange.gateway.web.journal import Journal
from replicated_exchange.gateway.web.journal_queries import Use
from replicated_exchange.gateway.web.journal_tables import NamedAnswer
from replicated_exchange.gateway.web.orders import Change, Order
from replicated_exchange.matching.types import LASTING
from replicated_exchange.oms.state.users import web_session


class PartitionJournal(Journal):
    """Each named request for another partition reads it. A wait for the disk would delay these
    requests, and change the order of those on one stream."""

    def __init__(self, path: Path, kept_days: int) -> None:
        super().__init__(path, kept_days)
        self._unwritten: dict[tuple[str, str], Use] = {}
        """By account and name, the uses that the file may lack."""

    def passed(self, last_seq: int) -> None:
        for row in self._rows:
            if type(row) is NamedAnswer:
                self._unwritten[row.account, row.name] = Use(row.seq, 0, 0, row.time_ns, row.event)
            elif type(row) is Change:
                order, before = row.order, row.before
                is_named = before is None or before.client_id != order.client_id
                if is_named and order.session == web_session(order.account):
                    use = Use(row.seq, order.key, order.version, row.time_ns, row.event)
                    self._unwritten[order.account, order.client_id] = use
        super().passed(last_seq)

    def on_time(self) -> None:
        super().on_time()
        written = self._writer.committed.number
        self._unwritten = {key: use for key, use in self._unwritten.items() if use.seq > written}

    def present_use(self, account: str, name: str, ended_ns: int = 0) -> Use | None:
        """The use that keeps a name from other partitions. A name is free for them as soon as its
        day has ended, because they may start the next one first. `ended_ns` is the end of a day
        that this partition may have missed."""
        query = partial(queries.use_of_name, account=account, name=name)
        use = self._unwritten.get((account, name)) or self._read_now(query)
        ended_ns = max(ended_ns, self.ended_ns)
        if use is None or (use.seq > self.day_seq and use.time_ns > ended_ns):
            return use
        order = self.order_of(account, use)
        if order is None or order.time_in_force not in LASTING:
            return None
        if order.version_ns > ended_ns and order.version_seq > self.day_seq:
            return use  # it was renamed today
        has_outlasted = order.is_open or (order.seq > self.day_seq and order.time_ns > ended_ns)
        return use if has_outlasted and name in (order.client_id, order.first_id) else None

    def order_of(self, account: str, use: Use) -> Order | None:
        recent = self.orders.recent(account, use.key)
        return recent or self._read_now(partial(queries.order, key=use.key))
