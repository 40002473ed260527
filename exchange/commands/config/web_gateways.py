"""The part of `config apply` that adds and removes web gateways."""

from __future__ import annotations

from contextlib import closing
from typing import Final

from exchange.commands.options import Failed
from exchange.config.file import Config
from exchange.config.process_table import WEB
from exchange.config.settings import AUTHORITY
from exchange.output import say
from exchange.roll.control import SupervisorLink
from gateway.control import Refused

_PATIENCE_S: Final = 900.0
"""A new gateway reads all users, and the events that the nodes have."""


def make_certificates(config: Config) -> None:
    """Give each new gateway a certificate, if the key of the development authority is here."""
    folder = config.tls.certificates
    if config.tls.authority is None or not (folder / AUTHORITY).with_suffix(".key").exists():
        return
    for name in (each.name_in_certificate for each in config.processes(WEB)):
        if not (folder / f"{name}.pem").exists():
            from exchange.certificates import add_certificate

            try:
                say(f"made {add_certificate(folder, name)}")
            except OSError as error:
                raise Failed(f"no certificate was created for {name}: {error}") from error


def start_and_stop(config: Config) -> tuple[list[str], list[str]]:
    """Have the `exchange up` of this machine, if there is one, run the gateways of its file.
    Returns the names of those that it has added, and removed."""
    running = {each.stem for each in (config.data_dir / "run").glob(f"{WEB.name}-*.pid")}
    if running == {each.name for each in config.processes(WEB)}:
        return [], []
    try:
        with closing(SupervisorLink(config.data_dir, _PATIENCE_S)) as link:
            return link.apply_web_gateways()
    except (FileNotFoundError, ConnectionRefusedError):
        return [], []
    except (Refused, OSError) as error:
        raise Failed(f"`exchange up` has not changed the web gateways: {error}") from error
