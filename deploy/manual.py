"""Builds the manual as a site with search: `make docs`.

The pages are written for a git host. A site has no source files, so the generator gets a copy in
which links to them are plain text. The navigation is that of the index, docs/README.md.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any, Final

ROOT: Final = Path(__file__).resolve().parents[1]
_CODE_OR_LINK: Final = re.compile(
    r"^```.*?^```$|`[^`\n]+`|\[(?P<text>[^][]*)\]\((?P<path>[^):#\s]+)(?P<anchor>#[^)\s]*)?\)",
    re.DOTALL | re.MULTILINE,
)
_HEADING_OR_ENTRY: Final = re.compile(r"^(##+) (.+)|^\* \[([^]]+)\]\(([^)#]+)\)", re.MULTILINE)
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
    return subprocess.run(command, cwd=folder, check=False).returncode


if __name__ == "__main__":
    sys.exit(build(ROOT, ROOT / "build" / "manual"))
