"""The settings of a drop copy gateway, its readers, and the events that they must get."""

from __future__ import annotations

from fix_socket import ANY_PORT

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.embedded.ports import free_port
from replicated_exchange.gateway.fix.session_layer.settings import (
    FixGatewaySettings,
    FixSessionSettings,
)

TRADERS = ("CLIENT1", "CLIENT2")
SECRET = "OUCH1"
COPIED = (1, 2, 3, 4, 5, 6, 8, 9, 40, 41)  # kinds of events


class Reader:
    """A client of a drop copy session."""

    def __init__(self, address, comp_id):
        self.copies = []
        self.others = []
        self.client = FixClient(address, comp_id, self._told, heartbeat_s=5)

    def _told(self, message, _received_ns):
        (self.copies if message.get(115) else self.others).append(message)

    @property
    def exec_ids(self):
        return [int(copy.get(17)) for copy in self.copies if copy.msg_type == "8"]


def drop_copy_settings(data_dir):
    readers = (
        FixSessionSettings(comp_id="RISK", copies_of=(*TRADERS, SECRET)),
        FixSessionSettings(comp_id="CLEAR2", copies_of=("CLIENT2",)),
    )
    return FixGatewaySettings(
        bind=ANY_PORT._replace(port=free_port()),
        http_bind=ANY_PORT,
        nodes={},
        data_dir=data_dir,
        gateway_id="drop-copy",
        sessions={reader.comp_id: reader for reader in readers},
    )


def reported(cluster, names):
    """Numbers of the events that make ExecutionReports of these sessions."""
    return [
        number
        for number, event in enumerate(cluster.events, 1)
        if event[1] in names and event[0] in COPIED and event[0] != 6
    ]
