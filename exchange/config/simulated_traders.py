"""The accounts and OUCH users of the simulated traders (docs/use/simulated-market.md), and their
password.

They are not in exchange.toml. `exchange sim traders` adds them to the exchange, and then puts a
password into the folder of each OUCH gateway on its machine. Only a gateway with that file serves
them.
"""

from __future__ import annotations

import re
import string
import zlib
from pathlib import Path
from typing import Final, NamedTuple

from replicated_exchange.cluster.machine import system
from replicated_exchange.cluster.server.admission.passwords import MAX_CASELESS_LENGTH
from replicated_exchange.cluster.server.small_files import PRIVATE, write_file
from replicated_exchange.gateway.ouch.settings import OuchUserSettings
from replicated_exchange.oms.state.reference_data import SessionDefinition

PASSWORD_FILE: Final = "traders.password"
_LINE: Final = re.compile(rb"(traders 1 ([a-z0-9]{1,10})) ([0-9a-f]{8})\n")
"""Version, password and checksum."""


class Seat(NamedTuple):
    """The OUCH user and account of one kind of trader. The firm has the name of the account."""

    username: str
    account: str


SEATS: Final = {
    "maker": Seat("SIMMM", "SIM-MAKER"),
    "value": Seat("SIMVAL", "SIM-VALUE"),
    "momentum": Seat("SIMMOM", "SIM-MOMENTUM"),
    "noise": Seat("SIMNSE", "SIM-NOISE"),
    "slicer": Seat("SIMSLC", "SIM-SLICER"),
}
SESSIONS: Final = tuple(map(SessionDefinition._make, SEATS.values()))
ACCOUNTS: Final = frozenset(seat.account for seat in SEATS.values())


def new_password() -> str:
    """A random password that SoupBinTCP can carry."""
    letters = string.ascii_lowercase + string.digits
    return "".join(system.chance().choice(letters) for _ in range(MAX_CASELESS_LENGTH))


def write_password(gateway_folder: Path, password: str) -> None:
    """Raises OSError."""
    text = f"traders 1 {password}".encode()
    write_file(gateway_folder / PASSWORD_FILE, b"%s %08x\n" % (text, zlib.crc32(text)), PRIVATE)


def read_password(gateway_folder: Path) -> str | None:
    """None if the file is missing or damaged; `exchange sim traders` then writes a new one."""
    try:
        with (gateway_folder / PASSWORD_FILE).open("rb") as file:
            found = _LINE.fullmatch(file.read(64))
    except OSError:
        return None
    return found[2].decode() if found and zlib.crc32(found[1]) == int(found[3], 16) else None


def users_at(gateway_folder: Path) -> list[OuchUserSettings]:
    """The simulated traders that the gateway with this folder serves."""
    if (password := read_password(gateway_folder)) is None:
        return []
    return [
        OuchUserSettings(username=username, password=password, account=account)
        for username, account in SEATS.values()
    ]
