"""Static files, and the page of error codes at `/errors`.

A process reads the files once, at its start, so an upgrade cannot mix the pages of two releases. It
compresses each file at the first request for it. aiohttp's FileResponse would need a compressed and
a plain copy of each file on disk, and it ignores `gzip;q=0`.
"""

from __future__ import annotations

import gzip
import hashlib
import re
from collections.abc import Mapping
from functools import cache, cached_property
from html import escape
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.gateway.http.endpoint import add_public
from replicated_exchange.gateway.http.errors import TITLES, status_of

_TYPES: Final = {
    ".css": "text/css",
    ".html": "text/html",
    ".js": "text/javascript",
    ".json": "application/json",
    ".png": "image/png",
    ".svg": "image/svg+xml",
    ".txt": "text/plain",
    ".webmanifest": "application/manifest+json",
    ".woff2": "font/woff2",
}
_COMPRESSED: Final = frozenset({".png", ".woff2"})
"""Types that do not get smaller."""
_HEADERS: Final = {
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "same-origin",
    "Cache-Control": "no-cache",
}
_PAGE_POLICY: Final = "default-src 'self'; frame-ancestors 'none'"
_REFERENCE_POLICY: Final = (
    "default-src 'self'; style-src 'self' 'unsafe-inline'; img-src 'self' data:; "
    "frame-ancestors 'none'"
)


class _File:
    def __init__(self, name: str, data: bytes, policy: str, *, is_packed: bool = False) -> None:
        """`is_packed`: `data` is already compressed with gzip."""
        suffix = Path(name).suffix
        self.is_gzip = suffix not in _COMPRESSED
        self.type, self.policy = _TYPES[suffix], policy
        self._data, self._is_packed = data, is_packed

    @cached_property
    def body(self) -> bytes:
        """Compressed, if that is of use."""
        if self._is_packed or not self.is_gzip:
            return self._data
        return gzip.compress(self._data, compresslevel=6, mtime=0)

    @cached_property
    def tag(self) -> str:
        return hashlib.sha256(self._data).hexdigest()[:16]


@cache
def _files(folder: Path, policy: str) -> Mapping[str, _File]:
    """The files that browsers ask for, by their path below `folder`."""
    found = {}
    for path in sorted(folder.rglob("*")):
        name = path.relative_to(folder).as_posix().removesuffix(".gz")
        if Path(name).suffix in _TYPES and path.is_file():
            found[name] = _File(name, path.read_bytes(), policy, is_packed=path.suffix == ".gz")
    return found


def _accepts_gzip(accept_encoding: str) -> bool:
    """RFC 9110, 12.5.3: a coding that is named counts before `*`, and `q=0` refuses it."""
    codings = (each.partition(";") for each in accept_encoding.lower().split(","))
    weights = {name.strip(): weight.strip() for name, _, weight in codings}
    weight = weights.get("gzip", weights.get("*"))
    return weight is not None and not re.fullmatch(r"q=0(\.0*)?", weight)


_REFERENCE: Final = "/reference/"


class Site:
    """Serves the files of folders."""

    def __init__(
        self, folders: Mapping[str, Path], made: Mapping[str, bytes] | None = None
    ) -> None:
        """`folders` are those to be served, by the path under which each is served. The files that
        are `made` come in addition, or replace those of the same path."""
        self._files = {
            f"{place}{name}": file
            for place, folder in folders.items()
            for name, file in _files(
                folder, _REFERENCE_POLICY if place == _REFERENCE else _PAGE_POLICY
            ).items()
        }
        self._files |= {at: _File(at, data, _PAGE_POLICY) for at, data in (made or {}).items()}
        self._has_reference = _REFERENCE in folders

    def register(self, application: web.Application) -> None:
        """Add a route for each file, and for the folders."""
        for path in self._files:
            add_public(application, path, self._serve)
        add_public(application, "/", self._serve)
        if self._has_reference:
            add_public(application, "/reference", self._to_reference)
            add_public(application, _REFERENCE, self._serve)
        add_public(application, "/errors", _show_errors)

    async def _serve(self, request: web.Request) -> web.Response:
        path = request.path + "index.html" if request.path.endswith("/") else request.path
        file = self._files.get(path)
        if file is None:
            raise web.HTTPFound("/reference/")  # without a page
        is_gzip = file.is_gzip and _accepts_gzip(request.headers.get("Accept-Encoding", ""))
        tag = f"{file.tag}-gzip" if is_gzip else file.tag
        headers = _HEADERS | {
            "ETag": f'"{tag}"',
            "Vary": "Accept-Encoding",
            "Content-Security-Policy": file.policy,
        }
        if any(known.value in (tag, "*") for known in request.if_none_match or ()):
            return web.Response(status=304, headers=headers)
        if is_gzip:
            headers["Content-Encoding"] = "gzip"
        body = gzip.decompress(file.body) if file.is_gzip and not is_gzip else file.body
        charset = "utf-8" if file.is_gzip else None
        return web.Response(body=body, headers=headers, content_type=file.type, charset=charset)

    async def _to_reference(self, request: web.Request) -> web.Response:
        raise web.HTTPFound("/reference/")


async def _show_errors(request: web.Request) -> web.Response:
    """The page that the `type` of an error links to."""
    rows = "".join(
        f'<tr id="{int(code)}"><td>{int(code)}<td>{status_of(code)}<td>{escape(title)}'
        f"<td>{escape(advice)}"
        for code, (title, advice) in TITLES.items()
    )
    text = (
        '<!doctype html><html lang="en"><meta charset="utf-8"><title>Exchange: errors</title>'
        f"<h1>Errors</h1><table><tr><th>code<th>status<th>meaning<th>what to do{rows}</table>"
    )
    headers = _HEADERS | {"Content-Security-Policy": _PAGE_POLICY}
    return web.Response(text=text, content_type="text/html", headers=headers)
