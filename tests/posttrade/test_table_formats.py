"""The four formats of posttrade/tables.py."""

import io
import json
import sys
from datetime import date
from decimal import Decimal
from zoneinfo import ZoneInfo

import pytest

from replicated_exchange.posttrade import tables
from replicated_exchange.posttrade.tables import Column, Kind

COLUMNS = [Column(kind.name.lower(), kind) for kind in Kind]
TIME_NS = 1_893_594_600_000_000_007
ROWS = [
    ("=1+1", 1234, 1234, -12_345_001, 333_333, TIME_NS, date(2030, 1, 2), 1),
    ('a,"b"\n\x1b', None, 0, 10**22, 500_000, None, None, False),
]


def written(write, rows=ROWS, *more):
    file = io.BytesIO()
    assert write(file, COLUMNS, iter(rows), *more) == len(rows)
    return file.getvalue()


def test_csv_has_exact_numbers_and_no_formulas():
    assert written(tables.write_csv, ROWS, ZoneInfo("America/New_York")).decode().splitlines() == [
        "text,number,count,money,millionths,time,day,flag",
        "'=1+1,1234,1234,-1234.5001,0.333333,2030-01-02T09:30:00.000000007-05:00,2030-01-02,yes",
        '"a,""b""\\n\\x1b",,0,1000000000000000000.00,0.50,,,no',
    ]


def test_text_aligns_numbers_to_the_right_and_escapes_control_characters():
    head, _, first, second = written(tables.write_text).decode().splitlines()
    assert head.index("money") + 5 == first.index("-1,234.5001") + 11 == second.index(".00") + 3
    assert first.split()[1:3] == ["1234", "1,234"]
    assert second.startswith('a,"b"\\n\\x1b ')


@pytest.mark.parametrize("copies", [0, 1, 2_500])
def test_json_is_one_document_for_any_number_of_rows(copies):
    found = json.loads(written(tables.write_json, ROWS * copies, "trades", lambda: {"is": True}))
    first = {"text": "=1+1", "number": 1234, "count": 1234, "money": -12_345_001}
    first |= {"millionths": "0.333333", "time_ns": TIME_NS, "day": "2030-01-02", "flag": True}
    assert found["trades"][::2] == [first] * copies
    assert found["is"] is True


@pytest.mark.services  # that run has the extras
def test_parquet_has_exact_decimals_and_nanoseconds(monkeypatch):
    parquet = pytest.importorskip("pyarrow.parquet")
    monkeypatch.setattr(tables, "ROW_GROUP", 3)
    file = parquet.ParquetFile(io.BytesIO(written(tables.write_parquet, ROWS * 2)))
    table = file.read()
    assert file.num_row_groups == 2
    assert table["money"].to_pylist() == [Decimal("-1234.5001"), Decimal(10**18)] * 2
    assert table["millionths"][0].as_py() == Decimal("0.333333")
    assert (str(table["time"].type), table["time"][0].value) == ("timestamp[ns, tz=UTC]", TIME_NS)
    assert table["text"].to_pylist()[:2] == [row[0] for row in ROWS]
    assert parquet.read_table(io.BytesIO(written(tables.write_parquet, []))).num_rows == 0


def test_without_pyarrow_the_error_names_the_command(monkeypatch):
    monkeypatch.setitem(sys.modules, "pyarrow.parquet", None)
    with pytest.raises(tables.MissingExtra, match=r"Install it with: .*pyarrow"):
        written(tables.write_parquet)
