"""The files that `exchange dev bench reference-data` loads."""

from __future__ import annotations

from pathlib import Path

from replicated_exchange.exchange.config.file import load
from replicated_exchange.harness.bench.reference_data import write_larger_files
from replicated_exchange.harness.local import new_local_exchange


def test_the_larger_configuration_has_the_old_members_and_the_new_ones(tmp_path: Path) -> None:
    config = new_local_exchange(tmp_path).config
    larger = load(write_larger_files(config, 30, 20))
    assert (larger.accounts[:-30], larger.instruments[:-20]) == (
        config.accounts,
        config.instruments,
    )
    assert (larger.fix_sessions, larger.addresses) == (config.fix_sessions, config.addresses)
