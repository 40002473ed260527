"""Compares the folder of a release from 0.3 on with the last answers in its expected.json."""

from __future__ import annotations

import asyncio
import gzip
import json
import sqlite3
from base64 import b32decode
from collections import Counter
from collections.abc import AsyncIterator, Container
from contextlib import AsyncExitStack, asynccontextmanager, closing
from hashlib import sha256
from pathlib import Path
from typing import Any
from unittest import mock

from click.testing import CliRunner
from release_lab import (
    SECOND_NS,
    ExchangeAtDate,
    FixMember,
    assert_keeps,
    on_free_ports,
)
from support.embedded import (
    started,
)
from support.signup_lab import Inbox
from support.web_lab import Key, WebLab

from replicated_exchange import native
from replicated_exchange.cluster.codec import batch_payload
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.replication.replica import Replica
from replicated_exchange.cluster.server.http_library import aiohttp, web
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.storage.replay import recover
from replicated_exchange.embedded.host import Host
from replicated_exchange.exchange.cli import cli
from replicated_exchange.exchange.connections.http_client import get_json
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.gateway.login.codes import code_at
from replicated_exchange.harness.capture import capture_of
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import wait_for
from replicated_exchange.marketdata.feed import ItchFeed
from replicated_exchange.oms.events.schema import as_json
from replicated_exchange.oms.state.users import STEP_S
from replicated_exchange.protocols.standard_webhooks import is_signed, key_of

LATER_NS = 2 * 3_600 * SECOND_NS
"""From the kill to the start, on the same day. The waiting notification is due by then."""
WEBHOOK_HOST = "http://127.0.0.1:29900"
MAIL_SERVER = "127.0.0.1:29925"
STORE = "data/store/store.db"


def output_of(*words: object) -> str:
    """Run a verb in this process."""
    done = CliRunner().invoke(cli, list(map(str, words)), env={"LOGNAME": "first"})
    assert done.exit_code == 0, f"{words}: {done.output} {done.exception!r}"
    return done.stdout


def json_of(*words: object) -> Any:
    return json.loads(output_of(*words, "--json"))


