"""Finds the code that uses a command or an event by position, instead of by its fields' names.

As a program, it prints these places of the given files and folders, and fails if there are any.
"""

from __future__ import annotations

import ast
import re
import sys
from collections.abc import Iterator
from pathlib import Path

from replicated_exchange.oms.commands.kinds import CommandKind
from replicated_exchange.oms.events.kinds import EventKind

CHECKED = ("oms", "gateway", "marketdata", "posttrade", "exchange", "replicated_exchange")
"""`cluster` and `native` know no fields. The benchmarks of `harness` make their load as tuples."""
CONVERTING = {
    "oms/wire.py": "converts between tuples and records",
    "oms/events/table.py": "has `decode`, which is a documented name",
    "oms/trading/reports.py": "builds the events of each order, in half the time of a class",
    "posttrade/event_fields.py": "drops unknown fields, and reads each trade without a record",
    "posttrade/ledger/saving.py": "sorts transfers, which are plain tuples and no events",
}
"""The files that may know positions, and why."""

_PLAIN_NAME = re.compile(r"(^|_)(command|event)$")
_PLAIN_TYPE = re.compile(r"(\w+\.)?(Command|Event)( \| None)?")
_KIND_NAMES = "|".join(kind.name for kind in (*CommandKind, *EventKind))
_KIND = re.compile(rf"(int\()?(\w+\.)?(Command|Event)?Kind\.({_KIND_NAMES})\)?")


class _Finder(ast.NodeVisitor):
    def __init__(self, tree: ast.Module) -> None:
        self.found: list[tuple[int, str]] = []
        self._plain: set[str] = set()
        self._kinds: set[str] = set()
        for node in tree.body:
            if isinstance(node, ast.AnnAssign) and node.value and self._is_kind(node.value):
                self._kinds.add(ast.unparse(node.target))

    def _is_kind(self, node: ast.expr) -> bool:
        text = ast.unparse(node)
        return text in self._kinds or _KIND.fullmatch(text) is not None

    def _is_plain(self, node: ast.expr) -> bool:
        if isinstance(node, ast.Attribute):
            return _PLAIN_NAME.search(node.attr) is not None
        is_name = isinstance(node, ast.Name)
        return is_name and (node.id in self._plain or _PLAIN_NAME.search(node.id) is not None)

    def _note(self, node: ast.AST, what: str) -> None:
        self.found.append((node.lineno, f"{what}: {ast.unparse(node)[:80]}"))

    def visit_FunctionDef(self, node: ast.FunctionDef | ast.AsyncFunctionDef) -> None:
        outer = self._plain
        self._plain = outer | {
            each.arg
            for each in (*node.args.args, *node.args.kwonlyargs)
            if each.annotation and _PLAIN_TYPE.fullmatch(ast.unparse(each.annotation))
        }
        self.generic_visit(node)
        self._plain = outer

    def visit_AsyncFunctionDef(self, node: ast.AsyncFunctionDef) -> None:
        self.visit_FunctionDef(node)

    def visit_Subscript(self, node: ast.Subscript) -> None:
        """The kind may be read by position, because it says which class has the other names."""
        is_kind = ast.unparse(node.slice) == "0"
        is_key = isinstance(node.slice, ast.Constant) and isinstance(node.slice.value, str)
        if self._is_plain(node.value) and not is_kind and not is_key:
            self._note(node, "an index")
        self.generic_visit(node)

    def visit_Assign(self, node: ast.Assign) -> None:
        if isinstance(node.targets[0], ast.Tuple | ast.List) and self._is_plain(node.value):
            self._note(node, "an unpacking")
        self.generic_visit(node)

    def visit_Starred(self, node: ast.Starred) -> None:
        if self._is_plain(node.value):
            self._note(node, "an unpacking")
        self.generic_visit(node)

    def visit_Call(self, node: ast.Call) -> None:
        called = ast.unparse(node.func)
        if called == "len" and self._is_plain(node.args[0]):
            self._note(node, "a length")
        if called.endswith(("_fields.index", "_FIELDS.index")):
            self._note(node, "the place of a field")
        self.generic_visit(node)

    def visit_Dict(self, node: ast.Dict) -> None:
        """A key that starts with a kind is no command."""
        for value in node.values:
            self.visit(value)

    def visit_Tuple(self, node: ast.Tuple) -> None:
        first, *others = node.elts or [node]
        is_made = isinstance(node.ctx, ast.Load) and others and self._is_kind(first)
        if is_made and not any(self._is_kind(each) for each in others):
            self._note(node, "a bare tuple")
        self.generic_visit(node)


def positions_in(source: str) -> list[tuple[int, str]]:
    """The line and a description of each use by position."""
    tree = ast.parse(source)
    finder = _Finder(tree)
    finder.visit(tree)
    return finder.found


def places_in(*names: str, root: Path = Path()) -> Iterator[str]:
    """The uses by position in files and folders, which are named from the root on."""
    for path in (root / name for name in names):
        for file in sorted(path.rglob("*.py")) if path.is_dir() else [path]:
            name = file.relative_to(root)
            if name.parts[0] in CHECKED and str(name) not in CONVERTING:
                yield from (f"{name}:{n}: {what}" for n, what in positions_in(file.read_text()))


if __name__ == "__main__":
    sys.exit("\n".join(places_in(*sys.argv[1:])) or 0)
