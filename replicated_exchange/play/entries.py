"""A member's session over FIX or OUCH: messages to bytes, and reports to calls of the sequencer.

Both protocols survive a lost connection. FIX resends by its numbers; OUCH sends all unanswered
requests again, and the exchange carries out each of them once.
"""

from __future__ import annotations

import ssl
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import lru_cache
from typing import Final, NamedTuple

from replicated_exchange.clients.fix_client import FixClient, FixClientError
from replicated_exchange.clients.ouch_client import LoginRejected, OuchClient
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.tls import reason
from replicated_exchange.cluster.settings import Address
from replicated_exchange.gateway.fix.application.requests import NOT_AVAILABLE
from replicated_exchange.gateway.fix.application.texts import Facts, reject_text
from replicated_exchange.oms.events import RejectReason
from replicated_exchange.oms.price import format_price
from replicated_exchange.play.requests import Action
from replicated_exchange.play.sequencer import WINDOW, Message, Sequencer
from replicated_exchange.protocols import ouch50, ouch50_codes, soupbintcp
from replicated_exchange.protocols import ouch50_messages as ouch
from replicated_exchange.protocols.fix import FixMessage, format_utc_timestamp
from replicated_exchange.protocols.ouch50_appendage import Appendage

LOGIN_S: Final = 15.0
NEXT_AFTER_A_PLAY: Final = 3
"""The MsgSeqNum that a gateway expects after a Logon with a reset and a Logout."""
_RESET_S: Final = 2.0
_HIGHEST_USER_REF_NUM: Final = 2**32 - 1
_STALE: Final = reject_text(RejectReason.EXCHANGE_WAS_AWAY, Facts(""))
_OUCH_REASONS: Final = {
    **{code.value: code.name.lower().replace("_", " ") for code in ouch50_codes.RejectReason},
    ouch50_codes.RejectReason.FAT_FINGER: "price outside the band",
    ouch50_codes.RejectReason.INVALID_PRICE: "price is not a multiple of the tick",
    ouch50_codes.RejectReason.DESTINATION_CLOSED: "instrument closed",
    ouch50_codes.RejectReason.FIRM_NOT_AUTHORIZED: "session, account or firm is stopped",
}
_price_text: Final = lru_cache(maxsize=1 << 14)(format_price)


def _is_of_band(text: str) -> bool:
    """The gateway rejects a replace outside the price band with the code for "other", so only
    Text(58) gives the cause."""
    return "band" in text


class Obstacle(Exception):
    """The play cannot start or continue. The text says what to do."""


class Login(NamedTuple):
    """All that a session needs to log on. `per_s` is its rate limit, or 0. `warning` is a sentence
    for the user if its account will reject orders. `doubt` is one if the play has chosen an account
    that may be a member's."""

    name: str
    account: str
    firm: str
    addresses: Sequence[Address]
    password: str
    per_s: int = 0
    tls: ssl.SSLContext | None = None
    username: str = ""
    target_comp_id: str = ""
    warning: str = ""
    doubt: str = ""


class Entry(ABC):
    """One session. `failure` is set when it cannot continue."""

    def __init__(self, login: Login, sequencer: Sequencer, on_report: Callable[[], None]) -> None:
        self.login = login
        self.failure = ""
        self.probes_sent = 0
        self.probes_answered = 0
        """The number of the latest probe that was answered."""
        self._sequencer = sequencer
        self._on_report = on_report

    @abstractmethod
    async def start(self) -> None:
        """Log on. Raises Obstacle."""

    @abstractmethod
    async def stop(self) -> None:
        """Log out."""

    @abstractmethod
    def send(self, messages: Sequence[Message]) -> None:
        """Send requests with one write, or keep them for the next connection."""

    @abstractmethod
    def probe(self) -> None:
        """Send a query through the log. Its answer follows all earlier reports of the session."""

    @property
    @abstractmethod
    def last_words(self) -> str:
        """The gateway's reason for the latest disconnect, if it gave one."""

    def _refused(self, why: object) -> Obstacle:
        return Obstacle(
            f"{self.login.name} cannot log on at {self.login.addresses[0]}: {why}. If another "
            "program has just taken the session (`exchange sessions`), play again. Otherwise check "
            "--passwords and --certificate; the gateway's log has the reason"
        )


