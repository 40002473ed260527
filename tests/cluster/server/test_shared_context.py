"""The TLS context that the questions of a process share."""

from __future__ import annotations

import pytest
from tls_lab import Certificates

from replicated_exchange.cluster.server.tls import TlsError, shared_client_context


def test_a_context_is_shared_until_its_files_change(tmp_path):
    certificates = Certificates(tmp_path)
    files, renewed = (certificates.of("client-operator", kind) for kind in ("expired", "good"))
    first = shared_client_context(files)
    assert shared_client_context(files) is first
    files.certificate.write_bytes(renewed.certificate.read_bytes())
    files.private_key.write_bytes(renewed.private_key.read_bytes())
    assert shared_client_context(files) is not first

    files.private_key.chmod(0o644)
    with pytest.raises(TlsError, match="chmod"):
        shared_client_context(files)
    files.private_key.chmod(0o600)
    files.authority.unlink()
    with pytest.raises(TlsError, match=r"ca\.pem"):
        shared_client_context(files)
