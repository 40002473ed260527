"""The id of the exchange in a configuration, in a gateway's folder and at the nodes' addresses.

exchange.toml has it as cluster.id; a file without that key refers to the exchange in its data
folder. A gateway records in its folder which exchange its stores belong to.
"""

from __future__ import annotations

import os
import sqlite3
from contextlib import closing, suppress
from dataclasses import replace
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.codec import CodecError, pack, unpack
from replicated_exchange.cluster.errors import no_node_answers
from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.machine.folders import make_folder
from replicated_exchange.cluster.network.directory import FILE_NAME as NODES_FILE
from replicated_exchange.cluster.network.directory import node_folders, read_learned
from replicated_exchange.cluster.server.small_files import write_file
from replicated_exchange.cluster.server.tls import TlsError, client_context, node_name
from replicated_exchange.cluster.settings import TlsSettings
from replicated_exchange.cluster.snapshots.install import checked
from replicated_exchange.cluster.storage.database import open_to_read
from replicated_exchange.cluster.storage.day_files import HEADER_BYTES
from replicated_exchange.cluster.storage.disk import RealDisk
from replicated_exchange.cluster.storage.marker import find_marker
from replicated_exchange.cluster.storage.segment import JournalError
from replicated_exchange.cluster.tools import admin
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config
from replicated_exchange.exchange.config.settings import any_client_tls, node_addresses, tls_problem
from replicated_exchange.exchange.data_files import ASIDE, STORE_FILE

FILE_NAME: Final = "exchange-id"
_VERSION: Final = 1

logger = system.logger(__name__)


def configured_exchange(config: Config) -> str:
    """The exchange id of a configuration; "" if neither the file nor a local node's folder has
    one."""
    if config.cluster.id:
        return config.cluster.id
    for node_id in config.node_ids:
        wal = config.data_dir / f"node-{node_id}" / "wal"
        try:
            marker = find_marker(RealDisk(), wal) if wal.is_dir() else None
        except JournalError, OSError:  # damaged, or readable only by the node's user
            continue
        if marker is not None and marker.identity.cluster_id:
            return marker.identity.cluster_id
    return ""


def _exchange_with_log(folder: Path) -> str | None:
    """The exchange whose log a node's folder has: "" if it names none, None if it has no log."""
    try:
        marker = find_marker(RealDisk(), folder / "wal") if (folder / "wal").is_dir() else None
        if marker is not None and marker.identity.cluster_id:
            return marker.identity.cluster_id
        if (learned := read_learned(folder)) is not None:
            return learned.cluster_id
        has_events = any(each.stat().st_size > HEADER_BYTES for each in folder.glob("*/*.evt"))
    except JournalError, OSError, ValueError:  # damaged, or readable only by the node's user
        return ""
    return "" if has_events else None


def node_folders_of(data: Path, exchange_id: str) -> list[Path]:
    """The folders with a log of this exchange in a data folder, also those that were set aside."""
    folders = [*data.glob("node-*"), *data.glob(f"{ASIDE}/*/node-*")]
    return [each for each in folders if _exchange_with_log(each) == exchange_id]


def has_had(data: Path, exchange_id: str) -> bool:
    """Whether a process of this exchange has used a data folder."""
    noted = [*data.glob(f"*/{FILE_NAME}"), *data.glob(f"{ASIDE}/*/*/{FILE_NAME}")]
    if exchange_id in map(noted_exchange, noted) or node_folders_of(data, exchange_id):
        return True
    stores = [data / STORE_FILE, *data.glob(f"{ASIDE}/*/{STORE_FILE}")]
    return exchange_id in map(_exchange_of_store, stores)


def _exchange_of_store(path: Path) -> str | None:
    """None if it has no events, or cannot be read."""
    with suppress(sqlite3.Error, OSError):
        if path.exists():
            with closing(open_to_read(path)) as database:
                for (its,) in database.execute("SELECT exchange_id FROM store WHERE event_seq > 0"):
                    return str(its)
    return None


def local_log(config: Config, node_id: int) -> str:
    """Return what shows that this exchange has had a log, among the folders beside that of a node;
    "" if nothing does. `exchange reset` sets all of it aside."""
    data, own = config.data_dir, config.cluster.id
    others = (each for each in node_folders(data) if each.name != f"node-{node_id}")
    found = {folder: _exchange_with_log(folder) for folder in others}
    for path in (data / each.name / FILE_NAME for each in config.processes()):
        if path.match("gateway-*/*") and os.path.exists(path):
            found[path.parent] = noted_exchange(path)
    with suppress(ValueError):
        learned = read_learned(data)
        found[data / NODES_FILE] = None if learned is None else learned.cluster_id
    if has_no_log(config, node_id):  # else the node founds nothing
        found |= _exchanges_of_records(config)
    known = [
        path for path, its in found.items() if its is not None and (not own or its in ("", own))
    ]
    if not known:
        return ""
    remedy = "Bring back the nodes' folders, or restore a backup"
    if any(each.match("node-*") for each in known):
        remedy = (
            "Keep these folders: they may be the only copy. If `exchange cluster nodes` has "
            f"replaced this node, copy {NODES_FILE} from the folder of a current node or from "
            f"another machine into {data}, and start again"
        )
    names = (each.name if each.parent == data else str(each) for each in known)
    return (
        f"the machine of {data} still has {', '.join(names)} from an earlier log of the exchange. "
        f"{remedy}"
    )


