"""Builds the manual as a site with search: `make docs`.

The pages are written for a git host. A site has no source files, so the generator gets a copy in
which links to them are plain text. The navigation is that of the index, docs/README.md. The address
of each page in moved_pages.toml redirects to its new place.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path
from typing import Any, Final

ROOT: Final = Path(__file__).resolve().parents[1]
_CODE_OR_LINK: Final = re.compile(
    r"^```.*?^```$|`[^`\n]+`|\[(?P<text>[^][]*)\]\((?P<path>[^):#\s]+)(?P<anchor>#[^)\s]*)?\)",
    re.DOTALL | re.MULTILINE,
)
_HEADING_OR_ENTRY: Final = re.compile(r"^(##+) (.+)|^\* \[([^]]+)\]\(([^)#]+)\)", re.MULTILINE)
_REDIRECT: Final = """<!doctype html>
<html lang="en"><head><meta charset="utf-8"><title>This page has moved</title>
<link rel="canonical" href="{page}">
<script>location.replace("{page}" + (location.hash || "{anchor}"))</script>
<meta http-equiv="refresh" content="0; url={page}{anchor}">
</head><body><a href="{page}{anchor}">This page has moved.</a></body></html>
"""
_WHOLE_NAMES_IN_TABLES: Final = ".md-typeset td code { word-break: normal; }"
_SETTINGS: Final = {
    "site_name": "Replicated exchange",
    "docs_dir": "pages",
    "site_dir": "site",
    "theme": {
        "font": False,  # no requests to other hosts
        "icon": {"logo": "lucide/chart-candlestick"},
        "features": ["navigation.indexes", "navigation.footer", "content.code.copy"],
    },
    "extra_css": ["tables.css"],
    "markdown_extensions": [
        "tables",
        "pymdownx.highlight",
        "pymdownx.superfences",
        # The anchors of a git host.
        {
            "toc": {
                "permalink": True,
                "slugify": {"object": "pymdownx.slugs.slugify", "kwds": {"case": "lower"}},
            }
        },
    ],
}


def for_site(root: Path, page: Path) -> str:
    """The text of a page, with links that fit the site. A broken link stays as it is."""
    docs = root / "docs"
    folder = page.parent if page.is_relative_to(docs) else docs

    def link(found: re.Match[str]) -> str:
        if not found["path"] or not (target := (page.parent / found["path"]).resolve()).exists():
            return found[0]
        if target == root / "CHANGELOG.md":
            target = docs / target.name
        elif not (target.is_relative_to(docs) and target.is_file()):
            return found["text"]
        return f"[{found['text']}]({os.path.relpath(target, folder)}{found['anchor'] or ''})"

    return _CODE_OR_LINK.sub(link, page.read_text(encoding="utf-8"))


def navigation(index: str) -> list[Any]:
    """A section for each heading of the index, with the pages that start its list items."""
    levels: list[list[Any]] = [[{"Overview": "README.md"}]]
    for marks, heading, title, path in _HEADING_OR_ENTRY.findall(index):
        if heading:
            levels[len(marks) - 1 :] = [[]]
            levels[-2].append({heading: levels[-1]})
        else:
            levels[-1].append({title: path})
    return levels[0]


def moved_pages(root: Path) -> dict[str, str]:
    """The new place of each page that is gone, as paths from docs/ with an optional anchor."""
    return tomllib.loads((root / "deploy/moved_pages.toml").read_text("utf-8"))


def write_redirects(moved: dict[str, str], site: Path) -> None:
    """The site has the page a/b.md at a/b/index.html."""
    for old, new in moved.items():
        path, mark, anchor = new.partition("#")
        folder = site / old.removesuffix(".md")
        page = os.path.relpath(site / path.removesuffix(".md"), folder)
        folder.mkdir(parents=True)
        (folder / "index.html").write_text(_REDIRECT.format(page=f"{page}/", anchor=mark + anchor))


def build(root: Path, folder: Path) -> int:
    """Write the site into `folder`/site. Returns the generator's exit code."""
    pages = folder / "pages"
    shutil.rmtree(folder, ignore_errors=True)
    shutil.copytree(root / "docs", pages)
    for page in (root / "docs").rglob("*.md"):
        (pages / page.relative_to(root / "docs")).write_text(for_site(root, page), "utf-8")
    (pages / "CHANGELOG.md").write_text(for_site(root, root / "CHANGELOG.md"), "utf-8")
    (pages / "tables.css").write_text(_WHOLE_NAMES_IN_TABLES)
    settings = _SETTINGS | {"nav": navigation((pages / "README.md").read_text("utf-8"))}
    (folder / "mkdocs.yml").write_text(json.dumps(settings))  # JSON is YAML
    command = [sys.executable, "-m", "zensical", "build", "--strict"]
    if code := subprocess.run(command, cwd=folder, check=False).returncode:
        return code
    write_redirects(moved_pages(root), folder / "site")
    return 0


if __name__ == "__main__":
    sys.exit(build(ROOT, ROOT / "build" / "manual"))
