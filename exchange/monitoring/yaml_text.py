"""Writes mappings, lists, strings and numbers as YAML in block style."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Any, Final

_PLAIN: Final = re.compile(r"[A-Za-z/](?:[\w./-]|:(?=\w))*|\d+[smhd]", re.ASCII)
_KEYWORDS: Final = frozenset({"y", "n", "yes", "no", "on", "off", "true", "false", "null"})


def yaml_text(document: dict[str, Any], comment: str = "") -> str:
    """The text of a file that starts with the lines of `comment`."""
    head = [f"# {line}".rstrip() for line in comment.splitlines()]
    return "\n".join([*head, *_lines(document), ""])


def _lines(value: dict[str, Any] | list[Any]) -> Iterator[str]:
    if isinstance(value, list):
        for item in value:
            first, *rest = _lines(item) if _is_block(item) else [_scalar(item)]
            yield f"- {first}"
            yield from (f"  {line}" for line in rest)
        return
    for key, item in value.items():
        if _is_block(item):
            yield f"{key}:"
            yield from (f"  {line}" for line in _lines(item))
        elif key == "expr":  # a query stays as it was written, without escapes
            yield f"{key}: |-"
            yield from (f"  {line}" for line in item.splitlines())
        else:
            yield f"{key}: {_scalar(item)}"


def _is_block(value: object) -> bool:
    return isinstance(value, dict | list) and bool(value)


def _scalar(value: object) -> str:
    if not isinstance(value, str):
        return json.dumps(value)
    if _PLAIN.fullmatch(value) and value.lower() not in _KEYWORDS:
        return value
    if '"' in value and value.isprintable():
        return "'" + value.replace("'", "''") + "'"
    return json.dumps(value, ensure_ascii=False)
