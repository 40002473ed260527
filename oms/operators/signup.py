"""Operator commands for sign-up: its rules, invitation codes, and the mail address of a user."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from replicated_exchange.oms.accounts.limits import (
    NO_LIMITS,
    AccountType,
    Limits,
    Scope,
    limit_problems,
    limit_text,
)
from replicated_exchange.oms.audience import Audience
from replicated_exchange.oms.commands import (
    AddInvitations,
    CommandKind,
    FullAddInvitations,
    RevokeInvitation,
    SetSignupRules,
    SetUserAddress,
    as_tuples,
)
from replicated_exchange.oms.events import Event
from replicated_exchange.oms.events.users import TO_WEB_GATEWAYS
from replicated_exchange.oms.handlers.accounts import (
    HIGHEST_TRANSFER,
    RefusedError,
    ledger_of,
    refuse_if,
)
from replicated_exchange.oms.handlers.users import active_user
from replicated_exchange.oms.local_time import time_text
from replicated_exchange.oms.operators.accounts import type_text
from replicated_exchange.oms.operators.declaration import (
    WARNING,
    OperatorCommand,
    Sender,
    is_same_kind,
)
from replicated_exchange.oms.operators.settings import table_text
from replicated_exchange.oms.price import format_exactly
from replicated_exchange.oms.state.competition import TEAMS_MAX
from replicated_exchange.oms.state.exchange_state import ExchangeState
from replicated_exchange.oms.state.reference_data import Account, account_problems
from replicated_exchange.oms.state.signups import (
    DIGEST_BYTES,
    INVITATIONS_MAX,
    Invitation,
    SignupMode,
    SignupRules,
    invitation_id,
)
from replicated_exchange.oms.state.users import LAST_KEY_END_S
from replicated_exchange.oms.trading.payments import note_problem

INVITATIONS_TOGETHER: Final = 200
"""Codes in one command."""
_LONGEST_FIRM: Final = 12


def _rules_in(command: SetSignupRules) -> SignupRules:
    return SignupRules(
        mode=command.mode,
        max_accounts=command.max_accounts,
        account_type=command.account_type,
        cash=command.cash,
        allows_payouts=command.allows_payouts,
        firm=command.firm,
        max_order_quantity=command.max_order_quantity,
        max_order_value=command.max_order_value,
        limits=as_tuples(command.limits),
    )


def _check_rules(state: ExchangeState, command: SetSignupRules) -> None:
    rules = _rules_in(command)
    ledger_of(state)
    if rules.mode not in tuple(SignupMode) or len(rules.limits) != len(NO_LIMITS):
        raise RefusedError("the rules come from a program of another release")
    if rules.account_type not in (AccountType.CASH, AccountType.MARGIN):
        raise RefusedError("a customer has a cash account or a margin account")
    if not (0 <= rules.cash <= HIGHEST_TRANSFER and rules.max_accounts >= 0):
        most = format_exactly(HIGHEST_TRANSFER)
        raise RefusedError(f"the opening cash is from 0 to {most}, and max_accounts is at least 0")
    if len(rules.firm) > _LONGEST_FIRM or not rules.firm.isascii():
        raise RefusedError(f"the name of a firm has 1 to {_LONGEST_FIRM} ASCII characters")
    if rules.mode != SignupMode.CLOSED:  # a firm that was added since must not prevent the closing
        refuse_if(state.spellings["firm"].problem("firm", [rules.firm], state.accounts_of))
    account = Account("of a customer", rules.firm, rules.max_order_quantity, rules.max_order_value)
    refuse_if("; ".join(account_problems(account) + limit_problems(Scope.ACCOUNT, rules.limits)))


def _set_rules(state: ExchangeState, command: SetSignupRules) -> list[Event]:
    _check_rules(state, command)
    state.signups.rules = _rules_in(command)
    return []


def _only_admits_fewer(state: ExchangeState, command: SetSignupRules) -> bool:
    """A command that opens sign-up again has the whole template, so closing may change it."""
    old, new = state.signups.rules, _rules_in(command)
    is_narrower = new.mode <= old.mode and new.max_accounts <= old.max_accounts
    keeps_the_rest = new._replace(mode=old.mode, max_accounts=old.max_accounts) == old
    return new.mode == SignupMode.CLOSED or (is_narrower and keeps_the_rest)


def _rules_text(command: SetSignupRules) -> str:
    mode = command.mode
    max_accounts = command.max_accounts
    return (
        f"apply [signup] --mode {SignupMode(mode).name.lower()} --max-accounts {max_accounts} "
        f"--type {type_text(command.account_type)} --cash {format_exactly(command.cash)}"
    )


def _rules_rows(state: ExchangeState, command: SetSignupRules) -> Iterator[str]:
    rules = _rules_in(command)
    yield f"each account belongs to firm {rules.firm}" if rules.firm else "each account is a firm"
    value = format_exactly(rules.max_order_value)
    yield f"an order has at most {rules.max_order_quantity:,} shares, and is worth at most {value}"
    limits = zip(Limits._fields, rules.limits, strict=True)
    yield from (f"{name} {limit_text(name, value)}" for name, value in limits if value)
    if rules.cash and rules.allows_payouts:
        total = format_exactly(rules.cash * rules.max_accounts)
        yield f"{WARNING}the opening cash can be paid out, up to {total} in all"


def _ended(state: ExchangeState) -> list[str]:
    """O(INVITATIONS_MAX)."""
    invitations = state.signups.invitations.items()
    return [key for key, each in invitations if not each.is_usable(state.last_time_ns)]


def _check_invitations(state: ExchangeState, command: FullAddInvitations) -> None:
    known = state.signups.invitations
    if not 1 <= len(command.codes) <= INVITATIONS_TOGETHER:
        raise RefusedError(f"a command adds 1 to {INVITATIONS_TOGETHER} invitation codes")
    if command.uses < 1 or not state.last_time_ns // 10**9 < command.end_s < LAST_KEY_END_S:
        raise RefusedError("a code has at least one use, and ends between now and the year 2200")
    refuse_if(note_problem(command.note))
    ids = {invitation_id(digest) for digest, _ in command.codes if len(digest) == DIGEST_BYTES}
    if len(ids) < len(command.codes) or any(
        each in known or each in state.cohorts.by_code for each in ids
    ):
        raise RefusedError("a code is invalid, or exists already: make new codes")
    for _, team in command.codes:
        if team and team not in state.competition.teams:
            raise RefusedError(
                f"no team has the account {team}: `exchange accounts ranking` lists the teams"
            )
    if command.has_ranking:
        _check_ranking(state, command)
    excess = len(known) + len(ids) - INVITATIONS_MAX
    if excess > 0 and excess > len(_ended(state)):
        raise RefusedError(
            f"an exchange has at most {INVITATIONS_MAX:,} usable codes: revoke some, or make codes "
            "with more uses"
        )


def _check_ranking(state: ExchangeState, asked: AddInvitations) -> None:
    if state.partitions.peers:
        raise RefusedError(
            "a ranking values all accounts at one moment, which partitions do not share: make the "
            "code without a ranking"
        )
    if any(team for _, team in asked.codes):
        raise RefusedError("a team has the ranking of the competition: make its code without one")
    if not 2 <= asked.uses <= TEAMS_MAX:
        raise RefusedError(
            f"a ranking compares the customers of one code: give the code 2 to {TEAMS_MAX:,} uses"
        )


def _add_invitations(state: ExchangeState, command: FullAddInvitations) -> list[Event]:
    """Codes that have ended stay in the list until their room is needed."""
    _check_invitations(state, command)
    signups = state.signups
    if len(signups.invitations) + len(command.codes) > INVITATIONS_MAX:
        for key in _ended(state):
            del signups.invitations[key]
    for digest, team in command.codes:
        invitation = Invitation(
            digest,
            team,
            uses=command.uses,
            used=0,
            end_s=command.end_s,
            note=command.note,
            has_ranking=command.has_ranking,
        )
        signups.put_invitation(invitation)
    return []


def _code_text(digest: bytes, team: str) -> str:
    return invitation_id(digest) + f" --team {team}" * bool(team)


def _invitations_text(command: FullAddInvitations) -> str:
    options = f"--uses {command.uses}{' --ranking' * command.has_ranking}"
    return f"{table_text('users signup invite', command.codes, _code_text)} {options}"


def _invitation_rows(state: ExchangeState, command: FullAddInvitations) -> Iterator[str]:
    if 0 < command.end_s < LAST_KEY_END_S:
        note = f": {command.note!r}" if command.note else ""
        yield f"valid until {time_text(command.end_s * 10**9)}{note}"
    for digest, team in command.codes:
        effect = f"joins the team of account {team}" if team else "opens accounts"
        yield f"code {invitation_id(digest)} {effect}"


def _revoke_invitation(state: ExchangeState, command: RevokeInvitation) -> list[Event]:
    key = command.invitation_id
    if state.signups.invitations.pop(key, None) is None:
        raise RefusedError(
            f"there is no code with the id {key}: `exchange users signup codes` lists them"
        )
    return []


def _check_address(state: ExchangeState, command: SetUserAddress) -> None:
    name = command.name
    signups = state.signups
    if active_user(state, name).owner != TO_WEB_GATEWAYS:
        raise RefusedError(f"{name} uses the operations page, which has no login by mail address")
    if not command.key_id or set(map(len, command.addresses)) != {DIGEST_BYTES}:
        raise RefusedError("the address comes from a program of another release")
    if not (command.is_new_key or signups.takes_key(command.key_id)):
        raise RefusedError(
            "the stored addresses have another web-factors.key: use the file of the web gateways. "
            "If that and notifications.db are lost, --new-key ends the addresses of all other users"
        )
    if signups.takes_key(command.key_id) and signups.is_taken(
        command.addresses[0], command.addresses[1], name
    ):
        raise RefusedError("another user has this address, or another one of its mailbox")


def _set_address(state: ExchangeState, command: SetUserAddress) -> list[Event]:
    _check_address(state, command)
    address, mailbox = command.addresses
    if not state.signups.takes_key(command.key_id):
        state.signups.forget_all()
    state.signups.key_id = command.key_id
    if not state.rules.keeps_cohorts:
        state.signups.forget(command.name)  # the user moves to the end, which the state hash shows
    state.signups.put_address(command.name, address, mailbox)
    return []


COMMANDS: Final = (
    OperatorCommand(
        kind=CommandKind.SET_SIGNUP_RULES,
        handler=_set_rules,
        text=_rules_text,
        alone=_only_admits_fewer,
        audience=Audience.ALL_ROLES,
        check=_check_rules,
        rows=_rules_rows,
        overtakes=is_same_kind,
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.ADD_INVITATIONS,
        handler=_add_invitations,
        text=_invitations_text,
        alone=False,
        audience=Audience.ALL_ROLES,
        senders=Sender.VERBS | Sender.PAGE,
        check=_check_invitations,
        rows=_invitation_rows,
        is_idempotent=True,
    ),
    OperatorCommand(
        kind=CommandKind.REVOKE_INVITATION,
        handler=_revoke_invitation,
        text=lambda command: f"users signup revoke {command.invitation_id}",
        alone=True,
        audience=Audience.ALL_ROLES,
        senders=Sender.VERBS | Sender.PAGE,
    ),
    OperatorCommand(
        kind=CommandKind.SET_USER_ADDRESS,
        handler=_set_address,
        text=lambda command: (
            f"users signup address {command.name}{' --new-key' * command.is_new_key}"
        ),
        alone=False,
        audience=Audience.ALL_ROLES,
        check=_check_address,
        is_idempotent=True,
    ),
)
