"""erase-person: all data of one person, and what must remain of it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from replicated_exchange.exchange.commands.compliance.kyc import erase_record
from replicated_exchange.exchange.commands.compliance.short_codes import (
    note_identities,
    register_option,
)
from replicated_exchange.exchange.commands.nodes import (
    act,
    act_or_fail,
    ask,
    end_if_waiting,
    proposals_in,
)
from replicated_exchange.exchange.commands.options import (
    Failed,
    acting_verb,
    cli,
    confirm,
    reraised,
    yes_option,
)
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.terminal.output import Table, counted, joined, report
from replicated_exchange.oms.commands import CommandKind, RevokeUser
from replicated_exchange.oms.events.users import UserRole
from replicated_exchange.oms.queries import catalog
from replicated_exchange.oms.state.users import STAFF_ROLES, SUBJECT_DIGEST
from replicated_exchange.posttrade.consumer import Unavailable

if TYPE_CHECKING:
    from replicated_exchange.exchange.commands.compliance.person_search import Search
    from replicated_exchange.exchange.folders.erasure import Erasure

_REMAINS: Final = "", "remaining: {what}", "  where: {where}", "  why: {why}", "  how long: {until}"
_STAFF: Final = [each.name.lower() for each in STAFF_ROLES]
_REVOKED: Final = UserRole.NOBODY.name.lower()


@acting_verb(
    cli, "compliance erase-person", "exchange compliance erase-person --account ACC7 --dry-run"
)
@click.option(
    "--account",
    "accounts",
    multiple=True,
    metavar="ACCOUNT",
    help="An account that the person owns, with its KYC record and all its users. Repeatable.",
)
@click.option(
    "--user",
    "users",
    multiple=True,
    metavar="NAME",
    help="A user that is this person, such as an employee of a member. Repeatable.",
)
@click.option(
    "--short-code",
    "codes",
    multiple=True,
    nargs=2,
    metavar="FIRM CODE",
    help="A short code that only this person has held. Repeatable.",
)
@click.option(
    "--identity",
    "identities",
    multiple=True,
    metavar="ID",
    help="A national id, passport or CONCAT of the person, at all firms. Repeatable.",
)
@click.option(
    "--backups",
    multiple=True,
    type=click.Path(exists=True, path_type=Path),
    metavar="FOLDER",
    help="Say which of the backups in this folder hold the data. Repeatable.",
)
@click.option(
    "--reports-expired",
    is_flag=True,
    help="The time for which your law keeps the records of reported cases has passed.",
)
@click.option("--dry-run", is_flag=True, help="List the data and the obstacles, and erase nothing.")
@register_option
@yes_option
def erase_person(
    config: Config,
    *,
    backups: tuple[Path, ...],
    reports_expired: bool,
    dry_run: bool,
    register: Path | None,
    yes: bool,
    **who: Any,
) -> None:
    """Find and erase all data of a person, and say what must remain.

    This cannot be undone. It is refused while an account of the person is open, or has assets,
    orders or obligations. Run it on each machine that has KYC records, short codes or
    notifications. It can be repeated, also after an interruption.
    """
    from replicated_exchange.exchange.commands.compliance.person_search import Search
    from replicated_exchange.exchange.folders import erasure as files

    if config.partition:
        raise click.UsageError("an erasure concerns all partitions: leave out --partition")
    if not any(who.values()):
        raise click.UsageError("name the person with --account, --user, --short-code or --identity")
    search = Search(config, register=register, **who)
    erasure = search.erasure()
    obstacles = search.obstacles(keeps_reported=not reports_expired)
    # A repeated command finds identities in the register in use, so that one goes last.
    aside = files.set_aside_copies(config.data_dir)
    in_use = [*files.files_in(config.data_dir), *([register] if register else [])]
    found, notes, paths = list(_in_nodes_and_records(search)), list(search.notes), []
    for path in (*aside, *in_use):
        try:
            found += _rows(path, files.found_in(path, erasure, search.identities))
            paths.append(path)
        except Unavailable as error:
            if path in in_use:
                raise Failed(f"nothing was erased: {error}") from error
            notes.append(f"{error}: this copy may hold data of the person, and stays as it is")
    notes += _elsewhere(config, search, in_use)
    notes += _in_backups(config, backups, erasure, search)
    staff = [each["name"] for each in search.users if each["role"] in _STAFF]
    if not (staff and ask(config, catalog.PROPOSALS)["approvals"] > 1):
        staff = []
    elif dry_run:
        notes.append(f"a second operator must first approve the revocation of {joined(staff)}")
    remains = [
        dict(zip(("what", "where", "why", "until"), row, strict=True))
        for row in _remains(config, search)
    ]
    if not dry_run:
        if obstacles:
            raise Failed(f"nothing was erased: {'; '.join(obstacles)}")
        question = f"Erase for good: {joined(each['what'] for each in found) or 'nothing more'}?"
        confirm(yes, question, "nothing was erased")
        _propose_revocations(config, staff)
        _erase(config, search, paths)
    facts = {"is_erased": not dry_run, "found": found, "obstacles": obstacles}
    report(
        facts | {"remains": remains, "notes": notes},
        Table("found" if dry_run else "erased", found, ["what", "where"]),
        *(line.format(**row) for row in remains for line in _REMAINS),
        "",
        *notes,
        *(f"an erasure would be refused: {each}" for each in obstacles),
    )


def _propose_revocations(config: Config, names: Sequence[str]) -> None:
    """End the command, before it changes anything, if these need a second operator."""
    commands = (RevokeUser(CommandKind.REVOKE_USER, name) for name in names)
    waiting = [number for each in commands for number in proposals_in(act(config, each))]
    end_if_waiting(waiting, ". Nothing is erased yet: repeat this command afterwards")


def _erase(config: Config, search: Search, paths: Sequence[Path]) -> None:
    """Each step can be repeated. The KYC records go last, because they lead to the short codes."""
    from replicated_exchange.exchange.folders import erasure as files

    others = (each["name"] for each in search.users if each["account"] not in search.accounts)
    names = files.as_options("--account", search.accounts) + files.as_options("--user", others)
    names += (f"--short-code {each}" for each in search.erasure().codes)
    note_identities(config, "compliance erase-person", names)
    for user in search.users:
        if user["role"] != _REVOKED:
            revoke = RevokeUser(CommandKind.REVOKE_USER, user["name"])
            act_or_fail(config, revoke, ". The erasure is not complete: repeat it afterwards")

    def unfinished(problem: str) -> Exception:
        return Failed(f"the erasure is not complete: {problem}. Then repeat this command")

    erasure = search.erasure()  # its time follows the revocations
    with reraised(OSError, unfinished), reraised(Unavailable, unfinished):
        files.leave_mark(config, erasure)
        for path in paths:
            files.erase_in(path, [erasure], search.identities)
    for account in search.records:
        erase_record(config, account)
    files.warn_of_saved_keys(config)


def _in_nodes_and_records(search: Search) -> Iterator[dict[str, str]]:
    for account, fields in search.records.items():
        if fields:
            what = f"KYC record of {account} ({joined(sorted(fields))})"
            yield {"what": what, "where": "personal-data, its mirrors and all backups"}
    for user in (each for each in search.users if each["role"] != _REVOKED):
        parts = (
            "link to the provider" if "subject" in user else "password",
            *["second factor"] * ("second_factor" in user),
            *[counted(len(user["keys"]), "API key")] * bool(user["keys"]),
        )
        yield {"what": f"user {user['name']} ({joined(parts)})", "where": "the state of the nodes"}
    erasure, marked = search.erasure(), {user for mark in search.marks for user in mark.users}
    unmarked = {user.name for user in erasure.users if user not in marked}
    for user in search.users:
        if user["role"] == _REVOKED and user["name"] in unmarked:
            yield {"what": f"user {user['name']} (revoked already)", "where": "later restores"}
    for name in erasure.codes:
        where = "the register; later RTS 24 exports lack this party"
        yield {"what": f"identity behind short code {name}", "where": where}


def _rows(path: Path, counts: dict[str, int]) -> list[dict[str, str]]:
    return [{"what": _counts_text(counts), "where": str(path)}] if counts else []


def _counts_text(counts: dict[str, int]) -> str:
    return joined(f"{noun}: {count:,}" for noun, count in counts.items())


def _elsewhere(config: Config, search: Search, in_use: Sequence[Path]) -> Iterator[str]:
    """The kinds of files that this machine lacks."""
    from replicated_exchange.exchange.folders.erasure import is_register

    again = "if another machine has one, run this command there too"
    if not any(map(is_register, in_use)):
        yield f"this machine has no register of short codes: {again}"
    if config.kyc.mirrors and set(search.accounts) - search.records.keys():
        lacking = joined(each for each in search.accounts if each not in search.records)
        yield f"this machine has no KYC record of {lacking}: {again}"
    if config.notifications.is_enabled and all(map(is_register, in_use)):
        yield (
            "this machine has no notifications. The post-trade process erases those of revoked "
            "users; run this command on its machine too, so that no restore brings them back"
        )
    if config.addresses.posttrade_spare is not None:
        yield (
            "a post-trade process on another machine erases its copies when it runs: run this "
            "command there too, for its set-aside files and so that no restore brings them back"
        )
    if config.sites.of_nodes:
        yield "run this command at the other site too, for its KYC records and set-aside files"


def _in_backups(
    config: Config, folders: Sequence[Path], erasure: Erasure, search: Search
) -> Iterator[str]:
    from replicated_exchange.exchange.backups.manifest import is_backup
    from replicated_exchange.exchange.folders import erasure as files

    for earlier in search.marks:  # the identities of an earlier run are known only by their entries
        if set(earlier.accounts) & set(erasure.accounts) or set(earlier.names) & set(erasure.names):
            erasure = erasure._replace(entries=erasure.entries + earlier.entries)
    for folder in folders:
        is_one = is_backup(folder) or not folder.is_dir()
        for backup in [folder] if is_one else sorted(folder.iterdir()):
            if not is_backup(backup):
                yield f"{backup} is encrypted or no backup, and was not searched"
                continue
            held = []
            for path in files.files_in(backup):
                try:
                    counts = files.found_in(path, erasure, search.identities, is_backup=True)
                    held += [_counts_text(counts)] * bool(counts)
                except Unavailable as error:
                    held.append(f"unknown, as {error}")
            yield f"backup {backup} holds in clear: {joined(held) or 'none of the erased data'}"


def _remains(config: Config, search: Search) -> Iterator[tuple[str, str, str, str]]:
    """What, where, why, and until when."""
    of_law = "for as long as your law requires"
    if config.archive.is_configured:
        of_law = f"for {counted(config.archive.retention_days, 'day')} (archive.retention_days)"
    in_log = "the log, the archive and backups"
    yield (
        "the names of accounts, users and short codes, orders, trades, payments, the IP addresses "
        "of orders, and the audit trail",
        f"{in_log}, the store, the gateways' files and Kafka",
        "they are the records of trading, which must be kept unchanged",
        of_law,
    )
    if search.users:
        subjects = [each["subject"] for each in search.users if "subject" in each]
        is_in_clear = not all(each.startswith(SUBJECT_DIGEST) for each in subjects)
        subject = "digests of subjects (in clear, if release 0.3 has linked one)"
        if is_in_clear:
            subject = "THE SUBJECT IN CLEAR, because release 0.3 has linked it"
        yield (
            f"hashes of passwords and keys, encrypted second factors, and {subject}",
            in_log,
            "the log never changes. None of them lets anybody log in",
            of_law,
        )
    if search.users and config.signup.is_enabled:
        yield (
            "the digest of the mail address of a sign-up",
            in_log,
            "the log never changes. Testing an address against it needs a key from web-factors.key "
            "or notifications.db",
            of_law,
        )
    if search.accounts and config.has_surveillance:
        yield (
            "alerts, with the notes of officers",
            "surveillance/alerts.db and backups",
            "they are the evidence of surveillance",
            "as long as that file exists",
        )
    yield (
        "user names, IP addresses, and the subjects of refused logins",
        "the log files in DATA/log of each machine",
        "they serve to investigate faults and misuse",
        "until rotation replaces these files",
    )
    if config.access_log.enabled:
        yield (
            "user names, IP addresses and API calls",
            "the access log in DATA/access of each machine",
            "it is the record of who has read and changed what",
            f"for {counted(config.access_log.kept_days, 'day')} (access_log.kept_days)",
        )
    yield (
        "mail addresses, webhooks, notifications and the identities behind short codes",
        "each backup that was made between their entry and the erasure, in clear unless the "
        "backup is encrypted, and identities in earlier RTS 24 exports",
        "these files never change. A restore does not bring the data back; --backups searches them",
        "until you delete these files",
    )
