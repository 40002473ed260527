"""Market data over FIX: subscriptions to the books, trades and instruments of the feed."""
