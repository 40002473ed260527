"""A small FIX engine that follows a certification, and can have one planted flaw."""

from __future__ import annotations

import asyncio
import contextlib

from examples.certify_follower import Follower
from replicated_exchange.cluster.machine import system
from replicated_exchange.protocols.fix import FixDecoder, encode, format_utc_timestamp

ADMIN = "012345A"


class Engine:
    """`async with Engine(...)` runs it. Without a `flaw` it is honest."""

    def __init__(self, address, flaw="", *, version="FIX.4.4", heartbeat_s=2, reconnect_s=0.2):
        self.address, self.flaw, self.version = address, flaw, version
        self.heartbeat_s, self.reconnect_s = heartbeat_s, reconnect_s
        self.follower = Follower()
        self.edit = lambda msg_type, fields: fields
        """Changes a request before it is sent; None drops it."""
        self.next_in, self.sent = 1, []
        self._unanswered = None

    async def __aenter__(self):
        self._task = asyncio.create_task(self._run())
        return self

    async def __aexit__(self, *_):
        self._task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await self._task

    async def _run(self):
        while True:
            reader, self._writer = await asyncio.open_connection(*self.address)
            with contextlib.closing(self._writer), contextlib.suppress(ConnectionError):
                await self._serve(reader)
            await asyncio.sleep(self.reconnect_s)

    async def _serve(self, reader):
        decoder, self._early, self._is_testing = FixDecoder(), {}, False
        logon = [(98, 0), (108, self.heartbeat_s)] + [(1137, 9)] * (self.version == "FIXT.1.1")
        self.send("A", logon)
        heard_s = system.monotonic()
        while True:
            with contextlib.suppress(TimeoutError):
                data = await asyncio.wait_for(reader.read(1 << 16), self.heartbeat_s / 5)
                if not data:
                    return
                heard_s, self._is_testing = system.monotonic(), False
                for message in decoder.feed(data):
                    self._receive(dict(message.fields))
            self._on_time(system.monotonic() - heard_s)

    def _on_time(self, silent_s):
        if silent_s > 1.5 * self.heartbeat_s and self.flaw != "waits forever":
            if not self._is_testing:
                self.send("1", [(112, "ping")])
            elif silent_s > 2.5 * self.heartbeat_s:
                raise ConnectionError
            self._is_testing = True
        if self.flaw == "is impatient" and self._unanswered and system.monotonic() > self._due_s:
            self.send("D", [(11, f"again-{len(self.sent)}"), *self._unanswered[1:]])
            self._unanswered = None
        if system.monotonic() - self._sent_s >= self.heartbeat_s:
            self.send("0", [])

    def send(self, msg_type, fields):
        self.sent.append((msg_type, fields, format_utc_timestamp(system.time_ns())))
        self._write(msg_type, fields, len(self.sent))

    def _write(self, msg_type, fields, seq, first_sent=None):
        self._sent_s = system.monotonic()
        header = {"begin_string": self.version, "sender": "CLIENT1", "target": "EXCH", "seq": seq}
        header |= {"poss_dup": bool(first_sent), "orig_sending_time": first_sent}
        now = format_utc_timestamp(system.time_ns())
        self._writer.write(encode(msg_type, fields, sending_time=now, **header))

    def _receive(self, fields):
        seq = int(fields[34])
        if fields[35] == "5":
            raise ConnectionError
        if seq > self.next_in and self.flaw == "ignores gaps":
            self.next_in = seq
        if seq < self.next_in:
            if self.flaw == "counts a duplicate twice" and fields[35] == "8":
                self._count_again(fields)
            return
        if seq > self.next_in and not self._early:
            self.send("2", [(7, self.next_in), (16, 0)])
        self._early.setdefault(seq, fields)
        while waiting := [each for each in self._early if each <= self.next_in]:
            fields = self._early.pop(min(waiting))
            self.next_in = max(self.next_in, int(fields.get(36, 0)), int(fields[34]) + 1)
            self._process(fields)

    def _count_again(self, report):
        self.follower.filled[report[11]] += int(report.get(32, 0))

    def _process(self, fields):
        msg_type = fields[35]
        if msg_type == "8":
            self._unanswered = None
        if msg_type == "1":
            self.send(
                "0", [(112, "other" if self.flaw == "has its own TestReqID" else fields[112])]
            )
        elif msg_type == "2":
            self._resend(int(fields[7]), int(fields[16]))
        elif msg_type == "B" and self.flaw == "rejects News":
            self.send("j", [(45, fields[34]), (372, "B"), (380, 3)])
        elif msg_type == "9" and self.flaw == "takes a cancel as done":
            self.follower.open_shares[fields[41]] = 0
        elif fields.get(97) == "Y" and self.flaw == "counts a PossResend twice":
            self._count_again(fields)
        elif fields.get(39) in ("4", "8") and self.flaw == "keeps dead orders":
            return
        if msg_type not in ADMIN and (request := self.follower.take(fields)):
            self._request(*request)

    def _request(self, msg_type, fields):
        now = format_utc_timestamp(system.time_ns())
        fields = self.edit(msg_type, dict(fields) | {60: now})
        if fields is not None:
            self.send(msg_type, [*fields.items()])
            if msg_type == "D":
                self._unanswered, self._due_s = [*fields.items()], system.monotonic() + 1

    def _resend(self, first, last):
        for seq, (msg_type, fields, sent) in enumerate(self.sent[first - 1 : last], first):
            if msg_type in ADMIN or self.flaw == "fills all gaps":
                self._write("4", [(123, "Y"), (36, seq + 1)], seq, sent)
            else:
                is_marked = self.flaw != "omits PossDupFlag"
                self._write(msg_type, fields, seq, sent if is_marked else None)
