"""Bots order while the market is closed, over REST and over Alpaca's API."""

from __future__ import annotations

import tomllib
from decimal import Decimal
from pathlib import Path

import pytest

from replicated_exchange import Exchange, Rejected
from replicated_exchange.exchange.config.text import default_text
from replicated_exchange.exchange.folders.new_folder import new_config

SCHEDULE = {"trading_day.enabled": True}
NIGHT_ORDERS = SCHEDULE | {"trading_day.night_orders": True}
FRIDAY_EVENING = "2024-03-01T18:00"


def test_a_new_exchange_has_night_orders_and_an_embedded_one_has_not() -> None:
    text = default_text(config=new_config(with_pages=True))
    assert tomllib.loads(text)["trading_day"]["night_orders"] is True
    with Exchange(start=FRIDAY_EVENING, settings=SCHEDULE) as exchange:
        with pytest.raises(Rejected, match="closed"):
            exchange.trader().buy("AAPL", 1, 99)
        status = exchange.trader().get("/v1/trading-status", symbol="AAPL")
        assert "queuesOrders" not in status["instrument"]


@pytest.mark.slow
@pytest.mark.parametrize("partitions", [None, 2])
def test_an_order_outlasts_a_leader_a_weekend_and_a_holiday(
    tmp_path: Path, partitions: int | None
) -> None:
    """The file has no bar for Monday, and Tuesday opens 15 % higher."""
    rows = "2024-03-01,99,101,98,100,1000000", "2024-03-05,115,116,114,115,1000000"
    (path := tmp_path / "AAPL.csv").write_text(
        "\n".join(["Date,Open,High,Low,Close,Volume", *rows])
    )
    with Exchange(
        bars=path,
        instruments=["AAPL", "ZETA"],
        start="2024-03-01T15:58",
        accounts={"ANN": 10_000},
        settings=NIGHT_ORDERS,
        partitions=partitions,
    ) as exchange:
        ann = exchange.trader("ANN")
        exchange.jump_to(FRIDAY_EVENING)
        assert ann.get("/v1/trading-status", symbol="AAPL")["instrument"]["queuesOrders"]
        market = ann.buy("AAPL", 10, "market", client_order_id="evening")
        limit = ann.buy("ZETA", 10, 90).replace(price=91) or ann.open_orders("ZETA")[0]
        ann.buy("AAPL", 10, 95).cancel()
        assert ann.portfolio().buying_power == 10_000 - 1_100 - 910
        with pytest.raises(Rejected, match="closed, in which orders with time in force IOC"):
            ann.buy("AAPL", 1, 99, time_in_force="ioc")

        exchange.kill_leader()
        exchange.jump_to("2024-03-05T08:00")
        assert ann.buy("AAPL", 10, "market", client_order_id="evening").id == market.id
        assert len(ann.open_orders()) == 2
        exchange.jump_to("09:35")
        assert ann.order(market).average_price == Decimal(115)
        assert (ann.position("AAPL"), ann.order(limit).is_open) == (10, True)
        exchange.jump_to("16:30")
        assert ann.order(limit).status == "expired"
        exchange.settle()


@pytest.mark.slow
def test_the_setting_follows_the_file_and_waiting_orders_survive_a_restart(tmp_path: Path) -> None:
    folder = tmp_path / "exchange"
    with Exchange(folder=folder, start=FRIDAY_EVENING, settings=NIGHT_ORDERS) as exchange:
        order_id = exchange.trader().buy("AAPL", 10, 99).id
        file = folder / "exchange.toml"
        file.write_text(file.read_text().replace("night_orders = true", "night_orders = false"))
        for number in (1, 2, 3):
            exchange.restart(f"node-{number}")
        exchange.advance(seconds=5)
        assert exchange.trader().order(order_id).is_open
        with pytest.raises(Rejected, match="closed"):
            exchange.trader().buy("AAPL", 10, 99)
