"""`python -m exchange` is the name that releases up to 0.4 gave the command."""

from replicated_exchange.exchange.cli import main

main()
