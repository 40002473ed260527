"""An exchange with TLS and roles that requires KYC: the provider's webhook, `exchange config
apply`, and personal data through backup, erasure and restore."""

from __future__ import annotations

import json
import re
import shutil
from base64 import b64encode
from collections.abc import Iterator
from datetime import UTC, timedelta
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner
from standardwebhooks import Webhook
from support.embedded import entered, verb
from support.web_lab import TWO_GATEWAYS, Key, Reply, WebLab, web_lab

from replicated_exchange.cluster.machine import system
from replicated_exchange.embedded.logs import log_path
from replicated_exchange.exchange.cli import cli
from replicated_exchange.exchange.commands import payments
from replicated_exchange.exchange.folders.personal_data import (
    KEYS,
    RECORDS,
    PersonalData,
    PersonalDataError,
)
from replicated_exchange.gateway.http.errors import Code
from replicated_exchange.gateway.web.v1.kyc import read_secrets

pytestmark = pytest.mark.embedded


OTHER_SECRET = "whsec_" + b64encode(bytes(32)).decode()
ORDER = {"symbol": "AAPL", "side": "BUY", "type": "LIMIT", "quantity": 1, "price": "99.00"}
NAME = "Zebulon Quux"


class Broker:
    """ann trades for ACC1."""

    def __init__(self, web: WebLab, ann: Key, folder: Path) -> None:
        self.web, self.ann, self.folder = web, ann, folder
        self.config = web.exchange.config
        self.secret = (folder / "kyc.secret").read_text().strip()

    def verb(self, *words: Any, code: int = 0, stdin: str = "") -> Any:
        config = [] if words[0] == "verify" else ["--config", str(self.config.source)]
        done = verb(*words, "--json", *config, stdin=stdin)
        assert done.returncode == code, done
        return done.stdout + done.stderr if code else json.loads(done.stdout)

    def ask(self, user: Key | None, *request: Any, **more: Any) -> Reply:
        return system.run(self.web.ask(user, *request, **more))

    def signed(
        self,
        name: str,
        status: str,
        account: str = "ACC1",
        *,
        age_s: int = 0,
        secret: str = "",
        at: str = "",
        kind: str = "kyc.updated",
    ) -> dict[str, Any]:
        """A delivery, signed by the reference library of Standard Webhooks."""
        now = system.now(UTC)
        data = {"account": account, "status": status, "name": NAME}
        body = json.dumps({"type": kind, "timestamp": at or now.isoformat(), "data": data})
        sent = now - timedelta(seconds=age_s)
        headers = {"webhook-id": name, "webhook-timestamp": str(int(sent.timestamp()))}
        headers["webhook-signature"] = Webhook(secret or self.secret).sign(name, sent, body)
        return {"data": body, "headers": headers}

    def deliver(self, delivery: dict[str, Any], gateway: int = 1) -> Reply:
        return self.ask(None, "POST", "/v1/kyc/webhook", gateway=gateway, **delivery)

    def state(self, account: str) -> str:
        return self.verb("kyc", "show", account)["state"]


@pytest.fixture(scope="module")
def broker(tmp_path_factory: pytest.TempPathFactory, embedded_loop) -> Iterator[Broker]:
    folder = tmp_path_factory.mktemp("kyc")
    assert CliRunner().invoke(cli, ["kyc", "secret", str(folder / "kyc.secret")]).exit_code == 0
    changes = TWO_GATEWAYS | {
        "risk.enabled": "true",
        "kyc.required": "true",
        "kyc.webhook_secret_file": '"../kyc.secret"',
        "kyc.mirrors": '["../mirror"]',
    }
    with entered(embedded_loop, web_lab(folder, changes, tls=True)) as web:
        yield Broker(web, embedded_loop.run(web.add_user("ann")), folder)


def test_every_wrong_signature_gets_the_same_answer(broker: Broker) -> None:
    right = broker.signed("m1", "ACTIVE")
    wrong = [
        broker.signed("m1", "ACTIVE", secret=OTHER_SECRET),
        broker.signed("m1", "ACTIVE", "NOBODY", secret=OTHER_SECRET),
        broker.signed("m1", "ACTIVE", age_s=3_600),
        broker.signed("m1", "ACTIVE", age_s=-3_600),
        right | {"data": right["data"].replace("ACC1", "ACC2")},
        right | {"data": "no JSON"},
        right | {"headers": {}},
        *(right | {"headers": right["headers"] | {name: "ü9"}} for name in right["headers"]),
    ]
    answers = [broker.deliver(each) for each in wrong]
    assert (answers[0].status, answers[0].body["code"]) == (401, Code.WRONG_SIGNATURE)
    assert all(each.body == answers[0].body for each in answers)
    assert {row["state"] for row in broker.verb("kyc", "list")["kyc"]} == {"SUBMITTED"}


