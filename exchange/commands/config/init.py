"""init, check-config, settings, hash-password."""

from __future__ import annotations

import json
import shlex
from datetime import UTC, datetime
from pathlib import Path

import click

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.admission.passwords import hash_password
from replicated_exchange.exchange.commands import options
from replicated_exchange.exchange.commands.options import (
    PATH,
    cli,
    config_verb,
    report_option,
    reraised,
    verb,
)
from replicated_exchange.exchange.commands.parameters import selection_argument
from replicated_exchange.exchange.config.differences import DIFFERS, INSTRUMENT_RULES, differences
from replicated_exchange.exchange.config.file import FILE_NAME, LISTS, TABLES, Config, load
from replicated_exchange.exchange.config.keys import keys_of, toml_text
from replicated_exchange.exchange.config.members import InstrumentSection
from replicated_exchange.exchange.config.settings import AUTHORITY, certificate_names, trading_days
from replicated_exchange.exchange.config.warnings import exchange_warnings, port_warnings, warnings
from replicated_exchange.exchange.folders.new_folder import (
    PASSWORDS,
    SPARES,
    WITH_ARCHIVE,
    write_exchange_folder,
)
from replicated_exchange.exchange.supervision.lifecycle import chosen_partitions
from replicated_exchange.exchange.terminal import streams
from replicated_exchange.exchange.terminal.output import (
    LONGEST_LIST,
    Table,
    config_rows,
    counted,
    joined,
    program,
    report,
    say,
    wants_json,
)
from replicated_exchange.oms.commands.partitions import PARTITIONS_MAX
from replicated_exchange.oms.events import TradingState
from replicated_exchange.protocols.fix import NS_PER_SECOND


@verb(cli, "init", "exchange init my-exchange --base-port 10000")
@click.argument("folder", type=PATH, metavar="DIR")
@click.option(
    "--base-port",
    default=0,
    show_default=True,
    help="Added to every TCP and UDP port: with 10000, FIX is at 19001.",
)
@click.option(
    "--tls",
    is_flag=True,
    help="Also create DIR/tls with a development certificate authority and a certificate for "
    "each process. Members then need TLS and a password from DIR/passwords.csv.",
)
@click.option(
    "--operator",
    metavar="NAME",
    help="With --tls: the first operator, who can add others.  [default: your user name]",
)
@click.option(
    "--symbols",
    type=click.Path(path_type=Path, dir_okay=False),
    help="CSV file of instruments, copied to DIR/symbols.csv. Its columns are the keys of "
    "[[instruments]], such as symbol and reference_price, or usual headings "
    "(docs/operate/own-market.md).",
)
@options.column_option
@click.option(
    "--archive/--no-archive",
    default=True,
    help="Keep every day in DIR/archive, and 400 days in the store.  [default: --archive]",
)
@click.option(
    "--spares",
    is_flag=True,
    help="Add a spare to the FIX gateway, the drop copy gateway and the post-trade process, and "
    "a second market-data process (docs/operate/spares.md).",
)
@click.option(
    "--partitions",
    type=click.IntRange(1, PARTITIONS_MAX),
    default=1,
    help="Divide the instruments among so many matching engines (docs/operate/partitions.md).",
)
@report_option
def init(
    folder: Path,
    base_port: int,
    tls: bool,
    operator: str | None,
    symbols: Path | None,
    columns: tuple[str, ...],
    archive: bool,
    spares: bool,
    partitions: int,
) -> None:
    """Create DIR with exchange.toml and a data folder."""
    if columns and symbols is None:
        raise click.UsageError("--column describes the file of --symbols: give that, too")
    changes = {"instrument_columns": toml_text(columns)} if columns else {}
    changes["refuse_unsafe_defaults"] = toml_text(True)
    changes |= {key: toml_text(value) for key, value in WITH_ARCHIVE.items() if archive}
    changes |= {key: toml_text(value) for key, value in SPARES.items() if spares}
    if tls:
        from replicated_exchange.exchange.folders.operators import check_name, login_name

        operator = login_name() if operator is None else operator
        with reraised(ValueError, lambda problem: click.UsageError(f"--operator {problem}")):
            check_name(Config(), operator)
        changes["tls.operator"] = toml_text(operator)
    path = write_exchange_folder(
        folder,
        base_port,
        changes,
        tls=tls,
        for_members=tls,
        with_pages=True,
        with_prices=True,
        symbols=symbols,
        partitions=partitions,
    )
    config, scheme = load(path), "https" if tls else "http"
    for sentence in [*exchange_warnings(config), *port_warnings(config)]:
        say(f"warning: {sentence}")
    start = f"{program()} up --detach {shlex.quote(str(folder))}"
    lines = [f"wrote {path}; start it with: {start}"]
    if symbols is not None:
        lines.insert(0, _instruments_line(config.whole or config))
    for what, port, words in (
        ("trade", config.addresses.web[0].port, "ann --account ACC1"),
        ("operate", config.addresses.operations[0].port, "olga --role operator"),
    ):
        command = f"{program()} users add {words} --config {shlex.quote(str(path))}"
        lines.append(f"{what} at {scheme}://localhost:{port} after adding a user: {command}")
    if spares:
        fix = joined(map(str, (*config.addresses.fix, *config.addresses.fix_spare)))
        lines.append(
            f"FIX clients need both addresses, {fix}. To survive the loss of a machine, give each "
            "spare another host than its process in [addresses]."
        )
    if tls:
        add = f"{program()} cluster access add NAME"
        lines += [
            f"{folder / PASSWORDS} has the password of each client; clients use TLS and trust "
            f"{folder / 'tls' / AUTHORITY}.",
            f"Commands act as operator {operator}. To add another person: {add}",
            f"{folder / 'tls'} holds a DEVELOPMENT certificate authority: anyone who can read "
            "its ca.key can impersonate any node. For production see README.txt in this folder.",
        ]
    report({"config": str(path), "base_port": base_port, "tls": tls}, *lines)