def has_own_archive(config: Config) -> bool:
    """Whether the archive is beside exchange.toml. Another machine may write any other one."""
    folder, source = config.archive.folder, config.source
    return bool(folder and source and folder.resolve().parent == source.resolve().parent)


def _exchanges_of_records(config: Config) -> dict[Path, str]:
    """The exchange of the store in the data folder, and of an archive in a folder, if they have
    events. An archive that `exchange reset` has left in place does not count."""
    from replicated_exchange.posttrade.archive.manifest import MANIFESTS, Damaged, decode_manifest  # noqa: PLC0415

    found, store, archive = {}, config.data_dir / STORE_FILE, config.archive.folder
    if (its := _exchange_of_store(store)) is not None:
        found[store.parent] = its
    with suppress(Damaged, OSError):
        is_left = not has_own_archive(config) and was_reset(config)
        if archive and not is_left and (parts := sorted(archive.glob(f"{MANIFESTS}*.json"))):
            found[archive] = decode_manifest(parts[-1].read_bytes(), parts[-1].name).exchange_id
    return found


def has_no_log(config: Config, node_id: int) -> bool:
    return _exchange_with_log(config.data_dir / f"node-{node_id}") is None


def was_reset(config: Config) -> bool:
    """Whether `exchange reset` has set a node's folder aside on this machine."""
    return any((config.data_dir / ASIDE).glob("*/node-*"))


def exchange_of_gateway(config: Config, name: str) -> str:
    """The exchange that a gateway is to talk to. Raises ConfigError when its folder belongs to
    another one."""
    configured, folder = configured_exchange(config), config.data_dir / name
    noted = noted_exchange(folder / FILE_NAME)
    if configured and noted and configured != noted:
        problem = (
            f"{folder} belongs to exchange {noted}, but this is exchange {configured}: run "
            f"`exchange recovery set-aside {name}`, which keeps this folder, and put the right one "
            "there"
        )
        raise ConfigError("cluster.id", problem, f'"{noted}"')
    return configured or noted


def note_exchange(folder: Path, cluster_id: str) -> None:
    """Record the exchange that a gateway's folder belongs to. Raises OSError."""
    make_folder(folder)
    write_file(folder / FILE_NAME, checked(pack((_VERSION, cluster_id))))


def note_exchange_once(folder: Path, cluster_id: str) -> None:
    """The same for a running gateway, which a full disk must not stop here."""
    if noted_exchange(folder / FILE_NAME) == cluster_id:
        return
    try:
        note_exchange(folder, cluster_id)
    except OSError as error:
        problem = f"cannot record that it belongs to exchange {cluster_id} ({error.strerror})"
        remedy = "Free disk space; the gateway tries again at its next start"
        logger.warning("%s: %s. %s", folder, problem, remedy)


def noted_exchange(path: Path) -> str:
    """The recorded id; "" if it is missing or unreadable, in which case it is recorded again."""
    try:
        data = path.read_bytes()
        version, cluster_id = unpack(data[4:]) if checked(data[4:]) == data else (0, "")
    except OSError, CodecError, ValueError, TypeError:
        return ""
    return str(cluster_id) if version == _VERSION else ""


def check_noted_exchange(path: Path) -> None:
    """Raise OSError if the file has no id."""
    path.read_bytes()
    if not noted_exchange(path):
        raise OSError(f"{path}: damaged. Its process writes it again at its next start")


def learn_nodes(config: Config, node_id: int) -> Config:
    """Ask the nodes for the membership, as a new node does on a machine that has not heard of it.
    With TLS it shows its own certificate. Raises ConfigError."""
    tls, stem = None, config.tls.certificates / node_name(node_id)
    if config.tls.authority is not None:
        if not stem.with_suffix(".key").exists():
            return config
        files = TlsSettings(
            stem.with_suffix(".pem"), stem.with_suffix(".key"), config.tls.authority
        )
        try:
            tls = client_context(files)
        except TlsError as error:
            raise tls_problem(error) from error
    nodes = node_addresses(config)
    system.run(admin.ask_each(nodes, "ping", 2.0, tls))
    known = nodes.membership
    return replace(config, learned=known) if known.serial else config


async def running_exchanges(config: Config) -> dict[int, str]:
    """Node -> exchange id, for the nodes that answer `admin.exchange_ids`; "" for a node
    without an id. Raises Unreachable if none answers, or ConfigError."""
    answers = await admin.exchange_ids(node_addresses(config), any_client_tls(config))
    found = {node: each for node, each in answers.items() if type(each) is str}
    if not found:
        raise admin.Unreachable(no_node_answers(answers.values()))
    return found
