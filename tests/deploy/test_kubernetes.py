"""The chart on a real control plane, and its pods as a running exchange without multicast.

Both forms install the whole chart. The short form runs only the pods that a trade needs, and one
test. `make test-kubernetes` runs all of both.
"""

from __future__ import annotations

import asyncio
import json
import os
import re
import tempfile
import urllib.error
from base64 import b64decode
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, asynccontextmanager, closing
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
from kubelet_stand_in import Kubelet
from kubernetes_lab import ControlPlane, run
from kubernetes_venue import API, MEMBER, NAMESPACE, NODES, Venue
from services.monitors import program
from standardwebhooks import Webhook

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.cluster.settings import Address
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.healthcheck import check as fetch
from replicated_exchange.exchange.monitoring.files import targets, watched
from replicated_exchange.harness.capture import FeedCapture
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import wait_for
from replicated_exchange.harness.machines import EDGE, machines, missing
from replicated_exchange.harness.report import settle
from replicated_exchange.harness.trading.ledger import Ledger
from replicated_exchange.harness.trading.reconcile import (
    check_executions_on_feed,
    check_sessions,
    check_trades,
)
from replicated_exchange.harness.trading.traders import Trader
from replicated_exchange.marketdata.settings import LineSettings, unicast_lines

pytestmark = [
    pytest.mark.services,
    pytest.mark.xdist_group("kubernetes"),
    pytest.mark.skipif(missing() is not None, reason=str(missing())),
]
IS_LONG = "KUBERNETES_LONG" in os.environ
long_only = pytest.mark.skipif(not IS_LONG, reason="make test-kubernetes runs it")

KYC_SECRETS = ("whsec_" + "A" * 32, "whsec_" + "B" * 32)
OWNER = '{"name": "Example Ltd"}'
FOR_A_TRADE = (*NODES, "gateway-fix-1", "marketdata-1")
PROCESSES = (
    *FOR_A_TRADE,
    *("gateway-ouch-1", "gateway-web-1", "gateway-web-2", "gateway-market-data-1"),
    *("posttrade-1", "operations-1"),
)
PODS = (*PROCESSES, "operator-bob-1", "personal-data-1")
RUNNING = set(PODS if IS_LONG else FOR_A_TRADE)


@pytest.fixture(scope="module")
def venue() -> Iterator[Venue]:
    with (
        tempfile.TemporaryDirectory() as folder,
        machines(70 if IS_LONG else len(RUNNING) + 1) as net,
        closing(ControlPlane(Path(folder), net.host(EDGE))) as plane,
    ):
        kubelet = Kubelet(plane, NAMESPACE, net, {f"venue-{name}" for name in RUNNING})
        found = Venue(plane, kubelet, RUNNING)
        plane.start()
        plane.add_namespace(NAMESPACE)
        plane.add_volumes(len(PODS))
        plane.create(f"{API}/secrets", "database", stringData={"postgres-password": "secret"})
        plane.create(f"{API}/secrets", "kyc", stringData={"kyc.secret": KYC_SECRETS[0]})
        for name in ("a", "b"):
            plane.add_machine(name)
        print(plane.output(*found.helm_words("install")))
        if IS_LONG:
            found.until(lambda: _is_unschedulable(plane), "a node waits for a third machine")
        plane.add_machine("c")
        found.until(lambda: _placed(plane) == len(PODS), "all pods are admitted and placed")
        kubelet.start()
        with closing(kubelet):
            found.wait_until_whole()
            yield found
            assert not kubelet.problems


def _placed(plane: ControlPlane) -> int:
    return sum("nodeName" in each["spec"] for each in plane.items(f"{API}/pods").values())


def _is_unschedulable(plane: ControlPlane) -> bool:
    pods = plane.items(f"{API}/pods").values()
    return any("didn't match pod anti-affinity" in json.dumps(each["status"]) for each in pods)


