"""One command erases a person. No file keeps the data, and no restore brings it back."""

import asyncio
import json
import shutil
import sqlite3
from contextlib import closing

import click
import pytest
from click.testing import CliRunner
from export_lab import run
from notification_lab import MailServer
from support.web_lab import web_lab
from test_notifications_of_an_exchange import ask

from replicated_exchange.exchange.backups.manifest import read_manifest
from replicated_exchange.exchange.cli import cli
from replicated_exchange.exchange.commands.compliance import person_search
from replicated_exchange.exchange.commands.options import ExitWith
from replicated_exchange.exchange.folders import erasure
from replicated_exchange.gateway.login.subjects import forms_of
from replicated_exchange.harness.local import WITH_POST_TRADE
from replicated_exchange.oms.price import format_price
from replicated_exchange.oms.version import RULES_VERSION
from replicated_exchange.posttrade.consumer import Unavailable
from replicated_exchange.posttrade.notifications.erasure import ErasedUser

NAME, MAIL, SUBJECT = "Zebulon Quux", "zebulon@example.test", "zebulon.quux@id.example.test"
ID, CONCAT, OTHER = "SE197001011233", "DE19700101ZEBULQUUX#", "PL44051401359"
PLANTED = NAME, MAIL, SUBJECT, ID, CONCAT, "hook-of-zebulon", "note of zebulon"
ISSUER = "https://id.example.test"


def holders(folder):
    files = [each for each in folder.rglob("*") if each.is_file()]
    return {
        each.name for each in files if any(text.encode() in each.read_bytes() for text in PLANTED)
    }


def settings(mail):
    return WITH_POST_TRADE | {
        "risk.enabled": "true",
        "kyc.mirrors": '["../mirror"]',
        "notifications.webhook_hosts": '["http://127.0.0.1:22500"]',
        "notifications.webhook_networks": '["127.0.0.1"]',
        "notifications.mail_server": f'"127.0.0.1:{mail.port}"',
        "notifications.mail_security": '"none"',
        "notifications.mail_from": '"exchange@example.test"',
    }


class Operator:
    def __init__(self, lab):
        self.config = lab.exchange.config

    def __call__(self, line, *more):
        return run(self.config.source, *line.split(), *more)

    def store_owner(self, account, **fields):
        (file := self.config.source.with_name("owner.json")).write_text(json.dumps(fields))
        self(f"kyc store {account}", file)
        file.unlink()

    def pay_out(self, account):
        cash = next(e["cash"] for e in self("accounts list")["accounts"] if e["account"] == account)
        self(f"accounts withdraw {account} {format_price(cash)} --force")

    def refusal(self, who):
        with pytest.raises(ExitWith, match="nothing was erased") as refused:
            self(f"compliance erase-person {who} --yes")
        return str(refused.value)


