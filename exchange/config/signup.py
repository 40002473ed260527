"""[signup] of exchange.toml, and the command that gives an exchange its rules."""

from __future__ import annotations

import inspect
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Annotated, Final

from msgspec import Meta

from replicated_exchange.cluster.server.known_hosts import is_protected
from replicated_exchange.cluster.settings import BY_NAME, Text
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.keys import (
    AMOUNT,
    HOST_NAMES,
    Kind,
    choice,
    matching,
    units_of,
)
from replicated_exchange.exchange.config.members import LARGEST_QUANTITY, LARGEST_VALUE
from replicated_exchange.gateway.web.signup_settings import SignupSettings
from replicated_exchange.oms.accounts.limits import (
    IN_MONEY,
    LIMIT_TABLE,
    AccountType,
    BreachAction,
    Limit,
    Limits,
    Unit,
)
from replicated_exchange.oms.state.signups import SignupMode, SignupRules
from replicated_exchange.oms.version import USERS_MAX

_TYPE: Final = choice({"cash": AccountType.CASH, "margin": AccountType.MARGIN})
_DOMAINS: Final = Kind(
    lambda value: tuple(each.lower() for each in HOST_NAMES.read(value)),
    "a domain, in a list",
    '["example.edu"]',
)
_KYC_URL: Final = Kind(
    matching("(https://[!-~]{1,1000})?"),
    'a URL with https://, or ""',
    '"https://kyc.example.com/start?reference={account}"',
)
_Count = Annotated[int, Meta(ge=0, le=10**12, examples=[1_000])]
_Rate = Annotated[int, Meta(ge=0, le=1_000_000, examples=[100])]
_Amount = Annotated[int | Decimal, AMOUNT]
_TYPE_OF_UNIT: Final = {
    Unit.MONEY: _Amount,
    Unit.COUNT: _Count,
    Unit.PER_SECOND: _Rate,
    Unit.BPS: _Rate,
}


def _limit_text(limit: Limit) -> str:
    """The text of a limit's key. That of the first one also introduces the others."""
    if limit is not LIMIT_TABLE[0]:
        return limit.signup_text
    following = len(LIMIT_TABLE)  # the other limits, and breach_action
    count = {11: "eleven", 12: "twelve"}.get(following, following)
    return (
        f"{limit.signup_text} This key and the next {count} are its "
        "[limits](../rules/risk-limits.md#risk-limits); 0: no limit."
    )


def _with_limit_keys[Section](section: type[Section]) -> type[Section]:
    """Declare a key for each limit, in front of `breach_action`."""
    annotations: dict[str, object] = {}
    for name, annotation in inspect.get_annotations(section).items():
        if name == "breach_action":
            annotations |= {limit.name: _TYPE_OF_UNIT[limit.unit] for limit in LIMIT_TABLE}
        annotations[name] = annotation
    section.__annotations__ = annotations
    for limit in LIMIT_TABLE:
        setattr(section, limit.name, field(default=0, metadata={"text": _limit_text(limit)}))
    return section


@dataclass(frozen=True)
@_with_limit_keys
class SignupSection(SignupSettings):
    """[Sign-up](../use/signup.md) of customers, and the template of their accounts. `exchange
    config apply` gives an existing exchange `mode` and the keys from `max_accounts` to
    `breach_action`. The others, and a change from or to "off", need a restart of the web gateways
    and the post-trade process."""

    max_accounts: Annotated[int, Meta(ge=0, le=USERS_MAX)] = 10_000
    """Accounts that sign-ups may open in all, including those that were closed since."""
    type: Annotated[AccountType, _TYPE] = AccountType.CASH
    """Type of a new account."""
    cash: _Amount = 0
    """Cash with which it is opened."""
    allow_payouts: bool = False
    """Whether cash and shares may leave an account that was opened with cash. Otherwise its payouts
    are blocked until `exchange accounts allow-payouts`."""
    firm: Annotated[str, Text(12, "RETAIL", may_be_empty=True)] = ""
    """Its firm; "": each account is a firm of its own."""
    max_order_quantity: Annotated[int, Meta(ge=1, le=LARGEST_QUANTITY)] = LARGEST_QUANTITY
    """Largest quantity of one order."""
    order_value_limit: _Amount = 0
    """Largest price times quantity of one order, in currency; 0: no limit."""
    breach_action: Annotated[BreachAction, BY_NAME] = BreachAction.WARN
    """The reaction when trades take it above a limit."""
    mails_per_address: Annotated[int, Meta(ge=1, le=100)] = 5
    """Sign-ups for one mail address in an hour, at all gateways together. Password resets have the
    same limit, and are counted apart."""
    mails_per_hour: Annotated[int, Meta(ge=1, le=100_000)] = 1_000
    """The same for all addresses together."""
    mail_domains: Annotated[tuple[str, ...], _DOMAINS] = ()
    """Only addresses at exactly these domains may sign up; []: all may."""
    kyc_url: Annotated[str, _KYC_URL] = ""
    """The page of the KYC provider, to which the trading page sends a customer who is not verified.
    `{account}` in it stands for the account."""

    @property
    def rules(self) -> SignupRules:
        """The values of SetSignupRules."""
        limits = {name: getattr(self, name) for name in Limits._fields}
        limits |= {name: units_of(limits[name]) for name in IN_MONEY}
        is_default = self.breach_action is BreachAction.WARN
        limits["breach_action"] = 0 if is_default else int(self.breach_action)
        return SignupRules(
            mode=int(SignupMode[self.mode.name] if self.is_enabled else SignupMode.CLOSED),
            max_accounts=self.max_accounts,
            account_type=int(self.type),
            cash=units_of(self.cash),
            allows_payouts=self.allow_payouts,
            firm=self.firm,
            max_order_quantity=self.max_order_quantity,
            max_order_value=min(units_of(self.order_value_limit) or LARGEST_VALUE, LARGEST_VALUE),
            limits=tuple(Limits(**limits)),
        )


def check_signup(
    section: SignupSection, public_url: str, *, counts_cash: bool, has_mail: bool, has_web: bool
) -> None:
    """Raise ConfigError if sign-up lacks something that it needs."""
    if not section.is_enabled:
        return
    url = '"https://trade.example.com"'
    for is_given, key, why, example in (
        (has_web, "addresses.web", "it needs a gateway that is not removed", '["127.0.0.1:8080"]'),
        (counts_cash, "risk.enabled", "without it, nobody checks the cash of an account", "true"),
        (
            has_mail,
            "notifications.mail_server",
            "addresses are confirmed",
            '"smtp.example.com:587"',
        ),
        (public_url, "web.public_url", "the links in the mails start with it", url),
    ):
        if not is_given:
            raise ConfigError(key, f"is needed for [signup]: {why}", example)
    if not is_protected(public_url):
        problem = "needs https:// for [signup], unless it is on 127.0.0.1 or localhost"
        raise ConfigError("web.public_url", problem, url)
    if section.firm != section.firm.strip():
        raise ConfigError("signup.firm", "has a blank at an end", '"RETAIL"')
