"""The webhook through which a provider reports KYC results, signed as Standard Webhooks specifies.

The gateway checks the signature and its age. The nodes ignore replays and outdated results, at
every gateway and after a restart. Only account, state, time and id reach the log. A sender repeats
each delivery that gets no 2xx, so only those get an error that a repetition or a person must mend.
"""

from __future__ import annotations

import asyncio
import hashlib
import re
from codecs import BOM_UTF8
from pathlib import Path
from typing import Annotated, Final, Literal

from msgspec import Meta, Struct

from replicated_exchange.cluster.client import ClientRefused, ClusterClient, EventBatch, QueueFull
from replicated_exchange.cluster.machine import system
from replicated_exchange.gateway.http.amounts import parse_time
from replicated_exchange.gateway.http.decoding import json_decoder
from replicated_exchange.gateway.http.endpoint import Access, Call, Route
from replicated_exchange.gateway.http.errors import ApiError, Code
from replicated_exchange.gateway.http.user_directory import CONFIRMATION_S
from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import CommandKind, ReportKyc
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.events.kyc import (
    ADVERSE_STATES,
    LONGEST_ACCOUNT,
    LONGEST_DELIVERY_ID,
    KycRefusal,
    KycReportAnswered,
    KycState,
)
from replicated_exchange.oms.events.users import TO_WEB_GATEWAYS
from replicated_exchange.protocols.standard_webhooks import is_signed, key_of

SECRET_BYTES_MIN: Final = 24
_SECRET_FILE_BYTES_MAX: Final = 4_096
_TYPE: Final = "kyc.updated"
_HAS_ZONE: Final = re.compile(r"[Tt].+(Z|[+-][0-9]{2}(:?[0-9]{2})?)\Z")
"""A local time, read as UTC, would be hours old. Its result would be dropped as outdated."""
_UNPRINTABLE: Final = re.compile("[^ -~]")
_LAST_NS: Final = 2**63 - 1
_ANSWERED: Final = int(EventKind.KYC_REPORT_ANSWERED)
_REFUSALS: Final[dict[int, tuple[Code, str]]] = {
    KycRefusal.NO_PROVIDER: (
        Code.EXCHANGE_AWAY,
        "the exchange does not accept KYC results yet: an operator must run `exchange config "
        "apply`",
    ),
    KycRefusal.UNKNOWN_ACCOUNT: (Code.NOT_FOUND, "the exchange has no such account"),
    KycRefusal.INVALID: (Code.INVALID_FIELD, "timestamp is in the future: check your clock"),
}
_BEFORE_RULES_6: Final = (
    "the exchange takes this finding after `exchange cluster upgrade --finish`: send it again"
)

logger = system.logger(__name__)


class KycResult(Struct):
    """The state that the provider has found. Further fields are ignored, and stored nowhere."""

    account: Annotated[str, Meta(min_length=1)]
    status: Literal[
        "SUBMITTED", "ACTION_REQUIRED", "APPROVAL_PENDING", "ACTIVE", "REJECTED", "AML_REVIEW"
    ]


class _Message(Struct):
    type: str


class KycDelivery(Struct):
    """`timestamp` is the RFC 3339 time of the result, and stays the same in each attempt. The
    request needs the headers webhook-id, webhook-timestamp and webhook-signature. A message of
    another `type` is ignored."""

    type: Literal["kyc.updated"]
    data: KycResult
    timestamp: str = ""


def read_secrets(path: Path) -> list[bytes]:
    """The keys in a file. Raises ValueError with a sentence that has none of them."""
    try:
        with path.open("rb") as file:
            lines = file.read(_SECRET_FILE_BYTES_MAX).removeprefix(BOM_UTF8).split()
    except OSError as error:
        raise ValueError(f"{path} cannot be read: {error.strerror}") from error
    try:
        keys = [key_of(line.decode()) for line in lines]
    except ValueError:
        keys = []
    if not keys or min(map(len, keys)) < SECRET_BYTES_MIN:
        raise ValueError(
            f"each line of {path} must be whsec_ and the base64 of at least {SECRET_BYTES_MIN} "
            "bytes: `exchange compliance kyc secret FILE` writes such a file"
        )
    return keys


def _short_id(message_id: str) -> str:
    """An id that is too long for the log keeps its start, and ends with its digest."""
    if len(message_id) <= LONGEST_DELIVERY_ID:
        return message_id
    digest = f"~{hashlib.sha256(message_id.encode()).hexdigest()}"
    return message_id[: LONGEST_DELIVERY_ID - len(digest)] + digest


