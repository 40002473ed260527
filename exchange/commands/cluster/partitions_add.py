"""partitions add: a running exchange gets a further partition for new instruments."""

from __future__ import annotations

import stat
from pathlib import Path
from typing import Final

import click

from replicated_exchange.cluster.codec import GRANT
from replicated_exchange.cluster.server.small_files import write_file
from replicated_exchange.cluster.server.tls import client_name
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.commands.nodes import (
    act,
    ask,
    ask_one,
    end_if_waiting,
    on_nodes,
    proposals_in,
)
from replicated_exchange.exchange.commands.options import (
    Failed,
    acting_verb,
    cli,
    confirm,
    yes_option,
)
from replicated_exchange.exchange.config.file import FILE_NAME, Config
from replicated_exchange.exchange.config.growth import with_new_partition
from replicated_exchange.exchange.config.partitions import SYMBOLS
from replicated_exchange.exchange.config.process_table import RELAY
from replicated_exchange.exchange.config.settings import AUTHORITY, certificate_names, first_grants
from replicated_exchange.exchange.service.partitions import FIRST_RULES
from replicated_exchange.exchange.terminal.output import (
    config_words,
    counted,
    joined,
    program,
    report,
    say,
)
from replicated_exchange.oms.commands import GrantRole
from replicated_exchange.oms.commands.partitions import HOME, PARTITIONS_MAX
from replicated_exchange.oms.queries import catalog

_GUIDE: Final = "docs/operate/partitions.md"


@acting_verb(cli, "partitions add", "exchange partitions add --symbols N-Z")
@click.option(
    "--symbols",
    default="0-z",
    metavar="FIRST-LAST",
    help="The new instruments that it gets: N-Z has those that start with N to Z.  [default: all]",
)
@yes_option
def add(config: Config, symbols: str, yes: bool) -> None:
    """Give the exchange a further partition for new instruments.

    Appends its table to exchange.toml, with free ports. With TLS, its processes get certificates
    and roles. All listed instruments stay where they are. The exchange must be running, and gets
    the partition when its processes start again. A partition cannot be removed afterwards.
    """
    config = config.of_partition(HOME)
    if config.source is None:
        raise Failed(f"an exchange without {FILE_NAME} has one partition: see `exchange init`")
    SYMBOLS.value_of("--symbols", symbols)
    _check(config)
    path = config.source.resolve()
    before = path.read_bytes()
    text, new = with_new_partition(config, before.decode(), symbols, _listed(config), _is_free)
    question = f"Add partition {new.partition}? It cannot be removed, and rules out a second site."
    confirm(yes, question, "nothing was changed")
    _make_certificates(new)
    if config.tls.roles and config.tls.authority is not None:
        _grant_roles(config, new)
    _replace(path, before, text.encode())
    kept = len(new.partitions[new.partition].excluded)
    down, up = (f"`{program()} {words}{config_words(config)}`" for words in ("down", "up --detach"))
    names = [new.full_name(each.name) for each in new.processes()]
    names += [] if config.partitions else [RELAY.name]
    report(
        {"partition": new.partition, "symbols": symbols, "excluded": kept, "processes": names},
        f"{path} has partition {new.partition} now, for new instruments in the range {symbols}. "
        f"{counted(kept, 'listed instrument', 'stays where it is', 'stay where they are')}.",
        f"Its nodes are at {joined(new.addresses.node_client)}. To use other machines, edit its "
        "table before the next step.",
        f"Restart all processes, so that they read the file: {down}, and then {up}. {_GUIDE} has "
        "the steps for several machines.",
    )


def _check(config: Config) -> None:
    """Raise ExitWith unless the exchange can grow now."""
    if config.sites.of_nodes:
        raise Failed(
            "an exchange with a second site cannot have partitions: remove that site first"
        )
    if len(config.partitions) == PARTITIONS_MAX:
        raise Failed(f"the exchange has {PARTITIONS_MAX} partitions, and cannot have more")
    try:
        leader = ask_one(config, catalog.STATUS)
    except admin.Unreachable as error:
        raise admin.Unreachable(f"start the exchange first: {error}") from error
    if leader.get("active_rules", 0) < FIRST_RULES:
        raise Failed(
            f"partitions need rules {FIRST_RULES}, and the exchange runs under older ones: run "
            "this release everywhere, and switch with `exchange cluster upgrade --finish`"
        )
    known = len(leader.get("partition", {}).get("peers", ())) + 1
    if known != (len(config.partitions) or 1):
        raise Failed(
            f"the exchange has {counted(known, 'partition')}, and {FILE_NAME} has "
            f"{len(config.partitions) or 1}: use the current file, and restart all processes"
        )
    competition = ask(config, catalog.COMPETITION)
    if competition["teams"] or competition["proposed"]:
        raise Failed(
            "the exchange has a competition, which needs one partition: remove its teams with "
            "`exchange competition remove` first"
        )


def _listed(config: Config) -> list[str]:
    """The instruments of all partitions, also those that the file lacks."""
    symbols: list[str] = []
    while rows := ask_one(config, catalog.PLACED, len(symbols))["placed"]:
        symbols += [symbol for symbol, _ in rows]
    return symbols


def _is_free(config: Config) -> bool:
    """Of home, only the relay is new."""
    from replicated_exchange.exchange.doctor.ports import taken_ports

    return not any(config.partition or port.key == "relay" for port in taken_ports(config))


def _make_certificates(new: Config) -> None:
    folder = new.tls.certificates
    if new.tls.authority is None:
        return
    names = {*certificate_names(new).values(), certificate_names(new.of_partition(HOME))["relay"]}
    names |= {client_name(new.fix.gateway_id), client_name(new.fix.drop_copy_id)}  # for later ties
    missing = sorted(name for name in names if not (folder / f"{name}.pem").exists())
    if missing and not (folder / AUTHORITY).with_suffix(".key").exists():
        raise Failed(
            f"nothing was changed, because {folder} lacks the key of the certificate authority. "
            f"Sign certificates for the DNS names {joined(missing)}, put them there as NAME.pem "
            "and NAME.key, and repeat this command"
        )
    for name in missing:
        from replicated_exchange.exchange.folders.certificates import add_certificate

        try:
            say(f"made {add_certificate(folder, name)}")
        except OSError as error:
            raise Failed(f"no certificate was created for {name}: {error}") from error


def _grant_roles(config: Config, new: Config) -> None:
    """The other partitions take the roles from home."""
    held, before = on_nodes(config, admin.grants), first_grants(config)
    wanted = {name: grant for name, grant in first_grants(new).items() if name not in before}
    for name, grant in wanted.items():
        if name in held and held[name]["role"] != grant.role:
            raise Failed(
                f"a new process is called {name}, and that name has the role {held[name]['role']}: "
                f"give the process another client ID in {FILE_NAME}"
            )
    waiting = []
    for name, grant in wanted.items():
        if name not in held:
            waiting += proposals_in(
                act(config, GrantRole(GRANT, name, str(grant.role), grant.sessions))
            )
    end_if_waiting(waiting, "; then type exchange partitions add again")


def _replace(path: Path, before: bytes, content: bytes) -> None:
    try:
        if path.read_bytes() != before:
            raise Failed(f"{path} has changed meanwhile: repeat this command")
        write_file(path, content, stat.S_IMODE(path.stat().st_mode))
    except OSError as error:
        problem = f"{path} cannot be written ({error.strerror})"
        raise Failed(f"{problem}: repeat this command as a user who may change it") from error
