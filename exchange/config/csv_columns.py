"""Which column of a CSV file has which key. See docs/reference/csv-files.md.

A heading names a key by the key itself, by a usual word for it, or because the user has said so.
All other columns are skipped, except one that looks like a misspelled key: skipping it would give
each row the key's default.
"""

from __future__ import annotations

import difflib
import re
from collections.abc import Collection, Mapping, Sequence
from functools import cache
from typing import Final

SKIP: Final = "skip"
"""In place of a key: the column is not read."""

_USUAL: Final = {
    key: tuple(headings.split())
    for key, headings in {
        "symbol": "symbols ticker tickers ticker_symbol stock_symbol trading_symbol act_symbol",
        "name": "security_name security company company_name",
        "reference_price": "price last last_price last_sale close closing_price close_price "
        "previous_close prev_close ref_price",
        "close": "close/last closing_price close_price last last_price price",
        "adj_close": "adjusted_close adjclose adjustedclose adjusted_closing_price",
        "tick_size": "price_increment",
        "account": "accounts account_id account_no account_number account_name acct "
        "account_# clientaccountid accountid",
        "firm": "firm_id firm_name",
        "type": "account_type",
        "cash": "balance cash_balance opening_balance opening_cash starting_cash",
        "quantity": "qty shares position units qty_(quantity) qty_#",
        # Beside one of the others, a broker's column Price is the price of the market.
        "price": "price average_price avg_price average_cost avg_cost cost_per_share unit_cost "
        "purchase_price",
        "shares": "shares_outstanding outstanding_shares shares_in_issue issued_shares "
        "number_of_shares total_shares index_shares quantity",
        "free_float": "float freefloat free_float_% free_float_(%) float_% float_(%) iwf "
        "free_float_factor float_factor investable_weight_factor",
        "sector": "gics_sector",
        "average_volume": "avg_volume average_daily_volume adv",
        "hard_to_borrow": "htb",
        "date": "as_of as_of_date statement_date business_date balance_date position_date "
        "report_date value_date reportdate todate cob_date",
        "asset": "symbol ticker ticker_symbol instrument security_id",
        "settled_quantity": "settled settled_qty settled_shares settled_position settled_units",
        "balance": "closing_balance ending_balance ledger_balance cash_balance settled_balance "
        "holding holdings running_balance running_bal endingcash ending_cash",
        "settled_cash": "endingsettledcash ending_settled_cash",
        "posting_date": "post_date posted_date booking_date",
        "movement": "amount transaction_amount",
        "debit": "debits debit_amount withdrawal withdrawals money_out paid_out",
        "credit": "credits credit_amount deposit deposits money_in paid_in",
        "market_value": "mkt_val_(market_value) mkt_val mkt_value current_value total_value "
        "positionvalue value value_$",
        "description": "investment_name security_description security_name",
        "level": "levelofdetail level_of_detail datadiscriminator",
        "tax_lot": "lot lot_id lot_no lot_number date_acquired acquired acquisition_date "
        "purchase_date open_date opendatetime",
        "their_asset": "isin cusip sedol",
        "currency": "ccy currency_code currencyprimary",
        "sign": "d/c c/d dr/cr cr/dr debit/credit credit/debit dc drcr cdtdbtind "
        "debit_credit credit_debit d/c_indicator dr/cr_indicator debit/credit_indicator "
        "credit/debit_indicator debit_credit_indicator credit_debit_indicator debit/credit_mark",
        "side": "l/s long/short short/long long_short long/short_indicator long_short_indicator "
        "shrtlngind position_side",
        "team": "teams team_name group groups group_name",
    }.items()
}
_LAST_RESORT: Final = {"team": "name"}
"""Beside another heading for the key, this one means something else, such as a member's name."""
_ONLY_SHOWN: Final = ("name", "description", "market_value", "tax_lot", "debit", "credit")
"""Of several columns for such a key the first is read, and a misspelled one is skipped."""
_OF_OTHERS: Final = (
    *("round_lot_size", "round_lot", "index", "volume", "average", "account_value"),
    *("opening_balance", "beginning_balance", "starting_balance", "pending_balance"),
)
"""Headings of well-known lists that resemble a key and mean something else. A round lot is a unit
of quotation, whereas `lot_size` would forbid all other quantities."""
_CURRENCY_AT_END: Final = re.compile(r"_?[(\[](in_)?([$€£¥]|usd|eur|gbp|chf)[)\]]$|_(in_)?usd$")
_SIMILAR: Final = 0.8
_LONGEST_HEADING: Final = 80
_SHORTEST_START: Final = 3


class HeaderError(ValueError):
    """The text says what is wrong with a header, and what to do."""


