"""The configuration of QuickFIX follows exchange.toml. Real engines load it in
tests/interop/test_stock_dictionary.py."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest
from click.testing import CliRunner
from support.quickfix_files import printed, write_client_files

from replicated_exchange.cluster.machine.extras import IN_IMAGE
from replicated_exchange.exchange.command_line.command_tree import cli
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder

DEPLOY = Path(__file__).parents[3] / "deploy"
DESK = '[[fix_sessions]]\ncomp_id = "DESK"\naccount = "ACC1"\n'


@pytest.fixture
def source(tmp_path):
    """`source(text)`: an exchange.toml with that text."""

    def write(text=DESK):
        (tmp_path / "exchange.toml").write_text(text)
        return tmp_path / "exchange.toml"

    return write


def settings_of(source, name, *options):
    lines = printed(source, "quickfix", name, *options).splitlines()
    return dict(line.split("=", 1) for line in lines if "=" in line and not line.startswith("#"))


def addresses_in(settings):
    hosts = [key for key in settings if key.startswith("SocketConnectHost")]
    return [f"{settings[key]}:{settings[key.replace('Host', 'Port')]}" for key in hosts]


def refusal(source, *words):
    result = CliRunner().invoke(cli, ["sessions", *words, "--config", str(source)])
    assert (result.exit_code > 0, result.stdout) == (True, "")
    return result.stderr or str(result.exception)


def test_each_kind_of_session_gets_its_port_and_only_market_data_resets_at_logon(tmp_path):
    copies = '\n[[drop_copy_sessions]]\ncomp_id = "RISK"\nsessions = ["*"]\nversion = "FIX.4.2"\n'
    path = write_exchange_folder(tmp_path / "x", 100, with_pages=True, more=copies)
    found = [settings_of(path, name) for name in ("CLIENT1", "RISK", "MD1")]
    assert [addresses_in(each) for each in found] == [
        [f"127.0.0.1:{p}"] for p in (9101, 9102, 9103)
    ]
    assert [each.get("ResetOnLogon") for each in found] == [None, None, "Y"]
    assert [each["BeginString"] for each in found] == ["FIX.4.4", "FIX.4.2", "FIX.4.4"]


def test_the_comments_give_the_commands_for_both_dictionaries_of_fixt(source, tmp_path):
    options = "--fix-version", "FIX.5.0SP2"
    write_client_files(source(), tmp_path / "client", "DESK", *options)
    settings = settings_of(source(), "DESK", *options)
    assert (settings["BeginString"], settings["DefaultApplVerID"]) == ("FIXT.1.1", "FIX.5.0SP2")
    for key, start in (("Transport", '<fix type="FIXT"'), ("App", '<fix type="FIX" major="5"')):
        assert (
            (tmp_path / "client" / settings[f"{key}DataDictionary"]).read_text().startswith(start)
        )


def test_the_container_cli_gives_the_published_ports_of_gateway_and_spare(tmp_path, monkeypatch):
    path = shutil.copy(DEPLOY / "spares" / "exchange.toml", tmp_path)
    named = ["gateway-fix:9001", "gateway-fix-spare:9051"]
    assert addresses_in(settings_of(path, "CLIENT1")) == named
    monkeypatch.setenv(IN_IMAGE, "1")
    monkeypatch.setenv("EXCHANGE_BACKUP_INCLUDE", str(tmp_path))
    assert addresses_in(settings_of(path, "CLIENT1")) == ["127.0.0.1:9001", "127.0.0.1:9051"]
    assert addresses_in(settings_of(path, "MD1")) == ["127.0.0.1:9003", "127.0.0.1:9053"]
    chosen = settings_of(path, "CLIENT1", "--host", "fix.example")
    assert addresses_in(chosen) == ["fix.example:9001", "fix.example:9051"]


def test_a_session_that_is_tied_to_a_partition_gets_the_gateway_of_that_partition(tmp_path):
    path = write_exchange_folder(tmp_path / "x", partitions=2)
    head, _, rest = path.read_text().rpartition("[[partitions]]\n")
    path.write_text(f'{head}[[partitions]]\nsessions = ["CLIENT2"]\n{rest}')
    config = load(path)
    expected = [[str(config.fix_address(name))] for name in ("CLIENT1", "CLIENT2")]
    assert [addresses_in(settings_of(path, name)) for name in ("CLIENT1", "CLIENT2")] == expected
    assert expected[0] != expected[1]


def test_the_engine_gets_a_schedule_only_if_the_exchange_restarts_the_numbers(source):
    hours = (
        '[fix]\nsession_start = "08:00:00"\nsession_end = "17:30:00"\ntime_zone = "Europe/Berlin"\n'
    )
    keys = "NonStopSession", "StartTime", "EndTime", "TimeZone"
    continued = settings_of(source(hours + DESK), "DESK")
    assert [continued.get(key) for key in keys] == ["Y", None, None, None]
    daily = settings_of(source(f"{hours}reset_daily = true\n{DESK}"), "DESK")
    assert [daily.get(key) for key in keys] == [None, "08:00:00", "17:30:00", "Europe/Berlin"]


@pytest.mark.parametrize(("key", "value"), [("heartbeat_min_s", "45"), ("heartbeat_max_s", "10")])
def test_the_heartbeat_is_one_that_the_gateway_accepts(source, key, value):
    assert settings_of(source(f"[fix]\n{key} = {value}\n{DESK}"), "DESK")["HeartBtInt"] == value


@pytest.mark.parametrize(("version", "field"), [("FIX.4.4", "(554)"), ("FIX.4.2", "RawData(96)")])
def test_a_comment_asks_for_the_password_and_does_not_show_it(source, version, field):
    words = "quickfix", "DESK", "--fix-version", version, "--json"
    assert "password" not in printed(source(), *words)
    text = printed(source(f'{DESK}password = "opensesame"\n'), *words)
    assert field in json.loads(text)["text"]
    assert "opensesame" not in text


@pytest.mark.parametrize(
    ("setting", "validates", "has_tag"),
    [("[]", None, False), ("[5001]", None, True), ('["*"]', "N", False)],
)
def test_custom_tags_are_in_the_dictionary_or_not_validated(source, setting, validates, has_tag):
    path = source(f"{DESK}custom_tags = {setting}\n")
    write_client_files(path, path.parent, "DESK")
    assert settings_of(path, "DESK").get("ValidateUserDefinedFields") == validates
    assert ('number="5001"' in (path.parent / "exchange-FIX44.xml").read_text()) == has_tag


def test_names_that_would_change_the_meaning_of_the_file_are_refused(source):
    assert "is not a FIX session" in refusal(source(), "quickfix", "OUCH1")
    assert "is not a FIX session" in refusal(
        source(), "dictionary", "FIX.4.4", "--session", "NOBODY"
    )
    assert "not a host name" in refusal(source(), "quickfix", "DESK", "--host", "a\nResetOnLogon=Y")
    assert "would misread" in refusal(source(DESK.replace("DESK", "${x}")), "quickfix", "${x}")
    assert settings_of(source(DESK.replace("DESK", "A#$[1]")), "A#$[1]")["SenderCompID"] == "A#$[1]"
