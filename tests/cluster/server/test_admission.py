"""Who may log in: what a hash is, where clients come from, and who waits after wrong passwords."""

from __future__ import annotations

import ipaddress
from functools import cache

import pytest

from replicated_exchange.cluster.server.admission.addresses import may_come_from, origin
from replicated_exchange.cluster.server.admission.delays import FIRST_DELAY_S, MAX_REMEMBERED
from replicated_exchange.cluster.server.admission.password_checks import (
    AT_ONCE,
    MAX_CHECKS,
    MAX_CHECKS_PER_NAME,
    MEMORY_S,
    RIGHT,
    TOO_MANY,
    WRONG,
    PasswordChecks,
)
from replicated_exchange.cluster.server.admission.passwords import (
    NOBODYS_HASH,
    PasswordHash,
    hash_password,
)
from replicated_exchange.protocols.fix import NS_PER_SECOND

RFC_7914 = (
    "scrypt$16384$8$1$536f6469756d43686c6f72696465$"
    "7023bdcb3afd7348461c06cd81fd38ebfda8fbba904f8e3ea9b543f6545da1f2"
)
CHEAP = "scrypt$16$1$1$000102030405060708090a0b0c0d0e0f$" + "00" * 32


def test_a_hash_is_the_one_of_the_rfc() -> None:
    stored = PasswordHash.parse(RFC_7914)
    assert stored.fits("pleaseletmein")
    assert not stored.fits("pleaseletmeout")
    assert str(stored) == RFC_7914


@pytest.mark.slow
def test_a_password_has_another_hash_each_time_and_fits_them_all() -> None:
    first, second = hash_password("secret"), hash_password("secret")
    assert first != second
    for stored in (first, second):
        read_again = PasswordHash.parse(str(stored))
        assert read_again == stored
        assert read_again.fits("secret")
        assert not read_again.fits("Secret")
        assert not read_again.fits("")


@pytest.mark.parametrize("password", ["", "x" * 129, "secr\u00e9t", "two\nlines", "a\x01b"])
def test_a_password_that_no_engine_could_send_is_refused(password: str) -> None:
    with pytest.raises(ValueError, match="a password"):
        hash_password(password)


@pytest.mark.parametrize(
    "text",
    [
        "", "secret", CHEAP + "00", CHEAP[:-2], CHEAP + "$1",
        CHEAP.replace("scrypt", "bcrypt"),
        CHEAP.replace("$16$", "$15$"), CHEAP.replace("$16$", "$0$"), CHEAP.replace("$16$", "$-16$"),
        CHEAP.replace("$16$1$", "$1048576$8$"), CHEAP.replace("$1$1$", "$1$17$"),
        CHEAP.replace("$1$1$", "$0$1$"), CHEAP.replace("$0001", "$zz01"),
        CHEAP.replace("0001020304050607", "").replace("08090a0b0c0d0e0f", "08"),
    ],
)  # fmt: skip
def test_a_hash_that_is_none_or_would_cost_too_much_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match=r"."):
        PasswordHash.parse(text)


def test_soupbintcp_compares_passwords_without_case_and_blanks() -> None:
    stored = hash_password("Secret ", is_caseless=True)
    read_again = PasswordHash.parse(str(stored))
    assert read_again == stored
    assert all(map(read_again.fits, ("secret", "SECRET    ", " sEcReT")))
    assert not read_again.fits("secre")
    with pytest.raises(ValueError, match="1 to 10 characters"):
        hash_password("eleven-long", is_caseless=True)


@pytest.mark.parametrize(
    ("allowed", "peer", "verdict"),
    [
        ([], "192.0.2.7:5000", True),
        ([], "unknown", True),
        (["10.0.0.0/8"], "10.255.0.1:5000", True),
        (["10.0.0.0/8"], "11.0.0.1:5000", False),
        (["10.0.0.0/8", "192.0.2.7/32"], "192.0.2.7:5000", True),
        (["10.0.0.0/8"], "::ffff:10.0.0.1:5000", True),
        (["10.0.0.0/8"], "::1:5000", False),
        (["::1/128"], "::1:5000", True),
        (["::1/128"], "127.0.0.1:5000", False),
        (["0.0.0.0/0"], "unknown", False),
    ],
)
def test_an_address_is_in_one_of_the_networks(allowed: list[str], peer: str, verdict: bool) -> None:
    assert may_come_from(tuple(map(ipaddress.ip_network, allowed)), peer) is verdict


def test_one_customer_is_one_origin_however_many_addresses_it_has() -> None:
    assert origin("192.0.2.7:5000") == origin("::ffff:192.0.2.7:6000") == "192.0.2.7"
    assert origin("192.0.2.7:5000") != origin("192.0.2.8:5000")
    assert origin("2001:db8:1:2::1:5000") == origin("2001:db8:1:2:ffff::9:5000")
    assert origin("2001:db8:1:2::1:5000") != origin("2001:db8:1:3::1:5000")


