"""The Python names that programs of users may rely on (docs/reference/public-names.md). The record
of a release never changes: a name that moves keeps an alias, and a new parameter has a default."""

from __future__ import annotations

import json
import subprocess
import sys
from importlib import import_module
from pathlib import Path
from pkgutil import resolve_name

import public_names
import pytest
from public_names import PUBLIC, VALUE, breaks, described

from replicated_exchange import api_reference
from replicated_exchange.backtest.result import Curves
from replicated_exchange.cluster import codec
from replicated_exchange.cluster.client import ClusterClient
from replicated_exchange.cluster.settings import Address
from replicated_exchange.marketdata.glimpse_client import BooksFromSnapshot
from replicated_exchange.marketdata.settings import LineSettings

RECORDS = sorted(Path(__file__).parent.glob("exchange/releases/*-names.json"))
SAME_OBJECTS = """
import sys
from pkgutil import resolve_name
for old in sys.argv[1:]:  # also with the compiled core
    new = old if old.startswith("replicated_exchange") else f"replicated_exchange.{old}"
    assert resolve_name(old) is resolve_name(new), old
"""


def missing(holder, names):
    return [name for name in names.split() if not hasattr(holder, name)]


@pytest.mark.slow
@pytest.mark.parametrize("record", RECORDS, ids=lambda path: path.stem)
def test_each_name_of_a_release_takes_the_calls_that_it_took_then(record):
    released = json.loads(record.read_text())
    subprocess.run([sys.executable, "-P", "-c", SAME_OBJECTS, *released], check=True)
    present = subprocess.check_output([sys.executable, "-P", public_names.__file__, record])
    assert [*breaks(released, json.loads(present))] == []


@pytest.mark.parametrize(
    ("later", "is_kept"),
    [
        (lambda a, b=1, *, c=2: 0, True),
        (lambda a=0, b=1, new=0, *more, d=3, c=2, **named: 0, True),
        (lambda a, b=1, c=2: 0, True),
        (lambda a, new=0, b=1, *, c=2: 0, False),
        (lambda a, b=1, *, c=2, new: 0, False),
        (lambda renamed, b=1, *, c=2: 0, False),
        (lambda a, b=2, *, c=2: 0, False),
        (lambda a, b, *, c=2: 0, False),
        (lambda a, *, b=1, c=2: 0, False),
        (lambda a, b=1: 0, False),
        (property(), False),
    ],
)
def test_a_signature_may_only_accept_more(later, is_kept):
    assert any(breaks(described(lambda a, b=1, *, c=2: 0), described(later))) != is_kept


def test_a_class_may_only_gain_members():
    old = {"Side": {"BUY": "1"}, "Order": {"id": VALUE}}
    assert not any(breaks(old, old | {"Side": {"BUY": "1", "SELL": "2"}}))
    assert [*breaks(old, {"Side": {"BUY": "2"}, "Order": {}})] == [
        "Side BUY was 1, and is 2",
        "Order id was value, and is missing",
    ]


def test_an_alias_is_the_same_object():
    old, new = map(
        import_module, ("replicated_exchange.harness.backtest", "replicated_exchange.backtest")
    )
    assert [name for name in old.__all__ if getattr(old, name) is not getattr(new, name)] == []


def test_a_result_takes_the_keywords_of_0_3_and_the_places_of_0_4():
    result = resolve_name("replicated_exchange.harness.backtest:Result")
    names = "seed start end profit fees drawdown cash orders rejections holdings fills curves"
    values = {name: place for place, name in enumerate(names.split())}
    assert result(**values) == result(*range(4), 0.0, 0.0, *range(4, 12))
    with pytest.raises(TypeError, match="lacks fills, curves"):
        result(*values.values())  # the places of 0.3 would give the fees to realized_profit


def test_curves_have_the_places_of_0_4_and_the_keys_of_0_5():
    columns = {"times": [1.0], "profits": [2.0], "symbol": "A", "prices": [3.0], "positions": [4]}
    curves = Curves(**columns, equities=[5.0])
    assert [curves[place] for place in range(5)] == [*columns.values()]
    assert (curves[-1], curves[:2]) == ([4], ([1.0], [2.0]))
    assert curves == columns | {"equities": [5.0]}
    assert (curves["times"], [*curves]) == ([1.0], [*columns, "equities"])
    with pytest.raises(IndexError):
        curves[5]
    with pytest.raises(KeyError):
        curves["time"]


def test_instances_have_their_attributes():
    client = ClusterClient("name", {}, on_batch=print, from_event_seq=codec.THE_OLDEST)
    assert missing(client, "refusal refusal_code last_event_seq round_trips") == []
    assert codec.THE_OLDEST == codec.FROM_OLDEST_EVENT == -1
    books = BooksFromSnapshot(LineSettings(), Address("127.0.0.1", 1), "user", "password")
    assert missing(books, "depth failure receiver") == []
    assert missing(books.receiver, "counters ended missing next_sequence_number") == []


def test_the_manual_names_every_public_module():
    page = (Path(__file__).parents[1] / "docs/reference/public-names.md").read_text()
    assert [module for module in PUBLIC if f"`{module}" not in page] == []


def test_the_reference_is_that_of_the_code():
    page = (Path(__file__).parents[1] / "docs/reference/python-api.md").read_text()
    assert page == api_reference.reference_page(), "run: make reference"


@pytest.mark.parametrize("package", ["replicated_exchange", "replicated_exchange.backtest"])
def test_the_reference_has_every_exported_name(package):
    shown = {
        resolve_name(f"replicated_exchange.{module}:{name}")
        for modules in api_reference.SECTIONS.values()
        for module, names in modules.items()
        for name in names.split()
    }
    exports = import_module(package)
    names = set(exports.__all__) - {"backtest"}  # it can be the callable package
    assert [name for name in names if getattr(exports, name) not in shown] == []