class Member(Trader):
    """A trader with TLS and a password, who checks the name of the gateway's Service."""

    def __init__(self, venue: Venue, comp_id: str, seed: int) -> None:
        self._venue = venue
        address = Address(venue.pod("gateway-fix-1").address, 9001)
        super().__init__(comp_id, address, seed, ("AAPL",), rate_per_s=40.0, turn_s=0.05)

    def _connect(self, address: Address) -> tuple[Ledger, FixClient]:
        ledger = Ledger(self.comp_id, self._on_report)
        client = FixClient(
            address,
            self.comp_id,
            ledger.receive,
            password=self._venue.passwords[self.comp_id],
            tls=self._venue.tls(),
            server_hostname=f"venue-gateway-fix-1.{NAMESPACE}.svc",
        )
        ledger.attach(client)
        return ledger, client


@asynccontextmanager
async def trading(venue: Venue, *names: str) -> AsyncIterator[list[Ledger]]:
    """These members trade before, during and after the block. Each request is answered once."""
    venue.wait_until_whole()
    members = [Member(venue, name, 1) for name in names]
    ledgers = [each.ledger for each in members]
    async with AsyncExitStack() as stack:
        for member in members:
            stack.push_async_callback(member.stop)
            await member.start()
        await more_answers(ledgers)
        yield ledgers
        await more_answers(ledgers)
        for member in members:
            await member.stop_trading()
            member.cancel_all()
        await settle(ledgers)
    assert check_sessions(ledgers) == []


async def more_answers(ledgers: list[Ledger]) -> None:
    """Wait until orders that are sent from now on have been accepted."""
    earlier = {name for each in ledgers for name in each.requests}

    def accepted() -> int:
        reports = (report for each in ledgers for report in each.reports)
        return sum(r.exec_type == "0" and r.cl_ord_id not in earlier for r in reports)

    await wait_for(lambda: accepted() >= 15, "orders are accepted", 60.0)


async def test_trading_continues_when_the_machine_of_the_leader_is_lost(venue: Venue) -> None:
    assert len({venue.pod(name).spec["nodeName"] for name in NODES}) == 3
    lines = LineSettings(load(venue.file).marketdata.feed_session, *unicast_lines(MEMBER))
    feed = FeedCapture(lines, Address(venue.pod("marketdata-1").address, 5101))
    await feed.start()
    async with trading(venue, "CLIENT1", "CLIENT2") as ledgers:
        leader = venue.leader()
        lost, other = venue.pod(leader), min(set(NODES) - {leader})
        lost.lose()
        await more_answers(ledgers)

        budget = f"/apis/policy/v1/namespaces/{NAMESPACE}/poddisruptionbudgets"
        await asyncio.to_thread(
            venue.until,
            lambda: venue.plane.items(budget)["venue-node"]["status"]["currentHealthy"] <= 2,
            "the budget counts the lost node",
        )
        assert venue.evict(other) == 429

        venue.plane.request("DELETE", f"{API}/pods/{lost.name}", {"gracePeriodSeconds": 0})
        await asyncio.to_thread(venue.wait_until_whole)
        assert venue.pod(leader).address != lost.address
    await wait_for(lambda: not check_trades(ledgers), "both sides have each fill", 30.0)
    await wait_for(
        lambda: not check_executions_on_feed(ledgers, feed.executions()), "the feed has all", 30.0
    )
    await feed.close()
    assert feed.executions()
    assert feed.findings() == []
    assert all(line.received for line in feed.receiver.counters.lines.values())
    venue.wait_for_equal_hashes()


@pytest.mark.long
@long_only
def test_the_feed_follows_market_data_to_its_new_address(venue: Venue) -> None:
    old = venue.pod("marketdata-1")
    assert venue.evict("marketdata-1") == 201
    venue.wait_until_whole()  # market data is ready only while it hears a line
    assert venue.pod("marketdata-1").address != old.address

    def gateway_hears_both_lines() -> Any:
        metrics = venue.get("gateway-market-data-1", 9204, "/metrics").read().decode()
        return re.search(r"feed_lines\S* 2", metrics)

    venue.until(gateway_hears_both_lines, "the market-data gateway hears both lines")


