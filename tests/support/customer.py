"""A customer with a passkey and a phone, whom tests follow through a recovery."""

import asyncio

from replicated_exchange.harness.local import wait_for
from replicated_exchange.harness.software_passkey import SoftwarePasskey
from support.signup_lab import PASSWORD

PAGE = "https://trade.example.com"
WITH_PASSKEYS = {"web.public_url": f'"{PAGE}"', "login.passkeys": "true"}


class Customer:
    """`web` is the WebLab of the site that serves the page now."""

    def __init__(self, web, inbox, pushes, address):
        self.web, self.address, self.password = web, address, PASSWORD
        self._inbox, self._pushes = inbox, pushes
        self._cookie, self._passkey = "", SoftwarePasskey(PAGE)

    async def ask(self, method, path, body=None):
        headers = {"Cookie": self._cookie, "Origin": PAGE, "Host": PAGE.partition("://")[2]}
        reply = await self.web.ask(None, method, path, body, headers=headers)
        self._cookie = reply.headers.get("Set-Cookie", self._cookie).partition(";")[0]
        return reply

    async def post(self, path, **body):
        reply = await self.ask("POST", path, body)
        assert reply.status < 300, (path, reply.body)
        return reply.body

    async def sign_up(self):
        await self.post("/v1/signup", email=self.address)
        token = await self._inbox.token(self.address)
        user = await self.post("/v1/signup/confirm", token=token, password=self.password)
        self.name, self.account = user["user"], user["account"]
        await self._inbox.next_mail(self.address, "Welcome")

    async def equip(self):
        """Add a passkey, and the phone as a destination."""
        credential = self._passkey.create(await self.post("/v1/passkeys/enrolment"))
        await self.post("/v1/passkeys", credential=credential, label="phone")
        made = self._pushes.subscribe((await self.ask("GET", "/v1/notifications")).body["pushKey"])
        device = {"channel": "PUSH", "address": made["endpoint"], "keys": made["keys"]}
        await self.post("/v1/notifications/destinations", **device)

    async def signed(self):
        return self._passkey.get(await self.post("/v1/login/challenge"))

    async def goes_on(self, seller):
        """Reset the password, log in in both ways, resume the phone that the reset has paused, and
        get the push of a fill against `seller`."""
        await asyncio.sleep(2)  # a restore voids the challenges of its second
        await self.post("/v1/password-reset", email=self.address)
        token = await self._inbox.token(self.address, "Reset your password")
        self.password += "!"
        new = {"password": self.password}
        await self.post(
            "/v1/password-reset/confirm", token=token, passkey=await self.signed(), **new
        )
        await self.post("/v1/login", user=self.address, passkey=await self.signed(), **new)
        user = await self.post("/v1/login/passkey", passkey=await self.signed())
        assert user["account"] == self.account
        for each in (await self.ask("GET", "/v1/notifications")).body["destinations"]:
            assert each["status"] == ("PAUSED" if each["channel"] == "PUSH" else "ACTIVE"), each
            path = f"/v1/notifications/destinations/{each['destinationId']}"
            assert (await self.ask("PATCH", path, {"status": "ACTIVE"})).status == 200
        self._pushes.messages.clear()
        order = {"symbol": "AAPL", "quantity": 1, "price": "100"}
        sold = await self.web.ask(seller, "POST", "/v1/orders", order | {"side": "SELL"})
        assert sold.status == 201, sold.body
        await self.post("/v1/orders", **order, side="BUY")
        assert self.account in (await self._pushes.gets("Fill"))["message"]

    async def cannot_sign_up_again(self):
        await self.post("/v1/signup", email=self.address)
        await self._inbox.next_mail(self.address, "You already have an account")

    async def moves_to(self, web):
        """Wait until that site serves sign-up."""
        self.web = web

        async def serves():
            body = {"email": "nobody@example.test"}
            return (
                await web.listens()
                and (await self.ask("POST", "/v1/password-reset", body))[0] == 202
            )

        await wait_for(serves, "the site serves customers", 60, poll_s=0.5)
