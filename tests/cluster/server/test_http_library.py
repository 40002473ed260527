"""What importing the HTTP library costs a process that starts."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from replicated_exchange.exchange.folders.certificates import make_authority, save

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[3]


def authorities_held_after(line: str, authorities: Path) -> list[str]:
    """What every TLS context of a new process holds after a line of code, and SSL_CERT_FILE."""
    code = (
        f"{line}\n"
        "import gc, os, ssl\n"
        "contexts = [each for each in gc.get_objects() if isinstance(each, ssl.SSLContext)]\n"
        "assert contexts, 'no TLS context: this test shows nothing any more'\n"
        "print(sum(each.cert_store_stats()['x509'] for each in contexts))\n"
        "print(os.environ['SSL_CERT_FILE'])"
    )
    environment = os.environ | {"SSL_CERT_FILE": str(authorities), "PYTHONPATH": str(ROOT)}
    command = [sys.executable, "-c", code]
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=True)
    return done.stdout.split()


def test_no_process_reads_the_authorities_of_the_machine_when_it_starts(tmp_path: Path) -> None:
    save(make_authority(), tmp_path, "machine")
    file = tmp_path / "machine.pem"
    assert authorities_held_after("import aiohttp", file)[0] != "0", "aiohttp has stopped doing it"
    of_a_process = (
        "import replicated_exchange.exchange.cli, replicated_exchange.cluster.server.http_library"
    )
    assert authorities_held_after(of_a_process, file) == ["0", str(file)]


def test_a_users_program_keeps_the_authorities_for_its_own_requests(tmp_path: Path) -> None:
    save(make_authority(), tmp_path, "machine")
    file = tmp_path / "machine.pem"
    assert (
        authorities_held_after(
            "from replicated_exchange import connect, Exchange; import aiohttp", file
        )[0]
        != "0"
    )
