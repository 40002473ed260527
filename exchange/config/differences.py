"""Differences between exchange.toml and the replicated configuration.

Instruments, accounts, sessions and protection are replicated. They came from a file once, and a
node that starts with another file does not change them. Each key yields one sentence, however many
instruments it concerns. Instruments and accounts that only the exchange has are no difference,
because commands add them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final

from replicated_exchange.exchange.config.errors import several
from replicated_exchange.exchange.config.fair_access import other_rules, rule_text
from replicated_exchange.exchange.config.file import FILE_NAME, Config, reference_data
from replicated_exchange.exchange.config.protection import KEY_OF_RULE, protection_command
from replicated_exchange.exchange.config.routing import routing_command
from replicated_exchange.exchange.config.simulated_traders import SESSIONS
from replicated_exchange.oms.commands.kinds import CommandKind
from replicated_exchange.oms.commands.routing import FullSetRouting
from replicated_exchange.oms.price import format_exactly, format_price
from replicated_exchange.oms.state.price_protection_rules import InstrumentProtection
from replicated_exchange.oms.state.replicated_configuration import ReplicatedConfiguration
from replicated_exchange.oms.state.signups import SignupMode, SignupRules
from replicated_exchange.oms.state.users import web_session

DIFFERS: Final = f"{FILE_NAME} differs from the configuration in the cluster"
OLD_IN_FILE: Final = (
    f"; change {FILE_NAME} as well, or `exchange config apply --changes` restores the file's values"
)
_NEW_CLUSTER: Final = "this key applies only to a new cluster with empty data folders"
_APPLY: Final = "`exchange config apply` adds what is new in the file"
_CHANGE: Final = "`exchange config apply --changes` applies the file"
_OTHER_ROUTING: Final = f"[routing] and [[venues]]: the exchange has other values; {_CHANGE}"
_PROTECT: Final = "`exchange market protect` applies the file"
_TEXTS: Final[dict[str, Callable[[int], str]]] = {
    "tick_size": format_price,
    "reference_price": format_price,
    "max_order_value": format_exactly,
}
INSTRUMENT_RULES: Final = ("tick_size", "lot_size", "price_band_bps", "max_quantity")
ORDER_LIMITS: Final = ("max_order_quantity", "max_order_value")
"""The fields of ChangeInstruments and of ChangeAccounts, after the name."""
_REMEDIES: Final = {
    **dict.fromkeys((*INSTRUMENT_RULES, *ORDER_LIMITS, "firm"), _CHANGE),
    "account": "a session stays with its account: give the new account's session another name",
    **dict.fromkeys(InstrumentProtection._fields, _PROTECT),
}


def differences(config: Config, held: ReplicatedConfiguration) -> list[str]:
    """Sentences with the key, both values and the remedy; none if there is no difference."""
    instruments, accounts, ours = map(_by_name, reference_data(config))
    theirs = _by_name(held.sessions)
    found = _compare("instruments", instruments, _by_name(held.instruments), "cannot be traded")
    found += not_routed(config, [each.symbol for each in held.instruments])
    found += _of_midpoint_books(config, held)
    if config.partition:  # it gets the members and the common rules from home
        routing = [_OTHER_ROUTING] if has_other_routing(config, held) else []
        return [*found, *_of_fair_access(config, held), *routing, *_of_protection(config, held)]
    found += _compare("accounts", accounts, _by_name(held.accounts), "cannot be used")
    for name in ("fix_sessions", "ouch_users"):
        some = {who: ours[who] for who in config.by_name(name)}
        known = {who: theirs[who] for who in some if who in theirs}
        found += _compare(name, some, known, "cannot log on")
    if differ := [name for name, _ in other_session_accounts(config, held) if name in theirs]:
        found.append(f"fix_sessions.accounts: {several(differ)} differ on the exchange; {_CHANGE}")
    if left := sessions_left(config, held):
        found.append(
            f"sessions that are on the exchange but not in the file: {several(left)}: they can "
            "trade until `exchange config apply` logs them out and cancels their orders"
        )
    found += _of_fair_access(config, held)
    if has_other_routing(config, held):
        found.append(_OTHER_ROUTING)
    found += _of_signup(config, SignupRules(*held.signup))
    return [*found, *_of_protection(config, held), *kyc_differences(config, held)]


def not_routed(config: Config, symbols: Iterable[str]) -> list[str]:
    """A sentence if the router lacks some of these: for a venue without `symbols`, it asks for the
    prices of the file's instruments."""
    venues, named = [v.name for v in config.venues if not v.symbols], config.by_name("instruments")
    if not (venues and (left := [each for each in symbols if each not in named])):
        return []
    return [
        f"the router has no prices of {several(left)} from {several(venues)}: add each instrument "
        f"to {FILE_NAME}, and restart the router"
    ]


