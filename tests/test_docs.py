"""Links in the documentation lead to a file and a heading, and the settings it names exist."""

from __future__ import annotations

import re
import subprocess
from dataclasses import fields

import pytest
from support.markdown import PAGES, ROOT, anchors, headings, prose

from replicated_exchange.exchange.config.file import TABLES

INTERFACES = (
    "connect/fix.md",
    "connect/fix-market-data.md",
    "connect/ouch.md",
    "connect/rest.md",
    "connect/websocket.md",
    "operate/market-data.md",
    "reference/fix-rules-of-engagement.md",
    "reference/ouch-messages.md",
)
_CODE = re.compile(r"`[^`\n]+`")
_LINK = re.compile(r"\]\(([^)\s]+)\)")
_CITATION = re.compile(r'docs/(\w+/[\w-]+\.md)(?:#([\w-]+)|, "?([A-Z].{0,80}))?')
_HEADING_FIRST = re.compile(r"""(['"])([A-Z][^"]{2,60}?)\1 (?:in|of) docs/(\w+/[\w-]+\.md)""")
_LINE_BREAK = re.compile(r'"\n\s*f?"|\n\s*(?:#|\*|//)? *')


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
    named = re.findall(r"`(\w+)\.(\w+)`", prose(ROOT / "docs" / name))
    assert named
    for table, setting in named:
        assert setting in {field.name for field in fields(TABLES[table])}, f"{table}.{setting}"


def broken_citations(source):
    """A source names a page as docs/a/b.md, perhaps with an anchor or a heading."""
    text = _LINE_BREAK.sub(lambda found: "" if found[0][0] == '"' else " ", source)
    heading_first = [(path, "", title) for _, title, path in _HEADING_FIRST.findall(text)]
    for path, anchor, title in _CITATION.findall(text) + heading_first:
        page = ROOT / "docs" / path
        if not (
            page.exists()
            and (not anchor or anchor in anchors(page))
            and (not title or title.startswith(tuple(headings(page))))
        ):
            yield f"{path} {anchor}{title}".strip()


@pytest.mark.slow
def test_messages_alerts_and_comments_cite_pages_and_headings_that_exist():
    search = ["git", "grep", "-lE", r"docs/\w+/[a-z-]+\.md", "--", ":!*.md", ":!tests"]
    names = subprocess.check_output(search, cwd=ROOT, text=True).split()
    found = {name: [*broken_citations((ROOT / name).read_text())] for name in names}
    assert "deploy/monitoring/exchange-rules.yml" in found
    assert {name: broken for name, broken in found.items() if broken} == {}


@pytest.mark.parametrize(
    ("source", "is_broken"),
    [
        ("see docs/start/install.md, and then", False),
        ('"(docs/start/install.md, In a "\n    f"checkout): {path}"', False),
        ('# docs/start/install.md, "In a\n# checkout".', False),
        ("docs/start/install.md#extras", False),
        ("see 'Extras' in docs/start/install.md", False),
        ('see "Gone" in docs/start/install.md', True),
        ("docs/start/gone.md", True),
        ("docs/start/install.md#gone", True),
        ("docs/start/install.md, Gone", True),
    ],
)
def test_a_broken_citation_is_found(source, is_broken):
    assert bool([*broken_citations(source)]) == is_broken