def spelled(heading: str) -> str:
    """A heading as a key would spell it: `Tick Size` is `tick_size`."""
    return re.sub(r"[\s-]+", "_", heading.strip().casefold())


def unspaced(heading: str) -> str:
    """The same for all of `Running Balance`, `RunningBalance` and `running_balance`."""
    return spelled(heading).replace("_", "")


@cache
def _unspaced_headings(key: str) -> frozenset[str]:
    return frozenset(map(unspaced, (key, *_USUAL.get(key, ()))))


def chosen_columns(columns: Sequence[str], known: Collection[str]) -> dict[str, str]:
    """The key of each heading, from texts of the form KEY=HEADING. Raises HeaderError."""
    chosen: dict[str, str] = {}
    for text in columns:
        key, _, heading = map(spelled, text.partition("="))
        if not heading or key not in (*known, SKIP):
            keys = ", ".join(known)
            raise HeaderError(f"{text!r} is not KEY=HEADING with {SKIP} or one of {keys}")
        if heading in chosen or (key != SKIP and key in chosen.values()):
            raise HeaderError(f"{text!r} repeats the key or the heading of an earlier choice")
        chosen[heading] = key
    return chosen


def candidates(
    header: Sequence[str], known: Collection[str], chosen: Mapping[str, str]
) -> dict[str, list[int]]:
    """The places of the columns that may have each key. The user's choice comes first, then the key
    itself, then usual headings, and last those with other blanks."""
    names = [spelled(cell) for cell in header]
    free = [(place, name) for place, name in enumerate(names) if name and name not in chosen]
    short = [(place, _CURRENCY_AT_END.sub("", name).replace(".", "")) for place, name in free]
    joined = [(place, unspaced(name)) for place, name in short]
    found = {}
    for key in known:
        usual = _USUAL.get(key, ())
        places = (
            [place for place, name in enumerate(names) if chosen.get(name) == key]
            or [place for place, name in free if name == key and key not in usual]
            or [place for place, name in short if name == key or name in usual]
            or [place for place, name in joined if name in _unspaced_headings(key)]
            or [place for place, name in joined if name == _LAST_RESORT.get(key)]
        )
        if places:
            found[key] = places
    return found


def places_of_keys(
    header: Sequence[str],
    rows: Sequence[Sequence[str]],
    known: Collection[str],
    chosen: Mapping[str, str],
    option: str,
    guarded: Collection[str] | None = None,
) -> dict[str, int]:
    """The place of each key that the file has. `option` is the format in which the user can choose
    a column. `guarded` limits the keys whose misspellings are refused. Raises HeaderError."""
    names = [spelled(cell) for cell in header]
    for heading in chosen:
        if heading not in names:
            raise HeaderError(f"has no column {heading!r}, only {', '.join(filter(None, header))}")
    found = candidates(header, known, chosen)
    for key, (first, *others) in found.items():
        for other in () if key in _ONLY_SHOWN else others:
            if names[other] == names[first]:
                raise HeaderError(f"the column {names[first]!r} appears twice")
            if any(row[first : first + 1] != row[other : other + 1] for row in rows):
                raise HeaderError(
                    f"both {header[first]!r} and {header[other]!r} may be the column {key!r}: "
                    f"choose one, for example with {option.format(f'{key}={header[other]}')}"
                )
    taken = {place for places in found.values() for place in places}
    guarded = known if guarded is None else guarded
    missing = [key for key in guarded if key not in found and key not in _ONLY_SHOWN]
    explained = {*map(unspaced, (*chosen, *_OF_OTHERS))}.union(*map(_unspaced_headings, found))
    for place, name in enumerate(names):
        is_known = place in taken or unspaced(name) in explained
        if not is_known and (near := _near_key(name, missing)):
            read, skip = (option.format(f"{each}={header[place]}") for each in (near, SKIP))
            raise HeaderError(
                f"has the unknown column {name!r}, which resembles {near!r}: rename it, read it as "
                f"that column with {read}, or leave it out with {skip}"
            )
    return {key: places[0] for key, places in found.items()}


def _near_key(name: str, keys: Sequence[str]) -> str | None:
    """The key that a heading misspells, shortens or extends, if there is one."""
    if not _SHORTEST_START <= len(name) <= _LONGEST_HEADING:
        return None
    words = re.sub(r"[\W_]+", "_", name).strip("_")
    for key in keys:
        if key.startswith(f"{words}_") or words.startswith(f"{key}_") or words == key:
            return key
        if sorted(words) == sorted(key):  # two letters or words in the wrong order
            return key
    usual = {each: key for key in keys for each in (key, *_USUAL.get(key, ()))}
    nearest = difflib.get_close_matches(words, usual, n=1, cutoff=_SIMILAR)
    return usual[nearest[0]] if nearest else None
