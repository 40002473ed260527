"""exchange.toml: every mistake is answered with the key, the value and an example."""

from __future__ import annotations

import dataclasses
import re
import tomllib
from pathlib import Path
from unittest.mock import patch

import pytest

from replicated_exchange.cluster.settings import Address, Durability, TlsSettings
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import LISTS, TABLES, Config, load, parse
from replicated_exchange.exchange.config.keys import keys_of
from replicated_exchange.exchange.config.reference import part_on, reference_page
from replicated_exchange.exchange.config.settings import (
    drop_copy_settings,
    feed_settings,
    fix_gateway_settings,
    line_settings,
    marketdata_settings,
    node_settings,
    ouch_gateway_settings,
    tls_settings,
)
from replicated_exchange.exchange.config.text import default_text
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder
from replicated_exchange.exchange.terminal.output import config_rows
from replicated_exchange.oms.accounts.limits import AccountType
from replicated_exchange.oms.commands import CommandKind
from replicated_exchange.oms.events import TradingState
from replicated_exchange.oms.state.reference_data import Account, Instrument, SessionDefinition


def parse_text(text: str) -> Config:
    return parse(tomllib.loads(text))


HASH = "scrypt$16$1$1$000102030405060708090a0b0c0d0e0f$" + "00" * 32

