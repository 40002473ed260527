"""Generates docs/reference/fix-fields.md: `python -m
replicated_exchange.exchange.command_line.fix_fields`.

The rows come from the dictionaries, and from the tables by which the gateway reads an order.
"""

from __future__ import annotations

import sys
from typing import Final

from replicated_exchange.gateway.fix.application import order_fields
from replicated_exchange.gateway.fix.application.echoes import EXECUTION_REPORT, standard_echoes
from replicated_exchange.protocols.fix_dictionary import FIX42, FIX44, FIX50SP2
from replicated_exchange.protocols.fix_tables import parse_layout, tags_of
from replicated_exchange.protocols.fix_validation import FixDictionary

_VERSIONS: Final = (FIX42, FIX44, FIX50SP2)
_REQUESTS: Final = ("D", "E", "G")
_CONDITIONS: Final = {
    **{tag: f"Refused unless it is {value}" for tag, value in order_fields.USUAL_VALUES.items()},
    **dict.fromkeys(order_fields.CURRENCIES, "Refused unless it is the exchange's currency"),
    order_fields.SECURITY_EXCHANGE: "Refused unless it is the exchange's CompID",
    order_fields.CFI_CODE: f"Refused unless it starts with {order_fields.COMMON_SHARES}",
    **dict.fromkeys(order_fields.OF_THE_INSTRUMENT, "Checks or names the instrument"),
    order_fields.TEXT: f"Cut to {order_fields.LONGEST_VALUE} characters",
}
_PAGE: Final = """\
# The fields of a FIX order

This page says what the exchange does with each field of a NewOrderSingle(D), an
OrderCancelReplaceRequest(G) and a NewOrderList(E). `make reference` generates it from the code.
The [rules of engagement](fix-rules-of-engagement.md#fields-that-describe-an-order) have examples,
and the rules for custom tags.

* **Acted on:** the field decides how the order trades. A value that the exchange cannot follow is
  refused.
* **Echoed:** the field has no effect. It is recorded, and each ExecutionReport(8) of the order
  returns it.
* **Recorded:** the same, but no report returns it. The standard's report has no place for it, or
  uses that place for the exchange's own text or fee.
* **Refused:** the order is rejected, and Text(58) names the field.
* **Dropped:** the field repeats another in a different character set, and only that is recorded.

An empty cell means that the version has no such field. FIX.5.0 and FIX.5.0SP1 treat their fields as
FIX.5.0SP2 does.

| tag | field | {versions} | note |
|---|---|---|---|---|---|
{rows}
"""


def order_tags(dictionary: FixDictionary) -> frozenset[int]:
    """The tags of the requests that enter or replace an order."""
    layouts = (parse_layout(dictionary.tables.messages[each]) for each in _REQUESTS)
    return frozenset[int]().union(*map(tags_of, layouts))


def use_of(tag: int, dictionary: FixDictionary) -> str:
    """The word of the page for a field; "" if the version lacks it."""
    if tag not in order_tags(dictionary):
        return ""
    if tag in order_fields.ACTED_ON or tag in order_fields.OF_A_LIST:
        return "acted on"
    if tag in order_fields.REFUSED:
        return "refused"
    if tag in order_fields.ENCODED:
        return "dropped"
    return "echoed" if tag in standard_echoes(dictionary, EXECUTION_REPORT) else "recorded"


def reference_page() -> str:
    names = {tag: each.names[tag] for each in _VERSIONS for tag in order_tags(each)}
    rows = (
        f"| {tag} | {name} | {' | '.join(use_of(tag, each) for each in _VERSIONS)} "
        f"| {_CONDITIONS.get(tag, '')} |"
        for tag, name in sorted(names.items())
    )
    versions = " | ".join(each.name for each in _VERSIONS)
    return _PAGE.format(versions=versions, rows="\n".join(rows))


if __name__ == "__main__":
    sys.stdout.write(reference_page())
