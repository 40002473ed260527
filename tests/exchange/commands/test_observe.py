"""What `exchange status` and `exchange sessions` show of a running exchange."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest
from support.embedded import (
    EmbeddedExchange,
    embedded_exchange,
    verb,
)

from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.config.keys import toml_text


def as_a_monitoring_host_sees_it(exchange: EmbeddedExchange, refusing_ports: list[int]) -> Path:
    """A configuration for a host that may reach the HTTP ports of the nodes only."""
    source = exchange.config.source
    assert source is not None
    nobody = toml_text([f"127.0.0.1:{port - exchange.config.base_port}" for port in refusing_ports])
    text, count = re.subn("(?m)^node_client = .*$", f"node_client = {nobody}", source.read_text())
    assert count == 1
    path = source.with_name("monitoring.toml")
    path.write_text(text)
    assert [address.port for address in load(path).addresses.node_client] == refusing_ports
    return path


def columns_of(table: str) -> dict[str, str]:
    """Heading -> cell of the first row, by their places in the lines."""
    _, headings, _, first, *_ = table.splitlines()
    names = headings.split()
    places = [f" {headings}".index(f" {name}") for name in names]
    ends = [*places[1:], len(first)]
    return {
        name: first[place:end].strip() for name, place, end in zip(names, places, ends, strict=True)
    }


@pytest.mark.embedded
async def test_the_verbs_that_look_show_what_was_answered_under_its_heading(
    tmp_path: Path, refusing_ports: list[int]
) -> None:
    async with embedded_exchange(tmp_path) as exchange:
        assert exchange.config.source is not None
        source = exchange.config.source
        monitoring = as_a_monitoring_host_sees_it(exchange, refusing_ports)

        status = verb("status", "--config", monitoring)
        assert status.returncode == 0, status.stderr
        assert "leader: node" in status.stdout
        assert "no state hashes: no node answers" in status.stdout
        facts = json.loads(verb("status", "--json", "--config", monitoring).stdout)
        assert facts["quorum"] is True
        assert [node["reachable"] for node in facts["nodes"]] == [True] * 3

        sessions = verb("sessions", "--config", source).stdout
        cells = columns_of(sessions)
        first = json.loads(verb("sessions", "--json", "--config", source).stdout)[0]
        assert (cells["session"], cells["state"]) == (first["comp_id"], first["state"])
        assert (cells["in"], cells["out"]) == (str(first["next_in"]), str(first["next_out"]))
