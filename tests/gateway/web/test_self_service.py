"""Customers manage their keys, their address and their account, at two gateways with TLS."""

from __future__ import annotations

import asyncio

import pytest
from support.embedded import entered
from support.signup_lab import PASSWORD, signup_lab
from support.web_lab import TWO_GATEWAYS, Key

from replicated_exchange.exchange.commands.users import signup
from replicated_exchange.gateway.login import factor_routes
from replicated_exchange.harness.local import wait_for
from replicated_exchange.oms.commands import CommandKind

pytestmark = pytest.mark.embedded

SETTINGS = TWO_GATEWAYS | {"login.key_days": "90", "clearing.settled_cash": "true"}
EMAIL, RESET, CLOSE = (f"/v1/customer/{each}" for each in ("email", "reset", "close"))
HISTORY = "/v2/account/portfolio/history?period=1D&pnl_reset=no_reset&intraday_reporting=continuous"


@pytest.fixture(scope="module")
def site(tmp_path_factory, embedded_loop):
    lab = signup_lab(tmp_path_factory.mktemp("s"), SETTINGS, tls=True)
    with entered(embedded_loop, lab) as started:
        yield started


class Person:
    def __init__(self, site, user, headers):
        self.site, self.headers = site, headers
        self.name, self.account = user["user"], user["account"]

    async def ask(self, method, path, body=None, status=200, gateway=1):
        reply = await self.site.web.ask(
            None, method, path, body, headers=self.headers, gateway=gateway
        )
        assert reply.status == status, reply.body
        if cookie := reply.headers.get("Set-Cookie"):
            self.headers = self.headers | {"Cookie": cookie.partition(";")[0]}
        return reply.body

    async def refusal(self, status, path, **body):
        return (await self.ask("POST", path, body, status))["detail"]

    async def key(self, **body):
        made = await self.ask("POST", "/v1/keys", body, 201)
        return Key(self.name, made["keyId"], made["secret"], "")

    async def order(self, side, quantity, price, partner=None):
        order = {"symbol": "AAPL", "quantity": quantity, "price": price}
        if partner:
            other = order | {"side": "SELL" if side == "BUY" else "BUY"}
            assert (await self.site.web.ask(partner, "POST", "/v1/orders", other)).status == 201
        await self.ask("POST", "/v1/orders", order | {"side": side}, 201)

    async def destinations(self):
        return [
            each["address"] for each in (await self.ask("GET", "/v1/notifications"))["destinations"]
        ]


async def person(site, address, **more):
    found = Person(site, *await site.customer(address, **more))
    await site.inbox.next_mail(address, "Welcome")
    return found


async def test_keys_are_made_listed_and_revoked_only_by_their_owner(site):
    ann, bob = await person(site, "ann@a.test"), await person(site, "bob@a.test")
    assert "at most 90" in await ann.refusal(422, "/v1/keys", days=91)
    key = await ann.key()
    await site.inbox.next_mail("ann@a.test", "An API key was made")
    (listed,) = (await ann.ask("GET", "/v1/keys"))["keys"]
    me = await site.web.ask(key, "GET", "/v1/me", gateway=2)
    assert listed == {"keyId": key.key_id, "expires": me.body["expires"] or "an end"}
    await bob.ask("DELETE", f"/v1/keys/{key.key_id}", status=404)
    await ann.ask("DELETE", f"/v1/keys/{key.key_id}", status=204)
    assert (await site.web.ask(key, "GET", "/v1/me")).status == 401
    for _ in range(10):
        await ann.key()
    assert "revoke one first" in await ann.refusal(409, "/v1/keys")


async def test_a_key_right_after_the_sign_up_is_reported(site):
    new = Person(site, *await site.customer("new@a.test"))
    key = await new.key()
    await site.inbox.next_mail("new@a.test", "An API key was made")
    assert (await new.ask("GET", "/v1/customer"))["email"] == "new@a.test"
    assert (await site.web.ask(key, "GET", "/v1/customer")).body["email"] is None
    assert (await site.post("/v1/login", user=" new@a.test ", password=PASSWORD)).status == 200


async def test_mails_about_access_wait_for_the_post_trade_process(site):
    joe = await person(site, "joe@a.test")
    await site.post("/v1/password-reset", email="joe@a.test")
    token = await site.inbox.token("joe@a.test", "Reset your password")
    await site.exchange.kill("posttrade")
    try:
        await joe.key()
        await joe.ask("POST", CLOSE, {"account": joe.account})
        reset = await site.post("/v1/password-reset/confirm", token=token, password="other horse 7")
        assert reset.status == 204
    finally:
        site.exchange.spawn("posttrade")
    for subject in ("An API key was made", "Your account at", "Your password at"):
        await site.inbox.next_mail("joe@a.test", subject)


