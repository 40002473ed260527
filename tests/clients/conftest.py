import pytest

from replicated_exchange import Exchange

INSTRUMENTS = dict.fromkeys(("AAPL", "MSFT", "NVDA", "TSLA"), "100.00")


@pytest.fixture
def exchange():
    """In virtual time, with two web gateways."""
    settings = {
        "addresses.web": ["127.0.0.1:8080", "127.0.0.1:8082"],
        "addresses.web_http": ["127.0.0.1:8091", "127.0.0.1:8092"],
    }
    with Exchange(
        start="2027-03-01T10:00", seed=1, instruments=INSTRUMENTS, settings=settings
    ) as exchange:
        yield exchange


@pytest.fixture
def ann(exchange):
    return exchange.trader("ACC1")


@pytest.fixture
def bob(exchange):
    return exchange.trader("ACC2")


@pytest.fixture(scope="module")
def live():
    """On the real clock, for clients with a loop of their own. The tests of a file share it."""
    with Exchange(instruments=INSTRUMENTS) as exchange:
        yield exchange
