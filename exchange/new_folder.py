"""Creates the folder of a new exchange: exchange.toml, data folder and optional certificates."""

from __future__ import annotations

import dataclasses
import os
import secrets
import shutil
import string
import tomllib
from dataclasses import replace
from pathlib import Path
from typing import Any, Final, NamedTuple

from cluster.admission.passwords import MAX_CASELESS_LENGTH, PasswordHash, hash_password
from cluster.identity import new_cluster_id
from cluster.tls import client_name
from exchange.config.file import FILE_NAME, Config, resolved
from exchange.config.keys import ConfigError, toml_text
from exchange.config.members import DEFAULT_ACCOUNTS
from exchange.config.process_table import LISTENERS
from exchange.config.settings import AUTHORITY, MEMBERS, certificate_names
from exchange.config.text import default_text
from exchange.config.trading_day import TradingDaySection

SYMBOLS: Final = "symbols.csv"
_CASH: Final = 1_000_000
"""Of each sample account."""
PASSWORDS: Final = "passwords.csv"
"""The members' passwords; exchange.toml has only their hashes."""


_ALPHABET: Final = string.ascii_lowercase + string.digits
_FIX_LENGTH: Final = 20


class NewPasswords(NamedTuple):
    """One password for each client."""

    sections: dict[str, tuple[Any, ...]]
    """Lists of exchange.toml whose members have a hash."""
    changes: dict[str, str]
    """Further keys, with the TOML text of their values."""
    rows: list[tuple[str, str, str]]
    """(protocol, name, password) of each client."""


def new_passwords(config: Config) -> NewPasswords:
    """Draw a password for each client of a configuration. Takes 50 ms for each."""
    rows = []

    def hashed(protocol: str, name: str) -> PasswordHash:
        is_fix = protocol == "FIX"
        length = _FIX_LENGTH if is_fix else MAX_CASELESS_LENGTH
        password = "".join(secrets.choice(_ALPHABET) for _ in range(length))
        rows.append((protocol, name, password))
        return hash_password(password, is_caseless=not is_fix)

    sections = {
        "fix_sessions": tuple(
            dataclasses.replace(one, password_hash=hashed("FIX", one.comp_id))
            for one in config.fix_sessions
        ),
        "ouch_users": tuple(
            dataclasses.replace(one, password_hash=hashed("OUCH", one.username))
            for one in config.ouch_users
        ),
    }
    glimpse = hashed("GLIMPSE", config.marketdata.glimpse_username)
    return NewPasswords(
        sections, {"marketdata.glimpse_password_hash": toml_text(str(glimpse))}, rows
    )


def _new_feed_session() -> str:
    """A random feed session, so that exchanges in one network differ."""
    return "".join(secrets.choice(string.ascii_uppercase + string.digits) for _ in range(10))


def write_exchange_folder(
    folder: Path,
    base_port: int = 0,
    changes: dict[str, str] | None = None,
    *,
    tls: bool = False,
    for_members: bool = False,
    more: str = "",
    symbols: Path | None = None,
) -> Path:
    """Create `folder` with exchange.toml and an empty data folder; returns the file's path.¶`tls`
    adds certificates of a development authority, and `for_members` also requires TLS and a password
    from each member. `more` is TOML to append, such as further [[instruments]]. `symbols` is a CSV
    file of instruments, which is copied unchanged.

    Raises ConfigError instead of overwriting a file or writing an invalid one.
    """
    path, passwords_path = folder / FILE_NAME, folder / PASSWORDS
    certificates = folder / Config().tls.certificates
    made = [path, *([certificates] if tls else []), *([folder / SYMBOLS] if symbols else [])]
    for existing in [*made, *([passwords_path] if for_members else [])]:
        if existing.exists():
            raise ConfigError(str(existing), "already exists", "exchange init other-folder")
    zone = TradingDaySection().time_zone  # so that order dates and trading days agree
    changes = {
        "cluster.id": toml_text(new_cluster_id()),
        "marketdata.feed_session": toml_text(_new_feed_session()),
        "fix.time_zone": toml_text(zone),
        "risk.enabled": toml_text(True),
        **(changes or {}),
    }
    if tls:
        changes["tls.authority"] = toml_text(Config().tls.certificates / AUTHORITY)
        changes["tls.roles"] = toml_text(True)
    passwords = new_passwords(Config()) if for_members else None
    if passwords is not None:
        changes |= passwords.changes | _certificates_for_members()
    text = default_text(
        base_port,
        changes,
        instruments_file=SYMBOLS if symbols else "",
        sections={
            "accounts": tuple(replace(each, cash=_CASH) for each in DEFAULT_ACCOUNTS),
            **({} if passwords is None else passwords.sections),
        },
    )
    text += more
    document = tomllib.loads(text)
    if symbols is not None:
        document["instruments"] = str(symbols.resolve())
    config = resolved(document, folder)  # an invalid file is not written
    try:
        folder.mkdir(parents=True, exist_ok=True)
        (folder / Config().data_dir).mkdir(mode=0o700, exist_ok=True)  # orders, members' addresses
        if tls:
            from exchange.certificates import make_certificates  # slow to import, rarely needed

            names = {
                *certificate_names(config).values(),
                client_name(config.fix.drop_copy_id),  # for readers that are added later
            }
            make_certificates(certificates, sorted(names), for_members=for_members)
        if symbols is not None:
            shutil.copyfile(symbols, folder / SYMBOLS)
        if passwords is not None:
            write_private(passwords_path, _table(passwords.rows))
        write_private(path, text)  # it may hold passwords
        (folder / ".gitignore").write_text("*\n")  # keep journals and keys out of repositories
    except OSError as error:
        problem = f"cannot be written ({error.strerror})"
        raise ConfigError(str(path), problem, "exchange init my-exchange") from error
    return path


def write_private(path: Path, text: str) -> None:
    """Write a new file that only its owner can read. Raises OSError."""
    with os.fdopen(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "w") as file:
        file.write(text)


def _certificates_for_members() -> dict[str, str]:
    """The keys of exchange.toml that name the certificate on each port of members."""
    folder = Config().tls.certificates
    return {
        f"{listener}{key}": toml_text(folder / f"{MEMBERS}.{ending}")
        for listener in LISTENERS
        for key, ending in (("certificate", "pem"), ("key", "key"))
    }


def _table(rows: list[tuple[str, str, str]]) -> str:
    return "".join(f"{','.join(row)}\n" for row in [("protocol", "name", "password"), *rows])
