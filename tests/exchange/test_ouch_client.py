"""The OUCH client of the harness, against a server that answers its logins from a list."""

import asyncio
from contextlib import closing

import pytest

from replicated_exchange.clients.ouch_client import OuchClient
from replicated_exchange.cluster.machine.address import Address
from replicated_exchange.harness.local import wait_for
from replicated_exchange.protocols import soupbintcp as soup

REJECTED = soup.encode_login_rejected(soup.LoginRejectReason.SESSION_NOT_AVAILABLE)
LOGIN_BYTES = len(soup.encode_login_request("U", "P", "", 1))


def accepted(session, number, *messages):
    return soup.encode_login_accepted(session, number) + b"".join(
        map(soup.encode_sequenced_data, messages)
    )


@pytest.mark.parametrize("is_kept", [True, False])
async def test_an_outage_over_night_loses_no_message_that_the_gateway_still_has(is_kept):
    rest = accepted("DAY1", 2, b"b") + soup.END_OF_SESSION_PACKET if is_kept else REJECTED
    first, last = accepted("DAY1", 1, b"a"), accepted("DAY2", 1, b"c")
    answers, asked, received = iter([first, REJECTED, accepted("DAY2", 2), rest, last]), [], []

    async def answer(reader, writer):
        if len(packet := await reader.read(LOGIN_BYTES)) == LOGIN_BYTES:
            request = soup.decode_login_request(packet[3:])
            asked.append((request.session, request.sequence_number))
            writer.write(next(answers, REJECTED))
        writer.close()

    async with await asyncio.start_server(answer, "127.0.0.1", 0) as server:
        address = Address(*server.sockets[0].getsockname())
        client = OuchClient([address], "U", lambda _, message: received.append(message))
        running = asyncio.create_task(client.run())
        await wait_for(lambda: b"c" in received, "the message of the second day", 20)
        running.cancel()
    assert asked[:5] == [("", 1), ("DAY1", 2), ("", 2), ("DAY1", 2), ("", 1)]
    assert received == ([b"a", b"b", b"c"] if is_kept else [b"a", b"c"])


@pytest.mark.parametrize("turns", range(4))
async def test_the_client_stops_at_any_moment_after_its_connection_broke(turns):
    async def answer(reader, writer):
        with closing(writer):
            writer.write(accepted("DAY1", 1))
            await reader.read()

    async with await asyncio.start_server(answer, "127.0.0.1", 0) as server:
        client = OuchClient([Address(*server.sockets[0].getsockname())], "U", print)
        await client.start()
        client.move()
        for _ in range(turns):
            await asyncio.sleep(0)
        await client.stop()
    assert not client.is_logged_in
