"""What Helm renders from the chart, and the values that it refuses."""

from __future__ import annotations

import base64
import json
import re
import tomllib
from dataclasses import replace
from pathlib import Path

import pytest
import yaml
from cryptography import x509
from kubernetes_lab import CHART, ROOT, run
from services.monitors import check

from deploy.configuration import MONITORING
from replicated_exchange.exchange.config.file import load, parse
from replicated_exchange.exchange.config.process_table import LISTENERS, PROCESSES, RELAY, WITNESS
from replicated_exchange.exchange.config.settings import certificate_names
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder
from replicated_exchange.exchange.monitoring.files import RULES, targets, watched

pytestmark = pytest.mark.services

UP = 'up{{job="exchange", exchange="{exchange}", kind="{kind}", process="{process}"}}'
MONITOR = '--set-json=networkPolicy.monitoring=[{"podSelector": {}}]'
COMPONENT = "app.kubernetes.io/component"
MORE = """
[[drop_copy_sessions]]
comp_id = "RISK1"
sessions = ["*"]
"""


@pytest.fixture(scope="module")
def text(tmp_path_factory: pytest.TempPathFactory) -> str:
    changes = {
        "marketdata.glimpse_password": '"a\\"b\\\\c"',
        "fix.session_end": "17:30:00",
        "fix.gateway_id": '"orders-1"',
        "trading_day.holidays": "[2030-12-25]",
        "addresses.feed_receivers": '["10.0.9.5:6000"]',
        "risk.min_equity": "2000.50",
        "tuning.cores": '["node=2"]',
        "tuning.other_cores": '"0-1"',
        "tuning.huge_pages": '["marketdata"]',
    }
    folder = tmp_path_factory.mktemp("venue")
    return write_exchange_folder(folder, 0, changes, with_pages=True, more=MORE).read_text()


def render(folder: Path, text: str, *words: str, release: str = "venue"):
    (folder / "given.toml").write_text(text)
    given = f"--set-file=configuration={folder / 'given.toml'}"
    return run(folder, "helm", "template", release, CHART, "--kube-version=1.34.0", given, *words)


@pytest.mark.parametrize("spares", ["false", "true"])
def test_the_pods_get_the_users_file_with_other_places(tmp_path: Path, text: str, spares) -> None:
    counts = "fix.replicas=2,fixMarketData.replicas=2,operations.replicas=2,node.replicas=5"
    counts += f",router.replicas=1,spares={spares}"
    done = render(tmp_path, text, "--set", counts, "--set", "certificates.source=existing")
    assert done.returncode == 0, done.stderr
    encoded = re.search(r"exchange\.toml: (\S+)", done.stdout)[1]
    (tmp_path / "exchange.toml").write_bytes(base64.b64decode(encoded))
    given, found = load(tmp_path / "given.toml"), load(tmp_path / "exchange.toml")

    assert {each.kind for each in found.processes()} == set(PROCESSES) - {WITNESS, RELAY}
    for kind in set(PROCESSES) - {WITNESS, RELAY}:  # the chart has one site
        assert all(found.addresses_of(key) for key in kind.optional_ports), kind
        assert {bool(found.addresses_of(key)) for key in kind.spare_ports} <= {spares == "true"}
    assert found.addresses.feed_receivers == given.addresses.feed_receivers != ()
    mounted = set(re.findall(r'path: "\w+/([\w-]+)\.key"', done.stdout))
    assert mounted == {*certificate_names(found).values(), "members"}

    for listener in LISTENERS:
        table, _, prefix = listener.partition(".")
        assert found.value(f"{listener}key") == Path("/run/exchange/tls/members.key")
        plain = replace(
            getattr(found, table), **{f"{prefix}key": None, f"{prefix}certificate": None}
        )
        found = replace(found, **{table: plain})
    given = replace(given, tuning=replace(given.tuning, cores=(), other_cores=""))
    places = ("data_dir", "source", "addresses", "tls")
    assert replace(found, **{name: getattr(given, name) for name in places}) == given


def file_of_pods(done) -> dict:
    assert done.returncode == 0, done.stderr
    encoded = re.search(r"exchange\.toml: (\S+)", done.stdout)[1]
    return tomllib.loads(base64.b64decode(encoded).decode())


def test_no_tainted_machine_counts_as_room_for_a_pod(tmp_path: Path, text: str) -> None:
    """Kubernetes has the policy without a feature gate from 1.26 on."""
    values = "--set=spares=true,web.maxReplicas=6,operations.replicas=2,fixMarketData.replicas=2"
    done = render(tmp_path, text, values, "--kube-version=1.31.0")
    objects = filter(None, yaml.safe_load_all(done.stdout))
    pods = [each["spec"]["template"]["spec"] for each in objects if each["kind"] == "StatefulSet"]
    spreads = [each for pod in pods for each in pod.get("topologySpreadConstraints", ())]
    assert len(spreads) > 1
    assert {each["nodeTaintsPolicy"] for each in spreads} == {"Honor"}


