"""The client's lists as DataFrames."""

import pickle
import sys
from decimal import Decimal

import pytest

from replicated_exchange import Exchange

pandas = pytest.importorskip("pandas")
pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def traded():
    with Exchange(start="2027-03-01T10:00") as started:
        started.trader("ACC2").sell("AAPL", 10, "100.10")
        started.trader().buy("AAPL", 4, "market")
        started.trader().buy("AAPL", 5, "99.00")
        started.settle()
        yield started


def test_a_frame_of_orders_has_a_column_for_each_field(traded):
    orders = traded.trader().orders()
    frame = pandas.DataFrame(orders)
    assert frame[["side", "quantity", "price", "status"]].to_numpy().tolist() == [
        ["buy", 4, None, "filled"],
        ["buy", 5, Decimal("99.00"), "open"],
    ]
    assert [*frame.time.dt.hour] == [15, 15]
    assert "raw" not in frame
    assert pickle.loads(pickle.dumps(orders)).df.equals(orders.df)  # noqa: S301


def test_df_has_floats_and_an_index(traded):
    trader = traded.trader()
    assert trader.positions().df.loc["AAPL", "average_price"] == 100.1
    assert trader.instruments().df.loc["AAPL", "tick_size"] == 0.01
    for prices in (
        trader.orders().df.average_price,
        trader.fills().df.price,
        trader.trades("AAPL").df.price,
        trader.candles("AAPL").df.close,
    ):
        assert prices.resample("1h").mean().to_dict() == {pandas.Timestamp("2027-03-01T15Z"): 100.1}


@pytest.mark.parametrize("method", ["orders", "open_orders", "fills", "positions"])
def test_df_without_rows_has_the_same_columns(traded, method):
    full, empty = (getattr(traded.trader(each), method)().df for each in ("ACC1", "ACC3"))
    assert (full.empty, empty.empty) == (False, True)
    assert empty.dtypes.equals(full.dtypes)


def test_only_df_needs_pandas(traded, monkeypatch):
    monkeypatch.setitem(sys.modules, "pandas", None)
    fills = traded.trader().fills()
    with pytest.raises(ImportError, match="needs the package pandas"):
        _ = fills.df
