"""Encrypted storage is recognized, and `require_encryption` refuses any other."""

from __future__ import annotations

import fcntl
import json
import mmap
import os
import re
import struct
import subprocess
import tempfile
from contextlib import chdir, contextmanager
from pathlib import Path

import pytest
from click.testing import CliRunner
from support.embedded import embedded_exchange
from support.small_disks import needs_mounts, small_disk

from replicated_exchange.clients.fix_client import FixClient
from replicated_exchange.embedded.ports import free_base_port
from replicated_exchange.exchange.cli import cli
from replicated_exchange.exchange.config.errors import ConfigError
from replicated_exchange.exchange.config.file import Config, load, resolved
from replicated_exchange.exchange.config.process_table import NODE
from replicated_exchange.exchange.exit_codes import exit_code_of
from replicated_exchange.exchange.folders.data_at_rest import (
    PlainTemporaryFolder,
    Storage,
    check_encrypted,
    check_start,
)
from replicated_exchange.exchange.folders.new_folder import write_exchange_folder
from replicated_exchange.exchange.machine.processes import check_data_dir
from replicated_exchange.exchange.supervision.lifecycle import own_pids
from replicated_exchange.harness.deadlines import scaled
from replicated_exchange.harness.local import local_exchange
from replicated_exchange.harness.report import settle
from replicated_exchange.harness.trading.ledger import Ledger

RECORDED = Path(__file__).with_name("block_devices.recorded").read_text()
ON_DM_CRYPT = (
    *("luks1", "luks2", "headerless", "lvm-on-luks", "luks-on-lvm", "partition-of-raid-on-luks"),
    *("btrfs-on-luks", "subvolume", r"bind\040mount"),
)
READABLE = ("plain", "integrity", "lvm-half-on-luks", "raid-half-on-luks", "btrfs-half-on-luks")
FS_IOC_ADD_ENCRYPTION_KEY, FS_IOC_SET_ENCRYPTION_POLICY = 0xC0506617, 0x800C6613


@contextmanager
def opened(folder):
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