PASSWORDS = {"MEMBER": "right", "OTHER": "theirs"}
HERE, THERE = "192.0.2.1:5000", "198.51.100.1:5000"


@cache
def hash_of(password: str) -> PasswordHash:
    """Its hash, made once."""
    return hash_password(password)


class Gate:
    """PasswordChecks in virtual time, with threads that need none of it."""

    def __init__(self) -> None:
        self.now_ns = 10**18
        self.running = []
        self.checks = PasswordChecks(
            lambda: self.now_ns, lambda work, done: self.running.append((work, done))
        )
        self.clients = 0

    def log_in(self, name: str, password: str, peer: str = HERE) -> list[str]:
        """What it is told, when it is told."""
        heard: list[str] = []
        self.clients += 1
        stored = PASSWORDS.get(name)
        self.checks.start(self.clients, name, peer, stored, password, heard.append)
        return heard

    def knows(self, name: str, password: str, peer: str = HERE) -> bool:
        return self.checks.knows(name, peer, hash_of(PASSWORDS[name]), password)

    def finish(self) -> None:
        """Let the threads do what they have."""
        while self.running:
            work, done = self.running.pop(0)
            done(work())

    def answer_after_s(self, name: str, password: str, peer: str = HERE) -> tuple[str, float]:
        """The answer to a login, and how long it took."""
        heard, started_ns = self.log_in(name, password, peer), self.now_ns
        self.finish()
        while not heard:
            self.now_ns += NS_PER_SECOND // 10
            self.checks.on_time()
            self.finish()
        return heard[0], (self.now_ns - started_ns) / NS_PER_SECOND


@pytest.fixture
def gate(monkeypatch: pytest.MonkeyPatch) -> Gate:
    """Nobody's hash costs nothing here."""
    cheap = NOBODYS_HASH._replace(n=2)
    monkeypatch.setattr(
        "replicated_exchange.cluster.server.admission.password_checks.NOBODYS_HASH", cheap
    )
    return Gate()


@pytest.mark.parametrize("name", ["MEMBER", "NOBODY"])
def test_each_wrong_password_takes_longer_than_the_one_before(gate: Gate, name: str) -> None:
    answers = [gate.answer_after_s(name, f"guess {number}") for number in range(10)]
    assert {verdict for verdict, _ in answers} == {WRONG}
    delays = [round(after_s / FIRST_DELAY_S) for _, after_s in answers]
    assert delays == [0, 0, 0, 1, 2, 4, 8, 16, 16, 16]


def test_a_client_that_tries_again_while_it_waits_costs_one_check(gate: Gate) -> None:
    ahead = [gate.log_in("NOBODY", "guess", f"10.9.9.{host}:1") for host in (1, 2)]
    first, again = (gate.log_in("MEMBER", PASSWORDS["MEMBER"]) for _ in range(2))
    for place in (0, 1):  # the first guess ends, and then the check that took its thread
        work, done = gate.running.pop(place)
        done(work())
    assert (ahead, first, again) == ([[WRONG], []], [RIGHT], [RIGHT])
    assert len(gate.running) == 1


def test_a_day_of_guessing_from_one_address_is_a_few_thousand_passwords(gate: Gate) -> None:
    began_ns, guesses = gate.now_ns, 0
    while gate.now_ns < began_ns + 3_600 * NS_PER_SECOND:
        gate.answer_after_s(f"NAME{guesses % 50}", "guess")
        guesses += 1
    assert 100 < guesses < 1_000


def test_a_member_elsewhere_does_not_notice_who_guesses(gate: Gate) -> None:
    for number in range(50):
        gate.answer_after_s("MEMBER", f"guess {number}")
    assert gate.answer_after_s("MEMBER", "right", THERE) == (RIGHT, 0)


def test_nor_does_one_who_was_let_in_from_the_same_address_before(gate: Gate) -> None:
    heard: list[str] = []
    gate.checks.start("first", "MEMBER", HERE, hash_of("right"), "right", heard.append)
    gate.finish()
    assert heard == [RIGHT]
    for number in range(50):
        gate.answer_after_s("MEMBER", f"guess {number}")
    assert gate.knows("MEMBER", "right", HERE)
    assert not gate.knows("MEMBER", "guess 1", HERE)
    assert not gate.knows("OTHER", "right", HERE)
    assert not gate.knows("MEMBER", "right", THERE), "what is known there is no use here"
    assert not gate.checks.knows("MEMBER", HERE, hash_of("changed"), "right")
    gate.now_ns += MEMORY_S * NS_PER_SECOND
    assert not gate.knows("MEMBER", "right", HERE)


