"""The passwords that a person may choose."""

import pytest

from replicated_exchange.gateway.login.weak_passwords import weakness

NAMES = "c7k2m9xq4p", "Ann.Miller@uni.example"


@pytest.mark.parametrize(
    "password",
    [
        *("12345678", "987654321098", "24121999", "aaaaaaaa", "abc1abc1", " " * 8, "qwertyuiop"),
        *("Qwerty123!", "abcd1234", "1q2w3e4r", "Password1!", "P@ssw0rd", "passwordpassword"),
        *("C7K2M9XQ4P", "ann.miller99", "ann.miller@uni.example"),
    ],
)
def test_a_password_that_is_tried_first_is_refused(password):
    assert weakness(password, NAMES)


@pytest.mark.parametrize(
    "password",
    ["Passwört123", "correct horse", "青い空と白い雲の下", "738204619553", "ann.miller buys low"],
)
def test_no_kind_of_character_is_required(password):
    assert weakness(password, NAMES) == ""
