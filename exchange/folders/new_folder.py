"""Creates the folder of a new exchange: exchange.toml, data folder and optional certificates."""

from __future__ import annotations

import string
import tomllib
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.members.identity import new_cluster_id
from replicated_exchange.cluster.server.admission.passwords import (
    MAX_CASELESS_LENGTH,
    PasswordHash,
    hash_password,
)
from replicated_exchange.cluster.server.small_files import PRIVATE, write_file
from replicated_exchange.cluster.server.tls import client_name
from replicated_exchange.cluster.settings import Address
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import FILE_NAME, Config, parse, resolved
from replicated_exchange.exchange.config.keys import toml_text
from replicated_exchange.exchange.config.members import MarketDataSessionSection
from replicated_exchange.exchange.config.partitions import new_tables
from replicated_exchange.exchange.config.process_table import LISTENERS
from replicated_exchange.exchange.config.risk import with_us_margin
from replicated_exchange.exchange.config.settings import AUTHORITY, MEMBERS, certificate_names
from replicated_exchange.exchange.config.text import default_text
from replicated_exchange.marketdata.settings import ITCH, LOOPBACK

SYMBOLS: Final = "symbols.csv"
PAYMENT_LIMIT: Final = 10_000_000
_CASH: Final = 1_000_000
"""Of each sample account."""
_SUBSCRIBERS: Final = tuple(
    MarketDataSessionSection(comp_id=f"MD{n}", custom_tags=("*",)) for n in (1, 2, 3)
)
SAMPLE_PRICES: Final = {
    "AAPL": 100,
    "MSFT": 420,
    "NVDA": 135,
    "TSLA": 250,
    "AMZN": 185,
    "GOOG": 165,
    "INTC": 24,
    "ZVZZT": 10,
}
"""Invented, in units of the currency. The examples of the manual trade AAPL near 100."""
PASSWORDS: Final = "passwords.csv"
"""The members' passwords; exchange.toml has only their hashes."""
_FIX_PASSWORD_LENGTH: Final = 20
RETENTIONS: Final[dict[str, object]] = {
    "access_log.kept_days": 90,
    "fix.kept_days": 30,
    "marketdata.intraday_candle_days": 400,
    "store.holds_events": True,
}
"""Written into a new file. Without such a key, a file keeps what its release kept."""
WITH_ARCHIVE: Final[dict[str, object]] = {
    "archive.folder": "archive",
    "archive.part_after_s": 900,
    "store.kept_days": 400,
}
"""What `exchange init` adds. The store may forget old days, because the archive has them."""
SPARES: Final[dict[str, object]] = {
    "addresses.fix_spare": [f"{LOOPBACK}:9051"],
    "addresses.fix_spare_http": [f"{LOOPBACK}:9251"],
    "addresses.drop_copy_spare": f"{LOOPBACK}:9052",
    "addresses.drop_copy_spare_http": f"{LOOPBACK}:9253",
    "addresses.posttrade_spare": f"{LOOPBACK}:8097",
    "addresses.posttrade_spare_web": f"{LOOPBACK}:8098",
    # Both market-data processes serve.
    "addresses.rerequest": [f"{LOOPBACK}:5101", f"{LOOPBACK}:5102"],
    "addresses.glimpse": [f"{LOOPBACK}:5201", f"{LOOPBACK}:5202"],
    "addresses.itch": [f"{LOOPBACK}:5301", f"{LOOPBACK}:5302"],
    "addresses.marketdata_http": [f"{LOOPBACK}:8081", f"{LOOPBACK}:8083"],
}
"""What `exchange init --spares` adds."""


def new_config(*, with_pages: bool, with_prices: bool = False) -> Config:
    """The settings of a new exchange, in a folder or in containers. They differ from the defaults
    of the keys, which older files rely on. `with_pages` adds a web gateway, an operations page,
    the feed over TCP, market data over FIX and the post-trade process.
    `with_prices` gives the instruments SAMPLE_PRICES instead of 100.00 each.
    """
    config = Config()
    if with_prices:
        priced = (
            replace(one, reference_price=SAMPLE_PRICES[one.symbol] * 10_000)
            for one in config.instruments
        )
        config = replace(config, instruments=tuple(priced))
    pages = replace(
        config.addresses,
        web=(Address(LOOPBACK, 8080),),
        web_http=(Address(LOOPBACK, 8091),),
        operations=(Address(LOOPBACK, 8090),),
        posttrade=Address(LOOPBACK, 8095),
        posttrade_web=Address(LOOPBACK, 8096),
        itch=(ITCH,),
        fix_market_data=(Address(LOOPBACK, 9003),),
        fix_market_data_http=(Address(LOOPBACK, 9204),),
    )
    return replace(
        config,
        addresses=pages if with_pages else config.addresses,
        fix_sessions=tuple(replace(one, custom_tags=("*",)) for one in config.fix_sessions),
        market_data_sessions=_SUBSCRIBERS if with_pages else (),
        # Order dates and trading days must agree.
        fix=replace(config.fix, time_zone=config.trading_day.time_zone),
        trading_day=replace(config.trading_day, night_orders=True),
        risk=with_us_margin(replace(config.risk, enabled=True, payment_limit=PAYMENT_LIMIT)),
        clearing=replace(config.clearing, settled_cash=with_pages),  # the ledger comes with them
        access_log=replace(config.access_log, enabled=with_pages),
        login=replace(config.login, second_factor_limits_keys=with_pages),
        surveillance=replace(config.surveillance, enabled=with_pages),
        # Only trades between two firms move the prices at which positions count.
        accounts=tuple(
            replace(one, firm=f"FIRM{1 + place % 2}", cash=_CASH)
            for place, one in enumerate(config.accounts)
        ),
    )


