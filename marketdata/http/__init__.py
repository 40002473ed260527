"""The HTTP routes and the WebSocket of the market-data process."""
