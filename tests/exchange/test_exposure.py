"""What others can read or do at ports and files is refused on a network, and named elsewhere."""

from __future__ import annotations

import tomllib
from pathlib import Path

import pytest
from support.edited_files import set_key

from replicated_exchange.exchange.cli import main
from replicated_exchange.exchange.config.exposure import Unsafe, check_exposure, findings
from replicated_exchange.exchange.config.file import Config, load, parse
from replicated_exchange.exchange.config.process_table import DROP_COPY
from replicated_exchange.exchange.config.settings import certificate_names
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder
from replicated_exchange.exchange.supervision import supervisor
from replicated_exchange.exchange.wiring import running as wiring

HASH = "scrypt$16$1$1$000102030405060708090a0b0c0d0e0f$" + "00" * 32
ALLOWED = "allow_plaintext_on_network = true\n"
NODES = "node_client = ['10.0.0.1:1', '10.0.0.2:1', '10.0.0.3:1']\n"
FIX = "[fix]\ntls_certificate = 'c'\ntls_key = 'k'\n"
WITH_CERTIFICATES = FIX + "tls_client_authority = 'a'\n"
TLS = "[tls]\nauthority = 'ca.pem'\nroles = true\n"
ONE = "[[fix_sessions]]\ncomp_id = 'A'\naccount = 'ACC1'\n"
TWO = ONE + "[[fix_sessions]]\ncomp_id = 'B'\naccount = 'ACC1'\n"
RISK = "[[drop_copy_sessions]]\ncomp_id = 'RISK1'\nsessions = ['CLIENT1']\n"


def config_of(text: str) -> Config:
    return parse(tomllib.loads(text))


def reasons(config: Config, *processes: str) -> list[str]:
    """Why these processes do not start."""
    try:
        check_exposure(config, processes)
    except Unsafe as error:
        return error.sentences[1:-1]
    return []


@pytest.mark.parametrize(
    ("process", "text", "refused"),
    [
        ("node-1", f"[addresses]\n{NODES}", ["Set tls.authority"]),
        ("node-1", "[addresses]\nbind_host = '0.0.0.0'\n", ["Set tls.authority"]),
        ("marketdata", f"[addresses]\n{NODES}", ["addresses.node_client (10.0.0.1:1)"]),
        ("node-1", f"{TLS}[addresses]\n{NODES}", []),
        (
            "gateway-fix",
            f"[addresses]\nfix = '10.0.0.1:9001'\n{ONE}",
            ["set fix.tls_certificate", "can log on as A: the password is missing"],
        ),
        (
            "gateway-fix",
            f"[addresses]\nfix = '10.0.0.1:9001'\n{FIX}{ONE}",
            ["can log on as A: the password is missing"],
        ),
        ("gateway-fix", f"[addresses]\nfix = '10.0.0.1:9001'\n{WITH_CERTIFICATES}{ONE}", []),
        (
            "operations",
            "[addresses]\noperations = '10.0.0.1:8090'\n",
            ["passwords cross the network unencrypted"],
        ),
        ("operations", "[addresses]\noperations = '127.0.0.1:8090'\n", []),
        (
            "gateway-fix",
            f"[addresses]\nfix = '10.0.0.1:9001'\n{FIX}{ONE}password_hash = '{HASH}'\n",
            [],
        ),
        (
            "gateway-fix",
            f"[addresses]\nfix = '10.0.0.1:9001'\n{FIX}{ONE}allowed_addresses = ['10.0.0.9']\n",
            [],
        ),
        (
            DROP_COPY.name,
            f"[addresses]\ndrop_copy = '10.0.0.1:9002'\n{FIX}{RISK}",
            ["addresses.drop_copy (10.0.0.1:9002) can log on as RISK1: the password is missing"],
        ),
        (
            "gateway-ouch-1",
            "[addresses]\nouch = '10.0.0.1:9101'\n",
            [
                "set ouch.tls_certificate",
                "can log on as OUCH1, OUCH2, OUCH3 and 6 more: the password",
            ],
        ),
        (
            "marketdata",
            "[addresses]\nglimpse = '10.0.0.1:5201'\n",
            ["set marketdata.glimpse_tls_certificate", "set marketdata.glimpse_password_hash"],
        ),
        (
            "marketdata",
            "[addresses]\nglimpse = '10.0.0.1:5201'\n[marketdata]\nglimpse_password = 'secret'\n"
            "glimpse_tls_certificate = 'c'\nglimpse_tls_key = 'k'\n",
            [],
        ),
    ],
)
def test_a_process_does_not_start_where_the_network_can_do_what_it_should_not(
    process: str, text: str, refused: list[str]
) -> None:
    config = config_of(text)
    found = reasons(config, process)
    assert len(found) == len(refused), found
    for sentence, part in zip(found, refused, strict=True):
        assert part in sentence
    # The same is said, and nothing refused, where the file allows it.
    allowed = check_exposure(config_of(ALLOWED + text), [process])
    assert [sentence for sentence in allowed if sentence in found] == found


