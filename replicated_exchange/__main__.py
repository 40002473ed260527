"""`python -m replicated_exchange` is the command `exchange`."""

from replicated_exchange.exchange.cli import main

main()
