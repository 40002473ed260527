"""The declaration of [kafka] in exchange.toml."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Any, Final

from msgspec import Meta

from replicated_exchange.exchange.config import keys
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.keys import Kind, list_of, matching

_MECHANISMS: Final = ("", "plain", "scram-sha-256", "scram-sha-512")


def _read_broker(value: Any) -> str:
    """A text and not an Address, because base_port moves only the exchange's own ports."""
    broker: str = matching(r"(\[[0-9A-Fa-f:.]+\]|[\w.-]+):[0-9]{1,5}")(value)
    if not 1 <= int(broker.rpartition(":")[2]) <= keys.HIGHEST_PORT:
        raise ValueError
    return broker


_BROKERS: Final = Kind(list_of(_read_broker), "host:port, in a list", '["kafka1:9092"]')
_PREFIX: Final = Kind(
    matching(r"[A-Za-z0-9][\w.-]{0,199}"), "1..200 ASCII letters, digits and '._-'", '"exchange"'
)
_USER: Final = Kind(matching(r"[^\x00-\x1f]*"), "a name", '"exchange"')


@dataclass(frozen=True, slots=True)
class Kafka:
    """The [bridge to Kafka](../connect/kafka.md#publish-to-kafka) in the post-trade process."""

    brokers: Annotated[tuple[str, ...], _BROKERS] = ()
    """Bootstrap brokers of the Kafka cluster; []: no bridge. base_port is not added."""
    topic_prefix: Annotated[str, _PREFIX] = "exchange"
    """The topics are PREFIX.orders, .trades, .ticks, .dead-letters and .position."""
    partitions: Annotated[int, Meta(ge=1, le=1_000)] = 6
    """Number of partitions with which the bridge creates the topics of orders, trades and ticks."""
    replication_factor: Annotated[int, Meta(ge=0, le=100, examples=[3])] = 0
    """Replication factor with which the bridge creates a topic; 0: the default of the brokers,
    but one copy on each of up to three brokers if that default is 1."""
    first_event: Annotated[int, Meta(ge=0, le=2**53, examples=[1_000])] = 0
    """The bridge publishes no event before this one; 0: it starts with the oldest."""
    tls: bool = False
    """true: connect with TLS, and check the certificates and names of the brokers."""
    authority: Path | None = None
    """Certificates of the brokers' certificate authority, in PEM; "": those of the system."""
    certificate: Path | None = None
    """Certificate of the bridge in PEM, for brokers that ask for one."""
    private_key: Path | None = None
    """Its key in PEM, without a password."""
    sasl: Annotated[str, keys.choice({name: name for name in _MECHANISMS})] = ""
    """The SASL mechanism; "": none."""
    user: Annotated[str, _USER] = ""
    """The SASL user name."""
    password_file: Path | None = None
    """File with its password."""


def check_kafka(kafka: Kafka, has_post_trade: bool) -> None:
    """Raise ConfigError if keys contradict each other."""
    if not kafka.brokers:
        return
    if not has_post_trade:
        problem = "[kafka] needs the post-trade process, which has no address"
        raise ConfigError("addresses.posttrade", problem, '"127.0.0.1:8095"')
    if (kafka.authority or kafka.certificate) and not kafka.tls:
        raise ConfigError("kafka.tls", "it is false, so the certificates would not be used", "true")
    for examples in (
        {"certificate": '"tls/kafka.pem"', "private_key": '"tls/kafka.key"'},
        {"sasl": '"scram-sha-512"', "user": '"exchange"', "password_file": '"kafka-password"'},
    ):
        stated = [key for key in examples if getattr(kafka, key)]
        missing = [key for key in examples if key not in stated]
        if stated and missing:
            problem = f"it is missing, and kafka.{stated[0]} needs it"
            raise ConfigError(f"kafka.{missing[0]}", problem, examples[missing[0]])
