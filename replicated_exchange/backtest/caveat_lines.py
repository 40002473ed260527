"""The caveats of a result as the lines above its figures. Pure."""

from __future__ import annotations

import textwrap
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from replicated_exchange.bars.caveats import Caveat

_INVENTED_PATH: Final = "invented_path"
_BRIEFLY_INVENTED: Final = "The path within each bar, the spread and the depth are invented."
"""Every run on bars has this caveat, so its whole text would teach readers to skip the others."""
_TEXTS_OF_A_KIND: Final = 3
_SYMBOLS_NAMED: Final = 5


def caveat_lines(caveats: Sequence[Caveat], width: int, *, names_symbols: bool) -> list[str]:
    """The warnings, and then the notes. Their length does not grow with the number of instruments.
    With `names_symbols`, each text says which instruments it concerns."""
    kinds: dict[tuple[bool, str], list[Caveat]] = {}
    for each in sorted(caveats, key=lambda x: (not x.is_warning, x.kind == _INVENTED_PATH)):
        kinds.setdefault((each.is_warning, each.kind), []).append(each)
    lines = []
    for (is_warning, kind), alike in kinds.items():
        label = "Warning" if is_warning else "Note"
        for text in [_BRIEFLY_INVENTED] if kind == _INVENTED_PATH else _texts(alike, names_symbols):
            lines += textwrap.wrap(
                f"{label}: {text}",
                width,
                subsequent_indent="  ",
                break_long_words=False,  # a user copies options and paths
                break_on_hyphens=False,
            )
    return lines


def _texts(alike: Sequence[Caveat], names_symbols: bool) -> Iterator[str]:
    """Each text once. Of many texts about instruments, only the one with the most cases."""
    yield from dict.fromkeys(each.text for each in alike if not each.symbol)
    by_text: dict[str, list[Caveat]] = {}
    for each in alike:
        if each.symbol:
            by_text.setdefault(each.text, []).append(each)
    shown = list(by_text)
    if len(shown) > _TEXTS_OF_A_KIND:
        shown = [max(shown, key=lambda text: sum(each.cases for each in by_text[text]))]
    for text in shown:
        symbols = _symbols(by_text.pop(text))
        is_named = symbols in (word.strip(".,:;()") for word in text.split())
        sentences = f"{symbols}: {text}" if names_symbols and not is_named else text
        if len(shown) == 1 and (others := [x for same in by_text.values() for x in same]):
            sentences += (
                f" {len(others):,} more of this kind concern {_symbols(others)}. "
                "--json and result.caveats list all."
            )
        yield sentences


def _symbols(caveats: Iterable[Caveat]) -> str:
    symbols = list(dict.fromkeys(each.symbol for each in caveats))
    if len(symbols) <= _SYMBOLS_NAMED:
        return ", ".join(symbols)
    return f"{', '.join(symbols[:3])} and {len(symbols) - 3:,} other instruments"