def _report_in(delivery: KycDelivery, delivery_id: str) -> ReportKyc:
    """Raises ApiError. A finding passes with any time and any name, so that an officer sees it."""
    kyc_state, text = KycState[delivery.data.status], delivery.timestamp
    if (time_ns := parse_time(text)) and not _HAS_ZONE.search(text):
        time_ns = None
    if not time_ns and kyc_state not in ADVERSE_STATES:
        detail = "timestamp must be an RFC 3339 time with a zone, such as 2030-01-31T09:30:00Z"
        raise ApiError(Code.INVALID_FIELD, detail)
    return ReportKyc(
        CommandKind.REPORT_KYC,
        TO_WEB_GATEWAYS,
        report_id=system.token_hex(8),
        delivery_id=delivery_id,
        account=_UNPRINTABLE.sub("?", delivery.data.account[:LONGEST_ACCOUNT]),
        kyc_state=int(kyc_state),
        time_ns=min(time_ns or system.time_ns(), _LAST_NS),
    )


class KycWebhook:
    """The provider's route. The file of the secret is read for each delivery, so a new secret
    needs no restart."""

    def __init__(self, cluster: ClusterClient, secret_file: Path | None) -> None:
        self._cluster, self._secret_file = cluster, secret_file
        self._message, self._delivery = json_decoder(_Message), json_decoder(KycDelivery)
        self._awaited: dict[str, asyncio.Future[int]] = {}
        self._problem = ""

    def routes(self) -> list[Route]:
        """The routes of this file."""
        return [
            Route(
                *("POST", "/v1/kyc/webhook", self.deliver, "Report a KYC result, as the provider"),
                access=Access.PUBLIC,
                body=KycDelivery,
                status=204,
                is_signed=True,
            )
        ]

    def on_batch(self, batch: EventBatch) -> None:
        for _, event in batch.events if self._awaited else ():
            if event[0] == _ANSWERED:
                answer = wire.read(KycReportAnswered, event)
                awaited = self._awaited.get(answer.report_id)
                if awaited is not None and not awaited.done():
                    awaited.set_result(answer.refusal)

    async def deliver(self, call: Call) -> None:
        """POST /v1/kyc/webhook."""
        headers = call.request.headers
        if not is_signed(self._keys(), headers, call.body, system.client_time()):
            raise ApiError(Code.WRONG_SIGNATURE)
        delivery_id = _short_id(headers["webhook-id"])
        try:
            if self._message(call.body).type == _TYPE:
                await self._take(_report_in(self._delivery(call.body), delivery_id))
        except ApiError as error:  # its detail may quote the body
            logger.warning("KYC delivery %s has got status %d", delivery_id, error.status)
            raise

    async def _take(self, report: ReportKyc) -> None:
        refusal = await self._submit(report)
        if refusal in _REFUSALS:
            raise ApiError(*_REFUSALS[refusal])
        if report.kyc_state not in ADVERSE_STATES or refusal == KycRefusal.REPLAYED:
            return
        if refusal:
            raise ApiError(Code.DELIVERY_REFUSED, _BEFORE_RULES_6)
        logger.warning(  # more people read logs than may know the account
            "KYC delivery %s has a finding: `exchange audit list` names the account",
            report.delivery_id,
        )

    def _keys(self) -> list[bytes]:
        """Without a usable secret every signature is wrong. Only the gateway's log says why."""
        try:
            keys, problem = read_secrets(self._secret_file) if self._secret_file else [], ""
        except ValueError as error:
            keys, problem = [], str(error)
        if problem and problem != self._problem:
            logger.error("the KYC webhook refuses all deliveries: %s", problem)
        self._problem = problem
        return keys

    async def _submit(self, report: ReportKyc) -> int:
        self._awaited[report.report_id] = answer = asyncio.Future[int]()
        try:
            self._cluster.submit(report)
            async with asyncio.timeout(CONFIRMATION_S):
                return await answer
        except (QueueFull, ClientRefused) as error:
            raise ApiError(Code.EXCHANGE_AWAY, headers={"Retry-After": "1"}) from error
        except TimeoutError:
            detail = "the exchange has not confirmed the result: send the same delivery again"
            raise ApiError(Code.NOT_CONFIRMED, detail) from None
        finally:
            del self._awaited[report.report_id]
