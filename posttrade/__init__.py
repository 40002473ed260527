"""Everything that follows a trade: readers of the numbered events (docs/records/post-trade.md)."""
