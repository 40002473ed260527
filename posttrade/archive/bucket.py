"""A Storage in an S3 bucket with object lock, through boto3.

A lock protects a version, not a name: anybody who may write can add a newer version or a delete
marker. So the first version of each key is the archive's, and every read names a version.
"""

from __future__ import annotations

import base64
import hashlib
import shutil
import tempfile
from collections import Counter
from collections.abc import Iterator
from contextlib import closing, contextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final, NamedTuple

from replicated_exchange.cluster.machine import disk_steps, system
from replicated_exchange.cluster.machine.extras import missing_extra
from replicated_exchange.cluster.server.plain_text import plain
from replicated_exchange.posttrade.archive.storage import Conflict, missing, sha256_of
from replicated_exchange.posttrade.consumer import OutOfReach, Unavailable

_MISSING: Final = ("NoSuchKey", "NoSuchVersion")
_TAKEN: Final = "PreconditionFailed"
_CONNECTIONS: Final = 16


class BucketSettings(NamedTuple):
    """`url` is s3://BUCKET/PREFIX. `lock` is COMPLIANCE, GOVERNANCE or "". Without a
    `secret_key_file`, boto3 looks for credentials, such as those of the machine's role."""

    url: str
    endpoint: str
    region: str
    access_key: str
    secret_key_file: Path | None
    authority: Path | None
    lock: str
    attempts: int
    """Of each request. The pauses are random, and at most 1, 2, 4, ... seconds."""


