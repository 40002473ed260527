"""The verbs on an exchange with TLS that takes two operators from its first start."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest
from support.edited_files import set_key
from support.embedded import EmbeddedExchange, embedded_exchange
from support.typing_operator import Operator, refused

from replicated_exchange.exchange.config.file import load

NEW_MEMBERS = """
[[accounts]]
account = "ACC77"
firm = "FIRM77"

[[fix_sessions]]
comp_id = "CLIENT77"
account = "ACC77"
"""


class Proposer(Operator):
    """An operator whose changes need an approval."""

    def proposes(self, line: str) -> str:
        """Give a command that must wait. Return the numbers of its changes."""
        outcome = self.run(f"{line} --json")
        assert "not taken effect" in outcome.stderr, line
        return " ".join(map(str, outcome.json()["waits_for_approval"]))


def nobody_acts_under_another_name(ann: Proposer, bob: Proposer) -> None:
    number = bob.proposes("accounts deposit ACC1 1000000")
    grant = bob.proposes("access grant bob --role operator --session '*'")
    user = bob("users add twin --role operator")
    assert user["password"]
    ann(f"approvals approve {grant} {user['waits_for_approval'][0]}")
    copy = shutil.copytree(bob.source.parent, bob.source.parent.with_name("copy"))
    for name in ("operator", "twin"):
        for ending in ("pem", "key"):
            shutil.copy(copy / f"tls/client-bob.{ending}", copy / f"tls/client-{name}.{ending}")
        set_key(copy / "exchange.toml", "tls.operator", f'"{name}"')
        with refused("the certificate belongs to bob", code=3):
            Operator(copy / "exchange.toml")(f"approvals approve {number}")
    with refused("bob has proposed it"):
        bob(f"approvals approve {number}")
    ann(f"approvals approve {number}")
    keys = ("operator", "outcome", "proposed_by", "approved_by")
    assert [[row[key] for key in keys] for row in ann("audit list --last 2")] == [
        ["bob", "refused", "bob", None],
        ["operator", "carried out", "bob", "operator"],
    ]
    assert "(proposed by bob, approved by operator)" in ann.run("audit list --last 1").stdout


def every_verb_says_that_it_waits(ann: Proposer, bob: Proposer) -> None:
    lines = (
        *("market end-day", "market resume", "market auction AAPL", "market protect"),
        *("accounts withdraw ACC1 5", "accounts add ACC88 --firm F", "access revoke bob"),
        *("users add tom --account ACC1", "instruments add NEWCO --reference-price 5"),
    )
    numbers = " ".join(ann.proposes(line) for line in lines)
    both = ann.proposes("instruments change AAPL --price-band-bps 1000000 --margin-bps 1")
    assert len(both.split()) == 2
    ann(f"approvals withdraw {numbers} {both}")
    assert bob("approvals list")["waiting"] == []


def the_second_operator_reads_every_row(ann: Proposer, bob: Proposer) -> None:
    file = ann.source.with_name("positions.csv")
    rows = "ACC1,MSFT,1,50.00\n" * 600 + "ACC2,MSFT,999999,0.01\n"
    file.write_text(f"account,symbol,quantity,price\n{rows}")
    numbers = ann.proposes(f"accounts import-positions {file} --force")
    details = [line for one in bob("approvals list")["waiting"] for line in one["details"]]
    assert len(details) == 601
    assert "ACC2 999,999 MSFT" in bob.run("approvals list").stdout
    bob(f"approvals reject {numbers}")


def a_split_is_not_missed(ann: Proposer, bob: Proposer) -> None:
    bob(f"approvals approve {ann.proposes('market end-day')}")
    split = ann.proposes("market split AAPL 1 25")
    opened = bob.run(f"approvals approve {ann.proposes('market open')}")
    assert "AAPL does not open" in opened.stderr
    states = {one["symbol"]: one["trading_state"] for one in ann("market status")["instruments"]}
    assert (states["AAPL"], states["MSFT"]) == ("closed", "trading")
    with refused("cannot be withdrawn"):
        ann("accounts withdraw ACC1 900000000000")
    too_much = ann.proposes("accounts withdraw ACC2 1")
    ann("accounts block-payouts ACC2")
    with refused(f"change {too_much} is refused.*done before it: {split}"):
        bob(f"approvals approve {split} {too_much}")


def apply_takes_one_round_of_approvals(ann: Proposer, bob: Proposer) -> None:
    ann.source.write_text(ann.source.read_text() + NEW_MEMBERS)
    numbers = ann.proposes("apply")
    assert ann.proposes("apply") == numbers
    bob(f"approvals approve {numbers}")
    assert "gateways" in ann("apply")
    assert "CLIENT77" in ann("access list")["fix-1"]["sessions"]


def a_play_trades_and_leaves_no_halt(ann: Proposer, bob: Proposer) -> None:
    file = ann.source.with_name("MSFT_2024-01-02_34200000_57600000_message_10.csv")
    [price] = [one["reference_price"] for one in ann("instruments list") if one["symbol"] == "MSFT"]
    halt, resume = "34200.2,7,0,0,-1,-1", "34200.3,7,0,0,1,-1"
    file.write_text(f"34200,1,1,100,{price},-1\n34200.1,4,1,100,{price},-1\n{halt}\n{resume}\n")
    ann.run(f"play {file} --speed max --maker CLIENT1 --taker CLIENT2")
    [status] = ann("market status MSFT")["instruments"]
    assert (status["trading_state"], status["day"]["volume"]) == ("trading", 100)
    bob(f"approvals approve {ann.proposes('bust 1')}")
    assert ann("market status MSFT")["instruments"][0]["day"]["volume"] == 0


async def a_lost_operator_is_replaced(local: EmbeddedExchange, ann: Proposer) -> None:
    ann.proposes("access grant cyd --role operator --certificate")
    revocation = ann.proposes("access revoke bob")
    set_key(ann.source, "tls.operator", '"cyd"')
    await local.stop()
    local.config = load(ann.source)
    await local.start()
    ann(f"approvals approve {revocation}")  # the file now names cyd
    assert ann("access list")["bob"]["role"] == "nobody"


@pytest.mark.quick
@pytest.mark.embedded
async def test_two_operators_run_an_exchange(tmp_path: Path) -> None:
    changes = {"operators.approvals": "2", "tls.operator": '"operator"'}
    async with embedded_exchange(tmp_path / "x", changes, tls=True) as local:
        ann = Proposer(local.config.source)
        bob = Proposer(Path(ann("access add bob")["folder"]) / "exchange.toml")
        for story in (
            nobody_acts_under_another_name,
            every_verb_says_that_it_waits,
            the_second_operator_reads_every_row,
            a_split_is_not_missed,
            apply_takes_one_round_of_approvals,
            a_play_trades_and_leaves_no_halt,
        ):
            story(ann, bob)
        await a_lost_operator_is_replaced(local, ann)
