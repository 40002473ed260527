"""Two sites, 30 ms apart, under FIX load. They are processes in network namespaces, which
`make site-drill TRIALS=10` measures. The story with all steps also runs embedded.

The operator runs `exchange site promote` as soon as the site is lost, unless the other site
promotes itself. These trials have the default times. Each test has its own network, so several can
run at once.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import sqlite3
import sys
from collections.abc import AsyncIterator, Iterator
from itertools import count
from pathlib import Path
from typing import Any

import pytest
from embedded_sites import EmbeddedNetwork, embedded_sites

from replicated_exchange.clients.fix_client import FixClient, new_order_single
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.http_library import aiohttp
from replicated_exchange.exchange.config.keys import toml_text
from replicated_exchange.exchange.connections.http_client import get_json, is_ready, node_statuses
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import wait_for
from replicated_exchange.harness.machines import NoMachines
from replicated_exchange.harness.two_sites import HOSTS, Network, Place, network, two_sites
from replicated_exchange.protocols.fix import FixMessage

TRIALS = range(int(os.environ.get("SITE_TRIALS", "1")))
ORDERS_PER_S = 100
ISOLATED = (("east", "west"), ("east", "witness"))
SHORT_WAITS = {"sites.lease_s": "4", "sites.reopening_call_s": "1"}
_NAMES = count(1)
IN_PROCESSES = [pytest.mark.drill, pytest.mark.processes]


@pytest.fixture
def net(request: pytest.FixtureRequest) -> Iterator[Network | EmbeddedNetwork]:
    if request.node.get_closest_marker("embedded"):
        yield EmbeddedNetwork(request.getfixturevalue("embedded_loop"))
        return
    with contextlib.ExitStack() as stack:
        try:
            made = stack.enter_context(network())
        except NoMachines as error:
            pytest.skip(str(error))
        yield made


@pytest.fixture
def broker(request: pytest.FixtureRequest, net: Network, monkeypatch) -> Iterator[str]:
    """The address of a Kafka that both sites reach, or an empty text."""
    if not request.param:
        yield ""
        return
    from services import servers  # noqa: PLC0415  it needs `make services`

    monkeypatch.setattr(servers, "HOST", HOSTS["members"])
    with contextlib.closing(servers.Kafka()) as server:
        server.start()
        yield server.address


@pytest.fixture
def records(broker: str, tmp_path: Path) -> Iterator[dict[str, str]]:
    """The keys of archive and store. With Kafka, both sites also share a bucket and a database."""
    if not broker:
        yield {"archive.folder": str(tmp_path / "archive")}
        return
    from services import servers  # noqa: PLC0415

    with contextlib.closing(servers.S3()) as s3, contextlib.closing(servers.Postgres()) as postgres:
        with (postgres.folder / "data" / "pg_hba.conf").open("a") as rules:
            rules.write("host all all samenet scram-sha-256\n")
        s3.start()
        postgres.start()
        (secret := tmp_path / "s3.secret").write_text(s3.secret_key)
        secret.chmod(0o600)
        yield {
            "archive.s3": f"s3://{s3.new_bucket()}/archive",
            "archive.s3_endpoint": s3.endpoint,
            "archive.s3_access_key": s3.access_key,
            "archive.s3_secret_key_file": str(secret),
            "store.postgres": postgres.url(postgres.new_database(), with_password=False),
            "store.password_file": str(postgres.password_file),
        }


def open_store(site: Place) -> Any:
    store = site.config.store
    if not store.postgres:
        return sqlite3.connect(site.config.data_dir / "store" / "store.db")
    import psycopg  # noqa: PLC0415  an extra

    return psycopg.connect(store.postgres, password=store.password_file.read_text().strip())


class Member:
    """Buys and sells at one site, so that every second order trades."""

    def __init__(self, site: Place) -> None:
        self.accepted: dict[str, float] = {}
        """When each order was acknowledged."""
        self.reports: dict[int, str] = {}
        """The order of each ExecID of the log."""
        self.repeated: dict[int, str] = {}
        """The same for the reports that follow a reset, with PossResend."""
        self.traded_s: list[float] = []
        self.news: list[str] = []
        address = site.config.fix_address("CLIENT1")
        self.client = FixClient(address, "CLIENT1", self._received, reset_numbers=True)

    def _received(self, message: FixMessage, _: int) -> None:
        if message.msg_type == "B":
            self.news.append(message.get(148))
        elif message.msg_type == "8" and message.get(97) == "Y":
            self.repeated[int(message.get(17))] = message.get(11)
        elif message.msg_type == "8" and message.get(150) in ("0", "F"):
            self.reports[int(message.get(17))] = message.get(11)
            if message.get(150) == "0":
                self.accepted[message.get(11)] = system.monotonic()
            else:
                self.traded_s.append(system.monotonic())

    async def trade(self) -> None:
        await self.client.start(scaled(90))
        self.client.reconnect = False
        while self.client.is_logged_on:
            for side in "12":
                self.client.send("D", new_order_single(f"o{next(_NAMES)}", "AAPL", side, 1, "100"))
            await asyncio.sleep(2 / ORDERS_PER_S)

    async def until_it_trades(self) -> None:
        seen = len(self.traded_s)
        await wait_for(lambda: len(self.traded_s) > seen + 20, "the member trades", 90)


@contextlib.asynccontextmanager
async def trading_at(site: Place) -> AsyncIterator[Member]:
    member = Member(site)
    trading = asyncio.create_task(member.trade())
    try:
        yield member
    finally:
        trading.cancel()
        await member.client.stop(0.5)


async def statuses(site: Place) -> list[dict]:
    own = {node: http for node, http in site.node_http.items() if f"node-{node}" in site.names}
    return list((await node_statuses(own)).values())


async def until_it_follows(site: Place) -> None:
    async def follows() -> bool:
        nodes = [http for node, http in site.node_http.items() if f"node-{node}" in site.names]
        return all(await asyncio.gather(*map(is_ready, nodes)))

    await wait_for(follows, f"site {site.name} follows", 90, poll_s=0.3)


async def until_it_is_awaited(leading: Place) -> None:
    async def waits() -> bool:
        return sum(one["waits_for_second_site"] for one in await statuses(leading)) == 3

    await wait_for(waits, "orders wait for the second site", 60, poll_s=0.3)


async def run(site: Place, *words: str) -> str:
    done = await site.verb(*words)
    assert done.returncode == 0, f"{done}\n{site.log_tails(12)}"
    if os.environ.get("SITE_OUTPUT") and "--json" not in words and "events" not in words:
        print(f"$ exchange {' '.join(words)}\n{done.stderr}{done.stdout}")
    return done.stdout


async def hand_over(site: Place) -> None:
    """The leader refuses while the new voters are behind, as they can be on a busy machine."""

    async def is_done() -> bool:
        done = await site.verb("promote", "--planned")
        assert done.returncode == 0 or " lacks " in done.stderr, f"{done}\n{site.log_tails(12)}"
        return done.returncode == 0

    await wait_for(is_done, f"site {site.name} has caught up and takes over", 60, poll_s=0.3)


async def until_it_has(site: Place, part: str, event_seq: int) -> None:
    """Wait for a part of the post-trade process."""

    async def has() -> bool:
        with contextlib.suppress(aiohttp.ClientError, OSError):
            parts = (await get_json(site.config.addresses.posttrade, "/status"))["parts"]
            return parts[part]["event_seq"] >= event_seq and not parts[part]["problem"]
        return False

    await wait_for(has, f"{part} of site {site.name} has event {event_seq}", 60, poll_s=0.3)


def report(line: str) -> None:
    """The workers of pytest-xdist pass on only stderr."""
    print(f"\n{line}", file=sys.stderr)


def by_number(lines: str) -> dict[int, dict]:
    return {row["event_seq"]: row for row in map(json.loads, lines.splitlines())}


async def stop_old_site(east: Place) -> dict[int, dict]:
    """Let its nodes learn of the promotion, and return the list."""
    nodes = [name for name in east.names if name.startswith("node-")]
    patience = [60] if isinstance(east, Place) else []
    assert [await east.ended(name, *patience) for name in nodes] == [1, 1, 1], east.log_tails()
    await east.destroy()
    await run(east, "lost")
    return by_number(await run(east, "lost", "--json"))


def check_list(member: Member, kept: dict[int, dict], lost: dict[int, dict]) -> list[str]:
    """Each report that the member has is kept or listed. Return its orders that are lost."""
    assert not kept.keys() & lost.keys()
    both = kept | lost
    for event_seq, order in member.reports.items():
        assert both[event_seq]["event"]["cl_ord_id"] == order
    for event_seq, order in member.repeated.items():
        assert kept[event_seq]["event"]["cl_ord_id"] == order
    (restored,) = (row for row in kept.values() if row["event"]["type"] == "ExchangeRestored")
    last = restored["event"]["last_event_seq"]
    assert list(lost) == list(range(last + 1, last + 1 + len(lost)))
    certain = [row["committed"] for row in lost.values()]
    assert certain == sorted(certain, reverse=True)
    return [*{order: None for seq, order in member.reports.items() if seq in lost}]


@pytest.mark.drill
@pytest.mark.processes
@pytest.mark.parametrize("trial", TRIALS)
@pytest.mark.parametrize("wait_for_disk", ["never", "always"])
def test_a_site_is_lost(tmp_path: Path, net: Network, wait_for_disk: str, trial: int) -> None:
    async def drill() -> None:
        changes = {"sites.wait_for_disk": f'"{wait_for_disk}"'}
        async with two_sites(tmp_path, net, changes) as places:
            east, west = places["east"], places["west"]
            async with trading_at(east) as before, trading_at(west) as after:
                await before.until_it_trades()
                await until_it_follows(west)
                if wait_for_disk == "always":
                    await until_it_is_awaited(east)
                await asyncio.sleep(1 + system.uniform(0, 1))
                net.cut(*ISOLATED)
                await east.destroy()
                lost_s = system.monotonic()
                await run(west, "promote", "--yes")
                await after.until_it_trades()
                assert "already" in await run(west, "promote", "--yes")
                net.cut()
                await east.spawn_all()
                lost = await stop_old_site(east)
            kept = by_number(await run(west, "events", "read"))
            orders = check_list(before, kept, lost)
            assert not check_list(after, kept, {})
            times_ns = [row["time_ns"] for row in lost.values()] or [0]
            span_s, resumed_s = (max(times_ns) - min(times_ns)) / 1e9, after.traded_s[0] - lost_s
            report(
                f"wait_for_disk {wait_for_disk}, trial {trial + 1}: orders taken after "
                f"{min(after.accepted.values()) - lost_s:.1f} s, trading after {resumed_s:.1f} s; "
                f"{len(orders)} reported orders lost, {len(lost)} events listed, of {span_s:.3f} s"
            )
            assert after.news[0].startswith("The exchange was restored")
            assert not before.reports.keys() & after.reports.keys()
            assert not orders or wait_for_disk == "never"
            if "SITE_TRIALS" in os.environ:  # these need a machine that is not overloaded
                assert resumed_s < 30
                assert span_s < 1

    system.run(drill())


@pytest.mark.drill
@pytest.mark.processes
@pytest.mark.parametrize("trial", TRIALS)
def test_a_lost_site_is_replaced_without_a_command(tmp_path: Path, net: Network, trial: int):
    async def drill() -> None:
        changes = {"sites.wait_for_disk": '"always"', "sites.automatic_promotion": "true"}
        async with two_sites(tmp_path, net, changes) as places:
            east, west = places["east"], places["west"]

            async def is_ready_to_promote() -> bool:
                return [one.get("promotion_obstacle") for one in await statuses(west)] == [""] * 3

            async with trading_at(east) as before, trading_at(west) as after:
                await before.until_it_trades()
                await wait_for(is_ready_to_promote, "west is ready to promote itself", 60, 0.3)
                await asyncio.sleep(1 + system.uniform(0, 1))
                lost_s = system.monotonic()
                net.cut(*ISOLATED)
                await east.destroy()
                await after.until_it_trades()
            kept = by_number(await run(west, "events", "read"))
            reports = before.reports | after.repeated | after.reports
            assert {seq: kept[seq]["event"]["cl_ord_id"] for seq in reports} == reports
            assert not before.reports.keys() & after.reports.keys()
            assert "moved to this site" in after.news[0], "no number has jumped"
            accepted_s = min(after.accepted.values()) - lost_s
            report(
                f"automatic, trial {trial + 1}: orders taken after {accepted_s:.1f} s, trading "
                f"after {after.traded_s[0] - lost_s:.1f} s; all {len(before.accepted)} "
                "acknowledged orders kept"
            )
            if "SITE_TRIALS" in os.environ:  # this needs a machine that is not overloaded
                assert accepted_s < 30

    system.run(drill())


@pytest.mark.drill
@pytest.mark.processes
@pytest.mark.parametrize("trial", TRIALS)
def test_with_the_link_cut_only_one_site_takes_orders(tmp_path: Path, net: Network, trial: int):
    async def drill() -> None:
        async with two_sites(tmp_path, net, SHORT_WAITS) as places:
            east, west = places["east"], places["west"]
            async with trading_at(east) as before, trading_at(west) as after:
                await before.until_it_trades()
                await until_it_follows(west)
                net.cut(("east", "west"))
                await asyncio.sleep(1.3 * east.config.sites.lease_s)
                await before.until_it_trades()  # on the witness's lease
                assert not after.client.is_logged_on
                await run(west, "promote", "--yes")
                await after.until_it_trades()
                assert len(await statuses(east)) == 3
                idle_s = min(after.accepted.values()) - max(before.accepted.values())
                report(f"link cut, trial {trial + 1}: neither site took orders for {idle_s:.1f} s")
                assert idle_s > 0
                net.cut()
                lost = await stop_old_site(east)
            assert check_list(before, by_number(await run(west, "events", "read")), lost)
            # Only a killed leader can forget that it has committed an entry.
            assert all(lost[each]["committed"] for each in before.reports.keys() & lost.keys())

    system.run(drill())


async def check_archive(site: Place, kept: dict[int, dict], lost: dict[int, dict]) -> None:
    """It has every event that counts, and marks the lost ones that it has."""
    await run(site, "archive", "list")
    listed = json.loads(await run(site, "archive", "list", "--json"))
    parts = [part for day in listed["days"] for part in day["parts"]]
    marked = [part for part in parts if part["lost_events"]]
    assert sum(part["lost_events"] for part in marked) == marked[-1]["last_event"] - min(lost) + 1
    assert marked[-1]["last_event"] in lost
    assert sum(part["events"] - part["lost_events"] for part in parts) == sum(
        event_seq <= parts[-1]["last_event"] for event_seq in kept
    )
    assert all(part["can_be_replayed"] for part in parts)
    assert "signed checkpoints" in await run(site, "archive", "verify", "--replay")


def check_topics(broker: str, kept: dict[int, dict], lost: dict[int, dict]) -> None:
    """A consumer that follows the manual has each execution that counts once, and no other."""
    sys.path.append(str(Path(__file__).parents[2] / "posttrade"))
    from bus_lab import committed, without_the_lost  # noqa: PLC0415

    records = committed(broker, "exchange")
    assert any(each.value["event_seq"] in lost for each in records)
    found = [
        each.value["event_seq"]
        for each in without_the_lost(records)
        if each.value["type"] == "OrderExecuted" and each.topic == "orders"
    ]
    assert sorted(found) == [
        n for n, row in kept.items() if row["event"]["type"] == "OrderExecuted"
    ]


@pytest.mark.parametrize(
    "broker",
    [
        pytest.param(False, marks=pytest.mark.embedded, id="embedded"),
        pytest.param(False, marks=IN_PROCESSES, id="plain"),
        pytest.param(True, marks=[*IN_PROCESSES, pytest.mark.services], id="servers"),
    ],
    indirect=True,
)
def test_the_old_site_rejoins_and_both_hand_over(
    tmp_path: Path, net: Network, broker: str, records: dict[str, str]
) -> None:
    changes = SHORT_WAITS | {
        "audit.checkpoint_s": "60",
        **{key: toml_text(value) for key, value in records.items()},
        "kafka.brokers": toml_text([broker] if broker else []),
        "addresses.posttrade": '"THIS-SITE:8095"',
    }
    both_sites = two_sites if isinstance(net, Network) else embedded_sites
    parts = ["store", "kafka"] if broker else ["store"]

    async def drill() -> None:
        async with both_sites(tmp_path, net, changes) as places:
            east, west = places["east"], places["west"]
            async with trading_at(east) as first, trading_at(west) as second:
                await first.until_it_trades()
                await until_it_follows(west)
                refused = await west.verb("promote", "--yes")
                assert "site east takes orders" in refused.stderr
                net.cut(("east", "west"))  # all readers get events that will be lost
                await first.until_it_trades()
                await run(east, "archive", "flush")
                for part in parts:
                    await until_it_has(east, part, max(first.reports))
                net.cut(*ISOLATED)
                await run(west, "promote", "--yes")
                await second.until_it_trades()
                net.cut()
                lost = await stop_old_site(east)
                await run(east, "rejoin", "--yes")
                await east.spawn_all()
                await until_it_follows(east)
                await asyncio.sleep(1)  # the leader hears of that with the nodes' next reports
                if isinstance(east, Place):
                    await run(east, "roll", "--wait-for", "gateway-fix")  # it may keep waiting
                async with trading_at(east) as third:
                    await hand_over(east)
                    await third.until_it_trades()
                    await until_it_has(east, "store", max(third.reports))
                    await run(east, "archive", "flush")
                    async with trading_at(west) as fourth:
                        await until_it_follows(west)
                        await hand_over(west)
                        await fourth.until_it_trades()
            await run(west, "archive", "flush")
            kept = by_number(await run(west, "events", "read"))
            traded = max(n for n, row in kept.items() if row["event"]["type"] == "OrderExecuted")
            for part in parts:
                await until_it_has(west, part, traded)
            assert check_list(first, kept, lost)
            for member in (second, third, fourth):
                assert not check_list(member, kept, {})
            assert "moved to this site" in third.news[0]
            assert "moved to this site" in fourth.news[0]
            await run(west, "hash")
            await run(west, "status")

            # The store of the old site has had the lost trades.
            for site in (east, west):
                with contextlib.closing(open_store(site)) as store:
                    assert store.execute("SELECT count(*) FROM restores").fetchone() == (1,)
                    matches = {row[0] for row in store.execute("SELECT match_number FROM trades")}
                assert matches
                assert matches <= {row["event"].get("match_number") for row in kept.values()}
            executed = (
                row["event"] for row in kept.values() if row["event"]["type"] == "OrderExecuted"
            )
            assert matches == {event["match_number"] for event in executed}
            await run(west, "audit", "checkpoint")
            await check_archive(west, kept, lost)
            if broker:
                check_topics(broker, kept, lost)

    system.run(drill())
