"""Changes a key of an exchange.toml, wherever it stands and whether it does."""

from __future__ import annotations

import re
from pathlib import Path

from replicated_exchange.exchange.config.file import LISTS


def set_key(path: Path, key: str, value: str) -> None:
    """Set `fix.max_pending`, `base_port` or `accounts.ACC2.firm` to a value, as TOML has it."""
    path.write_text(with_key(path.read_text(), key, value))


def with_key(text: str, key: str, value: str) -> str:
    """The text of a file in which a key has that value."""
    table, *member, name = ["", *key.split(".")][-3 if key.count(".") > 1 else -2 :]
    line = f"{name} = {value}\n"
    parts = re.split(r"(?m)^(?=\[)", text)
    for place, part in enumerate(parts):
        if _is_meant(part, table, member):
            changed, count = re.subn(rf"(?m)^{name} = .*\n", lambda _: line, part, count=1)
            if count == 0:
                heading, rest = re.match(r"(\[.*\n)?((?s:.*))", part).groups(default="")
                changed = f"{heading}{line}{rest}"
            return "".join([*parts[:place], changed, *parts[place + 1 :]])
    assert not member, f"{key} is not in the file"
    return f"{text}\n[{table}]\n{line}"


def _is_meant(part: str, table: str, member: list[str]) -> bool:
    if not table:
        return not part.startswith("[")
    if not member:
        return part.startswith(f"[{table}]")
    identity = f'(?m)^{LISTS[table][1]} = "{member[0]}"'
    return part.startswith(f"[[{table}]]") and re.search(identity, part) is not None