MISTAKES = [
    # (the file, what the message must say)
    ("base_port = 'x'", ["base_port", "'x'", "whole number", "example"]),
    ("base_port = true", ["base_port", "True", "whole number"]),
    ("data_dir = 7", ["data_dir", "7", "path"]),
    ("log_level = 'loud'", ["log_level", "'loud'", '"debug", "info"']),
    ("durabilty = 'memory'", ["durabilty", "no such key"]),
    ("[cluster]\ndurabilty = 'memory'", ["cluster.durabilty", "did you mean durability?"]),
    ("[cluster]\ndurability = 'disk'", ["cluster.durability", "'disk'", '"majority-disk"']),
    ("[cluster]\nheartbeat_ms = 0", ["cluster.heartbeat_ms", "0", "1..1000"]),
    ("[cluster]\nheartbeat_ms = 50", ["cluster.suspect_after_ms", "100", "three times"]),
    (
        "[ouch]\ngateway_id = 'fix'",
        ["ouch.gateway_id", "'fix-1'", "also the name of a process of fix.gateway_id"],
    ),
    ("[marketdata]\nclient_id = 'ouch-1'", ["marketdata.client_id", "'ouch-1'", "ouch.gateway_id"]),
    ("[marketdata]\nsilent_after_ms = 900", ["marketdata.silent_after_ms", "twice"]),
    ("[cluster]\nopening_state = 'ajar'", ["cluster.opening_state", "'ajar'", '"open"']),
    ("cluster = 3", ["cluster", "3", "not a table"]),
    ("[addresses]\nfix = '127.0.0.1'", ["addresses.fix", "host:port", "127.0.0.1:9001"]),
    ("[addresses]\nfix = 'a:0'", ["addresses.fix", "'a:0'", "port 1-65535"]),
    ("[addresses]\nfix = 'a:65536'", ["addresses.fix", "'a:65536'", "port 1-65535"]),
    ("[addresses]\nfix = 'a:\uff19'", ["addresses.fix", "host:port"]),
    (
        "[addresses]\nnode_raft = ['node1']",
        ["addresses.node_raft", "'node1' is not host:port (port 1-65535)", "node1:7001"],
    ),
    ("[addresses]\nnode_raft = ['127.0.0.1:1', '127.0.0.1:2']", ["addresses.node_raft", "is 2"]),
    ("[cluster]\nobservers = [4]", ["cluster.observers", "there is no node 4", "node_raft"]),
    ("[cluster]\nobservers = [3]", ["cluster.observers", "nodes that vote is 2, not 3 or 5"]),
    ("[cluster]\nobservers = [0]", ["cluster.observers", "a node's number"]),
    ("[addresses]\nnode_raft = ['127.0.0.1:1']", ["addresses.node_raft", "is 1, not 3 or 5"]),
    ("[addresses]\nnode_http = ['127.0.0.1:1']", ["addresses.node_http", "1 addresses", "3"]),
    ("[addresses]\nline_a = '127.0.0.1:5001'", ["addresses.line_a", "multicast", "239.10.10.1"]),
    ("[addresses]\nmulticast_interface = 'eth0'", ["multicast_interface", "'eth0'", "IPv4"]),
    ("[tls]\nauthority = 1", ["tls.authority", "1", "path", "tls/ca.pem"]),
    ("[tls]\ncertificate = 'x'", ["tls.certificate", "did you mean certificates?"]),
    ("[tls]\nauthority = 'a'\n[fix]\ngateway_id = '../x'", ["fix.gateway_id", "'../x'", "letters"]),
    ("[marketdata]\nfeed_session = 'much too long'", ["feed_session", "1..10 ASCII letters"]),
    ('instruments = "\\u0000"', ["instruments", "not a list of tables", "instruments.csv"]),
    ("instruments = []", ["instruments", "not a list of tables"]),
    ("[[accounts]]\naccount = 'A'", ["CLIENT1 is a sample", "fix_sessions = []"]),
    ("fix_sessions = []\n[[accounts]]\naccount = 'A'", ["OUCH1 is a sample", "ouch_users = []"]),
    ("[[instruments]]\nlot_size = 1", ["instruments[1].symbol", "is missing"]),
    ("[[instruments]]\nsymbol = 'TOOLONGNAME'", ["instruments[1].symbol", "1..8"]),
    ("[[instruments]]\nsymbol = 'A'\ntick_size = 0.01", ["instruments[1].tick_size", "as text"]),
    ("[[instruments]]\nsymbol = 'A'\ntick_size = '0'", ["instruments[1].tick_size", "above 0"]),
    ("[[instruments]]\nsymbol = 'A'\n[[instruments]]\nsymbol = 'A'", ["instruments[2]", "twice"]),
    ("[[fix_sessions]]\ncomp_id = 'A=B'\naccount = 'ACC1'", ["fix_sessions[1].comp_id", "'A=B'"]),
    (
        "[[fix_sessions]]\ncomp_id = 'X'\naccount = 'ACC1'\ngateway = 2",
        ["fix_sessions.X.gateway", "2 is not a FIX gateway 1..1"],
    ),
    (
        "[[fix_sessions]]\ncomp_id = 'X'\naccount = 'ACC1'\npassword_hash = 'secret'",
        ["fix_sessions[1].password_hash", "'secret'", "exchange config hash-password"],
    ),
    (
        f"[[fix_sessions]]\ncomp_id = 'X'\naccount = 'ACC1'\npassword = 'x'\n"
        f"password_hash = '{HASH}'",
        ["fix_sessions.X.password", "is set together with password_hash"],
    ),
    (
        "[[fix_sessions]]\ncomp_id = 'X'\naccount = 'ACC1'\nallowed_addresses = ['10.0.0.1/8']",
        ["fix_sessions[1].allowed_addresses", "'10.0.0.1/8'", "10.0.0.0/8"],
    ),
    (
        "[[fix_sessions]]\ncomp_id = 'X'\naccount = 'ACC1'\nallowed_addresses = ['example.com']",
        ["fix_sessions[1].allowed_addresses", "'example.com'", "network"],
    ),
    ("[fix]\ntls_certificate = 'c'", ["fix.tls_key", "fix.tls_certificate is set"]),
    ("[fix]\ntls_key = 'k'", ["fix.tls_certificate", "fix.tls_key is set"]),
    ("[fix]\ntls_client_authority = 'a'", ["fix.tls_client_authority", "needs fix.tls_cert"]),
    (
        "[[fix_sessions]]\ncomp_id = 'X'\naccount = 'ACC1'\ncertificate_name = 'x.example'",
        ["fix_sessions.X.certificate_name", "fix.tls_client_authority is not"],
    ),
    ("[addresses]\nfix = ['a:1', 'a:2']", ["addresses.fix_http", "1 addresses", "has 2"]),
    ("[[fix_sessions]]\ncomp_id = 'X'\naccount = 'NO'", ["fix_sessions.X", "'NO'", "accounts"]),
]


