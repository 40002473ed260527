"""A bug in one part of the post-trade process stops that part alone, and names its event."""

import asyncio

import pytest
from support.embedded import embedded_exchange
from support.signup_lab import Inbox, signup_lab
from support.spare_lab import Member

from replicated_exchange.exchange.connections.http_client import get_text, readiness
from replicated_exchange.harness.local import WITH_SPARES, wait_for
from replicated_exchange.oms.events import EventKind
from replicated_exchange.posttrade.archive.archiver import Archiver
from replicated_exchange.posttrade.clearing import trades
from replicated_exchange.posttrade.history.recorder import Recorder
from replicated_exchange.posttrade.notifications import letters
from replicated_exchange.posttrade.store.mapping import Mapper
from replicated_exchange.posttrade.surveillance.writer import AlertWriter

pytestmark = pytest.mark.embedded


def is_unlucky(event):
    """The fill of a sale of 13 shares."""
    return event[0] == EventKind.ORDER_EXECUTED and (event[6], event[9]) == (2, 13)


def has_it(batches):
    return any(is_unlucky(event) for batch in batches for _, event in batch.events)


PARTS = {
    "store": (Mapper, "changes_of", lambda _, batches: has_it(batches)),
    "clearing": (
        trades,
        "_take_pairs",
        lambda _, events, *rest: any(is_unlucky(e) for _, e in events),
    ),
    "surveillance": (AlertWriter, "_take", lambda _, monitor, batches: has_it(batches)),
    "history": (Recorder, "take_usual", lambda _, batches, place: has_it(batches[place:])),
}


async def trade(exchange, *quantities, clients=(1, 2)):
    """Return the event of the seller's fill for each quantity."""
    buyer, seller = (Member(exchange.config, f"CLIENT{n}") for n in clients)
    for member, side in (buyer, "1"), (seller, "2"):
        await member.client.start()
        for quantity in quantities:
            name = member.order(side, quantity)
            await exchange.until(lambda: member.answers(name), "it is accepted")  # noqa: B023
        await member.client.stop()
    return {int(each.get(32)): int(each.get(17)) for each in seller.messages if each.get(32)}


async def parts_of(exchange):
    return (await exchange.verb("status"))["posttrade"]["parts"]


async def until_waiting(exchange, event_seq, **problems):
    """These parts have these texts in their problems, and all others have passed the event."""

    async def is_so():
        await asyncio.sleep(1)
        parts = await parts_of(exchange)
        return (
            {name for name, part in parts.items() if part["problem"]} == problems.keys()
            and all(text in parts[name]["problem"] for name, text in problems.items())
            and all(
                parts.get(n, {}).get("event_seq", 0) >= event_seq for n in PARTS.keys() - problems
            )
        )

    await wait_for(is_so, f"only {problems} wait", 90)


@pytest.mark.parametrize("part", PARTS)
async def test_a_part_names_its_event_and_an_operator_leads_it_past_that(tmp_path, bug, part):
    bug.into(*PARTS[part], afterwards=True)
    async with embedded_exchange(tmp_path, with_pages=True) as exchange:
        events = await trade(exchange, *range(1, 20))
        waits = {part: f"cannot take event {events[13]}."}
        await until_waiting(exchange, events[19], **waits)
        await exchange.kill("posttrade")
        await exchange.start_only("posttrade")
        await until_waiting(exchange, events[19], **waits)
        address = exchange.config.addresses.posttrade
        assert (await readiness(address)).serves
        assert (await parts_of(exchange))[part]["has_bug"] is True
        assert f'waits{{part="{part}"}} 1' in await get_text(address, "/metrics")

        (gap,) = (await exchange.verb("recovery", "skip-gap", "--yes"))["gaps"]
        assert (gap["part"], gap["first_event_seq"]) == (part, events[13])
        assert gap["event_seq"] < events[14] - 2
        await until_waiting(exchange, (await trade(exchange, 20, clients=(3, 4)))[20])


