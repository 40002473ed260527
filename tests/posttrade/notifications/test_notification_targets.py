"""The URLs and addresses that notifications may go to. Nothing here opens a connection."""

from ipaddress import ip_network

import pytest

from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import parse, resolved
from replicated_exchange.posttrade.notifications.targets import (
    Forbidden,
    checked_mail_address,
    checked_url,
    may_reach,
)

RULES = ["hooks.example.com", "*.example.org:8443", "http://127.0.0.1:9000", "10.0.0.5"]
NETWORKS = [ip_network("127.0.0.0/8")]
ADDRESSES = {"posttrade": "127.0.0.1:8095", "posttrade_web": "127.0.0.1:8096"}


def test_an_allowed_url_keeps_its_path_and_query():
    for url, stored in {
        "HTTPS://Hooks.Example.com": "https://hooks.example.com/",
        "https://hooks.example.com:443?To=a@b": "https://hooks.example.com:443/?To=a@b",
        "https://a.b.example.org:8443/X/%2f": "https://a.b.example.org:8443/X/%2f",
        "http://127.0.0.1:9000/in": "http://127.0.0.1:9000/in",
    }.items():
        assert checked_url(url, RULES, NETWORKS) == stored


def test_other_hosts_ports_schemes_and_tricks_are_refused():
    host = "https://hooks.example.com"
    for url in (
        *("http://hooks.example.com/", f"{host}:444/", f"{host}.other.test/", f"{host}./"),
        *("https://example.org:8443/", "https://badexample.org:8443/", "https://a.example.org/"),
        *(f"{host}@other.test/", "https://ann:secret@hooks.example.com/", f"{host}\\@other.test"),
        *(f"{host}#@other.test", f"{host}/a b", f"{host}/\r\nHost: x", f"{host}/\n", f" {host}"),
        *(
            f"{host}/%zz",
            f"{host}/{'a' * 1_000}",
            "https://hoo\u212as.example.com/",
            f"{host}:0443",
        ),
        *("http://127.1:9000/", "http://0x7f.0.0.1:9000/", "http://2130706433:9000/"),
        *("http://127.0.0.01:9000/", "http://[::1]:9000/", "file:///etc/hosts", ""),
        "https://10.0.0.5/",  # the host is listed, but not its network
    ):
        with pytest.raises(Forbidden):
            checked_url(url, RULES, NETWORKS)


def test_a_refused_url_is_answered_with_its_own_cause():
    for url, cause in {
        "http://2130706433:9000/": "the host '2130706433' is neither",
        "http://[::1]/": "nor an IPv4 address",
        "https://hooks.example.com:99999/": "the port 99999 does not exist",
        "https://ann:secret@hooks.example.com/": "without a user name",
    }.items():
        with pytest.raises(Forbidden, match=cause):
            checked_url(url, RULES, NETWORKS)


def test_only_public_addresses_and_listed_networks_are_reached():
    private = """10.1.2.3 172.16.0.1 192.168.0.1 169.254.0.7 100.64.0.1 127.0.0.1 0.0.0.0 224.0.0.1
        255.255.255.255 192.0.0.192 :: ::1 fe80::1 fd00::1 fec0::1 ff0e::1 ::ffff:10.0.0.1
        ::10.0.0.1 64:ff9b::a00:1 2002:a00:1:: 2001::1"""
    assert [each for each in private.split() if may_reach(each, [])] == []
    assert all(
        may_reach(each, []) for each in ("93.184.215.14", "2a00:1::1", "::ffff:93.184.215.14")
    )
    listed = [ip_network("10.1.0.0/16")]
    reached = [may_reach(each, listed) for each in ("10.1.2.3", "::ffff:10.1.2.3", "10.2.0.1")]
    assert reached == [True, True, False]


def test_a_mail_address_is_one_bare_address():
    assert checked_mail_address("Ann.O'Neil+x@Example.COM") == "Ann.O'Neil+x@example.com"
    for text in (
        *("a@example.com\r\nBcc: b@example.com", "a@example.com\n", "a@example.com,b@example.com"),
        *(
            "Ann <a@example.com>",
            "a%b.test@example.com",
            "=?utf-8?q?a?=@example.com",
            "a@localhost",
        ),
        *("a@[10.0.0.1]", "ä@example.com", "a..b@example.com", f"{'a' * 65}@example.com", ""),
    ):
        with pytest.raises(Forbidden):
            checked_mail_address(text)


@pytest.mark.parametrize(
    ("table", "key"),
    [
        ({"webhook_hosts": ["https://hooks.example.com/path"]}, "webhook_hosts"),
        ({"webhook_hosts": ["*"]}, "webhook_hosts"),
        ({"mail_server": "mail:587"}, "mail_from"),
        ({"mail_from": "Exchange <x@example.com>"}, "mail_from"),
        ({"mail_user": "x"}, "mail_password_file"),
        ({"mail_user": "x", "mail_password_file": "p", "mail_security": "none"}, "mail_security"),
    ],
)
def test_wrong_settings_name_their_key(table, key):
    with pytest.raises(ConfigError, match=rf"^notifications\.{key}"):
        parse({"addresses": ADDRESSES, "notifications": table})


def test_notifications_need_the_post_trade_process():
    with pytest.raises(ConfigError, match=r"^addresses\.posttrade"):
        parse({"notifications": {"webhook_hosts": ["hooks.example.com"]}})


def test_base_port_moves_our_ports_but_not_that_of_the_mail_server(tmp_path):
    table = {"mail_server": "mail:587", "mail_from": "x@example.com"}
    config = resolved({"base_port": 9, "addresses": ADDRESSES, "notifications": table}, tmp_path)
    assert (config.addresses.posttrade.port, config.notifications.mail_server.port) == (8104, 587)