def zone_warning(config: Config, zone: str | None) -> str:
    """A sentence if the replicated zone is missing ("") or is not that of the file. None stands for
    a node that does not say."""
    ours, command = str(config.trading_day.time_zone), "`exchange market time-zone`"
    if zone is None or zone == ours:
        return ""
    if zone:
        return (
            f"trading_day.time_zone is {ours} in {FILE_NAME}, but the trade dates of the exchange "
            f"are in {zone}: correct the file, or change the zone of the exchange with {command}"
        )
    effect = "a trade outside the schedule may get a wrong date"
    if not config.trading_day.enabled:
        effect = (
            "all trades of a trading day get the UTC date of its start, and operators must start "
            "each settlement run"
        )
    return (
        f"the exchange has no time zone yet, so {effect}: once the upgrade is finished, {command} "
        f"sets it to {ours}"
    )


def kyc_differences(config: Config, held: ReplicatedConfiguration) -> list[str]:
    """A sentence for each rule of [kyc] that the exchange has otherwise."""
    keys = "required", "webhook_secret_file"
    return [
        f"kyc.{key}: set in the file, not on the exchange; {_APPLY}"
        if ours
        else f"kyc.{key}: set on the exchange, not in the file; {_CHANGE}"
        for key, ours, theirs in zip(keys, config.kyc.rules, held.kyc_rules, strict=True)
        if ours != theirs
    ]


def has_other_routing(config: Config, held: ReplicatedConfiguration) -> bool:
    """Whether the venues differ. Without any, the other settings of routing do not matter."""
    if not held.routing:
        return bool(config.venues)
    ours = FullSetRouting(*routing_command(config.routing, config.venues))
    theirs = FullSetRouting(CommandKind.SET_ROUTING, *held.routing)
    return bool(config.venues or theirs.venues) and ours != theirs


def other_session_accounts(
    config: Config, held: ReplicatedConfiguration
) -> list[tuple[str, tuple[str, ...]]]:
    """The values of the SetSessionAccounts that give the exchange the lists of the file."""
    theirs = dict(held.session_accounts)
    ours = ((each.comp_id, each.accounts) for each in config.fix_sessions)
    return [(name, some) for name, some in ours if set(some) != set(theirs.get(name, ()))]


def sessions_left(config: Config, held: ReplicatedConfiguration) -> list[str]:
    """FIX sessions and OUCH users of the exchange that the file does not have, except for those of
    the simulated traders."""
    of_members = (row for row in held.sessions if row not in SESSIONS)
    clients = (name for name, account in of_members if name != web_session(account))
    named = config.sessions
    return [name for name in clients if name not in named]


def unknown_sessions(config: Config, held: ReplicatedConfiguration) -> set[str]:
    """Sessions of the file that cannot log on, since the exchange does not have them."""
    return config.sessions.keys() - {each.session for each in held.sessions}


def _by_name(rows: Iterable[Any]) -> dict[str, Any]:
    """Rows by their first field."""
    return {row[0]: row for row in rows}


