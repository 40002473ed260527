"""Codes, tickets, a provider's metadata and the settings of logins, without an exchange."""

from __future__ import annotations

import asyncio
import tomllib

import pytest

from replicated_exchange.cluster.server.admission.password_checks import (
    RIGHT,
    WRONG,
    PasswordChecks,
)
from replicated_exchange.cluster.server.http_library import web
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import parse
from replicated_exchange.exchange.config.text import default_text
from replicated_exchange.gateway.login.codes import (
    Codes,
    Proof,
    code_at,
    new_recovery_codes,
    step_of,
    uri_of,
)
from replicated_exchange.gateway.login.provider import Flow, Provider, Unavailable
from replicated_exchange.gateway.login.sealing import Tickets
from replicated_exchange.gateway.login.settings import LoginSettings
from replicated_exchange.oms.state.users import User

SECRET = b"12345678901234567890"
NOW_S = 1_111_111_109
STEP = NOW_S // 30


@pytest.mark.parametrize(
    ("time_s", "code"), [(59, "287082"), (NOW_S, "081804"), (20_000_000_000, "353130")]
)
def test_the_codes_of_rfc_6238(time_s, code):
    assert code_at(SECRET, time_s // 30) == code


def test_a_code_may_be_one_step_early_or_late():
    found = [step_of(SECRET, code_at(SECRET, STEP + ahead), NOW_S) for ahead in range(-2, 3)]
    assert found == [0, STEP - 1, STEP, STEP + 1, 0]
    assert step_of(SECRET, " 081 804\n", NOW_S) == STEP
    assert not any(step_of(SECRET, typed, NOW_S) for typed in ("", "81804", "\u0660" * 6, "\ud800"))


def test_names_stay_text_in_the_uri():
    assert uri_of(SECRET, "A&B", "x?secret=A:/") == (
        "otpauth://totp/A%26B:x%3Fsecret%3DA%3A%2F?secret=GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ"
        "&issuer=A%26B"
    )


class Checker:
    def __init__(self, folder):
        self.now_s, self.key = NOW_S, folder / "factors.key"
        self.codes = Codes(self.key, lambda: self.now_s * 10**9)
        self.recovery = new_recovery_codes()
        factor = {
            "secret": self.codes.sealed("ann", SECRET),
            "recovery": (*self.recovery.values(),),
        }
        self.ann = User("ann", "ACC1", 2, 1, "", (), **factor)

    def takes_the_right_code(self, user=None):
        return self.codes.check(user or self.ann, code_at(SECRET, self.now_s // 30)) is not None


def test_a_day_of_guessing_gets_few_attempts_and_a_new_password_ends_the_delay(tmp_path):
    checker, attempts = Checker(tmp_path), []
    checker.codes._proof = lambda *_: attempts.append(checker.now_s)
    for checker.now_s in range(NOW_S, NOW_S + 86_400, 4):
        checker.codes.check(checker.ann, "000000")
    assert len(attempts) <= 100
    del checker.codes._proof
    assert not checker.takes_the_right_code()
    assert checker.takes_the_right_code(checker.ann._replace(generation=2))
    checker.now_s += 1_024
    assert checker.takes_the_right_code()


def test_only_recovery_codes_work_without_the_key_or_for_another_name(tmp_path, caplog):
    checker = Checker(tmp_path)
    assert not checker.takes_the_right_code(checker.ann._replace(name="bob"))
    checker.key.rename(tmp_path / "aside")
    assert not checker.takes_the_right_code()
    assert "factors.key cannot decrypt the 2FA secret of user 'ann'" in caplog.text
    assert not checker.key.exists()
    code, digest = checker.recovery.popitem()
    assert checker.codes.check(checker.ann, code.upper().replace("-", " ")) == Proof(0, digest)
    (tmp_path / "aside").rename(checker.key)
    assert checker.takes_the_right_code()


def test_a_right_password_with_a_wrong_code_is_delayed_like_a_wrong_password():
    def verdicts(password, is_code_right):
        checks, found = PasswordChecks(lambda: 1, lambda work, done: done(password == "right")), []
        for client in range(5):
            checks.start(
                client, "ann", "127.0.0.1:1", "right", password, found.append, lambda: is_code_right
            )
        return found, checks.under_way

    assert verdicts("right", False) == verdicts("wrong", True) == ([WRONG] * 3, 2)
    assert verdicts("right", True) == ([RIGHT] * 5, 0)


def test_a_ticket_opens_only_whole_in_time_and_for_its_purpose():
    tickets = Tickets(bytes(32), 600)
    ticket = tickets.make(b"value", "one")
    assert tickets.read(ticket, "one") == b"value"
    assert tickets.read(ticket, "other") is None
    for wrong in ("", "v1.", "v1.\u00e4", ticket[:-4], Tickets(bytes(32), 0).make(b"value", "one")):
        assert tickets.read(wrong, "one") is None


# --- the provider ---------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("changes", "problem"),
    [
        ({"issuer": "other"}, "reports the issuer 'other'"),
        ({"authorization_endpoint": "javascript:1"}, "not an HTTPS URL"),
        ({"jwks_uri": None}, "Expected `str`"),
        ({"more": "x" * 300_000}, "more than 262,144 bytes"),
    ],
)
def test_a_provider_with_wrong_metadata_is_not_used(changes, problem):
    async def run():
        async def answer(request):
            names = ("issuer", "authorization_endpoint", "token_endpoint", "jwks_uri")
            return web.json_response(dict.fromkeys(names, f"http://{request.host}") | changes)

        runner = web.ServerRunner(web.Server(answer))
        await runner.setup()
        try:
            await web.TCPSite(runner, "127.0.0.1", 0).start()
            settings = LoginSettings(provider_issuer=f"http://127.0.0.1:{runner.addresses[0][1]}")
            await Provider(settings).authorization_url(Flow.new(""))
        finally:
            await runner.cleanup()

    with pytest.raises(Unavailable, match=problem):
        asyncio.run(run())


# --- settings -------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ('login.provider_issuer = "http://id.example.com"', "is not a URL with https://"),
        ('login.provider_issuer = "https://id.example.com"', "provider_client_id: is needed"),
        ('login.second_factor_roles = ["admin"]', "'admin' is not one of \"operator\""),
        ("login.second_factor_above_equity = 0", "risk.enabled = true"),
        ('login.page_urls = ["https://a.example.com/x"]', "https://HOST"),
        ('rate_classes = [{name="a", roles=["risk"]}, {name="b", roles=["risk"]}]', "only one may"),
        ('rate_classes = [{name="a"}, {name="a"}]', "rate_classes"),
    ],
)
def test_a_wrong_setting_is_refused(text, problem):
    with pytest.raises(ConfigError, match=problem):
        parse(tomllib.loads(text))


def test_the_settings_are_written_as_they_were_read():
    text = """risk.enabled = true
        login = {second_factor_roles = ["operator"], second_factor_above_equity = "1000.50"}
        rate_classes = [{name = "slow", roles = ["viewer"], burst = 2}]"""
    config = parse(tomllib.loads(text))
    again = parse(tomllib.loads(default_text(config=config)))
    assert (again.login, again.rate_classes) == (config.login, config.rate_classes)
