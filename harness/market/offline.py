"""The former place of replicated_exchange.market.offline."""

import sys

from replicated_exchange.market import offline

sys.modules[__name__] = offline