def test_a_password_in_clear_is_compared_at_once_until_somebody_guesses(gate: Gate) -> None:
    checks = gate.checks
    assert checks.knows("MEMBER", HERE, "right", "right")
    assert not checks.knows("OTHER", HERE, "theirs", "guess")
    for number in range(4):
        gate.log_in("OTHER", f"guess {number}")
        gate.finish()
    assert not checks.knows("OTHER", HERE, "theirs", "theirs"), "its check has to wait"
    assert checks.knows("OTHER", THERE, "theirs", "theirs")
    assert checks.knows("MEMBER", HERE, "right", "right")


def test_any_number_of_clients_with_passwords_in_clear_may_log_in_at_once(gate: Gate) -> None:
    names = [f"NAME{number}" for number in range(2 * MAX_CHECKS)]
    assert all(gate.checks.knows(name, HERE, "right", "right") for name in names)


def test_guesses_at_once_are_not_compared_at_once(gate: Gate) -> None:
    for _ in range(MAX_CHECKS_PER_NAME):
        gate.log_in("OTHER", "guess")
    assert not gate.checks.knows("OTHER", HERE, "theirs", "theirs")


def test_a_right_password_ends_the_delays_of_its_name(gate: Gate) -> None:
    for number in range(6):
        gate.answer_after_s("MEMBER", f"typing error {number}")
    assert gate.answer_after_s("MEMBER", "right")[1] > 0
    assert gate.answer_after_s("MEMBER", "another error") == (WRONG, 0)


def test_a_clock_that_is_set_back_delays_nobody(gate: Gate) -> None:
    for number in range(10):
        gate.answer_after_s("MEMBER", f"guess {number}")
    gate.now_ns -= 3_600 * NS_PER_SECOND
    assert gate.answer_after_s("MEMBER", "right") == (RIGHT, 0)


def test_one_address_cannot_take_the_room_of_the_others(gate: Gate) -> None:
    guesses = [gate.log_in(f"NAME{number}", "guess") for number in range(MAX_CHECKS + 50)]
    assert gate.checks.under_way == MAX_CHECKS
    assert sum(heard == [TOO_MANY] for heard in guesses) == 50
    member = gate.log_in("MEMBER", "right", THERE)
    assert gate.checks.under_way == MAX_CHECKS
    assert guesses[MAX_CHECKS - 1] == [TOO_MANY], "the latest of the address with the most"
    gate.finish()
    assert member == [RIGHT]


def test_addresses_take_turns(gate: Gate) -> None:
    for number in range(10):
        gate.log_in(f"NAME{number}", "guess")
    member = gate.log_in("MEMBER", "right", THERE)
    assert len(gate.running) == AT_ONCE
    for place in (0, 0, -1):  # those that run, and what starts in the place of the second
        gate.now_ns += 1
        work, done = gate.running.pop(place)
        done(work())
    assert member == [RIGHT]


def test_new_addresses_do_not_push_in(gate: Gate) -> None:
    assert gate.answer_after_s("MEMBER", "wrong") == (WRONG, 0)  # so this address is known
    for number in range(AT_ONCE):
        gate.log_in("OTHER", "guess", f"10.0.0.{number}:5000")
    gate.now_ns += 1
    member = gate.log_in("MEMBER", "right")
    for number in range(10):
        gate.now_ns += 1
        gate.log_in("OTHER", "guess", f"10.0.1.{number}:5000")
    for place in (0, -1):  # one that runs, and what starts in its place
        work, done = gate.running.pop(place)
        done(work())
    assert member == [RIGHT]


def test_a_name_has_two_checks_at_a_time_from_one_address(gate: Gate) -> None:
    waiting = [gate.log_in("MEMBER", "guess") for _ in range(MAX_CHECKS_PER_NAME)]
    assert gate.log_in("MEMBER", "guess") == [TOO_MANY]
    assert gate.log_in("OTHER", "theirs") == []
    gate.finish()
    assert waiting == [[WRONG]] * MAX_CHECKS_PER_NAME


def test_a_client_that_is_gone_hears_nothing_and_makes_room(gate: Gate) -> None:
    heard = gate.log_in("MEMBER", "guess")
    gate.checks.forget(gate.clients)
    assert gate.checks.under_way == 0
    gate.finish()
    assert heard == []


def test_strangers_do_not_fill_the_memory(gate: Gate) -> None:
    for number in range(MAX_REMEMBERED + 10):
        gate.now_ns += 10 * NS_PER_SECOND
        gate.log_in("x" * 5_000 + str(number), "guess", f"10.{number >> 8}.{number & 255}.1:5000")
        gate.finish()
    for delays in (gate.checks._of_names, gate.checks._of_addresses):
        assert len(delays._wrong) <= MAX_REMEMBERED
    assert max(len(name) for name, _ in gate.checks._of_names._wrong) < 100
