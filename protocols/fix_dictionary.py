"""The dictionaries of the supported FIX versions: `FIX44.validate(message)`.

`validate` returns the reason for a session-level Reject(3), or None. The tables are in
protocols/fix42_tables.py, fix44_tables.py and fix50sp2_tables.py; a later version reuses the parts
that the standard did not change. fix50_tables.py derives the two versions before FIX.5.0SP2.
"""

from __future__ import annotations

from typing import Final

from replicated_exchange.protocols import fix42_tables, fix44_tables, fix50_tables, fix50sp2_tables
from replicated_exchange.protocols.fix_validation import FixDictionary

FIX42: Final = FixDictionary(fix42_tables.TABLES)
FIX44: Final = FixDictionary(fix44_tables.TABLES)
FIX50: Final = FixDictionary(fix50_tables.TABLES)
FIX50SP1: Final = FixDictionary(fix50_tables.SP1_TABLES)
FIX50SP2: Final = FixDictionary(fix50sp2_tables.TABLES)

VERSIONS: Final[dict[str, FixDictionary]] = {
    dictionary.name: dictionary for dictionary in (FIX42, FIX44, FIX50, FIX50SP1, FIX50SP2)
}
"""By their names, oldest first."""
