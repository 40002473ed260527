"""The part of the configuration that the replicated state holds, read without a log entry.

The configuration files of the processes may differ; exchange/config/differences.py compares them.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple

from oms.commands.kinds import as_tuples
from oms.state.protection_rules import InstrumentProtection, ProtectionRules
from oms.state.reference_data import Account, Instrument, SessionDefinition
from oms.state.steps import Steps, Stepwise, mapped

if TYPE_CHECKING:  # only a node needs the state, which takes long to load
    from oms.state.exchange_state import ExchangeState
    from oms.state.sessions import Session
    from oms.state.trading_state import Listing


class ReplicatedConfiguration(NamedTuple):
    """All entries by name, in loading order. Each instrument has a protection entry."""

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
    kyc_rules = state.kyc.is_required, state.kyc.has_provider
    access = tuple(each.rule for each in state.fair_access.instruments.values() if each.wait_ns)
    later = kyc_rules, access, state.routing.rules()
    return ReplicatedConfiguration(
        instruments, accounts, present, state.protection, tuple(protections), *later
    )


def _definition(session: Session) -> SessionDefinition | None:
    return None if session.is_removed else SessionDefinition(session.name, session.account.account)


def _protection(listing: Listing) -> InstrumentProtection:
    band = listing.protection
    widths = (0, 0) if band is None else (band.luld_bps, band.volatility_bps)
    return InstrumentProtection(listing.symbol, *widths, listing.index_weight)
