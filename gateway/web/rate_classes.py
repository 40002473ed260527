"""The rate limit of each class of users."""

from __future__ import annotations

from replicated_exchange.gateway.http.rate_limit import RateLimit
from replicated_exchange.gateway.web.settings import WebGatewaySettings
from replicated_exchange.oms.state.users import User


class RateClasses:
    """A user has the limit of its own class, else that of its role, else that of [web]."""

    def __init__(self, settings: WebGatewaySettings) -> None:
        classes = settings.rate_classes
        self._of_others = RateLimit(settings.requests_per_minute, settings.burst)
        self._by_name = {one.name: RateLimit(one.requests_per_minute, one.burst) for one in classes}
        self._by_role = {
            int(role): self._by_name[one.name] for one in classes for role in one.roles
        }

    def limit_of(self, user: User) -> RateLimit:
        """A class that this gateway's file does not have counts as none."""
        return self._by_name.get(user.rate_class) or self._by_role.get(user.role, self._of_others)
