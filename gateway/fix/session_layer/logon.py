"""The acceptor's checks of a Logon. Source: FIX 4.4, volume 2."""

from __future__ import annotations

import hmac

from replicated_exchange.gateway.fix.session_layer.masking import without_secrets
from replicated_exchange.gateway.fix.session_layer.session import inaccurate
from replicated_exchange.gateway.fix.session_layer.settings import (
    FixGatewaySettings,
    FixSessionSettings,
)
from replicated_exchange.protocols.fix import NS_PER_SECOND, FixMessage, parse_utc_timestamp
from replicated_exchange.protocols.fix_dictionary import FIX42, VERSIONS
from replicated_exchange.protocols.fix_tolerance import CustomTags
from replicated_exchange.protocols.fix_validation import FixDictionary, printable

_SUPPORTED = (
    "FIX.4.2, FIX.4.4, or FIXT.1.1 with DefaultApplVerID(1137) 7, 8 or 9 (FIX 5.0, SP1 or SP2)"
)
_WITHOUT_PASSWORD = ("FIX.4.0", "FIX.4.1", FIX42.begin_string)


def _dictionary_of(logon: FixMessage) -> FixDictionary | None:
    for each in VERSIONS.values():
        if each.begin_string == logon.begin_string and each.appl_ver_id in ("", logon.get(1137)):
            return each
    return None


def version_of(logon: FixMessage) -> str:
    """The FIX version of a Logon without a problem."""
    dictionary = _dictionary_of(logon)
    assert dictionary is not None, f"{logon.begin_string} is not supported"
    return dictionary.name


def password_of(logon: FixMessage) -> str | None:
    """Password(554); up to FIX 4.2, which has none, RawData(96)."""
    return logon.get(96 if logon.begin_string in _WITHOUT_PASSWORD else 554)


def logon_problem(
    logon: FixMessage, client: FixSessionSettings, gateway: FixGatewaySettings, now_ns: int
) -> str | None:
    """The first reason why a Logon cannot be accepted, for Text(58)."""
    get = logon.get
    dictionary, appl_ver_id = _dictionary_of(logon), get(1137)
    if dictionary is None:
        found = f"BeginString(8) {printable(logon.begin_string)}"
        if appl_ver_id is not None:
            found += f" with DefaultApplVerID(1137) {printable(appl_ver_id)}"
        return without_secrets(f"{found} is not supported; use {_SUPPORTED}", logon)
    reject = CustomTags.of(client.custom_tags).validate(dictionary, logon)
    if reject is not None:
        return without_secrets(reject.text, logon)
    tolerance_ns = gateway.sending_time_tolerance_s * NS_PER_SECOND
    sent_ns = parse_utc_timestamp(get(52) or "")
    if sent_ns is None or abs(now_ns - sent_ns) > tolerance_ns:
        return inaccurate(logon, tolerance_ns, now_ns)
    is_test = get(464)
    if is_test is not None and (is_test == "Y") != gateway.test_exchange:
        kind = "for tests" if gateway.test_exchange else "in production"
        return f"TestMessageIndicator(464)={is_test}, but this exchange is {kind}"
    if get(98) != "0":
        return f"EncryptMethod(98) {get(98)} is not supported; use 0 (none)"
    low, high = gateway.heartbeat_min_s, gateway.heartbeat_max_s
    if not low <= int(get(108) or 0) <= high:
        return f"HeartBtInt(108) {get(108)} is not between {low} and {high} seconds"
    if not _are_credentials_right(logon, client):
        if dictionary is FIX42:
            return "RawData(96) is not the password of this CompID"
        return "Username(553) and Password(554) do not match this CompID"
    if get(141) == "Y" and int(get(34) or 0) != 1:
        return f"ResetSeqNumFlag(141)=Y needs MsgSeqNum(34) 1, not {get(34)}"
    if get(141) == "Y" and int(get(789) or 1) != 1:
        return f"ResetSeqNumFlag(141)=Y needs NextExpectedMsgSeqNum(789) 1, not {get(789)}"
    return None


def _are_credentials_right(logon: FixMessage, client: FixSessionSettings) -> bool:
    has_username = logon.begin_string != FIX42.begin_string
    if client.username and has_username and logon.get(553) != client.username:
        return False
    if not client.password:
        return True
    given = password_of(logon) or ""
    return hmac.compare_digest(given.encode(), client.password.encode())
