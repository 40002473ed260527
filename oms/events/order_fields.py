"""The fields with which every event about one order starts."""

from __future__ import annotations

from collections import namedtuple
from collections.abc import Callable
from typing import (
    TYPE_CHECKING,
    Any,
    ClassVar,
    Final,
    Self,
    TypeVar,
    cast,
    dataclass_transform,
    get_type_hints,
)

_T = TypeVar("_T")


class _Tuple(tuple[Any, ...]):
    """For the type checker: a class that `named_tuple` has made."""

    _fields: ClassVar[tuple[str, ...]]
    _asdict: ClassVar[Callable[[Any], dict[str, Any]]]

    if TYPE_CHECKING:

        def _replace(self, **changes: Any) -> Self: ...


@dataclass_transform(frozen_default=True)
def named_tuple(cls: type[_T]) -> type[_T]:
    """Make a named tuple of a class's inherited and own fields. NamedTuple cannot inherit any."""
    hints = {name: hint for name, hint in get_type_hints(cls).items() if not name.startswith("_")}
    defaults = [vars(cls)[name] for name in hints if name in vars(cls)]
    made: Any = namedtuple(cls.__name__, hints, defaults=defaults)  # type: ignore[misc]
    made.__annotations__, made.__doc__ = hints, cls.__doc__
    return cast(type[_T], made)


@named_tuple
class OrderFields(_Tuple):
    """The leading fields of every order event."""

    kind: int
    owner: str
    cl_ord_id: str
    order_id: int
    account: str
    symbol: str
    side: int
    order_type: int
    time_in_force: int
    quantity: int
    price: int
    cum_qty: int
    leaves_qty: int
    cum_value: int  # sum of last_qty * last_price; the average price is cum_value / cum_qty
    ord_status: int
    order_reference_number: int


ORDER_FIELDS: Final = OrderFields._fields