async def test_a_user_of_a_member_makes_no_key(site):
    user = await site.web.add_user("clerk")
    login = await site.post("/v1/login", user="clerk", password=user.password)
    cookie = login.headers["Set-Cookie"].partition(";")[0]
    clerk = Person(site, login.body, {"Cookie": cookie, "Origin": site.url})
    assert "ask the exchange's operator" in await clerk.refusal(409, "/v1/keys")
    assert "by a sign-up" in await clerk.refusal(409, CLOSE, account="ACC1")


async def test_neither_a_key_nor_an_old_login_is_enough(site, monkeypatch):
    cyd = await person(site, "cyd@a.test")
    key = await cyd.key()
    grant = {"grant_type": "client_credentials", "client_id": key[1], "client_secret": key.secret}
    token = (await site.web.ask(None, "POST", "/oauth2/token", data=grant)).body["access_token"]
    monkeypatch.setattr(factor_routes, "PENDING_S", 0)
    assert (await site.web.ask(key, "POST", RESET, {"number": 1})).status == 403
    for path, body, status in (
        ("/v1/keys", {}, 201),
        (EMAIL, {"email": "cyd@b.test"}, 202),
        (CLOSE, {"account": cyd.account}, 200),
    ):
        proven = body | {"password": PASSWORD}
        for headers in (key.headers, {"Authorization": f"Bearer {token}"}):
            assert (await site.web.ask(None, "POST", path, proven, headers=headers)).status == 403
        assert "needs a fresh login" in await cyd.refusal(403, path, **body)
        await cyd.ask("POST", path, proven, status)
    assert (await site.web.ask(key, "GET", "/v1/me")).status == 401
    assert "is closed" in await cyd.refusal(409, "/v1/keys", password=PASSWORD)


async def test_mail_follows_a_new_address(site):
    dan, eve = await person(site, "dan@a.test"), await person(site, "eve@a.test")

    async def link(address):
        await dan.ask("POST", EMAIL, {"email": address}, 202)
        return await site.inbox.token(address, "Confirm your new address")

    assert "not valid" in await dan.refusal(422, EMAIL, email="dan")
    assert "present address" in await dan.refusal(422, EMAIL, email="DAN@a.test")
    confirm, taken, token = f"{EMAIL}/confirm", await link("eve+1@a.test"), await link("dan@b.test")
    assert "has an account" in await dan.refusal(409, confirm, token=taken)
    assert "another user" in await eve.refusal(403, confirm, token=token)
    assert await dan.destinations() == ["dan@a.test"]

    async def has_moved(old, new):
        await site.inbox.next_mail(old, "Your address at")
        await site.inbox.next_mail(new, "This is your new address")
        assert await dan.destinations() == [new]
        for address, status in ((old, 401), (new, 200)):
            assert (await site.post("/v1/login", user=address, password=PASSWORD)).status == status

    await dan.ask("POST", confirm, {"token": token}, gateway=2)
    await has_moved("dan@a.test", "dan@b.test")
    await site.post("/v1/signup", email="dan@b.test")
    mail = await site.inbox.next_mail("dan@b.test", "You already have an account")
    assert "type the current address" in " ".join(mail.get_content().split())
    assert "has been used" in await dan.refusal(410, confirm, token=token)
    await site.exchange.verb("users", "signup", "address", dan.name, "Dan@c.test")
    await has_moved("dan@b.test", "dan@c.test")


async def test_a_closed_account_keeps_its_mailbox(site):
    ida = await person(site, "ida@a.test")
    await ida.ask("POST", EMAIL, {"email": "ida@b.test"}, 202)
    token = await site.inbox.token("ida@b.test", "Confirm your new address")
    closed = await ida.ask("POST", CLOSE, {"account": ida.account})
    assert "is closed" in closed["refusals"]["email"]
    assert "is closed" in await ida.refusal(409, EMAIL, email="ida@c.test")
    assert "is closed" in await ida.refusal(409, f"{EMAIL}/confirm", token=token)
    assert await ida.destinations() == ["ida@a.test"]
    await site.post("/v1/signup", email="ida@a.test")
    await site.inbox.next_mail("ida@a.test", "You already have an account")
    await site.exchange.verb("users", "signup", "address", ida.name, "ida@d.test")
    await site.inbox.next_mail("ida@d.test", "This is your new address")


