"""A lost event as it was found, and its row in the list of what a loss has undone."""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum, StrEnum, auto
from typing import NamedTuple, TypeAlias

from replicated_exchange.cluster.gaps import SHARD_NUMBERS
from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import Command, FullAddReferenceData
from replicated_exchange.oms.events import Event
from replicated_exchange.oms.operators.lost_cancels import LostCancel
from replicated_exchange.oms.operators.lost_payments import LostPayment, Standing

IsLost: TypeAlias = Callable[[int], bool]
"""Whether the event with this number is lost. All others belong to the present history."""


def is_of_home(event_seq: int) -> bool:
    """Whether the event belongs to the home partition, or to an exchange without partitions."""
    return event_seq <= SHARD_NUMBERS


class Found(NamedTuple):
    """An event of `effects.KINDS`. It is not certain if no copy shows that a majority had stored
    it. All events of one log entry have the same time, so the time connects a command with its
    effects."""

    event_seq: int
    time_ns: int
    event: Event
    is_certain: bool = True


class Subject(StrEnum):
    """In the order of the list."""

    ACCOUNT = "account"
    PAYMENT = "payment"
    FILL = "fill at a venue"
    CORPORATE_ACTION = "corporate action"
    STOP = "kill switch or halt"
    REVOCATION = "revocation"
    CREDENTIALS = "replaced credentials"
    KYC = "KYC"
    ACCESS = "login or key"


class Obstacle(Enum):
    """The reasons not to repeat an item that the confirmation treats in a special way."""

    EQUAL_PAYMENT = auto()
    """An operator has booked an equal payment since the loss, so the balances probably have it."""
    MAY_BE_BOOKED = auto()
    """Since its loss was confirmed, the account has had bookings that may stand for it."""
    LOST_SECRET = auto()
    """The log's record of a command has no password or key, so an operator must issue a new one."""


class Item(NamedTuple):
    """Something that was undone. Its `payment`, its `cancel` or its `command` repeats it."""

    event_seq: int
    time_ns: int
    subject: Subject
    text: str
    is_certain: bool
    payment: LostPayment | None = None
    command: Command = ()
    standing: str = Standing.OPEN
    """A Standing, or the sentence that says why the item is not repeated, with the remedy. The
    nodes answer in the same form. Change it with `with_standing`."""
    cancel: LostCancel | None = None
    grant: Command = ()
    """The record of the command that has issued a login or key."""
    obstacle: Obstacle | None = None
    further: tuple[Command, ...] = ()
    """The commands that follow `command`."""
    history: int = 0
    """Of a payment: the event with which the history of its first booking has started, or 0."""
    last_booked_seq: int = 0
    """The event of its last booking, which a later history may have made."""
    is_recorded: bool = False
    """Whether `record-payment` has booked it, so that it stands for a payment of a lost period."""
    stand_in: int = 0
    """The event of the equal lost payment that is booked in its place, or 0."""

    @classmethod
    def of(
        cls,
        found: Found,
        subject: Subject,
        text: str,
        *,
        payment: LostPayment | None = None,
        command: Command = (),
        cancel: LostCancel | None = None,
        grant: Command = (),
    ) -> Item:
        """Return an open item for a lost event."""
        return cls(
            event_seq=found.event_seq,
            time_ns=found.time_ns,
            subject=subject,
            text=text,
            is_certain=found.is_certain,
            payment=payment,
            command=command,
            cancel=cancel,
            grant=grant,
        )

    def with_standing(self, standing: str, obstacle: Obstacle | None = None) -> Item:
        return self._replace(standing=standing, obstacle=obstacle)

    @property
    def is_open(self) -> bool:
        return self.standing == Standing.OPEN

    @property
    def has_obstacle(self) -> bool:
        """Whether the list marks it NOT REPEATED."""
        return self.standing not in tuple(Standing)

    @property
    def lacks_access(self) -> bool:
        """Whether it is a login or key that no operator has issued again."""
        return self.obstacle == Obstacle.LOST_SECRET

    @property
    def is_unbooked(self) -> bool:
        """Whether it is a payment that an obstacle keeps out of the balances."""
        is_missing = self.has_obstacle and self.obstacle != Obstacle.EQUAL_PAYMENT
        return is_missing and self.subject == Subject.PAYMENT

    @property
    def new_account(self) -> str:
        """The account that its command adds, or ""."""
        if self.subject != Subject.ACCOUNT:
            return ""
        ((name, *_),) = wire.read(FullAddReferenceData, self.command).accounts
        return name
