"""What an operator has decided after one restore also holds after the next."""

import shutil

import pytest
from support.embedded import embedded_exchange
from support.lost_history import CONFIRM, OPENING, gained, restore, run, standings

pytestmark = pytest.mark.embedded
RECORD = "recovery record-payment"


async def listed(exchange):
    return [each["event_seq"] for each in (await exchange.verb(*CONFIRM, "--list"))["lost"]]


async def test_a_match_and_a_left_out_payment_hold_at_each_later_confirmation(tmp_path):
    async with embedded_exchange(tmp_path / "x") as exchange:
        await run(exchange, f"backup {tmp_path}/b", "accounts withdraw ACC1 700")
        await run(exchange, "accounts deposit ACC2 9000 --reference WRONG")
        await restore(exchange, tmp_path / "b")
        await run(exchange, f"{RECORD} withdrawal ACC1 700 --reference BANK7")
        await exchange.verb(*CONFIRM, "--yes", "--leave-out", (await listed(exchange))[1])
        for _ in range(2):
            await restore(exchange, tmp_path / "b")
            facts = await exchange.verb(*CONFIRM, "--yes")
            assert standings(facts) == ["not repeated", "left out", "done"]
            assert (gained(exchange), gained(exchange, "ACC2")) == (-700, 0)


async def test_a_long_list_stays_left_out_without_the_copy_of_the_first_decision(tmp_path):
    async with embedded_exchange(tmp_path / "x") as exchange:
        await run(exchange, f"backup {tmp_path}/b", "market halt MSFT")
        await run(exchange, *(f"accounts deposit ACC1 {each}" for each in range(1, 41)))
        await restore(exchange, tmp_path / "b")
        await exchange.verb(*CONFIRM, "--yes", "--leave-out", "all")
        for _ in range(2):
            await restore(exchange, tmp_path / "b")
            assert {*standings(await exchange.verb(*CONFIRM, "--yes"))} == {"left out"}
            shutil.rmtree(sorted(exchange.config.data_dir.glob("aside/*"))[1])
        assert gained(exchange) == 0


async def test_a_payment_that_was_made_after_the_confirmation_is_another_one(tmp_path):
    wrong = "accounts deposit ACC2 9 --reference D"
    async with embedded_exchange(tmp_path / "x") as exchange:
        await run(exchange, f"backup {tmp_path}/b", "accounts withdraw ACC1 700", wrong)
        await restore(exchange, tmp_path / "b")
        await exchange.verb(*CONFIRM, "--yes", "--leave-out", (await listed(exchange))[1])
        await run(exchange, "accounts withdraw ACC1 700 --reference SECOND --yes", wrong)
        await restore(exchange, tmp_path / "b")
        assert standings(await exchange.verb(*CONFIRM, "--yes")) == ["done"] * 3
        assert (gained(exchange), gained(exchange, "ACC2")) == (-1_400, 9)


@pytest.mark.parametrize("leaves_out", [False, True])
async def test_one_of_two_matched_payments_is_booked_also_if_nothing_was_confirmed(
    tmp_path, leaves_out
):
    async with embedded_exchange(tmp_path / "x") as exchange:
        await run(exchange, f"backup {tmp_path}/b", "accounts withdraw ACC1 700 --reference W")
        await restore(exchange, tmp_path / "b")
        await run(exchange, f"{RECORD} withdrawal ACC1 700 --reference BANK7")
        await restore(exchange, tmp_path / "b")
        options = ("--leave-out", (await listed(exchange))[1]) * leaves_out
        facts = await exchange.verb(*CONFIRM, "--yes", *options)
        assert standings(facts) == (
            ["done", "left out"] if leaves_out else ["not repeated", "done"]
        )
        assert gained(exchange) == -700


async def test_an_account_that_was_added_by_hand_returns_without_its_left_out_cash(tmp_path):
    async with embedded_exchange(tmp_path / "x") as exchange:
        await run(exchange, f"backup {tmp_path}/b", "accounts add NEW --firm F --cash 900")
        await restore(exchange, tmp_path / "b")
        await run(exchange, "accounts add NEW --firm F --cash 90")
        await exchange.verb(*CONFIRM, "--yes", "--leave-out", (await listed(exchange))[0])
        await restore(exchange, tmp_path / "b")
        await exchange.verb(*CONFIRM, "--yes")
        assert gained(exchange, "NEW") + OPENING == 90
