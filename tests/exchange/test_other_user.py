"""Verbs that read the folders of nodes, as a user who may not. Nothing here connects anywhere."""

from __future__ import annotations

import errno
import sys
from pathlib import Path
from typing import Any

import pytest

from replicated_exchange.exchange.cli import main
from replicated_exchange.exchange.folders import exchange_ids
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder


@pytest.mark.parametrize("words", [("backup", "copy"), ("verify", "data"), ("replay", "data")])
def test_the_user_is_told_whose_folder_it_is(
    words: tuple[str, ...],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    """Tests may run as root, who may see everything."""
    write_exchange_folder(tmp_path, changes={"cluster.id": '"prod"'})
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "argv", ["exchange", *words])
    is_dir = Path.is_dir

    async def running(*_: Any) -> dict[int, str]:
        return {1: "prod"}

    def forbidden(path: Path) -> bool:
        if path.name == "wal":
            raise PermissionError(errno.EACCES, "Permission denied", str(path))
        return is_dir(path)

    monkeypatch.setattr(exchange_ids, "running_exchanges", running)
    monkeypatch.setattr(Path, "is_dir", forbidden)
    with pytest.raises(SystemExit) as ended:
        main()
    assert ended.value.code == 2
    said = capsys.readouterr().err
    assert "Permission denied: 'data" in said or f"Permission denied: '{tmp_path}" in said
    assert "Run this command as the user who owns" in said
    assert "Traceback" not in said
