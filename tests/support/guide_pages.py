"""Read the steps of a page of the manual, and compare output with what the page shows.

docs/internals/testing.md, "Guides", describes the conventions."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from pathlib import Path

INTERRUPT = "^C"
NOTES = {"terminal", "keeps running", "fails", "eventually", "varies", "copies"}
NOTES |= {"file", "edit", "needs", "not run"}

_BLOCK = re.compile(r"(?:^<!-- ([^\n]*) -->\n)?^```(\w*)\n(.*?)^```$", re.DOTALL | re.MULTILINE)
_TIME = (
    r"\d{4}-\d\d-\d\d(?:T[\d:.]+(?:Z|[-+]\d\d:\d\d))?|\d{8}-\d\d:[\d:.]+|\d\d:\d\d:\d\d(?:\.\d+)?"
)
_NUMBER = r"-?\d+(?:[.,]\d+)*"
_WORD = r"[\w.+/-]+"


@dataclass
class Step:
    """A command with the output that the page shows, or a block that is a file or an edit."""

    page: Path
    line: int
    """Of the page, where the command or block starts."""
    notes: dict[str, str]
    command: str = ""
    shown: list[str] = field(default_factory=list)

    @property
    def place(self) -> str:
        return f"{self.page}:{self.line}"

    def listed(self, note: str) -> list[str]:
        return [value for value in self.notes.get(note, "").split(", ") if value]


def steps_of(page: Path) -> list[Step]:
    text = page.read_text(encoding="utf-8")
    steps = []
    for block in _BLOCK.finditer(text):
        notes = dict(note.partition(": ")[::2] for note in (block[1] or "").split("; ") if note)
        line = text.count("\n", 0, block.start(3)) + 1
        if block[2] != "console" and not notes.keys() & {"file", "edit"}:
            continue
        assert notes.keys() <= NOTES, f"{page}:{line}: unknown notes {notes.keys() - NOTES}"
        if block[2] != "console":
            steps.append(Step(page, line, notes, shown=block[3].splitlines()))
        elif "not run" not in notes:
            steps += _commands(page, line, notes, block[3].splitlines())
    return steps


def _commands(page: Path, first_line: int, notes: dict[str, str], lines: list[str]) -> list[Step]:
    """`keeps running` and `fails` apply to the last command. Output without a command belongs to
    the one that still runs in the terminal."""
    steps: list[Step] = []
    for number, line in enumerate(lines, first_line):
        if steps and steps[-1].command.endswith("\\"):
            steps[-1].command += f"\n{line}"
        elif line.startswith("$ ") or line == INTERRUPT:
            steps.append(Step(page, number, dict(notes), line.removeprefix("$ ")))
        elif steps:
            steps[-1].shown.append(line)
        else:
            steps.append(Step(page, number, dict(notes), shown=[line]))
    for step in steps[:-1]:
        step.notes.pop("keeps running", None)
        step.notes.pop("fails", None)
    return steps


def compare(step: Step, output: str) -> dict[str, str] | None:
    """None if the output is not what the page shows; else the real value of each copied one."""
    lines = [_plain(line) for line in output.splitlines() if line.strip()]
    patterns = [_pattern(step, _plain(line)) for line in step.shown if line.strip()]
    found = re.fullmatch("".join(patterns), "".join(f"{line}\n" for line in lines))
    if found is None:
        return None
    copied = [each[0] for line in step.shown for each in _parts(step, _plain(line)) if each["copy"]]
    return dict(zip(copied, found.groups(), strict=True))


def _plain(line: str) -> str:
    """The width of a table's columns follows its values, so it is not compared."""
    return re.sub("─+", "─", " ".join(line.split()))


def _parts(step: Step, line: str) -> list[re.Match[str]]:
    def any_of(values: list[str]) -> str:
        return "|".join(rf"(?<!\w){re.escape(value)}(?!\w)" for value in values) or "(?!)"

    varying = step.listed("varies")
    number = _NUMBER if "numbers" in varying else "(?!)"
    parts = rf"(?P<gap> ?\.\.\. ?)|(?P<copy>{any_of(step.listed('copies'))})"
    parts += rf"|(?P<value>{any_of(varying)})|(?P<time>{_TIME})|(?P<number>{number})|."
    return list(re.finditer(parts, line))


def _pattern(step: Step, line: str) -> str:
    if line == "...":
        return r"(?:.*\n)*?"
    fixed = {"gap": ".*", "time": f"(?:{_TIME})", "number": _NUMBER}
    pattern = ""
    for part in _parts(step, line):
        if part.lastgroup in ("copy", "value"):  # of `--id 2` or `37=5`, only the end varies
            start = re.sub(rf"{_WORD}$", "", part[0])
            value = re.escape(start) + _WORD
            pattern += f"({value})" if part.lastgroup == "copy" else value
        else:
            pattern += fixed.get(part.lastgroup or "", re.escape(part[0]))
    return pattern + r"\n"


def edited(text: str, diff: list[str]) -> str:
    """Apply a diff without headers. One that only adds lines appends them."""
    before = "".join(f"{line[1:]}\n" for line in diff if not line.startswith("+"))
    after = "".join(f"{line[1:]}\n" for line in diff if not line.startswith("-"))
    if not before:
        return text + after
    assert text.count(before) == 1, (
        f"the file has these lines {text.count(before)} times:\n{before}"
    )
    return text.replace(before, after)


def rewrite(outputs: list[tuple[Step, str]]) -> None:
    """Put each output into its page, in place of what the step shows."""
    for step, output in sorted(outputs, key=lambda each: -each[0].line):
        lines = step.page.read_text(encoding="utf-8").splitlines()
        first = step.line - 1 + len(step.command.splitlines())
        lines[first : first + len(step.shown)] = [line.rstrip() for line in output.splitlines()]
        step.page.write_text("\n".join(lines) + "\n", encoding="utf-8")
