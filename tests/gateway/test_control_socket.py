"""The control socket of a gateway does not depend on the short name with which it was bound."""

import os
from contextlib import ExitStack

from replicated_exchange.gateway import control


async def test_it_listens_if_another_thread_has_taken_the_number_of_its_folder(
    tmp_path, monkeypatch
):
    bind = control.bind_privately

    def bind_and_open_a_file(listening, path):
        bind(listening, path)
        files.callback(os.close, os.open(os.devnull, os.O_RDONLY))  # gets the lowest free number

    monkeypatch.setattr(control, "bind_privately", bind_and_open_a_file)
    server = control.Control(path := tmp_path / "control.sock", {})
    with ExitStack() as files:
        await server.start()
        assert path.is_socket()
        await server.close()
    assert not path.exists()
