"""The keys of logins and second factors, for two containers of a page that each have a volume.

python -m replicated_exchange.exchange.container_keys FOLDER

FOLDER has `web` and `operations`, each with the data folders of those containers. A folder that
lacks a key gets that of another folder, or all get a new one. No key is ever replaced.
"""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Final

from replicated_exchange.cluster.server.small_files import PRIVATE, is_missing_or_empty, write_file
from replicated_exchange.gateway.http.tokens import read_or_make_key

_PAGES: Final = ("web", "operations")
_KEYS: Final = ("logins", "factors")


def share(folder: Path) -> list[Path]:
    """Write the keys that are missing, and return them. Raises OSError."""
    written = []
    for page in _PAGES:
        for key in _KEYS:
            paths = [each / f"{page}-{key}.key" for each in sorted((folder / page).iterdir())]
            missing = [path for path in paths if is_missing_or_empty(path)]
            source = next((path for path in paths if path not in missing), paths[0])
            read_or_make_key(source)
            for path in missing:
                write_file(path, source.read_bytes(), PRIVATE)
            written += missing
    return written


if __name__ == "__main__":
    try:
        for each in share(Path(sys.argv[1])):
            print(f"wrote {each}")
    except OSError as error:
        sys.exit(f"no keys: {error}")
