"""Former places of modules of replicated_exchange.market, for existing programs."""
