"""A drop copy reads all firms only because somebody has asked for it."""

import pytest
from click.testing import CliRunner
from support.embedded import new_embedded_exchange, started
from support.spare_lab import NODES, RISK_DESK

from replicated_exchange.exchange.cli import cli
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.config.process_table import DROP_COPY
from replicated_exchange.exchange.wiring.running import factory_of

NEW = '[[drop_copy_sessions]]\ncomp_id = "NEW"\n'
ALL = 'sessions = ["*"]\n'
REFUSAL = "names neither firms nor sessions"


@pytest.mark.parametrize("keys", ["", "sessions = []\nfirms = []\n"])
def test_a_new_file_must_name_them(tmp_path, keys):
    assert CliRunner().invoke(cli, ["init", str(tmp_path)]).exit_code == 0
    text = (path := tmp_path / "exchange.toml").read_text()
    path.write_text(text + NEW + keys)
    with pytest.raises(ConfigError, match=REFUSAL):
        load(path)
    path.write_text(text + NEW + ALL)
    config = load(path)
    assert config.copied_by(config.drop_copy_sessions[0]) == tuple(config.sessions)


@pytest.mark.embedded
async def test_an_old_file_keeps_its_session_and_gets_no_further_one(tmp_path):
    exchange = new_embedded_exchange(tmp_path, more=RISK_DESK)
    text = (path := exchange.config.source).read_text()
    async with started(exchange, *NODES, DROP_COPY.name):
        path.write_text(text + NEW)
        assert f"NEW {REFUSAL}" in await exchange.refusal("config", "apply")
        with pytest.raises(ConfigError, match=f"NEW {REFUSAL}"):
            factory_of(load(path), exchange.config.process(DROP_COPY))
        path.write_text(text + NEW + 'firms = ["FIRM1"]\n')
        assert "has added NEW" in await exchange.output("config", "apply")
        factory_of(load(path), exchange.config.process(DROP_COPY))
        path.write_text(text + NEW)
        assert f"NEW {REFUSAL}" in await exchange.refusal("config", "apply")
