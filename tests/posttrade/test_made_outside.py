"""A restore knows the payments, buy-ins and sell-outs that were made outside."""

import asyncio
import shutil

import pytest
from support.embedded import embedded_exchange
from support.lost_history import CONFIRM, OPENING, UNIT, gained, restore, run, standings

from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.config.settings import client_tls, node_addresses
from replicated_exchange.harness.local import WITH_POST_TRADE
from replicated_exchange.oms.commands import CommandKind as Kind

pytestmark = pytest.mark.embedded
RECORD = "recovery record-payment"
RECORDED = (
    f"{RECORD} buy-in ACC2 20 --symbol AAPL --price 101 --reference DEPOT-9",
    f"{RECORD} sell-out ACC1 10 --symbol MSFT --price 99 --reference DEPOT-10",
)


async def order(exchange, session, symbol, side, quantity):
    command = Kind.ENTER_ORDER, session, 0, "", symbol, symbol, side, 2, 0, quantity, 100 * UNIT
    await admin.submit(node_addresses(exchange.config), command, tls=client_tls(exchange.config))


@pytest.mark.parametrize("partitions", [1, 2])
async def test_a_payment_that_only_the_bank_knows_is_recorded_once(tmp_path, partitions):
    paid, old = f"{RECORD} withdrawal ACC1 4000 --reference W3", tmp_path / "old"
    delivered = f"{RECORD} delivery-out ACC1 5 --symbol NVDA --price 90 --reference D"
    async with embedded_exchange(tmp_path / "x", partitions=partitions) as exchange:
        await run(exchange, "accounts type ACC1 cash", "accounts payment-limit 2000000")
        await run(exchange, f"backup {tmp_path}/b", "accounts withdraw ACC1 4000 --reference W3")
        assert "no events were ever lost" in await exchange.refusal(*paid.split())
        await restore(exchange, tmp_path / "b", move_to=old)
        assert "record-payment" in await exchange.output(*CONFIRM, "--list")
        assert "record-payment" in await exchange.refusal("accounts", "withdraw", "ACC1", 4000)
        for slip in (paid.partition(" --")[0], f"{paid} --symbol X", delivered.replace("5", "5.5")):
            await exchange.refusal(*slip.split(), code=2)
        assert "--force" in await exchange.refusal(*paid.replace("4000", "4000000").split())

        assert [(await run(exchange, paid))["is_repeated"] for _ in range(2)] == [False, True]
        await run(exchange, delivered, f"{RECORD} withdrawal ACC1 {OPENING} --reference W4")
        await exchange.verb(*CONFIRM, "--yes")
        await exchange.verb(*CONFIRM, "--yes", "--copy", old)
        await exchange.catch_up()
        assert gained(exchange) == -4_000 - OPENING
        positions = (await run(exchange, "accounts show ACC1"))["positions"]
        assert [(each["symbol"], each["quantity"]) for each in positions] == [("NVDA", -5)]


@pytest.mark.parametrize(
    ("by_hand", "is_held"),
    [
        ("accounts withdraw ACC1 120 --reference BOTH", True),
        (f"{RECORD} withdrawal ACC1 50 --reference OF-THE-BANK", True),
        (f"{RECORD} withdrawal ACC1 50 --reference W1", False),
        ("accounts withdraw ACC3 120", False),
    ],
)
async def test_a_late_copy_books_nothing_that_may_be_booked_by_hand(tmp_path, by_hand, is_held):
    late = *CONFIRM, "--yes", "--copy", tmp_path / "old"
    async with embedded_exchange(tmp_path / "x") as exchange:
        await run(exchange, f"backup {tmp_path}/b", "accounts withdraw ACC1 50 --reference W1")
        await run(exchange, "accounts withdraw ACC1 70 --reference W2", "accounts deposit ACC2 9")
        await restore(exchange, tmp_path / "b", move_to=tmp_path / "old")
        await run(exchange, "recovery confirm-restore --yes", by_hand)
        before = gained(exchange)
        facts = await exchange.verb(*late)
        assert standings(facts) == [*["not repeated" if is_held else "done"] * 2, "done"]
        assert (gained(exchange), gained(exchange, "ACC2")) == (before if is_held else -120, 9)
        if is_held:
            await exchange.verb(*late, "--repeat", facts["lost"][1]["event_seq"])
            assert gained(exchange) == before - 70


