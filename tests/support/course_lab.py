"""An exchange with sign-up, and the operations page of a teacher."""

from __future__ import annotations

from contextlib import asynccontextmanager

from support.operations_lab import ADDRESS, PEOPLE, OperationsLab
from support.signup_lab import signup_lab

ORDER = {"symbol": "AAPL", "side": "BUY", "type": "LIMIT", "quantity": 1, "price": "99.00"}
AT = "/v1/signups"


@asynccontextmanager
async def course(folder, changes=None, **more):
    async with signup_lab(folder, ADDRESS | (changes or {}), host="localhost", **more) as site:
        passwords = {
            name: (await site.web.verb("users", "add", name, "--role", role))["password"]
            for name, role in PEOPLE.items()
        }
        await site.exchange.settle()
        yield site, OperationsLab(site.web, passwords)


async def new_code(desk, uses=70):
    terms = {"uses": uses, "ranking": True, "note": "May", "reason": "a course"}
    made = await desk.ask("olga", "POST", f"{AT}/codes", terms)
    assert made.status == 200, made.body
    return made.body
