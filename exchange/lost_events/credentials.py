"""Finds the passwords, second factors and keys that a lost history has replaced or removed.

No copy outside the nodes has the new secrets, so the confirmation only takes the old ones away. It
compares stand-ins (oms/credentials.py), and gives commands that every version of the rules has.
"""

from __future__ import annotations

import shlex
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from replicated_exchange.exchange.lost_events.decisions import Decision, record_of
from replicated_exchange.exchange.lost_events.items import Found, Item, Obstacle, Subject
from replicated_exchange.exchange.lost_events.logins import Grant, grant_of
from replicated_exchange.oms import wire
from replicated_exchange.oms.commands import (
    AddUser,
    AddUserKey,
    Command,
    CommandKind,
    LinkUser,
    ResetFactor,
    RevokeUser,
    RevokeUserKey,
    SetPassword,
)
from replicated_exchange.oms.credentials import WITHHELD, users_without_secrets
from replicated_exchange.oms.events import EventKind
from replicated_exchange.oms.events.users import UserRole, UsersReported
from replicated_exchange.oms.operators.lost_payments import Standing
from replicated_exchange.oms.state.users import User

NO_PASSWORD: Final = WITHHELD + "replaced"
"""It matches no password, and differs from the stand-in of each."""


class Report(NamedTuple):
    """A user as a lost history has left it, and the event that last ended its logins or changed its
    keys."""

    found: Found
    user: User


def last_reports(lost: Iterable[Found]) -> dict[str, Report]:
    """By name. A later history that has started from an old password does not hide its replacement,
    because its generation is lower."""
    reports: dict[str, Report] = {}
    for found in lost:
        if found.event[0] != EventKind.USERS_REPORTED:
            continue
        user = User(*users_without_secrets(wire.read(UsersReported, found.event).users)[0])
        before = reports.get(user.name)
        if before is None or user.generation > before.user.generation:
            reports[user.name] = Report(found, user)
        elif user.generation == before.user.generation:
            reports[user.name] = before._replace(user=user)
    return reports


def replaced_credentials(
    reports: dict[str, Report],
    present: Iterable[User],
    decisions: Iterable[Decision],
    others: Sequence[Item],
) -> Iterator[Item]:
    """At most one item for each of the `present` users, whose secrets are stand-ins. `decisions`
    are those since the loss, and `others` is the rest of the list."""
    since: defaultdict[str, list[Grant]] = defaultdict(list)
    for _, command in decisions:
        if isinstance(record := record_of(command), Grant):
            since[record.name].append(record)
    by_operators = {(item.time_ns, grant.name) for item in others if (grant := grant_of(item))}
    records = [record_of(item.command) for item in others]
    revoked = {each.name for each in records if isinstance(each, RevokeUser)}
    revoked_keys = {each.key_id for each in records if isinstance(each, RevokeUserKey)}
    for now in present:
        report = reports[now.name]
        if now.name in revoked or UserRole.NOBODY in (now.role, report.user.role):
            continue
        is_own = (report.found.time_ns, now.name) not in by_operators
        if item := _item_of(report, now, since[now.name], revoked_keys, is_own=is_own):
            yield item


def _item_of(
    report: Report, now: User, since: Sequence[Grant], revoked_keys: Collection[str], is_own: bool
) -> Item | None:
    found, lost = report
    name, quoted = now.name, shlex.quote(now.name)
    # Each generation from after the loss is higher than all lost ones.
    is_untouched = now.generation < lost.generation
    has_other_login = (now.password, now.subject) != (lost.password, lost.subject)
    has_old_factor = now.secret not in ("", lost.secret) or any(
        lost.passkey(each.passkey_id) is None for each in now.all_passkeys()
    )
    lock = wire.whole(SetPassword(CommandKind.SET_PASSWORD, name, (NO_PASSWORD,)))
    is_locked = now.password == NO_PASSWORD

    what: list[str] = []
    commands: list[Command] = []
    if is_untouched or is_locked:
        # To remove a factor that was replaced would leave the user with less protection than
        # either history has. Without the password, the old factor is of no use.
        needs_lock = has_other_login or (has_old_factor and lost.has_factor)
        if has_old_factor and not lost.has_factor:
            what.append("the second factor")
            commands.append(wire.whole(ResetFactor(CommandKind.RESET_FACTOR, name)))
    else:
        has_new_login = any(isinstance(each, SetPassword | LinkUser | AddUser) for each in since)
        is_by_operator = any(not isinstance(each, AddUserKey) for each in since)
        needs_lock = has_other_login and is_by_operator and not has_new_login
    if needs_lock and not is_locked:
        what.insert(0, "the password")
        commands.insert(0, lock)
    has_moved = (now.account, now.firm) != (lost.account, lost.firm)
    if is_untouched and has_moved and not any(isinstance(each, AddUserKey) for each in since):
        for key_id in sorted(dict(now.keys).keys() - dict(lost.keys).keys() - {*revoked_keys}):
            what.append(f"key {key_id}")
            commands.append(wire.whole(RevokeUserKey(CommandKind.REVOKE_USER_KEY, key_id)))

    text = f"{name} has had credentials replaced"
    if commands:
        text += f": {' and '.join(what)} of the backup must end"
        item = Item.of(found, Subject.CREDENTIALS, text, command=commands[0])
        item = item._replace(further=tuple(commands[1:]))
        # The list has the operator's command that has issued the new password, if there was one.
        is_locked_out = is_own and needs_lock
        return item._replace(grant=lock, obstacle=Obstacle.LOST_SECRET) if is_locked_out else item
    if is_locked:
        item = Item.of(found, Subject.CREDENTIALS, text, grant=lock if is_own else ())
        if not (is_own or has_old_factor):
            return item.with_standing(Standing.DONE)
        remedy = f"the earlier password has ended: run `exchange users password {quoted}`"
        remedy += f" and `exchange users reset-factor {quoted}`" * has_old_factor
        return item.with_standing(remedy, Obstacle.LOST_SECRET)
    if is_untouched and is_own:
        text = f"{name} has added a second factor, or changed the mail address"
        remedy = "ask the user which, and give an address with `exchange users signup address`"
        return Item.of(found, Subject.ACCESS, text).with_standing(remedy)
    return None