@pytest.mark.quick
@pytest.mark.embedded
async def test_no_file_keeps_a_person_and_no_restore_brings_one_back(tmp_path, monkeypatch):
    async with MailServer().running() as mail, web_lab(tmp_path, settings(mail)) as lab:
        verb, backups = Operator(lab), tmp_path / "backups"
        data, erase = verb.config.data_dir, "compliance erase-person --account ACC1"
        firm = verb("kyc show ACC1")["firm"]
        ann, bob = await lab.add_user("ann", "ACC1"), await lab.add_user("bob", "ACC2")
        verb("backup", backups / "1")
        for user, channel, address in (
            (ann, "MAIL", MAIL),
            (ann, "WEBHOOK", "http://127.0.0.1:22500/hook-of-zebulon"),
            (bob, "MAIL", "bob@example.test"),
        ):
            await ask(lab, user, "POST", "/destinations", {"channel": channel, "address": address})
        alert = {"symbol": "AAPL", "direction": "ABOVE", "price": 500, "note": "note of zebulon"}
        await ask(lab, ann, "POST", "/alerts", alert)
        verb(f"users link ann {SUBJECT} --issuer {ISSUER}")
        with pytest.raises(ExitWith, match="logs in as ann already"):
            verb(f"users link bob {SUBJECT} --issuer {ISSUER}")
        verb.store_owner("ACC1", name=NAME, personal_number="19700101-1233")
        verb(f"short-codes add {firm} 12 national_id {OTHER} --from 2020-01-01")
        verb(f"short-codes add {firm} 12 national_id {ID} --new-holder")
        verb(f"short-codes add {firm} 13 concat {CONCAT}")
        verb("reference session web-ACC1 --client 13")
        verb("backup", backups / "2")
        for name in ("notifications", "short-codes"):
            shutil.copytree(backups / "2" / name, data / "aside" / "earlier" / name)
        assert holders(backups) == {"notifications.db", "short-codes.db"}

        assert "comes first" in verb.refusal("--account ACC1")
        verb("kyc set ACC1 aml-review")
        for who in ("--account ACC1", "--user ann", f"--identity {CONCAT}"):
            assert "must be kept for now" in (refusal := verb.refusal(who))
            assert not {"aml", "review"} & set(refusal.lower().replace("_", " ").split())
        verb("kyc set ACC1 account-closed")
        assert "in cash" in verb.refusal("--account ACC1")
        with pytest.raises(click.UsageError, match="several persons"):
            verb(f"compliance erase-person --short-code {firm} 12")
        verb.pay_out("ACC1")
        plan = verb(f"{erase} --dry-run --backups", backups)
        assert (plan["obstacles"], plan["is_erased"]) == ([], False)
        assert "mail address: 1, webhook: 1, price alert: 1" in json.dumps(plan["found"])
        assert plan["notes"][0].endswith("1 holds in clear: none of the erased data")
        assert plan["notes"][1].endswith("short code entry: 2")

        def fail_at_the_register(path, *more, erase_in=erasure.erase_in):
            if path == data / erasure.REGISTER:
                raise Unavailable("the disk is full")
            erase_in(path, *more)

        with monkeypatch.context() as patched:
            patched.setattr(erasure, "erase_in", fail_at_the_register)
            with pytest.raises(ExitWith, match="not complete: the disk is full"):
                verb(f"{erase} --yes")
        verb(f"{erase} --yes")
        assert holders(data) == holders(tmp_path / "mirror") == set()
        again = verb(f"{erase} --yes --backups", backups)
        assert (again["found"], again["notes"]) == ([], plan["notes"])
        assert verb("kyc person ACC1")["fields"] == {}
        assert [each["identity"] for each in verb("short-codes list")] == [OTHER]
        assert [each["user"] for each in verb("notifications list")] == ["bob"]
        await lab.exchange.stop()

        shutil.rmtree(data)
        words = [
            "restore",
            str(backups / "2"),
            "--take-over",
            "--yes",
            "--config",
            str(verb.config.source),
        ]
        restored = CliRunner().invoke(cli, words)
        assert "run `exchange compliance erase-person --user ann`" in restored.stderr
        assert f"(accounts ACC1; users ann; short codes {firm} 12, {firm} 13)" in restored.stderr
        assert holders(data) == set()
        with closing(sqlite3.connect(data / erasure.NOTIFICATIONS)) as db:
            assert db.execute("SELECT user FROM destinations").fetchall() == [("bob",)]
        await lab.exchange.start()
        verb("compliance erase-person --user ann --yes")
        assert [each["role"] for each in verb("users list")] == ["nobody", "trader"]


