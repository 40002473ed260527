"""The declaration of [archive] in exchange.toml."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Final

from msgspec import Meta

from replicated_exchange.cluster.settings import Text
from replicated_exchange.exchange.config import keys
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.keys import Kind, matching

BUCKET_URL: Final = Kind(
    matching(r"|s3://[a-z0-9][a-z0-9.-]{1,61}[a-z0-9](/[A-Za-z0-9._-]+)*/?"),
    's3://BUCKET or s3://BUCKET/PREFIX, or ""',
    '"s3://records/exchange"',
)
_ENDPOINT: Final = Kind(
    matching(r"|https?://[A-Za-z0-9.-]+(:[0-9]{1,5})?/?"),
    'http:// or https:// with a host and an optional port, or ""',
    '"https://s3.example.com:9000"',
)
_REGION: Final = Kind(matching(r"[a-z0-9]+(-[a-z0-9]+)*"), "the name of a region", '"eu-west-1"')
_CREDENTIALS: Final = keys.choice({"key": "key", "aws": "aws"})
_LOCK: Final = keys.choice({"compliance": "COMPLIANCE", "governance": "GOVERNANCE", "none": ""})
FLUSH_S = 20.0
"""The longest flush at a stop. systemd and the containers kill the process after 30 s."""


@dataclass(frozen=True, slots=True)
class ArchiveSection:
    """The [archive](../records/archive.md), which the post-trade process writes. With `folder` or
    `s3`, the nodes delete nothing that is not yet archived. The nodes need this table too."""

    folder: Path | None = None
    """The folder of the archive, outside the data folder; "": none."""
    s3: Annotated[str, BUCKET_URL] = ""
    """The bucket of the archive, in place of a folder; "": none."""
    s3_endpoint: Annotated[str, _ENDPOINT] = ""
    """The server of the bucket; "": Amazon S3."""
    s3_region: Annotated[str, _REGION] = "us-east-1"
    """The region of the bucket."""
    s3_credentials: Annotated[str, _CREDENTIALS] = "key"
    """The source of the credentials: key (the next two settings), aws (the role of the machine or
    pod, or another source in the default chain of AWS)."""
    s3_access_key: Annotated[str, Text(128, "exchange", may_be_empty=True)] = ""
    """The id of the access key."""
    s3_secret_key_file: Path | None = None
    """File with its secret key."""
    s3_authority: Path | None = None
    """PEM certificate of the certificate authority that has signed the server's certificate; "":
    the public authorities."""
    s3_lock: Annotated[str, _LOCK] = "COMPLIANCE"
    """The object lock: compliance (nobody can delete an object before its term ends), governance
    (users with a special permission can), none (the bucket has no lock)."""
    retention_days: Annotated[int, Meta(ge=1, le=36_525)] = 2_557
    """How long each segment must be kept; the default is seven years. The exchange deletes no
    segment."""
    key: Path | None = None
    """Key file from `exchange config backup-key` that encrypts the segments; "": no encryption.
    Writing needs only the public key."""
    part_bytes: Annotated[int, Meta(ge=1 << 12, le=4 << 30)] = 256 << 20
    """A segment of a day is archived when its events have this size before compression."""
    part_after_s: Annotated[int, Meta(ge=1, le=86_400)] = 21_600
    """A segment of a day is archived when its first event is this old."""
    warn_after_s: Annotated[int, Meta(ge=3, le=86_400)] = 600
    """The nodes warn when the archive has not reported to them for this long."""

    @property
    def is_configured(self) -> bool:
        return bool(self.folder or self.s3)


def check_archive(archive: ArchiveSection, has_process: bool) -> None:
    """Raise ConfigError for keys that contradict each other."""
    if archive.folder and archive.s3:
        raise ConfigError(
            "archive.s3", "set either archive.folder or archive.s3, not both", 's3 = ""'
        )
    if archive.s3:
        check_bucket_keys(archive)
    if archive.is_configured and not has_process:
        problem = "the archive needs the post-trade process, or the nodes would keep everything"
        raise ConfigError("addresses.posttrade", problem, '"127.0.0.1:8095"')


def check_bucket_keys(archive: ArchiveSection) -> Path | None:
    """Return the file of the secret key, or None for the credentials of AWS. Raises ConfigError
    unless there is exactly one source."""
    if archive.s3_credentials == "aws":
        if archive.s3_access_key or archive.s3_secret_key_file:
            problem = '"aws" takes no s3_access_key and no s3_secret_key_file: remove them'
            raise ConfigError("archive.s3_credentials", problem, '"key"')
        return None
    if not archive.s3_access_key:
        problem = 'is required with archive.s3, unless archive.s3_credentials is "aws"'
        raise ConfigError("archive.s3_access_key", problem, '"exchange"')
    if archive.s3_secret_key_file is None:
        raise ConfigError(
            "archive.s3_secret_key_file", "is required with archive.s3", '"s3.secret"'
        )
    return archive.s3_secret_key_file