class OpenedRelease:
    """The running exchange, and the checks of what the release has stored."""

    def __init__(self, exchange: ExchangeAtDate, http: aiohttp.ClientSession, expected: Any):
        self.exchange, self.config, self.expected = exchange, exchange.config, expected
        self.web, self.users = WebLab(exchange, http), expected["users"]
        self.ann = Key(*(self.users["ann"][each] for each in Key._fields))
        self.webhooks: list[tuple[Any, bytes]] = []
        """The headers and the body of each notification that has arrived."""

    async def check_rules(self, rules: int) -> None:
        async def are_active() -> bool:
            statuses = (await self.exchange.statuses()).values()
            return [each["active_rules"] for each in statuses] == [rules] * 3

        await wait_for(are_active, f"all nodes follow rules {rules}", 20, 0.2)
        assert (await self.exchange.verb("hash"))["equal"]

    async def check_answers_and_records(self, rules: int, growing: Container[str] = ()) -> None:
        """For the releases from 0.4 on, which list events and tables by partition."""
        await self.check_verbs(self.expected["verbs"])
        for partition, events in enumerate(self.expected["events"]):
            await self.check_events(events, f"--partition={partition}")
        await self.check_pages()
        for file, tables in self.expected["sql"].items():
            self.check_tables(tables, file, growing)
        await self.check_rules(rules)

    async def check_payments(self) -> None:
        """A reference that the release has booked moves no cash again."""
        accounts = await self.exchange.verb("accounts", "list")
        for payment in self.expected["payments"]:
            await self.exchange.verb(*payment.split())
        assert await self.exchange.verb("accounts", "list") == accounts

    async def check_verbs(self, answers: dict[str, Any]) -> None:
        """Accounts, orders, fees, indices, clearing, alerts, KYC, the archive and operators."""
        for words, answer in answers.items():
            if words.startswith("audit verify"):  # it takes no exchange.toml
                assert_keeps(json_of(*words.split()), answer, words)
            else:
                assert_keeps(await self.exchange.verb(*words.split()), answer, words)

    async def check_events(self, expected: list[Any], *options: str) -> None:
        categories = (f"--category={each}" for each in ("business", "market", "answer"))
        lines = output_of("events", "read", *categories, *options)
        assert_keeps([*map(json.loads, lines.splitlines()[: len(expected)])], expected, "events")

    async def check_feed(self) -> None:
        """A new receiver gets all ITCH messages of the three days."""
        messages, capture = self.expected["feed"]["messages"], capture_of(self.config)
        assert self.config.marketdata.feed_session == self.expected["feed"]["session"]
        await capture.start()
        try:
            await wait_for(lambda: len(capture.messages) >= len(messages), "the feed is read", 30)
        finally:
            await capture.close()
        assert [message.hex() for message in capture.messages[: len(messages)]] == messages

    async def check_pages(self) -> None:
        """Market data, the web gateway, the operations page and the compliance view."""
        pages, addresses = self.expected["pages"], self.config.addresses
        for path, page in pages.get("marketdata", {}).items():
            assert_keeps(await get_json(addresses.marketdata_http[0], path, scaled(20)), page, path)
        for path, page in pages["web"].items():
            assert_keeps((await self.web.ask(self.ann, "GET", path)).body, page, path)
        url = f"http://{addresses.operations[0]}"
        for view, user in (("operations", "olga"), ("compliance", "cora")):
            login = {"user": user, "password": self.users[user]["password"]}
            headers = {"Origin": url}
            async with self.web.http.post(f"{url}/v1/login", json=login, headers=headers) as answer:
                assert answer.status == 200
                headers["Cookie"] = answer.headers["Set-Cookie"].partition(";")[0]
            for path, page in pages.get(view, {}).items():
                async with self.web.http.get(url + path, headers=headers) as answer:
                    assert_keeps(await answer.json(), page, path)

    async def check_history(self) -> None:
        for files in self.expected["history"].values():
            for name, digest in files.items():
                url = self.web.url(f"/v1/days/files/{name}")
                async with self.web.http.get(url, headers=self.ann.headers) as answer:
                    content = await answer.read()
                assert answer.status == 200, content
                content = gzip.decompress(content) if name.endswith(".gz") else content
                assert sha256(content).hexdigest() == digest, name

    def rows_of(self, table: str, columns: list[str], file: str = STORE) -> list[list[Any]]:
        path = self.config.source.parent / file
        with closing(sqlite3.connect(f"file:{path}?mode=ro", uri=True)) as store:
            return [*map(list, store.execute(f"SELECT {', '.join(columns)} FROM {table}"))]

    def check_tables(
        self, tables: dict[str, Any], file: str = STORE, growing: Container[str] = ()
    ) -> None:
        """The store and the ledger. The lost sessions may have been closed since, and new kinds of
        events have codes. The `growing` tables may have further rows, too."""
        for table, stored in tables.items():
            found = Counter(map(repr, self.rows_of(table, stored["columns"], file)))
            expected = Counter(map(repr, stored["rows"]))
            assert not expected - found, f"{table} has lost rows"
            may_grow = table in ("logons", "codes") or table in growing
            assert may_grow or not found - expected, f"{table} has gained rows"

    async def check_second_factor(self, used_codes: int) -> None:
        """A password alone and a used recovery code fail. The app and another code pass."""
        tom = self.users["tom"]
        of_the_app = code_at(b32decode(tom["totp"]), int(system.time()) // STEP_S)
        *used, unused = tom["recovery_codes"][: used_codes + 1]
        for code in (None, *used, unused, of_the_app):
            status = 200 if code in (unused, of_the_app) else 401
            login = {"user": "tom", "password": tom["password"]} | ({"code": code} if code else {})
            assert (await self.web.ask(None, "POST", "/v1/login", login)).status == status, code

    async def check_notification(self) -> None:
        """The one that waited is delivered, and signed with the stored secret."""
        headers, body = (await wait_for(lambda: self.webhooks, "the webhook is called", 30))[0]
        stored = self.expected["webhook"]
        assert_keeps(json.loads(body), stored["waits"], "the notification")
        time_s = int(headers["webhook-timestamp"])
        assert headers["webhook-id"] == stored["waits"]["id"]
        assert is_signed([key_of(stored["secret"])], headers, body, time_s)

    async def continue_fix_sessions(
        self, stack: AsyncExitStack, *missed: str
    ) -> dict[str, FixMember]:
        """Each client logs on with its next number, and gets all stored messages again.
        `missed` are the shares of CLIENT4's waiting fill, and those that it has left open."""
        members = {}
        for name, session in self.expected["fix"].items():
            member = members[name] = FixMember(self.exchange, name, session)
            logon = await member.log_on()
            stack.callback(member.close)
            waiting = int(name == "CLIENT4")  # its order has traded while it was disconnected
            assert (logon["35"], int(logon["34"])) == ("A", session["next_out"] + waiting), logon
            messages = await member.sent_again(int(logon["34"]) - 1)
            if waiting:
                fill = messages.pop(str(session["next_out"]))
                assert [fill[tag] for tag in ("11", "32", "151")] == ["away", *missed], fill
            assert messages == session["messages"], name
        return members

    async def check_proofs(self) -> None:
        """The nodes continue the signed tree, and the archive its chain of manifests."""
        old, keys = "proofs/checkpoint.txt", "proofs/keys.txt"
        await self.exchange.verb("audit", "checkpoint", "--since", old, "-o", "later.txt")
        output_of("audit", "consistency", old, "later.txt", "--key", keys)
        await self.exchange.verb("archive", "flush")
        head = "--head", self.expected["archive_head"]
        await self.exchange.verb("archive", "verify", "--replay", "--node-key", keys, *head)


@asynccontextmanager
async def running(
    kind: type[OpenedRelease],
    folder: Path,
    expected: Any,
    *,
    is_restored: bool = False,
    later_ns: int = LATER_NS,
    is_rebooted: bool = False,
) -> AsyncIterator[Any]:
    """Start the exchange in the working directory. Webhooks and mail go to ports of this test.
    Unless it `is_rebooted`, the machine is the one on which the processes were killed."""

    async def receive(request: web.Request) -> web.Response:
        opened.webhooks.append((request.headers, await request.read()))
        return web.Response()

    async with AsyncExitStack() as stack:
        await (receiver := web.ServerRunner(web.Server(receive))).setup()
        stack.push_async_callback(receiver.cleanup)
        await web.TCPSite(receiver, "127.0.0.1", 0).start()
        host, file = f"http://127.0.0.1:{receiver.addresses[0][1]}", folder / "exchange.toml"
        await (inbox := Inbox()).start()
        stack.callback(inbox.stop)
        text = file.read_text().replace(MAIL_SERVER, f"127.0.0.1:{inbox.port}")
        file.write_text(text.replace(WEBHOOK_HOST, host))
        for path in file.parent.glob("data/**/notifications.db"):
            with closing(sqlite3.connect(path)) as db, db:
                change = "UPDATE destinations SET address = replace(address, ?, ?)"
                db.execute(change, (WEBHOOK_HOST, host))

        if (mark := folder / "data/gateway-fix/unsynced").exists() and not is_rebooted:
            _, boot_id = mark.read_text().splitlines()
            stack.enter_context(mock.patch.object(Host, "boot_id", return_value=boot_id))

        killed_at_ns = expected["replay"]["data/node-1"]["time_ns"]
        exchange = ExchangeAtDate(on_free_ports(file), killed_at_ns + later_ns)
        http = aiohttp.ClientSession(cookie_jar=aiohttp.DummyCookieJar())
        opened = kind(exchange, await stack.enter_async_context(http), expected)
        if is_restored:
            await confirms_the_restore(exchange)
        await stack.enter_async_context(started(exchange))
        yield opened


async def confirms_the_restore(exchange: ExchangeAtDate) -> None:
    """The post-trade process waits, because ann has a webhook or the archive has later events.
    The market reopens only with its gateways."""
    parts = [each.config for each in exchange.partitions]
    nodes = [each.full_name(f"node-{node}") for each in parts for node in (1, 2, 3)]
    async with started(exchange, *nodes):
        for each in parts:
            for process in each.processes():
                if process.name.startswith("posttrade") or process.kind.takes_orders:
                    exchange.spawn(each.full_name(process.name))
        await asyncio.sleep(2)
        await exchange.verb("confirm-restore", "--yes", "--leave-out", "all")


def check_replay(node: Path, expected: list[Any]) -> list[str]:
    """A node's whole journal gives each event its number, entry and time. Returns the feed."""
    replica, feed, events, messages = Replica(ExchangeService()), ItchFeed(), {}, []
    assert (replica.service.apply_packed is not None) == native.IS_COMPILED
    for entry, index, term in recover(RealDisk(), node / "wal").replay.entries:
        if (payload := batch_payload(entry)) is not None:
            batch = replica.apply(index, term, payload)
            messages += [message.hex() for message in feed.messages(batch)]
            for seq, event in enumerate(batch.events, batch.first_event_seq):
                events[seq] = index, batch.time_ns, event
    for row in expected:
        index, time_ns, event = events[row["event_seq"]]
        assert (index, time_ns) == (row["log_index"], row["time_ns"]), row
        assert_keeps(json.loads(json.dumps(as_json(event))), row["event"], str(row["event_seq"]))
    return messages
