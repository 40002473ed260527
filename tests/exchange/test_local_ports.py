"""Exchanges that start at the same time get different ports."""

import fcntl
import socket
import subprocess
import sys
import tomllib

import pytest
from support.operations_lab import ADDRESS
from support.web_lab import TWO_GATEWAYS

from replicated_exchange import Exchange
from replicated_exchange.embedded import ports
from replicated_exchange.harness.local import WITH_WEB, new_local_exchange


def another_process_reserves(*each: list[int]) -> list[bool]:
    program = f"from replicated_exchange.embedded import ports; print(*map(ports.reserve, {each}))"
    asked = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, check=True
    )
    return [word == "True" for word in asked.stdout.split()]


def is_locked(port: int) -> bool:
    """Whether another process sees a lock. Unlike reserve(), this takes any number."""
    program = (
        "import fcntl; from replicated_exchange.embedded import ports;"
        f"print(ports._lock({port}, fcntl.LOCK_EX | fcntl.LOCK_NB))"
    )
    return subprocess.check_output([sys.executable, "-c", program], text=True) == "False\n"


def test_a_port_is_given_to_one_process_only() -> None:
    base_port = ports.free_base_port()
    ours = [[ports.free_port()], *([port + base_port] for port in ports.usual_ports())]
    assert another_process_reserves(*ours) == [False] * len(ours)


def test_a_process_gets_no_port_twice_and_none_of_outgoing_connections() -> None:
    usual = ports.usual_ports()
    base_ports = [ports.free_base_port() for _ in range(ports.RESERVED_MAX // len(usual))]
    given = [port + base_port for base_port in base_ports for port in usual]
    assert len(set(given)) == len(given)
    assert not any(ports.reserve([port]) for port in given)
    assert max(usual) + ports.HIGHEST_SHIFT < 32768


@pytest.mark.parametrize("own", [9_999, 18_080, 25_000])
def test_a_high_port_of_the_settings_stays_below_those_of_outgoing_connections(own, monkeypatch):
    tried = []
    monkeypatch.setattr(ports, "reserve", lambda shifted, _: tried.append(max(shifted)))
    with pytest.raises(ports.NoFreePorts):
        ports.free_base_port([own])
    assert sorted(tried) == list(range(own + ports.LOWEST_SHIFT, 32_768))


def test_a_port_that_is_too_high_for_that_still_gets_a_base_port() -> None:
    assert is_locked(40_000 + ports.free_base_port([40_000]))


def test_the_ports_of_web_gateways_and_the_operations_page_are_reserved_too() -> None:
    for text in (*WITH_WEB.values(), *TWO_GATEWAYS.values(), *ADDRESS.values()):
        for address in tomllib.loads(f"addresses = {text}")["addresses"]:
            assert int(address.rpartition(":")[2]) in ports.usual_ports()


def test_the_further_ports_of_an_exchange_are_reserved_too(tmp_path) -> None:
    changes = {"addresses.ouch_http": '["127.0.0.1:8777"]'}
    (address,) = new_local_exchange(tmp_path, changes).config.addresses.ouch_http
    assert is_locked(address.port)


def test_the_ports_of_added_nodes_are_reserved_too() -> None:
    assert {7004, 7104, 7204, 7008} <= set(ports.usual_ports())


def test_another_temporary_folder_does_not_hide_the_reservations(tmp_path) -> None:
    program = (
        f"import tempfile; from replicated_exchange.embedded import ports;"
        f"tempfile.tempdir = '{tmp_path}';"
        f"print(ports.reserve([{ports.free_port()}]))"
    )
    assert subprocess.check_output([sys.executable, "-c", program], text=True) == "False\n"


def test_a_port_in_use_is_not_given() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        assert not ports.reserve([port])
        assert not is_locked(port)


def test_a_test_fails_if_it_binds_a_port_of_the_kernel_again() -> None:
    with socket.create_server(("127.0.0.1", 0), reuse_port=True) as first:
        address = first.getsockname()
        with pytest.raises(pytest.fail.Exception, match="take the port from free_port"):
            socket.create_server(address, reuse_port=True)


def test_a_test_may_bind_a_reserved_port_again() -> None:
    address = ("127.0.0.1", ports.free_port())
    for _ in range(2):
        with socket.create_server(address) as server:
            assert server.getsockname() == address


def test_a_test_may_bind_only_reserved_ports_at_another_loopback_address() -> None:
    base_port = ports.free_base_port()
    address = ("127.0.0.2", base_port + 9001)
    with socket.create_server(address) as server:
        assert server.getsockname() == address
    del ports._reserved[address[1]]  # the lock stays, so no other process takes the port
    with pytest.raises(pytest.fail.Exception, match="name the port to free_base_port"):
        socket.create_server(address)
    ports._unlock([address[1]])


@pytest.mark.embedded
def test_a_closed_exchange_gives_back_its_ports_and_no_others(monkeypatch) -> None:
    lock, locked = ports._lock, set()  # another process could take a port that is free again

    def noting(port, operation):
        if is_done := lock(port, operation):
            (locked.discard if operation == fcntl.LOCK_UN else locked.add)(port)
        return is_done

    monkeypatch.setattr(ports, "_lock", noting)
    with Exchange(start="2027-03-01T10:00", settings={"base_port": ports.free_base_port()}):
        others = set(locked)
        with Exchange(start="2027-03-01T10:00", partitions=2):
            assert locked > others
    assert locked == others != set()


@pytest.mark.slow
def test_a_long_run_releases_its_oldest_ports(monkeypatch) -> None:
    monkeypatch.setattr(ports, "_is_free", lambda port: True)
    first = 1_000_000 + 1_000 * ports.free_port()  # no port, so no other run has it
    for port in range(first, first + ports.RESERVED_MAX + 1):
        assert ports.reserve([port])
    assert (is_locked(first), is_locked(first + 1)) == (False, True)
