"""Everything that follows a trade: readers of the numbered events (docs/reference/posttrade.md)."""
