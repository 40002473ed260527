"""A FIX client of any version that starts at 1, and lets a test decide what it answers."""

import asyncio
import contextlib

from replicated_exchange.clients.fix_client import new_order_single
from replicated_exchange.cluster.machine import system
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.protocols.fix import (
    FixDecoder,
    FixEncoder,
    encode_body,
    format_utc_timestamp,
)
from replicated_exchange.protocols.fix_dictionary import VERSIONS


class ResettingClient:
    """One connection. Unless it `answers`, it confirms neither a TestRequest nor a Logout."""

    def __init__(self, comp_id, version="FIX.4.4", *, answers=True):
        self.messages, self.next_out, self.answers = [], 1, answers
        self._dictionary = VERSIONS[version]
        self._encoder = FixEncoder(self._dictionary.begin_string, comp_id, "EXCH")

    async def log_on(self, address, *fields, resets=True):
        """Returns when the gateway has answered with a Logon or a Logout."""
        async with asyncio.timeout(scaled(60)):
            while True:
                with contextlib.suppress(OSError):
                    reader, self._writer = await asyncio.open_connection(*address)
                    break
                await asyncio.sleep(0.05)
        self._reading = asyncio.create_task(self._read(reader))
        version = [(1137, number)] if (number := self._dictionary.appl_ver_id) else []
        self.send("A", (98, 0), (108, 3600), *[(141, "Y")] * resets, *version, *fields)
        await self.until(lambda: self.messages)
        return self

    async def _read(self, reader):
        decoder = FixDecoder()
        with contextlib.suppress(OSError), contextlib.closing(self._writer):
            while data := await reader.read(1 << 16):
                for message in decoder.feed(data):
                    self.messages.append(message)
                    if self.answers and message.msg_type == "1":
                        self.send("0", (112, message.get(112)))
                    elif self.answers and message.msg_type == "5":
                        self.send("5")

    def send(self, msg_type, *fields):
        now = format_utc_timestamp(system.time_ns())
        self._writer.write(self._encoder.encode(msg_type, encode_body(fields), self.next_out, now))
        self.next_out += 1

    async def order(self, name, side, quantity, price="100"):
        """Returns when the order is accepted."""
        self.send("D", (21, 1), *new_order_single(name, "AAPL", side, quantity, price))
        await self.until(lambda: any(each.get(11) == name for each in self.reports))

    async def until(self, fact):
        async with asyncio.timeout(scaled(15)):
            while not fact():
                assert not self._reading.done(), f"the connection has ended after {self.messages}"
                await asyncio.sleep(0.01)

    async def everything(self):
        """Wait for all that the gateway has to send. Returns what each report says."""
        request = f"all-{self.next_out}"
        self.send("1", (112, request))
        await self.until(lambda: any(each.get(112) == request for each in self.messages))
        await asyncio.sleep(0.1)  # the gateway gets the answers to its own requests
        numbers = [int(each.get(34)) for each in self.messages]
        assert numbers == list(range(1, len(numbers) + 1))
        assert {each.begin_string for each in self.messages} == {self._dictionary.begin_string}
        for each in self.messages:
            assert self._dictionary.name != "FIX.4.2" or each.get(150) != "F"
        return [(each.get(11), each.get(39), each.get(14), each.get(97)) for each in self.reports]

    @property
    def reports(self):
        return [each for each in self.messages if each.msg_type == "8"]

    @property
    def exec_ids(self):
        return [each.get(17) for each in self.reports]

    @property
    def news(self):
        return [each.get(148) for each in self.messages if each.msg_type == "B"]

    async def drop(self):
        """Break the connection without a Logout."""
        self._writer.transport.abort()
        await self._reading
        await asyncio.sleep(0.1)