def _compare(
    section: str, ours: Mapping[str, Any], theirs: Mapping[str, Any], consequence: str
) -> list[str]:
    """Compare rows of the file and of the exchange. `consequence` describes rows that the exchange
    lacks."""
    found = []
    if missing := [who for who in ours if who not in theirs]:
        found.append(
            f"{section} that are in the file but not on the exchange: {several(missing)}: they "
            f"{consequence}; {_APPLY}"
        )
    return [*found, *_compare_fields(section, ours, theirs)]


def _compare_fields(section: str, ours: Mapping[str, Any], theirs: Mapping[str, Any]) -> list[str]:
    """Compare the rows that both the file and the exchange have."""
    found = []
    # Most are equal, and there may be thousands.
    both = [(who, row, theirs[who]) for who, row in ours.items() if row != theirs.get(who, row)]
    for place, field in enumerate(both[0][1]._fields if both else ()):
        text = _TEXTS.get(field, str)
        differ = [
            f"{who} {text(row[place])} in the file, {text(held[place])} on the exchange"
            for who, row, held in both
            if row[place] != held[place]
        ]
        if differ and field != "stock_locate":  # it follows from the other instruments
            remedy = _REMEDIES.get(field, _NEW_CLUSTER)
            found.append(f"{section}.{field}: {several(differ)}; {remedy}")
    return found


def _of_fair_access(config: Config, held: ReplicatedConfiguration) -> list[str]:
    listed = {each.symbol for each in held.instruments}
    differ = [
        f"{ours.symbol} {rule_text(ours)} in the file, {rule_text(theirs)} on the exchange"
        for ours, theirs in other_rules(config.instruments, held.access_rules)
        if ours.symbol in listed
    ]
    return [f"instruments.delay_ms and batch_ms: {several(differ)}; {_CHANGE}"] if differ else []


def other_midpoint_books(config: Config, held: ReplicatedConfiguration) -> list[tuple[str, bool]]:
    """The rows of SetMidpointBooks that give the exchange the books of the file."""
    theirs = set(held.midpoint_books)
    ours = ((each.symbol, each.midpoint_book) for each in config.instruments)
    return [(symbol, has_book) for symbol, has_book in ours if has_book != (symbol in theirs)]


def _of_midpoint_books(config: Config, held: ReplicatedConfiguration) -> list[str]:
    listed = {each.symbol for each in held.instruments}
    differ = [
        f"{symbol} has one only "
        + ("in the file" if has_book else "on the exchange, and its removal cancels its orders")
        for symbol, has_book in other_midpoint_books(config, held)
        if symbol in listed
    ]
    return [f"instruments.midpoint_book: {several(differ)}; {_CHANGE}"] if differ else []


def _of_signup(config: Config, theirs: SignupRules) -> list[str]:
    ours = config.signup.rules
    if ours == theirs or not (config.signup.is_enabled or theirs.mode):
        return []
    if theirs == SignupRules():
        return [f"[signup]: in the file, not on the exchange, so nobody can sign up; {_APPLY}"]
    if ours.mode != theirs.mode:
        modes = f"{config.signup.mode} in the file, {SignupMode(theirs.mode).name.lower()}"
        return [f"signup.mode: {modes} on the exchange; {_CHANGE}"]
    return [f"[signup]: `exchange users signup show` has another template or limit; {_CHANGE}"]


def _of_protection(config: Config, held: ReplicatedConfiguration) -> list[str]:
    _, rules, rows = protection_command(config.protection, config.instruments)
    found = []
    for (key, unit), ours, theirs in zip(KEY_OF_RULE.values(), rules, held.protection, strict=True):
        if ours != theirs:
            values = f"{ours // unit} in the file, {theirs // unit} on the exchange"
            found.append(f"protection.{key}: {values}; {_PROTECT}")
    unprotected = (InstrumentProtection(item.symbol, 0, 0, 0) for item in config.instruments)
    in_file, on_exchange = _by_name([*unprotected, *rows]), _by_name(held.instrument_protections)
    return [*found, *_compare_fields("instruments", in_file, on_exchange)]