@pytest.mark.long
@long_only
def test_a_login_holds_at_both_web_gateways(venue: Venue) -> None:
    user = json.loads(venue.command("node-1", "users", "add", "ann", "--account=ACC7", "--json"))
    form = json.dumps({"user": "ann", "password": user["password"]}).encode()

    def answer(pod: str, path: str, **request: Any) -> Any:
        try:
            return venue.get(pod, 8080, path, **request)
        except urllib.error.HTTPError as error:  # a gateway learns of the user a moment later
            print(pod, path, error.code, error.read())
            return None

    headers = {"Content-Type": "application/json"}
    login = venue.until(
        lambda: answer("gateway-web-1", "/v1/login", data=form, headers=headers), "a login"
    )
    headers["Cookie"] = login.headers["Set-Cookie"].partition(";")[0]
    for path in ("/v1/me", "/v1/days"):  # the second comes from the post-trade process
        venue.until(lambda: answer("gateway-web-2", path, headers=headers), path)  # noqa: B023


@pytest.mark.long
@long_only
def test_each_process_has_only_its_own_keys(venue: Venue) -> None:
    def files(pod: str) -> set[str]:
        found = venue.pod(pod).execute("find", "/run/exchange", "-type", "f", "-printf", "%P ")
        return {name for name in found.stdout.split() if not name.endswith(".pem")}

    assert files("node-2") == {"tls/node-2.key", "tls/client-olga.key"}
    assert files("gateway-web-2") == {"tls/client-web-2.key", "tls/members.key"}
    assert files("posttrade-1") == {"tls/client-posttrade.key", "secrets/postgres-password"}
    assert files("gateway-fix-1") == {"tls/client-fix-1.key", "tls/members.key"}


@pytest.mark.long
@long_only
def test_the_kyc_webhook_takes_a_new_secret_without_a_restart(venue: Venue) -> None:
    def deliver(secret: str, state: str) -> int:
        now, result = datetime.now(UTC), {"account": "ACC9", "status": state}
        body = json.dumps({"type": "kyc.updated", "timestamp": now.isoformat(), "data": result})
        headers = {
            "webhook-id": state,
            "webhook-timestamp": str(int(now.timestamp())),
            "webhook-signature": Webhook(secret).sign(state, now, body),
        }
        request = {"data": body.encode(), "headers": headers}
        try:
            return venue.get("gateway-web-2", 8080, "/v1/kyc/webhook", **request).status
        except urllib.error.HTTPError as error:
            return error.code

    old, new = KYC_SECRETS
    assert (deliver(new, "SUBMITTED"), deliver(old, "SUBMITTED")) == (401, 204)
    assert "SUBMITTED" in venue.command("node-1", "kyc", "show", "ACC9")
    venue.plane.request("PATCH", f"{API}/secrets/kyc", {"stringData": {"kyc.secret": new}})
    venue.until(lambda: deliver(new, "ACTIVE") == 204, "the gateway has the new secret")
    assert deliver(old, "REJECTED") == 401


@pytest.mark.long
@long_only
def test_personal_data_stays_in_its_pod_and_survives_a_volume(venue: Venue) -> None:
    store = ("kyc", "store", "ACC3", "-")
    refused = venue.pod("node-1").execute("exchange", *store, stdin=OWNER)
    assert "needs a second copy" in refused.stderr
    assert "in 2 folders" in venue.command("personal-data-1", *store, stdin=OWNER)
    venue.pod("personal-data-1").execute("rm", "-r", "/data/personal-data", "/data/personal-keys")
    assert venue.evict("personal-data-1") == 201
    venue.wait_until_whole()
    assert "2 files written" in venue.command("personal-data-1", "kyc", "repair")
    assert "Example Ltd" in venue.command("personal-data-1", "kyc", "person", "ACC3")