def test_the_autoscaler_starts_from_the_pods_that_spares_need(tmp_path: Path, text: str) -> None:
    values = "--set=web.replicas=1,web.maxReplicas=4,spares=true,monitoring.podMonitor=true"
    done = render(tmp_path, text, values, MONITOR)
    rules = json.loads(re.search(r"relabelings: (.*)", done.stdout)[1])
    [marked] = (each["regex"] for each in rules if each["targetLabel"] == "optional")
    fixed = [each["labels"] for each in targets(watched(parse(file_of_pods(done))), "venue")]
    assert marked.split("|") == [each["process"] for each in fixed if "optional" in each]
    assert file_of_pods(done)["web"]["optional_gateways"] == [3, 4]
    objects = filter(None, yaml.safe_load_all(done.stdout))
    web = {e["kind"]: e["spec"] for e in objects if e["metadata"]["name"] == "venue-gateway-web"}
    assert [web["HorizontalPodAutoscaler"][f"{end}Replicas"] for end in ("min", "max")] == [2, 4]
    assert "replicas" not in web["StatefulSet"]
    assert web["StatefulSet"]["template"]["spec"]["topologySpreadConstraints"][0]["maxSkew"] == 1

    done = render(tmp_path, text, "--set=web.maxReplicas=null")
    assert "optional_gateways" not in file_of_pods(done)["web"]
    assert "Autoscaler" not in done.stdout


def test_only_the_values_declare_a_volume_of_the_pods_encrypted(tmp_path: Path, text: str) -> None:
    def keys(values: str, top: str = "") -> dict:
        done = render(tmp_path, top + text, f"--set={values}")
        return {key: value for key, value in file_of_pods(done).items() if "encrypt" in key}

    assert keys("encryption=null") == {}, "as with --reuse-values of an earlier chart"
    assert keys("encryption.required=true") == {"require_encryption": True}
    declared = 'encrypted_volumes = ["/data"]\n'
    assert keys("encryption.volumes={/tmp}", declared) == {"encrypted_volumes": ["/tmp"]}
    assert "declare those in encryption.volumes" in render(tmp_path, declared + text).stderr


@pytest.mark.parametrize(
    ("cpu", "target", "refusal"),
    [
        *[("4", 70, "one event loop"), ("1400m", 70, "one event loop")],
        *[("0m", 70, "request no CPU"), ("0", 70, "request no CPU")],
        ("500m,web.resources.limits.cpu=500m", 150, "limits.cpu is 500m"),
        *[("500m,web.resources.limits.cpu=500m", 70, ""), ("1,web.resources.limits.cpu=2", 90, "")],
        *[("1", 70, ""), ("0.5", 70, ""), ("250m", 200, ""), ("4", 20, "")],
    ],
)
def test_a_gateway_must_be_able_to_reach_the_autoscalers_target(
    tmp_path, text, cpu, target, refusal
):
    values = f"web.resources.requests.cpu={cpu},web.targetCPUUtilizationPercentage={target}"
    done = render(tmp_path, text, f"--set=web.maxReplicas=3,{values}")
    assert (bool(done.returncode), refusal in done.stderr) == (bool(refusal), True), done.stderr


