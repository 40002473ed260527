"""The names and order lists of a session, as they are kept in the store of the compiled core.

Each class has the interface of the Python class that it replaces, so the rules work with either.
The store creates an Order object on demand and returns the same object for as long as it is
referenced (native/src/order_store/store.h).
"""

from __future__ import annotations

import hashlib
import sys
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator, Mapping, MutableMapping, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import chain, islice
from typing import TYPE_CHECKING, Any, Final

from replicated_exchange.oms.state import sessions
from replicated_exchange.oms.state.expiries import Expiries
from replicated_exchange.oms.state.name_parts import NamesPart, unpack_names
from replicated_exchange.oms.state.names import NAMES_NO_ORDER, Names, number_name
from replicated_exchange.oms.state.open_orders import Window
from replicated_exchange.oms.state.order_state import Order, SpecialOrder
from replicated_exchange.oms.state.reference_data import Account
from replicated_exchange.oms.state.sessions import Mandate, Session

if TYPE_CHECKING:
    from replicated_exchange.native.core import Store

_PIECE: Final = 256
"""Names or order_ids fetched at a time."""
_NO_NAMES: Final = Names()
"""Saves a new session the 256 dictionaries that it would drop at once."""


class CompactNames(Names):
    """The names that a session has used today. Numbers are stored as text."""

    __slots__ = ("_place", "_session", "_store")

    def __init__(self, store: Store, session: int) -> None:
        self._store = store
        self._session = session
        self._digest = hashlib.sha256()
        self._place = 0
        """Position of the first name that is not yet in the digest."""

    def __iter__(self) -> Iterator[str]:
        return chain.from_iterable(unpack_names(names) for names, _ in self.parts(_PIECE))

    def __len__(self) -> int:
        return self._store.name_count(self._session)

    def use(self, name: str) -> Any:
        return self if self._store.use_name(self._session, name) else None

    def target(self, name: str) -> Order | int:
        target: Order | int = self._store.target(self._session, name)
        return target

    def bind(self, name: str, target: Order | int) -> None:
        self._store.bind(self._session, name, target)

    __setitem__ = bind

    def is_text(self, name: str) -> bool:
        """Whether the name was used. The rules ask only about numbers not used as numbers."""
        return self._store.has_name(self._session, name)

    def last_texts(self, most: int) -> list[str]:
        return unpack_names(self._store.last_names(self._session, most)[0])

    def use_number(self, channel: int, number: int, target: Order | int) -> int:
        name = number_name(channel, number)
        if not self._store.use_name(self._session, name):
            return 0
        self._store.bind(self._session, name, target)
        return 1

    def order_of_number(self, channel: int, number: int) -> Order | None:
        target = self._store.target(self._session, number_name(channel, number))
        return target if isinstance(target, Order) else None

    def forget(self, order: Order) -> None:
        self._store.bind(self._session, order.cl_ord_id, order.ord_status)

    def rename(self, order: Order, name: str, number_key: int) -> None:
        self._store.bind(self._session, order.cl_ord_id, NAMES_NO_ORDER)
        self._store.bind(self._session, name, order)
        order.cl_ord_id = name

    def targets(self) -> Iterator[Order | int]:
        return map(self.target, self)

    def target_bytes(self) -> bytes:
        return self._store.target_bytes(self._session)

    def parts(self, size: int) -> Iterator[NamesPart]:
        place = 0
        for _ in range(0, len(self), size):
            names, targets, place = self._store.names_part(self._session, place, size)
            yield names, targets

    def load_part(self, names: bytes, targets: bytes, last_numbers: Mapping[int, int]) -> None:
        self._store.load_names_part(self._session, names, targets)

    def digest(self) -> str:
        while True:
            names, targets, self._place = self._store.names_part(self._session, self._place, _PIECE)
            if not targets:
                return self._digest.hexdigest()
            self._add_to_digest(unpack_names(names))

    def restore(
        self, names: Sequence[str], targets: Iterable[Order | int], last_numbers: Mapping[int, int]
    ) -> None:
        use, bind, session = self._store.use_name, self._store.bind, self._session
        for name, target in zip(names, targets, strict=True):
            is_new = use(session, name)
            assert is_new, f"the name {name} was used twice"
            if target:
                bind(session, name, target)

    def free_some(self) -> int:
        """Free names of any session, because the store owns all retired names."""
        return sys.maxsize if self._store.free_some_names() else 0

    def check_invariants(self) -> None:
        names = list(self)
        assert len(set(names)) == len(self), f"{len(names)} names, {len(self)} are counted"
        assert all(map(self.is_text, names)), "a name is not in the index"


