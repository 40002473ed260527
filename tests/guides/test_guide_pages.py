"""The comparison of a guide with real output accepts only what the page allows."""

from __future__ import annotations

import re

import pytest
from support.guide_pages import compare, edited, rewrite, steps_of
from support.guide_reader import GUIDES, ROOT, Reader


def page_with(tmp_path, notes, *lines):
    page = tmp_path / "page.md"
    comment = f"<!-- {notes} -->\n" if notes else ""
    page.write_text(f"# Title\n\n{comment}```console\n" + "\n".join(lines) + "\n```\n")
    return page


@pytest.mark.parametrize(
    ("notes", "shown", "accepted", "refused"),
    [
        ("", "cash  1.00", "cash 1.00", "cash 1.01"),
        ("", "a", "a\n", "a\nb"),
        ("", "a ... d", "a b c d", "a b\nc d"),
        ("", "a\n...\nd", "a\nb\nc\nd", "a\nd\ne"),
        ("", "at 2026-01-02 09:30:00", "at 2027-11-12 16:00:01", "at noon"),
        ("varies: numbers", "pid 12 of 1,000", "pid 3 of 7", "pid x of 7"),
        ("varies: 17=64", "17=64|38=64", "17=9|38=64", "17=9|38=9"),
    ],
)
def test_output_may_differ_only_where_the_page_says(tmp_path, notes, shown, accepted, refused):
    (step,) = steps_of(page_with(tmp_path, notes, "$ true", shown))
    assert compare(step, accepted) == {}
    assert compare(step, refused) is None


@pytest.mark.parametrize(
    ("notes", "lines", "complaint"),
    [
        ("copies: K1", ["$ echo key K2", "key K1", "$ test K1 = K2"], None),
        ("", ["$ echo a \\", "  b", "a b", "$ cd /", "$ pwd", "/"], None),
        ("fails", ["$ true", "$ false"], None),
        ("", ["$ echo a", "b"], "page.md:4: echo a"),
        ("", ["$ echo a >&2"], "the page shows"),
        ("", ["$ false | cat"], "exit code is 1"),
        ("fails", ["$ true"], "exit code is 0"),
        ("varys: 1", ["$ true"], "unknown notes"),
    ],
)
def test_the_reader_objects_to_other_output_and_exit_codes(tmp_path, notes, lines, complaint):
    reader, page = Reader(tmp_path), page_with(tmp_path, notes, *lines)
    try:
        if complaint is None:
            reader.follow(page)
        else:
            with pytest.raises(AssertionError, match=complaint):
                reader.follow(page)
    finally:
        reader.close()


def test_rewriting_replaces_only_the_output(tmp_path):
    page = page_with(tmp_path, "", "$ a \\", "  b", "old", "older", "$ c")
    first, second = steps_of(page)
    rewrite([(first, "new\n"), (second, "x\ny\n")])
    assert page.read_text().endswith("$ a \\\n  b\nnew\n$ c\nx\ny\n```\n")


def test_an_edit_needs_its_lines_in_the_file():
    assert edited("a\nb\n", [" a", "-b", "+c"]) == "a\nc\n"
    assert edited("a\n", ["+b"]) == "a\nb\n"
    with pytest.raises(AssertionError, match="0 times"):
        edited("a\n", ["-b"])


PARTS = ("start", "use", "connect", "rules", "records", "operate")
WITH_COMMANDS = [
    page.relative_to(GUIDES).as_posix()
    for part in PARTS
    for page in sorted(GUIDES.glob(f"{part}/*.md"))
    if "```console" in page.read_text()
]


@pytest.mark.parametrize("page", WITH_COMMANDS)
def test_a_test_follows_each_guide(page):
    tests = [*ROOT.glob("tests/guides/test_*.py"), *ROOT.glob("tests/docker/test_*.py")]
    assert steps_of(GUIDES / page)
    assert any(re.search(f'"{page}"', test.read_text()) for test in tests)


@pytest.mark.parametrize("name", [n for n in WITH_COMMANDS if n.startswith(("use/", "connect/"))])
def test_a_command_runs_each_python_example(name):
    page = GUIDES / name
    steps = steps_of(page)
    files = [step.notes["file"] for step in steps if step.notes.get("file", "").endswith(".py")]
    assert len(files) == page.read_text().count("```python"), "mark it: <!-- file: NAME.py -->"
    assert [file for file in files if not any(file in step.command for step in steps)] == []


def test_the_example_of_the_state_machine_prints_what_its_page_shows(capsys):
    page = (ROOT / "docs/internals/state-machine.md").read_text()
    program, shown = re.findall(r"^```\w*\n(.*?)^```$", page, re.DOTALL | re.MULTILINE)[:2]
    exec(program, {})  # noqa: S102
    assert capsys.readouterr().out == shown
