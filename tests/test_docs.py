"""Links in the documentation lead to a file and a heading, and the settings it names exist."""

from __future__ import annotations

import re
from dataclasses import fields

import pytest
from support.markdown import PAGES, ROOT, anchors, prose

from replicated_exchange.exchange.config.file import TABLES

INTERFACES = ("fix.md", "market-data.md", "ouch.md", "rest.md")
_CODE = re.compile(r"`[^`\n]+`")
_LINK = re.compile(r"\]\(([^)\s]+)\)")


@pytest.mark.slow
@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_links_lead_somewhere(page):
    for link in _LINK.findall(_CODE.sub("", prose(page))):
        if re.match(r"[a-z]+:", link):
            continue
        path, _, anchor = link.partition("#")
        target = page.parent / path if path else page
        assert target.exists(), f"{link}: no such file"
        assert not anchor or anchor in anchors(target), f"{link}: no such heading"


@pytest.mark.parametrize("name", INTERFACES)
def test_settings_exist(name):
    named = re.findall(r"`(\w+)\.(\w+)`", prose(ROOT / "docs/reference" / name))
    assert named
    for table, setting in named:
        assert setting in {field.name for field in fields(TABLES[table])}, f"{table}.{setting}"
