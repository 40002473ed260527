"""The files that let a phone or a computer install the trading page as an app."""

from __future__ import annotations

import json
from html import escape
from typing import Final

from replicated_exchange.gateway.web.page import PAGE

_COLOUR: Final = "#14171b"
_TITLE: Final = "<title>Exchange</title>"


def app_files(name: str) -> dict[str, bytes]:
    """The manifest, and an index.html that links to it, by path. Without a name there are none."""
    if not name:
        return {}
    icons = [
        {"src": f"icon-{size}.png", "sizes": f"{size}x{size}", "type": "image/png", "purpose": use}
        for size in (192, 512)
        for use in ("any", "maskable")
    ]
    manifest = {
        "id": "/",
        "name": name,
        "short_name": name,
        "start_url": "/",
        "scope": "/",
        "display": "standalone",
        "background_color": _COLOUR,
        "theme_color": _COLOUR,
        "icons": icons,
    }
    head = (
        f"<title>{escape(name)}</title>"
        '<link rel="manifest" href="manifest.webmanifest" crossorigin="use-credentials">'
        '<link rel="apple-touch-icon" href="icon-192.png">'
    )
    index = (PAGE / "index.html").read_text(encoding="utf-8").replace(_TITLE, head)
    return {"/index.html": index.encode(), "/manifest.webmanifest": json.dumps(manifest).encode()}