@pytest.mark.parametrize(
    "words",
    ["check-config", "up", "node --id 1", "gateway fix", "gateway ouch", "marketdata"],
)
def test_every_command_that_starts_something_lists_the_reasons(
    words: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def started(*_: object) -> int:
        raise AssertionError("it starts")

    monkeypatch.setattr(wiring, "_run_until_stopped", started)
    monkeypatch.setattr(supervisor.Supervisor, "run", started)
    path = tmp_path / "exchange.toml"
    path.write_text("[addresses]\nbind_host = '0.0.0.0'\n")
    monkeypatch.setattr("sys.argv", ["exchange", *words.split(), "--config", str(path)])
    with pytest.raises(SystemExit) as ended:
        main()
    assert ended.value.code == 2
    summary, *reasons, way_out = capsys.readouterr().err.splitlines()
    assert summary.endswith("refusing to start with settings that are unsafe on a network:")
    assert any("Set tls.authority" in reason for reason in reasons)
    assert all(reason.startswith("- ") for reason in reasons)
    assert "allow_plaintext_on_network = true" in way_out


def test_each_process_looks_at_its_own_ports_and_check_config_at_all() -> None:
    config = config_of(f"[addresses]\nouch = '10.0.0.1:9101'\nfix = '10.0.0.1:9001'\n{TLS}")
    by_process = {name: reasons(config, name) for name in certificate_names(config)}
    assert {name for name, found in by_process.items() if found} == {
        "gateway-fix",
        "gateway-ouch-1",
    }
    assert reasons(config) == [sentence for found in by_process.values() for sentence in found]


def test_on_loopback_everything_starts_and_the_nodes_warn_of_plain_connections() -> None:
    """A file with only base_port is enough to halt the market."""
    config = config_of("base_port = 100")
    assert not any(finding.is_unsafe for finding in findings(config))
    (warning,) = check_exposure(config, ["node-1"])
    assert "any user of this machine can enter orders for any session and halt" in warning
    assert check_exposure(config) == [warning]
    assert check_exposure(config, ["gateway-fix"]) == []


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("[tls]\nauthority = 'ca.pem'\n", "tls.roles is false"),
        (
            TLS,
            "can log on as CLIENT1, CLIENT2, CLIENT3 and 6 more: the password is missing",
        ),
        (TLS, "can log on as OUCH1, OUCH2, OUCH3 and 6 more: the password is missing"),
        (
            WITH_CERTIFICATES + TLS + TWO,
            "log on as A, B on addresses.fix (127.0.0.1:9001): set fix_",
        ),
        (
            f"[addresses]\nfix = '10.0.0.1:9001'\n{FIX}{ONE}password = 'secret'\n",
            "fix_sessions.password is stored as plain text for A",
        ),
        ("[addresses]\nfix_http = '10.0.0.1:9201'\n", "addresses.fix_http (10.0.0.1:9201) show"),
        ("[[drop_copy_sessions]]\ncomp_id = 'RISK1'\n", "RISK1.sessions is empty"),
    ],
)
def test_what_is_unwise_is_named_and_starts(text: str, said: str) -> None:
    assert [sentence for sentence in check_exposure(config_of(text)) if said in sentence]


def test_a_server_that_does_not_run_is_not_judged() -> None:
    config = config_of("[addresses]\ndrop_copy = '10.0.0.1:9002'\ndrop_copy_http = '10.0.0.1:1'\n")
    assert check_exposure(config) == check_exposure(config_of(""))


