"""The order in which the services of an embedded exchange start."""

from replicated_exchange import Exchange
from replicated_exchange.embedded.services import Services
from replicated_exchange.exchange.config.file import load


def test_on_the_real_clock_the_receivers_of_the_feed_start_before_the_election(monkeypatch):
    spawn, early = Services.spawn, set()

    def noting(services, name, config):
        if not any(services.nodes()):
            early.add(name)
        return spawn(services, name, config)

    monkeypatch.setattr(Services, "spawn", noting)
    with Exchange() as exchange:
        assert exchange.services == [each.name for each in load(exchange.config_path).processes()]
    assert early == {"node-1", "node-2", "node-3", "marketdata", "gateway-market-data"}