@pytest.mark.embedded
async def test_a_mark_follows_a_user_to_another_account_and_spares_namesakes(tmp_path):
    async with MailServer().running() as mail, web_lab(tmp_path, settings(mail)) as lab:
        verb = Operator(lab)

        async def add_with_address(name):
            body = {"channel": "MAIL", "address": f"{name}@example.test"}
            await ask(lab, await lab.add_user(name, "ACC2"), "POST", "/destinations", body)

        for name in ("bob", "cat"):
            await add_with_address(name)
        verb("backup", backup := tmp_path / "backup")
        since = read_manifest(backup).event_time
        await asyncio.sleep(2)
        verb("users role bob trader --account ACC1")
        verb("users revoke cat")
        await add_with_address("cat")
        verb("users add olga --role compliance")
        verb("compliance erase-person --user bob --user cat --user olga --yes")

        erasure.repeat_erasures(verb.config, backup)
        with closing(sqlite3.connect(backup / erasure.NOTIFICATIONS)) as db:
            assert db.execute("SELECT user FROM destinations").fetchall() == [("cat",)]
        (warning,) = erasure.restore_warnings(verb.config, since)
        assert "(users bob, cat, olga)" in warning
        assert "`exchange compliance erase-person --user bob`" in warning

        erasure.leave_mark(verb.config, erasure.Erasure(1, (), (ErasedUser("lost", ""),), ()))
        done = verb("compliance erase-person --user lost --user bob --yes")
        assert "the restored log lacks it" in done["notes"][0]


@pytest.mark.embedded
async def test_nothing_changes_before_the_approval_and_the_repeat_lists_all(tmp_path, monkeypatch):
    async with web_lab(tmp_path, WITH_POST_TRADE) as lab:
        verb, erase = Operator(lab), "compliance erase-person --user ann --user olga --user otto"
        await lab.add_user("ann", "ACC1")
        verb("users add otto --role operator")
        verb("approvals require 2")

        def approve(line):
            words = [*line.split(), "--json", "--config", str(verb.config.source)]
            numbers = json.loads(CliRunner().invoke(cli, words).stdout)["waits_for_approval"]
            before = verb("users list"), verb("audit list")
            with monkeypatch.context() as patched:
                patched.setenv("LOGNAME", "second")
                verb("approvals approve", *numbers)
            return before

        approve("users add olga --role compliance")
        users, audit = approve(f"{erase} --yes")
        assert [each["role"] for each in users] == ["trader", "operator", "compliance"]
        assert "erase-person" not in json.dumps(audit)
        words = [*erase.split(), "--yes", "--config", str(verb.config.source)]
        lines = CliRunner().invoke(cli, words).stdout
        assert all(f"user {name} (" in lines for name in ("ann", "olga", "otto"))
        assert ("\n  how long: " in lines, "\\n" in lines) == (True, False)
        (mark,), _ = erasure.read_marks(verb.config)
        assert [bool(each.added_ms) for each in mark.users] == [True] * 3


@pytest.mark.embedded
async def test_a_code_stays_while_a_session_of_an_open_account_names_it(tmp_path):
    async with web_lab(tmp_path, WITH_POST_TRADE | {"kyc.mirrors": '["../mirror"]'}) as lab:
        verb = Operator(lab)
        await lab.add_user("ann", "ACC1")
        firm = verb("kyc show ACC1")["firm"]
        verb(f"short-codes add {firm} 12 national_id {ID} --from 2020-01-01")
        verb("reference session web-ACC1 --decision 12")
        for who in (f"--identity {ID}", f"--short-code {firm} 12"):
            assert "session web-ACC1 of the open account ACC1" in verb.refusal(who)
        verb(f"short-codes add {firm} 12 national_id {OTHER} --new-holder")
        verb(f"compliance erase-person --identity {ID} --yes")
        assert "--decision CODE" in verb.refusal(f"--identity {OTHER}")
        verb("reference session web-ACC1 --decision 13")
        assert verb(f"compliance erase-person --identity {OTHER} --yes")["is_erased"]


