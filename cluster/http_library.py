"""Imports aiohttp so that a process starts up to 0.3 s sooner.

At import, aiohttp builds a client TLS context with every authority that the machine trusts. The
exchange never uses that context (its TLS code names its own authorities), so the import skips them
and a killed node returns sooner.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

__all__ = ["aiohttp", "web"]

_AUTHORITIES: Final = "SSL_CERT_FILE"
"""Where OpenSSL looks for the file of the machine's authorities, if it is set."""


@contextmanager
def _without_authorities() -> Iterator[None]:
    before = os.environ.get(_AUTHORITIES)
    os.environ[_AUTHORITIES] = os.devnull
    try:
        yield
    finally:
        if before is None:
            del os.environ[_AUTHORITIES]
        else:
            os.environ[_AUTHORITIES] = before


with _without_authorities():
    import aiohttp
    from aiohttp import web