@pytest.mark.parametrize("spares", ["false", "true"])
def test_each_partition_gets_its_own_pods_budgets_and_policies(tmp_path: Path, spares) -> None:
    changes = {"marketdata.glimpse_password": '"secret"'}
    path = write_exchange_folder(tmp_path, 0, changes, with_pages=True, more=MORE, partitions=3)
    tied = 'sessions = ["CLIENT2", "RISK1"]\naddresses.feed_receivers = ["10.0.9.5:6000"]\n'
    given = path.read_text().replace("number = 2\n", f"number = 2\n{tied}")
    values = f"spares={spares},certificates.source=existing,monitoring.podMonitor=true"
    rules = f"--set-file=monitoring.rules={MONITORING / RULES}"
    done = render(tmp_path, given, "--set", values, rules, MONITOR)
    assert done.returncode == 0, done.stderr
    path.write_bytes(base64.b64decode(re.search(r"exchange\.toml: (\S+)", done.stdout)[1]))
    objects = {(e["kind"], e["metadata"]["name"]): e for e in yaml.safe_load_all(done.stdout) if e}
    sets = {name: each["spec"] for (kind, name), each in objects.items() if kind == "StatefulSet"}
    pods = {f"{name}-{n + 1}" for name, spec in sets.items() for n in range(spec["replicas"])}

    def selected(selector: dict) -> set[str]:
        labels = {name: spec["template"]["metadata"]["labels"] for name, spec in sets.items()}
        return {name for name in sets if selector["matchLabels"].items() <= labels[name].items()}

    for own in (config := load(path)).all_partitions():
        assert len(own.processes(RELAY)) == 2
        for process in own.processes():
            pods.remove(pod := process.http.host.partition(".")[0])
            spec = sets[pod.rpartition("-")[0]]["template"]["spec"]
            words = spec["containers"][0]["args"]
            assert (words[-2:] == ["--partition", str(own.partition)]) == bool(own.partition)
            assert f"{process.number}/{process.name_in_certificate}.key" in str(spec["volumes"])
        nodes = f"venue-{own.flat_name('node')}"
        assert selected(objects["PodDisruptionBudget", nodes]["spec"]["selector"]) == {nodes}
        policy = objects["NetworkPolicy", nodes]["spec"]
        assert selected(policy["ingress"][0]["from"][0]["podSelector"]) == {nodes}
        assert ("egress" in policy) == bool(own.addresses.feed_receivers) == (own.partition == 2)
        assert not own.addresses.multicast
        assert all(own.flat_name("marketdata") in at.host for at in own.addresses.marketdata_feed)
    assert pods == set(), "each pod runs a process of the file"
    assert {"venue-p2-gateway-fix", "venue-p2-gateway-drop-copy"} < sets.keys()
    assert config.partition_of("ZVZZT") == 2
    assert 'transfer --from "$POD_NUMBER" --partition 1' in str(sets["venue-p1-node"])
    assert ("venue-p2-gateway-fix-spare" in sets) == (spares == "true")

    [endpoint] = objects["PodMonitor", "venue"]["spec"]["podMetricsEndpoints"]
    expected = str(objects["PrometheusRule", "venue"])
    for target in targets(watched(config), "venue"):
        pod, wanted = target["targets"][0].partition(".")[0], target["labels"]
        own = sets[pod.rpartition("-")[0]]["template"]["metadata"]["labels"]
        labels = {
            "__meta_kubernetes_pod_name": pod,
            "__meta_kubernetes_pod_label_app_kubernetes_io_component": own[COMPONENT],
        }
        for rule in endpoint["relabelings"]:
            source = ";".join(labels[name] for name in rule.get("sourceLabels", ()))
            if found := re.fullmatch(rule.get("regex", "(.*)"), source):
                template = re.sub(r"\$\{(\d)}", r"\\\1", rule.get("replacement", "${1}"))
                labels[rule["targetLabel"]] = found.expand(template)
        assert wanted.items() <= labels.items()
        assert 'process="{process}", partition="{partition}"'.format_map(wanted) in expected


def test_the_alerts_see_only_this_exchange_and_count_missing_pods(
    tmp_path: Path, text: str
) -> None:
    values = "web.maxReplicas=4,fix.replicas=2,spares=true,certificates.source=existing"
    done = render(
        tmp_path, text, f"--set-file=monitoring.rules={MONITORING / RULES}", "--set", values
    )
    assert done.returncode == 0, done.stderr
    groups = json.loads(re.search(r"groups: (.*)", done.stdout)[1])
    (rules := tmp_path / "rules.yml").write_text(json.dumps({"groups": groups}))

    encoded = re.search(r"exchange\.toml: (\S+)", done.stdout)[1]
    (tmp_path / "exchange.toml").write_bytes(base64.b64decode(encoded))
    processes = watched(load(tmp_path / "exchange.toml"))
    wanted = [each["labels"] for each in targets(processes, "venue")]

    def case(missing: set[str], firing: str, other: str = "1") -> dict:
        series = [
            {"series": UP.format_map(one | {"exchange": name}), "values": f"{value}x3"}
            for name, value in (("venue", "1"), ("other", other))
            for one in wanted
            if name != "venue" or one["process"] not in missing
        ]
        expected = [{"labels": f'{{alertname="Exchange{n}"}}', "value": 1} for n in firing.split()]
        question = 'group by (alertname) (ALERTS{alertstate="firing"})'
        test = {"expr": question, "eval_time": "2m", "exp_samples": expected}
        return {"interval": "1m", "input_series": series, "promql_expr_test": [test]}

    cases = [
        case(set(), "", other="0"),
        case({"node-1", "gateway-ouch-2"}, "NodeDown ProcessDown"),
        case({"gateway-web-3", "gateway-web-4"}, ""),
        case({"gateway-web-2"}, "ProcessDown"),
        case({"gateway-fix-2-spare"}, ""),
        case({"gateway-fix-2", "gateway-fix-2-spare"}, "ProcessDown"),
        case({"node-1", "node-3"}, "NodeDown MajorityLost"),
    ]
    tests = {"rule_files": [str(rules)], "evaluation_interval": "1m", "tests": cases}
    (tmp_path / "tests.yml").write_text(json.dumps(tests))
    assert "SUCCESS" in check("promtool", "test", "rules", tmp_path / "tests.yml")


