"""Generates docs/reference/configuration.md from the declarations: each key, its default, text and
range."""

from __future__ import annotations

import ast
import dataclasses
import inspect
import re
import textwrap
import tomllib
from typing import Any, Final

from replicated_exchange.exchange.config import keys
from replicated_exchange.exchange.config.file import (
    CSV_LISTS,
    LISTS,
    SAMPLE_CLIENTS,
    TABLES,
    Config,
)
from replicated_exchange.exchange.config.keys import Key, Kind, keys_of

_HEADER: Final = """\
# Configuration

All keys of exchange.toml, with their defaults. `exchange config keys` prints this page,
`exchange config keys fix` each key of `[fix]`, and `exchange config check` the values in use.

Numbers are integers; (1..600) is their range. Texts are printable ASCII without `=`. An address is
`"host:port"`. A path is absolute or relative to exchange.toml. Networks are `"address/bits"` or
single addresses. Times are `"HH:MM:SS"`, and time zones have their IANA names.
"""
_DESCRIBED_ELSEWHERE: Final = (
    keys.FLAG, keys.ADDRESS, keys.ADDRESSES, keys.GATEWAYS, keys.GATEWAYS_OR_NONE, keys.PATH,
    keys.PATH_OR_NOTHING, keys.NETWORKS, keys.PASSWORD_HASH, keys.CASELESS_HASH, keys.TIME,
    keys.ZONE,
)  # fmt: skip


def reference_page() -> str:
    """The text of docs/reference/configuration.md."""
    seen: dict[str, str] = {}
    return "\n".join([_HEADER, *(part_on(name, seen) for name in ["", *TABLES, *LISTS])])


def part_on(name: str, seen: dict[str, str] | None = None) -> str:
    """The part of the page on a table or list; "" for the keys above all tables. `seen` collects
    the first heading of each entry, so that later parts refer to it instead of repeating it."""
    section, identity = LISTS.get(name, (TABLES.get(name, Config), ""))
    heading = f"`[[{name}]]`" if identity else f"`[{name}]`" if name else "Above the first table"
    paragraphs = [f"## {heading}"]
    if name:
        paragraphs.append(_wrapped(inspect.getdoc(section) or ""))
    if identity:
        note = f"Each has a unique `{identity}`."
        if name in CSV_LISTS:
            note += " They can also be in a CSV file with these keys as columns: "
            note += f'`{name} = "{name}.csv"` above the first table.'
        if name in SAMPLE_CLIENTS:
            note += " A file without them has the nine sample clients, unless it says "
            note += f"`{name} = []` above the first table."
        paragraphs.append(_wrapped(note))
    known, texts = keys_of(section), _texts(section)
    entries: list[str] = []
    repeated: dict[str, list[str]] = {}
    for key in sorted(texts.keys() & known.keys(), key=[identity, *texts].index):
        entry = f"* `{key}{_default(known[key])}`: {texts[key]}{_allowed(known[key].kind)}"
        if seen is None or seen.setdefault(entry, heading) == heading:
            entries.append(entry)
        else:
            repeated.setdefault(seen[entry], []).append(f"`{key}`")
    entries += [f"* {', '.join(same)}: As in {first}." for first, same in repeated.items()]
    return "\n\n".join([*paragraphs, "\n".join(_wrapped(each, "  ") for each in entries)]) + "\n"


def _wrapped(text: str, indent: str = "") -> str:
    line = " ".join(text.split())
    return textwrap.fill(
        line, 100, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False
    )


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
    source, since Python does not keep these texts. A key that is derived from a table has its text
    in the metadata of its field."""
    derived = {item.name: item.metadata.get("text") for item in dataclasses.fields(section)}
    found: dict[str, str] = {}
    for part in section.__mro__[:-1]:
        (declared,) = ast.parse(textwrap.dedent(inspect.getsource(part))).body
        assert isinstance(declared, ast.ClassDef), part
        written: dict[str, str] = {}
        for item, below in zip(declared.body, declared.body[1:], strict=False):
            match item, below:
                case ast.AnnAssign(target=ast.Name(name)), ast.Expr(ast.Constant(str(text))):
                    written[name] = text
        for name in inspect.get_annotations(part):
            if own_text := written.get(name) or derived.get(name):
                found.setdefault(name, own_text)
    return found