class Bucket:
    """Takes the endpoint from its settings only. Downloads pass through `scratch`; None is the
    system's folder for temporary files. The constructor raises OutOfReach."""

    def __init__(self, settings: BucketSettings, scratch: Path | None = None) -> None:
        try:
            import boto3  # noqa: PLC0415
            import urllib3  # noqa: PLC0415
            from botocore import config, exceptions, session  # noqa: PLC0415
        except ImportError as error:
            raise OutOfReach(missing_extra("an archive in S3", "s3")) from error
        self.location = settings.url
        self._name, _, prefix = settings.url.removeprefix("s3://").partition("/")
        self._prefix = f"{prefix.strip('/')}/".lstrip("/")
        self._lock, self._scratch, self._errors = settings.lock, scratch, exceptions
        self._attempts = settings.attempts
        self._of_network = exceptions.BotoCoreError, urllib3.exceptions.HTTPError
        self._firsts: dict[str, str] = {}
        """The first version of each key that a listing has shown."""
        options = config.Config(
            connect_timeout=5,
            read_timeout=60,
            retries={"mode": "standard", "total_max_attempts": settings.attempts},
            max_pool_connections=_CONNECTIONS,
            defaults_mode="legacy",  # "auto" would ask the machine's metadata service
            ignore_configured_endpoint_urls=True,
            request_checksum_calculation="when_required",
            response_checksum_validation="when_required",
            s3={"addressing_style": "path" if settings.endpoint else "virtual"},
        )
        with self._requests():
            core = session.Session()
            core.set_config_variable("metadata_service_num_attempts", settings.attempts)
            core.set_config_variable("region", settings.region)  # also of STS, for a pod's role
            if settings.secret_key_file is not None:
                core.set_credentials(settings.access_key, _read_secret(settings.secret_key_file))
            self._client = boto3.session.Session(botocore_session=core).client(
                "s3",
                endpoint_url=settings.endpoint or None,
                verify=str(settings.authority) if settings.authority else None,
                config=options,
            )

    @contextmanager
    def _requests(self, key: str = "") -> Iterator[None]:
        try:
            yield
        except self._errors.ClientError as error:
            code, text = (error.response["Error"].get(name, "") for name in ("Code", "Message"))
            if code in _MISSING:
                raise missing(self.location, key) from error
            if code == _TAKEN:
                raise Unavailable(f"{key} has just appeared in {self.location}") from error
            raise OutOfReach(
                f"{self.location} refuses a request with {plain(f'{code}: {text}').rstrip('.')}. "
                "Check the bucket, its free space and the credentials in [archive]"
            ) from error
        except (
            self._errors.NoCredentialsError,
            self._errors.CredentialRetrievalError,
            RuntimeError,  # botocore has renewed the credentials, and they have expired, too
        ) as error:
            raise OutOfReach(
                f"AWS gives no credentials for {self.location} ({plain(str(error))}): give this "
                'machine or pod a role, or set archive.s3_credentials = "key"'
            ) from error
        except self._of_network as error:
            raise OutOfReach(
                f"{self.location} cannot be reached ({type(error).__name__}): check the server, "
                "archive.s3_endpoint and archive.s3_authority"
            ) from error

    def prepare(self) -> None:
        if not self._lock:
            return
        with self._requests():
            try:
                self._client.get_object_lock_configuration(Bucket=self._name)
            except self._errors.ClientError as error:
                if error.response["Error"].get("Code") != "ObjectLockConfigurationNotFoundError":
                    raise
                raise Unavailable(
                    f"the bucket {self._name} has no object lock: create a bucket with object "
                    'lock, or set archive.s3_lock = "none"'
                ) from error

    def _pages(self, prefix: str) -> Iterator[dict[str, Any]]:
        with self._requests():
            pages = self._client.get_paginator("list_object_versions")
            yield from pages.paginate(Bucket=self._name, Prefix=self._prefix + prefix)

    def _list(self, prefix: str) -> dict[str, str]:
        """The versions of a key are listed from the newest to the oldest."""
        found = {
            each["Key"].removeprefix(self._prefix): each["VersionId"]
            for page in self._pages(prefix)
            for each in page.get("Versions", ())
        }
        self._firsts.update(found)
        return found

    def keys(self, prefix: str) -> list[str]:
        return sorted(self._list(prefix))

    def add(self, key: str, source: Path, kept_until_s: int) -> str:
        if (version := self._list(key).get(key)) is not None:
            with self.opened(key, version) as there:
                if sha256_of(there) != sha256_of(source):
                    raise Conflict(self.location, key)
            return version
        until = datetime.fromtimestamp(kept_until_s, UTC)
        lock = {"ObjectLockMode": self._lock, "ObjectLockRetainUntilDate": until}
        with source.open("rb") as file, self._requests(key):
            digest = hashlib.file_digest(file, lambda: hashlib.md5(usedforsecurity=False)).digest()
            file.seek(0)
            answer = self._client.put_object(
                Bucket=self._name,
                Key=self._prefix + key,
                Body=file,
                ContentMD5=base64.b64encode(digest).decode(),
                IfNoneMatch="*",
                **(lock if self._lock else {}),
            )
        return str(answer.get("VersionId") or "null")

    @contextmanager
    def opened(self, key: str, version: str = "") -> Iterator[Path]:
        with tempfile.NamedTemporaryFile(dir=self._scratch, suffix=".tmp") as file:
            with disk_steps.open_file(file.fileno()) as content:
                self._download(key, version, content)
            yield Path(file.name)

    def _download(self, key: str, version: str, file: Any) -> None:
        if key not in self._firsts:
            self._list(key)
        if key not in self._firsts:
            raise missing(self.location, key)
        with self._requests(key):
            for attempt in range(1, self._attempts + 1):
                with closing(self._body(key, version)) as body:
                    try:
                        shutil.copyfileobj(body, file)
                        return
                    except self._of_network:  # boto3 repeats nothing after the headers
                        if attempt == self._attempts:
                            raise
                file.seek(0)
                file.truncate()
                system.sleep(system.uniform(0, 2 ** (attempt - 1)))

    def _body(self, key: str, version: str) -> Any:
        """A copy of the archive in another bucket has other versions than its manifests name."""
        place, first = {"Bucket": self._name, "Key": self._prefix + key}, self._firsts[key]
        try:
            return self._client.get_object(**place, VersionId=version or first)["Body"]
        except self._errors.ClientError as error:
            if (
                version in ("", first)
                or error.response["ResponseMetadata"]["HTTPStatusCode"] >= 500
            ):
                raise
            return self._client.get_object(**place, VersionId=first)["Body"]

    def remarks(self) -> Iterator[str]:
        versions: Counter[str] = Counter()
        for page in self._pages(""):
            versions.update(each["Key"] for each in page.get("Versions", ()))
            for each in page.get("DeleteMarkers", ()):
                yield f"{each['Key']} has a delete marker; the archive reads the version behind it"
        for key in (key for key, count in versions.items() if count > 1):
            yield f"{key} has a newer version; the archive reads the first one"


def _read_secret(path: Path) -> str:
    try:
        secret = path.read_text("utf-8-sig", "replace").strip()
    except OSError as error:
        raise OutOfReach(f"archive.s3_secret_key_file: {path}: {error.strerror}") from error
    if not (secret and secret.isprintable()):
        raise OutOfReach(
            f"archive.s3_secret_key_file: {path} must contain only the key, on one line"
        )
    return secret
