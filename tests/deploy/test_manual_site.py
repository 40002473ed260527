"""The index of the manual, and the copy from which `make docs` builds the site."""

import pytest
from support.markdown import anchors

from deploy import manual


@pytest.fixture
def root(tmp_path):
    (tmp_path / "docs/start").mkdir(parents=True)
    (tmp_path / "bot.py").touch()
    (tmp_path / "deploy").mkdir()
    (tmp_path / "deploy/moved_pages.toml").write_text('"old/trade.md" = "start/first.md#first"')
    (tmp_path / "CHANGELOG.md").write_text(
        "# Changelog\n\n## 0.4\n\n[First](docs/start/first.md)\n"
    )
    (tmp_path / "docs/README.md").write_text(
        "# Manual\n\n## Start\n\n* [First](start/first.md)\n* [Changelog](../CHANGELOG.md#04)\n"
    )
    (tmp_path / "docs/start/first.md").write_text("# First\n")
    return tmp_path


def pages_in(entries):
    for entry in entries:
        (value,) = entry.values()
        yield from pages_in(value) if isinstance(value, list) else [value]


def test_the_index_lists_each_page_once():
    docs = manual.ROOT / "docs"
    listed = pages_in(manual.navigation(manual.for_site(manual.ROOT, docs / "README.md")))
    pages = [page.relative_to(docs).as_posix() for page in docs.rglob("*.md")]
    assert sorted(listed) == sorted([*pages, "CHANGELOG.md"])


def test_headings_of_the_index_become_sections():
    index = "[No](no.md)\n## A\n### B\n* [C](c.md): see [D](d.md)\n## E\n* [F](f.md)\n"
    assert manual.navigation(index)[1:] == [{"A": [{"B": [{"C": "c.md"}]}]}, {"E": [{"F": "f.md"}]}]


@pytest.mark.parametrize(
    ("written", "shown"),
    [
        ("[`bot.py`](../../bot.py)", "`bot.py`"),
        ("[changes](../../CHANGELOG.md#04)", "[changes](../CHANGELOG.md#04)"),
        ("[gone](../../gone.py)", "[gone](../../gone.py)"),
        ("[page](http://localhost:8080)", "[page](http://localhost:8080)"),
        ("`[code](../../bot.py)`", "`[code](../../bot.py)`"),
    ],
)
def test_links_fit_the_site(root, written, shown):
    page = root / "docs/start/first.md"
    page.write_text(written)
    assert manual.for_site(root, page) == shown


@pytest.mark.slow
@pytest.mark.parametrize(
    ("link", "fails"),
    [("../README.md#start", False), ("gone.md", True), ("../README.md#gone", True)],
)
def test_the_build_fails_on_a_broken_link(root, link, fails):
    pytest.importorskip("zensical", reason="make docs installs it")
    (root / "docs/start/first.md").write_text(f"# First\n\n[link]({link})\n")
    assert bool(manual.build(root, root / "build")) == fails


def test_each_moved_page_is_gone_and_leads_to_a_heading():
    docs = manual.ROOT / "docs"
    for old, new in manual.moved_pages(manual.ROOT).items():
        page, _, anchor = new.partition("#")
        assert not (docs / old).exists(), old
        assert {anchor} - {""} <= anchors(docs / page), new


@pytest.mark.slow
def test_the_site_redirects_a_moved_page(root):
    pytest.importorskip("zensical", reason="make docs installs it")
    assert manual.build(root, root / "build") == 0
    old = root / "build/site/old/trade"
    assert 'url=../../start/first/#first"' in (old / "index.html").read_text()
    assert (old / "../../start/first/index.html").exists()