@pytest.mark.parametrize(("text", "parts"), MISTAKES, ids=[text for text, _ in MISTAKES])
def test_a_mistake_is_answered_with_key_value_and_example(text: str, parts: list[str]) -> None:
    with pytest.raises(ConfigError) as caught:
        parse_text(text)
    message = str(caught.value)
    for part in parts:
        assert part in message
    assert "; example: " in message


def test_the_written_file_says_nothing_else_than_the_defaults() -> None:
    assert parse_text(default_text()) == Config()


def test_the_first_screen_of_the_written_file_has_what_an_operator_decides() -> None:
    first_screen = "\n".join(default_text().splitlines()[:60])
    # The lists of tables that start there go on below.
    written = tomllib.loads(first_screen)
    for name in (
        *("data_dir", "base_port", "addresses", "trading_day"),
        *("instruments", "accounts", "fix_sessions", "ouch_users"),
    ):
        assert name in written


def test_the_page_on_the_keys_is_that_of_the_declarations() -> None:
    page = Path(__file__).resolve().parents[3] / "docs/reference/configuration.md"
    assert page.read_text() == reference_page(), (
        "exchange config keys > docs/reference/configuration.md"
    )


@pytest.mark.parametrize("table", ["", *TABLES, *LISTS])
def test_every_key_is_on_the_page_with_a_default_that_is_read_again(table: str) -> None:
    section = LISTS[table][0] if table in LISTS else TABLES.get(table, Config)
    written = re.findall(r"^\* `(\w+)( = .*?)?`: \S", part_on(table).replace("\n  ", " "), re.M)
    assert {name for name, _ in written} == keys_of(section).keys()
    text = "".join(f"{name}{default}\n" for name, default in written if default)
    if table not in LISTS:
        assert parse_text(f"[{table}]\n{text}" if table else text) == Config()


def test_an_exchange_may_have_no_fix_sessions_and_no_ouch_users() -> None:
    assert parse_text("fix_sessions = []").sessions.keys() == {f"OUCH{n}" for n in range(1, 10)}
    assert parse_text("fix_sessions = []\nouch_users = []").sessions == {}


def test_the_addresses_of_the_contract_are_the_defaults() -> None:
    text = " ".join(part_on("addresses").split())
    for address in (
        *(f"127.0.0.1:{port}" for port in (7001, 7002, 7003, 7101, 7103, 7201, 7203)),
        *(f"127.0.0.1:{port}" for port in (9001, 9201, 5101, 8081)),
        "239.10.10.1:5001",
        "239.10.10.2:5002",
    ):
        assert f'"{address}"' in text


def test_init_writes_a_file_that_loads_and_an_empty_data_folder(tmp_path: Path) -> None:
    path = write_exchange_folder(tmp_path / "x")
    config = load(path)
    assert config.data_dir == tmp_path / "x" / "data"
    assert list(config.data_dir.iterdir()) == []
    assert config.source == path


def test_init_does_not_overwrite(tmp_path: Path) -> None:
    write_exchange_folder(tmp_path)
    with pytest.raises(ConfigError, match="already exists"):
        write_exchange_folder(tmp_path)


def test_base_port_shifts_every_port_by_the_same_amount(tmp_path: Path) -> None:
    plain = load(write_exchange_folder(tmp_path / "a")).addresses
    shifted = load(write_exchange_folder(tmp_path / "b", base_port=10_000)).addresses
    for item in dataclasses.fields(plain):
        before, after = getattr(plain, item.name), getattr(shifted, item.name)
        if isinstance(before, Address):
            before, after = (before,), (after,)
        if isinstance(before, tuple):
            assert [a.port for a in after] == [b.port + 10_000 for b in before], item.name
            assert [a.host for a in after] == [b.host for b in before], item.name


