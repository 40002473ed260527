"""The archive in a real S3 server, for an exchange that has traded without one."""

from __future__ import annotations

import time
from dataclasses import replace

import pytest
from archive_lab import NODES, archive_lab

from replicated_exchange.exchange.records.outside_records import log_at_servers
from replicated_exchange.harness.local import new_local_exchange, wait_for
from replicated_exchange.posttrade.archive.bucket import Bucket, BucketSettings
from replicated_exchange.posttrade.archive.storage import Conflict
from replicated_exchange.posttrade.consumer import Unavailable


@pytest.fixture
def secret_file(s3_server, tmp_path):
    (path := tmp_path / "s3.secret").write_text(f"{s3_server.secret_key}\n")
    return path


def bucket_of(server, name, secret_file):
    keys = server.endpoint, server.region, server.access_key, secret_file
    return Bucket(BucketSettings(f"s3://{name}", *keys, None, "COMPLIANCE", 1))


def test_an_object_is_written_once(s3_server, secret_file, tmp_path):
    name, client = s3_server.new_bucket(object_lock=True), s3_server.client()
    (path := tmp_path / "file").write_bytes(b"ours")
    until_s = int(time.time()) + 86_400
    version = bucket_of(s3_server, name, secret_file).add("days/a", path, until_s)
    client.delete_object(Bucket=name, Key="days/a")
    assert bucket_of(s3_server, name, secret_file).add("days/a", path, until_s) == version
    path.write_bytes(b"theirs")
    with pytest.raises(Conflict):
        bucket_of(s3_server, name, secret_file).add("days/a", path, until_s)
    assert len(client.list_object_versions(Bucket=name)["Versions"]) == 1


def test_a_bucket_without_a_lock_and_a_wrong_key_are_refused(s3_server, secret_file):
    name = s3_server.new_bucket(object_lock=False)
    with pytest.raises(Unavailable, match="has no object lock"):
        bucket_of(s3_server, name, secret_file).prepare()
    secret_file.write_text("wrong-secret")
    with pytest.raises(Unavailable, match="SignatureDoesNotMatch"):
        bucket_of(s3_server, name, secret_file).keys("days/")


async def test_a_locked_bucket_keeps_every_day(s3_server, secret_file, tmp_path):
    name, client = s3_server.new_bucket(object_lock=True), s3_server.client()
    changes = {"store.enabled": "false"}
    # In processes, because a server that is away would hold up all embedded services.
    async with archive_lab(tmp_path / "exchange", changes, new=new_local_exchange) as lab:
        await lab.start(*NODES)
        await lab.trade(30)
        await lab.snapshots()
        await lab.stop()
        lab.configure(
            f's3 = "s3://{name}/ours"\ns3_endpoint = "{s3_server.endpoint}"\n'
            f's3_region = "{s3_server.region}"\ns3_access_key = "{s3_server.access_key}"\n'
            f's3_secret_key_file = "{secret_file}"\n'
            "retention_days = 1\nwarn_after_s = 3\npart_bytes = 4096"
        )
        await lab.start()
        await lab.verb("backup", tmp_path / "backup")
        await lab.trade(60)
        archive = lab.archive
        await wait_for(lambda: len(archive.numbers()) > 1, "an open day has parts", 30, 0.1)

        with s3_server.away():
            await lab.trade(60)
            await lab.problem("cannot be reached")
            await wait_for(lab.warning, "the nodes warn", 30)
            assert "archive_warning 1" in await lab.node_metrics()
            await lab.local.kill("posttrade")
        await lab.local.kill(f"node-{(leader := await lab.local.leader())}")
        await lab.start("posttrade", f"node-{leader}")
        await lab.trade(10)
        end = await lab.flush()
        state = await lab.state_at(end)
        events = await lab.events()
        await lab.stop()

        # After a reset the exchange has the same id, but its events are others.
        await lab.verb("reset", "--yes")
        await lab.start()
        await lab.problem("holds events that the nodes never had")
        assert "events that the nodes never had" in (await lab.attempt("audit", "list", "--all"))[1]
        await lab.stop()

        versions = client.list_object_versions(Bucket=name)["Versions"]
        assert len({each["Key"] for each in versions}) == len(versions)
        for each in versions:
            with pytest.raises(client.exceptions.ClientError):
                client.delete_object(Bucket=name, Key=each["Key"], VersionId=each["VersionId"])
            client.put_object(Bucket=name, Key=each["Key"], Body=b"forged")
            client.delete_object(Bucket=name, Key=each["Key"])
        found = await lab.verb("archive", "verify", "--replay")
        assert (found["events"], found["problems"]) == (end, [])
        assert sum("delete marker" in each for each in found["notes"]) == len(versions)
        archive = lab.archive
        parts = archive.segments()
        assert [each for part in parts for each in archive.events(part)] == events
        numbers = [number for part in parts for number, _ in archive.messages(part)]
        assert numbers == [*range(1, parts[-1].next_message)]
        assert (parts[0].commands_after, parts[-1].commands_after > 0) == (None, True)
        facts = await lab.verb("replay", f"s3://{name}/ours")
        assert (facts["event_seq"], facts["state_hash"]) == state
        words = "--archive", f"s3://{name}/ours", "--time", "latest", "--yes"
        await lab.verb("reset", "--yes")
        on_new_disk = replace(lab.config, data_dir=tmp_path / "new")
        assert f"are in s3://{name}/ours" in log_at_servers(on_new_disk, 1)
        assert log_at_servers(lab.config, 1) == ""
        facts = await lab.verb("restore", tmp_path / "backup", *words)
        assert (facts["event_seq"], facts["state_hash"]) == state
