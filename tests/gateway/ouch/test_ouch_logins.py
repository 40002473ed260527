"""Who may log in to an OUCH gateway: passwords, addresses and certificates, on real sockets."""

from __future__ import annotations

import asyncio
import ipaddress
import select
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest
from ouch_socket import new_cluster, order, packed, until
from ouch_users import ouch_settings
from support.client_certificates import NAME

from replicated_exchange.clients.ouch_client import LoginRejected, OuchClient
from replicated_exchange.cluster.server.admission.passwords import PasswordHash, hash_password
from replicated_exchange.gateway.ouch.server import OuchGateway
from replicated_exchange.harness.bench.flow import Flow
from replicated_exchange.harness.bench.session import LoadSession
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.protocols.soupbintcp import (
    LOGIN_ACCEPTED,
    LOGIN_REJECTED,
    Direction,
    PacketReader,
    encode_login_request,
)

REFUSED = (LOGIN_REJECTED, b"A")


def users_with(tmp_path, **changes):
    """The users of the gateway, with these settings."""
    settings = ouch_settings(tmp_path, 4)
    return {name: replace(user, **changes) for name, user in settings.users.items()}


@asynccontextmanager
async def running(tmp_path, **changes):
    """A gateway with these settings."""
    settings = replace(ouch_settings(tmp_path, 4), **changes)
    gateway = OuchGateway(settings, cluster=new_cluster().client)
    await gateway.start()
    try:
        yield gateway
    finally:
        await gateway.close()


async def first_answer(address, login, *, source="127.0.0.1", tls=None):
    """The first packet that a login gets from one of this machine's addresses."""
    name = NAME if tls else None
    reader, writer = await asyncio.open_connection(
        *address, local_addr=(source, 0), ssl=tls, server_hostname=name
    )
    try:
        writer.write(login)
        packets = PacketReader(Direction.SERVER_TO_CLIENT)
        while data := await reader.read(4_096):
            if found := packets.feed(data):
                return found[0]
        return None
    finally:
        writer.transport.abort()


@pytest.mark.embedded
async def test_of_300_guesses_only_the_first_ones_are_checked(tmp_path, monkeypatch):
    """The first delay is an hour here."""
    monkeypatch.setattr("replicated_exchange.cluster.server.admission.delays.FIRST_DELAY_S", 3_600)
    async with running(tmp_path) as gateway:
        checks, guesses = gateway._ouch._passwords, []
        for number in range(300):
            login = encode_login_request("OUCH1", f"guess {number}")
            guesses.append(asyncio.create_task(first_answer(gateway.address, login)))
            await until(
                lambda: sum(not guess.done() for guess in guesses) == checks.under_way,
                "each is refused, or waits for its check",
            )
        assert checks.under_way == 2
        # The member himself comes from another address, and notices nothing.
        login = encode_login_request("OUCH1", "password")
        kind, _ = await first_answer(gateway.address, login, source="127.0.0.2")
        assert kind == LOGIN_ACCEPTED
        assert checks.under_way == 2
        for guess in guesses:
            guess.cancel()
        answers = await asyncio.gather(*guesses, return_exceptions=True)
        assert {answer for answer in answers if isinstance(answer, tuple)} == {REFUSED}


@pytest.mark.embedded
async def test_a_member_who_was_there_before_comes_back_at_once(tmp_path, monkeypatch):
    monkeypatch.setattr("replicated_exchange.cluster.server.admission.delays.FIRST_DELAY_S", 3_600)
    async with running(tmp_path) as gateway:
        login = encode_login_request("OUCH1", "password")
        assert (await first_answer(gateway.address, login))[0] == LOGIN_ACCEPTED
        for number in range(3):
            guess = encode_login_request("OUCH1", f"guess {number}")
            assert await first_answer(gateway.address, guess) == REFUSED
        waiting = asyncio.create_task(
            first_answer(gateway.address, encode_login_request("OUCH1", "guess 3"))
        )
        await until(lambda: gateway._ouch._passwords.under_way == 1, "a guess waits")
        assert (await first_answer(gateway.address, login))[0] == LOGIN_ACCEPTED
        assert not waiting.done()
        waiting.cancel()


@pytest.mark.embedded
async def test_every_refusal_is_the_same_and_takes_one_check(tmp_path, monkeypatch):
    """Nobody learns which users there are, nor where they come from."""
    checked = []

    def fits(stored, password):
        checked.append(password)
        return False

    monkeypatch.setattr(PasswordHash, "fits", fits)
    stored = hash_password("secret", is_caseless=True)
    users = users_with(tmp_path, password_hash=stored)
    elsewhere = (ipaddress.ip_network("10.0.0.0/8"),)
    users["OUCH2"] = replace(users["OUCH2"], allowed_addresses=elsewhere)
    users["OUCH3"] = replace(users["OUCH3"], certificate_name="a.example")
    users["OUCH4"] = replace(users["OUCH4"], password_hash=None)
    async with running(tmp_path, users=users) as gateway:
        for number, name in enumerate(("OUCH1", "OUCH2", "OUCH3", "OUCH4", "NOBODY")):
            login = encode_login_request(name, "wrong")
            assert await first_answer(gateway.address, login) == REFUSED
            assert len(checked) == number + 1


