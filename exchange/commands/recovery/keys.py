"""save-keys, restore-keys: the keys that no backup has."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import click

from replicated_exchange.exchange.commands.options import FILE, PATH, Failed, cli, config_verb
from replicated_exchange.exchange.commands.recovery.backup import EXISTING, key_option, keys_in
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.folders.data_at_rest import check_encrypted, check_unlocked
from replicated_exchange.exchange.terminal.output import (
    first_lines,
    listed,
    report,
    time_text,
    warn,
)

_include_option = click.option(
    "--include",
    type=EXISTING,
    multiple=True,
    metavar="DIR",
    envvar="EXCHANGE_BACKUP_INCLUDE",
    show_envvar=True,
    help="Another data folder on this host, such as a container's volume; repeatable.",
)


@contextmanager
def _explained() -> Iterator[None]:
    from replicated_exchange.exchange.backups.manifest import BackupError
    from replicated_exchange.exchange.folders.personal_data import PersonalDataError

    try:
        yield
    except (BackupError, PersonalDataError) as error:
        raise Failed(str(error)) from error
    except OSError as error:
        raise Failed(f"{error}. Check the path and its permissions, and repeat") from error


@config_verb(cli, "recovery save-keys", "exchange recovery save-keys /mnt/safe/exchange.keys")
@click.argument("target", metavar="FILE", type=PATH)
@_include_option
@key_option
def save_keys(config: Config, target: Path, include: tuple[Path, ...], key: Path | None) -> None:
    """Save the keys that no backup has.

    FILE gets this machine's keys of personal data, 2FA and single sign-on, the marks of erasures,
    and each certificate, key and password file that exchange.toml names. With --key it is
    encrypted. Keep it apart from the backups, and keep no older version, because that has the keys
    of persons who were erased since. The command replaces FILE, unless a key would be lost.
    """
    from replicated_exchange.exchange.backups.saved_keys import MachineKeys, summary

    check_unlocked([config.data_dir, *config.kyc.mirrors, *include, target])
    with _explained():
        names, unreadable = MachineKeys(config, include).save(target, keys_in(key))
    if unreadable:
        warn(f"NOT saved, because only another user can read it: {listed([*map(str, unreadable)])}")
    facts = {"file": target, "keys": names, "unreadable": unreadable, "encrypted": bool(key)}
    report(facts, f"{target} has {summary(names)}. Keep it off this machine, and out of backups")


@config_verb(cli, "recovery restore-keys", "exchange recovery restore-keys /mnt/safe/exchange.keys")
@click.argument("source", metavar="FILE", type=FILE)
@_include_option
@key_option
def restore_keys(config: Config, source: Path, include: tuple[Path, ...], key: Path | None) -> None:
    """Put saved keys back, after the loss of a disk.

    FILE is from `exchange recovery save-keys`. Run this before `exchange restore`. It writes only
    the keys that are missing, and none of a person whose erasure this machine knows. Exit 1 if a
    key that data depends on could not be put back.
    """
    from replicated_exchange.exchange.backups.saved_keys import (
        MachineKeys,
        is_irreplaceable,
        summary,
    )

    check_unlocked([config.data_dir, *config.kyc.mirrors, *include])
    mirrors = (each for each in config.kyc.mirrors if each.exists())
    check_encrypted(config, [config.data_dir, *mirrors, *include])
    with _explained():
        done = MachineKeys(config, include).put_back(source, keys_in(key))
    for line in first_lines([f"{name} is left out: {why}" for name, why in done.left_out.items()]):
        warn(line)
    when = time_text(done.saved_ns, config.trading_day.time_zone)
    report(done._asdict(), f"put back {summary(done.written)}, as saved at {when}")
    if lacking := [*filter(is_irreplaceable, done.left_out)]:
        raise Failed(f"not put back: {summary(lacking)}. Follow the warnings, and repeat")
