"""The compiled core, if this installation has it (docs/internals/compiled-core.md).

Code that can use it asks `IS_COMPILED` first, and has a way in Python that gives the same result.
"""

from __future__ import annotations

import os

DISTRIBUTION = "replicated-exchange"  # see exchange/installation.py

SWITCH = "EXCHANGE_PYTHON_ONLY"
"""With this variable of the environment set, the core is not used."""

WHY_NOT = ""
"""Why the core is not used, and what to do about it."""

if os.environ.get(SWITCH):
    WHY_NOT = f"{SWITCH} is set"
else:
    try:
        from native import core as core
    except ImportError:
        WHY_NOT = (
            "it was installed without a C compiler; install gcc and Python's headers (Debian: "
            "apt-get install gcc python3-dev), then install the exchange again"
        )

IS_COMPILED = not WHY_NOT
