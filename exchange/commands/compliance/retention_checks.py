"""Why the owner of an account must stay known, so that his or her data cannot be erased."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import click

from replicated_exchange.cluster.machine import system
from replicated_exchange.exchange.commands.clearing_reader import LedgerReader, ledgers_of
from replicated_exchange.exchange.commands.nodes import ask
from replicated_exchange.exchange.commands.options import ExitWith, named_partition
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.records.alert_reader import AlertReader
from replicated_exchange.exchange.records.all_stores import naming
from replicated_exchange.exchange.terminal.output import counted
from replicated_exchange.oms.events.kyc import KycState
from replicated_exchange.oms.price import format_price
from replicated_exchange.oms.queries import catalog
from replicated_exchange.posttrade.consumer import Unavailable

if TYPE_CHECKING:
    from replicated_exchange.oms import answers

ENDED: Final = (KycState.REJECTED.name, KycState.ACCOUNT_CLOSED.name)


def evidence_held(
    config: Config, kyc: answers.KycRecord, *, keeps_reported: bool = True
) -> list[str]:
    """`kyc` is the answer to `kyc_of`. The sentence names no suspicion, because an operator may
    pass it on to the customer."""
    account = kyc["account"]
    is_held = kyc["state"] == KycState.AML_REVIEW.name
    for part in config.all_partitions() if config.has_surveillance else ():
        if is_held:
            break
        end = system.run(LedgerReader(part).nodes().extent()).end.number
        asked = {"account": account, "limit": 1, "at_least": end}
        held = [{"status": "open"}, *[{"outcome": "reported"}] * keeps_reported]
        try:
            with naming(part):
                answers = [AlertReader(part).answer("list", asked | each) for each in held]
        except Unavailable as error:
            return [f"the compliance records of {account} cannot be checked: {error}"]
        is_held = any(each["total"] for each in answers)
        if not is_held and answers[0]["event_seq"] < end:
            return [
                f"surveillance is behind, so {account} cannot be checked: see `exchange status`"
            ]
    sentence = f"the records of {account} must be kept for now: ask a compliance officer"
    return [sentence] if is_held else []


def _unpaid_dividends(config: Config, account: str) -> int:
    """The nodes count them as cash. 0 if the ledger cannot be asked."""
    try:
        _, *books = ledgers_of(config).ask("clearing_balances", account=account)
    except ExitWith:
        return 0
    return sum(each["amount"] for each in books if each["kind"].startswith("dividend"))


def open_business(config: Config, account: str) -> list[str]:
    """A sentence for the assets, the orders and the obligations that an account still has."""
    if config.partitions and named_partition() is not None:
        raise click.UsageError("an erasure concerns all partitions: leave out --partition")
    balances, found = ask(config, catalog.BALANCES, account), []
    assert balances is not None, "the caller has found the account"
    cash = balances.get("cash", 0)
    dividends = _unpaid_dividends(config, account) if cash and config.has_store else 0
    for amount, form in (
        (cash - dividends, "cash"),
        (dividends, "dividends that are not paid yet"),
    ):
        if amount:
            has = "has" if amount > 0 else "owes"
            found.append(f"{account} {has} {format_price(abs(amount))} in {form}")
    if positions := balances.get("positions"):
        found.append(f"{account} has {counted(len(positions), 'position')}")
    values = "", account, "", "", 0, "", 0, 1
    if orders := sum(
        ask(each, catalog.OPEN_ORDERS, *values)["total"] or 0 for each in config.all_partitions()
    ):
        found.append(f"{account} has {counted(orders, 'open order')}")
    if found or not (config.has_store and balances["is_counted"]):
        return found
    ledger = ledgers_of(config)
    try:
        _, *books = ledger.ask("clearing_balances", account=account, limit=1)
    except ExitWith as error:
        return [f"the obligations of {account} cannot be checked: {error}"]
    if books:
        return [f"{account} has unsettled obligations: see `exchange clearing balances {account}`"]
    return [f"the obligations of {account} cannot be checked: {each}" for each in ledger.warnings]


def owner_must_stay(
    config: Config, kyc: answers.KycRecord, *, keeps_reported: bool = True
) -> list[str]:
    """All reasons. `kyc` is as above."""
    account, held = kyc["account"], evidence_held(config, kyc, keeps_reported=keeps_reported)
    if kyc["state"] not in ENDED and not held:
        held.append(
            f"{account} is {kyc['state']}, and its KYC data must be kept: "
            f"`exchange compliance kyc set {account} account-closed` comes first, or for a paper "
            f"account `exchange accounts close {account}`"
        )
    return held + open_business(config, account)
