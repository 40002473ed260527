"""The part of the configuration that the replicated state holds, read without a log entry.

The configuration files of the processes may differ; exchange/config/differences.py compares them.
"""

from __future__ import annotations

from typing import Any, NamedTuple

from oms.state.exchange_state import ExchangeState
from oms.state.protection_rules import InstrumentProtection, ProtectionRules
from oms.state.reference_data import Account, Instrument, SessionDefinition
from oms.state.sessions import Session
from oms.state.steps import Steps, Stepwise, mapped
from oms.state.trading_state import Listing


class ReplicatedConfiguration(NamedTuple):
    """All entries by name, in loading order. Each instrument has a protection entry."""

    instruments: tuple[Instrument, ...]
    accounts: tuple[Account, ...]
    sessions: tuple[SessionDefinition, ...]
    protection: ProtectionRules
    instrument_protections: tuple[InstrumentProtection, ...]

    @classmethod
    def of_values(cls, values: Any) -> ReplicatedConfiguration:
        """Rebuild an instance that was transmitted as plain tuples."""
        instruments, accounts, sessions, protection, instrument_protections = values
        return cls(
            tuple(map(Instrument._make, instruments)),
            tuple(map(Account._make, accounts)),
            tuple(map(SessionDefinition._make, sessions)),
            ProtectionRules(*protection),
            tuple(map(InstrumentProtection._make, instrument_protections)),
        )


@Stepwise
def replicated_configuration(state: ExchangeState) -> Steps[ReplicatedConfiguration | None]:
    """None before the first entry of the log. It has the entries that exist at its first step."""
    if not state.is_loaded:
        return None
    listings, accounts = list(state.listings.values()), tuple(state.accounts.values())
    instruments = tuple(listing.instrument for listing in listings)
    sessions = yield from mapped(_definition, state.session_list)
    protections = yield from mapped(_protection, listings)
    present = tuple(filter(None, sessions))
    return ReplicatedConfiguration(
        instruments, accounts, present, state.protection, tuple(protections)
    )


def _definition(session: Session) -> SessionDefinition | None:
    return None if session.is_removed else SessionDefinition(session.name, session.account.account)


def _protection(listing: Listing) -> InstrumentProtection:
    band = listing.protection
    widths = (0, 0) if band is None else (band.luld_bps, band.volatility_bps)
    return InstrumentProtection(listing.symbol, *widths, listing.index_weight)
