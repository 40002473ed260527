"""The module limits.js, from which both pages make their forms. limits.d.ts has its types."""

from __future__ import annotations

import json

from replicated_exchange.oms.accounts.limits import LIMIT_TABLE


def limits_module() -> bytes:
    """The table of the limits as a JavaScript module."""
    rows = [
        {
            "name": limit.name,
            "key": limit.json_name,
            "unit": limit.unit.name.lower(),
            "isOfFirms": limit.is_of_firms,
            "label": limit.label,
            "leadsForm": limit.leads_form,
            "operatorsField": limit.operators_field and limit.operators_field._asdict(),
        }
        for limit in LIMIT_TABLE
    ]
    return f"export const LIMIT_TABLE = {json.dumps(rows)};\n".encode()