def write_exchange_folder(
    folder: Path,
    base_port: int = 0,
    changes: dict[str, str] | None = None,
    *,
    tls: bool = False,
    for_members: bool = False,
    with_pages: bool = False,
    with_prices: bool = False,
    more: str = "",
    symbols: Path | None = None,
    partitions: int = 1,
) -> Path:
    """Create `folder` with exchange.toml and an empty data folder; returns the file's path.

    `tls` adds certificates of a development authority, and `for_members` also requires TLS and a
    password from each member. `more` is TOML to append, such as further [[instruments]]. `symbols`
    is a CSV file of instruments, which is copied unchanged. The `partitions` get equal numbers of
    instruments.

    Raises ConfigError instead of overwriting a file or writing an invalid one.
    """
    config = new_config(with_pages=with_pages, with_prices=with_prices)
    path, certificates = folder / FILE_NAME, config.tls.certificates
    made = {FILE_NAME: True, str(certificates): tls, SYMBOLS: symbols, PASSWORDS: for_members}
    for name, is_made in made.items():
        if is_made and (folder / name).exists():
            raise ConfigError(str(folder / name), "already exists", "exchange init other-folder")
    values: dict[str, object] = {
        **RETENTIONS,
        "cluster.id": new_cluster_id(),
        # Random, so that exchanges in one network differ.
        "marketdata.feed_session": _random_text(10).upper(),
    }
    if tls:
        values |= {"tls.authority": certificates / AUTHORITY, "tls.roles": True}
    passwords = ""
    if for_members:
        config, passwords = _with_passwords(config)
        for listener in LISTENERS:
            values[f"{listener}certificate"] = certificates / f"{MEMBERS}.pem"
            values[f"{listener}key"] = certificates / f"{MEMBERS}.key"
    changes = {key: toml_text(value) for key, value in values.items()} | (changes or {})
    instruments = SYMBOLS if symbols else ""
    text = default_text(base_port, changes, instruments_file=instruments, config=config) + more
    document = tomllib.loads(text)
    if symbols is not None:
        document["instruments"] = str(symbols.resolve())
    if partitions != 1:
        tables = partition_tables(document, folder, partitions)
        text, document = text + tables, document | tomllib.loads(tables)
    config = resolved(document, folder)  # an invalid file is not written
    try:
        folder.mkdir(parents=True, exist_ok=True)
        (folder / Config().data_dir).mkdir(mode=0o700, exist_ok=True)  # orders, members' addresses
        if tls:
            from replicated_exchange.exchange.folders.certificates import (
                make_certificates,  # slow to import, rarely needed
            )

            # The drop copy gateway gets one for readers that are added later.
            names = {client_name(each.fix.drop_copy_id) for each in config.all_partitions()}
            names.update(*(certificate_names(each).values() for each in config.all_partitions()))
            names.update(client_name(each.fix.gateway_id) for each in config.all_partitions())
            make_certificates(folder / certificates, sorted(names), for_members=for_members)
        if symbols is not None:
            write_file(folder / SYMBOLS, symbols.read_bytes())
        if passwords:
            write_file(folder / PASSWORDS, passwords.encode(), PRIVATE, is_new=True)
        write_file(path, text.encode(), PRIVATE, is_new=True)  # it may hold passwords
        write_file(folder / ".gitignore", b"*\n")  # keep journals and keys out of repositories
    except OSError as error:
        problem = f"cannot be written ({error.strerror})"
        raise ConfigError(str(path), problem, "exchange init my-exchange") from error
    return path


def partition_tables(document: dict[str, Any], folder: Path, count: int) -> str:
    """The text of [[partitions]] for a document that has none. Raises ConfigError."""
    config = parse(document, folder)
    try:
        return new_tables(config.addresses, [each.symbol for each in config.instruments], count)
    except ValueError as error:
        raise ConfigError("partitions", str(error)) from error


def _with_passwords(config: Config) -> tuple[Config, str]:
    """Draw a password for each client, which takes 50 ms each. Returns the configuration with their
    hashes, and the text of PASSWORDS."""
    lines = ["protocol,name,password\n"]

    def drawn(protocol: str, name: str) -> PasswordHash:
        is_caseless = protocol != "FIX"
        password = _random_text(MAX_CASELESS_LENGTH if is_caseless else _FIX_PASSWORD_LENGTH)
        lines.append(f"{protocol},{name},{password}\n")
        return hash_password(password, is_caseless=is_caseless)

    fix = [replace(one, password_hash=drawn("FIX", one.comp_id)) for one in config.fix_sessions]
    ouch = [replace(one, password_hash=drawn("OUCH", one.username)) for one in config.ouch_users]
    glimpse = drawn("GLIMPSE", config.marketdata.glimpse_username)
    marketdata = replace(config.marketdata, glimpse_password_hash=glimpse)
    config = replace(config, fix_sessions=tuple(fix), ouch_users=tuple(ouch), marketdata=marketdata)
    subscribers = tuple(
        replace(one, password_hash=drawn("FIX", one.comp_id)) for one in config.market_data_sessions
    )
    return replace(config, market_data_sessions=subscribers), "".join(lines)


def _random_text(length: int) -> str:
    return "".join(
        system.chance().choice(string.ascii_lowercase + string.digits) for _ in range(length)
    )