async def test_mail_moves_although_nobody_reports_the_change(site, monkeypatch):
    """That is also the case after a second operator's approval."""
    fay, steps = await person(site, "fay@a.test"), [signup._announce_move]
    monkeypatch.setattr(signup, "_announce_move", lambda *its: steps.pop()(*its) if steps else "")
    await site.exchange.verb("users", "signup", "address", fay.name, "fay@b.test")
    await site.inbox.next_mail("fay@a.test", "Your address at")
    assert await fay.destinations() == ["fay@b.test"]


async def test_a_reset_and_a_closing_with_unsettled_trades_keep_the_books(site):
    verb, dealer = site.exchange.verb, await site.web.add_user("dealer", "ACC2")
    await verb("accounts", "deposit", "ACC2", "50000")
    await site.web.act((CommandKind.ADJUST_POSITIONS, (("ACC2", "AAPL", 500, 0),)))
    (code,) = (await verb("users", "signup", "invite", "--uses", 2, "--ranking"))["invitations"]
    gus, hal = [await person(site, f"{x}@a.test", invitation=code["code"]) for x in ("gus", "hal")]

    async def settle():
        for words in ("market end-day", "clearing settle", "clearing check", "market open"):
            await verb(*words.split())

    await hal.order("BUY", 50, "100", dealer)
    await settle()
    await gus.order("BUY", 50, "100", dealer)
    for each in (gus, hal):
        await each.order("SELL", 20, "98", dealer)
        await each.order("SELL", 5, "105")
    assert "does not allow resets" in await gus.refusal(409, RESET, number=1)
    await verb("users", "signup", "resets", 2)
    assert "must be 1" in await gus.refusal(422, RESET, number=2)

    async def has_lost():
        return (await gus.ask("GET", "/v1/ranking"))["own"]["result"] == "-100.00"

    await wait_for(has_lost, "all 50 shares count at 98.00", 30)
    copies = await asyncio.gather(
        *(gus.ask("POST", RESET, {"number": 1}, gateway=n) for n in (1, 2))
    )
    assert [len(each["resets"]) for each in copies] == [1, 1]
    own = (await gus.ask("GET", "/v1/ranking"))["own"]
    assert (own["result"], own["value"], own["resets"]) == ("0.00", "10000.00", 1)
    history = await gus.ask("GET", HISTORY)
    assert (history["equity"][-1], history["profit_loss"][-1]) == (10_000, -100)
    assert history["profit_loss_pct"][-1] == -100 / 10_100  # the reset has added 100.00

    erase = "compliance", "erase-person", "--yes"
    assert "1 open order" in await site.exchange.refusal(*erase, "--user", hal.name)
    await verb("risk", "set-mark", "AAPL", "97.96")  # no trade has this price
    await verb("accounts", "close", hal.account, "--yes")
    history = await hal.ask("GET", HISTORY)
    assert (history["equity"][-1], history["profit_loss"][-1]) == (0, -101.20)
    assert (await gus.ask("GET", "/v1/ranking"))["total"] == 1
    await verb(*erase, "--user", hal.name)
    await settle()
    await verb(*erase, "--account", hal.account)  # it needs empty books
    assert (await verb("clearing", "fails"))["fails"] == []
    held = await gus.ask("GET", "/v1/portfolio")
    assert (held["buyingPower"], held["withdrawable"], held["holdings"]) == ("10000.00", "0.00", [])


@pytest.mark.embedded(start="2027-03-01T10:00:00-05:00")
async def test_an_unpaid_dividend_is_a_part_of_the_new_cash_and_makes_no_debt(tmp_path):
    async with signup_lab(tmp_path, {"clearing.settled_cash": "true"}) as site:
        dealer = await site.web.add_user("dealer", "ACC2")
        await site.web.act((CommandKind.ADJUST_POSITIONS, (("ACC2", "AAPL", 500, 0),)))
        kim, lou = await person(site, "kim@a.test"), await person(site, "lou@a.test")

        async def run(*lines):
            return [await site.exchange.verb(*each.split()) for each in lines][-1]

        for each in (kim, lou):
            await each.order("BUY", 50, "100", dealer)
        await run(
            "users signup resets 1",
            "clearing announce AAPL --record-date 2027-03-02 --payment-date 2027-03-04",
            *("market end-day", "instruments dividend AAPL 1.00"),
        )
        await kim.ask("POST", RESET, {"number": 1})
        await lou.ask("POST", CLOSE, {"account": lou.account})
        assert (await kim.ask("GET", "/v1/portfolio"))["buyingPower"] == "9950.00"
        for _ in range(4):
            await run("clearing settle --force", "market open", "market end-day")
            assert (await run("clearing check", "clearing debts"))["debts"] == []
        assert (await kim.ask("GET", "/v1/portfolio"))["buyingPower"] == "10000.00"
        assert (await lou.ask("GET", "/v1/portfolio"))["settledCash"] == "0.00"
