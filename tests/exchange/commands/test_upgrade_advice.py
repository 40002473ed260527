"""`exchange cluster upgrade --finish` names the protections that an old exchange lacks."""

import json

import pytest
from release_lab import AT_ANY_DATE, SECOND_NS, ExchangeAtDate, on_free_ports, unpacked
from support.embedded import EmbeddedExchange, started, verb

from replicated_exchange.exchange.commands import payments
from replicated_exchange.exchange.commands.cluster import upgrade
from replicated_exchange.exchange.folders.new_folder import PAYMENT_LIMIT

pytestmark = pytest.mark.embedded

FINISH = "cluster", "upgrade", "--finish"
ZONE, LIMIT = "`exchange market time-zone`", "`exchange accounts payment-limit 10000000.00`"


def of_release_3(tmp_path):
    folder = unpacked("21407493-killed", tmp_path)
    killed_ns = json.loads((folder / "expected.json").read_text())["replay"]["data/node-1"]
    start_ns = killed_ns["time_ns"] + 7_200 * SECOND_NS
    return started(ExchangeAtDate(on_free_ports(folder / "exchange.toml"), start_ns))


async def settings_of(exchange):
    await exchange.settle()
    zone = (await exchange.leading_node()).state.dates.zone
    return bool(zone), (await exchange.verb("accounts", "payment-limit"))["payment_limit"]


@AT_ANY_DATE
async def test_a_script_gets_the_advice_and_no_setting_changes(tmp_path, monkeypatch):
    monkeypatch.setattr(payments, "is_terminal", lambda: True)
    async with of_release_3(tmp_path) as exchange:
        facts = await exchange.verb(*FINISH, "--yes")
        advice = " ".join(facts["advice"])
        assert facts["finished"]
        assert [each for each in (ZONE, LIMIT, "store.holds_events") if each not in advice] == []
        assert await settings_of(exchange) == (False, 0)

        for each in (ZONE, LIMIT):
            await exchange.verb(*each.strip("`").split()[1:])
        assert await settings_of(exchange) == (True, PAYMENT_LIMIT * 10_000)
        advice = " ".join((await exchange.verb(*FINISH, "--yes"))["advice"])
        assert [each for each in (ZONE, LIMIT) if each in advice] == []


@AT_ANY_DATE
async def test_an_operator_accepts_or_declines_each_offer(tmp_path, monkeypatch):
    monkeypatch.setattr(payments, "is_terminal", lambda: True)
    async with of_release_3(tmp_path) as exchange:
        declined = await exchange.command(*FINISH, stdin="y\nn\nn\nn\n")
        assert (declined.returncode, f"Run {ZONE} now?" in declined.stderr) == (0, True)
        assert await settings_of(exchange) == (False, 0)

        await exchange.verb("clearing", "set", "--ledger", "no", "--settled-cash", "yes")
        accepted = await exchange.command(*FINISH, stdin="y\ny\ny\n")
        assert (accepted.returncode, ZONE in accepted.stdout) == (0, False)
        assert await settings_of(exchange) == (True, PAYMENT_LIMIT * 10_000)
        assert (await exchange.verb("clearing", "rules"))["has_ledger"]


async def test_a_new_exchange_lacks_nothing(tmp_path, monkeypatch):
    monkeypatch.setattr(payments, "is_terminal", lambda: True)
    assert verb("init", tmp_path / "new").returncode == 0
    file = tmp_path / "new/exchange.toml"
    async with started(EmbeddedExchange(on_free_ports(file))) as exchange:
        outcome = await exchange.command(*FINISH)
        assert (outcome.returncode, "to do" in outcome.stdout, outcome.stderr) == (0, False, "")


@AT_ANY_DATE
@pytest.mark.parametrize("is_in_log", [False, True])
async def test_files_of_two_sites_that_differ_are_named_before_the_switch(
    tmp_path, monkeypatch, is_in_log
):
    difference = "the exchange.toml of node 4 has no witness, so both sites could take orders"
    sites = {"site_settings": {"in_log": is_in_log}, "files_that_differ": [f"{difference}. Give"]}
    real = upgrade.statuses_of
    monkeypatch.setattr(
        upgrade, "statuses_of", lambda config: {n: one | sites for n, one in real(config).items()}
    )
    async with of_release_3(tmp_path) as exchange:
        declined = await exchange.command(*FINISH, stdin="n\n")
        assert (declined.returncode, difference in declined.stderr) == (1, not is_in_log)
