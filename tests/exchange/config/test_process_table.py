"""The table of processes: each entry names what exists, and everything that starts one has it."""

from __future__ import annotations

import re
from operator import attrgetter
from pathlib import Path
from pkgutil import resolve_name

import pytest
from support.compose_files import services_of

from replicated_exchange.exchange.config.file import LISTS, Config, load
from replicated_exchange.exchange.config.process_table import PROCESSES, ProcessKind
from replicated_exchange.exchange.config.settings import certificate_names

ROOT = Path(__file__).resolve().parents[3]


@pytest.mark.parametrize("kind", PROCESSES, ids=lambda kind: kind.name)
def test_an_entry_names_keys_and_functions_that_exist(kind: ProcessKind) -> None:
    config = Config()
    assert callable(resolve_name(kind.service))
    assert kind.http in kind.ports
    for key in kind.ports:
        assert hasattr(config.addresses, key)
    if kind.client_id:
        assert isinstance(attrgetter(kind.client_id)(config), str)
    if kind.listener:
        assert attrgetter(f"{kind.listener}certificate")(config) is None
    assert not kind.clients or kind.clients in LISTS


def test_compose_runs_each_process_with_a_certificate_of_its_own() -> None:
    config = load(ROOT / "deploy" / "exchange.toml")
    services = services_of()
    started = {tuple(each["command"]) for each in services.values() if "command" in each}
    assert len(traders := {words for words in started if words[0] == "traders"}) == 1
    assert started - traders == {process.verb for process in config.processes()}
    folders = set(re.findall(r":/tls/([\w-]+)", str(services["certificates"]))) - {"authority"}
    assert folders == set(certificate_names(config))  # the traders have the operator's
