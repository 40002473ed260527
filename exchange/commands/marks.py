"""risk marks: which trades move the prices at which positions count."""

from __future__ import annotations

import click

from exchange.commands.accounts import amount_of
from exchange.commands.nodes import act_or_fail, ask
from exchange.commands.options import Failed, acting_verb
from exchange.commands.risk import risk
from exchange.config.file import Config
from exchange.output import Table, report
from oms.commands import CommandKind, SetMarkRules
from oms.handlers.accounts import NOT_COUNTED
from oms.price import format_amount, format_price


@acting_verb(risk, "marks", "exchange risk marks --min-value 5000")
@click.option("--min-value", help="Smallest value of a trade that moves a mark; 0 for any.")
def marks(config: Config, min_value: str | None) -> None:
    """Show or set which trades move the prices at which positions count.

    A trade within one firm never does. The list shows the instruments whose last price comes from
    a trade that does not count, the largest difference first.
    """
    if min_value is not None:
        value = amount_of(min_value, may_be_zero=True)
        act_or_fail(config, SetMarkRules(CommandKind.SET_MARK_RULES, value))
    facts = ask(config, "marks")
    if not facts.pop("is_counted"):
        raise Failed(NOT_COUNTED)
    rule = f"trades between two firms of at least {format_amount(facts['min_value'])} move marks"
    if facts["firms"] == 1:
        rule += (
            ". All accounts belong to one firm, so no trade does: `exchange accounts move` gives "
            "an account another firm"
        )
    rows = [
        {
            "symbol": each["symbol"],
            **{name: format_price(each[name]) for name in ("last_price", "mark_price")},
        }
        for each in facts["instruments"]
    ]
    title = f"last prices that do not count ({len(rows):,} of {facts['total']:,})"
    report(facts, rule, *([Table(title, rows)] if rows else []))
