"""Reads Compose files without Compose."""

from pathlib import Path

import yaml

ROOT = Path(__file__).parents[2]


def services_of(file=ROOT / "docker-compose.yml"):
    """Each service with the settings of those that it extends."""
    return {name: _extended(file, name, ROOT) for name in _read(file)}


def _read(file):
    return yaml.load(file.read_text(), getattr(yaml, "CSafeLoader", yaml.SafeLoader))["services"]


def _extended(file, name, folder):
    own = _read(file)[name]
    if not (link := own.get("extends")):
        return own
    file = folder / link.get("file", file)
    base = _extended(file, link["service"], file.parent)
    return base | own | {"volumes": [*base.get("volumes", ()), *own.get("volumes", ())]}