def _instruments_line(config: Config) -> str:
    """The number of instruments, and the rules that all of them have from the defaults."""
    defaults = [
        f"{name} = {key.kind.write(key.default)}"
        for name, key in keys_of(InstrumentSection).items()
        if name in INSTRUMENT_RULES
        and all(getattr(each, name) == key.default for each in config.instruments)
    ]
    rules = f", all with {joined(defaults)}" if defaults else ""
    return counted(len(config.instruments), "instrument") + rules


@config_verb(cli, "config check", "exchange config check --config my-exchange/exchange.toml")
@click.option(
    "--process",
    "processes",
    multiple=True,
    metavar="NAME",
    help="Check the ports, keys and certificates of this process only, such as node-1, "
    "gateway-fix, marketdata or operator; repeatable.  [default: all]",
)
def check_config(config: Config, processes: tuple[str, ...]) -> None:
    """Check a configuration and print its resolved values.

    Ports are shifted, defaults are filled in and the data folder is absolute. With [tls], each
    certificate must exist, match its key and the certificate authority, and be valid today. Local
    node folders must belong to the configured feed session.

    Exit 2 for an invalid value (the message gives the key, the value and an example) or for
    settings that are unsafe on a network. Warnings go to stderr, including differences from the
    configuration in a local cluster, which does not follow edits of the file.
    """
    from replicated_exchange.exchange.checks.stored_configuration import check_feed_session
    from replicated_exchange.exchange.folders.certificates import certificates_of

    partitions = chosen_partitions(config, options.named_partition())
    names = {e.full_name(name): (e, name) for e in partitions for name in certificate_names(e)}
    chosen = [name if "/" in name else config.full_name(name) for name in processes] or names
    if unknown := set(chosen) - set(names):
        raise click.UsageError(f"--process {min(unknown)}: the processes are {', '.join(names)}")
    unwise = []
    for each in partitions:
        if own := [names[name][1] for name in chosen if names[name][0] is each]:
            unwise += warnings(each, own if processes else ())
        for node_id in each.node_ids:
            check_feed_session(each, node_id)
    facts = dict(config_rows(config, None if wants_json() else LONGEST_LIST))
    for process in chosen:
        for found in certificates_of(*names[process]):
            facts[f"{found.path.name} is valid until"] = f"{found.not_after:%Y-%m-%d}"
    days = trading_days(config)
    if days is not None and (schedule := days.schedule_at(system.time_ns())) is not None:
        phases = facts[f"trading day {schedule.date} in UTC"] = {}
        for time_ns, trading_state in schedule.phases:
            begins = datetime.fromtimestamp(time_ns // NS_PER_SECOND, UTC)
            phases[f"{begins:%Y-%m-%d %H:%M:%S}"] = TradingState(trading_state).name.lower()
    rows = [{"key": key, "value": json.dumps(value)} for key, value in facts.items()]
    report(facts, Table(str(config.source or f"no ./{FILE_NAME}: built-in defaults"), rows))
    for each in partitions:
        unwise += [*port_warnings(each), *map(each.labelled, _differences(each))]
    for sentence in dict.fromkeys(unwise):
        say(f"warning: {sentence}")


def _differences(config: Config) -> list[str]:
    """The differences between the file and the cluster on this machine."""
    from replicated_exchange.cluster.storage.segment import JournalError
    from replicated_exchange.exchange.checks.stored_configuration import held_on_this_machine

    try:
        held = held_on_this_machine(config)
    except (JournalError, OSError) as error:
        return [f"the file cannot be compared with the configuration in the cluster: {error}"]
    return [] if held is None else [f"{DIFFERS}: {each}" for each in differences(config, held)]


@verb(cli, "config keys", "exchange config keys trading_day")
@selection_argument("table", type=click.Choice([*TABLES, *LISTS]), required=False)
def settings(table: str | None) -> None:
    """Describe the keys of exchange.toml: all, or those of TABLE."""
    from replicated_exchange.exchange.config.reference import part_on, reference_page

    streams.echo(part_on(table) if table else reference_page(), nl=False)


@verb(cli, "config hash-password", "exchange config hash-password --ouch")
@click.option(
    "--ouch",
    is_flag=True,
    help="For [[ouch_users]] and GLIMPSE: at most 10 characters, case-insensitive.",
)
def print_password_hash(ouch: bool) -> None:
    """Hash the password of a client.

    Prints a password_hash for [[fix_sessions]] and [[drop_copy_sessions]], or with --ouch for
    [[ouch_users]] and marketdata.glimpse_password_hash. On a terminal it prompts twice for the
    password; otherwise it reads the first line of stdin. Each hash has a random salt, so repeated
    runs differ.
    """
    password = options.read_password()
    with reraised(ValueError, click.UsageError):
        streams.echo(hash_password(password, is_caseless=ouch))
