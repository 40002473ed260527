"""No number stops the ledger, although its tables have only 64 bits."""

from __future__ import annotations

from contextlib import closing
from datetime import UTC

import pytest
from clearing_lab import HOUSE, Lab, feed_writer, write_ledger
from support.embedded import embedded_exchange

from replicated_exchange.oms.accounts.corporate_action_entitlements import ActionKind
from replicated_exchange.oms.accounts.limits import HIGHEST_VALUE
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.version import CURRENT_RULES, RULES
from replicated_exchange.posttrade.clearing import inputs
from replicated_exchange.posttrade.clearing.ledger import Kind
from replicated_exchange.posttrade.ledger import questions, reading, saving
from replicated_exchange.posttrade.ledger.writer import LedgerWriter
from replicated_exchange.posttrade.store.connect import connect, read_store
from replicated_exchange.posttrade.store.database import Location


def test_a_ledger_that_once_held_too_much_can_be_checked(tmp_path):
    names = [f"A{number}" for number in range(10)]
    lab = Lab(dict.fromkeys(names, (HOUSE, "1")), {"ACME": "10"})
    lab.machine.state.rules = RULES[5]
    for amount in (10**18, -(10**18)):
        for name in names:
            lab.do(CommandKind.ADJUST_CASH, name, amount)
    location = Location(tmp_path / "store.sqlite")
    with closing(LedgerWriter(location, UTC)) as writer:
        writer.open()
        feed_writer(writer, lab)
    with read_store(location) as database:
        (found,) = questions.check(database)
    assert (found["problems"], found["transfers"]) == ([], 30)


def takeover_under_rules_6(lab):
    lab.machine.state.rules = RULES[6]
    lab.give("A", 5 * 10**9)
    lab.give("B", 100)
    assert lab.action(ActionKind.EXPIRY, cash="199999")


def dividends_that_are_withdrawn(lab):
    """The books of the issuer and of the bank grow, although no account has too much."""
    lab.do(CommandKind.ADJUST_POSITIONS, (("A", "DEAR", 10**7, 0),) * 2_000)
    for date in range(2027_01_01, 2027_01_04):
        assert lab.action(ActionKind.DIVIDEND, cash="20000", symbol="DEAR")
        lab.open(date)
        lab.do(CommandKind.END_DAY)
        lab.do(CommandKind.ADJUST_CASH, "A", -4 * 10**18)


def import_before_the_record_date(lab):
    lab.must(inputs.AnnounceDividend("DEAR", 2027_01_05, 2027_01_06))
    assert lab.action(ActionKind.DIVIDEND, cash="99999", symbol="DEAR")
    lab.give("A", 10**11, "DEAR")


def trades_of_house_accounts(lab):
    lab.do(CommandKind.CHANGE_INSTRUMENTS, (("DEAR", 100, 1, 5_000, 4 * 10**9),))
    lab.do(CommandKind.CHANGE_ACCOUNTS, tuple((name, 4 * 10**9, HIGHEST_VALUE) for name in "AB"))
    for date in range(2027_01_01, 2027_01_04):
        lab.open(date)
        lab.trade("A", "B", 4 * 10**9, "100000", "DEAR")
        lab.do(CommandKind.END_DAY)


@pytest.mark.parametrize(
    "story",
    [
        takeover_under_rules_6,
        dividends_that_are_withdrawn,
        import_before_the_record_date,
        trades_of_house_accounts,
    ],
)
def test_balances_beyond_64_bits_stay_exact_and_the_others_settle(story, new_store):
    location, prices = new_store(), {"ACME": "10", "DEAR": "100000", "REST": "10"}
    lab, largest = Lab(dict.fromkeys("ABCD", (HOUSE, "1000")), prices), 0
    lab.give("C", 100, "REST")
    story(lab)
    for date in range(2027_01_04, 2027_01_08):
        lab.open(date)
        lab.trade("C", "D", 5, "10", "REST")
        lab.do(CommandKind.END_DAY)
        lab.must(inputs.Settle(date))
        write_ledger(location, lab)  # a new writer loads the balances of the day before
        exact = sorted(lab.house.state.ledger.balances())
        largest = max(largest, *(abs(each.amount) for each in exact))
        with read_store(location) as database:
            assert sorted(reading.balances(database)) == exact
    assert largest > 2**63
    assert lab.book(Kind.HELD, "REST")["D"] == 15

    with closing(connect(location, writes=True)) as database:  # a restore, and the retention
        database.begin()
        assert saving.cut_back(database, len(lab.log))
        database.commit()
        write_ledger(location, lab)
        database.begin()
        for page in range(1, reading.cursor(database).page):
            saving.remove_transfers(database, page, len(lab.log), "1 = 0")
        assert sorted(reading.balances(database)) == exact
        database.commit()


@pytest.mark.embedded
async def test_an_exchange_gets_rid_of_a_takeover_that_rules_6_have_accepted(tmp_path, monkeypatch):
    (tmp_path / "shares.csv").write_text(
        "account,symbol,quantity,price\nACC2,AAPL,5000000000,100\nACC3,AAPL,7,100\n"
    )
    takeover = "instruments", "expire", "AAPL", "--cash", "199999", "--force"
    async with embedded_exchange(tmp_path, {"risk.enabled": "true"}, with_pages=True) as exchange:
        await exchange.verb("accounts", "import-positions", tmp_path / "shares.csv", "--force")
        await exchange.verb("market", "close", "AAPL")
        assert "more than can be counted" in await exchange.refusal(*takeover)
        with monkeypatch.context() as of_rules_6:
            of_rules_6.setattr(CURRENT_RULES, "bounds_all_bookings", False)
            await exchange.verb(*takeover)
            await exchange.settle()
        await exchange.verb("market", "end-day")
        await exchange.settle()
        assert "the ledger differs" in (await exchange.command("status")).stdout
        await exchange.verb("clearing", "balances", "ACC2")
        await exchange.verb("backup", tmp_path / "backup")

        await exchange.verb("market", "open", "MSFT")
        for _ in range(10):
            await exchange.verb("accounts", "withdraw", "ACC2", 199_999 * 5 * 10**8, "--force")
        await exchange.verb("market", "end-day")
        await exchange.settle()
        assert (await exchange.verb("clearing", "check"))["is_ok"]