async def test_the_ledger_continues_after_two_whole_trades_were_skipped(tmp_path, bug):
    """The last event of each gap is then one of which the ledger knows neither kind nor time."""
    bug.into(
        trades,
        "_take_pairs",
        lambda _, events, *rest: any(
            e[0] == EventKind.ORDER_EXECUTED and e[9] == 13 for _, e in events
        ),
    )
    async with embedded_exchange(tmp_path, with_pages=True) as exchange:
        for clients in (1, 2), (3, 4):
            events = await trade(exchange, 13, clients=clients)
            await until_waiting(exchange, events[13], clearing="cannot take event")
            await exchange.verb("recovery", "skip-gap", "--yes")
            await until_waiting(exchange, events[13])
        await trade(exchange, 14, clients=(5, 6))
        await exchange.verb("clearing", "accept-gap", "--yes")
        await exchange.verb("market", "end-day")
        assert (await exchange.verb("clearing", "check"))["is_ok"]


async def test_a_corrected_program_continues_without_a_loss(tmp_path, bug, monkeypatch):
    for each in PARTS.values():
        bug.into(*each, afterwards=True)
    async with embedded_exchange(tmp_path, with_pages=True) as exchange:
        events = await trade(exchange, 12, 13, 14)
        await until_waiting(exchange, 0, **dict.fromkeys(PARTS, f"take event {events[13]}."))
        monkeypatch.undo()
        await until_waiting(exchange, events[14])
        trades = await exchange.verb("report", "trades")
        assert sorted(row["quantity"] for row in trades["trades"]) == [12, 13, 14]
        await exchange.verb("clearing", "check")


async def test_the_spare_takes_over_although_the_same_part_waits_there(tmp_path, bug):
    bug.into(*PARTS["surveillance"])
    async with embedded_exchange(tmp_path, WITH_SPARES, with_pages=True) as exchange:
        events = await trade(exchange, 13)
        await until_waiting(exchange, events[13], surveillance="cannot take event")
        await exchange.kill("posttrade")
        await until_waiting(
            exchange, (await trade(exchange, 14, clients=(3, 4)))[14], surveillance="cannot take"
        )


async def test_a_part_that_is_no_consumer_waits_and_tries_again(tmp_path, bug, monkeypatch):
    bug.into(Archiver, "_archive_segment")
    async with embedded_exchange(
        tmp_path, {"archive.folder": '"archive"'}, with_pages=True
    ) as exchange:
        events = await trade(exchange, 1)
        await until_waiting(exchange, events[1], archive="cannot continue after event 0")
        monkeypatch.undo()
        await until_waiting(exchange, events[1])
        await exchange.verb("records", "archive", "flush")


@pytest.mark.parametrize(
    "answer", ["550 5.4.1 Recipient address rejected: Access denied", "554 5.7.1 Relay denied"]
)
async def test_a_mistyped_address_leaves_the_process_ready(tmp_path, monkeypatch, answer):
    async def on_recipient(inbox, server, session, envelope, address, options):
        envelope.rcpt_tos.append(address)
        return answer if address.startswith("typo") else "250 OK"

    monkeypatch.setattr(Inbox, "handle_RCPT", on_recipient, raising=False)
    async with signup_lab(tmp_path) as site:
        exchange = site.web.exchange
        await site.post("/v1/signup", email="typo@example.test")
        await asyncio.sleep(3)
        assert (await readiness(exchange.config.addresses.posttrade)).serves
        part = (await parts_of(exchange))["signup-mail"]
        assert (part["problem"], part["mail_waits"]) == ("", 1)
        assert answer in await exchange.output("status")
        await site.customer("ann@example.test")


async def test_a_bug_in_one_letter_costs_that_letter(tmp_path, bug):
    bug.into(letters, "compose_letter", lambda letter, *_: letter.address.startswith("odd"))
    async with signup_lab(tmp_path) as site:
        await site.post("/v1/signup", email="odd@example.test")
        await site.customer("ann@example.test")
    assert len(bug.reported) == 1