@dataclass(slots=True, eq=False)
class CompactOpenOrders(MutableMapping[int, Order]):
    """The open orders of a session by order_id, in entry order."""

    _store: Store
    _session: int

    def __getitem__(self, order_id: int) -> Order:
        order: Order | None = self._store.open_order(self._session, order_id)
        if order is None:
            raise KeyError(order_id)
        return order

    def get(self, order_id: int, default: Any = None) -> Any:
        return self._store.open_order(self._session, order_id) or default

    def __setitem__(self, order_id: int, order: Order) -> None:
        self._store.set_open(self._session, order_id, order)

    def __delitem__(self, order_id: int) -> None:
        if self._store.pop_open(self._session, order_id) is None:
            raise KeyError(order_id)

    def __iter__(self) -> Iterator[int]:
        after = 0
        while order_ids := self._store.open_ids(self._session, after, _PIECE, "", 0):
            yield from order_ids
            after = order_ids[-1]

    def __len__(self) -> int:
        return self._store.open_count(self._session)


class CompactOrders(ABC):
    """Orders whose parts of a snapshot the store writes and loads
    (oms.state.snapshots.order_parts)."""

    __slots__ = ()

    @abstractmethod
    def parts(self, per_part: int, pack_order: Callable[[Order], bytes]) -> list[bytes]:
        """Return the packed rows. `pack_order` packs the orders that are objects."""

    @abstractmethod
    def load_part(self, rows: bytes, last_number: int, load_order: Callable[[bytes], None]) -> int:
        """Append packed rows and return how many. `load_order` gets those that make no record."""


@dataclass(slots=True, eq=False)
class CompactClosedOrders(CompactOrders):
    """The closed orders that a session remembers, the oldest first."""

    _store: Store
    _session: int

    def append(self, order: Order) -> None:
        self._store.append_closed(self._session, order)

    def popleft(self) -> Order:
        order: Order = self._store.pop_closed(self._session)
        return order

    def __iter__(self) -> Iterator[Order]:
        return map(partial(self._store.closed_order, self._session), range(len(self)))

    def __len__(self) -> int:
        return self._store.closed_count(self._session)

    def parts(self, per_part: int, pack_order: Callable[[Order], bytes]) -> list[bytes]:
        return self._store.closed_parts(self._session, per_part, pack_order)

    def load_part(self, rows: bytes, last_number: int, load_order: Callable[[bytes], None]) -> int:
        return self._store.load_closed(self._session, rows, last_number, load_order)


class CompactExpiries(Expiries):
    """The store's index of expire times. It keeps no order from becoming a record."""

    __slots__ = ("_store",)

    def __init__(self, store: Store) -> None:
        self._store = store

    def remember(self, order: SpecialOrder) -> None:
        self._store.note_expiry(order, order.terms.expire_time_ns)

    def discard(self, order: Order) -> None:
        self._store.note_expiry(order, 0)

    def is_due(self, time_ns: int) -> bool:
        return any(expire_ns <= time_ns for expire_ns, _ in islice(self, 1))

    def due(self, time_ns: int, after: tuple[int, int] = (0, 0)) -> Iterator[SpecialOrder]:
        for expire_ns, order_id, session in self._behind(*after):
            if expire_ns > time_ns:
                return
            yield self._store.open_order(session, order_id)

    def _behind(self, time_ns: int, order_id: int) -> Iterator[tuple[int, int, int]]:
        while following := self._store.next_expiry(time_ns, order_id):
            yield following
            time_ns, order_id, _ = following

    def __iter__(self) -> Iterator[tuple[int, int]]:
        return ((time_ns, order_id) for time_ns, order_id, _ in self._behind(0, 0))

    def __len__(self) -> int:
        return self._store.expiry_count()


class CompactSession(Session):
    """A session whose names and orders are in the store."""

    __slots__ = ("_number", "_store")

    def __init__(self, name: str, account: Account, store: Store) -> None:
        super().__init__(account, name, names=_NO_NAMES)
        self._store = store
        self._number = store.add_session(self)
        self.names = CompactNames(store, self._number)
        self.open_orders = CompactOpenOrders(store, self._number)
        self.closed_orders = CompactClosedOrders(store, self._number)

    def add_mandate(self, mandate: Mandate) -> None:
        super().add_mandate(mandate)
        self._store.add_mandate(self._number, mandate)

    def release(self) -> None:
        self._store.remove_session(self._number)

    def begin_day(self) -> Names:
        self._store.next_day(self._number)
        before, self.names = self.names, CompactNames(self._store, self._number)
        self.last_numbers = {}
        return before

    def look_through(
        self, after: int, through: int, most: int, symbol: str, side: int, account: str = ""
    ) -> Window:
        choice = symbol, side, self.only(account)
        return Window(*self._store.open_window(self._number, after, through, most, *choice))

    def count_orders(
        self, after: int, through: int, symbol: str, side: int, account: str = ""
    ) -> int:
        return self._store.count_open(
            self._number, after, through, symbol, side, self.only(account)
        )

    def close(self, order: Order) -> None:
        self._store.close_open(self._number, order, sessions.CLOSED_ORDERS_KEPT)

    def known_order(self, order_id: int) -> Order | None:
        order: Order | None = self._store.open_order(self._number, order_id)
        return order or self._store.find_closed(self._number, order_id)
