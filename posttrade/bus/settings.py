"""Where the bridge publishes, and how it logs in. exchange/config/kafka.py explains each field."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

from replicated_exchange.cluster.server.tls import is_open_to_others
from replicated_exchange.posttrade.consumer import Unavailable


class BusSettings(NamedTuple):
    """The keys of [kafka]."""

    brokers: tuple[str, ...]
    topic_prefix: str = "exchange"
    partitions: int = 6
    replication_factor: int = 0
    first_event: int = 0
    tls: bool = False
    authority: Path | None = None
    certificate: Path | None = None
    private_key: Path | None = None
    sasl: str = ""
    user: str = ""
    password_file: Path | None = None

    def client_options(self) -> dict[str, str | int | bool]:
        """The options of librdkafka that all clients share. The files are read at each call, so a
        new password needs no restart. Raises Unavailable."""
        transport = "SSL" if self.tls else "PLAINTEXT"
        options: dict[str, str | int | bool] = {
            "bootstrap.servers": ",".join(self.brokers),
            "client.id": f"{self.topic_prefix}.bridge",
            "security.protocol": f"SASL_{transport}" if self.sasl else transport,
            "enable.metrics.push": False,
            "allow.auto.create.topics": False,
            "reconnect.backoff.max.ms": 500,
            "log_level": 0,  # errors reach the log as the problem of the consumer
        }
        if self.authority:
            options["ssl.ca.pem"] = _read("authority", self.authority)
        if self.certificate and self.private_key:
            options["ssl.certificate.pem"] = _read("certificate", self.certificate)
            options["ssl.key.pem"] = _read("private_key", self.private_key, is_secret=True)
        if self.sasl and self.password_file:
            password = _read("password_file", self.password_file, is_secret=True).rstrip("\r\n")
            options |= {"sasl.mechanism": self.sasl.upper(), "sasl.username": self.user}
            options["sasl.password"] = password
        return options


def _read(key: str, path: Path, is_secret: bool = False) -> str:
    try:
        if is_secret and is_open_to_others(path):
            raise Unavailable(f"other users can read {path} (kafka.{key}): chmod 600 it")
        return path.read_text(encoding="utf-8")
    except (OSError, UnicodeError) as error:
        why = error.strerror if isinstance(error, OSError) else "it is not text"
        raise Unavailable(f"{path} cannot be read ({why}): correct it or kafka.{key}") from None
