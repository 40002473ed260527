"""What the tests of the validator share."""

from __future__ import annotations

from collections.abc import Iterable

from replicated_exchange.marketdata.tools.validator import Finding, StreamValidator
from replicated_exchange.protocols import itch50
from replicated_exchange.protocols.itch50_messages import Message


def findings_of(messages: Iterable[Message | bytes], *, numbered: bool = True) -> list[Finding]:
    """Everything that is found in a whole stream."""
    validator = StreamValidator()
    found = []
    for number, message in enumerate(messages, 1):
        data = message if isinstance(message, bytes) else itch50.encode(message)
        found += validator.receive(number if numbered else None, data)
    found += validator.finish()
    assert validator.summary()["findings"] == len(found)
    return found
