"""The versions of FIX that a session can be configured for are those that it can speak."""

from __future__ import annotations

from replicated_exchange.gateway.fix.application.dialects import DIALECTS
from replicated_exchange.gateway.fix.session_layer.settings import FixVersion
from replicated_exchange.protocols.fix_dictionary import VERSIONS


def test_configuration_dictionaries_and_dialects_name_the_same_versions():
    assert [version.value for version in FixVersion] == list(VERSIONS) == list(DIALECTS)