def test_the_time_of_a_result_needs_a_zone(broker: Broker) -> None:
    def status(at: str) -> int:
        return broker.deliver(broker.signed("z", "ACTIVE", "NOBODY", at=at)).status

    assert [status(at) for at in ("2020-01-31T09:30:00", "2020-01-31")] == [422, 422]
    assert {status(f"2020-01-31T09:30:00{zone}") for zone in ("Z", ".5-05:00", "+0100")} == {404}


def test_a_secret_may_have_a_byte_order_mark(tmp_path: Path) -> None:
    (tmp_path / "secret").write_text(f"{OTHER_SECRET}\r\n", encoding="utf-8-sig")
    assert read_secrets(tmp_path / "secret") == [bytes(32)]


def test_a_delivery_counts_once_at_all_gateways(broker: Broker) -> None:
    refused = broker.ask(broker.ann, "POST", "/v1/orders", ORDER)
    assert (refused.status, refused.body["reason"]) == (403, "ACCOUNT_NOT_ACTIVE")
    account = broker.ask(broker.ann, "GET", "/v2/account").body
    assert (account["status"], account["trading_blocked"]) == ("SUBMITTED", True)

    old = broker.signed("m1", "ACTION_REQUIRED")
    system.sleep(0.001)
    approval = broker.signed("m2", "ACTIVE")
    assert broker.deliver(approval).status == 204
    assert broker.ask(broker.ann, "POST", "/v1/orders", ORDER).body["status"] == "OPEN"
    assert [broker.deliver(each, gateway=2).status for each in (old, approval)] == [204, 204]
    assert broker.state("ACC1") == "ACTIVE"
    assert broker.deliver(broker.signed("m3", "ACTIVE", "NOBODY")).status == 404
    assert broker.deliver(broker.signed("m4", "ACCOUNT_CLOSED")).status == 422

    assert broker.verb("kyc", "set", "ACC1", "AML_REVIEW")["orders"] == 1
    assert broker.deliver(broker.signed("m5", "ACTIVE")).status == 204
    seen = [broker.ask(broker.ann, "POST", "/v1/orders", ORDER).body]
    assert seen[0]["reason"] == "STATUS_REDUCING"
    for path in ("/v1/trading-status", "/v1/portfolio", "/v1/orders", "/v2/account"):
        seen.append(broker.ask(broker.ann, "GET", path).body)
    assert not {"aml", "review", "kyc"} & set(json.dumps(seen).lower().replace("_", '"').split('"'))


def test_a_finding_takes_effect_whatever_its_time_and_name(broker: Broker) -> None:
    late = broker.signed("late", "AML_REVIEW", "ACC9")
    system.sleep(10)
    deliveries = [
        broker.signed("routine", "ACTIVE", "ACC9"),
        broker.signed("other", "REJECTED", "ACC6", kind="applicant.created"),
        late,
        late,
        broker.signed("local", "REJECTED", "ACC7", at="2020-01-31 09:30"),
        broker.signed("ahead", "AML_REVIEW", "ACC8", at="2200-01-01T00:00:00Z"),
        broker.signed("unknown", "AML_REVIEW", "applicant\nü" + "x" * 99),
    ]
    assert {broker.deliver(each).status for each in deliveries} == {204}
    states = [broker.state(f"ACC{number}") for number in (6, 7, 8, 9)]
    assert states == ["SUBMITTED", "REJECTED", "AML_REVIEW", "AML_REVIEW"]
    assert "are blocked" in broker.verb("accounts", "withdraw", "ACC9", "50000", code=1)
    assert broker.verb("kyc", "show", "ACC9")["findings"][0]["delivery_id"] == "late"
    rows = [each for each in broker.verb("audit", "list") if each["operator"] == "KYC provider"]
    assert [each["outcome"] for each in rows] == ["carried out"] * 3 + ["refused"]
    assert "there is no account applicant??xxx" in rows[-1]["problem"]
    assert broker.deliver(broker.signed("odd", "SANCTIONED")).status == 422
    lines = re.findall(
        r"KYC delivery (\S+) (.*)", log_path(broker.config, "gateway-web-1").read_text()
    )
    assert [name for name, _ in lines][-5:] == ["late", "local", "ahead", "unknown", "odd"]
    assert "ACC" not in str(lines)


