"""The signatures of Standard Webhooks, compared with those of its reference library."""

from datetime import UTC, datetime

import pytest
from standardwebhooks import Webhook

from replicated_exchange.protocols.standard_webhooks import (
    TOLERANCE_S,
    is_signed,
    key_of,
    secret_of,
    signed_headers,
)

KEYS = [bytes(range(24)), bytes(range(32)), bytes(range(64))]
BODIES = ["{}", '{"name": "Zoë ☃", "dots": "a.b"}']


@pytest.mark.parametrize("body", BODIES)
def test_the_library_verifies_our_signature_with_each_of_the_secrets(body):
    headers = signed_headers(KEYS, "msg_1", int(datetime.now(UTC).timestamp()), body.encode())
    for key in KEYS:
        Webhook(secret_of(key)).verify(body, headers)


@pytest.mark.parametrize("body", BODIES)
@pytest.mark.parametrize("key", KEYS, ids=len)
def test_we_verify_the_signature_of_the_library_while_it_is_recent(key, body):
    now_s, secret, data = 2_000_000_000, secret_of(key).rstrip("="), body.encode()
    signature = Webhook(secret).sign("msg_1", datetime.fromtimestamp(now_s, UTC), body)
    headers = signed_headers([key_of(secret)], "msg_1", now_s, data)
    assert headers["webhook-signature"] == signature
    headers["webhook-signature"] = f"v1a,AAAA {signature}"
    ages_s = -TOLERANCE_S - 1, -TOLERANCE_S, TOLERANCE_S, TOLERANCE_S + 1
    assert [is_signed(KEYS, headers, data, now_s + age) for age in ages_s] == [0, 1, 1, 0]
    assert not is_signed(KEYS, headers, data + b" ", now_s)
    assert not is_signed(KEYS, headers | {"webhook-id": "msg_2"}, data, now_s)
    assert not is_signed([each for each in KEYS if each != key], headers, data, now_s)


@pytest.mark.parametrize("secret", ["whsec_a b", "whsec_ü", "whsec_A"])
def test_a_secret_that_is_not_base64_is_refused(secret):
    with pytest.raises(ValueError, match=r"(?i)base64|ASCII"):
        key_of(secret)
