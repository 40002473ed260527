"""An operator who types whole command lines in an embedded test."""

from __future__ import annotations

import os
import shlex
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from support.embedded import verb


class NonzeroExit(Exception):
    """A command has not ended with 0."""


def refused(pattern: str, code: int = 1):
    """Expects a command in the `with` block to end with this code, and this on stderr."""
    return pytest.raises(NonzeroExit, match=f"(?s)^exit code {code}: .*{pattern}")


class Operator:
    """Uses one exchange.toml."""

    def __init__(self, source: Path) -> None:
        self.source = source

    def run(self, line: str, name: str = "ann"):
        """The outcome of a command that the local user `name` types. Raises NonzeroExit."""
        with patch.dict(os.environ, LOGNAME=name):
            outcome = verb(*shlex.split(line), "--config", self.source)
        if outcome.returncode:
            raise NonzeroExit(f"exit code {outcome.returncode}: {outcome.stderr}")
        return outcome

    def __call__(self, line: str, name: str = "ann") -> Any:
        """The output with --json."""
        return self.run(f"{line} --json", name).json()

    def text(self, line: str) -> str:
        """The output for people, of both streams."""
        outcome = self.run(line)
        return outcome.stdout + outcome.stderr

    def file(self, text: str) -> Path:
        path = self.source.with_name("list.csv")
        path.write_text(text)
        return path
