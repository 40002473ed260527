"""The former place of replicated_exchange.market.sniping."""

import sys

from replicated_exchange.market import sniping

if __name__ == "__main__":
    sniping.main()
else:
    sys.modules[__name__] = sniping
