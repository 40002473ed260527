"""A state, and the folders of nodes, with many customers who share one password hash."""

from __future__ import annotations

from hashlib import blake2b
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.codec import ClientFrame, pack_commands
from replicated_exchange.cluster.server.admission.passwords import hash_password
from replicated_exchange.exchange.config import file as configuration
from replicated_exchange.exchange.service.replicated import ExchangeService
from replicated_exchange.harness.bench.history import History, Log, write_folders
from replicated_exchange.oms.accounts.limits import AccountType, Limits
from replicated_exchange.oms.commands import Command, CommandKind, SignUp
from replicated_exchange.oms.events.users import TO_WEB_GATEWAYS
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.signups import DIGEST_BYTES, SignupMode, SignupRules
from replicated_exchange.oms.version import USERS_MAX

PASSWORD: Final = "a customer's password"
_LIMITS: Final = Limits(max_gross_value=10**15, max_orders=1_000_000, max_long=1_000_000)
RULES: Final = (
    int(CommandKind.SET_SIGNUP_RULES),
    *SignupRules(
        mode=int(SignupMode.OPEN),
        max_accounts=USERS_MAX,
        account_type=int(AccountType.CASH),
        cash=100_000_0000,
        max_order_quantity=10_000,
        max_order_value=10**12,
        limits=tuple(_LIMITS),
    ),
)
"""Each customer is a firm, has limits, and cannot pay its cash out. That takes the most memory."""


def account_of(number: int) -> str:
    """The account of a customer, from 0 on. Its user has this name in small letters."""
    return f"C{number:09d}"


def sign_up(number: int, password_hash: str) -> Command:
    name, address = account_of(number), _address_of(number)
    head = CommandKind.SIGN_UP, TO_WEB_GATEWAYS, name, name
    return SignUp(*head, "bench", address, address, b"", password_hash)


def _address_of(number: int) -> bytes:
    return blake2b(number.to_bytes(8), digest_size=DIGEST_BYTES).digest()


def copy_first_customer(state: ExchangeState, count: int) -> None:
    """Give a state with one customer the others. A test shows that sign-ups have the same result;
    they take ten times as long."""
    first = account_of(0)
    idle, user = state.customers.idle(first), state.users.get(first.lower())
    assert idle is not None, "the first customer has not signed up"
    assert user is not None
    account, note = state.accounts[first], state.bookings.blocks[first]
    for number in range(1, count):
        name, address = account_of(number), _address_of(number)
        state.add_account(account._replace(account=name, firm=name))
        state.customers.accounts[name], state.bookings.blocks[name] = idle, note
        state.users.put(own := user._replace(name=name.lower(), account=name))
        state.signups.put_address(own.name, address, address)
    state.signups.accounts = count
    state.bookings.last_number += count - 1
    state.payments.totals[""] += idle.cash * (count - 1)


def write_customers(config_file: Path, count: int) -> History:
    """Make the folders of all nodes of a new exchange that tracks balances. Its first leader states
    the opening balances, from which the post-trade process learns the customers."""

    def add(log: Log) -> None:
        first = pack_commands([RULES, sign_up(0, str(hash_password(PASSWORD)))])
        log.append(ClientFrame("", 0, 0, first), is_applied=True)
        assert isinstance(log.service, ExchangeService)
        copy_first_customer(log.service.state, count)
        log.service.state.bookings.is_opened = False

    return write_folders(configuration.load(config_file), add)