class FixEntry(Entry):
    """FIX 4.4. The Logon restarts the message numbers, and each play has its own ClOrdIDs."""

    def __init__(self, login: Login, sequencer: Sequencer, on_report: Callable[[], None]) -> None:
        super().__init__(login, sequencer, on_report)
        self._prefix = f"P{system.token_hex(4)}-"
        self._client = self._new_client(self._receive)

    def _new_client(self, receive: Callable[[FixMessage, int], None]) -> FixClient:
        login = self.login
        return FixClient(
            login.addresses[0],
            login.name,
            receive,
            username=login.username,
            password=login.password,
            reset_numbers=True,
            reconnect=False,
            tls=login.tls,
            target_comp_id=login.target_comp_id,
            messages_kept=10 * WINDOW,
            spare=next(iter(login.addresses[1:]), None),
        )

    async def start(self) -> None:
        try:
            await self._client.start(LOGIN_S)
        except FixClientError as error:
            raise self._refused(str(error).partition(": ")[2]) from error
        except TimeoutError as error:
            raise self._refused("the gateway does not answer the Logon") from error
        except OSError as error:
            raise self._refused(reason(error)) from error
        self._client.reconnect = True

    async def stop(self) -> None:
        """Leave the numbers at their start, so the next play sees that no client relies on them."""
        was_logged_on = self._client.is_logged_on
        await self._client.stop()
        if was_logged_on:
            client = self._new_client(lambda *_: None)
            try:
                with suppress(FixClientError, OSError):  # the next play then prefers other sessions
                    await client.start(_RESET_S)
            finally:
                await client.stop()

    @property
    def last_words(self) -> str:
        return self._client.last_logout_text

    def send(self, messages: Sequence[Message]) -> None:
        now = format_utc_timestamp(system.client_time_ns())
        self._client.send_all([self._encode(message, now) for message in messages], now)

    def _encode(self, message: Message, now: str) -> tuple[str, str]:
        name, original, request = message
        side = 1 if request.is_buy else 2
        body = f"11={self._prefix}{name}\x0155={request.symbol}\x0154={side}\x0160={now}\x01"
        if original:
            body = f"41={self._prefix}{original}\x01{body}"
        if request.action is Action.CANCEL:
            return "F", body
        lasts = 3 if request.action is Action.TAKE else 0
        body += (
            f"38={request.quantity}\x0140=2\x0144={_price_text(request.price)}\x0159={lasts}\x01"
        )
        if request.is_post_only:
            body += "111=0\x0118=6\x01" if request.hidden_price else "18=6\x01"
        return "G" if original else "D", body

    def probe(self) -> None:
        self.probes_sent += 1
        self._client.send("g", [(335, f"{self._prefix}{self.probes_sent}"), (263, 0)])

    def _name(self, text: str | None) -> int:
        """0 for the ID of another play or client."""
        return int(text[len(self._prefix) :]) if text and text.startswith(self._prefix) else 0

    def _receive(self, message: FixMessage, received_ns: int) -> None:
        get, sequencer, kind = message.get, self._sequencer, message.msg_type
        if kind == "8":
            exec_type = get(150)
            if exec_type == "0":
                sequencer.accepted(self._name(get(11)))
            elif exec_type in ("4", "5") and (original := get(41)):
                sequencer.changed(self._name(original))
            elif exec_type == "F":
                sequencer.executed(self._name(get(11)), int(get(32) or 0), int(get(527) or 0))
            elif exec_type == "8":
                self._rejected(self._name(get(11)), message)
            elif get(151) == "0":
                sequencer.ended(self._name(get(11)))
        elif kind == "9" and get(102) in ("0", "1"):  # too late, unknown order
            sequencer.too_late(self._name(get(11)))
        elif kind == "9":
            self._rejected(self._name(get(11)), message)
        elif kind == "j" and get(372) != "g":
            self._rejected(self._name(get(379)), message)
        elif kind == "h":
            self.probes_answered = max(self.probes_answered, self._name(get(335)))
        elif kind == "3":
            self.failure = f"the gateway rejects a message of {self.login.name}: {get(58)}"
        self._on_report()

    def _rejected(self, name: int, message: FixMessage) -> None:
        text = message.get(58) or "no reason given"
        if text == _STALE or message.get(380) == str(NOT_AVAILABLE):
            self._sequencer.defer(name)
        else:
            self._sequencer.rejected(name, text, is_of_band=_is_of_band(text))


