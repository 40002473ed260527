"""A plugin that fails a test whose port another test may take. Such a test would pass nearly
always, so the guard makes it fail in each run.

* It binds port 0, and later the number that it has got. Once the first socket is closed, the kernel
  can give its port to any socket of the machine.
* It binds a port of 127.0.0.2 or a later address without a reservation. The search for free ports
  looks only at 127.0.0.1, so it would give that port away while it is in use.
"""

import socket

import pytest

from replicated_exchange.embedded import ports

_assigned = set()
_bind = socket.socket.bind


def _checked_bind(link, address):
    _bind(link, address)  # first, because a test may expect the error of a port in use
    if link.family not in (socket.AF_INET, socket.AF_INET6):
        return
    if address[1] == 0:
        _assigned.add(link.getsockname()[1])
    elif address[1] in _assigned:
        link.close()
        pytest.fail(
            f"this test binds port {address[1]} again, which the kernel may give to another socket "
            "first: take the port from free_port() of replicated_exchange/embedded/ports.py"
        )
    elif _is_unseen(*address[:2]):
        link.close()
        pytest.fail(
            f"this test binds {address[0]}:{address[1]}, which another test may get too: "
            "name the port to free_base_port() of replicated_exchange/embedded/ports.py"
        )


def _is_unseen(host, port):
    return host.startswith("127.") and host != "127.0.0.1" and port not in ports._reserved


def pytest_configure():
    socket.socket.bind = _checked_bind


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup():
    _assigned.clear()
