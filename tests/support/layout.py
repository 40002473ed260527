"""The folders of the source."""

from pathlib import Path

ROOT = Path(__file__).parents[2]
LAYERS = (
    *("native", "matching", "oms", "protocols", "cluster"),
    *("gateway", "marketdata", "posttrade", "exchange", "harness"),
)
PACKAGES = (*LAYERS, "replicated_exchange")
"""A recursive glob of the last one does not follow its links to the others."""