@pytest.mark.long
@long_only
def test_the_pod_monitor_gives_each_process_its_labels(venue: Venue) -> None:
    """The test takes the place of the Prometheus Operator, and of the discovery of pods."""
    words = venue.helm_words("template", "monitoring.podMonitor=true,networkPolicy.enabled=false")
    text = venue.plane.output(*words, "--kube-version=1.34.0", "-s", "templates/monitoring.yaml")
    rules = re.search(r"relabelings: (.*)", text)[1].replace("Label", "_label")
    kinds = ",".join(json.loads(re.search(r"values: (.*)}", text)[1]))
    pods = venue.plane.items(f"{API}/pods?labelSelector=app.kubernetes.io/component+in+({kinds})")
    groups = []
    for name, pod in pods.items():
        labels = {f"label_{key}": value for key, value in pod["metadata"]["labels"].items()}
        meta = {
            re.sub(r"\W", "_", f"__meta_kubernetes_pod_{key}"): value
            for key, value in (labels | {"name": name}).items()
        }
        ports = {each["name"]: each for each in pod["spec"]["containers"][0]["ports"]}
        address = f"{pod['status']['podIP']}:{ports['http']['containerPort']}"
        groups.append({"targets": [address], "labels": meta})
    job = {"job_name": "pods", "static_configs": groups, "relabel_configs": json.loads(rules)}
    (path := venue.plane.folder / "prometheus.yml").write_text(
        json.dumps({"scrape_configs": [job]})
    )

    def discovered() -> list[Any]:
        line = (program("promtool"), "check", "service-discovery", "--timeout=1s", path, "pods")
        found = json.loads(run(venue.plane.folder, *line).stdout) or ()
        return [each["labels"] for each in found if each["labels"]]

    found = venue.until(discovered, "Prometheus finds pods")
    own = venue.plane.folder / "of-pods.toml"
    own.write_bytes(b64decode(venue.secrets()["venue-configuration"]["exchange.toml"]))
    present = watched(load(own))
    wanted = [each["labels"] | {"job": "exchange"} for each in targets(present, "venue")]
    assert {each["process"]: {key: each[key] for key in wanted[0]} for each in found} == {
        each["process"]: each for each in wanted
    }
    for each in found:
        assert "exchange_build_info" in fetch(f"http://{each['__address__']}/metrics", scaled(10.0))


@pytest.mark.long
@long_only
async def test_an_upgrade_adds_a_member_and_restarts_only_changed_pods(venue: Venue) -> None:
    secrets, before = venue.secrets(), dict(venue.kubelet.pods)
    text = venue.file.read_text()
    session = re.search(r'comp_id = "CLIENT9"\n(?:[^\[\n].*\n)*', text)[0]
    venue.file.write_text(f"{text}\n[[fix_sessions]]\n{session.replace('CLIENT9', 'NEW')}")
    venue.passwords["NEW"] = venue.passwords["CLIENT9"]
    venue.upgrade("node.resources.limits.memory=4Gi")
    changed = {name for name, data in venue.secrets().items() if data != secrets[name]}
    assert changed == {"venue-configuration", "venue-operator-bob", "venue-personal-data"}

    for pod in ("operator-bob-1", "gateway-fix-1"):
        search = ("grep", "-q", '"NEW"', "exchange.toml")
        venue.until(lambda: venue.pod(pod).execute(*search).returncode == 0, pod)  # noqa: B023
    venue.command("node-1", "access", "grant", "bob", "--role=operator")
    assert "new sessions: NEW" in venue.command("operator-bob-1", "apply")
    assert "NEW" in venue.command("gateway-fix-1", "sessions", "--reload")

    async with trading(venue, "NEW"):
        assert await asyncio.to_thread(venue.roll, "--changed") == [f"venue-{n}" for n in NODES]
    hooks = [before[f"venue-{name}"].hook_output for name in NODES]
    assert any("has handed over" in each for each in hooks), hooks
    assert all(" is the leader; " in each for each in hooks), hooks
    assert venue.roll("--changed") == ["all pods are up to date"]

    def all_programs_are_known() -> bool:
        rows = json.loads(venue.command("node-1", "upgrade", "--json"))["processes"]
        return sum(bool(row["newest_rules"]) for row in rows) == len(PROCESSES)

    venue.until(all_programs_are_known, "a finish can check each process")

    refused = run(venue.plane.folder, *venue.helm_words("upgrade", "node.replicas=5"))
    assert "the exchange has 3 nodes" in refused.stderr


