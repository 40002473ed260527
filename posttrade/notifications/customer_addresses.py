"""Finds the mail addresses of customers. The nodes have only their digests, and the destinations
have the addresses themselves."""

from __future__ import annotations

import json
import sqlite3
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, NamedTuple

from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.oms.queries.cohorts import CUSTOMERS_PER_PAGE
from replicated_exchange.oms.state.signups import DIGEST_BYTES
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.gateway_port import Caller, PortRoute, Refusal
from replicated_exchange.posttrade.notifications.database import Database, address_key
from replicated_exchange.posttrade.notifications.letter_texts import LetterKind
from replicated_exchange.posttrade.reports.remote import CUSTOMERS_PATH
from replicated_exchange.protocols.mail_addresses import keyed_digest


class _Question(NamedTuple):
    """Asks for the address behind the digest of each user, and for the digest of `address`."""

    key_id: str
    digests: dict[str, str] = {}
    address: str = ""


def _question_in(body: bytes) -> _Question:
    with suppress(ValueError, TypeError, AttributeError):
        asked = _Question(**json.loads(body))
        texts = asked.key_id, asked.address, *asked.digests, *asked.digests.values()
        if all(map(str.isascii, texts)) and len(asked.digests) <= CUSTOMERS_PER_PAGE:
            return asked
    most = CUSTOMERS_PER_PAGE
    raise Refusal(
        400, f"the body is a JSON object with key_id, and address or up to {most} digests"
    )


def address_routes(database: Database) -> list[PortRoute]:
    async def read(work: Callable[[sqlite3.Connection], Any]) -> Any:
        try:
            return await database.run(work)
        except Unavailable as error:
            raise Refusal(503, "no mail address can be looked up now: try again") from error

    async def for_gateway(request: web.Request) -> web.Response:
        return web.json_response(await read(partial(_mailboxes, request.query.get("user", ""))))

    async def for_operator(request: web.Request) -> web.Response:
        """The answer has the form that posttrade/reports/remote.py reads."""
        asked = _question_in(await request.read())
        found = json.dumps([await read(partial(_answer, asked))])
        return web.Response(text=f"{found}\n{{}}\n", content_type="application/x-ndjson")

    return [
        PortRoute(Caller.WEB_GATEWAY, web.get("/mailboxes", for_gateway)),
        PortRoute(Caller.OPERATOR, web.post(f"{CUSTOMERS_PATH}addresses", for_operator)),
    ]


def _mailboxes(user: str, db: sqlite3.Connection) -> list[str]:
    """A sign-up has its destination only a moment after its confirmation."""
    query = (
        "SELECT lower(address) FROM destinations WHERE (user, channel) = (?1, 'MAIL') "
        "UNION SELECT address FROM letters WHERE user = ?1 AND kind IN (?2, ?3)"
    )
    values = user, LetterKind.CONFIRM, LetterKind.CONFIRMED
    return [address for (address,) in db.execute(query, values)]


def _answer(asked: _Question, db: sqlite3.Connection) -> dict[str, Any]:
    """A customer's other destinations stay private, and cannot pass for the confirmed address."""
    key = address_key(db, asked.key_id)

    def digest_of(address: str) -> str:
        return keyed_digest(address, key)[:DIGEST_BYTES].hex()

    addresses = {
        user: address
        for user, digest in asked.digests.items()
        for address in _mailboxes(user, db)
        if digest_of(address) == digest
    }
    return {"addresses": addresses, "digest": digest_of(asked.address) if key else ""}
