"""Passwords of FIX clients: who is let in, and what others hear."""

from __future__ import annotations

import asyncio
import dataclasses
import ipaddress

import pytest
from fix_socket import answer_to_logon, settings_for, until
from support.fake_cluster import FakeCluster

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.cluster.server.admission.passwords import PasswordHash, hash_password
from replicated_exchange.gateway.fix.server import FixGateway

pytestmark = pytest.mark.embedded


def with_hash(tmp_path, password: str):
    settings = settings_for(tmp_path)
    stored = hash_password(password)
    sessions = {
        comp_id: dataclasses.replace(session, password_hash=stored)
        for comp_id, session in settings.sessions.items()
    }
    return dataclasses.replace(settings, sessions=sessions)


async def test_only_who_knows_the_password_is_let_in_and_others_hear_nothing(
    tmp_path, caplog
) -> None:
    gateway = FixGateway(
        with_hash(tmp_path, "secret"), cluster=FakeCluster(is_automatic=True).client
    )
    await gateway.start()
    try:
        for wrong in ("Secret", "", None, "x" * 500):
            assert await answer_to_logon(gateway.address, "CLIENT1", wrong) == b""
        assert "CLIENT1: the password is wrong" in caplog.text
        assert "secret" not in caplog.text.lower()
        assert b"\x0135=A\x01" in await answer_to_logon(gateway.address, "CLIENT1", "secret")
        facts = {row["comp_id"]: row for row in gateway._fix.session_facts()}
        assert facts["CLIENT1"]["next_out"] == 2  # the refused ones used up no number
    finally:
        await gateway.close()


async def test_a_client_gets_in_while_somebody_guesses_at_another(tmp_path) -> None:
    gateway = FixGateway(
        with_hash(tmp_path, "secret"), cluster=FakeCluster(is_automatic=True).client
    )
    await gateway.start()
    try:
        guesses = [
            asyncio.create_task(answer_to_logon(gateway.address, "CLIENT2", f"guess {number}"))
            for number in range(40)
        ]
        client = FixClient(
            gateway.address,
            "CLIENT1",
            lambda message, received_ns: None,
            username="one",
            password="secret",
        )
        await client.start()
        client.drop_connection()
        await until(lambda: not client.is_logged_on, "the connection is gone")
        await client.wait_logged_on()  # known by now
        assert await asyncio.gather(*guesses) == [b""] * 40
        assert gateway._fix.counters.connections_refused == 40
        await client.stop()
    finally:
        await gateway.close()


async def test_unknown_names_are_refused_as_late_as_wrong_passwords(tmp_path, monkeypatch) -> None:
    """Nobody learns which CompIDs there are, nor where they come from."""
    checked = []

    def fits(stored: PasswordHash, password: str) -> bool:
        checked.append(password)
        return False

    settings = with_hash(tmp_path, "secret")
    elsewhere = (ipaddress.ip_network("10.0.0.0/8"),)
    far = dataclasses.replace(settings.sessions["CLIENT2"], allowed_addresses=elsewhere)
    settings = dataclasses.replace(settings, sessions=settings.sessions | {"CLIENT2": far})
    monkeypatch.setattr(PasswordHash, "fits", fits)
    gateway = FixGateway(settings, cluster=FakeCluster(is_automatic=True).client)
    await gateway.start()
    try:
        for number, comp_id in enumerate(("CLIENT1", "CLIENT2", "NOBODY")):
            assert await answer_to_logon(gateway.address, comp_id, "wrong") == b""
            assert len(checked) == number + 1
    finally:
        await gateway.close()


async def test_a_password_in_clear_cannot_be_guessed_quickly_either(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr("replicated_exchange.cluster.server.admission.delays.FIRST_DELAY_S", 3_600)
    settings = settings_for(tmp_path)
    sessions = {
        comp_id: dataclasses.replace(session, password="secret")
        for comp_id, session in settings.sessions.items()
    }
    settings = dataclasses.replace(settings, sessions=sessions)
    gateway = FixGateway(settings, cluster=FakeCluster(is_automatic=True).client)
    await gateway.start()
    try:
        for _ in range(3):
            assert b"do not match this CompID" in await answer_to_logon(
                gateway.address, "CLIENT1", "guess"
            )
        waiting = asyncio.create_task(answer_to_logon(gateway.address, "CLIENT1", "guess"))
        await until(lambda: gateway._fix._admission._passwords.under_way == 1, "it waits")
        assert b"\x0135=A\x01" in await answer_to_logon(gateway.address, "CLIENT2", "secret")
        assert not waiting.done()
        waiting.cancel()
    finally:
        await gateway.close()


async def test_a_session_without_a_password_accepts_any(tmp_path) -> None:
    gateway = FixGateway(settings_for(tmp_path), cluster=FakeCluster(is_automatic=True).client)
    await gateway.start()
    try:
        for comp_id, password in (("CLIENT1", None), ("CLIENT2", "anything")):
            assert b"\x0135=A\x01" in await answer_to_logon(gateway.address, comp_id, password)
    finally:
        await gateway.close()
