"""`exchange cluster monitoring` finds the targets in exchange.toml, and keeps the operator's own
files."""

from __future__ import annotations

import json

import pytest
import yaml
from click.testing import CliRunner

from replicated_exchange.exchange.cli import cli
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder
from replicated_exchange.exchange.monitoring.files import yaml_text

MACHINES = {"addresses.node_http": '["10.7.0.1:7201", "10.7.0.2:7202", "node3.example:7203"]'}


def run(tmp_path, *words, changes=None, name="venue"):
    path = tmp_path / name / "exchange.toml"
    if not path.exists():
        write_exchange_folder(path.parent, 100, changes, with_pages=True)
    return CliRunner().invoke(cli, ["monitoring", *map(str, words), "--config", str(path)])


def addresses(result):
    (job,) = json.loads(result.stdout)["scrape_configs"]
    return {each["labels"]["process"]: each["targets"][0] for each in job["static_configs"]}


def test_each_process_with_metrics_is_a_target(tmp_path):
    result = run(tmp_path, "--json")
    found = addresses(result)
    assert found["node-2"] == "127.0.0.1:7302"
    assert found["gateway-web-1"] == "127.0.0.1:8191"  # not the port of its users
    assert found["posttrade"] == "127.0.0.1:8195"
    assert "operations" not in found
    assert not result.stderr


def test_ports_that_another_machine_cannot_reach_get_a_warning(tmp_path):
    result = run(tmp_path, "--json", changes=MACHINES)
    assert addresses(result)["node-3"] == "node3.example:7303"
    assert "gateway-fix" in result.stderr
    assert "node-1" not in result.stderr


@pytest.mark.parametrize(("bound", "host"), [("0.0.0.0", "10.7.0.1"), ("127.0.0.1", "127.0.0.1")])
def test_a_target_is_where_its_port_is_bound(tmp_path, bound, host):
    changes = MACHINES | {"addresses.monitoring_bind_host": f'"{bound}"'}
    assert addresses(run(tmp_path, "--json", changes=changes))["node-1"] == f"{host}:7301"


def test_a_second_run_replaces_the_rules_and_keeps_the_receivers(tmp_path):
    folder = tmp_path / "monitoring"
    assert run(tmp_path, folder).exit_code == 0
    (folder / "alertmanager.yml").write_text("mine")
    result = run(tmp_path, folder, "--runbooks", "https://wiki.example/run", "--json", name="test")
    assert {"file": "alertmanager.yml", "state": "kept"} in json.loads(result.stdout)["files"]
    assert (folder / "alertmanager.yml").read_text() == "mine"
    assert "https://wiki.example/run#a-disk-is-full" in (folder / "exchange-rules.yml").read_text()
    assert {path.name for path in (folder / "targets").iterdir()} == {"venue.json", "test.json"}


def test_a_second_run_names_the_files_that_contradict_its_options(tmp_path):
    folder = tmp_path / "monitoring"
    assert not run(tmp_path, folder, "--interval", 15, "--prometheus", "a.example:1").stderr
    warnings = run(tmp_path, folder, "--name", "new", "--alertmanager", "b.example:2").stderr
    assert "prometheus.yml is kept, and lacks --alertmanager b.example:2" in warnings
    assert "venue.json has the same targets" in warnings
    assert "new.json" not in warnings


@pytest.mark.parametrize(
    "words",
    [
        ("--name", "../up"),
        ("--runbooks", "https://a/{{ $value }}"),
        ("--alertmanager", "http://a:9093"),
        ("--interval", "0"),
    ],
)
def test_a_wrong_option_writes_nothing(tmp_path, words):
    result = run(tmp_path, tmp_path / "monitoring", *words)
    assert (result.exit_code, words[0] in result.stderr) == (2, True)
    assert not (tmp_path / "monitoring").exists()


def test_a_folder_that_cannot_be_written_is_named(tmp_path):
    (tmp_path / "file").touch()
    result = run(tmp_path, tmp_path / "file" / "monitoring")
    assert (result.exception.code, "cannot be written" in str(result.exception)) == (1, True)


def test_text_that_yaml_would_take_for_something_else_is_quoted():
    values = ["no", "y", "1", "1e5", "08", "x: y", "a #b", 'it\'s "x"', "5s", "a\n  b"]
    text = yaml_text({"z": values, "a": values}, "ours")
    assert list(yaml.safe_load(text).items()) == [("z", values), ("a", values)]
    assert text.startswith("# ours\nz:\n- 'no'\n- 'y'\n- '1'\n- '1e5'\n- '08'\n")
    assert text.count("- |-\n  a\n    b\n") == 2
