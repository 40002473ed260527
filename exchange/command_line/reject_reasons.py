"""Generates docs/reference/reject-reasons.md: `python -m
replicated_exchange.exchange.command_line.reject_reasons`.

Meanings and remedies are the docstrings in oms/events/codes.py. The codes come from the tables
with which the gateways answer.
"""

from __future__ import annotations

import ast
import inspect
import sys
from collections.abc import Iterable
from enum import IntEnum
from itertools import pairwise
from typing import Final

from replicated_exchange.gateway.fix.application.texts import REJECT_CODES
from replicated_exchange.gateway.http.errors import TITLES, status_of
from replicated_exchange.gateway.ouch.outbound import CANCEL_REASONS, REJECT_REASONS
from replicated_exchange.gateway.web.refusals import code_of
from replicated_exchange.oms.events import CancelReason, RejectReason

_PAGE: Final = """\
# Reject reasons, cancel reasons and error codes

This page says why an order was [rejected](#reject-reasons) or [canceled](#cancel-reasons), or why
a [REST request failed](#rest-error-codes), and what to do about it.
`make reference` generates it from the code.

Several reasons share one code in FIX and OUCH. FIX explains each case in Text(58), but OUCH has no
text. An operator finds the exact reason of any order with `exchange orders`.

## Reject reasons

A rejected order never enters the book, and a rejected replace or cancel leaves the order as it was.

* **FIX** has OrdRejReason(103) for an order, and after the slash CxlRejReason(102) for a cancel or
  a replace. A code that a FIX version lacks becomes 99, or in FIX 4.2 103=0 and 102=2.
* **OUCH** has the Reason of the Rejected message.
* **REST** has the name in `reason`, and the [error code](#rest-error-codes) in `code`. The gateway
  answers a malformed request, a reused client order ID and a request for an unknown or closed order
  with error codes of their own.

{rejects}

## Cancel reasons

OUCH has the letter in the Reason of Order Canceled. FIX explains the reason in Text(58), and REST
has its name in the order.

{cancels}

## REST error codes

The body of an error has the `code`, and in `detail` a sentence about this case.

{errors}
"""


def explanations(reasons: type[IntEnum]) -> dict[str, tuple[str, str]]:
    """The meaning and the remedy by name. Raises ValueError if a reason lacks one of them."""
    (definition,) = ast.parse(inspect.getsource(reasons)).body
    texts = {}
    for statement, following in pairwise(ast.iter_child_nodes(definition)):
        match statement, following:
            case ast.Assign([ast.Name(name)]), ast.Expr(ast.Constant(str(text))):
                texts[name] = " ".join(text.split())
    found = {}
    for name in reasons.__members__:
        meaning, _, remedy = texts.get(name, "").partition(" Remedy: ")
        if not remedy:
            raise ValueError(f'{reasons.__name__}.{name} needs a docstring "MEANING Remedy: ..."')
        found[name] = meaning, remedy
    return found


def reference_page() -> str:
    """The page in Markdown."""
    rejects = []
    for name, texts in sorted(explanations(RejectReason).items()):
        reason = RejectReason[name]
        fix = "/".join(map(str, REJECT_CODES[reason]))
        codes = f"FIX {fix}, OUCH 0x{REJECT_REASONS[reason]:04X}, REST {code_of(reason):d}"
        rejects.append((f"`{name}`", *texts, codes))
    cancels = [
        (f"`{name}`", *texts, f"`{CANCEL_REASONS[CancelReason[name]]}`")
        for name, texts in sorted(explanations(CancelReason).items())
    ]
    errors = [(int(code), status_of(code), *texts) for code, texts in TITLES.items()]
    return _PAGE.format(
        rejects=_table(("Reason", "Meaning", "What to do", "Codes"), rejects),
        cancels=_table(("Reason", "Meaning", "What to do", "OUCH"), cancels),
        errors=_table(("Code", "Status", "Meaning", "What to do"), errors),
    )


def _table(headings: tuple[str, ...], rows: Iterable[tuple[object, ...]]) -> str:
    lines = [f"| {' | '.join(map(str, row))} |" for row in (headings, *rows)]
    lines.insert(1, "|---" * len(headings) + "|")
    return "\n".join(lines)


if __name__ == "__main__":
    sys.stdout.write(reference_page())
