"""The public market data of past days: files, and pages of trades and quotes
(docs/connect/historical-data.md)."""
