"""exchange/connections/nodes.py chooses the addresses, the name and the certificate of a caller."""

import re

from support.layout import ROOT

from replicated_exchange.exchange.config import settings
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.config.process_table import RELAY
from replicated_exchange.exchange.connections.nodes import Nodes
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder


def test_a_process_shows_its_own_certificate_at_every_partition(tmp_path, monkeypatch):
    monkeypatch.setattr(settings, "client_tls", lambda config, name: (config.partition, name))
    write_exchange_folder(tmp_path, partitions=2)
    home, other = load(tmp_path / "exchange.toml").all_partitions()
    relay = other.process(RELAY)
    nodes = Nodes(other, relay).partitions()[0]
    assert (nodes.tls, nodes.client_id()) == ((1, "relay"), relay.client_id)
    assert nodes.addresses == Nodes(home).addresses != Nodes(other).addresses
    assert Nodes(home).client_id() != Nodes(home).client_id()


def test_only_the_modules_below_it_choose_a_certificate_themselves():
    files = (ROOT / "exchange").rglob("*.py")
    found = {each.name for each in files if re.search(r"\b(any_)?client_tls\(", each.read_text())}
    assert found == {"nodes.py", "settings.py", "exchange_ids.py"}