@pytest.mark.embedded
async def test_a_hash_takes_the_place_of_the_password(tmp_path):
    users = users_with(tmp_path, password_hash=hash_password("Secret", is_caseless=True))
    async with running(tmp_path, users=users) as gateway:
        for given, answer in (("password", LOGIN_REJECTED), ("sEcReT", LOGIN_ACCEPTED)):
            login = encode_login_request("ouch1", given)
            assert (await first_answer(gateway.address, login))[0] == answer


@pytest.mark.embedded
async def test_a_user_comes_from_its_addresses(tmp_path):
    users = users_with(tmp_path, allowed_addresses=(ipaddress.ip_network("127.0.0.2"),))
    async with running(tmp_path, users=users) as gateway:
        login = encode_login_request("OUCH1", "password")
        assert await first_answer(gateway.address, login) == REFUSED
        answer = await first_answer(gateway.address, login, source="127.0.0.2")
        assert answer[0] == LOGIN_ACCEPTED


async def test_a_login_and_orders_may_come_byte_by_byte_over_tls(tmp_path, lab):
    async with running(tmp_path, tls=lab.tls) as gateway:
        reader, writer = await asyncio.open_connection(
            *gateway.address, ssl=lab.client(), server_hostname=NAME
        )
        data = encode_login_request("OUCH1", "password", "", 1) + packed(order(1), order(2))
        for place in range(len(data)):
            writer.write(data[place : place + 1])  # a TLS record each
            await writer.drain()
        packets, found = PacketReader(Direction.SERVER_TO_CLIENT), b""
        async with asyncio.timeout(scaled(20)):
            while found.count(b"S") < 3:  # the day has begun, and two orders are accepted
                found += b"".join(kind for kind, _ in packets.feed(await reader.read(4_096)))
        assert found[:1] == LOGIN_ACCEPTED
        writer.close()


async def test_many_handshakes_of_one_host_end_none_of_another(tmp_path, lab, monkeypatch):
    monkeypatch.setattr("replicated_exchange.cluster.server.admission.tls.HANDSHAKES_MAX", 8)
    async with running(tmp_path, tls=lab.tls) as gateway:
        reader, writer = await asyncio.open_connection(
            *gateway.address, local_addr=("127.0.0.2", 0)
        )
        await until(lambda: gateway._listener.handshakes == 1, "it is slow")
        silent = [await asyncio.open_connection(*gateway.address) for _ in range(20)]
        await until(lambda: gateway._listener.refused == 13, "the others give way")
        await writer.start_tls(lab.client(), server_hostname=NAME)
        writer.write(encode_login_request("OUCH1", "password"))
        (answer, *_) = PacketReader(Direction.SERVER_TO_CLIENT).feed(await reader.read(4_096))
        assert answer[0] == LOGIN_ACCEPTED
        for other in (writer, *(each for _, each in silent)):
            other.transport.abort()


async def test_a_certificate_is_good_for_its_own_user_only(tmp_path, lab):
    users = users_with(tmp_path)
    users["OUCH1"] = replace(users["OUCH1"], certificate_name="client-1")
    async with running(tmp_path, users=users, tls=lab.mutual) as gateway:
        login = encode_login_request("OUCH1", "password")
        assert await first_answer(gateway.address, login, tls=lab.client("client-2")) == REFUSED
        answer = await first_answer(gateway.address, login, tls=lab.client("client-1"))
        assert answer[0] == LOGIN_ACCEPTED


async def test_the_client_of_this_repository_speaks_tls(tmp_path, lab):
    async with running(tmp_path, tls=lab.tls) as gateway:
        messages = {}
        options = {"tls": lab.client(), "server_hostname": NAME}
        client = OuchClient([gateway.address], "OUCH1", messages.__setitem__, **options)
        await client.start()
        client.send(order(1))
        await until(lambda: len(messages) == 2, "the order is accepted")
        await client.stop()
        wrong = OuchClient([gateway.address], "OUCH1", print, password="wrong", **options)
        with pytest.raises(LoginRejected):
            await wrong.start()
        await wrong.stop()


@pytest.mark.slow
async def test_a_load_travels_over_tls(tmp_path, lab):
    orders = 2_000
    session = LoadSession("ouch", "OUCH1", Flow("1/OUCH1", ("AAPL",)), tmp_path, orders)

    def trade():
        session.connect(gateway.address, lab.client())
        while session.answered < orders:
            session.send(100)
            poll = select.poll()  # select() knows the first 1,024 files only
            poll.register(session, select.POLLIN | select.POLLOUT * bool(session.unsent))
            assert poll.poll(20_000), "it goes on"
            session.flush()
            session.receive()

    async with running(tmp_path, tls=lab.tls) as gateway:
        try:
            await asyncio.to_thread(trade)
        finally:
            session.close()


@pytest.mark.embedded
async def test_refused_logins_do_not_fill_the_log(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr("replicated_exchange.cluster.server.admission.delays.FIRST_DELAY_S", 0)
    monkeypatch.setattr(PasswordHash, "fits", lambda stored, password: False)
    async with running(tmp_path) as gateway:
        for number in range(300):
            login = encode_login_request("OUCH1", f"guess {number}")
            assert await first_answer(gateway.address, login) == REFUSED
        assert gateway._ouch.counters.logins_rejected == 300
        lines = [record for record in caplog.records if "OUCH1" in record.getMessage()]
        assert len(lines) < 100
        assert "guess" not in caplog.text