def _admits(policies: Any, side: str, pod: Any, peer: Any, port: int, protocol: str) -> bool:
    """Whether the policies let a pod take (ingress) or open (egress) a connection. Pods are their
    labels; None is a peer outside the cluster."""

    def selects(selector: Any, labels: Any) -> bool:
        return labels is not None and selector.get("matchLabels", {}).items() <= labels.items()

    def fits(rule: Any) -> bool:
        peers, ports = rule.get("from") or rule.get("to"), rule.get("ports")
        return (not peers or any(selects(each["podSelector"], peer) for each in peers)) and (
            not ports or {"port": port, "protocol": protocol} in ports
        )

    own = [each["spec"] for each in policies if selects(each["spec"]["podSelector"], pod)]
    own = [each for each in own if side.title() in each["policyTypes"]]
    return not own or any(fits(rule) for each in own for rule in each.get(side, ()))


@pytest.mark.long
@long_only
def test_the_network_policies_admit_the_connections_that_were_seen_and_no_stranger(
    venue: Venue,
) -> None:
    path = f"/apis/networking.k8s.io/v1/namespaces/{NAMESPACE}/networkpolicies"
    policies = venue.plane.items(path).values()
    by_address, seen = {pod.address: pod for pod in venue.kubelet.history}, set()
    for source, host, port in venue.kubelet.connections:
        target = by_address.get(host)
        if port >= 32_768:  # the accepting side of a connection
            continue
        protocol = "UDP" if port in (5001, 5002, MEMBER.port, MEMBER.port + 1) else "TCP"
        flow = source.name, host, port
        assert _admits(policies, "egress", source.labels, target and target.labels, port, protocol)
        if target is not None:
            assert _admits(policies, "ingress", target.labels, source.labels, port, protocol), flow
        seen.add(port)
    assert seen >= {7001, 7101, 5001, 5002, MEMBER.port}

    node, web = venue.pod("node-1").labels, venue.pod("gateway-web-1").labels
    assert _admits(policies, "ingress", web, None, 8080, "TCP")
    assert not _admits(policies, "egress", web, None, 443, "TCP")
    for target, peer, port, protocol in (
        (node, {}, 7101, "TCP"),
        (node, web, 7001, "TCP"),
        (web, {}, 8091, "TCP"),
        (venue.pod("marketdata-1").labels, web, 5001, "UDP"),
        (venue.pod("operations-1").labels, None, 8090, "TCP"),
    ):
        assert not _admits(policies, "ingress", target, peer, port, protocol), port


@pytest.mark.long
@long_only
@pytest.mark.parametrize(
    "values",
    [
        "node.replicas=5 fix.replicas=3 web.replicas=0 postTrade.replicas=0 maintenance=true "
        "certificates.source=existing keysSecretName=keys clientTls.secretName=members "
        "kyc.webhookSecretName=",
        "node.hostNetwork=true networkPolicy.hosts={10.0.0.0/16} image.digest=sha256:0 "
        "image.pullSecrets={registry} defaults.service.type=LoadBalancer "
        "defaults.storage.className=local defaults.nodeSelector.pool=exchange "
        "defaults.tolerations[0].operator=Exists web.env[0].name=TZ web.env[0].value=UTC "
        "networkPolicy.clients[0].ipBlock.cidr=192.0.2.0/24 clientTls.hosts={trade.example.com} "
        "networkPolicy.monitoring[0].namespaceSelector.matchLabels.name=monitoring",
    ],
    ids=["other counts", "other places"],
)
def test_the_api_server_accepts_other_values(venue: Venue, values: str) -> None:
    words = venue.helm_words("template", *values.split())
    words[2] = "the-longest-of-22-char"
    rendered = venue.plane.output(*words, "--kube-version=1.34.0", "--namespace=default")
    line = "kubectl create --dry-run=server --validate=strict --filename=-"
    assert "statefulset.apps/" in venue.plane.output(*line.split(), stdin=rendered)


def test_no_rendering_replaces_the_keys(venue: Venue) -> None:
    def apply(release: str) -> str:
        words = venue.helm_words("template")
        words[2] = release
        text = venue.plane.output(*words, "--kube-version=1.34.0", "-s", "templates/keys.yaml")
        line = f"kubectl -n {NAMESPACE} apply --filename=-"
        done = run(venue.plane.folder, *line.split(), stdin=text)
        return done.stderr if done.returncode else ""

    assert apply("rendered") == ""
    before = venue.secrets()
    assert "immutable" in apply("rendered")
    assert "immutable" in apply("venue")
    assert venue.secrets() == before
    installed = venue.plane.items(f"{API}/secrets")["venue-keys"]
    assert (installed["type"], installed.get("immutable")) == ("Opaque", None)
    venue.plane.request("DELETE", f"{API}/secrets/rendered-keys")