def test_only_the_post_trade_pod_gets_its_service_account(tmp_path: Path, text: str) -> None:
    done = render(tmp_path, text, "--set", "postTrade.serviceAccountName=archive")
    (found,) = (each for each in done.stdout.split("\n---\n") if "serviceAccountName" in each)
    assert 'serviceAccountName: "archive"' in found
    assert re.search(r"(?m)^  name: .*post-?trade", found)


def test_clients_can_verify_the_address_of_a_load_balancer(tmp_path: Path, text: str) -> None:
    hosts = "--set=clientTls.hosts={10.1.2.3,venue.example}"
    output = render(tmp_path, text, hosts).stdout
    encoded = re.search(r'(?s)\n  name: "venue-members-tls".*?tls\.crt: (\S+)', output)[1]
    extensions = x509.load_pem_x509_certificate(base64.b64decode(encoded)).extensions
    names = extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert [str(each) for each in names.get_values_for_type(x509.IPAddress)] == ["10.1.2.3"]
    assert names.get_values_for_type(x509.DNSName)[0] == "venue.example"

    source = "--set=certificates.source=cert-manager,certificates.issuer.name=own"
    output = render(tmp_path, text, hosts, source).stdout
    assert re.findall(r".*10\.1\.2\.3.*", output) == ['  ipAddresses: ["10.1.2.3"]']


def test_the_chart_passes_lint_and_has_the_version_of_the_program(
    tmp_path: Path, text: str
) -> None:
    (tmp_path / "given.toml").write_text(text)
    given = f"--set-file=configuration={tmp_path / 'given.toml'}"
    done = run(tmp_path, "helm", "lint", "--strict", "--kube-version=1.34.0", CHART, given)
    assert done.returncode == 0, done.stdout
    version = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"]
    assert f'appVersion: "{version}"' in (CHART / "Chart.yaml").read_text()


@pytest.mark.parametrize(
    ("change", "values", "sentence"),
    [
        (lambda text: "", "", "configuration is empty"),
        (lambda text: text + "[[", "", "is not TOML"),
        (lambda text: re.sub("glimpse_password.*", "", text), "", "has the default passwords"),
        (lambda text: 'accounts = "a.csv"\n' + text.split("[[")[0], "", "files.a\\.csv=DIR/a.csv"),
        (lambda text: text + '[[fix_sessions]]\ncomp_id = "X"\ngateway = 2', "", "fix.replicas"),
        (lambda text: text + '[archive]\nfolder = "a"', "", "use archive.s3"),
        (lambda text: text.replace("base_port = 0", "base_port = 9"), "", "real ports"),
        (str, "clientTls.enabled=false", "allow_plaintext_on_network"),
        (str, "certificates.source=cert-manager", "issuer.name is empty"),
        (str, "node.hostNetwork=true", "networkPolicy.hosts"),
        (str, "operators={operator}", "remove that name"),
        (lambda text: text + '[kyc]\nwebhook_secret_file = "a"', "", "kyc.webhookSecretName"),
        (lambda text: text + '[kyc]\nmirrors = ["a"]', "", "kyc.personalData.enabled=true"),
        (str, "kyc.webhookSecretName=kyc,web.replicas=0", "raise web.replicas"),
        (str, "kyc.personalData.operator=eve", "add that name to operators"),
        (str, "monitoring.podMonitor=true", "networkPolicy.monitoring"),
        (str, "monitoring.rules=rules.yml", "--set-file monitoring.rules"),
        (str, "web.replicas=1,web.maxReplicas=1,spares=true", "choose 2 to 16"),
        (str, "web.replicas=0,web.maxReplicas=3", "raise web.replicas"),
        (str, "web.maxReplicas=3,defaults.resources.requests=null", "web.resources.requests.cpu"),
        (str, "ouch.maxReplicas=3", "maxReplicas"),
        (str, "encryption.volumes={data}", "/mirror"),
        (str, "node.replicas=4", "/node/replicas"),
        (str, "web.replica=4", "replica"),
    ],
)
def test_wrong_values_are_refused(tmp_path: Path, text: str, change, values, sentence) -> None:
    done = render(tmp_path, change(text), *(["--set", values] if values else []))
    assert done.returncode != 0
    assert sentence in done.stderr