class OuchEntry(Entry):
    """OUCH 5.0. The UserRefNums continue those that the user has used today."""

    def __init__(self, login: Login, sequencer: Sequencer, on_report: Callable[[], None]) -> None:
        super().__init__(login, sequencer, on_report)
        self._last_used: int | None = None
        """The UserRefNum before that of name 1; None until the first probe is answered."""
        self._sent_through = 0
        self._probes: dict[int, tuple[int, int]] = {}
        """By channel, which an answer repeats: the probe's number and the last name before it."""
        self._session = ""
        self._client = OuchClient(
            login.addresses,
            login.name,
            self._receive,
            password=login.password,
            first=soupbintcp.NEXT_MESSAGE,
            tls=login.tls,
            on_login=self._resend,
        )

    async def start(self) -> None:
        try:
            await self._client.start(LOGIN_S)
        except LoginRejected as error:
            raise self._refused("the login is not authorized") from error
        except TimeoutError as error:
            raise self._refused(self.last_words or "the gateway does not answer") from error

    async def stop(self) -> None:
        await self._client.stop()

    @property
    def last_words(self) -> str:
        return self._client.last_debug

    def _resend(self) -> None:
        self._session = self._session or self._client.session
        if self._session != self._client.session:  # a new day has new numbers
            self.failure = "a new trading day has started, and the replayed orders have expired"
            self._on_report()
            return
        # An earlier probe may have overtaken requests that the gateway has dropped.
        self._probes.clear()
        unanswered = list(self._sequencer.unanswered.values())
        if unanswered and unanswered[-1].name <= self._sent_through:  # not the other session's
            self.send(unanswered)

    def send(self, messages: Sequence[Message]) -> None:
        last_used = self._last_used
        assert last_used is not None, "a probe must be answered first"
        self._sent_through = messages[-1].name
        if last_used + self._sent_through > _HIGHEST_USER_REF_NUM:
            self.failure = f"{self.login.name} has no UserRefNums left today: choose another user"
        if not self.failure:
            self._write([self._message(message, last_used) for message in messages])

    def _write(self, messages: Sequence[ouch.InboundMessage]) -> None:
        packets = [soupbintcp.encode_unsequenced_data(ouch50.encode(each)) for each in messages]
        self._client.send_packets(b"".join(packets))

    @staticmethod
    def _message(message: Message, last_used: int) -> ouch.InboundMessage:
        name, original, request = message
        name, original, action = last_used + name, last_used + original, request.action
        if action is Action.CANCEL or action is Action.REDUCE:
            return ouch.CancelOrder(original, request.quantity)
        if action is Action.REPLACE:
            terms = (request.quantity, request.price)
            return ouch.ReplaceOrder(original, name, *terms, "0", "Y", "N", "play")
        side, lasts = "B" if request.is_buy else "S", "3" if action is Action.TAKE else "0"
        order = (side, request.quantity, request.symbol, request.price, lasts)
        if request.is_post_only:
            display = "N" if request.hidden_price else "Y"
            post_only = Appendage(post_only=ouch50_codes.PostOnly.POST_ONLY)
            return ouch.EnterOrder(name, *order, display, "A", "N", "N", "play", post_only)
        return ouch.EnterOrder(name, *order, "Y", "A", "N", "N", "play")

    def probe(self) -> None:
        self.probes_sent += 1
        channel = 0 if self._last_used is None else self.probes_sent % 255 + 1
        self._probes[channel] = (self.probes_sent, self._sent_through)
        self._write([ouch.AccountQuery(Appendage(user_ref_idx=channel or None))])

    def _receive(self, number: int, data: bytes) -> None:
        message, sequencer = ouch50.decode_outbound(data), self._sequencer
        last_used = self._last_used
        if isinstance(message, ouch.AccountQueryResponse):
            self._probed(message)
        elif last_used is None or isinstance(message, ouch.SystemEvent):
            return
        elif message.appendage.user_ref_idx:
            return  # an order of another client, on another channel
        elif isinstance(message, ouch.OrderReplaced):
            sequencer.changed(self._name(message.orig_user_ref_num))
        elif isinstance(message, ouch.OrderAccepted):
            sequencer.accepted(self._name(message.user_ref_num))
        elif isinstance(message, ouch.OrderCanceled):
            is_answer = message.reason == ouch50_codes.CancelReason.USER
            (sequencer.changed if is_answer else sequencer.ended)(self._name(message.user_ref_num))
        elif isinstance(message, ouch.OrderExecuted):
            name = self._name(message.user_ref_num)
            sequencer.executed(name, message.quantity, message.match_number)
        elif isinstance(message, ouch.Rejected):
            text = f"{_OUCH_REASONS.get(message.reason, 'reason')} (0x{message.reason:04X})"
            is_of_band = message.reason == ouch50_codes.RejectReason.FAT_FINGER
            sequencer.rejected(self._name(message.user_ref_num), text, is_of_band=is_of_band)
        self._on_report()

    def _name(self, user_ref_num: int) -> int:
        """0 or less for an order from before this play."""
        return user_ref_num - (self._last_used or 0)

    def _probed(self, answer: ouch.AccountQueryResponse) -> None:
        probe = self._probes.pop(answer.appendage.user_ref_idx or 0, None)
        if probe is None:
            return
        if self._last_used is None:
            self._last_used = answer.next_user_ref_num - 1
        self.probes_answered = max(self.probes_answered, probe[0])
        self._sequencer.passed(probe[1])
