"""Generates docs/configuration.md from the declarations: each key, its default, text and range."""

from __future__ import annotations

import ast
import inspect
import re
import textwrap
import tomllib
from typing import Any, Final

from exchange.config.file import CSV_LISTS, LISTS, TABLES, Config
from exchange.config.keys import (
    ADDRESS,
    ADDRESSES,
    CASELESS_HASH,
    FLAG,
    GATEWAYS,
    GATEWAYS_OR_NONE,
    NETWORKS,
    PASSWORD_HASH,
    PATH,
    PATH_OR_NOTHING,
    Key,
    Kind,
    keys_of,
)

_WIDTH: Final = 100
_HEADER: Final = """\
# Configuration

`exchange init DIR` writes `DIR/exchange.toml` with the keys that an operator decides. This page has
all keys, each with its default. Add a key to its table to change it; `exchange check-config` checks
the file and prints each value. `exchange settings` prints this page, and `exchange settings fix`
the part on `[fix]`.

Numbers are integers; (1..600) is their range. Texts are printable ASCII without `=`. An address is
`"host:port"`. A path is absolute or relative to exchange.toml. Networks are `"address/bits"` or
single addresses.
"""
_DESCRIBED_ELSEWHERE: Final = (
    FLAG, ADDRESS, ADDRESSES, GATEWAYS, GATEWAYS_OR_NONE, PATH, PATH_OR_NOTHING, NETWORKS,
    PASSWORD_HASH, CASELESS_HASH,
)  # fmt: skip
_MANY: Final = "There may be several, each with a unique `{identity}`."
_CSV: Final = (
    " They can also be in a CSV file that has these keys as columns: `{name} = "
    '"{name}.csv"` above the first table.'
)


def reference_page() -> str:
    """The text of docs/configuration.md."""
    return "\n".join([_HEADER, *(part_on(name) for name in ["", *TABLES, *LISTS])])


def part_on(name: str) -> str:
    """The part of the page on a table or list; "" for the keys above all tables."""
    section, identity = LISTS.get(name, (TABLES.get(name, Config), ""))
    heading = f"`[[{name}]]`" if identity else f"`[{name}]`" if name else "Above the first table"
    lines = [f"## {heading}", ""]
    note = _paragraph(inspect.getdoc(section) or "") if name else ""
    if identity:
        form = _MANY + (_CSV if name in CSV_LISTS else "")
        note += f"\n\n{_paragraph(form.format(name=name, identity=identity))}"
    if note:
        lines += [note, ""]
    keys, texts = keys_of(section), _texts(section)
    for key in sorted(texts.keys() & keys.keys(), key=[identity, *texts].index):
        entry = f"* `{key}{_default(keys[key])}`: {texts[key]}{_allowed(keys[key].kind)}"
        lines.append(textwrap.fill(entry, _WIDTH, subsequent_indent="  ", **_WHOLE_WORDS))
    return "\n".join([*lines, ""])


_WHOLE_WORDS: Final[dict[str, Any]] = {"break_long_words": False, "break_on_hyphens": False}


def _paragraph(text: str) -> str:
    return textwrap.fill(" ".join(text.split()), _WIDTH, **_WHOLE_WORDS)


def _allowed(kind: Kind) -> str:
    """The allowed values, unless the page's header or the key's own text describes them."""
    if kind in _DESCRIBED_ELSEWHERE:
        return ""
    if found := re.fullmatch(r"a whole number (\S+)|a text of (\S+) printable .*", kind.allowed):
        return f" ({found[1]})" if found[1] else f" ({found[2]} characters)"
    return f" Allowed: {kind.allowed}."


def _default(key: Key) -> str:
    """The default as TOML; nothing for a required key."""
    text = key.kind.write(key.default)
    try:
        key.kind.read(tomllib.loads(f"value = {text}")["value"])
    except ValueError:
        return ""
    return f" = {text}"


def _texts(section: type[Any]) -> dict[str, str]:
    """The text below the declaration of each key, first those of the section itself. Reads the
    source, since Python does not keep these texts."""
    found: dict[str, str] = {}
    for part in section.__mro__[:-1]:
        (declared,) = ast.parse(textwrap.dedent(inspect.getsource(part))).body
        assert isinstance(declared, ast.ClassDef), part
        for item, below in zip(declared.body, declared.body[1:], strict=False):
            match item, below:
                case ast.AnnAssign(target=ast.Name(name)), ast.Expr(ast.Constant(str(text))):
                    found.setdefault(name, " ".join(text.split()))
    return found
