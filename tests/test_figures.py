"""The figures of the manual are those of the recorded run."""

import json

import pytest
from click.testing import CliRunner

from bench.figures import __main__ as figures
from bench.figures.measurements import MEASUREMENTS
from bench.figures.tables import rounded, with_tables


@pytest.fixture(scope="module")
def record():
    return json.loads(figures.RECORD.read_text())


@pytest.mark.parametrize("page", figures.PAGES, ids=lambda page: page.name)
def test_no_table_was_edited_by_hand(page, record):
    text = page.read_text()
    assert "<!-- table: " in text
    assert with_tables(text, record) == text, "run: make figures ARGS=--recorded"


def test_the_recorded_run_has_the_commands_that_the_page_describes(record):
    assert {name: each["command"] for name, each in record["results"].items()} == MEASUREMENTS


@pytest.mark.parametrize(
    ("value", "text"),
    [(38_765, "39,000"), (8.24, "8.2"), (0.912, "0.91"), (9.97, "10"), (3, "3.0"), (0, "0")],
)
def test_a_figure_has_two_digits(value, text):
    assert rounded(value) == text


@pytest.fixture
def bench(tmp_path, monkeypatch):
    """The measurements a and b, of which b fails at first. Returns the page and the runs."""
    script, page, runs = tmp_path / "measure.py", tmp_path / "page.md", tmp_path / "runs"
    script.write_text(
        f"import sys\nprint(sys.argv[1], file=open({str(runs)!r}, 'a'))\nprint('{{}}')\n"
        f"sys.exit(open({str(runs)!r}).read().split() == ['a', 'b'])\n"
    )
    page.write_text("<!-- table: conditions -->\nold\n<!-- end -->\n")
    for name, value in {
        "MEASUREMENTS": {name: f"python {script} {name}" for name in "ab"},
        "PAGES": [page],
        "RECORD": tmp_path / "recorded.json",
        "_UNFINISHED": tmp_path / "unfinished.json",
        "_git": lambda *words: "0123abcd" if words[0] == "rev-parse" else "",
        "calibrate": lambda _: {"python_loop_ms": 20, "fdatasync_us": 300},
    }.items():
        monkeypatch.setattr(figures, name, value)
    return page, runs


def test_a_part_of_the_figures_is_repeated_and_the_others_keep_their_commit(bench, monkeypatch):
    page, runs = bench
    runs.write_text("earlier\n")
    assert CliRunner().invoke(figures.main).exit_code == 0
    for commit in ("4567abcd", "89abcdef"):
        monkeypatch.setattr(figures, "_git", lambda *words, at=commit: at * ("diff" not in words))
        assert CliRunner().invoke(figures.main, ["--only", "b"]).exit_code == 0
    assert runs.read_text().split() == ["earlier", "a", "b", "b", "b"]
    assert "| commit and date | 89abcdef" in page.read_text()
    assert "| figures of the earlier commit 0123abcd | a |" in page.read_text()
    assert CliRunner().invoke(figures.main, ["--only", "c"]).exit_code == 2


def test_a_failed_run_writes_no_page_and_continues_where_it_has_failed(bench):
    page, runs = bench
    assert CliRunner().invoke(figures.main).exit_code == 1
    assert "old" in page.read_text()
    assert CliRunner().invoke(figures.main).exit_code == 0
    assert runs.read_text().split() == ["a", "b", "b"]
    assert ("0123abcd" in page.read_text(), "old" in page.read_text()) == (True, False)


@pytest.mark.parametrize(
    ("stolen", "runs"), [([0.01, 0], 1), ([0.4, 0.01, 0], 2), ([0.4, 0.3, 0.2, 0], 3)]
)
def test_a_run_that_the_host_has_disturbed_is_repeated_at_most_twice(stolen, runs, monkeypatch):
    results = iter({"stolen_share": share} for share in stolen)
    monkeypatch.setattr(figures, "_measured", lambda _: next(results))
    assert figures._undisturbed("a command") == {"stolen_share": stolen[runs - 1]}
