"""Trading rules above a single book: checks, turns, auctions, phases and price protection."""
