"""How a result is shown: its caveats, its report, its JSON and its picture."""

import json
from dataclasses import replace

import pytest
from click.testing import CliRunner
from test_backtest_bars import FLAT, Script, buy, sell, series

from replicated_exchange.backtest import Caveat, Settings, backtest
from replicated_exchange.backtest.caveat_lines import caveat_lines
from replicated_exchange.exchange.cli import cli

STRATEGY = """
from replicated_exchange import Strategy

class InAndOut(Strategy):
    def on_bar(self, bar):
        (self.sell if self.position("XYZ") else self.buy)("XYZ", 100, "market")
"""
BARS = """Date,Open,High,Low,Close,Volume
2024-03-04,100,101,99,100,1000000
2024-03-05,100,101,99,100,1000000
2024-03-06,121,125,120,122,1000000
"""


def lines(*caveats, width=200, names_symbols=True):
    return caveat_lines(caveats, width, names_symbols=names_symbols)


def of_instruments(count):
    """The strategy buys 10 shares of the first instrument, 20 of the second, and so on."""
    symbols = [f"S{number}" for number in range(1, count + 1)]
    script = Script(lambda my: [my.buy(x, 10 * int(x[1:]), "market") for x in symbols])
    bars = [series(FLAT, (100, 102, 100, 102), symbol=each) for each in symbols]
    return backtest(script, Settings(bars=bars, cash=10**7))


def test_warnings_come_first_and_the_invented_path_last():
    assert lines(
        Caveat("invented_path", "", 0, "A long text."),
        Caveat("rounded", "", 1, "Prices are rounded."),
        Caveat("cut", "", 2, "2 orders were cut.", is_warning=True),
    ) == [
        "Warning: 2 orders were cut.",
        "Note: Prices are rounded.",
        "Note: The path within each bar, the spread and the depth are invented.",
    ]


def test_a_text_is_wrapped_without_breaking_an_option():
    caveat = Caveat("zone", "", 1, "Pass the zone with --bars-time-zone.")
    assert lines(caveat, width=36) == ["Note: Pass the zone with", "  --bars-time-zone."]


def test_a_text_is_printed_once_with_the_instruments_that_it_concerns():
    rounded = [Caveat("rounded", f"S{n}", 1, "Prices are rounded.") for n in range(100)]
    assert lines(*rounded[:2]) == ["Note: S0, S1: Prices are rounded."]
    assert lines(*rounded) == ["Note: S0, S1, S2 and 97 other instruments: Prices are rounded."]
    assert lines(rounded[0], names_symbols=False) == ["Note: Prices are rounded."]
    assert lines(Caveat("ended", "S0", 1, "S0 ends early.")) == ["Note: S0 ends early."]


def test_many_texts_of_a_kind_give_the_one_with_the_most_cases():
    thin = [Caveat("thin", f"S{n}", n, f"{n} bars of S{n} are thin.", True) for n in range(100)]
    assert len(lines(*thin[:3])) == 3
    assert lines(*thin) == [
        "Warning: 99 bars of S99 are thin. 99 more of this kind concern S0, S1, S2 and 96 other "
        "instruments. --json and result.caveats list all."
    ]


def test_the_command_prints_the_caveats_first_and_has_records_in_its_json(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "strategy.py").write_text(STRATEGY)
    (tmp_path / "XYZ.csv").write_text(BARS)
    words = ["backtest", "strategy.py", "--bars", "XYZ.csv"]
    shown = " ".join(CliRunner().invoke(cli, words).stdout.split())
    assert shown.index("Note: The path") < shown.index("performance")
    assert "round trips 1 win rate 100.00% average profit 2,096.25" in shown
    assert "time in the market 66.67% average duration in days 1.0" in shown
    assert "XYZ long 100 2024-03-05 09:30 100.015 2024-03-06 09:30 120.9835 2,096.25" in shown
    facts = json.loads(CliRunner().invoke(cli, [*words, "--json"]).stdout)
    [trip], figures = facts["round_trips"], facts["trade_statistics"]
    assert (trip["exit_time"], trip["duration"]) == ("2024-03-06T09:30:00-05:00", 86_400)
    assert (figures["win_rate"], figures["profit_factor"]) == (1, None)
    assert [each["text"] for each in facts["caveats"]] == facts["notes"]
    assert "invented_path" in [each["kind"] for each in facts["caveats"]]


def test_python_prints_the_report_with_only_the_last_fills(monkeypatch):
    monkeypatch.setenv("COLUMNS", "20")
    script = Script(*[buy(10, "market"), sell(10, "market")] * 30)
    result = backtest(script, Settings(bars=series(*[FLAT] * 61)))
    warning = Caveat("cut", "XYZ", 2, "2 orders were cut short.", is_warning=True)
    text = str(replace(result, caveats=[warning]))
    assert text.startswith("Warning: 2 orders\n  were cut short.\n\nperformance\n")
    assert "the last 10 of 30 closed round trips; result.round_trips has all" in text
    assert "the last 10 of 60 fills; result.fills has all" in text
    assert "Fill(" not in repr(result)


def test_a_notebook_shows_the_report():
    pretty = pytest.importorskip("IPython.lib.pretty").pretty
    result = of_instruments(1)
    assert pretty(result) == str(result)


def test_the_report_of_many_instruments_has_the_best_and_the_worst():
    text = str(of_instruments(21))
    table = text.partition("the 10 best and the 10 worst of 21 instruments")[2].splitlines()[3:23]
    assert [row.split()[0] for row in table] == [f"S{n}" for n in range(21, 0, -1) if n != 11]
    assert text.count("price of S") == 1
    assert str(of_instruments(3)).count("price of S") == 3


def test_each_of_a_few_instruments_has_its_price_fills_and_position(tmp_path):
    result = of_instruments(2)
    assert [list(each) for each in result.instrument_curves["S1"]] == [[100, 100, 102], [0, 0, 10]]
    charts = result.plot(tmp_path / "plot.png").axes
    assert [x.get_ylabel() for x in charts] == ["S1", "position", "S2", "position", "profit"]
    assert [price for _, price in charts[0].collections[0].get_offsets()] == [100.015]
    assert [charts[1].dataLim.ymax, charts[3].dataLim.ymax] == [10, 20]
    assert (tmp_path / "plot.png").read_bytes().startswith(b"\x89PNG")


def test_many_instruments_have_a_row_each_in_the_order_of_their_profits():
    pytest.importorskip("matplotlib").use("agg")
    result = of_instruments(26)
    _, *columns = result.plot().axes
    labels = [[each.get_text().split() for each in axes.get_yticklabels()] for axes in columns]
    assert [len(each) for each in labels] == [13, 13]
    assert (labels[0][0], labels[1][-1]) == (["S26", "+512"], ["S1", "+20"])
    assert [x.get_ylabel() for x in result.plot(symbols="S7").axes] == ["S7", "position", "profit"]


def test_a_plot_refuses_an_unknown_instrument_and_format():
    result = of_instruments(2)
    with pytest.raises(ValueError, match="no instrument 'S3': choose from S1, S2"):
        result.plot(symbols=["S3"])
    with pytest.raises(ValueError, match=r"must end in \.png"):
        result.plot("plot.gif")
