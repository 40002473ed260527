"""The blocking Trader, which joins the client with the strategies of backtests."""