@pytest.mark.long
@long_only
def test_certificates_are_renewed(venue: Venue) -> None:
    old = venue.secrets()
    line = f"kubectl -n {NAMESPACE} delete secret -l exchange/certificate"
    venue.plane.output(*line.split())
    venue.upgrade()
    new = venue.secrets()
    assert {name for name in old if old[name] != new[name]} == {
        n for n in old if n.endswith("-tls")
    }
    assert len(venue.roll()) == len(PROCESSES)
    shown = venue.pod("node-3").execute("cat", "/run/exchange/tls/node-3.pem").stdout
    assert shown == b64decode(new["venue-node-3-tls"]["tls.crt"]).decode()
    venue.wait_for_equal_hashes()


@pytest.mark.long
@long_only
async def test_a_backup_is_restored(venue: Venue) -> None:
    def copy(source: str, name: str, target: str) -> None:
        """As `kubectl cp`."""
        packed = venue.pod(source).execute("tar", "-cC", "/tmp", name, stdin=b"").stdout
        assert venue.pod(target).execute("tar", "-xC", "/tmp", stdin=packed).returncode == 0

    def restart_all(is_maintenance: bool) -> None:
        venue.upgrade(f"maintenance={str(is_maintenance).lower()}")
        line = f"kubectl -n {NAMESPACE} delete pod -l app.kubernetes.io/component!=operator"
        venue.plane.output(*line.split(), "--wait=false")  # its wait can hang when a name returns
        venue.wait_until_whole()

    venue.command("node-1", "status")
    venue.command("node-1", "users", "add", "kept", "--account=ACC8")
    async with trading(venue, "CLIENT4"):
        pass
    venue.command("personal-data-1", "kyc", "store", "ACC4", "-", stdin=OWNER)
    folders = {"gateway-fix-1": "gateway-fix", "marketdata-1": "marketdata"}
    folders["posttrade-1"] = "posttrade"
    folders |= {pod: pod for pod in PROCESSES if pod.startswith(("gateway-ouch", "gateway-web"))}
    parts = (*folders, "personal-data-1")
    for pod in parts:
        venue.command(pod, "backup", f"/tmp/{pod}", "--no-node")
        copy(pod, pod, "node-1")
    venue.command("node-1", "backup", "/tmp/monday", *(f"--include=/tmp/{p}" for p in parts))
    venue.command("node-1", "verify", "/tmp/monday")
    copy("node-1", "monday", "operator-bob-1")
    venue.command("node-1", "users", "add", "lost", "--account=ACC8")
    refused = venue.pod("gateway-fix-1").execute("exchange", "reset", "--yes")
    assert "node-3: still running" in refused.stderr

    restart_all(is_maintenance=True)
    for pod in PROCESSES:
        venue.command(pod, "reset", "--for-restore", "--yes")
        if pod in NODES or pod in folders:
            copy("operator-bob-1", "monday", pod)
            own = (
                ["--node", pod[-1], "--no-gateways"]
                if pod in NODES
                else ["--process", folders[pod]]
            )
            venue.command(pod, "restore", "/tmp/monday", *own, "--take-over", "--yes")
    keys = venue.secrets()["venue-keys"]
    logins = {"web-logins.key": None, "operations-logins.key": None}
    venue.plane.request("PATCH", f"{API}/secrets/venue-keys", {"data": logins})
    restart_all(is_maintenance=False)
    assert {name for name, key in venue.secrets()["venue-keys"].items() if key != keys[name]} == {
        *logins
    }
    assert "Example Ltd" in venue.command("personal-data-1", "kyc", "person", "ACC4")
    users = venue.command("node-1", "users", "list")
    assert "kept" in users
    assert "lost" not in users
    for _ in ("starts the call", "ends it"):
        venue.command("node-1", "market", "open")
    async with trading(venue, "CLIENT5"):
        pass
