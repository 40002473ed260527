"""The part of the configuration that the replicated state holds, read without a log entry.

The configuration files of the processes may differ; exchange/config/differences.py compares them.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from replicated_exchange.oms.commands.kinds import as_tuples
from replicated_exchange.oms.named_tuples import values_before
from replicated_exchange.oms.state.price_protection_rules import (
    InstrumentProtection,
    ProtectionRules,
)
from replicated_exchange.oms.state.read_steps import Steps, Stepwise, mapped
from replicated_exchange.oms.state.reference_data import Account, Instrument, SessionDefinition

if TYPE_CHECKING:  # only a node needs the state, which takes long to load
    from replicated_exchange.oms.state.exchange_state import ExchangeState
    from replicated_exchange.oms.state.sessions import Session
    from replicated_exchange.oms.state.trading_state import Listing

NAMES_PER_QUERY = 5_000
Ask = Callable[..., Awaitable[Any]]


class ReplicatedConfiguration(NamedTuple):
    """Entries by name, in loading order. Each instrument has a protection entry. There may be a
    million accounts, each with a web session, so a reader names the accounts that it needs."""

    instruments: tuple[Instrument, ...]
    accounts: tuple[Account, ...]
    sessions: tuple[SessionDefinition, ...]
    protection: ProtectionRules
    instrument_protections: tuple[InstrumentProtection, ...]
    kyc_rules: tuple[bool, ...] = (False, False)
    """The values of SetKycRules."""
    access_rules: tuple[tuple[str, int, int], ...] = ()
    """The rows of SetAccessRules of the instruments that have a rule."""
    routing: tuple[Any, ...] = ()
    """The values of SetRouting."""
    signup: tuple[Any, ...] = ()
    """The values of SetSignupRules; () from a node of release 21407493."""
    midpoint_books: tuple[str, ...] = ()
    """The instruments that have one."""
    session_accounts: tuple[tuple[str, tuple[str, ...]], ...] = ()
    """The values of SetSessionAccounts of the sessions that have further accounts."""

    @classmethod
    def of_values(cls, values: Any) -> ReplicatedConfiguration:
        """Rebuild an instance that was transmitted as plain tuples."""
        instruments, accounts, sessions, protection, instrument_protections, *later = values
        return cls(
            tuple(map(Instrument._make, instruments)),
            tuple(map(Account._make, accounts)),
            tuple(map(SessionDefinition._make, sessions)),
            ProtectionRules(*protection),
            tuple(map(InstrumentProtection._make, instrument_protections)),
            *map(as_tuples, later),
        )


async def read_configuration(
    ask: Ask, accounts: Iterable[str] = ()
) -> ReplicatedConfiguration | None:
    """The outline, and those of these accounts that exist; None before the first entry of the log.
    `ask` takes a query and its values, and raises ValueError if the node refuses it."""
    try:
        values = await ask("outline")
    except ValueError:  # a node of release 21407493
        values = await ask("configuration")
    if values is None:
        return None
    held = ReplicatedConfiguration.of_values(values)
    return held if held.accounts else held._replace(accounts=await read_accounts(ask, accounts))


async def read_accounts(ask: Ask, accounts: Iterable[str]) -> tuple[Account, ...]:
    """Those of these accounts that exist."""
    names, rows = list(accounts), list[Any]()
    try:
        for first in range(0, len(names), NAMES_PER_QUERY):
            rows += await ask("named_accounts", *names[first : first + NAMES_PER_QUERY])
    except ValueError:
        wanted = set(names)
        rows = [row for row in (await ask("configuration"))[1] if row[0] in wanted]
    return tuple(map(Account._make, rows))


def named_accounts(state: ExchangeState, *names: str) -> tuple[Account, ...]:
    """Those of these accounts that exist."""
    return tuple(filter(None, map(state.accounts.get, names)))


@Stepwise
def outline(state: ExchangeState) -> Steps[ReplicatedConfiguration | None]:
    """The configuration without accounts and web sessions."""
    return (yield from _with(state, (), state.client_sessions))


@Stepwise
def outline_to_send(state: ExchangeState) -> Steps[tuple[Any, ...] | None]:
    """Programs of release 65b2a1e1 fail on `midpoint_books`, and those of 1652e47a on
    `session_accounts`. Each is empty beside them."""
    held = yield from outline.steps(state)
    if held is None or held.session_accounts:
        return held
    return held[:-1] if held.midpoint_books else held[:-2]


@Stepwise
def replicated_configuration(state: ExchangeState) -> Steps[ReplicatedConfiguration | None]:
    """The whole configuration."""
    return (yield from _with(state, tuple(state.accounts.values()), state.session_list))


@Stepwise
def configuration_of_rules_5(state: ExchangeState) -> Steps[tuple[Any, ...] | None]:
    """The same for programs of release 21407493, which fail on a field that they do not know."""
    held = yield from _with(state, tuple(state.accounts.values()), state.session_list)
    return held and values_before(held, "signup")


def _with(
    state: ExchangeState, accounts: tuple[Account, ...], wanted: Sequence[Session]
) -> Steps[ReplicatedConfiguration | None]:
    """None before the first entry of the log. It has the entries that exist at its first step."""
    if not state.is_loaded:
        return None
    listings = list(state.listings.values())
    instruments = tuple(listing.instrument for listing in listings)
    sessions = yield from mapped(_definition, wanted)
    protections = yield from mapped(_protection, listings)
    present = tuple(filter(None, sessions))
    kyc_rules = state.kyc.is_required, state.kyc.has_provider
    access = tuple(each.rule for each in state.fair_access.instruments.values() if each.wait_ns)
    books = tuple(each.symbol for each in listings if each.midpoint is not None)
    lists = tuple((each.name, tuple(each.account_list)) for each in state.listing_sessions)
    later = kyc_rules, access, state.routing.rules(), tuple(state.signups.rules), books, lists
    return ReplicatedConfiguration(
        instruments, accounts, present, state.protection, tuple(protections), *later
    )


def _definition(session: Session) -> SessionDefinition | None:
    return None if session.is_removed else SessionDefinition(session.name, session.account.account)


def _protection(listing: Listing) -> InstrumentProtection:
    band = listing.protection
    widths = (0, 0) if band is None else (band.luld_bps, band.volatility_bps)
    return InstrumentProtection(listing.symbol, *widths, listing.index_weight)