@pytest.mark.parametrize(
    ("host", "is_refused"), [("127.0.0.9", False), ("localhost", False), ("127.example.com", True)]
)
def test_a_name_that_looks_like_loopback_is_a_name(host: str, is_refused: bool) -> None:
    config = config_of(f"[addresses]\nouch = '{host}:9101'\n")
    assert bool(reasons(config, "gateway-ouch-1")) is is_refused


def test_a_file_of_secrets_is_for_its_owner(tmp_path: Path) -> None:
    changes = {"marketdata.glimpse_password": '"secret"'}
    path = write_exchange_folder(tmp_path, changes=changes)
    sentence = (
        f"other users of this machine can read {path}, which has secrets: "
        "restrict it with chmod 600"
    )
    assert sentence not in check_exposure(load(path))
    path.chmod(0o644)
    assert sentence in check_exposure(load(path))
    set_key(path, "addresses.ouch", '"10.0.0.1:9101"')
    assert sentence in reasons(load(path))
    set_key(path, "addresses.ouch", '"127.0.0.1:9101"')
    set_key(path, "marketdata.glimpse_password", '"password"')
    assert sentence not in check_exposure(load(path))


def test_a_key_that_others_can_read_is_named_with_the_rest(tmp_path: Path) -> None:
    path = write_exchange_folder(tmp_path, tls=True, changes={"addresses.bind_host": '"0.0.0.0"'})
    key = tmp_path / "tls" / "client-ouch-1.key"
    key.chmod(0o640 if key.stat().st_uid else 0o644)
    found = reasons(load(path), "gateway-ouch-1")
    assert len(found) == 3
    assert f"{key}, which has secrets: restrict it with chmod 600" in found[-1]


def test_the_containers_start_with_a_warning_of_each() -> None:
    config = load(Path(__file__).resolve().parents[2] / "deploy" / "exchange.toml")
    said = {process: check_exposure(config, [process]) for process in certificate_names(config)}
    for process in ("gateway-fix", "gateway-ouch-1", "marketdata"):
        assert any("network unencrypted" in sentence for sentence in said[process]), process


OUCH = (
    "[addresses]\nouch = '10.0.0.1:9101'\n[ouch]\ntls_certificate = 'c'\ntls_key = 'k'\n"
    "[[ouch_users]]\nusername = 'U'\naccount = 'ACC1'\n"
)
GLIMPSE = (
    "[addresses]\nglimpse = '10.0.0.1:5201'\n"
    "[marketdata]\nglimpse_tls_certificate = 'c'\nglimpse_tls_key = 'k'\n"
)
FIX_ON_NETWORK = f"[addresses]\nfix = '10.0.0.1:9001'\n{FIX}{ONE}"


@pytest.mark.parametrize(
    ("process", "text"),
    [
        ("gateway-ouch-1", f"{OUCH}allowed_addresses = ['0.0.0.0/0']\n"),
        ("gateway-ouch-1", f"{OUCH}allowed_addresses = ['10.0.0.9']\n"),
        ("gateway-ouch-1", f"{OUCH}password = 'PassWord'\n"),
        ("gateway-ouch-1", OUCH.replace("[[", "tls_client_authority = 'a'\n[[")),
        ("gateway-fix", f"{FIX_ON_NETWORK}password = 'password'\nallowed_addresses = ['10.0.0.9']"),
        ("gateway-fix", f"{FIX_ON_NETWORK}allowed_addresses = ['0.0.0.0/1', '128.0.0.0/1']\n"),
        ("gateway-fix", f"{FIX_ON_NETWORK}allowed_addresses = ['10.0.0.9', '::/0']\n"),
        ("marketdata", f"{GLIMPSE}glimpse_allowed_addresses = ['10.0.0.9']\n"),
        ("marketdata", f"{GLIMPSE}glimpse_password = 'PASSWORD'\n"),
    ],
)
def test_no_other_key_excuses_the_default_password_on_a_network(process: str, text: str) -> None:
    (reason,) = reasons(config_of(text), process)
    assert "password_hash" in reason
    assert reasons(config_of(text.replace("10.0.0.1:", "127.0.0.1:")), process) == []
