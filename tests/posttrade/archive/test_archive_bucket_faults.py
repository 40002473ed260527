"""A real S3 server behind a proxy that fails, after a long outage, and with a machine's role."""

from __future__ import annotations

import contextlib
import http.client
import json
import threading
import time
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from archive_writer import Writer

from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import load
from replicated_exchange.exchange.exit_codes import exit_code_of
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder
from replicated_exchange.exchange.records.archive_location import open_archive
from replicated_exchange.posttrade.archive.draft import upload
from replicated_exchange.posttrade.audit.archive_check import check_segments
from replicated_exchange.posttrade.audit.archived import ArchivedSegment
from replicated_exchange.posttrade.consumer import OutOfReach

DAY_S = 86_400


class Handler(BaseHTTPRequestHandler):
    def log_message(self, *_):
        pass

    def answer(self, status, body, length=None):
        self.send_response(status)
        self.send_header("Content-Length", str(length or len(body)))
        self.end_headers()
        self.wfile.write(body)


class Proxy(Handler):
    """`server.fault` gets each path, and returns a status with a code, "cut" or None."""

    def do_GET(self):
        fault = self.server.fault(self.path)
        self.server.asked.append(self.headers["Authorization"])
        if isinstance(fault, tuple):
            return self.answer(fault[0], f"<Error><Code>{fault[1]}</Code></Error>".encode())
        with contextlib.closing(http.client.HTTPConnection(*self.server.behind)) as link:
            link.request("GET", self.path, headers=dict(self.headers))
            body = (answer := link.getresponse()).read()
        return self.answer(answer.status, body[: len(body) // 2] if fault else body, len(body))


class Metadata(Handler):
    """EC2's metadata service in version 2, with the credentials in `server.role`."""

    def do_PUT(self):
        self.server.asked.append(self.path)
        self.answer(200, b"token")

    def do_GET(self):
        if self.headers["x-aws-ec2-metadata-token"] != "token" or not self.server.role:
            return self.answer(404, b"")
        is_list = self.path.endswith("/security-credentials/")
        return self.answer(200, b"ours" if is_list else json.dumps(self.server.role).encode())


@contextlib.contextmanager
def serving(handler):
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        server.url, server.asked = f"http://127.0.0.1:{server.server_port}", []
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield server
        finally:
            server.shutdown()


@pytest.fixture
def proxy(s3_server, monkeypatch):
    monkeypatch.setattr("botocore.retries.standard.ExponentialBackoff.delay_amount", lambda *_: 0)
    monkeypatch.setattr("replicated_exchange.cluster.machine.system.uniform", lambda *_: 0)
    with serving(Proxy) as server:
        server.behind, server.fault = (s3_server.host, s3_server.port), lambda _: None
        yield server


@pytest.fixture
def metadata(lab, monkeypatch):
    """The only place that lets boto3 ask a metadata service, after it has named this one."""
    with serving(Metadata) as server, monkeypatch.context() as patch:
        server.role, server.keys = None, [lab.server.temporary_keys() for _ in range(5)]
        patch.setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", server.url)
        patch.setenv("no_proxy", "127.0.0.1")
        patch.setenv("AWS_EC2_METADATA_DISABLED", "false")
        yield server


class Lab:
    """A bucket, and exchanges that name it."""

    def __init__(self, server, folder):
        self.server, self.folder, self.name = server, folder, server.new_bucket()
        (folder / "secret").write_text(server.secret_key)
        self.key = {"s3_access_key": server.access_key, "s3_secret_key_file": folder / "secret"}
        self.writer = Writer(folder)
        self.writer.storage = open_archive(load(self.file("writer", server.endpoint))).storage

    def file(self, name, endpoint, **keys):
        keys = {"s3": f"s3://{self.name}", "s3_endpoint": endpoint} | (keys or self.key)
        changes = {f"archive.{key}": f'"{value}"' for key, value in keys.items()}
        changes |= {"archive.folder": '""', "addresses.posttrade": '"127.0.0.1:8095"'}
        return write_exchange_folder(self.folder / name, 10_000, changes)


@pytest.fixture
def lab(s3_server, tmp_path):
    lab = Lab(s3_server, tmp_path)
    lab.writer.times = {"made_s": int(time.time()), "kept_until_s": int(time.time()) + DAY_S}
    return lab


@pytest.mark.parametrize("fault", [(503, "SlowDown"), (500, "InternalError"), "cut"])
def test_verify_repeats_requests_and_calls_no_unreadable_bucket_damaged(lab, proxy, fault, capsys):
    lab.writer.add(1, 10, 0)
    words = ["records", "archive", "verify", "--config", str(lab.file("reader", proxy.url))]
    proxy.fault = lambda _: fault if len(proxy.asked) % 3 < 2 else None
    assert exit_code_of(words) == 0
    for part in ("", "-events-"):
        proxy.fault = lambda path, part=part: fault if part in path else None
        assert exit_code_of(words) == 3
    assert "PROBLEM" not in capsys.readouterr().out

    proxy.fault, client = lambda _: None, lab.server.client()
    client.put_object(Bucket=lab.name, Key="manifests/00000002.json", Body=b"forged")
    assert exit_code_of(words) == 1
    (lab.folder / "secret").write_text("wrong-secret")
    assert exit_code_of(words) == 3


def test_a_bucket_that_fails_during_the_check_of_signatures_is_no_finding():
    def read(*_):
        raise OutOfReach("away")

    for files in (["audit/tree.json"], []):
        with pytest.raises(OutOfReach):
            check_segments([ArchivedSegment("a day", 1, 10, files, read, read)], [])


@pytest.mark.parametrize("outage_s", [3 * DAY_S, DAY_S - 600, -3_600])
def test_a_draft_is_locked_for_its_whole_period_after_an_outage(lab, outage_s):
    """The last outage is a clock that was set back."""
    now_s, writer, client = int(time.time()), lab.writer, lab.server.client()
    writer.times = {"made_s": now_s - outage_s, "kept_until_s": now_s - outage_s + DAY_S}
    draft = writer.draft(1, 10, 0)
    part = upload(writer.drafts, draft, writer.storage)
    assert upload(writer.drafts, draft, writer.storage) == part
    for key in writer.storage.keys(""):
        until = client.head_object(Bucket=lab.name, Key=key)["ObjectLockRetainUntilDate"]
        assert 0 <= until.timestamp() - max(now_s + DAY_S, part.kept_until_s) < 3_600


def role(metadata, minutes):
    keys, end = metadata.keys.pop(), datetime.now(UTC) + timedelta(minutes=minutes)
    return keys | {"Token": keys["SessionToken"], "Expiration": f"{end:%Y-%m-%dT%H:%M:%SZ}"}


def test_the_role_of_the_machine_is_used_only_on_request_and_is_renewed(lab, proxy, metadata):
    lab.writer.add(1, 10, 0)
    assert open_archive(load(lab.file("key", proxy.url))).numbers() == [1]
    with pytest.raises(ConfigError, match="s3_access_key"):
        load(lab.file("neither", proxy.url, s3_credentials="key"))
    with pytest.raises(ConfigError, match="remove them"):
        load(lab.file("both", proxy.url, s3_credentials="aws", **lab.key))
    assert metadata.asked == []

    config = load(lab.file("role", proxy.url, s3_credentials="aws"))
    with pytest.raises(OutOfReach, match="give this machine or pod a role"):
        open_archive(config).numbers()
    metadata.role = role(metadata, 5)  # so near its end that each request renews it
    archive = open_archive(config)
    for _ in range(2):
        assert archive.numbers() == [1]
        assert metadata.role["AccessKeyId"] in proxy.asked[-1]
        metadata.role = role(metadata, 5)
    proxy.fault = lambda _: (400, "ExpiredToken")
    for missing_or_expired in (None, role(metadata, -60)):
        metadata.role = missing_or_expired
        with pytest.raises(OutOfReach, match=r"ExpiredToken|no credentials"):
            archive.numbers()
    metadata.role, proxy.fault = role(metadata, 360), lambda _: None
    assert open_archive(config).numbers() == [1]