@pytest.mark.embedded
async def test_an_account_that_has_traded_stays_known_until_it_has_settled(tmp_path):
    async with web_lab(tmp_path, WITH_POST_TRADE | {"risk.enabled": "true"}) as lab:
        verb = Operator(lab)
        ann, bob = await lab.add_user("ann", "ACC1"), await lab.add_user("bob", "ACC2")

        async def trade(buyer, seller, price):
            for user, side in ((seller, "SELL"), (buyer, "BUY")):
                order = {"symbol": "AAPL", "side": side, "quantity": 10, "price": price}
                reply = await lab.ask(user, "POST", "/v1/orders", order)
                assert reply.status == 201, reply.body

        def obstacles():
            return verb("compliance erase-person --account ACC1 --dry-run")["obstacles"][1:]

        verb.pay_out("ACC1")
        order = {"symbol": "AAPL", "side": "BUY", "quantity": 1, "price": "95.00"}
        await lab.ask(ann, "POST", "/v1/orders", order)
        await trade(ann, bob, "100.00")
        assert obstacles() == [
            *("ACC1 owes 1000.00 in cash", "ACC1 has 1 position", "ACC1 has 1 open order")
        ]
        await trade(bob, ann, "100.00")
        verb("accounts deposit ACC1 1.00")
        await trade(ann, bob, "100.10")
        await trade(bob, ann, "100.00")
        verb("kyc set ACC1 account-closed")
        assert "unsettled obligations" in verb.refusal("--account ACC1")
        verb("compliance erase-person --user bob --yes")
        assert [each["role"] for each in verb("users list")] == ["trader", "nobody"]


@pytest.mark.embedded
async def test_an_unpaid_dividend_and_an_unfinished_upgrade_are_named(tmp_path, monkeypatch):
    async with web_lab(tmp_path, WITH_POST_TRADE | {"risk.enabled": "true"}) as lab:
        verb = Operator(lab)
        for name, account, side in (("bob", "ACC2", "SELL"), ("ann", "ACC1", "BUY")):
            order = {"symbol": "AAPL", "side": side, "quantity": 10, "price": "100.00"}
            await lab.ask(await lab.add_user(name, account), "POST", "/v1/orders", order)
        verb.pay_out("ACC1")
        verb("market close AAPL")
        verb("clearing announce AAPL --record-date 2027-03-03 --payment-date 2027-03-05")
        verb("instruments dividend AAPL 0.50")
        monkeypatch.setattr(person_search, "_FIRST_RULES", RULES_VERSION + 1)
        obstacles = verb("compliance erase-person --account ACC1 --dry-run")["obstacles"]
        assert "upgrade --finish" in obstacles[0]
        assert obstacles[2:4] == [
            *("ACC1 has 5.00 in dividends that are not paid yet", "ACC1 has 1 position")
        ]


@pytest.mark.embedded
async def test_an_open_or_reported_alert_keeps_the_owner_known(tmp_path):
    changes = WITH_POST_TRADE | {"risk.enabled": "true", "surveillance.enabled": "true"}
    async with web_lab(tmp_path, changes) as lab:
        verb = Operator(lab)
        for amount in (9_500, 9_800, 9_900):
            verb(f"accounts deposit ACC1 {amount}")
        verb.pay_out("ACC1")
        verb("kyc set ACC1 account-closed")
        assert "must be kept for now" in verb.refusal("--account ACC1 --reports-expired")
        for alert in verb("alerts list")["alerts"]:
            verb(f"alerts close {alert['id']} --outcome reported --reason filed")
        assert "must be kept for now" in verb.refusal("--account ACC1")
        assert verb("compliance erase-person --account ACC1 --reports-expired --yes")["is_erased"]


def test_the_digest_of_a_subject_depends_on_the_key_and_earlier_forms_still_match(tmp_path):
    (key := tmp_path / "key").write_text("0123456789abcdef\n")
    keyed, *earlier = forms_of(SUBJECT, ISSUER, key)
    assert earlier == forms_of(SUBJECT, ISSUER, None)
    assert (keyed in earlier, earlier[-1]) == (False, SUBJECT)
    assert keyed not in forms_of(keyed, ISSUER, key)
    key.write_text("\n")
    with pytest.raises(ValueError, match="too short"):
        forms_of(SUBJECT, ISSUER, key)