def test_findings_with_long_ids_count_once_each(broker: Broker) -> None:
    for name in "x" * 129, "x" * 129, "x" * 2_000:
        assert broker.deliver(broker.signed(name, "AML_REVIEW", "ACC5")).status == 204
    findings = broker.verb("kyc", "show", "ACC5")["findings"]
    assert [len(each["delivery_id"]) for each in findings] == [128, 128]
    assert broker.verb("kyc", "set", "ACC5", "submitted")["state"] == "SUBMITTED"


def test_an_operator_sees_a_finding_before_overruling_it(broker: Broker, monkeypatch) -> None:
    monkeypatch.setattr(payments, "is_terminal", lambda: True)
    activate = "kyc", "set", "ACC4", "active"
    broker.verb(*activate)
    assert broker.deliver(broker.signed("unseen", "AML_REVIEW", "ACC4")).status == 204
    assert "delivery unseen" in broker.verb(*activate, stdin="n\n", code=1)
    assert broker.state("ACC4") == "AML_REVIEW"
    system.sleep(1)
    broker.verb(*activate, stdin="y\n")
    broker.verb(*activate)  # the finding has been decided
    assert broker.deliver(broker.signed("further", "REJECTED", "ACC4")).status == 204
    broker.verb("kyc", "set", "ACC4", "aml-review")
    assert broker.state("ACC4") == "AML_REVIEW"


def test_apply_gives_the_exchange_the_rules_of_the_file(broker: Broker) -> None:
    source = broker.config.source
    assert source is not None
    text = source.read_text()
    source.write_text(text.replace("\nrequired = true", "\nrequired = false"))
    broker.verb("apply")
    assert broker.verb("kyc", "list")["required"]
    broker.verb("apply", "--changes")
    assert not broker.verb("kyc", "list")["required"]
    source.write_text(text + '\n[[accounts]]\naccount = "NEW"\nfirm = "FIRM1"\ntype = "cash"\n')
    broker.verb("apply")
    assert broker.state("NEW") == "SUBMITTED"


def test_personal_data_outlasts_the_data_folder_but_not_its_erasure(broker: Broker) -> None:
    data, backup, exchange = broker.config.data_dir, broker.folder / "backup", broker.web.exchange
    for account in ("ACC3", "ACC4"):
        broker.verb("kyc", "store", account, "-", stdin=json.dumps({"name": NAME}))
    assert NAME not in broker.verb("kyc", "store", "ACC3", "-", stdin=f'["{NAME}"]', code=2)
    stored = [each["action"] for each in broker.verb("audit", "list", "--last", "2")]
    assert stored == ["kyc store ACC3", "kyc store ACC4"]
    broker.verb("backup", backup)
    broker.verb("verify", backup)
    assert len([*(backup / RECORDS).iterdir()]) == 2
    assert not (backup / KEYS).exists()
    assert "KYC data must be kept" in broker.verb("kyc", "erase", "ACC3", "--yes", code=1)
    broker.verb("kyc", "set", "ACC3", "account-closed")
    assert " in cash" in broker.verb("kyc", "erase", "ACC3", "--yes", code=1)
    cash = next(
        e["cash"] for e in broker.verb("accounts", "list")["accounts"] if e["account"] == "ACC3"
    )
    broker.verb("accounts", "withdraw", "ACC3", cash // 10_000, "--force")
    broker.verb("kyc", "erase", "ACC3", "--yes", "--reason", "case 9")
    (last,) = broker.verb("audit", "list", "--last", "1")
    assert (last["action"], last["reason"]) == ("kyc erase ACC3", "case 9")
    system.run(exchange.stop())
    files = [each for each in broker.folder.rglob("*") if each.is_file()]
    assert not [each for each in files if NAME.encode() in each.read_bytes()]

    shutil.rmtree(data)
    shutil.rmtree(broker.folder / "mirror" / RECORDS)  # the backup has the only records
    broker.verb("restore", backup, "--take-over", "--yes")
    with pytest.raises(PersonalDataError, match="no backup has it"):
        PersonalData(data, []).read("ACC4")
    assert broker.verb("kyc", "person", "ACC3")["fields"] == {}
    broker.verb("kyc", "check", code=1)
    assert broker.verb("kyc", "repair")["accounts"] == 1
    assert broker.verb("kyc", "person", "ACC4")["fields"] == {"name": NAME}
    assert len([*(data / RECORDS).iterdir()]) == 1
    broker.verb("verify", data)
