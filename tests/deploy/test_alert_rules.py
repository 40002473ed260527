"""The files of deploy/monitoring, and what promtool and amtool say about them."""

from __future__ import annotations

import json
import re

import pytest
from alert_cases import CASES, promtool_tests
from services.monitors import check
from support.markdown import ROOT, anchors

from deploy.configuration import MONITORING, monitoring_files
from replicated_exchange.exchange.monitoring.files import RULES
from replicated_exchange.exchange.monitoring.rules import ALERTS, SUPERSEDED

NAMES = {alert.name for alert in ALERTS}


def test_the_folder_has_what_its_generator_writes():
    found = {
        str(path.relative_to(MONITORING)): path.read_text() for path in MONITORING.rglob("*.*")
    }
    wanted = {file.path: file.text for file in monitoring_files()}
    assert found == wanted, "run python -m deploy.configuration"


def test_each_alert_links_to_a_heading_of_the_runbooks():
    links = re.findall(r"runbook_url: (.*)#(.*)", (MONITORING / RULES).read_text())
    assert len(links) == len(ALERTS)
    for page, anchor in links:
        row = re.search(rf'<a id="{anchor}"></a>\[.*\]\((.*)#(.*)\)', (ROOT / page).read_text())
        assert row, f"{page} has no row with the id {anchor}"
        assert row[2] in anchors((ROOT / page).with_name(row[1]))


def test_each_alert_fires_in_a_case():
    firing = (names.split() for case in CASES for names in case.firing.values())
    assert {f"Exchange{name}" for names in firing for name in names} == NAMES
    assert {*SUPERSEDED, *(name for names in SUPERSEDED.values() for name in names)} <= NAMES


@pytest.mark.services
def test_promtool_and_amtool_accept_the_files():
    check("promtool", "check", "config", "--lint-fatal", MONITORING / "prometheus.yml")
    check("promtool", "check", "rules", "--lint-fatal", MONITORING / RULES)
    check("amtool", "check-config", MONITORING / "alertmanager.yml")


@pytest.mark.services
def test_promtool_passes_the_unit_tests(tmp_path):
    (path := tmp_path / "tests.yml").write_text(json.dumps(promtool_tests(str(MONITORING / RULES))))
    assert "SUCCESS" in check("promtool", "test", "rules", path)