@pytest.mark.parametrize("source", ["nodes", "store", "nodes, before the settlement", "recorded"])
async def test_a_buy_in_and_a_sell_out_are_booked_again_and_their_fails_stay_closed(
    tmp_path, source
):
    buy_in = "clearing buy-in ACC2 AAPL 20 --price 101 --reference B"
    sell_out = "clearing sell-out ACC1 MSFT 10 --price 99 --reference S"

    async def books():
        await asyncio.sleep(3)
        await exchange.catch_up()
        assert "0 differences" in await exchange.output("clearing", "check")
        fails = (await run(exchange, "clearing fails"))["fails"]
        debt = (await run(exchange, "clearing debts"))["amount"]
        return [each["account"] for each in fails], debt, gained(exchange), gained(exchange, "ACC2")

    shares = tmp_path / "shares.csv"
    shares.write_text("account,symbol,quantity,price\nACC3,MSFT,10,100\n")
    async with embedded_exchange(tmp_path / "x", WITH_POST_TRADE) as exchange:
        await run(exchange, f"accounts import-positions {shares}")
        await run(exchange, f"accounts withdraw ACC1 {OPENING}")
        await order(exchange, "CLIENT1", "MSFT", 1, 10)
        await order(exchange, "CLIENT3", "MSFT", 2, 10)
        await order(exchange, "CLIENT3", "AAPL", 1, 20)
        await order(exchange, "CLIENT2", "AAPL", 2, 20)
        await run(exchange, "market end-day", f"backup {tmp_path}/early", "clearing settle")
        failing = await books()
        assert {"ACC1", "ACC2"} <= {*failing[0]}
        await run(exchange, f"backup {tmp_path}/b", buy_in, sell_out)
        closed = await books()
        assert closed[:2] == ([], 10 * UNIT)

        is_early = "settlement" in source
        await restore(exchange, tmp_path / ("early" if is_early else "b"))
        for folder in exchange.config.data_dir.glob("aside/*/node-*") if source == "store" else ():
            shutil.rmtree(folder)
        is_recorded = source == "recorded"
        for each in RECORDED if is_recorded else ():
            for _ in ("books it", "changes nothing"):
                assert "more than" not in (await exchange.command(*each.split())).stderr
        facts = await exchange.verb(*CONFIRM, "--yes")
        assert [(each["text"].partition(":")[0], each["standing"]) for each in facts["lost"]] == [
            ("buy-in", "not repeated" if is_recorded else "done"),
            ("sell-out", "not repeated" if is_recorded else "done"),
        ]
        if is_early:
            await run(exchange, "clearing settle")
        # A first run shows the loss of the sell-out as an unpaid part of the purchase.
        assert await books() == (["ACC1"] * is_early, *closed[1:])
        for again in (buy_in, sell_out):
            await exchange.refusal(*again.split())
        for each in RECORDED if is_recorded else ():
            outcome = await exchange.command(*f"{each}-TOO".split())
            assert (outcome.returncode, "more than the 0" in outcome.stderr) == (0, True)


async def test_a_payment_that_a_recorded_one_holds_back_can_be_recorded_too(tmp_path):
    async with embedded_exchange(tmp_path / "x") as exchange:
        await run(exchange, f"backup {tmp_path}/b", "accounts withdraw ACC1 50 --reference W1")
        await restore(exchange, tmp_path / "b")
        await run(exchange, f"{RECORD} withdrawal ACC1 50 --reference W2")
        assert "taken for its repetition" in (await exchange.command(*CONFIRM, "--yes")).stderr
        assert gained(exchange) == -50
        await run(exchange, f"{RECORD} withdrawal ACC1 50 --reference W1")
        await restore(exchange, tmp_path / "b")
        assert standings(await exchange.verb(*CONFIRM, "--yes")) == ["done", "done"]
        assert gained(exchange) == -100