def test_a_file_may_name_further_hosts_of_the_http_servers(tmp_path: Path) -> None:
    changes = {"addresses.monitoring_hosts": '["proxy.example.com"]'}
    config = load(write_exchange_folder(tmp_path, base_port=100, changes=changes))
    assert "proxy.example.com" in node_settings(config, 1).http_names


def test_a_base_port_that_leads_nowhere_is_refused(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="does not exist"):
        load(write_exchange_folder(tmp_path, base_port=60_000))


def test_a_file_that_is_missing_or_no_toml_is_named(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="cannot be read"):
        load(tmp_path / "nothing.toml")
    broken = tmp_path / "broken.toml"
    broken.write_text("a = ")
    with pytest.raises(ConfigError, match="is not TOML"):
        load(broken)


def test_without_a_file_the_defaults_hold(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    config = load(None)
    assert config.source is None
    assert config.data_dir == tmp_path / "data"
    assert config.addresses.fix == (Address("127.0.0.1", 9001),)


def test_nodes_with_certificates_may_listen_on_a_network() -> None:
    config = parse_text(
        "[addresses]\nnode_raft = ['10.0.0.1:1', '10.0.0.2:1', '10.0.0.3:1']\n"
        "[tls]\nauthority = 'tls/ca.pem'\n[fix]\ngateway_id = 'fix-7'"
    )
    assert node_settings(config, 2).tls == TlsSettings(
        Path("tls/node-2.pem"), Path("tls/node-2.key"), Path("tls/ca.pem")
    )
    gateway = tls_settings(config, "gateway-fix")
    assert gateway is not None
    assert gateway.certificate == Path("tls/client-fix-7.pem")
    assert node_settings(Config(), 2).tls is None


def test_a_node_gets_what_the_file_says(tmp_path: Path) -> None:
    path = write_exchange_folder(
        tmp_path,
        base_port=100,
        changes={"cluster.durability": '"memory"', "cluster.opening_state": '"closed"'},
    )
    config = load(path)
    settings = node_settings(config, 2)
    assert settings.node_id == 2
    assert settings.raft_bind == Address("127.0.0.1", 7102)
    assert settings.client_addresses[3] == Address("127.0.0.1", 7203)
    assert settings.http_bind == Address("127.0.0.1", 7302)
    assert settings.data_dir == tmp_path / "data" / "node-2"
    assert settings.durability is Durability.MEMORY
    zone, load_command, start_ledger, margin_rules, limit, *later = settings.first_commands
    opening, names, night_orders, state_command = later
    assert night_orders == (CommandKind.SET_NIGHT_ORDERS, True)
    assert ("instrument", "AAPL", "name", config.instruments[0].name) in names.rows
    assert limit.limit == 10_000_000_0000
    assert zone == (CommandKind.SET_TIME_ZONE, "America/New_York")
    assert opening == (CommandKind.STATE_OPENING, False)
    assert margin_rules[1:] == (5_000, 3_000, 5_0000, 2_5000, 2_000_0000, 1, 3_600, 500)
    _, instruments, accounts, sessions = load_command
    assert start_ledger[2][0] == ("ACC1", AccountType.HOUSE, 1_000_000_0000)
    assert state_command == (CommandKind.SET_TRADING_STATE, "", TradingState.CLOSED, "")
    assert instruments[0] == Instrument("AAPL", 1, 100, 1, 1_000_000, 1_000, 999_999)
    assert [i.symbol for i in map(Instrument._make, instruments)] == [
        "AAPL", "MSFT", "NVDA", "TSLA", "AMZN", "GOOG", "INTC", "ZVZZT",
    ]  # fmt: skip
    assert Account._make(accounts[8]).account == "ACC9"
    assert sessions[0] == SessionDefinition("CLIENT1", "ACC1")


def test_a_node_that_is_not_in_the_file_is_refused() -> None:
    with pytest.raises(ConfigError, match="4 is not a node"):
        node_settings(Config(), 4)


def test_gateway_and_market_data_get_what_the_file_says() -> None:
    config = parse_text(
        "allow_plaintext_on_network = true\n"
        "[addresses]\nbind_host = '0.0.0.0'\nfix = 'gw:9001'\nmarketdata_http = 'md:8081'\n"
        "[marketdata]\nfeed_session = 'DAY1'\n"
        "[[fix_sessions]]\ncomp_id = 'A'\naccount = 'ACC2'\nusername = 'u'\npassword = 'p'\n"
        "cancel_on_disconnect = true\n"
    )
    gateway = fix_gateway_settings(config)
    assert gateway.bind == Address("0.0.0.0", 9001)
    assert gateway.nodes[1] == Address("127.0.0.1", 7101)
    assert gateway.sessions["A"].account == "ACC2"
    assert (gateway.sessions["A"].username, gateway.sessions["A"].password) == ("u", "p")
    assert gateway.sessions["A"].cancel_on_disconnect is True
    assert feed_settings(config, 1).session == "DAY1"
    assert line_settings(config).session == marketdata_settings(config).lines.session == "DAY1"
    assert marketdata_settings(config).http_bind == Address("0.0.0.0", 8081)


def test_pages_for_operators_may_have_an_address_of_their_own() -> None:
    config = parse_text(
        "allow_plaintext_on_network = true\n"
        "[addresses]\nbind_host = '0.0.0.0'\nmonitoring_bind_host = '127.0.0.1'\n"
        "[[drop_copy_sessions]]\ncomp_id = 'RISK1'\nsessions = ['CLIENT1']\n"
    )
    pages = [
        node_settings(config, 3).http_bind,
        fix_gateway_settings(config).http_bind,
        drop_copy_settings(config).http_bind,
        ouch_gateway_settings(config, 1).http_bind,
    ]
    assert pages == [Address("127.0.0.1", port) for port in (7203, 9201, 9203, 9202)]
    assert fix_gateway_settings(config).bind.host == "0.0.0.0"
    assert marketdata_settings(config).http_bind.host == "0.0.0.0", "for members"


def test_pages_for_operators_are_where_the_commands_look_for_them() -> None:
    text = "[addresses]\nmonitoring_bind_host = '10.9.0.1'\n"
    with pytest.raises(ConfigError, match=r"addresses\.node_http: .*:7201 is on loopback"):
        parse_text(text)


def test_an_ouch_user_may_have_limits_of_its_own() -> None:
    config = parse_text(
        "[ouch]\nsilence_ms = 9000\n"
        "[[ouch_users]]\nusername = 'A'\naccount = 'ACC1'\n"
        "[[ouch_users]]\nusername = 'B'\naccount = 'ACC1'\n"
        "silence_ms = 2000\nself_trades = 'cancel_oldest'\n"
    )
    settings = ouch_gateway_settings(config, 1)
    assert settings.silence_ms == 9_000
    assert [user.silence_ms for user in settings.users.values()] == [0, 2_000]
    assert [str(user.self_trades) for user in settings.users.values()] == ["", "O"]


TWO_GATEWAYS = """
[addresses]
fix = ["a:9001", "b:9002"]
fix_http = ["a:9201", "b:9203"]
[tls]
authority = "tls/ca.pem"
[[fix_sessions]]
comp_id = "A"
account = "ACC1"
[[fix_sessions]]
comp_id = "B"
account = "ACC2"
gateway = 2
"""


def test_each_fix_session_belongs_to_one_gateway() -> None:
    config = parse_text(TWO_GATEWAYS)
    first, second = fix_gateway_settings(config), fix_gateway_settings(config, 2)
    assert (list(first.sessions), list(second.sessions)) == (["A"], ["B"])
    assert first.elsewhere == {"B": "gateway-fix-2 (b:9002)"}
    assert second.elsewhere == {"A": "gateway-fix (a:9001)"}
    assert (first.gateway_id, second.gateway_id) == ("fix-1", "fix-2")
    assert (first.data_dir.name, second.data_dir.name) == ("gateway-fix", "gateway-fix-2")
    assert config.fix_address("B") == second.bind == Address("b", 9002)
    tls = tls_settings(config, "gateway-fix-2")
    assert tls is not None
    assert tls.certificate == Path("tls/client-fix-2.pem")
    with pytest.raises(ConfigError, match="3 is not a FIX gateway"):
        fix_gateway_settings(config, 3)


def test_a_single_gateway_needs_no_list() -> None:
    assert parse_text("[addresses]\nfix = 'a:1'\nfix_http = 'a:2'\n").addresses.fix == (
        Address("a", 1),
    )


def test_an_empty_password_means_that_none_is_checked() -> None:
    session = fix_gateway_settings(Config()).sessions["CLIENT1"]
    assert (session.username, session.password, session.password_hash) == ("", "", None)


ONE_SESSION = "[[fix_sessions]]\ncomp_id = 'A'\naccount = 'ACC1'\n"


def test_a_gateway_gets_the_hash_of_the_file() -> None:
    config = parse_text(ONE_SESSION + f"password_hash = '{HASH}'\n")
    assert str(fix_gateway_settings(config).sessions["A"].password_hash) == HASH


def test_a_hash_is_written_as_it_was_read() -> None:
    config = parse_text(ONE_SESSION + f"password_hash = '{HASH}'\n")
    assert parse_text(default_text(config=config)) == config


def test_the_file_of_the_containers_is_right() -> None:
    path = Path(__file__).resolve().parents[3] / "deploy" / "exchange.toml"
    config = load(path)
    assert config.addresses.node_raft[2] == Address("node3", 7003)
    assert node_settings(config, 1).raft_bind == Address("0.0.0.0", 7001)


@pytest.mark.parametrize(
    ("text", "key"),
    [
        ("fix = '127.0.0.1:7001'", "addresses.fix"),
        ("node_http = ['h:1', 'h:1', 'h:2']", "addresses.node_http"),
        ("line_a = '239.10.10.2:5002'", "addresses.line_b"),
    ],
)
def test_an_address_belongs_to_one_listener(text: str, key: str) -> None:
    with pytest.raises(ConfigError, match=rf"{key}: .* is also the address of addresses\."):
        parse_text(f"[addresses]\n{text}\n")


def test_init_does_not_write_a_file_that_is_wrong(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="base_port: 60000 moves"):
        write_exchange_folder(tmp_path / "x", base_port=60_000)
    assert not (tmp_path / "x").exists()


def test_check_config_shows_no_secret():
    config = parse(
        {
            "fix_sessions": [{"comp_id": "CLIENT1", "account": "ACC1", "password": "hunter2"}],
            "ouch_users": [{"username": "OUCH1", "account": "ACC1", "password": "hunter3"}],
            "marketdata": {"glimpse_password": "hunter4"},
        }
    )
    rows = dict(config_rows(config))
    assert "hunter" not in str(rows)
    assert rows["fix_sessions[1].password"] == "***"
    assert rows["fix_sessions[1].password_hash"] == ""


def test_a_text_is_parsed_once_and_each_change_of_a_file_is_seen(tmp_path: Path) -> None:
    path, listed = tmp_path / "exchange.toml", tmp_path / "listed.csv"
    text = f'# {tmp_path}\ninstruments = "listed.csv"\n'
    with patch.object(tomllib, "loads", wraps=tomllib.loads) as loads:
        for base_port, symbol, parsed in ((1, "AAA", 1), (1, "BBB", 1), (2, "BBB", 2)):
            path.write_text(f"{text}base_port = {base_port}\n")
            listed.write_text(f"symbol,reference_price\n{symbol},10.00\n")
            config = load(path)
            assert (config.base_port, config.instruments[0].symbol) == (base_port, symbol)
            assert loads.call_count == parsed