@pytest.mark.parametrize("point", [*ON_DM_CRYPT, *READABLE])
def test_dm_crypt_must_lie_on_each_way_to_a_disk(tmp_path, point):
    for name, sign, value in re.findall(r"(?m)^(sys\S+) (=|->) (.*)", RECORDED):
        (path := tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (path.write_text if sign == "=" else path.symlink_to)(value)
    with opened(tmp_path) as descriptor:  # the recorded mount takes the place of this folder's
        own = re.search(r"mnt_id:\s*(\d+)", Path(f"/proc/self/fdinfo/{descriptor}").read_text())[1]
    [line] = re.findall(rf"mountinfo = \d+( .* /mnt/{re.escape(point)} .*)", RECORDED)
    (tmp_path / "proc/self").mkdir(parents=True)
    (tmp_path / "proc/self/mountinfo").write_text(own + line)
    found = Storage(Config(), tmp_path).protection(tmp_path / "not" / "yet")
    assert found == ("dm-crypt" if point in ON_DM_CRYPT else "")


def test_a_declaration_needs_an_absolute_path(tmp_path):
    with pytest.raises(ConfigError, match=r"encrypted_volumes: .*absolute path of a mount point"):
        resolved({"encrypted_volumes": [""]}, tmp_path)


# --- on a disk image ------------------------------------------------------------------------------


@contextmanager
def mounted(source, point, option="loop"):
    point.mkdir(parents=True, exist_ok=True)
    subprocess.run(["mount", "-o", option, source, point], check=True)
    try:
        yield point
    finally:
        subprocess.run(["umount", point], check=True)


def new_image(path):
    if not Path("/sys/fs/ext4/features/encryption").exists():
        pytest.skip("this kernel has no fscrypt")
    subprocess.run(["mkfs.ext4", "-q", "-O", "encrypt", path, "2G"], check=True)
    return path


def encrypt(folder):
    """As `fscrypt encrypt`, with a key that the kernel forgets when it unmounts the disk."""
    folder.mkdir()
    key = bytearray(struct.pack("=I36xI36x", 2, 64) + os.urandom(64))
    with opened(folder) as descriptor:
        fcntl.ioctl(descriptor, FS_IOC_ADD_ENCRYPTION_KEY, key)
        policy = struct.pack("=4B4x", 2, 1, 4, 3) + key[8:24]  # version 2, AES-256-XTS and -CTS
        fcntl.ioctl(descriptor, FS_IOC_SET_ENCRYPTION_POLICY, policy)


def use_as_tmpdir(folder, monkeypatch):
    folder.mkdir(parents=True)
    monkeypatch.setenv("TMPDIR", str(folder))
    monkeypatch.setattr(tempfile, "tempdir", None)


@pytest.fixture
def disk(tmp_path, monkeypatch):
    """Only its folder `safe` is encrypted."""
    with mounted(new_image(tmp_path / "image"), tmp_path / "a disk") as point:
        encrypt(point / "safe")
        use_as_tmpdir(point / "safe/tmp", monkeypatch)
        yield point


def refusal(folder, *kinds, **keys):
    config = resolved({"require_encryption": True, **keys}, folder)
    try:
        check_start(config, config.processes(*kinds))
    except ConfigError as error:
        return str(error)
    return ""


@needs_mounts
def test_links_and_mounts_count_where_they_lead(disk):
    safe = disk / "safe"
    assert refusal(safe) == "", "the data folder does not exist yet"
    (disk / "data").symlink_to(data := safe / "data")
    (data / "node-1").mkdir(parents=True)
    (data / "node-1/wal").symlink_to(safe / "wal")
    (data / "loop").symlink_to(safe)
    (data / "quiet.log").symlink_to(os.devnull)
    with small_disk(data / "run"), mounted(safe, disk / "bound", "bind"):
        assert refusal(disk) == refusal(disk / "bound") == ""
    (disk / "plain").mkdir()
    with mounted(disk / "plain", data / "log", "bind"):
        assert f"{data}/log is on storage without known encryption" in refusal(safe)
    (data / "node-1/events").symlink_to(disk / "plain/events")
    assert f"{disk}/plain/events is on storage without known encryption" in refusal(safe)


@needs_mounts
def test_the_archive_and_the_temporary_files_are_data_too(disk, monkeypatch):
    safe, archive = disk / "safe", {"folder": str(disk / "archive")}
    keys = {"addresses": {"posttrade": "127.0.0.1:8095"}, "archive": archive}
    assert f"{disk}/archive is on storage without" in refusal(safe, **keys)
    assert re.search("archive.folder.*archive.key", refusal(safe, **keys))
    assert refusal(safe, NODE, **keys) == ""
    archive["key"] = "archive.key"
    (safe / "tmp/of another program").symlink_to(disk)
    assert refusal(safe, **keys) == ""
    monkeypatch.setenv("SQLITE_TMPDIR", str(disk))
    assert re.findall(r"set (\w+) to", refusal(safe)) == ["SQLITE_TMPDIR"]
    use_as_tmpdir(disk / "tmp", monkeypatch)
    assert "set TMPDIR" in refusal(safe)


@needs_mounts
def test_a_declaration_covers_one_volume_while_it_is_mounted(disk, tmp_path):
    own, outer = ({"encrypted_volumes": [str(each)]} for each in (disk / "cloud", disk))
    with mounted(new_image(tmp_path / "second"), disk / "cloud") as cloud:
        assert refusal(cloud, **own) == ""
        assert f"(ext4 mounted at {cloud})" in refusal(cloud, **outer)
        with mounted(cloud, disk / "sandbox", "bind") as sandbox:
            assert refusal(sandbox, **own) == ""
    assert f"has {cloud}, but no volume is mounted there" in refusal(cloud, **own)


def run(folder, toml, *words):
    (folder / "exchange.toml").write_text(toml)
    return CliRunner().invoke(cli, [*words, "--config", str(folder)])


@needs_mounts
def test_the_doctor_names_each_folder_and_fails_only_if_encryption_is_required(disk):
    def check(toml):
        done = run(disk / "safe", toml, "doctor", "--only=disk.encryption", "--json")
        [found] = json.loads(done.stdout)["checks"]
        return found["ok"], found["warns"], found["found"]

    required, mirror = "require_encryption = true\n", 'kyc.mirrors = ["../mirror"]\n'
    safe = f"{disk}/safe/data is on fscrypt; {disk}/safe/tmp is on fscrypt"
    assert check(required + mirror) == (True, False, safe)
    (disk / "mirror").mkdir()
    assert check(mirror)[:2] == (True, True)
    assert (
        "0 ok, 1 warning," in run(disk / "safe", mirror, "doctor", "--only=disk.encryption").stdout
    )
    assert check(required + mirror)[:2] == (False, False)
    declared = f"{safe}; {disk}/mirror is on a volume that is declared encrypted"
    assert check(f'{required}{mirror}encrypted_volumes = ["{disk}"]') == (True, False, declared)


@needs_mounts
@pytest.mark.parametrize(
    "words",
    [
        "up",
        "run gateway fix",
        "restore safe --yes",
        "recovery restore-keys exchange.toml",
        "compliance kyc store ACC1 -",
        "compliance kyc repair",
        "compliance short-codes add FIRM1 77 algorithm VWAP-2",
    ],
)
def test_a_refused_command_writes_nothing(disk, words):
    with chdir(disk):
        done = run(disk, "require_encryption = true", *words.split())
    assert f"require_encryption: {disk}/data is on storage" in f"{done.output}{done.exception}"
    assert not (disk / "data").exists()


@needs_mounts
@pytest.mark.embedded
async def test_the_same_commands_work_on_encrypted_storage(disk):
    changes = {"require_encryption": "true", "kyc.mirrors": '["../mirror"]'}
    (disk / "safe/mirror").mkdir()
    async with embedded_exchange(disk / "safe/venue", changes) as exchange:
        await exchange.verb("compliance", "kyc", "store", "ACC1", "-", stdin='{"name": "Ann"}')
        await exchange.verb("compliance", "kyc", "repair")
        await exchange.verb("compliance", "short-codes", "add", "FIRM1", "7", "algorithm", "VWAP")
        for command in ("save-keys", "restore-keys"):
            await exchange.verb("recovery", command, str(disk / "safe/keys"))
        assert "plaintext" in (await exchange.command("backup", str(disk / "monday"))).stderr
        assert (
            "plaintext" not in (await exchange.command("backup", str(disk / "safe/monday"))).stderr
        )
        await exchange.stop()
        await exchange.verb("restore", str(disk / "monday"), "--replace", "--no-up", "--yes")


@needs_mounts
def test_a_locked_folder_is_named_with_the_command_that_unlocks_it(tmp_path, monkeypatch, capsys):
    with mounted(image := new_image(tmp_path / "image"), tmp_path / "disk") as point:
        encrypt(safe := point / "safe")
        use_as_tmpdir(safe / "tmp", monkeypatch)
    commands = "up", "run gateway fix", "restore disk --yes", "recovery save-keys k", "backup b"
    checks = (f"doctor --only=disk.{each}" for each in ("writable", "encryption", "flush"))
    (tmp_path / "exchange.toml").write_text(f'require_encryption = true\ndata_dir = "{safe}/data"')
    with mounted(image, point), chdir(tmp_path):
        for words in (*commands, *checks, f"up {safe}/venue"):
            assert exit_code_of(words.split())
            assert f"`fscrypt unlock {safe}`" in " ".join("".join(capsys.readouterr()).split())
        assert "fscrypt unlock" in refusal(point, encrypted_volumes=[str(point)]), "only TMPDIR"
        assert refusal(point, require_encryption=False) == ""


@needs_mounts
@pytest.mark.embedded
async def test_a_confirmation_and_a_rescue_need_encrypted_temporary_files(disk, monkeypatch):
    async def works_only_there(*words):
        with monkeypatch.context() as patch:
            patch.setenv("TMPDIR", str(disk))
            assert "set TMPDIR" in await exchange.refusal("recovery", *words, "--yes", code=2)
        await exchange.verb("recovery", *words, "--yes")

    key, backup = disk / "safe/key", disk / "monday.age"
    async with embedded_exchange(disk / "safe/venue", {"require_encryption": "true"}) as exchange:
        await exchange.verb("config", "backup-key", key)
        await exchange.verb("backup", backup, "--encrypt", "--key", key)
        await works_only_there("confirm-restore", "--copy", backup, "--key", key)
        await exchange.stop()
        rescue = "rescue", exchange.config.data_dir / "node-1", "--as=2", "--force", "--to"
        refused = await exchange.refusal("recovery", *rescue, disk / "node-2", "--yes", code=2)
        assert f"{disk}/node-2 is on storage without" in refused
        await works_only_there(*rescue, disk / "safe/node-2")


@needs_mounts
@pytest.mark.long
@pytest.mark.processes
def test_a_roll_stops_nothing_if_a_process_could_not_start_again(disk, monkeypatch, capsys):
    changes = {"archive.folder": f'"{disk}/archive"'}
    file = write_exchange_folder(
        disk / "safe/x", free_base_port(), changes=changes, with_pages=True
    )
    with chdir(file.parent):
        try:
            assert exit_code_of(["up", "--detach"]) == 0
            pids = own_pids(load(file))
            file.write_text(f"require_encryption = true\n{file.read_text()}")
            assert exit_code_of(["cluster", "roll", "--all"]) == 1
            assert "posttrade could not start again" in capsys.readouterr().err
            assert own_pids(load(file)) == pids
            assert exit_code_of(["config", "apply"]) == 0
            assert "could not start again: require_encryption" in capsys.readouterr().err
            monkeypatch.setenv("TMPDIR", str(disk))  # only that of `exchange up` counts
            assert exit_code_of(["cluster", "roll", "gateway-fix"]) == 0
            text = file.read_text()
            file.write_text(text.replace(f"{disk}/archive", f"{disk}/safe/archive"))
            assert exit_code_of(["doctor", "--only=disk.encryption"]) == 0
            assert exit_code_of(["config", "apply"]) == 0
            assert "could not start again" not in capsys.readouterr().err
            file.write_text(text)
        finally:
            exit_code_of(["down"])


ACCOUNT, ORDER_ID = "HIDDENFUND", "hidden-order"
MEMBER = f"""
[[accounts]]
account = "{ACCOUNT}"
firm = "FUND"
[[fix_sessions]]
comp_id = "FUND1"
account = "{ACCOUNT}"
"""


async def trade(folder, venue, *, is_required):
    """Trade with all processes of `exchange init`, whose data goes into `folder`."""
    changes = {"data_dir": f'"{folder}/data"', "archive.folder": f'"{folder}/archive"'}
    changes["require_encryption"] = json.dumps(is_required)
    async with local_exchange(venue, changes, more=MEMBER, with_pages=True) as exchange:
        for name, side in (("FUND1", "1"), ("CLIENT2", "2")):
            ledger = Ledger(name)
            ledger.attach(
                client := FixClient(exchange.config.addresses.fix[0], name, ledger.receive)
            )
            await client.start(scaled(30))
            for number in range(100):
                ledger.enter(f"{ORDER_ID}-{number}", "AAPL", side, 1, "100.00")
            await settle([ledger], 30)
            await client.stop()
        assert sum(each.exec_type == "F" for each in ledger.reports) == 100
        await exchange.run("records", "archive", "flush")
    return exchange.config


def occurrences(image):
    with image.open("rb") as file, mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as content:
        return {text: len(re.findall(text.encode(), content)) for text in (ACCOUNT, ORDER_ID)}


@needs_mounts
@pytest.mark.long
@pytest.mark.processes
@pytest.mark.parametrize("is_encrypted", [True, False])
async def test_only_an_encrypted_folder_hides_orders_and_accounts(
    tmp_path, monkeypatch, is_encrypted
):
    with mounted(image := new_image(tmp_path / "image"), tmp_path / "disk") as point:
        if is_encrypted:
            encrypt(point / "venue")
        use_as_tmpdir(point / "venue/tmp", monkeypatch)
        config = await trade(point / "venue", tmp_path / "venue", is_required=is_encrypted)
    print(found := occurrences(image))
    assert [count > 0 for count in found.values()] == [not is_encrypted] * 2
    if is_encrypted:
        with mounted(image, point), small_disk(tmp_path / "memory"):
            use_as_tmpdir(tmp_path / "memory/tmp", monkeypatch)
            with pytest.raises(ConfigError, match="locked: run `fscrypt unlock "):
                check_data_dir(config)


def test_a_temporary_folder_without_encryption_has_its_own_refusal(tmp_path, monkeypatch):
    monkeypatch.setattr(Storage, "protection", lambda self, path: "")
    config = resolved({"require_encryption": True}, tmp_path)
    (temporary := tmp_path / "tmp").mkdir()
    for folder, error_class in (temporary, PlainTemporaryFolder), (config.data_dir, ConfigError):
        with pytest.raises(ConfigError) as refused:
            check_encrypted(config, [folder], {"TMPDIR": str(temporary)})
        assert type(refused.value) is error_class
